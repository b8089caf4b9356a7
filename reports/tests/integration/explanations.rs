//! Tests the headlines, remedies and diagrams of small histories, with the real checker's verdicts.

use std::path::Path;

use fencepost_reports::{Lines, Pass};
use serde_json::{Value, json};

use crate::example;
use crate::history::{History, owner};

struct Report {
    lines: Lines,
    html: String,
}

impl History {
    fn report(self) -> Report {
        self.report_with(json!({}))
    }

    /// With these additional fields in `run.json`.
    fn report_with(self, fields: Value) -> Report {
        let folder = tempfile::tempdir().unwrap();
        let mut run = json!({"format": 1, "status": "complete", "lease": {"ttl_ms": 10_000},
            "system": {"name": "redis", "lease": true, "fence": true}});
        run.as_object_mut()
            .unwrap()
            .extend(fields.as_object().unwrap().clone());
        let history: String = self.events.iter().map(|e| format!("{e}\n")).collect();
        std::fs::write(folder.path().join("run.json"), run.to_string()).unwrap();
        std::fs::write(folder.path().join("history.jsonl"), history).unwrap();
        check_and_render(folder.path())
    }
}

fn check_and_render(folder: &Path) -> Report {
    let (verdict, _) = Pass::judge(folder).unwrap();
    std::fs::write(folder.join("verdict.json"), verdict.to_json()).unwrap();
    render(folder)
}

fn render(folder: &Path) -> Report {
    let lines = fencepost_reports::render(folder).unwrap();
    let html = std::fs::read_to_string(folder.join("report.html")).unwrap();
    Report { lines, html }
}

impl Report {
    /// The labels of the marked rows in the wide diagram.
    fn marked(&self) -> Vec<&str> {
        let (_, svg) = self.html.split_once("class=\"sq wide\"").unwrap();
        let (svg, _) = svg.split_once("</svg>").unwrap();
        let rows = svg.split("class=\"bad\">").skip(1);
        let labels = rows.map(|row| row.split_once("class=\"label\"").unwrap().1);
        labels
            .map(|label| label.split(['>', '<']).nth(1).unwrap())
            .collect()
    }
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{text:?} lacks {part:?}");
}

fn start() -> History {
    History::default()
}

#[test]
fn a_fault_is_not_named_unless_it_preceded_the_violation_and_touched_its_processes() {
    for (case, history) in [
        (
            "later partition",
            start().acquire(0).acquire(1).partition("worker:0"),
        ),
        (
            "later restart",
            start().acquire(0).acquire(1).restart_server(),
        ),
        (
            "earlier restart",
            start().restart_server().works().acquire(0).acquire(1),
        ),
        (
            "another worker",
            start().acquire(0).partition("worker:2").acquire(1),
        ),
    ] {
        let Lines { what, remedy, .. } = history.report().lines;
        assert_eq!(
            what, "Two clients held one lock at once: redis granted it twice.",
            "{case}"
        );
        assert!(!remedy.contains("crashed"), "{case}: {remedy}");
    }
}

#[test]
fn a_restart_before_the_first_grant_is_not_said_to_have_lost_it() {
    let history = start().request(0).restart_server().grant(0).acquire(1);

    let remedy = history.report().lines.remedy;

    assert!(!remedy.contains("crashed"), "{remedy}");
}

#[test]
fn only_a_violation_before_all_faults_is_said_to_need_none() {
    let before = start().acquire(0).acquire(1).restart_server();
    assert_has(&before.report().html, "None is needed.");

    let long_after = start().restart_server().works().acquire(0).acquire(1);
    assert_has(&long_after.report().html, "may have had a lasting effect");

    let of_another_client = start().inject("pause", &["worker:2"], json!({}));
    let report = of_another_client.acquire(0).acquire(1).report();
    assert_has(&report.html, "may have had a lasting effect");
}

