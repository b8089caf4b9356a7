//! Checks the verdicts on recordings of a payout job.

use fencepost_findings::advice;
use fencepost_findings::app::{Cause, Harm};

use super::judge::judge;
use crate::app::cases::generate;
use crate::app::cases::plan::{Fault, Plan};
use crate::app::cases::recording::Name::{A, B, C, D};
use crate::app::cases::recording::{Recording, Standing};
use crate::app::cases::reference::{Reference, Rules};
use crate::app::cases::testing::{
    self, LOCK, MARK, PAY, READ, UNLOCK, copy, paid, point, recording, run,
};

/// The harm, its cause, and whether it is only a limit.
fn verdict(case: &Recording, reference: &Reference) -> Option<(Harm, Cause, bool)> {
    let verdict = judge(case, reference)?;
    Some((
        verdict.evidence.harm,
        verdict.evidence.cause,
        verdict.is_limit,
    ))
}

fn race(reference: &Reference, command: &str) -> Plan {
    Plan::Race {
        at: point(reference, command),
        rival_at: None,
    }
}

#[test]
fn a_race_that_pays_twice_fails() {
    let reference = testing::reference();
    let copies = vec![copy(A, &run(3)), copy(B, &run(3))];
    let case = recording(race(&reference, LOCK), copies, vec![paid([0, 0, 1, 2])]);

    let extra = judge(&case, &reference).map(|verdict| verdict.evidence.extra);

    assert_eq!(
        verdict(&case, &reference),
        Some((Harm::WrongOutcome, Cause::Race, false))
    );
    assert_eq!(extra, Some(vec!["POST /transfers payout=0".into()]));
}

#[test]
fn two_whole_runs_must_not_count_as_one() {
    // Each run of this job pays once more.
    let serial = Vec::from_iter(generate::serial().map(|plan| {
        let copies = [A, B, C].map(|name| copy(name, &run(1)));
        recording(
            plan,
            copies.into(),
            Vec::from_iter((1..=3).map(|runs| paid(0..runs))),
        )
    }));
    let reference = Reference::of_serial(Rules::default(), &Vec::from_iter(&serial));
    let with_rival = |requests: &[&str]| {
        let copies = vec![copy(A, &run(1)), copy(B, requests)];
        verdict(
            &recording(race(&reference, PAY), copies, vec![paid(0..1)]),
            &reference,
        )
    };

    assert_eq!(with_rival(&[LOCK]), None);
    assert_eq!(
        with_rival(&run(1)),
        Some((Harm::WrongOutcome, Cause::Race, false))
    );
}

#[test]
fn a_lock_that_is_taken_only_for_work_is_recognised() {
    let with_work = [READ, LOCK, PAY, MARK, UNLOCK];
    let serial = Vec::from_iter(generate::serial().map(|plan| {
        let copies = vec![copy(A, &with_work), copy(B, &[READ]), copy(C, &[READ])];
        recording(plan, copies, vec![paid(0..1); 3])
    }));
    let mut reference = Reference::of_serial(Rules::default(), &Vec::from_iter(&serial));
    let copies = vec![copy(A, &with_work), copy(B, &[READ, LOCK])];

    reference.learn_guard(&[&recording(race(&reference, PAY), copies, vec![paid(0..1)])]);

    let guard = reference.guard.clone().unwrap_or_default();
    assert!(guard.guards(&point(&reference, PAY)));
    assert_eq!(guard.attempt().map(|attempt| &*attempt.command), Some(LOCK));
}

#[test]
fn a_first_runs_registration_is_not_work() {
    const REGISTER: &str = "insert into workers values (?)";
    let first = [&[REGISTER], &run(1)[..]].concat();
    let serial = Vec::from_iter(generate::serial().map(|plan| {
        let copies = vec![copy(A, &first), copy(B, &run(0)), copy(C, &run(0))];
        recording(plan, copies, vec![paid(0..1); 3])
    }));
    let mut reference = Reference::of_serial(Rules::default(), &Vec::from_iter(&serial));
    let copies = vec![copy(A, &first), copy(B, &[REGISTER, LOCK])];

    reference.learn_guard(&[&recording(race(&reference, PAY), copies, vec![paid(0..1)])]);

    let guard = reference.guard.clone().unwrap_or_default();
    assert!(guard.guards(&point(&reference, PAY)));
    assert!(!reference.work.contains(&point(&reference, REGISTER).shape));
}

