//! The steps of `fencepost worker-check` that test how a worker starts and exits, for example that
//! `close` releases its locks. Unlike the other steps, they need several worker processes.

use fencepost_workloads::protocol::{Acquire, Answer, Init, Op};

use super::talk::{Silence, Started, Talk, Wrong};
use super::terms::{Found, Start, Terms, greet};

/// A protocol version that will never exist.
const NO_VERSION: u32 = 999_999;

/// Checks that a worker does not claim to support an unknown protocol version.
pub(crate) fn version(terms: &Terms, started: Started) -> Found {
    let mut talk = Talk::with(0, started, terms.timeout);
    let init = Init {
        protocol: NO_VERSION,
        ..terms.init.clone()
    };
    let number = talk.ask(Op::Init(Box::new(init)));
    match talk.answer_within(number, terms.start_timeout) {
        Ok(Answer::Hello(hello)) if hello.protocol == NO_VERSION => {
            let why = "claims a protocol version that does not exist; respond with the version that the worker supports";
            Found::Wrong(talk.wrong(number, why))
        }
        Ok(Answer::Hello(hello)) => {
            let speaks = format!("reports protocol version {}", hello.protocol);
            Found::Right(speaks)
        }
        Ok(_) => Found::Right("rejects an unknown protocol version".into()),
        Err(wrong) => Found::Wrong(wrong),
    }
}

/// A request id near 2^53, which a worker with less precise numbers would round.
const BIG_ID: u64 = (1 << 53) - 1000;

/// Checks that `close` releases the held locks, that the end of input does not, and that both end
/// the process.
///
/// # Errors
/// If a worker cannot be started.
pub(crate) fn ends(
    terms: &Terms,
    mut first: Talk,
    start: Start<'_>,
    tell: &mut dyn FnMut(&str, &Found),
) -> Result<(), String> {
    let lock = terms.acquire(0, "last", 0);
    let closed = held(&mut first, &lock)
        .and_then(|()| close(&mut first))
        .and_then(|()| first.hang_up());
    let closed = closed.map(|how| format!("responded, then exited ({how})"));
    tell("close", &told(closed));
    let mut second = Talk::with(2, start(2)?, terms.timeout);
    let wait = terms.acquire(0, "last", 2_000);
    let freed = greet(terms, &mut second, 2).and_then(|_| held(&mut second, &wait));
    let freed = freed.map(|()| "its lock was released".to_owned());
    let goes_on = freed.is_ok();
    tell("close-frees", &told(freed));
    let ended = second.hang_up();
    tell(
        "end-of-input",
        &told(ended.map(|how| format!("it ended: {how}"))),
    );
    let kept = match goes_on {
        _ if terms.facts.ends_with_connection => {
            Found::Skipped("a hold of this service ends with its connection".into())
        }
        _ if terms.init.system.endpoints.is_empty() => {
            Found::Skipped("a lock without a server may end with its process".into())
        }
        false => Found::Skipped("the previous worker did not acquire the lock".into()),
        true => kept(terms, start(3)?, lock),
    };
    tell("end-frees-nothing", &kept);
    let mut last = Talk::beginning_at(BIG_ID, 4, start(4)?, terms.timeout);
    let greeted = greet(terms, &mut last, 4);
    let unknown = match greeted.is_ok() {
        true => unknown_members(last),
        false => Found::Skipped("it did not start".into()),
    };
    tell("big-ids", &told(greeted.map(|_| "exact at 53 bits".into())));
    tell("unknown-members", &unknown);
    Ok(())
}

fn told(result: Result<String, Wrong>) -> Found {
    result.map_or_else(Found::Wrong, Found::Right)
}

fn held(talk: &mut Talk, lock: &Acquire) -> Result<(), Wrong> {
    match talk.say(Op::Acquire(lock.clone()))? {
        (_, Answer::Granted(_)) => Ok(()),
        (number, _) => Err(talk.wrong(number, "did not acquire a free lock")),
    }
}

fn close(talk: &mut Talk) -> Result<(), Wrong> {
    match talk.say(Op::Close)? {
        (_, Answer::Done) => Ok(()),
        (number, _) => Err(talk.wrong(number, "could not release its locks")),
    }
}

/// Checks that `lock`, whose holder has just exited without `close`, cannot be acquired yet.
fn kept(terms: &Terms, started: Started, lock: Acquire) -> Found {
    let mut talk = Talk::with(3, started, terms.timeout);
    let asked = greet(terms, &mut talk, 3).and_then(|_| {
        let number = talk.ask(Op::Acquire(lock));
        Ok((number, talk.answer_unless_blocked(number)?))
    });
    match asked {
        Ok((_, None | Some(Answer::Fail(_) | Answer::Info(_)))) => Found::Right("the lock stays held until its lease expires".into()),
        Ok((number, _)) => Found::Wrong(talk.wrong(
            number,
            "the previous worker released its lock when its input ended; without `close` it must release nothing, as in a crash",
        )),
        Err(wrong) => Found::Wrong(wrong),
    }
}

/// Checks how the worker handles unknown fields, which a newer controller may send.
fn unknown_members(mut talk: Talk) -> Found {
    let number = talk.ask_with(Op::Ping, r#","a_newer_member":[{"x":1}]"#);
    match talk.answer(number) {
        Ok(Answer::Claims(_)) => Found::Right("ignored".into()),
        Ok(_) => Found::Right("refused".into()),
        Err(wrong) if wrong.silence == Some(Silence::Exited) => {
            Found::Right(format!("refused: {}", wrong.why))
        }
        Err(wrong) => Found::Wrong(wrong),
    }
}
