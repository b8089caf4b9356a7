//! Tests `fencepost check` on history files whose locks have leases. For example, a second grant is
//! a violation during the first holder's lease, but not after it.

use super::{expect, resolved_by};

const LEASED: &str = "--model fenced-mutex-leased";
const OWNED: &str = "--model owner-mutex";

/// Operations as `second process f value`. Each returns its value a millisecond after its call.
fn history(operations: &[&str]) -> String {
    let mut text = String::new();
    for operation in operations {
        let words: Vec<&str> = operation.splitn(4, ' ').collect();
        let call = words[0].parse::<u64>().unwrap() * 1_000_000_000;
        let common = format!(r#""process":{},"f":"{}""#, words[1], words[2]);
        let (returned, value) = (call + 1_000_000, words[3]);
        text += &format!("{{\"time\":{call},{common},\"type\":\"invoke\"}}\n");
        text +=
            &format!("{{\"time\":{returned},{common},\"type\":\"ok\",\"value\":{{{value}}}}}\n");
    }
    text
}

/// Process 1 is granted the lock some seconds after process 0, which does not release it.
fn takeover(second: u64, lease: &str) -> String {
    history(&[
        &format!(r#"0 0 acquire "fence":1,{lease}"#),
        &format!(r#"{second} 1 acquire "fence":2,{lease}"#),
    ])
}

#[test]
fn a_grant_within_a_lease_is_a_violation_and_one_after_it_is_not() {
    for model in [LEASED, OWNED, "--model mutex"] {
        for lease in [
            r#""ttl_ms":60000"#,
            r#""TTL":"1m""#,
            r#""lease_seconds":60"#,
        ] {
            expect(
                takeover(2, lease),
                model,
                1,
                "before that lease could have expired",
            );
            expect(takeover(60, lease), model, 0, "checked against the times");
        }
    }
    expect(
        takeover(60, r#""ttl_ms":60000"#),
        "--model fenced-mutex",
        1,
        "fenced-mutex-leased",
    );
}

#[test]
fn a_release_ends_a_lease_and_a_renewal_extends_it() {
    let with = |middle: &str, second: u64| {
        let last = format!(r#"{second} 1 acquire "fence":2,"ttl_ms":10000"#);
        history(&[r#"0 0 acquire "fence":1,"ttl_ms":10000"#, middle, &last])
    };
    expect(with("1 0 release ", 2), LEASED, 0, "");
    expect(with("8 0 renew ", 12), LEASED, 1, "renew");
    expect(
        with("8 0 renew ", 12),
        "--model owner-mutex --ignore renew",
        1,
        "renew",
    );
    expect(with("8 0 renew ", 19), LEASED, 0, "");
    // The release now overlaps its own acquire.
    expect(
        with("1 0 release ", 2),
        "--model fenced-mutex-leased --clock-skew 5s",
        0,
        "",
    );
}

#[test]
fn without_tokens_a_release_after_a_takeover_is_still_a_violation() {
    let late = |held: bool| {
        let release = format!(r#"3 0 release "held":{held}"#);
        history(&[
            r#"0 0 acquire "ttl_ms":1000"#,
            r#"2 1 acquire "ttl_ms":1000"#,
            &release,
        ])
    };
    expect(late(true), OWNED, 1, "although it has been granted");
    expect(late(false), OWNED, 0, "");
}

#[test]
fn a_token_that_a_renewal_returns_counts() {
    let with = |renewed: u64, next: u64| {
        let text = history(&[
            r#"0 0 acquire "fence":5"#,
            &format!(r#"1 0 renew "fence":{renewed}"#),
            "2 0 release ",
            &format!(r#"3 1 acquire "fence":{next}"#),
        ]);
        let named = format!(r#""release","type":"invoke","value":{{"fence":{renewed}}}"#);
        text.replace(r#""release","type":"invoke""#, &named)
    };
    for (renewed, next, exit) in [(6, 7, 0), (5, 6, 0), (6, 6, 1), (8, 7, 1), (4, 6, 1)] {
        expect(
            with(renewed, next),
            &format!("{LEASED} --engine both"),
            exit,
            "",
        );
    }
}

#[test]
fn a_lease_or_unit_that_is_missing_is_asked_for() {
    resolved_by(&takeover(2, r#""ttl":60"#), LEASED, "--ttl-unit s", 1);
    expect(takeover(90, r#""ttl":60"#), LEASED, 0, "");
    let partial = takeover(2, r#""ttl_ms":1000"#).replacen(r#","ttl_ms":1000"#, "", 1);
    resolved_by(&partial, LEASED, "--ttl 30s", 1);
    let log =
        "ts=1 host=a event=acquired token=1 ttl=5s\nts=9 host=b event=acquired token=2 ttl=5s\n";
    resolved_by(log, LEASED, "--time-unit s", 0);
    resolved_by(
        &log.replace("ts=9", "ts=9000").replace("ts=", "time="),
        LEASED,
        "--time-unit s",
        0,
    );
}

#[test]
fn times_since_1970_are_compared_with_leases_in_their_own_unit() {
    for (second, exit) in [(2, 1), (61, 0)] {
        let mut text = takeover(second, r#""ttl_ms":60000"#);
        for nanos in [
            second * 1_000_000_000 + 1_000_000,
            second * 1_000_000_000,
            1_000_000,
            0,
        ] {
            let millis = 1_772_366_400_000 + nanos / 1_000_000;
            text = text.replace(
                &format!("\"time\":{nanos},"),
                &format!("\"time\":{millis},"),
            );
        }
        expect(text, LEASED, exit, "milliseconds");
    }
}

#[test]
fn the_history_of_a_run_is_left_to_the_checks_of_its_folder() {
    let lost = "{\"time\":9000000000,\"process\":\"w0\",\"type\":\"info\",\"f\":\"lost\"}\n";
    expect(
        takeover(2, r#""ttl_ms":60000"#) + lost,
        LEASED,
        5,
        "pass the run's folder",
    );
}
