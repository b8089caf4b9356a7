//! Tests `fencepost check` on ambiguous application logs, where a wrong guess would hide a
//! violation or report a false one. For example, an acquire line that also has an error must not
//! count as a certain grant.

use super::{NO_HANDOFF, expect, expect_files, log, resolved_by, with_handoff};

const OWNED: &str = "--model owner-mutex";
const LINE: &str = "host=HOST msg=VERB lock=other";
const LEASED: &str = "--model fenced-mutex-leased";

#[test]
fn a_file_without_events_or_keys_is_named() {
    let good = log(&["host=a msg=acquired lock=o"]);
    let other = log(&["host=b msg=\"became leader\""]);
    for text in [other.as_str(), "{\"log\":\"started\"}\n", ""] {
        expect_files(
            &[("a.log", &good), ("b.log", text)],
            6,
            "b.log: line 1: no event",
        );
    }
    let keyless = log(&["host=b msg=acquired"]);
    expect_files(
        &[("a.log", &good), ("b.log", &keyless)],
        6,
        "a.log has the field `lock`",
    );
}

#[test]
fn a_zone_in_its_own_field_applies() {
    let table = "time,ZONE,host,event,lock\n2026-03-01 12:00:01,+00:00,a,acquired,o\n\
                 2026-03-01 12:00:04,+00:00,a,released,o\n2026-03-01 14:00:02,+02:00,b,acquired,o\n";
    for name in ["timezone", "tz", "zone", "utc_offset"] {
        expect(table.replace("ZONE", name), OWNED, 1, "overlap");
    }
    let named = table.replace("+00:00", "east").replace("+02:00", "west");
    resolved_by(&named, OWNED, "--time-zone UTC", 0);
    expect(named.replace("west", "east"), OWNED, 0, "");
}

#[test]
fn a_line_with_an_error_is_not_a_certain_grant() {
    for (field, exit) in [
        ("error=\"lock busy\"", 0),
        ("exception=Timeout error_code=7", 0),
        ("error=false", 1),
        ("err=none", 1),
        ("error=\"\"", 1),
    ] {
        let second = format!("host=b msg=acquire lock=o {field}");
        let text = log(&[
            "host=a msg=acquire lock=o",
            &second,
            "host=a msg=released lock=o",
        ]);
        let text = with_handoff(text, LINE);
        expect(text, &format!("{OWNED} --map acquire=acquired"), exit, "");
    }
}

#[test]
fn a_plain_release_does_not_say_that_the_lock_was_held() {
    let late = log(&[
        "host=a msg=acquired lock=o token=1 ttl_ms=500",
        "host=b msg=acquired lock=o token=2 ttl_ms=9000",
        "host=a msg=released lock=o",
    ]);
    let lost = log(&[
        "host=a msg=acquired lock=o token=1",
        "host=a msg=\"lease lost\" lock=o",
        "host=b msg=acquired lock=o token=2",
        "host=a msg=released lock=o",
    ]);
    for (model, code) in [(OWNED, 5), (LEASED, 0)] {
        expect(&late, model, code, "still held");
        expect(late.replace("=500", "=9000"), model, 1, "");
        expect(late.replace("released", "released held=true"), model, 1, "");
        expect(&lost, model, 0, "add nothing to a hold");
    }
    expect(&late, OWNED, 5, "may have expired");
    expect(&late, &format!("{OWNED} --ttl 0s"), 2, "at least 1ms");
}

#[test]
fn rotations_of_one_log_are_one_process() {
    let text = log(&[
        "msg=acquired lock=o",
        "msg=released lock=o",
        "msg=acquired lock=o",
    ]);
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    for old in [
        "a.log.1",
        "a.log.2.gz",
        "a.log-20240101",
        "a-2024-01-01.log",
    ] {
        let files = [(old, lines[0]), ("a.log", lines[1]), ("b.log", lines[2])];
        expect_files(&files, 0, "a.log is taken as the process");
    }
    // These two were written at the same time, so they are not rotations.
    let (grant, release) = ("msg=acquired lock=o ttl=9s", "msg=released lock=o");
    let first = log(&[grant, "msg=working", release]);
    let second = log(&["msg=starting", grant]);
    expect_files(&[("w.1", &first), ("w.2", &second)], 1, "");
}

