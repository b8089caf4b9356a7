//! Implements `fencepost worker-check`, which tests that a worker follows
//! docs/reference/worker-protocol.md. It sends each request as a run would, and also tries
//! situations that are rare in a run.

mod life;
mod modes;
mod steps;
mod talk;
mod terms;

use fencepost_workloads::protocol::Hello;

use self::talk::Talk;
pub use self::talk::{Started, Wrong};
pub use self::terms::{Found, Terms};
use self::terms::{Start, greet};

const ONLY_STORE: &str =
    "the worker has a store but no lock, and the other steps need a lock; use `fencepost test`";

/// Runs all steps, starting workers as needed, and reports each result to `tell`.
///
/// Returns whether the worker could use the service. If it could not, the other steps are not run,
/// because each would fail for the same reason.
///
/// # Errors
/// If a worker cannot be started, or has no lock.
pub fn check(
    terms: &Terms,
    start: Start<'_>,
    tell: &mut dyn FnMut(&str, &Found),
) -> Result<bool, String> {
    tell("version", &life::version(terms, start(0)?));
    let mut talk = Talk::with(1, start(1)?, terms.timeout);
    let hello = match greet(terms, &mut talk, 1) {
        Ok(hello) => hello,
        Err(wrong) => {
            tell("init", &Found::Wrong(wrong));
            return Ok(false);
        }
    };
    tell("init", &Found::Right(introduced(&hello)));
    if hello.store.as_ref().is_some_and(|own| own.without_lock) {
        return Err(ONLY_STORE.into());
    }

    let terms = &terms.promised(&hello.promises);
    if terms.init.ttl_ms.is_none() {
        // As in a test, a lock without a lease is checked in a process that was offered none.
        talk = Talk::with(1, start(1)?, terms.timeout);
        if let Err(wrong) = greet(terms, &mut talk, 1) {
            tell("init", &Found::Wrong(wrong));
            return Ok(false);
        }
    }
    let mut bench = steps::Bench::new(terms, hello, talk);
    for (name, step) in steps::STEPS.iter().chain(modes::STEPS) {
        tell(name, &step(&mut bench).unwrap_or_else(Found::Wrong));
        if bench.first_acquire_succeeded == Some(false) {
            return Ok(false);
        }
    }
    life::ends(terms, bench.talk, start, tell).map(|()| true)
}

fn introduced(hello: &Hello) -> String {
    let points = match &hello.points[..] {
        [] => "no points".into(),
        points => format!("points {}", points.join(", ")),
    };
    let (name, clients) = (&hello.name, hello.clients);
    let deadline = match hello.deadline {
        true => "checks its lease deadline",
        false => "does not check its lease deadline",
    };
    format!("`{name}`, clients {clients}, {points}, {deadline}")
}
