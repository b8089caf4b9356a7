//! Tests workers that break the protocol in many ways. Each must cause one short error with the
//! worker's last output, and the events recorded so far must be kept.

use crate::common::*;

const SCENARIO: &str = "about = \"a worker that misbehaves\"\nsystem = \"noop\"\nworkers = 1\nclients = 1\n\
                        [load]\nrate = 20.0\nbest_effort = true\nwait = \"0s\"\nwork = \"0s\"\n\
                        duration = \"30s\"\n[store]\nkind = \"none\"\n";

/// The request at which the worker misbehaves, how, with which text, and the expected error.
type Case = (&'static str, &'static str, &'static str, &'static str);

const RUBBISH: &[Case] = &[
    (
        "acquire",
        "says",
        "what?",
        "expected a JSON object): `what?`",
    ),
    (
        "acquire",
        "says",
        "Traceback (most recent call last):",
        "`Traceback",
    ),
    ("acquire", "says", "<html>502</html>", "`<html>"),
    ("acquire", "says", "[@]", "expected a JSON object"),
    ("acquire", "says", "@", "expected a JSON object"),
    (
        "acquire",
        "says",
        "\\0377\\0376\\0001",
        "expected a JSON object",
    ),
    ("acquire", "says", r#"{"id":@,"#, "EOF while parsing"),
    (
        "acquire",
        "says",
        r#"{"id":@,"type":"fail"}{"#,
        "trailing characters",
    ),
    ("acquire", "says", r#"{"id":@}"#, "missing field `type`"),
    (
        "acquire",
        "says",
        r#"{"type":"fail"}"#,
        "missing field `id`",
    ),
    (
        "acquire",
        "says",
        r#"{"id":@,"type":"maybe"}"#,
        "unknown variant `maybe`",
    ),
    (
        "acquire",
        "says",
        r#"{"id":"@","type":"fail"}"#,
        "invalid type: string",
    ),
    (
        "acquire",
        "says",
        r#"{"id":@.5,"type":"fail"}"#,
        "invalid type: floating point",
    ),
    (
        "acquire",
        "says",
        r#"{"id":-@,"type":"fail"}"#,
        "invalid value: integer `-",
    ),
    (
        "acquire",
        "says",
        r#"{"id":@,"type":"ok"}"#,
        "in the response to acquire: missing field `value`",
    ),
    (
        "acquire",
        "says",
        r#"{"id":@,"type":"ok","value":{"fence":1}}"#,
        "missing field `owner`",
    ),
    (
        "acquire",
        "says",
        r#"{"id":@,"type":"ok","value":{"owner":7}}"#,
        "invalid type: integer `7`",
    ),
    (
        "acquire",
        "says",
        r#"{"id":@,"type":"ok","value":{"owner":"o","fence":1.5}}"#,
        "a fence: an integer",
    ),
    (
        "acquire",
        "says",
        r#"{"id":@,"type":"ok","value":{"owner":"o","tll_ms":9}}"#,
        "unknown field `tll_ms`",
    ),
    (
        "acquire",
        "says",
        r#"{"id":@,"type":"fail","reason":"busy"}"#,
        "unknown field `reason`",
    ),
    (
        "acquire",
        "says",
        r#"{"id":@,"type":"ok","error":"busy"}"#,
        "an ok response must not have an `error`",
    ),
    (
        "acquire",
        "says",
        r#"{"event":"found","id":@}"#,
        "unknown variant `found`",
    ),
    (
        "acquire",
        "says",
        r#"{"event":"lost","key":"L0","owner":"o"}"#,
        "missing field `after`",
    ),
    ("acquire", "long", "", "longer than 1048576 bytes"),
    (
        "ping",
        "says",
        r#"{"id":@,"type":"ok","value":{}}"#,
        "in the response to ping: missing field `claims`",
    ),
    (
        "release",
        "says",
        r#"{"id":@,"type":"ok","value":{"held":"yes"}}"#,
        "in the response to release",
    ),
    (
        "read",
        "says",
        r#"{"id":@,"type":"ok","value":{"value":1.5}}"#,
        "in the response to read",
    ),
];

const FOREIGN: &[Case] = &[
    (
        "acquire",
        "says",
        r#"{"id":0,"type":"fail"}"#,
        "refers to request 0 at line",
    ),
    (
        "acquire",
        "says",
        r#"{"id":99@,"type":"fail"}"#,
        "refers to request 99",
    ),
    (
        "acquire",
        "says",
        r#"{"id":1,"type":"fail"}"#,
        "sent a second response to request 1 at line",
    ),
    (
        "acquire",
        "says",
        r#"{"id":@,"type":"fail"}\n{"id":@,"type":"fail"}"#,
        "sent a second response to request",
    ),
    (
        "acquire",
        "says",
        r#"{"id":@,"type":"ok","value":{"owner":"o","after":99@}}"#,
        "refers to request 99",
    ),
    (
        "acquire",
        "says",
        r#"{"event":"queued","id":99@}"#,
        "refers to request 99",
    ),
    (
        "acquire",
        "says",
        r#"{"event":"lost","key":"L0","owner":"o","after":99@}"#,
        "refers to request 99",
    ),
];

const ENDS: &[Case] = &[
    ("acquire", "exits", "0", "died: exit status: 0"),
    ("acquire", "exits", "1", "died: exit status: 1"),
    ("release", "exits", "127", "died: exit status: 127"),
    ("ping", "exits", "3", "died: exit status: 3"),
    ("read", "dies", "KILL", "died: signal: 9"),
    ("write", "dies", "SEGV", "died: signal: 11"),
    (
        "acquire",
        "half",
        r#"{"id":@,"type":"#,
        "died: exit status: 0",
    ),
];

const HANGS: &[Case] = &[
    ("read", "silent", "", "(read) within"),
    ("write", "silent", "", "(write) within"),
    ("ping", "silent", "", "(ping) within"),
    ("acquire", "stands", "", "did not answer request"),
];

const BEGINS: &[Case] = &[
    (
        "init",
        "silent",
        "",
        "did not answer `init` within 15000 ms",
    ),
    ("init", "exits", "2", "died: exit status: 2"),
    ("init", "says", "Usage: worker [OPTIONS]", "Usage: worker"),
    (
        "init",
        "says",
        r#"{"id":@,"type":"fail","error":"no such lock"}"#,
        "refused to start: no such lock",
    ),
    (
        "init",
        "says",
        r#"{"id":@,"type":"ok","value":{"protocol":2,"name":"x","clients":1}}"#,
        "speaks protocol 2, but this harness requires protocol 1",
    ),
    (
        "init",
        "says",
        r#"{"id":@,"type":"ok","value":{"protocol":1,"name":"x","clients":0}}"#,
        "declares a maximum of 0 clients",
    ),
    (
        "init",
        "says",
        r#"{"id":@,"type":"ok","value":{"protocol":1}}"#,
        "in the response to init: missing field `name`",
    ),
];

/// Runs the scenario with a worker that misbehaves at request `at`.
fn run_mangled(at: &str, how: &str, text: &str) -> (tempfile::TempDir, std::process::Output) {
    let dir = tempfile::tempdir().unwrap();
    // A time limit is short only if the worker is meant to exceed it.
    let limits = match (at, how) {
        ("init", "silent") => "start_timeout = '15s'",
        (_, "silent" | "stands") => "start_timeout = '60s'\ntimeout = '1s'",
        _ => "start_timeout = '60s'\ntimeout = '60s'",
    };
    let scenario = format!("{limits}\n{SCENARIO}");
    std::fs::write(dir.path().join("short.toml"), scenario).unwrap();
    let script = repo("harness/tests/workers/mangled.sh");
    let worker = format!("sh {} {at} {how} '{text}'", script.display());
    let mut run = command(dir.path(), "run short.toml --out run --worker");
    let out = run.arg(worker).output().unwrap();
    (dir, out)
}

/// Runs one case, and checks its error and its run folder.
fn drive(&(at, how, text, wanted): &Case) -> Result<(), String> {
    let (dir, out) = run_mangled(at, how, text);
    let run = dir.path().join("run");
    let failure = json(&run.join("run.json"))["failure"].clone();
    let failure = failure.as_str().unwrap_or_default();
    // The last words come from two pipes, so their order is not defined.
    let last_words = failure.split_once("its standard error ends: ");
    let events = history(&run);
    let asked = |e: &&serde_json::Value| e["f"] == "acquire" && e["type"] == "invoke";
    let judged = command(dir.path(), "check run").output().unwrap();
    nothing_left(&run);
    for (fine, what) in [
        (
            code(&out) == 3,
            "the exit code is that of a harness failure",
        ),
        (failure.starts_with("worker:0 "), "the worker is named"),
        (failure.contains(wanted), "what it did is named"),
        (
            last_words.is_some_and(|(_, words)| words.contains("no such luck")),
            "and its last words",
        ),
        (failure.chars().count() < 500, "in a short line"),
        (stderr(&out).lines().count() < 4, "and no more is said"),
        (
            at == "init" || events.iter().filter(asked).count() >= 3,
            "the history is kept",
        ),
        (
            events.last().unwrap()["value"]["phase"] == "end",
            "the run ended in order",
        ),
        (code(&judged) == 3, "and is judged again as it was"),
    ] {
        if !fine {
            return Err(format!(
                "{at} {how} {text}: not so: {what}: {failure}\n{}",
                told(&out)
            ));
        }
    }
    Ok(())
}

fn drive_all(cases: &[Case]) {
    let wrong: Vec<String> = std::thread::scope(|scope| {
        let of_each = cases.chunks(cases.len().div_ceil(4));
        let threads: Vec<_> = of_each
            .map(|some| {
                scope.spawn(|| {
                    some.iter()
                        .filter_map(|c| drive(c).err())
                        .collect::<Vec<_>>()
                })
            })
            .collect();
        threads
            .into_iter()
            .flat_map(|t| t.join().unwrap())
            .collect()
    });
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}

#[test]
fn lines_that_are_none() {
    drive_all(RUBBISH);
}

#[test]
fn answers_to_what_was_not_asked() {
    drive_all(FOREIGN);
}

#[test]
fn workers_that_end_or_stand_still() {
    drive_all(ENDS);
    drive_all(HANGS);
}

#[test]
#[ignore = "slow"]
fn a_lock_call_that_hangs_in_a_responsive_worker_is_a_violation() {
    for call in ["acquire", "release"] {
        let (dir, out) = run_mangled(call, "silent", "");
        assert_eq!(code(&out), 1, "{}", told(&out));
        let run = dir.path().join("run");
        nothing_left(&run);
        assert!(json(&run.join("run.json"))["failure"].is_null());
        let check = &json(&run.join("verdict.json"))["checks"]["returns-in-time"];
        assert_eq!(check["verdict"], "violated", "{check}");
        let reason = check["reason"].as_str().unwrap();
        assert!(reason.contains(&format!("the {call} of lock")), "{reason}");
        assert_eq!(code(&fencepost(dir.path(), "check run")), 1);
    }
}

#[test]
fn workers_that_do_not_begin() {
    drive_all(BEGINS);
}
