//! Runs the queue with a subject whose attempts only sleep, on a paused clock.

use std::time::Duration;

use fencepost_checker::checks;
use fencepost_findings::known::KnownFindings;
use fencepost_reports::suite::{CaseResult, CaseStatus, Failure};
use indicatif::ProgressBar;
use tokio_util::sync::CancellationToken;

use super::case::{Case, Job, Running};
use super::ledger::{Attempt, Ledger, Setting, Violation};
use super::progress::Progress;
use super::queue::{Queue, Subject, Turn};

#[derive(Clone, Copy)]
enum Behaviour {
    Passes,
    Fails,
    FailsWithExcuse,
    LacksEvidenceOnce,
}

/// A case contains each case whose name begins its own.
#[derive(Clone)]
struct Scripted {
    name: &'static str,
    seconds: u64,
    behaviour: Behaviour,
}

impl Case for Scripted {
    fn id(&self) -> String {
        self.name.into()
    }

    fn contains(&self, smaller: &Scripted) -> bool {
        self.name != smaller.name && self.name.starts_with(smaller.name)
    }
}

fn attempt_at(job: &Job<Scripted>) -> Attempt {
    let mut outcome = CaseResult::new(job.case.name, String::new(), "acquire");
    outcome.status = CaseStatus::Passed;
    let mut result = outcome.clone();
    result.status = CaseStatus::Failed;
    result.failure = Some(Failure::new(checks::USABLE, "acquire", String::new(), 0));

    let mut attempt = Attempt::of(outcome);
    (attempt.setting, attempt.can_retry) = (job.setting, true);
    let is_first = job.earlier_attempts == 0;
    match job.case.behaviour {
        Behaviour::Fails => attempt.violations.push(Violation {
            result,
            excuse: None,
        }),
        Behaviour::FailsWithExcuse if is_first => attempt.violations.push(Violation {
            result,
            excuse: Some("the machine was busy".into()),
        }),
        Behaviour::LacksEvidenceOnce if is_first => attempt.outcome.status = CaseStatus::NotReached,
        _ => {}
    }
    attempt
}

/// Runs two cases at once, and logs each start with the number of other running attempts.
#[derive(Default)]
struct Sleeper {
    starts: Vec<(&'static str, Setting, usize)>,
}

impl Subject<'static> for Sleeper {
    type Case = Scripted;

    fn choose(&mut self, queue: &mut Queue<Scripted>) -> Option<Turn> {
        queue.waiting().next().filter(|_| queue.running().len() < 2)
    }

    fn start(&mut self, job: Job<Scripted>, queue: &Queue<Scripted>) -> Running<'static, Scripted> {
        (self.starts).push((job.case.name, job.setting, queue.running().len() - 1));
        Box::pin(async move {
            let sleep = tokio::time::sleep(Duration::from_secs(job.case.seconds));
            job.stop.run_until_cancelled(sleep).await?;
            Some((job.case.clone(), attempt_at(&job)))
        })
    }

    fn learn(&mut self, queue: &mut Queue<Scripted>, entry: usize) {
        if (queue.entries[entry].result.as_ref()).is_some_and(CaseResult::is_new_failure) {
            queue.skip_larger_than(entry);
        }
        queue.announce();
    }
}

fn queue_of(cases: &[(&'static str, u64, Behaviour)]) -> Queue<Scripted> {
    let blank = Ledger::new(&KnownFindings::default(), "redis");
    let progress = Progress::new(&ProgressBar::hidden());
    let mut queue = Queue::new(blank, progress, CancellationToken::new());
    for &(name, seconds, behaviour) in cases {
        queue.add(Scripted {
            name,
            seconds,
            behaviour,
        });
    }
    queue
}

fn statuses(queue: &Queue<Scripted>) -> Vec<Option<CaseStatus>> {
    let results = queue.entries.iter().map(|entry| entry.result.as_ref());
    results.map(|result| result.map(|r| r.status)).collect()
}

#[tokio::test(start_paused = true)]
async fn retries_a_case_that_lacked_evidence() {
    let mut queue = queue_of(&[("a", 1, Behaviour::LacksEvidenceOnce)]);

    queue.run(&mut Sleeper::default()).await;

    assert_eq!(queue.entries[0].attempts.len(), 2);
    assert_eq!(statuses(&queue), [Some(CaseStatus::Passed)]);
}

#[tokio::test(start_paused = true)]
async fn confirms_a_doubtful_failure_alone() {
    let mut queue = queue_of(&[
        ("a", 1, Behaviour::FailsWithExcuse),
        ("b", 5, Behaviour::Passes),
        ("c", 1, Behaviour::Passes),
    ]);
    let mut subject = Sleeper::default();

    queue.run(&mut subject).await;

    let last = [("a", Setting::Alone, 0), ("c", Setting::Concurrent, 0)];
    assert_eq!(subject.starts[2..], last);
    assert_eq!(statuses(&queue), [Some(CaseStatus::Passed); 3]);
}

#[tokio::test(start_paused = true)]
async fn failure_stops_the_larger_cases() {
    let mut queue = queue_of(&[
        ("a", 1, Behaviour::Fails),
        ("ab", 5, Behaviour::Fails),
        ("ac", 1, Behaviour::Fails),
        ("d", 1, Behaviour::Passes),
    ]);

    queue.run(&mut Sleeper::default()).await;

    let (failed, passed) = (Some(CaseStatus::Failed), Some(CaseStatus::Passed));
    assert_eq!(statuses(&queue), [failed, None, None, passed]);
    assert!(queue.has_skipped);
}

#[tokio::test(start_paused = true)]
async fn fail_fast_waits_for_the_smaller_case() {
    let mut queue = queue_of(&[
        ("a", 5, Behaviour::Fails),
        ("ab", 1, Behaviour::Fails),
        ("c", 9, Behaviour::Passes),
    ]);
    queue.fail_fast = true;

    queue.run(&mut Sleeper::default()).await;

    let failed = Some(CaseStatus::Failed);
    assert_eq!(statuses(&queue), [failed, failed, None]);
    assert!(queue.is_superseded(&queue.entries[1].case));
}

#[tokio::test(start_paused = true)]
async fn repeats_a_case_alone() {
    let mut queue = queue_of(&[("a", 1, Behaviour::Fails)]);
    queue.repeat = Some(3);

    queue.run(&mut Sleeper::default()).await;

    let repeats = queue.entries[0].result.as_ref().and_then(|r| r.repeats);
    assert_eq!(repeats.map(|r| (r.runs, r.failed)), Some((3, 3)));
}