#[test]
fn an_expiry_time_gives_the_lease() {
    let text = log(&[
        "host=a msg=acquiring lock=o",
        "host=a msg=acquired lock=o expires_at=END",
        "host=b msg=acquired lock=o expires_at=2026-03-01T12:00:30Z",
    ]);
    expect(
        text.replace("END", "2026-03-01T12:00:02.6Z"),
        OWNED,
        0,
        "ttl=expires_at",
    );
    expect(text.replace("END", "2026-03-01T12:00:03.6Z"), OWNED, 1, "");
    resolved_by(&text.replace("END", "soon"), OWNED, "--fields ttl=-", 5);
}

#[test]
fn one_key_in_two_namespaces_is_refused() {
    let text = log(&[
        "host=a msg=acquired namespace=x lock=o",
        "host=b msg=acquired namespace=y lock=o",
        "host=a msg=released namespace=x lock=o",
    ]);
    let text = with_handoff(text, "host=HOST msg=VERB namespace=x lock=other");
    resolved_by(&text, OWNED, "--fields key=namespace+lock", 0);
    resolved_by(&text, OWNED, "--fields key=lock", 1);
    expect(text.replace("y lock=o\n", "y lock=p\n"), OWNED, 0, "");
}

#[test]
fn a_failed_acquire_can_be_mapped_or_flagged() {
    let text = log(&[
        "host=a msg=acquired lock=o",
        "host=b msg=skipping lock=o",
        "host=a msg=released lock=o",
    ]);
    let text = with_handoff(text, LINE);
    resolved_by(&text, OWNED, "--map 'skipping=acquire failed'", 0);
    for word in ["busy", "failed", "refused"] {
        expect(&text, &format!("{OWNED} --map skipping={word}"), 0, "");
    }
    expect(
        text.replace("skipping", "acquire success=false"),
        OWNED,
        0,
        "",
    );
    expect(
        text.replace("skipping", "acquire success=true"),
        OWNED,
        1,
        "",
    );
}

#[test]
fn locks_that_only_a_message_names_are_not_merged() {
    let text = log(&[
        "host=a msg=\"acquired lock 1\"",
        "host=b msg=\"acquired lock 2\"",
        "host=a msg=\"released lock 1\"",
        "host=b msg=\"released lock 2\"",
    ]);
    expect(
        &text,
        &format!("{OWNED} --fields key=msg.lock"),
        6,
        NO_HANDOFF,
    );
    resolved_by(&text, OWNED, "--fields key=-", 1);
    let named = text.replace("lock 1", "lock orders");
    resolved_by(&named, OWNED, "--fields key=-", 1);
    expect(
        named.replace("lock 2", "lock orders"),
        OWNED,
        1,
        "key orders",
    );
}

#[test]
fn errors_suggest_only_what_works() {
    let holds =
        "host,lock,acquired_at,released_at\na,o,2026-03-01T12:00:01Z,2026-03-01T12:00:04Z\n";
    expect(holds, OWNED, 6, "start=acquired_at, end=released_at");
    let random = log(&["host=a msg=acquired lock=o token=ab-12"]);
    expect(&random, LEASED, 6, OWNED);
    expect(with_handoff(random, LINE), OWNED, 0, "4 operations (");
}

#[test]
fn a_model_is_suggested_only_if_it_reads_the_history() {
    let history = |f: &str| {
        let event = |kind| format!("{{:type :{kind} :f :txn :value [[:{f} 1 1]] :process 0}}\n");
        event("invoke") + &event("ok")
    };
    expect(history("write"), "", 2, "--model multi-register fits");
    let printed = expect(history("append"), "", 2, "a micro-operation must be");
    assert!(!printed.contains("fits"), "{printed}");
}
