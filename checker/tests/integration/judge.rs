//! Tests how a run folder gets its verdict.

use std::fs;
use std::path::Path;

use fencepost_checker::judge::judge;
use fencepost_checker::verdict::{Outcome, Verdict, VerdictFile};

const RUN: &str = r#"{"format":1,"run_id":"r","name":"t","seed":7,"host":"local",
 "system":{"name":"noop","lease":true,"fence":true,"granularity_ms":1},
 "store":{"kind":"witness","fenced":false},"lease":{"ttl_ms":1000},"mode":"exclusive","permits":null,
 "expect":{EXPECT},"faults_planned":0,"status":"STATUS","failure":null}"#;

/// A acquires the lock, and B acquires it after A's lease. B writes, and then A writes.
const HISTORY: &[&str] = &[
    r#""time":0,"process":0,"type":"invoke","f":"acquire","key":"L0","value":{"worker":0,"ttl_ms":1000}"#,
    r#""time":1000000,"process":0,"type":"ok","f":"acquire","key":"L0","value":{"owner":"a","fence":1,"ttl_ms":1000}"#,
    r#""time":1100000000,"process":1,"type":"invoke","f":"acquire","key":"L0","value":{"worker":1,"ttl_ms":1000}"#,
    r#""time":1101000000,"process":1,"type":"ok","f":"acquire","key":"L0","value":{"owner":"b","fence":2,"ttl_ms":1000}"#,
    r#""time":1102000000,"process":1,"type":"invoke","f":"write","key":"L0","value":{"worker":1,"owner":"b","fence":2,"value":"v2","prev":null}"#,
    r#""time":1103000000,"process":1,"type":"ok","f":"write","key":"L0","value":null"#,
    r#""time":1104000000,"process":0,"type":"invoke","f":"write","key":"L0","value":{"worker":0,"owner":"a","fence":1,"value":"v1","prev":"v2"}"#,
    r#""time":1105000000,"process":0,"type":"ok","f":"write","key":"L0","value":null"#,
];

const STORE: &str = concat!(
    r#"{"seq":1,"time":1,"op":"write","key":"L0","fence":2,"owner":"b","value":"v2","prev":null,"accepted":true,"highest":2}"#,
    "\n",
    r#"{"seq":2,"time":2,"op":"write","key":"L0","fence":1,"owner":"a","value":"v1","prev":"v2","accepted":true,"highest":2}"#,
    "\n"
);

fn history() -> String {
    let line = |(i, l): (usize, &&str)| format!("{{\"index\":{i},{l}}}\n");
    HISTORY.iter().enumerate().map(line).collect()
}

fn folder(expect: &str, status: &str, history: &str, store: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let run = RUN.replace("EXPECT", expect).replace("STATUS", status);
    fs::write(dir.path().join("run.json"), run).unwrap();
    fs::write(dir.path().join("history.jsonl"), history).unwrap();
    fs::write(dir.path().join("store.jsonl"), store).unwrap();
    dir
}

fn verdict(dir: &Path) -> VerdictFile {
    judge(dir).unwrap()
}

const SEEN: &str = r#""stale-fence-accepted":"violated","lease-overrun":"violated","double-holder.client":"violated","double-holder.service":"holds""#;

#[test]
fn a_violation_that_is_expected_is_as_expected() {
    let dir = folder(SEEN, "complete", &history(), STORE);
    let v = verdict(dir.path());
    assert_eq!(v.outcome, Outcome::AsExpected, "{}", v.to_json());
    assert_eq!(v.exit_code, 0);
    let stale = &v.checks["stale-fence-accepted"];
    assert_eq!(stale.verdict, Verdict::Violated);
    assert_eq!(stale.evidence, [0, 1, 2, 3, 4, 5, 6, 7]);
}

