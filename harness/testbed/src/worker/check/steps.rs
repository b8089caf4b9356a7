//! The steps of `fencepost worker-check` that test a worker's ordinary operations, such as acquire,
//! renew, write and release. Each step uses its own lock.

use std::sync::Arc;
use std::time::Duration;

use fencepost_history::Refusal;
use fencepost_workloads::protocol::{
    Add, Answer, BEFORE_STORE_WRITE, Claim, Granted, Hello, Hold, Item, Op, Renew, WorkerEvent,
    Write,
};

use super::talk::{Talk, Wrong};
use super::terms::{Found, Terms};

pub(crate) type Step = fn(&mut Bench<'_>) -> Result<Found, Wrong>;

/// The basic worker-check steps, in order.
pub(crate) const STEPS: &[(&str, Step)] = &[
    ("acquire", acquire),
    ("busy", busy),
    ("wait", wait),
    ("renew", renew),
    ("read-write", read_write),
    ("strings", strings),
    ("numbers", numbers),
    ("long-lines", long_lines),
    ("fences", fences),
    ("add", add),
    ("point", point),
    ("release-twice", release_twice),
    ("deadline", deadline),
];

/// A test string with characters that JSON must escape, may escape, and need not escape.
const ESCAPES: &str =
    "\"\\/\u{8}\u{c}\n\r\t\u{0}\u{1f}\u{7f}\u{85}é\u{2028}\u{feff}漢😀'$`{}%s\\u0041";

/// The length of a long test value: above the usual 64 KiB line buffer, below the 1 MiB limit.
const LONG: usize = 300_000;

pub(crate) struct Bench<'a> {
    pub talk: Talk,
    pub terms: &'a Terms,
    hello: Hello,
    /// Whether the worker's first acquire succeeded, or `None` if none has been sent.
    pub first_acquire_succeeded: Option<bool>,
}

pub(crate) fn right(text: impl Into<String>) -> Result<Found, Wrong> {
    Ok(Found::Right(text.into()))
}

pub(crate) fn skipped(text: impl Into<String>) -> Result<Found, Wrong> {
    Ok(Found::Skipped(text.into()))
}

impl<'a> Bench<'a> {
    pub(crate) fn new(terms: &'a Terms, hello: Hello, talk: Talk) -> Self {
        Bench {
            talk,
            terms,
            hello,
            first_acquire_succeeded: None,
        }
    }

    pub(super) fn lock(&self, client: u32, name: &str, wait_ms: u64) -> Op {
        Op::Acquire(self.terms.acquire(client, name, wait_ms))
    }

    /// Acquires the named lock, which must be free, as client 0.
    pub(super) fn take(&mut self, name: &str) -> Result<(usize, Granted, Hold), Wrong> {
        let response = self.talk.say(self.lock(0, name, 0));
        let succeeded = matches!(response, Ok((_, Answer::Granted(_))));
        self.first_acquire_succeeded.get_or_insert(succeeded);
        let (number, answer) = response?;
        let Answer::Granted(granted) = answer else {
            return Err(self.talk.wrong(number, "did not acquire a free lock"));
        };
        let hold = hold_of(0, name, &granted);
        Ok((number, granted, hold))
    }

    pub(crate) fn free(&mut self, hold: Hold) -> Result<(), Wrong> {
        match self.talk.say(Op::Release(hold))? {
            (
                _,
                Answer::Released {
                    held: Some(true) | None,
                },
            ) => Ok(()),
            (number, Answer::Released { .. }) => {
                let why = "reported that the lock was not held, although it was";
                Err(self.talk.wrong(number, why))
            }
            (number, _) => Err(self
                .talk
                .wrong(number, "did not release a lock that it held")),
        }
    }

    fn claims(&mut self) -> Result<(usize, Vec<Claim>), Wrong> {
        match self.talk.say(Op::Ping)? {
            (number, Answer::Claims(claims)) => Ok((number, claims)),
            (number, _) => Err(self.talk.wrong(number, "a ping cannot fail")),
        }
    }

