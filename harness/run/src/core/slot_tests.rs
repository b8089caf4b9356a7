use fencepost_workloads::protocol::{Fence, Granted};

use super::*;

fn slot(job: Job, work: i64) -> Slot {
    Slot {
        process: 2,
        step: Step::Idle,
        job,
        work,
        ..Slot::parked(0, 2, Role::Load, "L1".into())
    }
}

fn granted() -> Answer {
    Answer::Granted(Granted {
        owner: "o".into(),
        fence: Some(Fence(9)),
        negative_fence: None,
        ttl_ms: Some(2000),
        after: None,
    })
}

fn names(mut s: Slot, answers: &[Answer]) -> Vec<String> {
    let op = s.begin(Ask::default());
    let mut seen = vec![format!("{:?}", op.name())];
    for a in answers {
        let mut next = s.answered(a, 5);
        if next == Next::Work {
            seen.push("work".into());
            next = s.worked(5);
        }
        seen.push(match &next {
            Next::Ask(op) => format!("{:?}", op.name()),
            Next::Work => "work".into(),
            Next::Over { whole } => format!("over {whole}"),
            Next::Rest => "rest".into(),
        });
    }
    seen
}

#[test]
fn an_update_reads_works_writes_and_releases() {
    let released = Answer::Released { held: Some(true) };
    let all = [
        granted(),
        Answer::Value(Some(Item::Int(3))),
        Answer::Done,
        released,
    ];
    let wanted = ["Acquire", "Read", "work", "Write", "Release", "over true"];
    assert_eq!(names(slot(Job::Update, 1), &all), wanted);
}

#[test]
fn a_write_carries_the_value_read_and_the_fence() {
    let mut s = slot(Job::Update, 0);
    s.begin(Ask::default());
    s.answered(&granted(), 5);
    let Next::Ask(Op::Write(w)) = s.answered(&Answer::Value(Some(Item::Int(3))), 5) else {
        panic!("a write follows at once when there is no work");
    };
    assert_eq!(
        (w.value, w.prev, w.hold.fence),
        (Item::Int(5), Some(Item::Int(3)), Some(Fence(9)))
    );
}

#[test]
fn a_grant_is_released_again_once_and_only_if_its_release_was_answered() {
    let mut s = slot(Job::Nothing, 0);
    assert_eq!(s.again(), None);
    let cycle = |s: &mut Slot, last: Answer| {
        s.begin(Ask::default());
        s.answered(&granted(), 5);
        s.answered(&last, 5);
    };
    cycle(&mut s, Answer::Released { held: Some(true) });
    let Some(Op::Release(hold)) = s.again() else {
        panic!("what was released is released again");
    };
    assert_eq!((&*hold.owner, hold.fence), ("o", Some(Fence(9))));
    let over = s.answered(&Answer::Released { held: Some(false) }, 5);
    assert_eq!((over, s.step), (Next::Rest, Step::Idle));
    assert_eq!(s.again(), None);
    cycle(&mut s, Answer::Info("timeout".into()));
    assert_eq!(s.again(), None);
}

#[test]
fn who_shares_a_lock_reads_and_names_no_fence() {
    let mut s = slot(Job::of(Workload::Register, Mode::Shared, false), 0);
    s.begin(Ask::default());
    let Next::Ask(Op::Read(hold)) = s.answered(&granted(), 5) else {
        panic!("a reader reads");
    };
    assert_eq!((&*hold.owner, hold.fence), ("o", None));
    let Next::Ask(Op::Release(hold)) = s.answered(&Answer::Value(None), 5) else {
        panic!("and changes nothing");
    };
    assert_eq!(hold.fence, Some(Fence(9)));
}