#[test]
fn the_advice_clears_the_servers_only_if_none_of_their_faults_was_recent() {
    let remedy_after = |has_recovered: bool, is_foreign: bool| {
        let leader = json!({"process": "controller", "type": "info", "f": "leader", "value": {"node": "node:0"}});
        let resumed = start()
            .push(leader)
            .inject("pause", &["node:0"], json!({}))
            .fault_event("pause", &["node:0"], ("heal", "started"), json!({}))
            .fault_event("pause", &["node:0"], ("heal", "healed"), json!({}));
        let before = if has_recovered {
            resumed.works()
        } else {
            resumed
        };
        let history = before.acquire(0).partition("worker:0");
        let fields = json!({"foreign_worker": is_foreign});
        history.acquire(1).report_with(fields).lines.remedy
    };

    assert_eq!(remedy_after(false, true), "");
    assert_has(&remedy_after(true, true), "Only a client had a fault");
}

#[test]
fn a_restart_between_the_grants_is_named_and_has_a_remedy() {
    let lines = start()
        .acquire(0)
        .restart_server()
        .acquire(1)
        .report()
        .lines;
    assert_has(&lines.what, "after server 0 was killed");
    assert_has(&lines.how, "worker 1 acquired lock \"L\"");
    assert_has(&lines.remedy, "Sync each grant to disk");
}

#[test]
fn a_monotonic_clock_is_advised_only_if_the_wall_clock_alone_jumped_ahead() {
    const HOUR: f64 = 3_600_000.0;
    for (wall, monotonic, direction, advised) in [
        (HOUR, 1.5, "forward", true),
        (-HOUR, 1.5, "back", false),
        (HOUR, HOUR, "forward", false),
    ] {
        let receipt = json!({"node:0": {"4711": {"wall_ms": wall, "monotonic_ms": monotonic}}});
        let history = start()
            .acquire(0)
            .inject("clock", &["node:0"], receipt)
            .acquire(1);
        let lines = history.report().lines;
        assert_has(
            &lines.what,
            &format!("the clock of server 0 was set {direction} by 60 min"),
        );
        assert_eq!(
            lines.remedy.contains("monotonic clock"),
            advised,
            "{lines:?}"
        );
    }
}

#[test]
fn a_monotonic_clock_is_not_advised_if_another_fault_struck_the_servers_too() {
    let receipt = json!({"node:0": {"4711": {"wall_ms": 3_600_000.0, "monotonic_ms": 1.5}}});
    let history = start()
        .acquire(0)
        .inject("pause", &["node:0"], json!({}))
        .inject("clock", &["node:0"], receipt)
        .acquire(1);
    let Report { lines, html } = history.report();
    assert!(!lines.what.contains("after"), "{lines:?}");
    assert_has(&html, "The history does not show which");
    assert!(!lines.remedy.contains("monotonic clock"), "{lines:?}");
}

#[test]
fn an_expected_violation_names_each_kind_of_suspect() {
    let receipt = json!({"node:0": {"4711": {"wall_ms": 3_600_000.0, "monotonic_ms": 1.5}}});
    let history = start()
        .acquire(0)
        .inject("pause", &["node:1"], json!({}))
        .inject("clock", &["node:0"], receipt)
        .acquire(1);
    let expect = json!({"expect": {"double-holder.service": "violated", "linearizable": "any"}});

    let lines = history.report_with(expect).lines;

    assert_has(&lines.what, "server 1 was paused");
    assert_has(&lines.what, "and the clock of server 0 was set forward");
}

#[test]
fn a_clock_that_was_set_back_is_blamed_for_its_heal() {
    let receipt = json!({"node:0": {"4711": {"wall_ms": -3_600_000.0, "monotonic_ms": 1.5}}});
    let held = start().inject("clock", &["node:0"], receipt).acquire(0);
    let mut heal = held.events[0].clone();
    heal["value"]["action"] = json!("heal");
    heal["value"]["status"] = json!("healed");

    let lines = held.push(heal).acquire(1).report().lines;

    assert_has(&lines.what, "was set forward again by 60 min");
    assert_has(&lines.remedy, "monotonic clock");
}

#[test]
fn a_failover_is_named_although_its_request_has_returned() {
    let begun = start().inject("failover", &["node:0"], json!({}));
    let mut heal = begun.events[0].clone();
    heal["value"]["action"] = json!("heal");
    heal["value"]["status"] = json!("healed");
    let command = json!({"command": ["fencepost", "run", "--system", "sentinel"]});

    let history = begun.push(heal).acquire(0).acquire(1);
    let lines = history.report_with(command).lines;

    assert_has(&lines.what, "sentinel granted it twice, after a failover");
}