    /// Pings for the worker's claims, with retries. A self-renewing worker omits a grant while its
    /// library is slow to confirm it.
    fn claims_while_holding(&mut self) -> Result<(usize, Vec<Claim>), Wrong> {
        let mut retries = if self.terms.facts.self_renewing {
            10
        } else {
            0
        };
        loop {
            let (number, claims) = self.claims()?;
            if !claims.is_empty() || retries == 0 {
                return Ok((number, claims));
            }
            retries -= 1;
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    pub(crate) fn second_client(&self) -> Option<Found> {
        let alone = self.hello.clients < 2;
        alone.then(|| Found::Skipped("the worker supports only one client".into()))
    }

    /// Writes and rereads a value. Returns the read's number, or `None` if the write is refused.
    fn keeps(&mut self, name: &str, value: Item) -> Result<Option<usize>, Wrong> {
        let (_, _, hold) = self.take(name)?;
        let (number, answer) = self.talk.say(write_of(&hold, value.clone(), None))?;
        match answer {
            Answer::Done => {}
            Answer::Fail(_) => {
                self.free(hold)?;
                return Ok(None);
            }
            _ => {
                return Err(self.talk.wrong(number, "could not reach the store"));
            }
        }
        let (number, read) = self.talk.say(Op::Read(hold.clone()))?;
        let why = "the read did not return the value just written";
        self.talk
            .require(read == Answer::Value(Some(value)), number, why)?;
        self.free(hold)?;
        Ok(Some(number))
    }

    fn kept(&mut self, name: &str, values: Vec<Item>, what: &str) -> Result<Found, Wrong> {
        for value in values {
            if self.keeps(name, value)?.is_none() {
                return skipped("the worker does not support writes");
            }
        }
        right(what)
    }
}

pub(crate) fn hold_of(client: u32, name: &str, granted: &Granted) -> Hold {
    Hold {
        client,
        key: Arc::from(format!("check-{name}")),
        owner: granted.owner.clone(),
        fence: granted.fence,
    }
}

fn write_of(hold: &Hold, value: Item, stop_at: Option<&str>) -> Op {
    Op::Write(Write {
        hold: hold.clone(),
        value,
        prev: None,
        name: None,
        stop_at: stop_at.map(Into::into),
    })
}

/// Checks that a free lock is granted, is claimed until released, and then gets a higher token.
fn acquire(b: &mut Bench<'_>) -> Result<Found, Wrong> {
    let (number, before) = b.claims()?;
    b.talk.require(
        before.is_empty(),
        number,
        "lists a lock in `ping` before acquiring any",
    )?;
    let (number, first, hold) = b.take("acquire")?;
    b.talk.require(
        !first.owner.is_empty(),
        number,
        "`owner` is empty; give each grant a unique owner id",
    )?;
    let (number, claims) = b.claims_while_holding()?;
    let claim = Claim {
        key: hold.key.clone(),
        owner: hold.owner.clone(),
        fence: hold.fence,
    };
    let why = "omits its held lock from `ping`, or lists it unlike the grant";
    b.talk.require(claims == [claim], number, why)?;
    b.free(hold)?;
    let (number, claims) = b.claims()?;
    b.talk
        .require(claims.is_empty(), number, "lists a released lock in `ping`")?;
    let (number, second, hold) = b.take("acquire")?;
    let why = "the fencing token of a later grant is not higher";
    b.talk.require(
        second.fence.is_none() || second.fence > first.fence,
        number,
        why,
    )?;
    b.free(hold)?;
    let fence = first
        .fence
        .map_or("none".into(), |fence| fence.0.to_string());
    let lease = first.ttl_ms.map_or("none".into(), |ms| format!("{ms} ms"));
    right(format!(
        "granted, claimed, released; fence {fence}, lease of {lease}"
    ))
}

/// Checks that acquiring a lock that another client holds fails with `busy`.
fn busy(b: &mut Bench<'_>) -> Result<Found, Wrong> {
    if let Some(skipped) = b.second_client() {
        return Ok(skipped);
    }
    let (_, _, hold) = b.take("busy")?;
    let number = b.talk.ask(b.lock(1, "busy", 100));
    let Some(answer) = b.talk.answer_unless_blocked(number)? else {
        b.free(hold)?;
        let Answer::Granted(granted) = b.talk.answer(number)? else {
            return Err(b
                .talk
                .wrong(number, "refused the acquire long after `wait_ms`"));
        };
        b.free(hold_of(1, "busy", &granted))?;
        return skipped("its acquire ignores `wait_ms` and blocks until the lock is free");
    };
    match answer {
        Answer::Fail(why) if Refusal::Busy.is(&why) => {}
        Answer::Granted(_) => return Err(b.talk.wrong(number, "two clients hold one lock")),
        Answer::Info(why) => {
            b.free(hold)?;
            return skipped(format!(
                "it reports a held lock as an error instead of `busy`, so the checks can prove less: {why}"
            ));
        }
        _ => {
            let why = "an acquire of a held lock must return `fail` with the error `busy`";
            return Err(b.talk.wrong(number, why));
        }
    }
    b.free(hold)?;
    right("a lock that is held is refused")
}

/// Checks that a waiting client blocks no other request, and gets the lock on its release.
fn wait(b: &mut Bench<'_>) -> Result<Found, Wrong> {
    if let Some(skipped) = b.second_client() {
        return Ok(skipped);
    }
    if !b.terms.can_wait {
        return skipped("its acquire only tries (`promises`)");
    }
    let (_, _, hold) = b.take("wait")?;
    let waits = b.talk.ask(b.lock(1, "wait", 8_000));
    std::thread::sleep(Duration::from_millis(100));
    b.claims()?;
    let why = "responded while the lock was held, instead of waiting";
    b.talk.require(!b.talk.is_answered(waits), waits, why)?;
    b.free(hold)?;
    let Answer::Granted(granted) = b.talk.answer(waits)? else {
        return Err(b
            .talk
            .wrong(waits, "the waiter did not acquire the released lock"));
    };
    b.free(hold_of(1, "wait", &granted))?;
    right("a waiter gets the lock and blocks no other client")
}

fn renew(b: &mut Bench<'_>) -> Result<Found, Wrong> {
    if b.terms.facts.self_renewing {
        return skipped("the library renews by itself");
    }
    let (_, granted, hold) = b.take("renew")?;
    if granted.ttl_ms.is_none() {
        b.free(hold)?;
        return skipped("its locks have no lease");
    }
    let renewal = Renew {
        hold: hold.clone(),
        ttl_ms: b.terms.init.ttl_ms,
    };
    let (number, answer) = b.talk.say(Op::Renew(renewal))?;
    let found = match answer {
        Answer::Renewed { ttl_ms: Some(ms) } => format!("for {ms} ms"),
        Answer::Renewed { ttl_ms: None } => {
            return Err(b
                .talk
                .wrong(number, "does not report the new lease (`ttl_ms`)"));
        }
        Answer::Fail(why) if Refusal::NotHeld.is(&why) => {
            return Err(b.talk.wrong(number, "failed to renew a valid lease"));
        }
        Answer::Fail(_) => {
            b.free(hold)?;
            return skipped("the worker does not support renewal");
        }
        _ => {
            return Err(b.talk.wrong(number, "could not reach the service"));
        }
    };
    b.free(hold)?;
    right(found)
}

fn read_write(b: &mut Bench<'_>) -> Result<Found, Wrong> {
    let (_, _, hold) = b.take("read-write")?;
    match b.talk.say(Op::Read(hold.clone()))? {
        (_, Answer::Value(None)) => {}
        (_, Answer::Fail(_)) => {
            b.free(hold)?;
            return skipped("the worker does not support reads");
        }
        (number, _) => {
            return Err(b
                .talk
                .wrong(number, "`value` must be null before the first write"));
        }
    }
    b.free(hold)?;
    b.kept(
        "read-write",
        vec![Item::str("v1")],
        "a read returns the value written",
    )
}

fn strings(b: &mut Bench<'_>) -> Result<Found, Wrong> {
    let values = vec![Item::str(""), Item::str(ESCAPES)];
    b.kept("strings", values, "JSON escapes are preserved")
}

fn numbers(b: &mut Bench<'_>) -> Result<Found, Wrong> {
    // No run stores a number that JavaScript would round.
    let exact = [(1 << 53) - 1, 1 - (1 << 53), (1 << 32) + 1, 0];
    let values = exact.map(Item::Int).into();
    b.kept("numbers", values, "exact at 53 bits")
}

fn long_lines(b: &mut Bench<'_>) -> Result<Found, Wrong> {
    let values = vec![Item::str(&"x".repeat(LONG))];
    b.kept("long-lines", values, "long lines are accepted")
}

/// Checks that the worker passes the grant's fencing token to the store.
fn fences(b: &mut Bench<'_>) -> Result<Found, Wrong> {
    let (_, granted, hold) = b.take("fences")?;
    let Some(fence) = granted.fence else {
        b.free(hold)?;
        return skipped("its locks have no fencing token");
    };
    let (number, answer) = b.talk.say(Op::Read(hold.clone()))?;
    b.free(hold)?;
    let log = std::fs::read_to_string(&b.terms.store_log).unwrap_or_default();
    let line = log.lines().find(|l| l.contains("\"check-fences\""));
    match line {
        _ if !matches!(answer, Answer::Value(_)) => skipped("the worker does not support reads"),
        Some(line) if line.contains(&format!("\"fence\":{fence},")) => {
            right("the store receives the token of the grant")
        }
        Some(line) => Err(Wrong {
            answered: Some(format!("the store received {line}")),
            ..b.talk.wrong(
                number,
                format!("the token was {fence}, but the store received another"),
            )
        }),
        None => skipped("it does not read from the store that `init` named"),
    }
}

fn add(b: &mut Bench<'_>) -> Result<Found, Wrong> {
    let (_, _, hold) = b.take("add")?;
    let (number, answer) = b.talk.say(Op::Add(Add {
        hold: hold.clone(),
        element: Item::str("e1"),
        work_ms: 5,
        stop_at: None,
    }))?;
    b.free(hold)?;
    match answer {
        Answer::Done => right("an element was added"),
        Answer::Fail(_) => skipped("the worker does not support `add`"),
        _ => Err(b.talk.wrong(number, "could not reach the store")),
    }
}

/// Checks that a pause point suspends only one operation, until the worker receives `go`.
fn point(b: &mut Bench<'_>) -> Result<Found, Wrong> {
    if !b.hello.points.iter().any(|p| **p == *BEFORE_STORE_WRITE) {
        return skipped(
            "it has no pause point, so a fault may miss its write (add `before-store-write`)",
        );
    }
    let (_, _, hold) = b.take("point")?;
    let write = b
        .talk
        .ask(write_of(&hold, Item::str("v1"), Some(BEFORE_STORE_WRITE)));
    let id = b
        .talk
        .event(write, "the event `point`", |event| match event {
            WorkerEvent::Point { id, .. } => Some(*id),
            _ => None,
        })?;
    std::thread::sleep(Duration::from_millis(100));
    b.claims()?;
    b.talk.require(
        !b.talk.is_answered(write),
        write,
        "continued before it received `go`",
    )?;
    b.talk.go(id);
    let answer = b.talk.answer(write)?;
    b.talk.require(
        answer == Answer::Done,
        write,
        "received `go`, but did not write",
    )?;
    b.free(hold)?;
    right("waits for `go`")
}

fn release_twice(b: &mut Bench<'_>) -> Result<Found, Wrong> {
    let (_, _, hold) = b.take("release-twice")?;
    b.free(hold.clone())?;
    match b.talk.say(Op::Release(hold))? {
        (_, Answer::Released { held: Some(false) }) => {
            right("the second release reports `held: false`")
        }
        (_, Answer::Released { held: None }) => right("does not report whether the lock was held"),
        (_, Answer::Fail(_)) => right("the second release is refused"),
        (_, Answer::Info(_)) => right("the second release ends in an error"),
        (number, _) => Err(b
            .talk
            .wrong(number, "reported that a released lock was still held")),
    }
}

/// Checks that a worker which enforces its lease deadline does not write after a grant ends.
fn deadline(b: &mut Bench<'_>) -> Result<Found, Wrong> {
    if !b.hello.deadline {
        return skipped("the worker does not check its lease deadline");
    }
    let (_, _, hold) = b.take("deadline")?;
    b.free(hold.clone())?;
    let (number, answer) = b.talk.say(write_of(&hold, Item::str("late"), None))?;
    match answer {
        Answer::Fail(_) => right("nothing is written after the release"),
        _ => Err(b.talk.wrong(
            number,
            "wrote under a grant that was released, though it checks its own deadline (`init`)",
        )),
    }
}
