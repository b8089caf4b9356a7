//! Stores the path that each lock operation takes without a fault, such as `GET` and `DEL` for a
//! release. Each such recording yields new test cases, which inject a fault into one of its
//! requests.
//!
//! A recording is compared with its *baselines*, whose cases already cover the requests that both
//! begin with. For example, the baseline of `takeover` is `acquire`. A recording gets its cases
//! only when all its baselines exist, so that their names do not depend on which ends first.

use fencepost_reports::suite::{Paths, Recorded};

use crate::client::cases::{Case, Path, plan};
use crate::lock::Lock;
use crate::options::Options;

/// The reason that is listed for a case that does not run because it repeats another.
const DUPLICATE: &str = "another case leaves the same state";

pub(crate) struct Recording {
    /// The name of the case that has made it.
    pub id: String,
    /// It is empty if the operation failed or was not reached.
    pub path: Path,
}

struct Entry {
    case: Case,
    path: Option<Path>,
    /// Whether no baseline has the same path. It is `None` until its cases have been made.
    is_new: Option<bool>,
}

/// The cases that record an operation, in the order in which they were planned.
#[derive(Default)]
pub(super) struct Recordings(Vec<Entry>);

impl Recordings {
    /// Announces that `case` will make a recording.
    pub(super) fn expect(&mut self, case: &Case) {
        self.0.push(Entry {
            case: case.clone(),
            path: None,
            is_new: None,
        });
    }

    /// Whether the case with this name has yet to deliver its recording.
    pub(super) fn awaits(&self, id: &str) -> bool {
        (self.0.iter()).any(|entry| entry.path.is_none() && entry.case.id() == id)
    }

    /// Stores the first recording of a case, and returns the cases that follow from it.
    pub(super) fn add(
        &mut self,
        recording: Recording,
        lock: &Lock,
        options: &Options,
    ) -> Vec<Case> {
        if let Some(entry) = self
            .0
            .iter_mut()
            .find(|entry| entry.case.id() == recording.id)
        {
            entry.path.get_or_insert(recording.path);
        }

        // The recording can complete its own operation, and any that has it as a baseline.
        let mut cases = Vec::new();
        for position in 0..self.0.len() {
            let Entry { case, path, is_new } = &self.0[position];
            let (Some(path), None, Some(known)) = (path, is_new, self.baselines(position)) else {
                continue;
            };

            let is_new = !path.is_empty() && !known.iter().any(|known| path.is_like(known));
            cases.extend(request_cases(
                plan::disturbed(case, path, &known),
                lock,
                options,
            ));
            if is_new {
                cases.extend(plan::extensions(case));
            }
            self.0[position].is_new = Some(is_new);
        }
        cases
    }

    /// The paths with which a recording is compared, or `None` if one of them is still missing.
    /// After a history, they include the earlier recordings of the same operation. A recording
    /// after a hold is left out, because a renewal may have fallen into that hold by chance, and
    /// its cases would then not take its path again.
    fn baselines(&self, position: usize) -> Option<Vec<&Path>> {
        let own = &self.0[position].case;
        let (mode, operation) = own.operation()?;
        let is_baseline = |earlier: &&Entry| {
            let recorded = earlier.case.operation();
            let is_simpler = recorded == operation.baseline().map(|simpler| (mode, simpler));
            let is_same = recorded == Some((mode, operation)) && !earlier.case.follows_hold();
            if own.has_history() {
                is_simpler || is_same
            } else {
                is_simpler && !earlier.case.has_history()
            }
        };
        let baselines = self.0[..position].iter().filter(is_baseline);
        baselines.map(|entry| entry.path.as_ref()).collect()
    }

    /// The commands of each undisturbed operation. After a history, only a new path is listed.
    pub(super) fn operations(&self) -> Vec<Recorded> {
        let is_listed = |entry: &&Entry| !entry.case.has_history() || entry.is_new == Some(true);
        let recorded = |entry: &Entry| {
            let requests = entry.path.as_ref()?.requests().into_iter();
            let commands = requests.map(|request| request.command);
            Some(Recorded::new(&entry.case.id(), commands.collect()))
        };
        Vec::from_iter(self.0.iter().filter(is_listed).filter_map(recorded))
    }

    /// How many paths were seen. `is_whole` says whether every planned case has run.
    pub(super) fn paths(&self, is_whole: bool) -> Option<Paths> {
        let mut new = self.0.iter().filter(|entry| entry.is_new == Some(true));
        let seen = new.clone().count();
        let is_cut_off = new.any(|entry| plan::is_search_limit(&entry.case));
        (seen > 0).then_some(Paths {
            seen,
            has_run_dry: is_whole && !is_cut_off,
        })
    }
}

/// The cases of one recording, including those that are only listed.
fn request_cases(disturbed: plan::Disturbed, lock: &Lock, options: &Options) -> Vec<Case> {
    let mut cases = disturbed.distinct;
    if lock.is_reusable {
        let kept = Vec::from_iter(
            cases
                .iter()
                .filter_map(plan::failed_release_with_kept_object),
        );
        cases.extend(kept);
    }
    cases.extend(disturbed.omitted);

    // A duplicate runs only with `--thorough` or `--case`. Otherwise it is only listed.
    let omission = (!options.thorough && options.cases.0.is_empty()).then_some(DUPLICATE);
    for mut duplicate in disturbed.duplicates {
        duplicate.omission = omission;
        cases.push(duplicate);
    }
    cases
}
