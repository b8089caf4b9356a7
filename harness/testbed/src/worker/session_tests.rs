#![allow(clippy::unwrap_used)]
//! Tests `Session`, the controller's side of the worker protocol. No worker process runs: each test
//! plays the worker, by reading the requests from one pipe and writing responses to another.

use std::io::{PipeReader, PipeWriter, Read, Write};

use fencepost_history::Stamp;
use fencepost_workloads::protocol::{Op, OpName, WorkerEvent};

use super::*;

struct Fake {
    session: Session,
    requests: PipeReader,
    answers: PipeWriter,
}

fn fake() -> Fake {
    let (requests, our_out) = std::io::pipe().unwrap();
    let (our_in, answers) = std::io::pipe().unwrap();
    let link = Link::new(our_out.into(), our_in.into()).unwrap();
    Fake {
        session: Session::new(3, link),
        requests,
        answers,
    }
}

impl Fake {
    fn ask(&mut self, n: u64) -> u64 {
        let asked = Asked {
            op: OpName::Ping,
            slot: (n == 2).then_some(7),
            stamp: Stamp {
                index: n * 10,
                time: n as i64 * 100,
            },
            budget: 0,
        };
        self.session.ask(Op::Ping, asked)
    }

    fn hears(&mut self, lines: &str) -> (Vec<Heard>, Option<WorkerError>) {
        self.answers.write_all(lines.as_bytes()).unwrap();
        let mut heard = Vec::new();
        let error = self.session.read(|h| heard.push(h)).err();
        (heard, error)
    }
}

#[test]
fn requests_leave_in_order_with_rising_ids() {
    let mut f = fake();
    assert_eq!([f.ask(1), f.ask(2)], [1, 2]);
    f.session.go(2);
    f.session.send();
    f.session.hang_up();
    let mut text = String::new();
    f.requests.read_to_string(&mut text).unwrap();
    assert_eq!(
        text,
        "{\"id\":1,\"op\":\"ping\"}\n{\"id\":2,\"op\":\"ping\"}\n{\"go\":2}\n"
    );
}

