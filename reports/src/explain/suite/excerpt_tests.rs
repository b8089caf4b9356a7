use super::*;

fn excerpt(trace: &[TraceLine], end: i64) -> Vec<Row> {
    super::excerpt(
        trace,
        &Failure::new("double-holder", "", String::new(), end),
    )
}

#[test]
fn a_refused_request_is_never_labelled_as_the_grant() {
    for refusal in ["nil", "0", "200 false", "failed key"] {
        let trace = [
            request(2, "A", "SET k", refusal),
            result(1, 3, "A", LineKind::Result, "acquires the lock"),
        ];
        assert_eq!(text(&excerpt(&trace, 3), 80)[1], "A  acquires the lock");
    }
}

#[test]
fn a_stuck_lock_shows_the_refused_attempt_that_came_before() {
    let trace = [
        request(2, "B", "RPUSH line b", "1"),
        result(1, 3, "B", LineKind::Refusal, "is refused the lock"),
        result(4, 5, "A", LineKind::Result, "releases the lock"),
        result(6, 7, "C", LineKind::Refusal, "is refused the lock"),
    ];
    let leak = Failure::new("freed-in-time.leak", "", String::new(), 7);
    assert!(text(&super::excerpt(&trace, &leak), 80)[0].contains("RPUSH"));
    assert_eq!(excerpt(&trace, 7).len(), 2);
}

#[test]
fn time_that_passes_without_a_fault_is_shown() {
    let later = 1_300_000_000;
    let trace = [
        request(0, "A", "SET k", "OK"),
        request(later, "B", "SET k", "OK"),
    ];
    let rows = rows(trace.iter());
    assert_eq!(text(&rows, 80)[1].trim(), "(1.3 s pass)");
}

#[test]
fn a_long_request_is_folded_and_loses_nothing() {
    let long = "é".repeat(100) + " and more";
    let lines = text(&excerpt(&[request(1, "A", &long, "OK")], 1), 40);
    assert!(lines.iter().all(|line| line.chars().count() <= 40));
    assert_eq!(lines.concat().matches('é').count(), 100);
}

fn request(time: i64, actor: &str, text: &str, response: &str) -> TraceLine {
    let mut line = TraceLine::new(time, actor.into(), LineKind::Request, text.into());
    line.response = Some(response.into());
    line
}

fn result(invoked: i64, time: i64, actor: &str, kind: LineKind, text: &str) -> TraceLine {
    let mut line = TraceLine::new(time, actor.into(), kind, text.into());
    line.invoked = Some(invoked);
    line
}

#[test]
fn refused_attempts_of_rivals_and_later_lines_are_left_out() {
    let mut delayed = TraceLine::new(2, "A".into(), LineKind::Request, "DEL k".into());
    delayed.disturbed = Some("delayed 1.6 s".into());
    let trace = [
        request(1, "A", "GET k", "\"a\""),
        delayed,
        request(4, "B", "SET k b NX", "nil"),
        result(3, 5, "B", LineKind::Refusal, "is refused the lock"),
        request(7, "B", "SET k b NX", "OK"),
        result(6, 8, "B", LineKind::Result, "acquires the lock"),
        request(9, "A", "DEL k", "1"),
        request(20, "A", "PING", "PONG"),
    ];
    let wanted = [
        "A  GET k       -> \"a\"",
        "A  DEL k       delayed 1.6 s",
        "B  SET k b NX  -> OK  (B acquires the lock)",
        "A  DEL k       -> 1",
    ];
    assert_eq!(text(&excerpt(&trace, 10), 80), wanted);
}

#[test]
fn a_long_trace_keeps_its_disturbance_and_its_end() {
    let mut trace: Vec<_> = (0..100)
        .map(|n| request(n, "A", &format!("GET k{n}"), "nil"))
        .collect();
    trace[5].disturbed = Some("response lost".into());
    let lines = text(&excerpt(&trace, 100), 80);
    assert_eq!(lines[0].trim(), "(4 lines not shown)");
    assert!(lines[1].contains("GET k4"), "{lines:?}");
    assert!(lines[2].ends_with("response lost"), "{lines:?}");
    assert!(lines[3].contains("GET k6"), "{lines:?}");
    assert_eq!(lines.len(), ROWS + REACTION + 4);
}

#[test]
fn retries_with_new_tokens_are_one_row_unless_a_token_is_used_again() {
    let attempt = |n| request(n, "A", &format!("SETNX k abcdef{n:04}"), "0");
    let mut trace: Vec<_> = (1..=30).map(attempt).collect();
    trace.push(request(31, "A", "GET k", "abcdef0030"));
    let wanted = [
        "A  SETNX k <id1>  -> 0  (29 times)",
        "A  SETNX k <id2>  -> 0",
        "A  GET k          -> <id2>",
    ];
    assert_eq!(text(&excerpt(&trace, 31), 80), wanted);
    assert_eq!(excerpt(&trace, 2).len(), 2);
}

