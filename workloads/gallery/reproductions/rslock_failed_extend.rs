//! If one attempt to extend a lock fails, rslock releases the lock before `extend()` returns.
//!
//!     cargo add rslock@=0.10.0 tokio -F rslock/tokio-comp,tokio/macros,tokio/rt,tokio/time
//!     redis-server --bind 127.0.0.1 --port 7001 --save "" &
//!     cargo run -- 7001    # with this file as src/main.rs
//!
//! The exit code is 1 if the bug shows.

use std::process::{Command, ExitCode};
use std::time::Duration;

use rslock::LockManager;

const LEASE: Duration = Duration::from_secs(60);

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let port = std::env::args().nth(1).expect("give the port of Redis");
    let client = || LockManager::new(vec![format!("redis://127.0.0.1:{port}")]);
    let name = format!("reproduction-{}", std::process::id());
    let (holder, mut rival) = (client(), client());
    rival.set_retry(1, Duration::ZERO);
    let lock = holder.lock(name.as_str(), LEASE).await.expect("it is free");

    // The holder's next request fails, as it would after any lost connection.
    let reset = ["-p", &port, "client", "kill", "type", "normal"];
    let killed = Command::new("redis-cli").args(reset).output();
    assert!(killed.expect("redis-cli is installed").status.success());

    let take = async { while rival.lock(name.as_str(), LEASE).await.is_err() {} };
    tokio::select! {
        extended = holder.extend(&lock, LEASE) => {
            println!("extend() returned first. It succeeded: {}.", extended.is_ok());
            ExitCode::SUCCESS
        }
        () = take => {
            eprintln!("BUG: a rival has the lock, although the lease runs and extend() has not returned.");
            ExitCode::FAILURE
        }
    }
}