#[test]
fn the_verdict_is_the_same_byte_for_byte_and_anywhere() {
    let a = folder(SEEN, "complete", &history(), STORE);
    let b = folder(SEEN, "complete", &history(), STORE);
    let first = verdict(a.path()).to_json();
    assert_eq!(first, verdict(a.path()).to_json());
    assert_eq!(first, verdict(b.path()).to_json());
    let back: VerdictFile = serde_json::from_str(&first).unwrap();
    assert_eq!(back.to_json(), first);
}

#[test]
fn precedence() {
    let outcome = |expect: &str, status: &str, history: &str, store: &str| {
        let v = verdict(folder(expect, status, history, store).path());
        (v.outcome, v.exit_code)
    };
    let h = history();
    // An unexpected violation has the highest priority.
    assert_eq!(outcome("", "failed", &h, STORE), (Outcome::Violated, 1));
    assert_eq!(outcome("", "running", &h, STORE), (Outcome::Violated, 1));
    let broken = format!("{h}rubbish\n{h}");
    assert_eq!(
        outcome("", "complete", &broken, STORE),
        (Outcome::Violated, 1)
    );
    // Malformed input is next, and then a harness failure.
    assert_eq!(
        outcome(SEEN, "failed", &broken, STORE),
        (Outcome::Malformed, 6)
    );
    assert_eq!(
        outcome(SEEN, "failed", &h, STORE),
        (Outcome::HarnessFailure, 3)
    );
    assert_eq!(
        outcome(SEEN, "running", &h, STORE),
        (Outcome::HarnessFailure, 3)
    );
    assert_eq!(
        outcome(SEEN, "interrupted", &h, STORE),
        (Outcome::Interrupted, 130)
    );
    // A fault that did not take effect.
    let skipped = format!(
        "{h}{}\n",
        r#"{"index":8,"time":1200000000,"process":"nemesis","type":"info","f":"fault","value":{"id":"f1","fault":"cut","kind":"cut","action":"install","affects":[],"status":"skipped","reason":"no nft"}}"#
    );
    assert_eq!(
        outcome(SEEN, "complete", &skipped, STORE),
        (Outcome::FaultNotApplied, 4)
    );
    // An expected violation that did not occur, and then undecided checks.
    let calm: String = h.lines().take(6).map(|l| format!("{l}\n")).collect();
    let log = STORE.lines().next().unwrap();
    let client = r#""double-holder.client":"violated""#;
    assert_eq!(
        outcome(client, "complete", &calm, log),
        (Outcome::NotSeen, 7)
    );
    let stale = r#""stale-fence-accepted":"violated""#;
    assert_eq!(
        outcome(stale, "complete", &calm, log),
        (Outcome::Unknown, 5)
    );
    let holds = r#""stale-fence-accepted":"holds""#;
    assert_eq!(
        outcome(holds, "complete", &calm, log),
        (Outcome::Unknown, 5)
    );
    let any = r#""stale-fence-accepted":"any""#;
    assert_eq!(
        outcome(any, "complete", &calm, log),
        (Outcome::AsExpected, 0)
    );
}

#[test]
fn the_overall_double_holder_is_compared_only_when_no_class_is_named() {
    let named = r#""double-holder":"violated","stale-fence-accepted":"any","lease-overrun":"any""#;
    let v = verdict(folder(named, "complete", &history(), STORE).path());
    assert_eq!(v.outcome, Outcome::AsExpected, "{}", v.reason);
}

#[test]
fn malformed_input_is_named_by_its_line_and_what_came_before_is_judged() {
    let lone = format!(
        "{}{}\n",
        history(),
        r#"{"index":8,"time":2000000000,"process":7,"type":"ok","f":"read"}"#
    );
    let v = verdict(folder(SEEN, "complete", &lone, STORE).path());
    assert_eq!(v.outcome, Outcome::Malformed);
    assert!(v.reason.contains("line 9"), "{}", v.reason);
    assert_eq!(v.checks["lease-overrun"].verdict, Verdict::Violated);
    let store = format!("{STORE}{{\"seq\":2}}\n");
    let v = verdict(folder(SEEN, "complete", &history(), &store).path());
    assert!(v.reason.contains("store.jsonl, line 3"), "{}", v.reason);
}