#[test]
fn fencing_is_not_advised_if_the_tokens_repeat() {
    for (tokens, is_advised) in [([1, 2], true), ([1, 1], false)] {
        let held = start().acquire(0).inject("pause", &["node:0"], json!({}));
        let mut history = held.acquire(1);
        let grants = (history.events.iter_mut()).filter(|event| event["type"] == "ok");
        for (grant, token) in grants.zip(tokens) {
            grant["value"]["fence"] = json!(token);
        }

        let remedy = history.report().lines.remedy;
        assert_eq!(remedy.contains("Protect your data"), is_advised, "{remedy}");
    }
}

#[test]
fn a_store_is_not_said_to_check_tokens_that_the_lock_lacks() {
    for (fence, caption) in [(true, ">checks tokens<"), (false, ">gets no tokens<")] {
        let folder = tempfile::tempdir().unwrap();
        let example = example::Example::kleppmann("L0");
        example.write(folder.path());
        let mut run = example.meta();
        run["system"]["fence"] = json!(fence);
        run["store"]["fenced"] = json!(true);
        std::fs::write(folder.path().join("run.json"), run.to_string()).unwrap();

        assert!(render(folder.path()).html.contains(caption), "{caption}");
    }
}

#[test]
fn logs_are_matched_from_the_origin_of_the_history() {
    let folder = tempfile::tempdir().unwrap();
    let run = json!({"format": 1, "status": "complete", "lease": {"ttl_ms": 10_000},
        "system": {"name": "redis", "lease": true, "fence": true},
        "started": "2027-01-01T10:00:00Z", "origin": "2027-01-01T10:00:20.000Z"});
    let events = start().acquire(0).acquire(1).events;
    let history: String = events.iter().map(|event| format!("{event}\n")).collect();
    let log = "10:00:00.100 the server boots\n10:00:20.100 the lease is revoked\n";
    std::fs::create_dir(folder.path().join("logs")).unwrap();
    std::fs::write(folder.path().join("logs/node-0.log"), log).unwrap();
    std::fs::write(folder.path().join("run.json"), run.to_string()).unwrap();
    std::fs::write(folder.path().join("history.jsonl"), history).unwrap();

    let html = check_and_render(folder.path()).html;

    assert_has(&html, "the lease is revoked");
    assert!(!html.contains("the server boots"));
}

#[test]
fn a_generated_lock_has_a_readable_label() {
    let mut history = start().acquire(0).acquire(1);
    for event in &mut history.events {
        event["key"] = format!("L{:047}", 7).into();
    }
    let Report { lines, html } = history.report();

    assert_has(&lines.how, "lock \"L7\"");
    assert_has(&html, "data-lock=\"L7\"");
}

#[test]
fn a_stray_release_is_named_and_marked() {
    let report = start()
        .acquire(0)
        .wait(11_000)
        .acquire(1)
        .release(0)
        .acquire(2)
        .report();
    assert_has(
        &report.lines.what,
        "after a release by a client that no longer held it",
    );
    assert_has(&report.lines.how, "worker 0 had sent a release");
    assert_has(&report.lines.remedy, "Check the owner and release");
    assert_has(
        &report.html,
        "worker 0 releases the lock, which it no longer holds",
    );
    assert_eq!(
        report.marked(),
        ["release: ok (not the holder)", "granted for 10 s, token 3"]
    );
}

#[test]
fn a_stray_renewal_is_marked_and_does_not_get_the_remedy_for_releases() {
    let report = start().acquire(0).wait(11_000).acquire(1).renew(0).report();
    assert_has(
        &report.lines.what,
        "after a renewal by a client that no longer held it",
    );
    assert_has(
        &report.lines.how,
        "worker 0 renewed lock \"L\", which worker 1 had acquired",
    );
    assert_eq!(
        report.lines.remedy,
        fencepost_findings::advice::ATOMIC_RENEWAL.text
    );
    assert_eq!(report.marked(), ["renew: ok (not the holder)"]);
}

#[test]
fn a_renewal_that_did_not_keep_the_lock_is_named_and_marked() {
    let report = start()
        .acquire(0)
        .request(1)
        .wait(3_000)
        .renew(0)
        .grant(1)
        .report();
    assert_has(&report.lines.what, "despite a successful renewal");
    assert_has(&report.lines.remedy, "by the full TTL");
    assert_eq!(
        report.marked(),
        [
            "renew: ok (the lock was not kept)",
            "granted for 10 s, token 2"
        ]
    );
}

