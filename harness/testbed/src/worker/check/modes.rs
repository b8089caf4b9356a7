//! The steps of `fencepost worker-check` that test optional features: shared locks, semaphores,
//! re-entrant locks and cancelling an acquire. A feature that is not declared is skipped.

use std::time::Duration;

use fencepost_history::Refusal;
use fencepost_workloads::protocol::{Acquire, Answer, Granted, Hold, Mode, Op};

use super::steps::{Bench, Step, hold_of, right, skipped};
use super::talk::Wrong;
use super::terms::Found;

/// The worker-check steps for lock modes and cancellation, in order.
pub(crate) const STEPS: &[(&str, Step)] = &[
    ("shared", shared),
    ("semaphore", semaphore),
    ("reentrant", reentrant),
    ("cancel", cancel),
];

impl Bench<'_> {
    fn ask(&mut self, client: u32, name: &str, mode: Mode) -> Result<(usize, Answer), Wrong> {
        self.talk.say(Op::Acquire(Acquire {
            mode,
            permits: (mode == Mode::Semaphore).then_some(2),
            ..self.terms.acquire(client, name, 0)
        }))
    }

    fn gets(&mut self, client: u32, name: &str, mode: Mode) -> Result<(Granted, Hold), Wrong> {
        match self.ask(client, name, mode)? {
            (_, Answer::Granted(granted)) => {
                let hold = hold_of(client, name, &granted);
                Ok((granted, hold))
            }
            (number, _) => {
                let why = format!(
                    "did not acquire a lock that is available in mode {}",
                    mode.name()
                );
                Err(self.talk.wrong(number, why))
            }
        }
    }

    fn refused(&mut self, client: u32, name: &str, mode: Mode, why: &str) -> Result<(), Wrong> {
        match self.ask(client, name, mode)? {
            (_, Answer::Fail(_) | Answer::Info(_)) => Ok(()),
            (number, _) => Err(self.talk.wrong(number, why)),
        }
    }
}

fn shared(b: &mut Bench<'_>) -> Result<Found, Wrong> {
    if !b.terms.facts.shared {
        return skipped("its locks are not shared (`promises`)");
    }
    if let Some(skipped) = b.second_client() {
        return Ok(skipped);
    }
    let (_, first) = b.gets(0, "shared", Mode::Shared)?;
    let (_, second) = b.gets(1, "shared", Mode::Shared)?;
    b.free(second)?;
    let why = "a writer was granted the lock while a reader held it";
    b.refused(1, "shared", Mode::Exclusive, why)?;
    b.free(first)?;
    let (_, writer) = b.gets(1, "shared", Mode::Exclusive)?;
    let why = "a reader was granted the lock while a writer held it";
    b.refused(0, "shared", Mode::Shared, why)?;
    b.free(writer)?;
    right("readers share the lock, and a writer excludes them")
}

fn semaphore(b: &mut Bench<'_>) -> Result<Found, Wrong> {
    if !b.terms.facts.semaphore {
        return skipped("its locks are not semaphores (`promises`)");
    }
    if let Some(skipped) = b.second_client() {
        return Ok(skipped);
    }
    let (_, first) = b.gets(0, "semaphore", Mode::Semaphore)?;
    let (_, second) = b.gets(1, "semaphore", Mode::Semaphore)?;
    b.free(first)?;
    b.free(second)?;
    right("two permits, two holders")
}

fn reentrant(b: &mut Bench<'_>) -> Result<Found, Wrong> {
    if !b.terms.facts.reentrant {
        return skipped("its locks are not re-entrant (`promises`)");
    }
    let (first, hold) = b.gets(0, "reentrant", Mode::Exclusive)?;
    let (number, again) = b.ask(0, "reentrant", Mode::Exclusive)?;
    let Answer::Granted(again) = again else {
        let why = "the holder of a re-entrant lock was refused that lock";
        return Err(b.talk.wrong(number, why));
    };
    if again.owner != first.owner || again.fence < first.fence {
        let why = "a re-entrant acquire must keep its `owner`, and must not lower its `fence`";
        return Err(b.talk.wrong(number, why));
    }
    b.free(hold.clone())?;
    if b.second_client().is_none() {
        let why =
            "another client was granted a lock that was acquired twice and released only once";
        b.refused(1, "reentrant", Mode::Exclusive, why)?;
    }
    b.free(hold)?;
    right("taken twice, released twice")
}

/// Checks that a cancelled wait ends without a grant, and that a late cancellation does nothing.
fn cancel(b: &mut Bench<'_>) -> Result<Found, Wrong> {
    if !b.terms.facts.cancellable {
        return skipped("it cannot cancel an acquire (`promises`)");
    }
    if let Some(skipped) = b.second_client() {
        return Ok(skipped);
    }
    let (returned, _, hold) = b.take("cancel")?;
    b.talk.cancel(returned);
    // The wait outlasts the time limit for a response, so only the cancellation can end it.
    let wait_ms = 2 * b.terms.timeout.as_millis() as u64;
    let waiting = b.talk.ask(b.lock(1, "cancel", wait_ms));
    std::thread::sleep(Duration::from_millis(100));
    b.talk.cancel(waiting);
    let answer = b.talk.answer(waiting);
    b.free(hold)?;
    let why = match answer {
        Ok(Answer::Fail(why)) if !Refusal::Busy.is(&why) => None,
        Ok(Answer::Info(_)) => None,
        Ok(Answer::Granted(_)) => Some("the lock was granted while another client held it"),
        Ok(_) => Some("a cancelled acquire must fail with the error `cancelled`"),
        Err(_) => Some("the acquire kept waiting after it was cancelled"),
    };
    if let Some(why) = why {
        return Err(b.talk.wrong(waiting, why));
    }
    let (number, answer) = b.talk.say(b.lock(1, "cancel", 2_000))?;
    let Answer::Granted(granted) = answer else {
        let why = "the lock is free, but was not granted after a cancelled acquire";
        return Err(b.talk.wrong(number, why));
    };
    b.free(hold_of(1, "cancel", &granted))?;
    right("a cancelled wait ends, and leaves the lock free")
}
