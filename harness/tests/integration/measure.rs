//! Tests `common/measure.rs`, the helper that cross-checks the checker, on small example histories.

use std::path::Path;

use crate::common::measure::measure;

fn folder(dir: &Path, events: &[&str]) {
    let run = r#"{"system":{"lease":true,"granularity_ms":1},"mode":"exclusive"}"#;
    std::fs::write(dir.join("run.json"), run).unwrap();
    std::fs::write(dir.join("history.jsonl"), events.join("\n") + "\n").unwrap();
}

#[test]
fn a_thief_and_a_lock_that_stays_are_found() {
    let dir = tempfile::tempdir().unwrap();
    let ask = |p, ms: u64| {
        format!(
            r#"{{"time":{},"process":{p},"type":"invoke","f":"acquire","key":"L","value":{{"worker":{p}}}}}"#,
            ms * 1_000_000
        )
    };
    let got = |p, ms: u64| {
        format!(
            r#"{{"time":{},"process":{p},"type":"ok","f":"acquire","key":"L","value":{{"owner":"o{p}","ttl_ms":1000}}}}"#,
            ms * 1_000_000
        )
    };
    let busy = |p, ms: u64| {
        format!(
            r#"{{"time":{},"process":{p},"type":"fail","f":"acquire","key":"L","error":"busy"}}"#,
            ms * 1_000_000
        )
    };
    let thief = [ask(0, 0), got(0, 1), ask(1, 2), got(1, 500)];
    folder(dir.path(), &thief.each_ref().map(String::as_str));
    assert_eq!(measure(dir.path()).overlaps, 1);
    let later = [ask(0, 0), got(0, 1), ask(1, 2), got(1, 1100)];
    folder(dir.path(), &later.each_ref().map(String::as_str));
    assert_eq!(measure(dir.path()).overlaps, 0);
    let stays = [ask(0, 0), busy(0, 100), ask(1, 200), got(1, 201)];
    folder(dir.path(), &stays.each_ref().map(String::as_str));
    assert_eq!(measure(dir.path()).refused_free, 1);
}

#[test]
fn readers_permits_and_faults_that_must_be_served_through_are_measured() {
    let dir = tempfile::tempdir().unwrap();
    let grant = |p: u64, ms: u64, mode: &str| {
        let (from, to) = (ms * 1_000_000, ms * 1_000_000 + 1);
        [
            format!(
                r#"{{"index":{},"time":{from},"process":{p},"type":"invoke","f":"acquire","key":"L","value":{{"worker":{p},"mode":"{mode}"}}}}"#,
                10 * ms
            ),
            format!(
                r#"{{"index":{},"time":{to},"process":{p},"type":"ok","f":"acquire","key":"L","value":{{"owner":"o{p}","ttl_ms":1000}}}}"#,
                10 * ms + 1
            ),
        ]
    };
    let overlaps = |modes: &[&str], permits: u64| {
        let grants = modes.iter().zip(0..).flat_map(|(m, p)| grant(p, p + 1, m));
        let events: Vec<String> = grants.collect();
        folder(
            dir.path(),
            &events.iter().map(String::as_str).collect::<Vec<_>>(),
        );
        let run = format!(r#"{{"system":{{"lease":true}},"mode":"shared","permits":{permits}}}"#);
        std::fs::write(dir.path().join("run.json"), run).unwrap();
        measure(dir.path()).overlaps
    };
    assert_eq!(overlaps(&["shared", "shared"], 1), 0);
    assert_eq!(overlaps(&["shared", "exclusive"], 1), 1);
    assert_eq!(overlaps(&["semaphore", "semaphore"], 2), 0);
    assert_eq!(overlaps(&["semaphore", "semaphore", "semaphore"], 2), 1);

    let fault = |index: u64, action: &str, status: &str| {
        format!(
            r#"{{"index":{index},"time":{},"process":"nemesis","type":"info","f":"fault","value":{{"id":"f1","action":"{action}","status":"{status}","affects":["node:0"],"serves":{{"within_ms":0}}}}}}"#,
            index * 100_000
        )
    };
    let unserved = |calls: &[String]| {
        let mut events = vec![
            fault(1, "install", "started"),
            fault(2, "install", "installed"),
        ];
        events.extend_from_slice(calls);
        events.push(fault(9_000_000, "heal", "started"));
        folder(
            dir.path(),
            &events.iter().map(String::as_str).collect::<Vec<_>>(),
        );
        measure(dir.path()).unserved
    };
    assert_eq!(unserved(&grant(0, 5, "exclusive")), 0);
    // A request without a response counts, but a fault without any request does not.
    assert_eq!(unserved(&grant(0, 5, "exclusive")[..1]), 1);
    assert_eq!(unserved(&[]), 0);
}