#[test]
fn a_waiter_that_misses_a_release_is_told_to_look_again() {
    let wait = json!({"worker": 1, "ttl_ms": 10_000, "wait_ms": 30_000});
    let busy = json!({"process": 1, "type": "fail", "f": "acquire", "key": "L", "error": "busy"});
    let waiting = start().acquire(0).event(1, "invoke", "acquire", wait);
    let report = waiting.release(0).wait(30_000).push(busy).report();
    assert_has(&report.lines.remedy, "after subscribing");
}

#[test]
fn setting_a_lease_is_not_advised_to_a_client_that_was_granted_one() {
    let crash = |h: History| {
        h.inject("kill", &["worker:0"], json!({}))
        .push(json!({"process": "w0", "type": "info", "f": "exit", "value": {"reason": "killed", "expected": true}}))
    };
    let granted = crash(start().acquire(0)).refusals().report().lines;
    assert_has(
        &granted.how,
        "Worker 0 acquired lock \"L\" at 0.020 s and was killed",
    );
    assert_has(&granted.remedy, "Find what should have freed the lock");
    let unanswered = crash(start().request(0)).event(0, "info", "acquire", Value::Null);
    assert_has(
        &unanswered.refusals().report().lines.remedy,
        "Set the lease in the same request",
    );
}

#[test]
fn a_leak_is_attributed_to_the_last_holder() {
    let released = start().acquire(0).release(0).acquire(2).release(2);
    let how = released.refusals().report().lines.how;
    assert_has(&how, "Worker 2 had released lock \"L\"");
    assert_has(&how, "or a later unsuccessful acquire");
}

#[test]
fn a_lost_update_without_tokens_is_told_from_the_first_grant() {
    let read = |history: History, worker| {
        let sent = history.event(worker, "invoke", "read", owner(worker));
        sent.event(worker, "ok", "read", json!({"value": null}))
    };
    let start_write = |history: History, worker| {
        let mut write = owner(worker);
        (write["value"], write["prev"]) = (json!(worker + 1), Value::Null);
        read(history.acquire(worker), worker).event(worker, "invoke", "write", write)
    };
    let point = |state| {
        let value = json!({"name": "before-store-write", "process": 0, "state": state});
        json!({"process": "w0", "type": "info", "f": "point", "value": value})
    };
    let paused = start_write(start(), 0)
        .push(point("reached"))
        .inject("pause", &["worker:0"], json!({}))
        .push(point("go"));
    let history = start_write(paused.wait(11_000), 1)
        .event(1, "ok", "write", Value::Null)
        .fault_event("pause", &["worker:0"], ("heal", "started"), json!({}))
        .fault_event("pause", &["worker:0"], ("heal", "healed"), json!({}))
        .event(0, "ok", "write", Value::Null);

    let system = json!({"name": "redlock", "lease": true, "fence": false});
    let report = history.tokenless().report_with(json!({"system": system}));
    assert_has(&report.lines.what, "overwrote newer data");
    assert_has(&report.lines.how, "worker 0 was paused");
    assert_has(&report.lines.remedy, "a lock that issues fencing tokens");
    assert_has(&report.html, "earliest possible expiry for worker 0");
}

#[test]
fn the_end_of_a_lease_is_presented_as_a_bound_with_old_and_new_verdict_files() {
    let folder = tempfile::tempdir().unwrap();
    example::Example::kleppmann("L0").write(folder.path());
    let (old, new) = (render(folder.path()), check_and_render(folder.path()));
    for report in [&old, &new] {
        assert_has(&report.lines.what, "paused for 2.5 s overwrote newer data");
        assert_has(
            &report.lines.how,
            "The lease of worker 0 may have expired at 8.004 s",
        );
        assert_has(&report.html, "earliest possible expiry for worker 0");
        assert!(!report.html.contains("had ended at"));
    }
    assert_has(&new.html, ">write, token 33<");
    assert_eq!(new.marked(), ["accepted after token 34 (too late)"]);
}

