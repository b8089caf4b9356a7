//! Reads all grants from the history of one case of `fencepost test`.

use std::path::Path;

use fencepost_checker::fold::{Fold, Grant};
use fencepost_checker::judge::history_of;
use fencepost_history::RunFile;

use crate::read::events::events;

/// Every grant in the history of a case's folder, in its final state. A case is short, so they all
/// fit in memory.
pub(crate) fn read_grants(folder: &Path, run: &RunFile) -> Vec<Grant> {
    let mut fold = Fold::new(run);
    // The report of the case lists any damage to its history.
    let _ = events(&history_of(folder), |event| drop(fold.step(&event)));
    fold.grants().collect()
}