#[test]
fn after_is_the_stamp_of_the_request_it_names() {
    let mut f = fake();
    f.ask(1);
    f.ask(2);
    let (heard, error) = f.hears(
        "{\"event\":\"lost\",\"key\":\"L0\",\"owner\":\"o\",\"fence\":3,\"reason\":\"deadline\",\"after\":2}\n\
         {\"event\":\"lost\",\"key\":\"L0\",\"owner\":\"o\",\"fence\":3,\"after\":0}\n",
    );
    assert_eq!(error, None);
    let afters: Vec<Stamp> = heard
        .iter()
        .map(|h| match h {
            Heard::Event { after, .. } => *after,
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(
        afters,
        [
            Stamp {
                index: 20,
                time: 200
            },
            Stamp::default()
        ]
    );
}

#[test]
fn a_grant_may_name_the_last_request_before_its_try() {
    let heard = |after: &str| {
        let mut f = fake();
        for (op, index) in [(OpName::Acquire, 10), (OpName::Ping, 20)] {
            let time = 500;
            let asked = Asked {
                op,
                slot: None,
                stamp: Stamp { index, time },
                budget: 0,
            };
            f.session.ask(Op::Ping, asked);
        }
        let value = format!(r#"{{"owner":"o","fence":1,"ttl_ms":9{after}}}"#);
        f.hears(&format!("{{\"id\":1,\"type\":\"ok\",\"value\":{value}}}\n"))
    };
    let after = |said: &str| match &heard(said).0[..] {
        [Heard::Answer { after, .. }] => after.map(|a| a.index),
        other => panic!("{other:?}"),
    };
    assert_eq!(after(r#","after":2"#), Some(20));
    assert_eq!((after(""), after(r#","after":null"#)), (None, None));
    // Naming a request that was never sent is a protocol error.
    assert!(heard(r#","after":3"#).1.is_some());
}

#[test]
fn points_find_the_slot_of_their_operation() {
    let mut f = fake();
    f.ask(1);
    f.ask(2);
    let (heard, _) = f.hears("{\"event\":\"point\",\"name\":\"before-store-write\",\"id\":2}\n");
    let event = WorkerEvent::Point {
        name: "before-store-write".into(),
        id: 2,
    };
    assert_eq!(heard, [Heard::Of { event, slot: 7 }]);
}

#[test]
fn every_misbehaviour_names_its_line() {
    let claims = "{\"id\":1,\"type\":\"ok\",\"value\":{\"claims\":[]}}\n";
    let cases = [
        (
            claims.to_owned() + claims,
            "worker:3 sent a second response to request 1 at line 2:",
        ),
        (
            "{\"id\":9,\"type\":\"ok\"}\n".into(),
            "worker:3 refers to request 9 at line 1, but no such request was sent",
        ),
        (
            claims.to_owned() + "hello\n",
            "worker:3 printed line 2, which is not a valid protocol message (expected a JSON object",
        ),
        (
            "{\"id\":1,\"type\":\"ok\",\"value\":{}}\n".into(),
            "in the response to ping: missing field `claims`",
        ),
        (
            "{\"event\":\"lost\",\"key\":\"k\",\"owner\":\"o\",\"after\":5}\n".into(),
            "refers to request 5 at line 1",
        ),
        ("{\"event\":\"queued\",\"id\":1}\n".into(), "request 1"),
        ("\u{1}\u{2}\n".into(), "`··`"),
    ];
    for (lines, wanted) in cases {
        let mut f = fake();
        f.ask(1);
        let (_, error) = f.hears(&lines);
        let text = error.map(|e| e.to_string()).unwrap_or_default();
        assert!(text.contains(wanted), "{lines}: {text}");
    }
}

#[test]
fn what_came_before_rubbish_is_kept_and_the_rest_is_abandoned() {
    let mut f = fake();
    f.ask(1);
    f.ask(2);
    let (heard, error) = f.hears("{\"id\":1,\"type\":\"ok\",\"value\":{\"claims\":[]}}\nrubbish\n");
    assert!(matches!(&heard[..], [Heard::Claims { claims, .. }] if claims.is_empty()));
    assert!(error.is_some());
    assert_eq!(
        f.session
            .abandon()
            .iter()
            .map(|(id, _)| *id)
            .collect::<Vec<_>>(),
        [2]
    );
}

#[test]
fn the_answer_to_a_request_that_was_given_up_is_no_news() {
    let mut f = fake();
    f.ask(1);
    f.session.abandon();
    let claims = "{\"id\":1,\"type\":\"ok\",\"value\":{\"claims\":[]}}\n";
    assert_eq!(f.hears(claims), (vec![Heard::Late], None));
    assert!(f.hears(claims).1.is_some());
}

#[test]
fn a_dead_worker_reads_as_closed() {
    let Fake {
        mut session,
        answers,
        ..
    } = fake();
    drop(answers);
    assert_eq!(session.read(|_| {}).unwrap(), Reading::Closed);
}

#[test]
fn an_empty_pipe_proves_nothing_within_a_line_or_behind_a_relay() {
    let at = |index| Stamp { index, time: 0 };
    let mut f = fake();
    f.session.found_empty(at(1));
    f.hears("{\"event\":\"lo");
    f.session.found_empty(at(2));
    assert_eq!(f.session.output_empty(), Some(at(1)));

    let (output, input) = std::io::pipe().unwrap();
    let link = Link::new(input.into(), output.into()).unwrap();
    let mut relayed = Session::new(0, link.relayed(true));
    relayed.found_empty(at(1));
    assert_eq!(relayed.output_empty(), None);
}

#[test]
fn the_wait_at_a_pause_point_does_not_make_a_request_overdue() {
    let mut f = fake();
    let id = f.ask(2);
    f.hears("{\"event\":\"point\",\"name\":\"before-store-write\",\"id\":1}\n");
    assert_eq!(f.session.overdue(5000, 0, |_| true), None);
    f.session.go(id);
    f.session.restart_timeout(id, 5000);
    assert_eq!(f.session.overdue(5000, 0, |_| true), None);
    assert!(f.session.overdue(5001, 0, |_| true).is_some());
}

/// What the session makes of a `fail` response with this error.
fn recorded_error(error: &str) -> String {
    let mut f = fake();
    let id = f.ask(2);
    let line = serde_json::json!({"id": id, "type": "fail", "error": error});
    match &f.hears(&format!("{line}\n")).0[..] {
        [
            Heard::Answer {
                answer: fencepost_workloads::protocol::Answer::Fail(error),
                ..
            },
        ] => error.to_string(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn no_cut_leaves_the_start_of_a_secret() {
    let secret = format!("Zr8{}", "Qw".repeat(400));
    fencepost_secrets::passwords::learn("password", &secret.as_str().into());

    // The worker has cut the error, or the session does.
    let padding = "x".repeat(490);
    let cut = format!("{padding}{}", &secret[..10]);
    assert_eq!(recorded_error(&cut), format!("{padding}***"));
    let long = recorded_error(&format!("{}{secret}{padding}", "x".repeat(1990)));
    assert!(long.ends_with('…') && !long.contains("Zr8"), "{long}");
    let refusal = recorded_error(&format!("stale-fence: {secret}"));
    assert_eq!(refusal, "stale-fence: ***");

    let error = fake().hears(&format!("using {secret}\n")).1.unwrap();
    assert!(error.to_string().contains("`using ***`"), "{error}");
    assert!(!error.to_string().contains("Zr8"), "{error}");
}
