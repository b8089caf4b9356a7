//! Tests the structured details of a violation: which grants, operation and faults it names.

use fencepost_checker::checks::DOUBLE_HOLDER_SERVICE as SERVICE;
use fencepost_checker::fold::{Basis, Recovery};
use fencepost_checker::verdict::{CheckResult, Details, Role};

use super::findings::{answer, tells};
use super::script::{Script, script};

const MS: i64 = 1_000_000;

fn details(s: &Script, check: &str) -> Details {
    answer(s, check).details
}

/// The role and the worker of the operation that caused the violation.
fn culprit(s: &Script, check: &str) -> Option<(Role, u32)> {
    let operation = details(s, check).operation?;
    Some((operation.role, operation.who.worker?))
}

/// The name of each fault, and whether it came after the first grant.
fn faults(s: &Script) -> Vec<(String, bool)> {
    let faults = details(s, SERVICE).faults.into_iter();
    faults.map(|f| (f.name, f.after_grant)).collect()
}

fn kleppmann() -> Script {
    let s = script()
        .grant(0, "a", 1)
        .t(100)
        .fault_on("pause", "worker:0");
    let s = s
        .wr(0, "a", 1, "x", "null")
        .t(984)
        .acq(1)
        .t(985)
        .got(1, "b", 2);
    let s = s.wr(1, "b", 2, "y", "null").ok(1);
    let s = s.t(1500).fault_off("pause", "worker:0").ok(0);
    s.log("write", "b", 2, "y", true)
        .log("write", "a", 1, "x", true)
}

#[test]
fn a_double_grant_carries_both_grants_and_their_bounds() {
    let s = script().grant(0, "a", 1).t(500).grant(1, "b", 2);
    let d = details(&s, SERVICE);
    let workers: Vec<_> = d.grants.iter().map(|g| g.who.worker).collect();
    assert_eq!(workers, [Some(0), Some(1)]);
    let lease = d.grants[0].lease.unwrap();
    let (earliest, latest) = (lease.earliest_expiry, lease.latest_expiry);
    assert_eq!(
        (earliest.time, earliest.event.index, earliest.basis),
        (984 * MS, 0, Basis::AcquireSent)
    );
    assert_eq!(
        (latest.time, latest.event.index, latest.basis),
        (986 * MS, 1, Basis::AcquireAnswered)
    );
    assert_eq!(
        (d.at.unwrap().index, d.operation, d.faults),
        (3, None, vec![])
    );
}

#[test]
fn only_faults_that_preceded_the_violation_and_touched_it_are_named() {
    let first = |s: Script| s.t(100).grant(0, "a", 1).t(200);
    let second = |s: Script| s.t(500).grant(1, "b", 2);
    let between = |kind, target| faults(&second(first(script()).fault_on(kind, target)));
    assert_eq!(between("kill", "node:0"), [("kill".into(), true)]);
    assert_eq!(between("cut", "worker:1"), [("cut".into(), true)]);
    assert_eq!(between("cut", "worker:2"), []);
    let isolates = |w| {
        format!(
            r#"{{"id":"f","fault":"cut","kind":"cut","action":"install","affects":["node:0","worker:{w}"],"status":"installed"}}"#
        )
    };
    let isolated = |w: u32| {
        faults(&second(first(script()).named(
            "nemesis",
            "fault",
            &isolates(w),
        )))
    };
    assert_eq!((isolated(0).len(), isolated(2).len()), (1, 0));
    let waited = script()
        .acq(0)
        .fault_on("kill", "node:0")
        .fault_off("kill", "node:0");
    let waited = second(waited.t(100).got(0, "a", 1));
    assert_eq!(faults(&waited), [("kill".into(), false)]);
    let later = second(first(script())).fault_on("cut", "worker:0");
    assert_eq!(faults(&later), []);
    let restarted = script()
        .fault_on("kill", "node:0")
        .fault_off("kill", "node:0");
    assert_eq!(faults(&second(first(restarted))), []);
    let throughout = second(first(script().fault_on("cut", "node:0")));
    assert_eq!(faults(&throughout), [("cut".into(), false)]);
}

#[test]
fn a_stale_release_that_may_have_freed_the_lock_is_the_operation_at_fault() {
    let taken_over = || script().grant(0, "a", 1).t(2000).grant(1, "b", 2).t(2100);
    let third = |s: Script| culprit(&s.t(2200).grant(2, "c", 3), SERVICE);
    let releasing = || taken_over().rel(0, "a", 1);
    assert_eq!(
        third(releasing().held(0, true)),
        Some((Role::StaleRelease, 0))
    );
    assert_eq!(third(releasing().info(0)), Some((Role::StaleRelease, 0)));
    assert_eq!(third(releasing()), Some((Role::StaleRelease, 0)));
    assert_eq!(third(releasing().held(0, false)), None);
    assert_eq!(third(taken_over()), None);
    let owner_only = culprit(&releasing().held(0, true), "owner-only");
    assert_eq!(owner_only, Some((Role::StaleRelease, 0)));
}

#[test]
fn a_release_is_blamed_if_its_grant_expired_during_the_acquire() {
    // The tokens say that "a" is the later grant, so only the times show that it has expired.
    let culprit_after = |s: Script| {
        let s = s.t(1500).grant(1, "b", 2).t(1600).got(0, "a", 3);
        let s = s.lost(0, "a", 3, 1600).rel(0, "a", 3).held(0, true);
        culprit(&s.t(1700).grant(2, "c", 4).violates(SERVICE), SERVICE)
    };

    assert_eq!(
        culprit_after(script().acq(0)),
        Some((Role::StaleRelease, 0))
    );

    // Another client got the lock within the first lease, so "a" cannot have been granted at once.
    let contended = script().acq(0).t(100).grant(3, "d", 1);
    assert_eq!(culprit_after(contended.rel(3, "d", 1).held(3, true)), None);
}

