//! Lets tests write a history on one line, and assert its verdict. For example, in
//! `0-1 granted a fence=7, 2- release a`, owner `a` requests the lock at event 0 and gets token 7
//! at event 1. Its release at event 2 never returns.
//!
//! An operation starts with the indexes of its call and of its response, if it has one. The next
//! word names both the call and the result: `granted` is a successful acquire, and `busy` a refused
//! one. After that, a bare word is the owner, `field=json` sets another field of the event's value,
//! and `@k` sets the key to `k`. Each operation has its own process.

use fencepost_checker::explain::Explanation;
use fencepost_checker::{Engine, Options, Outcome, Report, check_events};
use fencepost_history::{Event, EventType, Process, json};

pub fn event(index: u64, process: u64, kind: EventType, f: &str, value: &str) -> Event {
    Event {
        index,
        time: 0,
        process: Process::Client(process),
        kind,
        f: f.into(),
        key: None,
        value: json::parse_value(value).unwrap(),
        error: None,
    }
}

fn operation(text: &str) -> impl Iterator<Item = Event> {
    let mut words = text.split_whitespace();
    let (call, ret) = words.next().unwrap().split_once('-').unwrap();
    let (f, error) = match words.next().unwrap() {
        "granted" => ("acquire", None),
        "busy" => ("acquire", Some("busy")),
        "released" => ("release", None),
        "denied" => ("release", Some("not-held: gone")),
        "renewed" => ("renew", None),
        "expired" => ("renew", Some("expired")),
        "rejected" => ("write", Some("stale-fence")),
        f => (f, None),
    };
    let (keys, members): (Vec<_>, Vec<_>) = words.partition(|w| w.starts_with('@'));
    let member = |word: &str| match word.split_once('=') {
        Some((name, value)) => format!(r#""{name}":{value}"#),
        None => format!(r#""owner":"{word}""#),
    };
    let members: Vec<_> = members.into_iter().map(member).collect();
    let (call, value) = (call.parse().unwrap(), format!("{{{}}}", members.join(",")));
    let mut invoke = event(call, call, EventType::Invoke, f, &value);
    invoke.key = keys.first().map(|k| k[1..].into());
    let answer = (!ret.is_empty()).then(|| Event {
        index: ret.parse().unwrap(),
        kind: error.map_or(EventType::Ok, |_| EventType::Fail),
        error: error.map(Into::into),
        ..invoke.clone()
    });
    answer.into_iter().chain([invoke])
}

pub fn events(history: &str) -> Vec<Event> {
    let mut events: Vec<_> = history.split(',').flat_map(operation).collect();
    events.sort_by_key(|e| e.index);
    events
}

pub fn report(engine: Engine, model: &str, history: &str) -> Report {
    let options = Options {
        engine,
        parallel: false,
        ..Options::default()
    };
    check_events(events(history), model, None, &options)
        .unwrap_or_else(|e| panic!("{history}: {e}"))
}

/// The verdict of the near-linear checker. Panics if the search contradicts it.
pub fn fast(model: &str, history: &str) -> Outcome {
    report(Engine::Both, model, history);
    report(Engine::Fast, model, history).outcome
}

pub fn legal(model: &str, history: &str) {
    assert_eq!(fast(model, history), Outcome::Linearizable, "{history}");
}

pub fn declined(model: &str, history: &str) {
    let said = fast(model, history);
    assert!(matches!(said, Outcome::Unknown(_)), "{history}: {said:?}");
}

pub fn why(model: &str, history: &str) -> Explanation {
    match fast(model, history) {
        Outcome::Violated(why) => *why,
        other => panic!("{history}: {other:?}"),
    }
}

/// Asserts a violation of this class, whose evidence is exactly the operations with these calls.
pub fn cites(model: &str, history: &str, class: &str, calls: &[u64]) -> Explanation {
    let why = why(model, history);
    let mut cited = events(history);
    cited.retain(|e| e.kind == EventType::Invoke && why.evidence.contains(&e.index));
    let cited: Vec<_> = cited.iter().map(|e| e.index).collect();
    assert_eq!((why.class, &cited[..]), (class, calls), "{history}");
    why
}