#[test]
fn only_the_last_attempt_of_a_refused_poller_is_shown() {
    let mut trace = vec![request(1, "A", "SETNX k a", "1")];
    trace.extend((10..40).map(|n| request(n, "C", &format!("SETNX k c{n}"), "0")));
    trace.push(result(9, 40, "C", LineKind::Refusal, "is refused the lock"));
    let wanted = [
        "A  SETNX k a    -> 1",
        "C  SETNX k c39  -> 0  (C is refused the lock)",
    ];
    assert_eq!(text(&excerpt(&trace, 40), 80), wanted);
}

#[test]
fn a_cycle_is_folded_although_its_timestamps_and_tokens_differ() {
    let mut trace = vec![result(0, 1, "B", LineKind::Result, "releases the lock")];
    for n in 10..300 {
        trace.push(request(
            n,
            "A",
            &format!("ZADD q 17983{n}.5 abcdef{n:04}"),
            "1",
        ));
        trace.push(request(n, "A", &format!("ZREM q abcdef{n:04}"), "1"));
        trace.extend((n % 7 == 0).then(|| request(n, "A", "GET k", "nil")));
    }
    let wanted = [
        "B  releases the lock",
        "A  ZADD q 1798310.5 <id1>  -> 1  (290 times)",
        "A  ZREM q <id1>            -> 1  (290 times)",
        "A  GET k                   -> nil  (41 times)",
    ];
    assert_eq!(text(&excerpt(&trace, 300), 80), wanted);
}

#[test]
fn a_grant_is_kept_however_many_rows_follow() {
    let mut trace = vec![result(0, 1, "B", LineKind::Result, "acquires the lock")];
    trace.extend((2..99).map(|n| request(n, "A", &format!("GET k{n}"), "nil")));
    assert_eq!(text(&excerpt(&trace, 99), 80)[0], "B  acquires the lock");
}

#[test]
fn a_clean_up_after_a_refusal_is_shown() {
    // The clean-up comes within the refused call, or after it has returned.
    for returned in [6, 4] {
        let mut trace = vec![
            result(0, 1, "A", LineKind::Result, "acquires the lock"),
            request(3, "B", "SET k b NX", "nil"),
            request(5, "B", "DEL k", "1"),
            result(2, returned, "B", LineKind::Refusal, "is refused the lock"),
            result(7, 8, "C", LineKind::Result, "acquires the lock"),
        ];
        trace.sort_by_key(|line| line.time);

        let shown = text(&excerpt(&trace, 8), 80).join("\n");
        assert!(
            shown.contains("DEL k") && shown.contains("is refused"),
            "{shown}"
        );
    }
}

#[test]
fn a_repeated_error_is_spelt_out_once() {
    let error = |time: i64| {
        let text = format!("gets an error from acquire(): no route after {time}1 ms");
        let mut line = result(time, time, "A", LineKind::Result, &text);
        line.is_error = true;
        line
    };
    let trace = [error(1), request(2, "A", "GET k", "nil"), error(3)];

    let shown = text(&excerpt(&trace, 3), 80).join("\n");
    assert_eq!(shown.matches("no route").count(), 1, "{shown}");
    assert!(shown.contains("the same error"), "{shown}");
}

#[test]
fn the_first_keepalive_shows_the_terms_of_the_session() {
    let keepalive = |time, response| {
        let mut line = request(time, "A", "PUT /v1/session/renew", response);
        line.kind = LineKind::Keepalive;
        line
    };
    let trace = [
        keepalive(1, "200"),
        keepalive(2, "200 LockDelay=15s"),
        keepalive(3, "200 LockDelay=15s"),
    ];

    let shown = text(&excerpt(&trace, 3), 80);
    assert_eq!(shown, ["A  PUT /v1/session/renew  -> 200 LockDelay=15s"]);
}

#[test]
fn a_long_trace_keeps_the_requests_about_the_violated_lock() {
    let lock = "fp0d3ec5bc-0002";
    let mut trace = vec![request(0, "A", &format!("SET {lock}"), "OK")];
    trace.extend((1..60).map(|n| request(n, "A", &format!("SET {lock}-other{n}"), "OK")));
    let mut failure = Failure::new("double-holder", "", String::new(), 60);
    failure.lock = Some(lock.into());

    let shown = text(&super::excerpt(&trace, &failure), 80);
    assert_eq!(shown, ["A  SET lock  -> OK"]);
}