#[test]
fn an_open_release_is_blamed_before_a_renewal_that_returned_late() {
    let taken_over = script().grant(0, "a", 1).t(2000).grant(1, "b", 2);
    let resumed = taken_over.t(2100).renewed(0, "a", 1, "true", 500);

    let third = resumed.rel(0, "a", 1).t(2200).grant(2, "c", 3);

    assert_eq!(culprit(&third, SERVICE), Some((Role::StaleRelease, 0)));
}

#[test]
fn an_ordinary_release_is_not_blamed() {
    let s = script().grant(0, "a", 1).t(100).rel(0, "a", 1);
    let s = s.grant(1, "b", 2).held(0, true).t(200).grant(2, "c", 3);
    assert_eq!(culprit(&s.violates(SERVICE), SERVICE), None);
}

#[test]
fn a_renewal_is_blamed_only_with_evidence() {
    let renewed = || {
        script()
            .grant(0, "a", 1)
            .t(510)
            .renewed(0, "a", 1, "true", 500)
    };
    let rival = |s: Script, ms| culprit(&s.t(ms).grant(1, "b", 2).violates(SERVICE), SERVICE);
    assert_eq!(rival(renewed(), 1200), Some((Role::IgnoredRenewal, 0)));
    assert_eq!(rival(renewed(), 600), None);
    let excluded = renewed().acq(2).fail(2, "busy");
    assert_eq!(rival(excluded, 600), Some((Role::IgnoredRenewal, 0)));
    assert_eq!(rival(renewed().fault_on("kill", "node:0"), 1200), None);
    let s = script().grant(0, "a", 1).t(2000).grant(1, "b", 2);
    let revived = s.t(2110).renewed(0, "a", 1, "true", 2100);
    assert_eq!(culprit(&revived, SERVICE), Some((Role::StaleRenewal, 0)));
}

#[test]
fn a_renewal_is_not_blamed_for_a_rival_whose_response_was_delayed() {
    let paused = script().acq(1).fault_on("pause", "worker:1").t(10);
    let renewed = paused
        .grant(0, "a", 1)
        .t(510)
        .renewed(0, "a", 1, "true", 500);
    let late = renewed.t(600).fault_off("pause", "worker:1").got(1, "b", 2);
    assert_eq!(culprit(&late.violates(SERVICE), SERVICE), None);
}

#[test]
fn a_revived_lease_is_blamed_instead_of_its_release() {
    let s = script().grant(0, "a", 1).t(1100).grant(1, "b", 2);
    let s = s.t(1200).renewed(0, "a", 1, "true", 1150);
    let s = s.rel(0, "a", 1).held(0, true).grant(2, "c", 3);
    assert_eq!(culprit(&s, SERVICE), Some((Role::StaleRenewal, 0)));
}

#[test]
fn every_check_of_a_late_write_names_the_write_and_the_pause() {
    for check in [
        "lease-overrun",
        "double-holder.limit",
        "stale-fence-accepted",
        "lost-update",
    ] {
        assert_eq!(
            culprit(&kleppmann(), check),
            Some((Role::LateWrite, 0)),
            "{check}"
        );
        let d = details(&kleppmann(), check);
        let faults: Vec<_> = d.faults.iter().map(|f| (&*f.name, f.hid_expiry)).collect();
        assert_eq!(faults, [("pause", true)], "{check}");
        let basis = d.grants[0].lease.unwrap().latest_expiry.basis;
        assert_eq!((d.grants.len(), basis), (2, Basis::Takeover), "{check}");
    }
}

#[test]
fn a_fault_after_a_late_write_neither_excuses_nor_explains_it() {
    // Worker 0 writes after its release, and is paused later, at the end of the lease that it had.
    let s = script()
        .grant(0, "a", 1)
        .t(100)
        .rel(0, "a", 1)
        .held(0, true);
    let s = s.grant(1, "b", 2).wr(1, "b", 2, "y", "null").ok(1);
    let s = s
        .wr(0, "a", 1, "x", "null")
        .ok(0)
        .t(900)
        .fault_on("pause", "worker:0");
    let s = s
        .log("write", "b", 2, "y", true)
        .log("write", "a", 1, "x", true);
    let r = answer(&s.violates("stale-fence-accepted"), "stale-fence-accepted");
    assert!(!tells(&r, "pause") && r.details.faults.is_empty(), "{r:?}");
}

#[test]
fn details_survive_the_verdict_file_and_older_files_have_none() {
    let result = answer(&kleppmann(), "lease-overrun");
    let mut json = serde_json::to_value(&result).unwrap();
    let read =
        |json: &serde_json::Value| serde_json::from_value::<CheckResult>(json.clone()).unwrap();
    assert_eq!(read(&json), result);
    json.as_object_mut().unwrap().remove("details").unwrap();
    assert!(read(&json).details.is_empty());
}

#[test]
fn recovery_runs_from_the_last_healing_to_the_first_grant() {
    let mut recovery = Recovery::default();
    recovery.granted(5);
    assert_eq!(recovery.time(), None);
    for (healed, first) in [(10, 13), (20, 27)] {
        recovery.healed(healed);
        recovery.granted(first);
        recovery.granted(first + 1);
        assert_eq!(recovery.time(), Some(first - healed));
    }
}
