#![allow(clippy::unwrap_used)]
use super::*;
use crate::{Event, EventType, Process, Value};

fn event(process: &str, kind: EventType, f: F, value: &str) -> Event {
    Event {
        index: 1,
        time: 1,
        process: process
            .parse()
            .map_or(Process::Named(process.into()), Process::Client),
        kind,
        f: f.shared(),
        key: None,
        value: crate::json::parse_value(value).unwrap(),
        error: None,
    }
}

/// Decoding and encoding the examples of docs/reference/history-format.md must not change them.
#[test]
fn what_is_read_is_written_the_same() {
    use EventType::{Info, Invoke, Ok};
    let stamp = r#""after":{"index":3,"time":4}"#;
    let lines = [
        ("0", Invoke, F::Acquire, r#"{"worker":0,"mode":"semaphore","ttl_ms":null,"wait_ms":500,"permits":3,"due":1500000321}"#.into()),
        ("0", Ok, F::Acquire, format!(r#"{{"owner":"o","fence":33,"ttl_ms":2000,{stamp}}}"#)),
        ("0", Ok, F::Acquire, r#"{"owner":"o","fence":null,"ttl_ms":null}"#.into()),
        ("0", Invoke, F::Renew, r#"{"worker":0,"owner":"o","fence":18446744073709551615,"ttl_ms":0.5}"#.into()),
        ("0", Ok, F::Renew, r#"{"ttl_ms":2000}"#.into()),
        ("0", Invoke, F::Release, r#"{"worker":0,"owner":"o","fence":33}"#.into()),
        ("0", Ok, F::Release, r#"{"held":null}"#.into()),
        ("0", Invoke, F::Read, r#"{"final":true}"#.into()),
        ("0", Ok, F::Read, r#"{"value":"v","set":["a",1]}"#.into()),
        ("0", Invoke, F::Write, r#"{"worker":0,"owner":"o","fence":33,"value":"v","prev":null}"#.into()),
        ("0", Ok, F::Write, "null".into()),
        ("0", Invoke, F::Add, r#"{"worker":0,"owner":"o","fence":33,"element":"e"}"#.into()),
        ("w0", Info, F::Claims, format!(r#"{{"grants":[{{"key":"L","owner":"o","fence":33}}],{stamp}}}"#)),
        ("w0", Info, F::Renew, format!(r#"{{"owner":"o","fence":33,"ok":null,"ttl_ms":2000,{stamp}}}"#)),
        ("w0", Info, F::Lost, format!(r#"{{"owner":"o","fence":33,"reason":"deadline",{stamp}}}"#)),
        ("w0", Info, F::Queued, r#"{"process":7}"#.into()),
        ("w0", Info, F::Point, r#"{"name":"before-store-write","process":7,"state":"go"}"#.into()),
        ("w0", Info, F::Close, "{}".into()),
        ("w0", Info, F::Exit, r#"{"reason":"killed","expected":true}"#.into()),
        ("n1", Info, F::Exit, r#"{"node":"node:1","name":"etcd-1","reason":"signal: 9","log":["last"]}"#.into()),
        ("nemesis", Info, F::Fault, r#"{"id":"f1","fault":"pause","kind":"pause","action":"install","targets":["node:0"],"affects":["node:0"],"may_end":true,"serves":{"within_ms":3000,"share":0.5},"status":"skipped","reason":"no"}"#.into()),
        ("nemesis", Info, F::Fault, r#"{"id":"f1","fault":"kill","kind":"kill","action":"heal","targets":[],"affects":[],"status":"healed","receipt":{"node:0":{"pid":7}}}"#.into()),
        ("controller", Info, F::Leader, r#"{"node":"node:1"}"#.into()),
        ("controller", Info, F::Phase, r#"{"phase":"fail-fast","check":"lost-update"}"#.into()),
    ];
    for (process, kind, f, value) in lines {
        let value: String = value;
        let e = event(process, kind, f, &value);
        let mut out = Vec::new();
        crate::json::write_value(&mut out, &Body::decode(&e).encode());
        assert_eq!(String::from_utf8(out).unwrap(), value, "{process} {f}");
    }
}

#[test]
fn what_is_not_what_it_should_be_is_not_said() {
    let odd = event(
        "0",
        EventType::Ok,
        F::Acquire,
        r#"{"fence":"7","ttl_ms":"long","after":{"index":1}}"#,
    );
    let fence = Some(7);
    let read = Granted {
        fence,
        ..Granted::default()
    };
    assert_eq!(Body::decode(&odd), Body::Granted(read));
    let odd = event("nemesis", EventType::Info, F::Fault, r#"{"kind":"freeze"}"#);
    assert!(matches!(Body::decode(&odd), Body::Fault(told) if told.kind.is_err()));
    let odd = event(
        "0",
        EventType::Invoke,
        F::Write,
        r#"{"owner":"a","owner":"b","mode":"both"}"#,
    );
    assert!(matches!(Body::decode(&odd), Body::Call(c) if c.owner == Value::Str("a".into())));
}
