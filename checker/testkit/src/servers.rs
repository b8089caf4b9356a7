//! Helpers for tests that start servers: finding a free loopback address, and polling until a
//! condition holds.

use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

/// How long a test waits for something that must happen. It only ends a test that hangs, so it is
/// far longer than even a busy machine needs.
pub const PATIENCE: Duration = Duration::from_secs(120);

/// Returns a free address on `127.0.net.1`, which no other call returns.
///
/// The port is below the kernel's ephemeral range. It is not tested by binding it, because a child
/// that another thread forks meanwhile would hold the listener until its exec.
pub fn free_addr(net: u8) -> SocketAddr {
    static GIVEN: AtomicU32 = AtomicU32::new(0);
    loop {
        let nth = std::process::id() * 101 + GIVEN.fetch_add(1, Ordering::Relaxed);
        let addr = SocketAddr::from(([127, 0, net, 1], (10_000 + nth % 20_000) as u16));
        if TcpStream::connect(addr).is_err() {
            return addr;
        }
    }
}

/// Polls `look` until it returns a value, and panics after [`PATIENCE`].
pub async fn eventually<T>(what: &str, mut look: impl AsyncFnMut() -> Option<T>) -> T {
    let end = Instant::now() + PATIENCE;
    while Instant::now() < end {
        if let Some(seen) = look().await {
            return seen;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("not within {PATIENCE:?}: {what}");
}
