//! Derives the results of a saved test from its folder, which may hold cases of any subject.

use std::path::Path;

use fencepost_reports::suite::{Results, SERVICE, STORE};

use crate::engine::ledger::Attempt;
use crate::engine::verdict::{self, Checked};
use crate::{client, engine, servers, store};

/// Checks every case of a saved test again.
///
/// # Errors
/// If the folder or one of its cases cannot be read.
pub fn check_again(dir: &Path) -> Result<Results, String> {
    let mut results = Results::read(dir).map_err(|e| e.to_string())?;
    for case in &mut results.cases {
        verdict::check_again(dir, case, examine)?;
    }
    Ok(results)
}

/// Rebuilds the results of the unfinished test in `dir`. Returns `None` if no case had started.
pub fn salvage(dir: &Path) -> Option<Results> {
    engine::salvage::salvage(dir, examine)
}

/// Passes a checked attempt to its subject, which the case's `method` identifies.
fn examine(checked: Checked<'_>) -> Attempt {
    match checked.outcome.method.as_str() {
        STORE => store::findings::examine(checked),
        SERVICE => servers::findings::examine(checked),
        _ => client::findings::examine(checked),
    }
}
