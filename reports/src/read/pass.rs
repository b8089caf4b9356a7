//! Feeds a run's history and the store's log (`store.jsonl`) to the code that collects data for the
//! report. If one command both checks a run and renders its report, the data is collected while the
//! checker reads these files, which saves a pass over them. Otherwise this module reads the files.

use std::path::Path;

use fencepost_checker::fold::{Fold, Seen};
use fencepost_checker::judge::{JudgeError, Observer, history_of};
use fencepost_checker::store::StoreOp;
use fencepost_checker::verdict::VerdictFile;
use fencepost_findings::Results;
use fencepost_history::Event;

use super::events::events;
use super::run::Run;
use super::store::Store;
use crate::ReportError;
use crate::read::scan::Scan;

#[derive(Default)]
struct Gathered {
    store: Store,
    scan: Scan,
}

impl Observer for Gathered {
    fn store(&mut self, op: &StoreOp) {
        self.store.push(op);
    }

    fn event(&mut self, event: &Event, seen: &Seen, fold: &Fold) {
        self.store.push_event(event, seen);
        self.scan.push(event, seen, fold, &self.store);
    }
}

/// The data that was collected while a folder was checked. The default is empty.
#[derive(Default)]
pub struct Pass {
    gathered: Option<(Gathered, Fold)>,
    pub(super) findings: Option<Results>,
}

impl Pass {
    /// Checks a run folder, and collects the data for its reports in the same pass. Writes nothing.
    ///
    /// # Errors
    /// As [`fencepost_checker::judge::judge`].
    pub fn judge(folder: &Path) -> Result<(VerdictFile, Pass), JudgeError> {
        let mut gathered = Gathered::default();
        let (judged, mut findings) = fencepost_findings::run::examine(folder, &mut gathered)?;
        if let Ok(saved) = Results::read_run(folder) {
            findings.keep_known_of(&saved);
        }

        gathered.store.log = judged.observed.log;
        let pass = Pass {
            gathered: judged.is_plain.then_some((gathered, judged.observed.fold)),
            findings: (!judged.run.is_test_case()).then_some(findings),
        };
        Ok((judged.verdict, pass))
    }

    /// The findings of the run. Those that the folder's `findings.json` has as known are still
    /// known. A case of a test has none, because its test derives them.
    pub fn findings(&mut self) -> Option<&mut Results> {
        self.findings.as_mut()
    }

    /// Fills in the `store` and `scan` of `run`, reading whatever was not collected. Returns the
    /// problems with the history.
    pub(super) fn complete(self, run: &mut Run, folder: &Path) -> Result<Vec<String>, ReportError> {
        if let Some((Gathered { store, scan }, fold)) = self.gathered {
            (run.store, run.scan) = (store, scan);
            run.scan.finish(fold);
            return Ok(Vec::new());
        }

        let path = folder.join("store.jsonl");
        run.store = Store::read(folder).map_err(|source| ReportError::Read { path, source })?;

        let mut fold = Fold::new(&run.facts);
        let odd = events(&history_of(folder), |event| {
            let seen = fold.step(&event);
            run.store.push_event(&event, &seen);
            run.scan.push(&event, &seen, &fold, &run.store);
        });
        run.scan.finish(fold);
        Ok(odd)
    }
}
