//! Gives the engine the cases of an application.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::Path;
use std::rc::Rc;

use fencepost_findings::{CaseResult, Evidence};
use tokio::sync::Mutex;

use super::attempt;
use crate::app::cases::generate;
use crate::app::cases::plan::Plan;
use crate::app::cases::recording::Recording;
use crate::app::cases::reference::Reference;
use crate::app::driver::World;
use crate::app::findings;
use crate::engine::case::{Case, Job, Running};
use crate::engine::ledger::{Attempt, Setting};
use crate::engine::queue::{Queue, Subject, Turn};
use crate::options::Options;

/// How often a case is attempted if one of its actions lacks evidence.
const ATTEMPTS: usize = 2;

/// A case in the engine's queue.
#[derive(Clone)]
pub(super) struct AppCase {
    pub plan: Plan,
    /// Whether `--case` selects it. Otherwise it runs only because a selected case needs it.
    is_selected: bool,
    /// What each of its attempts has saved.
    pub attempts: Vec<Rc<Saved>>,
}

pub(super) struct Saved {
    pub planned: CaseResult,
    pub recording: Recording,
    pub evidence: Evidence,
    pub can_retry: bool,
}

impl Saved {
    pub(super) fn attempt(&self, reference: &Reference) -> Attempt {
        Attempt {
            setting: Setting::Alone,
            can_retry: self.can_retry && self.evidence.first_gap().is_some(),
            ..findings::attempt(
                self.planned.clone(),
                &self.recording,
                &self.evidence,
                reference,
            )
        }
    }
}

impl AppCase {
    pub(super) fn new(plan: Plan, options: &Options) -> AppCase {
        AppCase {
            is_selected: options.cases.has(&plan.id()),
            plan,
            attempts: Vec::new(),
        }
    }

    /// The recording of its last attempt, if every action of that took place.
    pub(super) fn recording(&self) -> Option<&Recording> {
        let last = self.attempts.last()?;
        (last.evidence.first_gap().is_none()).then_some(&last.recording)
    }
}

impl Case for AppCase {
    fn id(&self) -> String {
        self.plan.id()
    }

    fn contains(&self, smaller: &AppCase) -> bool {
        let severities = self.plan.severity().zip(smaller.plan.severity());
        severities.is_some_and(|(own, other)| own > other)
    }

    /// The milder cases come first, so that a failure is blamed on the least that provokes it.
    fn priority(&self) -> u16 {
        self.plan.severity().unwrap_or(u16::MAX)
    }

    fn is_repeatable(&self) -> bool {
        self.is_selected
    }
}

pub(super) struct Application<'a> {
    pub options: &'a Options,
    pub dir: &'a Path,
    pub world: &'a Mutex<World>,
    pub reference: Rc<Reference>,
    /// What the copies have tried to reach in vain.
    pub refused: Rc<RefCell<BTreeSet<String>>>,
}

impl Application<'_> {
    /// Queues a case, or only lists it. One that `--case` does not need is left out.
    pub(super) fn add(&self, queue: &mut Queue<AppCase>, plan: Plan) {
        let (id, case) = (plan.id(), AppCase::new(plan, self.options));
        let leads_to_selected = self.options.cases.has(&format!("{id}/in-time"))
            && matches!(case.plan, Plan::Slow { .. });
        if queue.is_superseded(&case) {
            queue.has_skipped = true;
        } else if self.options.only_lists && !case.plan.is_survey() {
            let planned = attempt::planned(self.options, &case.plan);
            queue.list(case, Some(planned));
        } else if case.is_selected || case.plan.is_survey() || leads_to_selected {
            queue.add(case);
        }
    }
}

impl<'a> Subject<'a> for Application<'a> {
    type Case = AppCase;

    fn choose(&mut self, queue: &mut Queue<AppCase>) -> Option<Turn> {
        queue
            .waiting()
            .next()
            .filter(|_| queue.running().len() == 0)
    }

    fn start(&mut self, job: Job<AppCase>, _: &Queue<AppCase>) -> Running<'a, AppCase> {
        let (options, dir, world) = (self.options, self.dir, self.world);
        let (reference, refused) = (self.reference.clone(), self.refused.clone());
        let mut case = job.case;

        Box::pin(async move {
            let mut planned = attempt::planned(options, &case.plan);
            let mut world = world.lock().await;
            let running = attempt::run(&mut world, &reference, &case.plan, &mut planned, dir);
            let played = match job.stop.run_until_cancelled(running).await {
                Some(Ok(played)) => played,
                Some(Err(error)) => {
                    return Some((case, Attempt::not_started(planned, error.to_string())));
                }
                None => {
                    let _ = planned.dir(dir).map(std::fs::remove_dir_all);
                    return None;
                }
            };

            refused
                .borrow_mut()
                .extend(played.recording.refused.iter().cloned());
            let saved = Saved {
                planned,
                recording: played.recording,
                evidence: played.evidence,
                can_retry: job.earlier_attempts + 1 < ATTEMPTS,
            };
            let attempt = saved.attempt(&reference);
            case.attempts.push(Rc::new(saved));
            Some((case, attempt))
        })
    }

    fn learn(&mut self, queue: &mut Queue<AppCase>, position: usize) {
        let entry = &queue.entries[position];
        let has_failed = entry.result.iter().any(CaseResult::is_new_failure);
        let is_first = entry.case.attempts.len() == 1;

        if let Some(plan) = entry
            .case
            .recording()
            .and_then(generate::in_time)
            .filter(|_| is_first)
        {
            self.add(queue, plan);
        }
        if has_failed {
            queue.skip_larger_than(position);
        }
        queue.announce();
    }
}