#[test]
fn a_request_with_a_random_name_is_no_part_of_the_refusal() {
    let mut reference = testing::serial_reference(3);
    let races = [(PAY, "create table tmp_a"), (MARK, "create table tmp_b")].map(|(at, probe)| {
        let copies = vec![copy(A, &run(3)), copy(B, &[probe, LOCK])];
        recording(race(&reference, at), copies, vec![paid(0..3)])
    });

    reference.learn_guard(&races.each_ref());

    let refusal = reference.guard.unwrap_or_default().refusal;
    assert_eq!(
        Vec::from_iter(refusal.iter().map(|own| &*own.command)),
        [LOCK]
    );
}

#[test]
fn only_the_usual_refusal_may_fail() {
    let reference = testing::reference();
    let failing_after = |requests: &[&str]| {
        let mut rival = copy(B, requests);
        rival.exit = Some(75);
        let copies = vec![copy(A, &run(3)), rival];
        verdict(
            &recording(race(&reference, PAY), copies, vec![paid(0..3)]),
            &reference,
        )
    };

    assert_eq!(failing_after(&[LOCK]), None);
    assert_eq!(
        failing_after(&[LOCK, READ]),
        Some((Harm::FailedInRace, Cause::Race, false))
    );
}

#[test]
fn the_usual_complaint_means_busy_on_any_path() {
    let refused = |requests: &[&str], message: &str| {
        let mut rival = copy(B, requests);
        (rival.exit, rival.output) = (Some(1), vec![message.into()]);
        let plan = race(&testing::reference(), PAY);
        recording(plan, vec![copy(A, &run(3)), rival], vec![paid(0..3)])
    };
    let mut reference = testing::serial_reference(3);
    reference.learn_guard(&[&refused(&[LOCK], "locked by host7")]);

    let on_other_path = |message| verdict(&refused(&[LOCK, READ], message), &reference);

    assert_eq!(on_other_path("locked by host8"), None);
    assert!(on_other_path("deadlock detected").is_some());
}

#[test]
fn a_holder_may_finish_one_step_after_its_loss() {
    let reference = testing::reference();
    let waking_to = |late: &[&str], payouts: &[usize]| {
        let mut holder = copy(A, &[&[LOCK, READ, PAY], late].concat());
        (holder.trapped, holder.before_wake) = (Some(2), Some(3));
        let plan = Plan::Pause {
            at: point(&reference, PAY),
            rival_at: None,
        };
        let copies = vec![holder, copy(B, &run(3))];
        let mut case = recording(plan, copies, vec![paid(payouts.iter().copied())]);
        case.before_wake = Some(paid(0..3));
        verdict(&case, &reference)
    };

    assert_eq!(waking_to(&[MARK], &[0, 1, 2]), None);
    assert_eq!(
        waking_to(&[MARK], &[0, 1, 2, 0]),
        Some((Harm::WrongOutcome, Cause::LateStep, true))
    );
    assert_eq!(
        waking_to(&[MARK, PAY, MARK], &[0, 1, 2, 0, 1]),
        Some((Harm::WrongOutcome, Cause::LostLock, false))
    );
    // Work after a new attempt to lock is not late.
    assert_eq!(
        waking_to(&[MARK, LOCK, READ, PAY, MARK], &[0, 1, 2, 0]),
        Some((Harm::WrongOutcome, Cause::LateStep, true))
    );
}

#[test]
fn a_third_copy_must_not_join_the_second() {
    let reference = testing::reference();
    let with_third = |requests: &[&str]| {
        let mut second = copy(B, &run(3));
        (second.standing, second.in_turn) = (Standing::Held, 3);
        let plan = Plan::Pause {
            at: point(&reference, PAY),
            rival_at: Some(point(&reference, PAY)),
        };
        let copies = vec![copy(A, &[LOCK, READ, UNLOCK]), second, copy(C, requests)];
        verdict(&recording(plan, copies, vec![paid(0..3)]), &reference)
    };

    assert_eq!(with_third(&[LOCK]), None);
    assert_eq!(
        with_third(&run(0)),
        Some((Harm::TwoHolders, Cause::LateRelease, false))
    );
}