#[test]
fn several_locks_are_taken_one_by_one_and_given_back_from_the_last() {
    let begin = || {
        let mut s = slot(Job::Nothing, 0);
        s.more = vec!["L3".into(), "L1".into()];
        let Op::Acquire(first) = s.begin(Ask::default()) else {
            panic!("a cycle begins with an acquire");
        };
        assert_eq!(&*first.key, "L1");
        s
    };
    let key = |next: Next| match next {
        Next::Ask(Op::Acquire(a)) => format!("acquire {}", a.key),
        Next::Ask(Op::Release(h)) => format!("release {}", h.key),
        other => format!("{other:?}"),
    };
    let released = Answer::Released { held: Some(true) };
    let run = |answers: &[&Answer]| -> Vec<String> {
        let mut s = begin();
        answers.iter().map(|a| key(s.answered(a, 5))).collect()
    };
    let yes = granted();
    assert_eq!(
        run(&[&yes, &yes, &yes, &released, &released, &released]),
        [
            "acquire L1",
            "acquire L3",
            "release L3",
            "release L1",
            "release L1",
            "Over { whole: true }"
        ]
    );
    // If one lock is refused, the others are released.
    let busy = Answer::Fail("busy".into());
    assert_eq!(
        run(&[&yes, &yes, &busy, &released, &released]),
        [
            "acquire L1",
            "acquire L3",
            "release L1",
            "release L1",
            "Over { whole: false }"
        ]
    );
}

#[test]
fn the_lock_is_released_whatever_became_of_the_work() {
    let info = Answer::Info("timeout".into());
    assert_eq!(
        names(slot(Job::Update, 0), &[granted(), info.clone()]),
        ["Acquire", "Read", "Release"]
    );
    let refused = Answer::Fail("stale-fence".into());
    assert_eq!(
        names(slot(Job::Add, 0), &[granted(), refused]),
        ["Acquire", "Add", "Release"]
    );
    assert_eq!(
        names(slot(Job::Nothing, 0), &[granted()]),
        ["Acquire", "Release"]
    );
    assert_eq!(
        names(slot(Job::Update, 0), &[info]),
        ["Acquire", "over false"]
    );
}

#[test]
fn a_job_that_has_a_result_is_not_done_again() {
    let next = |read| names(slot(Job::Once, 0), &[granted(), Answer::Value(read)]).remove(2);
    assert_eq!(next(None), "Write");
    assert_eq!(next(Some(Item::Int(1))), "Release");
}

#[test]
fn each_further_write_follows_the_last_until_one_is_refused() {
    for (more_writes, last) in [(1, Answer::Done), (9, Answer::Fail("stale-fence".into()))] {
        let mut s = Slot {
            more_writes,
            ..slot(Job::Update, 0)
        };
        s.begin(Ask::default());
        s.answered(&granted(), 5);
        s.answered(&Answer::Value(None), 5);
        let Next::Ask(Op::Write(second)) = s.answered(&Answer::Done, 6) else {
            panic!("it writes once more");
        };
        assert_eq!(
            (second.prev, second.value),
            (Some(Item::Int(5)), Item::Int(6))
        );
        assert!(matches!(s.answered(&last, 7), Next::Ask(Op::Release(_))));
    }
}

fn candidate(job: Job) -> Slot {
    Slot {
        term: Some(Term::Open),
        ..slot(job, 1)
    }
}

#[test]
fn a_leader_works_until_its_own_library_stops_it() {
    let stale = Answer::Fail("stale-fence: 9 < 10".into());
    let answers = [
        granted(),
        Answer::Value(None),
        Answer::Done,
        Answer::Value(None),
        stale.clone(),
        stale,
        Answer::Fail("deadline".into()),
    ];
    assert_eq!(
        names(candidate(Job::Update), &answers).join(" "),
        "Acquire Read work Write Read work Write Read work Read Release"
    );
}

#[test]
fn a_leader_whose_term_is_over_releases_instead_of_writing() {
    for job in [Job::Update, Job::Nothing] {
        let mut s = candidate(job);
        s.begin(Ask::default());
        s.answered(&granted(), 5);
        let next = match job {
            Job::Update => s.answered(&Answer::Value(None), 5),
            _ => s.worked(5),
        };
        assert_eq!(next, Next::Work);
        s.term = Some(Term::Over);
        assert!(matches!(s.worked(5), Next::Ask(Op::Release(_))));
    }
}