#[test]
fn the_second_pass_finds_its_line_among_those_of_other_locks() {
    let unheld =
        r#"{"seq":3,"op":"write","key":"L1","fence":9,"owner":"z","value":1,"accepted":true}"#;
    let store = format!("\n{STORE}\n{unheld}\n");

    let v = verdict(folder(SEEN, "complete", &history(), &store).path());

    let reason = &v.checks["unheld-write"].reason;
    assert!(reason.starts_with("entry 3 of the store's log"), "{reason}");
}

#[test]
fn torn_last_lines_are_tolerated_and_said() {
    let h = history() + r#"{"index":8,"ti"#;
    let s = STORE.to_owned() + r#"{"seq":3,"#;
    let v = verdict(folder(SEEN, "complete", &h, &s).path());
    assert_eq!(v.outcome, Outcome::AsExpected, "{}", v.reason);
    assert_eq!(v.warnings.len(), 2, "{:?}", v.warnings);
}

#[test]
fn shuffled_lines_are_sorted_by_index() {
    let h = history();
    let lines: Vec<&str> = h.lines().rev().collect();
    let shuffled = lines.join("\n") + "\n";
    let mut v = verdict(folder(SEEN, "complete", &shuffled, STORE).path());
    assert_eq!(v.warnings.len(), 1);
    v.warnings.clear();
    let straight = verdict(folder(SEEN, "complete", &h, STORE).path());
    assert_eq!(v, straight);
}

#[test]
fn missing_files() {
    let dir = folder("", "complete", "", "");
    fs::remove_file(dir.path().join("store.jsonl")).unwrap();
    fs::remove_file(dir.path().join("history.jsonl")).unwrap();
    let v = verdict(dir.path());
    assert_eq!(v.outcome, Outcome::Malformed, "{}", v.reason);
    fs::remove_file(dir.path().join("run.json")).unwrap();
    assert!(
        judge(dir.path())
            .unwrap_err()
            .to_string()
            .contains("run.json")
    );
}

