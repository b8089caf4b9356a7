//! A Fencepost worker for your lock. Fill in each TODO.
//!
//! kit/src/lock.rs documents the methods, and adapters.rs has `callback_lock` and `elector`.
//! `fencepost explain kits` has each server's login.

use fencepost_worker::{Acquire, Held, Lock, Result, Value, json, run};

fn unfinished<T>(what: &str) -> Result<T> {
    Err(format!("this worker is a skeleton; fill in its TODO: {what}").into())
}

struct MyLock;

// TODO: add `renew` if your lock has a lease.
impl Lock for MyLock {
    type Guard = ();

    // TODO: say how your lock differs from its service (`fencepost explain promises`).
    // Set "fence" to true if acquire returns a fencing token.
    fn promises(&self) -> Value {
        json!({"fence": false})
    }

    fn acquire(&self, ask: &Acquire) -> Result<Option<Held<()>>> {
        // TODO: return `None` if another client holds the lock, or else `Some(ask.held(guard))`.
        unfinished(&format!("acquire {}", ask.key))
    }

    fn release(&self, held: &Held<()>) -> Result<Option<bool>> {
        // TODO: return whether the lock was still held, or `None` if that is not known.
        unfinished(&format!("release {}", held.key))
    }
}

fn main() {
    // TODO: connect to `setup.endpoints`.
    run(|setup| unfinished::<MyLock>(&format!("connect to {:?}", setup.endpoints)))
}
