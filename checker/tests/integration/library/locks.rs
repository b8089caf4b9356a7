//! Tests the lock checks on events that are recorded in memory, without a run folder.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fencepost_checker::LockRecorder;
use fencepost_checker::generate::Rng;
use fencepost_checker::judge::{judge, judge_events};
use fencepost_checker::verdict::Outcome;
use fencepost_history::{RunFile, Writer};

const TTL: Duration = Duration::from_secs(1);

/// A recorder, and a function that sets its clock in milliseconds.
fn recorder() -> (LockRecorder, impl Fn(u64)) {
    let now = Arc::new(AtomicU64::new(0));
    let clock = Arc::clone(&now);
    let locks = LockRecorder::new(move || Duration::from_millis(clock.load(Ordering::SeqCst)));
    (locks, move |ms| now.store(ms, Ordering::SeqCst))
}

#[track_caller]
fn assert_violates(locks: &LockRecorder, check: &str) {
    let text = locks.check().to_string();
    assert!(text.starts_with(&format!("violated: {check}")), "{text}");
    assert!(text.contains(" s  worker 1"), "{text}");
}

#[test]
fn a_second_grant_is_a_violation_only_within_the_lease() {
    for (renew, second_grant, violated) in [
        (false, 900, true),
        (false, 1100, false),
        (true, 1100, true),
        (true, 1600, false),
    ] {
        let (locks, set_clock) = recorder();
        let grant = locks.acquire(0, "jobs", Some(TTL)).granted(None);
        set_clock(500);
        if renew {
            locks.renew(&grant, TTL).renewed();
        }
        set_clock(second_grant);
        locks.acquire(1, "jobs", Some(TTL)).granted(None);
        if violated {
            assert_violates(&locks, "double-holder");
        } else {
            locks.check().assert_passed();
        }
    }
}

#[test]
fn violations_are_found_while_the_clock_stands_still() {
    let handoff = |release: bool, token| {
        let (locks, _) = recorder();
        let first = locks.acquire(1, "jobs", None).granted(Some(5));
        if release {
            locks.release(&first).released(Some(true));
        }
        locks.acquire(0, "jobs", None).granted(Some(token));
        (locks, first)
    };
    assert_violates(&handoff(false, 6).0, "double-holder");
    assert_violates(&handoff(true, 4).0, "fence-monotonic");
    let (locks, first) = handoff(true, 6);
    locks.check().assert_passed();
    locks.release(&first).released(Some(true));
    assert_violates(&locks, "owner-only");
}

#[test]
fn a_history_without_a_grant_does_not_pass() {
    let (locks, _) = recorder();
    locks.acquire(0, "jobs", None).refused();
    assert_eq!(locks.check().outcome, Outcome::Unknown);
}

/// A correct leased lock, whose responses are sometimes lost.
#[test]
fn a_correct_lock_always_passes() {
    for seed in 0..fencepost_testkit::cases(50) {
        let (rng, (locks, set_clock)) = (&mut Rng(seed), recorder());
        let (mut now, mut expiry, mut token, mut grants) = (0, 0, 0, Vec::new());
        for step in 0..60 {
            now += rng.below(2) * rng.below(700);
            set_clock(now);
            let responds = step == 0 || rng.percent(85);
            if step == 0 || rng.percent(50) {
                let acquire = locks.acquire(rng.below(3) as u32, "jobs", Some(TTL));
                if now >= expiry {
                    (token, expiry) = (token + 1, now + 1000);
                    grants.extend(responds.then(|| (token, acquire.granted(Some(token)))));
                } else if responds {
                    acquire.refused();
                }
                continue;
            }
            let (own, grant) = &grants[grants.len().saturating_sub(1 + rng.below(2) as usize)];
            let held = *own == token && now < expiry;
            if rng.percent(50) {
                let release = locks.release(grant);
                expiry = if held { now } else { expiry };
                if responds {
                    release.released(Some(held));
                }
            } else {
                let renewal = locks.renew(grant, TTL);
                expiry = if held { now + 1000 } else { expiry };
                match (responds, held) {
                    (true, true) => renewal.renewed(),
                    (true, false) => renewal.refused(),
                    (false, _) => drop(renewal),
                }
            }
        }
        let verdict = locks.check();
        assert_eq!(
            verdict.outcome,
            Outcome::AsExpected,
            "seed {seed}: {verdict}"
        );
    }
}

#[test]
fn events_in_memory_get_the_verdict_of_their_folder() {
    let (locks, set_clock) = recorder();
    for worker in 0..2 {
        set_clock(100 * u64::from(worker));
        locks.acquire(worker, "jobs", None).granted(Some(7));
    }
    let mut events = locks.events();
    let run = r#"{"system":{"fence":true}}"#;
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("run.json"), run).unwrap();
    let file = std::fs::File::create(folder.path().join("history.jsonl")).unwrap();
    let mut writer = Writer::new(file);
    events.iter().for_each(|event| writer.write(event).unwrap());
    writer.flush().unwrap();
    let run = RunFile::parse(run).unwrap();
    assert_eq!(judge_events(&run, &events), judge(folder.path()).unwrap());

    events.swap(1, 2);
    events.truncate(3);
    assert_eq!(judge_events(&run, events).outcome, Outcome::Malformed);
}