/// A small, complete fenced run, in which successive holders each read and write.
fn whole_run() -> (Vec<String>, Vec<String>) {
    let mut events = vec![phase("setup"), phase("load")];
    let mut log = Vec::new();
    let mut prev = "null".to_owned();
    for (n, owner) in ["a", "b", "c", "d"].iter().enumerate() {
        let (w, fence, v) = (n % 2, n + 1, format!("\"v{n}\""));
        let hold = format!(r#""worker":{w},"owner":"{owner}","fence":{fence}"#);
        let mut op = |f: &str, invoke: String, ok: String| {
            for (kind, value) in [("invoke", invoke), ("ok", ok)] {
                events.push(format!(
                    r#""process":{w},"type":"{kind}","f":"{f}","key":"L0","value":{value}"#
                ));
            }
        };
        op(
            "acquire",
            format!(r#"{{"worker":{w},"ttl_ms":1000}}"#),
            format!(r#"{{"owner":"{owner}","fence":{fence},"ttl_ms":1000}}"#),
        );
        op(
            "read",
            format!("{{{hold}}}"),
            format!(r#"{{"value":{prev}}}"#),
        );
        op(
            "write",
            format!(r#"{{{hold},"value":{v},"prev":{prev}}}"#),
            "null".into(),
        );
        op("release", format!("{{{hold}}}"), r#"{"held":true}"#.into());
        log.push(format!(
            r#"{{"seq":{},"op":"write","key":"L0","fence":{fence},"owner":"{owner}","value":{v},"prev":{prev},"accepted":true,"highest":{fence}}}"#,
            n + 1
        ));
        prev = v;
    }
    events.push(phase("final"));
    events
        .push(r#""process":9,"type":"invoke","f":"read","key":"L0","value":{"final":true}"#.into());
    events.push(format!(
        r#""process":9,"type":"ok","f":"read","key":"L0","value":{{"value":{prev},"set":[]}}"#
    ));
    events.push(phase("end"));
    let number = |(i, e): (usize, &String)| format!("{{\"index\":{i},\"time\":{},{e}}}", 1000 * i);
    (events.iter().enumerate().map(number).collect(), log)
}

fn phase(name: &str) -> String {
    format!(r#""process":"controller","type":"info","f":"phase","value":{{"phase":"{name}"}}"#)
}

fn text(lines: &[String]) -> String {
    lines.iter().map(|l| format!("{l}\n")).collect()
}

#[test]
fn a_history_that_was_cut_accuses_nobody_and_says_where() {
    let (events, log) = whole_run();
    let whole = verdict(folder("", "complete", &text(&events), &text(&log)).path());
    assert!(
        whole
            .checks
            .values()
            .all(|c| c.verdict != Verdict::Violated)
    );
    assert_ne!(whole.outcome, Outcome::Malformed, "{}", whole.reason);
    for kept in 1..events.len() {
        let cut = text(&events[..kept]);
        let torn = format!("{cut}{}", &events[kept][..events[kept].len() / 2]);
        for history in [cut, torn] {
            let v = verdict(folder("", "complete", &history, &text(&log)).path());
            assert_eq!(
                (v.outcome, v.exit_code),
                (Outcome::Malformed, 6),
                "{kept}: {}",
                v.reason
            );
            let last = format!("cut after event {}", kept - 1);
            assert!(v.reason.contains(&last), "{}", v.reason);
        }
    }
}

#[test]
fn what_follows_the_loss_of_a_machine_accuses_nobody_and_nothing_holds() {
    let lost_at = |stamp: i64| {
        let dir = folder("", "failed", &history(), "");
        let path = dir.path().join("run.json");
        let lost = format!(r#""failure":"lost","known_until":{stamp}"#);
        let run = fs::read_to_string(&path).unwrap();
        fs::write(path, run.replace(r#""failure":null"#, &lost)).unwrap();
        verdict(dir.path())
    };
    assert_eq!(lost_at(1_105_000_000).outcome, Outcome::Violated);
    let before = lost_at(1_103_000_000);
    assert_eq!(before.outcome, Outcome::HarnessFailure);
    assert!(
        before
            .checks
            .values()
            .all(|c| c.verdict == Verdict::Unknown)
    );
    assert!(before.warnings.iter().any(|w| w.contains("from 6 on")));
}

#[test]
fn a_log_that_was_cut_is_said_and_proves_nothing() {
    let (events, log) = whole_run();
    for kept in 1..log.len() {
        let v = verdict(folder("", "complete", &text(&events), &text(&log[..kept])).path());
        let lacks = format!("it lacks {} of 4 acknowledged writes", log.len() - kept);
        assert!(
            v.warnings.iter().any(|w| w.contains(&lacks)),
            "{:?}",
            v.warnings
        );
        assert!(v.checks.values().all(|c| c.verdict != Verdict::Violated));
        assert_eq!(v.checks["unheld-write"].verdict, Verdict::Unknown);
    }
}

#[test]
fn endless_files_are_refused() {
    let with_endless = |name: &str| {
        let dir = folder(SEEN, "complete", &history(), STORE);
        let file = fs::File::options().write(true).open(dir.path().join(name));
        file.unwrap().set_len(129 << 20).unwrap();
        dir
    };

    let reason = verdict(with_endless("store.jsonl").path()).reason;
    assert!(reason.contains("line 3: it is longer than"), "{reason}");

    let error = judge(with_endless("run.json").path()).unwrap_err();
    assert!(error.to_string().contains("128 MiB"), "{error}");
}

#[test]
fn a_folder_without_a_history_is_malformed() {
    let dir = folder("", "complete", "", "");
    fs::remove_file(dir.path().join("history.jsonl")).unwrap();
    let v = verdict(dir.path());
    assert_eq!((v.outcome, v.exit_code), (Outcome::Malformed, 6));
    assert!(
        v.reason.contains("history.jsonl is missing"),
        "{}",
        v.reason
    );
}

#[test]
fn every_step_of_every_story_has_the_stamp_of_its_event() {
    // A repeated token also produces a trace from the linearizability checker.
    let twice = history().replace("\"fence\":2", "\"fence\":1");
    let late = history();
    let mut told = std::collections::BTreeSet::new();
    for h in [late, twice] {
        let times: Vec<i64> = h
            .lines()
            .map(|l| {
                l.split("\"time\":")
                    .nth(1)
                    .unwrap()
                    .split(',')
                    .next()
                    .unwrap()
                    .parse()
                    .unwrap()
            })
            .collect();
        let v = verdict(folder("", "complete", &h, STORE).path());
        for (name, check) in &v.checks {
            for step in &check.story {
                told.insert(name.clone());
                let at = times[step.index as usize];
                let follows = step.text.contains("earliest possible expiry");
                assert!(step.time == at || follows, "{name}: {step:?}, not {at}");
            }
        }
    }
    for check in [
        "linearizable",
        "lease-overrun",
        "stale-fence-accepted",
        "fence-monotonic",
    ] {
        assert!(told.contains(check), "{check} tells nothing: {told:?}");
    }
}

/// If every acquire fails, the set-up is broken, whatever the run's status. The service is not
/// blamed.
#[test]
fn a_run_in_which_every_acquire_failed_shows_nothing() {
    let tries = |kind: &str, error: &str| -> String {
        let asked =
            r#""type":"invoke","f":"acquire","key":"L0","value":{"worker":0,"ttl_ms":1000}"#;
        let pair = |i: u64| {
            let (n, t) = (2 * i, 2000 * i);
            format!(
                "{{\"index\":{n},\"time\":{t},\"process\":{i},{asked}}}\n{{\"index\":{},\"time\":{},\"process\":{i},\
                 \"type\":\"{kind}\",\"f\":\"acquire\",\"key\":\"L0\",\"value\":null,\"error\":\"{error}\"}}\n",
                n + 1,
                t + 1000
            )
        };
        (0..20).map(pair).collect()
    };
    for (kind, error) in [("info", "400 Bad Request"), ("fail", "connect: refused")] {
        let v = verdict(folder("", "complete", &tries(kind, error), "").path());
        assert_eq!(
            (v.outcome, v.exit_code),
            (Outcome::HarnessFailure, 3),
            "{error}: {}",
            v.reason
        );
        let wanted = format!(
            "no acquire was ever granted: 20 failed before any fault, 20 of them with: {error}"
        );
        assert_eq!(v.reason, wanted);
        assert_eq!(v.checks["available"].verdict, Verdict::Unknown, "{error}");
    }
    // After a single grant, the failures are blamed on the service.
    let granted = tries("info", "400 Bad Request").replacen("\"info\",\"f\":\"acquire\",\"key\":\"L0\",\"value\":null,\"error\":\"400 Bad Request\"",
        "\"ok\",\"f\":\"acquire\",\"key\":\"L0\",\"value\":{\"owner\":\"a\",\"fence\":1,\"ttl_ms\":1000}", 1);
    let v = verdict(folder("", "complete", &granted, "").path());
    assert_eq!(
        (v.outcome, v.exit_code),
        (Outcome::Violated, 1),
        "{}",
        v.reason
    );
}

#[test]
fn what_a_foreign_client_breaks_is_the_locks() {
    // The second client is granted the lock within the first one's lease.
    let early = history()
        .replace("1100000000", "500000000")
        .replace("1101000000", "501000000");
    let dir = folder("", "complete", &early, STORE);
    let ours = verdict(dir.path());
    assert_eq!(
        ours.checks["double-holder.service"].verdict,
        Verdict::Violated
    );
    let run = dir.path().join("run.json");
    let text = fs::read_to_string(&run).unwrap();
    fs::write(&run, text.replacen("{", "{\"foreign_worker\":true,", 1)).unwrap();
    let foreign = verdict(dir.path());
    for name in ["double-holder.service", "double-holder"] {
        let (ours, foreign) = (&ours.checks[name].reason, &foreign.checks[name].reason);
        let said = format!("{ours}; the cause is in the worker, its library or the service");
        assert_eq!(*foreign, said, "{name}");
    }
    // The cause of these violations does not depend on the client library.
    for name in ["stale-fence-accepted", "lost-update"] {
        assert_eq!(ours.checks[name].reason, foreign.checks[name].reason);
    }
}

#[test]
fn a_fault_of_an_unknown_kind_accuses_nobody() {
    let fault = |kind: &str, status: &str| {
        format!(
            r#"{{"index":8,"time":1106000000,"process":"nemesis","type":"info","f":"fault","value":{{"id":"f1","fault":"x","kind":{kind},"action":"install","targets":[],"affects":[],"status":"{status}","receipt":{{}}}}}}"#
        ) + "\n"
    };
    let with = |kind: &str, status: &str| {
        let dir = folder(SEEN, "complete", &(history() + &fault(kind, status)), STORE);
        verdict(dir.path())
    };
    assert_ne!(with("\"pause\"", "started").outcome, Outcome::Malformed);
    let strange = with("\"freeze\"", "started");
    assert_eq!(strange.outcome, Outcome::Malformed, "{}", strange.reason);
    assert!(
        strange
            .reason
            .contains("line 9: unknown fault kind `freeze`"),
        "{}",
        strange.reason
    );
    assert_eq!(with("null", "started").outcome, Outcome::Malformed);
    // A fault that could not be built had no effect.
    assert_ne!(with("null", "skipped").outcome, Outcome::Malformed);
}

#[test]
fn freed_in_time_is_expected_as_a_whole_or_by_class() {
    let refused = r#"{"index":2,"time":2000000,"process":"w0","type":"info","f":"exit","value":{}}
{"index":3,"time":3000000000,"process":1,"type":"invoke","f":"acquire","key":"L0","value":{}}
{"index":4,"time":3001000000,"process":1,"type":"fail","f":"acquire","key":"L0","error":"busy"}
"#;
    let granted: String = history().split_inclusive('\n').take(2).collect();
    for (expect, outcome) in [
        (r#""freed-in-time":"violated""#, Outcome::AsExpected),
        (r#""freed-in-time":"any""#, Outcome::AsExpected),
        (r#""freed-in-time":"holds""#, Outcome::Violated),
        (r#""freed-in-time.orphan":"violated""#, Outcome::AsExpected),
        (r#""freed-in-time.leak":"any""#, Outcome::Violated),
        (r#""double-holder":"any""#, Outcome::Violated),
    ] {
        let dir = folder(expect, "complete", &(granted.clone() + refused), "");
        assert_eq!(verdict(dir.path()).outcome, outcome, "{expect}");
    }
}

/// If a verdict must differ between commands, the difference is a named field of `Rules`.
#[test]
fn the_checker_never_asks_which_command_recorded_a_history() {
    let mut paths = vec![Path::new(env!("CARGO_MANIFEST_DIR")).join("src")];
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(
                fs::read_dir(path)
                    .unwrap()
                    .map(|entry| entry.unwrap().path()),
            );
            continue;
        }

        // rustfmt may break a line between the two names.
        let source: String = fs::read_to_string(&path)
            .unwrap()
            .split_whitespace()
            .collect();
        for question in ["rules.case", "CaseKind", "is_test_case", "run.command"] {
            assert!(
                !source.contains(question),
                "{} uses `{question}`",
                path.display()
            );
        }
    }
}