#[test]
fn a_late_release_is_marked_even_after_a_heartbeat() {
    const HEARTBEAT: &str = "update workers set seen = ?";
    let mut reference = testing::reference();
    let mut heartbeat = point(&reference, MARK);
    heartbeat.shape = reference.shape(&copy(A, &[HEARTBEAT]).requests[0]);
    (reference.guard.iter_mut()).for_each(|guard| guard.refusal.insert(0, heartbeat.clone()));

    let mut holder = copy(A, &[LOCK, READ, PAY, HEARTBEAT, UNLOCK]);
    holder.before_wake = Some(3);
    let mut second = copy(B, &run(3));
    (second.standing, second.in_turn) = (Standing::Held, 3);
    let plan = Plan::Pause {
        at: point(&reference, PAY),
        rival_at: Some(point(&reference, PAY)),
    };
    let case = recording(
        plan,
        vec![holder, second, copy(C, &run(0))],
        vec![paid(0..3)],
    );

    let marks = judge(&case, &reference).map(|verdict| verdict.evidence.marks);
    assert_eq!(marks, Some(vec![0, 4]));
}

#[test]
fn a_lock_may_stay_until_it_expires_unless_the_work_failed() {
    let reference = testing::reference();
    let after = |command, fault, next_day: &[&str]| {
        let plan = Plan::Crash {
            at: point(&reference, command),
            fault,
        };
        let copies = vec![copy(A, &[LOCK, READ]), copy(C, &[LOCK]), copy(D, next_day)];
        verdict(&recording(plan, copies, vec![paid(0..3)]), &reference)
    };

    assert_eq!(after(PAY, Fault::Kill, &run(3)), None);
    assert_eq!(after(UNLOCK, Fault::Error, &run(0)), None);
    assert_eq!(
        after(PAY, Fault::Error, &run(3)),
        Some((Harm::StaysTaken, Cause::WorkError, false))
    );
    assert_eq!(
        after(PAY, Fault::Kill, &[LOCK]),
        Some((Harm::StaysTaken, Cause::Crash, false))
    );
    assert_eq!(
        after(PAY, Fault::Kill, &[LOCK, "select holder from locks"]),
        Some((Harm::StaysTaken, Cause::Crash, false))
    );
}

#[test]
fn unfinished_work_is_not_lost() {
    let reference = testing::reference();
    let plan = Plan::Slow {
        at: point(&reference, READ),
        is_cut: false,
        limit_ms: None,
    };
    let mut holder = copy(A, &[LOCK, READ]);
    holder.gave_up_ms = Some(10_000);

    let case = recording(plan, vec![holder], vec![paid([])]);

    assert_eq!(verdict(&case, &reference), None);
}

#[test]
fn a_closed_connection_is_not_blamed_for_an_expired_lease() {
    let reference = testing::reference();
    let plan = Plan::Slow {
        at: point(&reference, PAY),
        is_cut: false,
        limit_ms: None,
    };
    let copies = vec![copy(A, &run(3)), copy(B, &run(3))];
    let mut case = recording(plan, copies, vec![paid([0, 0, 1, 2])]);
    case.wait.has_closed_connection = true;

    let fix = judge(&case, &reference).and_then(|verdict| verdict.advice);

    assert_eq!(fix, Some(advice::KEEP_LOCK_DURING_WORK));
}

#[test]
fn what_a_crash_repeats_is_a_limit() {
    let reference = testing::reference();
    let plan = Plan::Crash {
        at: point(&reference, MARK),
        fault: Fault::Kill,
    };
    let copies = vec![copy(A, &[LOCK, READ, PAY]), copy(C, &run(3))];

    let case = recording(plan, copies, vec![paid([0, 0, 1, 2])]);

    assert_eq!(
        verdict(&case, &reference),
        Some((Harm::WrongOutcome, Cause::Crash, true))
    );
}
