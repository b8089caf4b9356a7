//! A test worker that the Rust kit must tolerate (see `noisy_workers.rs`). It writes to standard
//! output from `main`, from its lock and from a child process. Its lock grants every acquire, and
//! gives all grants of one client the same owner, as a re-entrant lock would. Dropping the lock's
//! guard panics outside a Tokio runtime.

use fencepost_worker::{Acquire, AsyncLock, Held, Result, run_async};

struct Guard;

impl Drop for Guard {
    fn drop(&mut self) {
        tokio::spawn(async {});
    }
}

struct Noisy;

impl AsyncLock for Noisy {
    type Guard = Guard;

    async fn acquire(&self, ask: &Acquire) -> Result<Option<Held<Guard>>> {
        println!("from-the-lock");
        std::process::Command::new("printf").arg("from-a-child").status()?;
        let mut held = ask.held(Guard);
        held.owner = format!("{}-{self:p}", std::process::id());
        Ok(Some(held))
    }

    async fn release(&self, _: &Held<Guard>) -> Result<Option<bool>> {
        Ok(Some(true))
    }
}

fn main() {
    println!("before-the-kit");
    run_async(async |_| Ok(Noisy))
}
