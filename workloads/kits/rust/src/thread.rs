//! Starts this library's threads. With an async lock, each thread enters the Tokio runtime's
//! context, because any of them may drop a lock guard whose `Drop` needs that runtime.

#[cfg(feature = "tokio")]
pub(crate) static RUNTIME: std::sync::OnceLock<tokio::runtime::Handle> = std::sync::OnceLock::new();

pub(crate) fn spawn<T>(work: impl FnOnce() -> T + Send + 'static) {
    std::thread::spawn(move || {
        #[cfg(feature = "tokio")]
        let _entered = RUNTIME.get().map(tokio::runtime::Handle::enter);
        work();
    });
}
