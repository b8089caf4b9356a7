//! Stores the requests that each lock operation sends without a fault, such as `GET` and `DEL` for
//! a release. Each such recording yields new test cases, which inject a fault into one of its
//! requests.
//!
//! Some operations have a *baseline*, which is a simpler operation that starts with the same
//! requests. For example, the baseline of `takeover` is `acquire`. The baseline's cases already
//! cover the shared requests, so such an operation gets its cases only when both recordings exist.

use fencepost_history::Mode;
use fencepost_proxy::RequestId;
use fencepost_reports::suite::Recorded;

use crate::client::cases::{Case, plan};
use crate::lock::{Lock, Operation};
use crate::options::Options;

/// The reason that is listed for a case that does not run because it repeats another.
const DUPLICATE: &str = "another case leaves the same state";

/// An operation and its recorded requests. There are none if it failed or was not reached.
pub(super) type Recording = ((Mode, Operation), Vec<RequestId>);

/// The first recording of each operation in each mode.
#[derive(Default)]
pub(super) struct Recordings(Vec<Recording>);

impl Recordings {
    /// The recorded requests of an operation, or `None` if it has no recording yet.
    pub(super) fn requests(&self, of: (Mode, Operation)) -> Option<&[RequestId]> {
        let recording = self.0.iter().find(|(operation, _)| *operation == of);
        recording.map(|(_, requests)| &requests[..])
    }

    /// Stores the first recording of an operation, and returns the cases that disturb its requests.
    pub(super) fn add(
        &mut self,
        recording: Recording,
        lock: &Lock,
        options: &Options,
    ) -> Vec<Case> {
        let selection = &options.cases;
        let (mode, new) = recording.0;
        let mut cases = Vec::new();
        if self.requests(recording.0).is_some() {
            return cases;
        }
        self.0.push(recording);

        // The recording can complete its own operation, and any that has it as a baseline.
        let needs_it = |op: &&Operation| **op == new || op.baseline() == Some(new);
        for operation in Operation::ALL.iter().filter(needs_it) {
            let baseline = operation
                .baseline()
                .map_or(Some(&[][..]), |op| self.requests((mode, op)));
            if let Some((requests, baseline)) = self.requests((mode, *operation)).zip(baseline) {
                let disturbed = plan::disturbed((mode, *operation), requests, baseline);
                let kept = (disturbed.distinct.iter()).filter(|_| lock.is_reusable);
                let kept = Vec::from_iter(kept.filter_map(plan::failed_release_with_kept_object));
                cases.extend(disturbed.distinct);
                cases.extend(kept);
                cases.extend(disturbed.omitted);

                // A duplicate runs only with `--thorough` or `--case`. Otherwise it is only listed.
                let omission = (!options.thorough && selection.0.is_empty()).then_some(DUPLICATE);
                for mut duplicate in disturbed.duplicates {
                    duplicate.omission = omission;
                    cases.push(duplicate);
                }
            }
        }
        cases
    }

    /// The commands of each undisturbed operation.
    pub(super) fn operations(&self) -> Vec<Recorded> {
        let all = Mode::ALL
            .iter()
            .flat_map(|mode| Operation::ALL.iter().map(|op| (*mode, *op)));
        let recorded = |(mode, operation): (Mode, Operation)| {
            let requests = self.requests((mode, operation))?;
            let commands = requests.iter().map(|request| request.command.clone());
            let name = match mode {
                Mode::Exclusive => operation.to_string(),
                _ => format!("{mode}/{operation}"),
            };
            Some(Recorded::new(&name, commands.collect()))
        };
        all.filter_map(recorded).collect()
    }
}
