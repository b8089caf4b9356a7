//! Helpers for tests that start servers: finding a free loopback address, and polling until a
//! condition holds.

use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// An address of `127.0.net.1` that nobody listens on, and that no other call gives.
///
/// Its port is below those that the kernel hands out, and is not bound to find out: a child that
/// another thread starts meanwhile would have the listener until its exec.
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

/// Repeats a look until it sees something.
pub async fn eventually<T>(what: &str, mut look: impl AsyncFnMut() -> Option<T>) -> T {
    for _ in 0..400 {
        if let Some(seen) = look().await {
            return seen;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("not within 20 s: {what}");
}