#[test]
fn a_semaphore_is_not_described_as_a_mutex_and_its_violation_has_the_time_of_the_last_grant() {
    let semaphore = |mut history: History| {
        for event in history.events.iter_mut().filter(|e| e["f"] == "acquire") {
            (event["value"]["mode"], event["value"]["permits"]) = (json!("semaphore"), json!(2));
        }
        history
            .report_with(json!({"mode": "semaphore", "permits": 2}))
            .lines
    };
    let lines = semaphore(start().acquire(0).acquire(1).acquire(2));
    assert_eq!(lines.what, "A semaphore had more holders than permits.");
    assert_has(&lines.how, "At 0.060 s");
}

#[test]
fn a_release_that_only_reports_success_is_not_said_to_have_freed_the_lock() {
    let history = start().acquire(0).wait(11_000).acquire(1).release(1);
    let lines = history.release(0).report().lines;
    assert_has(&lines.what, "A release reported success");
    assert_has(&lines.remedy, "return null");
}

#[test]
fn a_missing_token_is_not_described_as_a_token_that_did_not_increase() {
    let history = start().acquire(0).release(0).tokenless();
    let report = history.report_with(json!({"foreign_worker": true, "fence_declared": true}));
    assert_has(&report.lines.what, "A grant had no valid fencing token");
}

#[test]
fn the_first_lines_name_the_worker_and_say_that_it_has_no_token() {
    let history = start().acquire(0).release(0).acquire(1).release(1);
    let report = history.tokenless().report_with(json!({
        "foreign_worker": true, "store": {"kind": "witness", "fenced": true},
        "command": ["fencepost", "run", "x", "--worker", "python3 lock.py"]}));
    assert_has(&report.lines.what, "The lock has no fencing token.");
    assert_has(
        &report.html,
        "worker python3 lock.py, Fencepost&#39;s store that has no fencing tokens to check",
    );
    assert_has(&report.html, "checks did not apply.");
}

#[test]
fn a_waived_lost_update_is_explained_in_the_headline() {
    let folder = tempfile::tempdir().unwrap();
    let run = example::Example::kleppmann("L0");
    run.write(folder.path());
    let mut verdict = run.verdict();
    verdict["missing_token"] = json!({"waives_lost_update": true, "warning": "any words"});
    std::fs::write(folder.path().join("verdict.json"), verdict.to_string()).unwrap();
    assert_has(&render(folder.path()).lines.how, "lost-update is waived");
}

#[test]
fn a_double_grant_to_a_users_worker_names_the_library_too_and_its_trace_has_the_pause() {
    let history = start().acquire(0).inject("pause", &["worker:0"], json!({}));
    let report = history
        .acquire(1)
        .report_with(json!({"foreign_worker": true}));
    assert_has(&report.lines.what, "the lock (library or service) granted");
    assert_has(&report.html, "the pause of worker 0 begins");
}

#[test]
fn an_unreleased_grant_is_the_cause_rather_than_a_pending_acquire_of_the_same_worker() {
    let exit = json!({"process": "w0", "type": "info", "f": "exit", "value": {"reason": "killed", "expected": true}});
    let history = start()
        .acquire(0)
        .event(
            7,
            "invoke",
            "acquire",
            json!({"worker": 0, "ttl_ms": 10_000}),
        )
        .inject("kill", &["worker:0"], json!({}))
        .push(exit)
        .event(7, "info", "acquire", Value::Null);
    let how = history.refusals().report().lines.how;
    assert_has(
        &how,
        "Worker 0 acquired lock \"L\" at 0.020 s and was killed",
    );
}

#[test]
fn only_an_election_reports_its_leaders() {
    let history = || {
        let first = start().acquire(0).release(0).wait(2_000).acquire(1);
        first.acquire(2).wait(500).release(2).release(1)
    };
    assert!(!history().report().html.contains("id=\"leaders\""));
    let election = json!({"scenario": {"story": {"lock": "L", "election": true}}});
    let html = history().report_with(election).html;
    assert_has(
        &html,
        "had two leaders for 510 ms. It had no leader for 2.04 s in total (longest: 2.03 s), and still did at the end.",
    );
    assert_has(
        &html,
        "<title>two leaders: proven, 2.080 s to 2.590 s</title>",
    );
}

