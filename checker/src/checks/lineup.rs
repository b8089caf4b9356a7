//! Runs all checks of a lock's history in one pass. `Lineup` updates the shared state of the locks
//! for each event, and then shows every check that event and that state.

use std::collections::{BTreeMap, HashSet};

use fencepost_history::{Body, Event, RunFile};

use super::check::Follower;
use super::registry::{CHECKS, OF_THE_STORE};
use super::{Answers, Check, Cx, Entry, Finding, New};
use crate::fold::{Fold, Seen};
use crate::store::{LockGroup, StoreOp};
use crate::verdict::CheckResult;

/// Results by name, as `verdict.json` has them.
pub type Results = BTreeMap<String, CheckResult>;

/// All registered checks, and the state that they share.
pub struct Lineup {
    run: RunFile,
    fold: Fold,
    checks: Vec<(&'static str, Box<dyn Check>)>,
    followers: Vec<Follower>,
    /// For each check, how many certain violations `news` has already reported.
    asked: Vec<u64>,
}

impl Lineup {
    pub fn new(run: &RunFile) -> Lineup {
        if run.store.own.as_ref().is_some_and(|own| own.without_lock) {
            return Lineup::only(run, &OF_THE_STORE);
        }
        Lineup::of(run, |check| Some(check.new))
    }

    /// The checks that can prove a violation before the run ends.
    pub(crate) fn live(run: &RunFile) -> Lineup {
        Lineup::of(run, |check| check.live)
    }

    /// The checks that give the results with these names.
    pub(crate) fn only(run: &RunFile, results: &[&str]) -> Lineup {
        let wanted = |check: &Entry| results.iter().any(|name| name.starts_with(check.name));
        Lineup::of(run, |check| wanted(check).then_some(check.new))
    }

    fn of(run: &RunFile, begin: impl Fn(&Entry) -> Option<New>) -> Lineup {
        let checks = CHECKS.iter().filter_map(|c| Some((c.name, begin(c)?(run))));
        let checks: Vec<_> = checks.collect();
        Lineup {
            run: run.clone(),
            fold: Fold::new(run),
            followers: Vec::from_iter(checks.iter().filter_map(|(_, check)| check.follower())),
            asked: vec![0; checks.len()],
            checks,
        }
    }

    /// Processes the next event in history order, and returns its interpretation. The checks do not
    /// see an event that no sequential client could have caused.
    pub fn event(&mut self, event: &Event) -> Seen {
        self.decoded_event(event, Body::decode(event))
    }

    /// Hands the followers over to a caller, which must then show them every event itself.
    pub(crate) fn take_followers(&mut self) -> Vec<Follower> {
        std::mem::take(&mut self.followers)
    }

    /// Like [`Lineup::event`], for an event whose body has been decoded.
    pub(crate) fn decoded_event(&mut self, event: &Event, body: Body) -> Seen {
        let seen = self.fold.step_decoded(event, body);
        if seen.odd.is_some() {
            return seen;
        }

        for follower in &mut self.followers {
            follower(event);
        }
        let cx = Cx {
            run: &self.run,
            fold: &self.fold,
            event,
            seen: &seen,
        };
        for (_, check) in &mut self.checks {
            check.event(&cx);
        }
        seen
    }

    /// Passes on the next line of the store's log, before the first event.
    pub fn store(&mut self, op: &StoreOp) {
        for (_, check) in &mut self.checks {
            check.store(op);
        }
    }

    /// The locks for whose lines [`Lineup::store_again`] can change a result.
    pub fn asks_store(&self) -> HashSet<LockGroup> {
        let checks = self.checks.iter();
        HashSet::from_iter(checks.flat_map(|(_, check)| check.asks_store(&self.fold)))
    }

    /// Passes on the next line of the second pass over the store's log, after the last event.
    pub fn store_again(&mut self, op: &StoreOp) {
        for (_, check) in &mut self.checks {
            check.store_again(&self.fold, op);
        }
    }

    /// For each check with new certain violations since the last call, its name in `verdict.json`
    /// and its best finding.
    pub(crate) fn news(&mut self) -> Vec<(&'static str, Finding)> {
        let mut news = Vec::new();
        for ((_, check), asked) in self.checks.iter().zip(&mut self.asked) {
            let certain = check.certain();
            if certain > *asked {
                *asked = certain;
                news.extend(check.tell(&self.fold));
            }
        }
        news
    }

    pub fn fold(&self) -> &Fold {
        &self.fold
    }

    /// The results of all checks.
    pub fn finish(self) -> Results {
        let (mut results, _) = self.into_parts();
        for result in results.values_mut() {
            result.details.occurrences.clear();
        }
        results
    }

    /// The results, and the state after the last event.
    pub(crate) fn into_parts(self) -> (Results, Fold) {
        let mut out = Results::new();
        for (name, check) in self.checks {
            let Answers { own, classes } = check.finish(&self.run, &self.fold);
            let classes = classes
                .into_iter()
                .map(|(name, answer)| (name.to_owned(), answer));
            out.extend(classes.chain([(name.to_owned(), own)]));
        }
        (out, self.fold)
    }
}
