#![allow(clippy::unwrap_used)]
use super::*;
use crate::protocol::FromWorker;

#[test]
fn every_answer_survives_a_round_trip() {
    let claim = Claim {
        key: "L0".into(),
        owner: "o".into(),
        fence: Some(Fence(u64::MAX)),
    };
    for (op, answer) in [
        (
            OpName::Init,
            Answer::Hello(Hello {
                store: None,
                protocol: 1,
                name: "redis".into(),
                clients: 64,
                points: vec!["before-store-write".into()],
                deadline: true,
                promises: Promises {
                    shared: Some(true),
                    ..Promises::default()
                },
            }),
        ),
        (
            OpName::Acquire,
            Answer::Granted(Granted {
                owner: "o".into(),
                fence: None,
                negative_fence: None,
                ttl_ms: Some(2),
                after: None,
            }),
        ),
        (OpName::Renew, Answer::Renewed { ttl_ms: Some(5) }),
        (OpName::Release, Answer::Released { held: Some(false) }),
        (OpName::Release, Answer::Released { held: None }),
        (OpName::Read, Answer::Value(None)),
        (OpName::Read, Answer::Value(Some(Item::str("v")))),
        (OpName::Ping, Answer::Claims(vec![claim])),
        (OpName::Ping, Answer::Claims(vec![])),
        (OpName::Write, Answer::Done),
        (OpName::Add, Answer::Fail("stale-fence".into())),
        (OpName::Acquire, Answer::Info("timeout".into())),
    ] {
        let mut out = Vec::new();
        Reply {
            id: 7,
            answer: answer.clone(),
        }
        .write_line(&mut out);
        assert_eq!(Reply::parse(&out, op).unwrap(), Reply { id: 7, answer });
    }
}

#[test]
fn what_may_be_null_is_written_as_null() {
    for (answer, wanted) in [
        (
            Answer::Value(None),
            r#"{"id":1,"type":"ok","value":{"value":null}}"#,
        ),
        (
            Answer::Released { held: None },
            r#"{"id":1,"type":"ok","value":{"held":null}}"#,
        ),
        (Answer::Done, r#"{"id":1,"type":"ok"}"#),
        (
            Answer::Fail("busy".into()),
            r#"{"id":1,"type":"fail","error":"busy"}"#,
        ),
    ] {
        let mut out = Vec::new();
        Reply { id: 1, answer }.write_line(&mut out);
        assert_eq!(String::from_utf8(out).unwrap().trim_end(), wanted);
    }
}

#[test]
fn the_documented_lines_are_read() {
    for (op, line) in [
        (
            OpName::Acquire,
            r#"{"id":7,"type":"ok","value":{"owner":"9f","fence":"33","ttl_ms":2000}}"#,
        ),
        (OpName::Acquire, r#"{"id":7,"type":"fail","error":"busy"}"#),
        (OpName::Write, r#"{"id":7,"type":"ok","value":null}"#),
        (OpName::Renew, r#"{"type":"ok","id":7}"#),
        (
            OpName::Init,
            r#"{"id":7,"type":"ok","value":{"protocol":1,"name":"x","clients":1}}"#,
        ),
    ] {
        let said = FromWorker::parse(line.as_bytes(), |id| (id == 7).then_some(op)).unwrap();
        assert!(
            matches!(said, FromWorker::Reply(Reply { id: 7, .. })),
            "{line}"
        );
    }
}

#[test]
fn what_is_wrong_is_named() {
    for (op, line, want) in [
        (OpName::Ping, r#"{"id":7,"type":"maybe"}"#, "maybe"),
        (OpName::Ping, r#"{"id":7}"#, "missing field `type`"),
        (
            OpName::Write,
            r#"{"id":7,"type":"ok","error":"x"}"#,
            "an ok response must not",
        ),
        (
            OpName::Write,
            r#"{"id":7,"type":"ok","valeu":1}"#,
            "unknown field `valeu`",
        ),
        (
            OpName::Release,
            r#"{"id":7,"type":"ok"}"#,
            "in the response to release: missing field `value`",
        ),
        (
            OpName::Acquire,
            r#"{"id":7,"type":"ok","value":{"fence":1}}"#,
            "missing field `owner`",
        ),
        (
            OpName::Acquire,
            r#"{"id":7,"type":"ok","value":{"owner":"o","fence":1,"tll":2}}"#,
            "`tll`",
        ),
    ] {
        let err = Reply::parse(line.as_bytes(), op).unwrap_err().to_string();
        assert!(err.contains(want), "{line}: {err}");
    }
}