#[test]
fn a_leader_that_does_not_step_down_is_the_headline_of_an_election() {
    let mut write = owner(0);
    write["value"] = json!(1);
    let elected = start().acquire(0).wait(11_000).acquire(1).wait(500);
    let history = (elected.event(0, "invoke", "write", write))
        .event(0, "ok", "write", json!(null))
        .release(1);
    let report =
        history.report_with(json!({"scenario": {"story": {"lock": "L", "election": true}}}));
    assert_has(
        &report.lines.what,
        "A leader kept leading after its successor",
    );
    assert_has(&report.html, "Step down before the lease can expire");
}

#[test]
fn an_excused_violation_is_shown_with_its_count_and_its_fault() {
    let history = start().acquire(0).restart_server().acquire(1);
    let report = history.report_with(json!({"scenario": {"allow": {"excuses": ["crash"]}}}));
    assert_has(&report.lines.what, "Two clients held one lock");
    assert_has(&report.html, "Broken, as allowed");
    assert_has(&report.html, "Excused: double-holder.service (1)");
    assert_has(&report.html, "by the kill fault at");
}

#[test]
fn an_early_revocation_has_its_own_headline() {
    let history = start().acquire(0).event(0, "invoke", "release", owner(0));
    let history = history.event(0, "ok", "release", json!({"held": false}));
    assert_has(&history.report().lines.what, "its lease had not expired");
}

#[test]
fn two_servers_that_claim_to_lead_are_named() {
    let leader = |value: Value| json!({"process": "controller", "type": "info", "f": "leader", "value": value});
    let both = json!({"node": null, "claimants": ["node:0", "node:1"]});
    let history = start().push(leader(json!({"node": "node:0"}))).acquire(0);
    let report = history.push(leader(both)).release(0).report();
    assert_has(
        &report.html,
        "server 0 and server 1 claimed to lead at the same",
    );
    assert_has(&report.html, "server 0 and server 1 both claim to lead");
}

#[test]
fn a_late_write_is_blamed_on_the_pause_that_delayed_it() {
    let slowed = start()
        .acquire(0)
        .inject("packets", &["worker:0"], json!({}));
    let paused = slowed
        .wait(11_000)
        .inject("pause", &["worker:0"], json!({}));
    let writing = paused.acquire(1).event(0, "invoke", "write", owner(0));
    let report = writing.event(0, "ok", "write", Value::Null).report();
    assert_has(&report.lines.what, "A client that was paused");
}

#[test]
fn a_rejected_write_is_not_marked_as_harmful() {
    let rejection =
        json!({"process": 0, "type": "fail", "f": "write", "key": "L", "error": "stale-fence"});
    let late = start().acquire(0).wait(11_000).acquire(1);
    let report = late
        .event(0, "invoke", "write", crate::history::owner(0))
        .push(rejection)
        .report();
    assert_has(&report.html, "class=\"rejected\">");
    assert_eq!(report.marked(), [""; 0]);
}

#[test]
fn the_narrow_diagram_keeps_whole_labels_and_the_names_of_the_text() {
    let folder = tempfile::tempdir().unwrap();
    example::Example::kleppmann("L0").write(folder.path());
    let html = check_and_render(folder.path()).html;
    let (_, svg) = html.split_once("class=\"sq narrow\"").unwrap();
    let (svg, _) = svg.split_once("</svg>").unwrap();
    assert_has(svg, "late)</text>");
    assert_has(svg, ">Worker 0</text>");
    assert!(!svg.contains('…') && !svg.contains("Client A"), "{svg}");
}

#[test]
fn only_a_worker_that_lacks_the_scenarios_point_is_told_to_add_it() {
    let is_told = |history: History, on: Value| {
        let report = history.acquire(0).release(0).report_with(json!({
            "foreign_worker": true,
            "expect": {"available": "violated"},
            "scenario": {"faults": [{"fault": "pause", "on": on}]},
        }));
        assert_has(&report.lines.what, "expected violation did not occur");
        report.lines.remedy.contains("Add the point")
    };
    let at_point = || json!({"event": "point", "point": "before-store-write"});
    let value = json!({"name": "before-store-write", "process": 0, "state": "reached"});
    let point = json!({"process": "w0", "type": "info", "f": "point", "value": value});

    assert!(is_told(start(), at_point()));
    assert!(!is_told(start().push(point), at_point()));
    assert!(!is_told(start(), json!({"event": "grant"})));
}
