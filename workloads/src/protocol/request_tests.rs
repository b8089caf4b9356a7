#![allow(clippy::unwrap_used)]
use super::*;
use crate::protocol::ToWorker;

fn round(line: &str) -> ToWorker {
    let parsed = ToWorker::parse(line.as_bytes()).unwrap();
    let mut out = Vec::new();
    parsed.write_line(&mut out);
    assert_eq!(ToWorker::parse(&out).unwrap(), parsed, "{line}");
    if let ToWorker::Request(request) = &parsed {
        assert_eq!(&serde_json::from_slice::<Request>(&out).unwrap(), request);
        let of_a_cycle = [
            OpName::Acquire,
            OpName::Read,
            OpName::Write,
            OpName::Release,
        ];
        let in_order = serde_json::from_slice::<InOrder>(&out).is_ok();
        assert_eq!(in_order, of_a_cycle.contains(&request.op.name()), "{line}");
    }
    parsed
}

#[test]
fn every_request_survives_a_round_trip() {
    let hold = r#""client":1,"key":"L0","owner":"o","fence":"33""#;
    for line in [
        r#"{"id":1,"op":"init","protocol":1,"worker":0,"clients":2,"seed":7,"system":{"name":"redis","endpoints":[{"name":"n0","addr":"127.0.0.1:1"}],"params":{"bug":"A2"}},"store":{"kind":"witness","addr":"127.0.0.1:2","fenced":false},"ttl_ms":2000,"timeout_ms":500}"#,
        r#"{"id":2,"op":"acquire","client":0,"key":"L0","mode":"semaphore","ttl_ms":2000,"wait_ms":500,"permits":3}"#,
        r#"{"id":3,"op":"acquire","client":0,"key":"L0","ttl_ms":null}"#,
        &format!(r#"{{"id":4,"op":"renew",{hold},"ttl_ms":10}}"#),
        &format!(r#"{{"id":5,"op":"release",{hold}}}"#),
        &format!(r#"{{"id":6,"op":"read",{hold}}}"#),
        &format!(
            r#"{{"id":7,"op":"write",{hold},"value":"v","prev":null,"stop_at":"before-store-write"}}"#
        ),
        &format!(r#"{{"id":8,"op":"add",{hold},"element":5,"work_ms":3}}"#),
        &format!(r#"{{{hold},"op":"read","id":6}}"#),
        r#"{"id":9,"op":"ping"}"#,
        r#"{"id":10,"op":"close"}"#,
        r#"{"go":9}"#,
    ] {
        round(line);
    }
}

#[test]
fn what_may_be_null_is_written_as_null() {
    let hold = r#""client":1,"key":"L0","owner":"o""#;
    for (line, fields) in [
        (
            r#"{"id":2,"op":"acquire","client":0,"key":"L0"}"#,
            &["ttl_ms"][..],
        ),
        (
            &format!(r#"{{"id":4,"op":"renew",{hold}}}"#),
            &["fence", "ttl_ms"],
        ),
        (&format!(r#"{{"id":5,"op":"release",{hold}}}"#), &["fence"]),
        (&format!(r#"{{"id":6,"op":"read",{hold}}}"#), &["fence"]),
        (
            &format!(r#"{{"id":7,"op":"write",{hold},"value":1}}"#),
            &["fence", "prev"],
        ),
        (
            &format!(r#"{{"id":8,"op":"add",{hold},"element":5}}"#),
            &["fence"],
        ),
        (
            r#"{"id":1,"op":"init","protocol":1,"worker":0,"clients":2,"system":{"name":"x"},"store":{"kind":"none"},"timeout_ms":5}"#,
            &["ttl_ms"],
        ),
    ] {
        let mut out = Vec::new();
        ToWorker::parse(line.as_bytes())
            .unwrap()
            .write_line(&mut out);
        let said: serde_json::Value = serde_json::from_slice(&out).unwrap();
        for field in fields {
            assert_eq!(
                said.get(field),
                Some(&serde_json::Value::Null),
                "{field} of {line}"
            );
        }
    }
}

#[test]
fn fences_come_as_numbers_or_strings() {
    let line =
        r#"{"id":5,"op":"read","client":0,"key":"k","owner":"o","fence":"18446744073709551615"}"#;
    let ToWorker::Request(Request {
        op: Op::Read(h), ..
    }) = round(line)
    else {
        panic!()
    };
    assert_eq!(h.fence, Some(Fence(u64::MAX)));
}

#[test]
fn what_is_wrong_is_named() {
    for (line, want) in [
        (r#"{"id":1,"op":"steal"}"#, "steal"),
        (r#"{"id":1,"op":"ping","colour":1}"#, "colour"),
        (
            r#"{"id":1,"op":"read","client":0,"key":"k","owner":"o","colour":1}"#,
            "colour",
        ),
        (
            r#"{"id":1,"op":"add","client":0,"key":"k","owner":"o","element":1,"colour":1}"#,
            "colour",
        ),
        (
            r#"{"id":1,"op":"acquire","client":0}"#,
            "missing field `key`",
        ),
        (
            r#"{"id":1,"op":"read","client":0,"key":"k","owner":"o","id":2}"#,
            "duplicate field `id`",
        ),
        (r#"{"op":"ping"}"#, "missing field `id`"),
        (r#"{"id":1,"go":1}"#, "missing field `op`"),
        ("[]", "expected a JSON object"),
        ("", "expected a JSON object"),
    ] {
        let err = ToWorker::parse(line.as_bytes()).unwrap_err().to_string();
        assert!(err.contains(want), "{line}: {err}");
    }
}
