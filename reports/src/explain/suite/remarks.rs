//! Writes the remarks that follow the findings of `fencepost test`, such as that the test was
//! partial or that a known finding no longer occurs.

use std::path::Path;

use fencepost_checker::exit;

use super::app::coverage;
use super::findings::{Finding, group, known_findings, some_of};
use super::servers;
use crate::read::metadata::{shell_line, worker_command};
use crate::read::suite::{GapCause, Results};
use crate::words::of;

/// If a new finding resembles a known one, a sentence that says so and the command that accepts it.
/// One bug can fail different cases from run to run. `test` is the folder of the test.
pub(crate) fn like_known(
    test: &Path,
    results: &Results,
    new: &Finding<'_>,
) -> Option<(String, String)> {
    let cause = |finding: &Finding<'_>| finding.failure.app.as_ref().map(|app| app.cause);
    let known = known_findings(results).into_iter().find(|known| {
        known
            .case
            .known
            .as_ref()
            .is_some_and(|known| !known.by_chance)
            && known.failure.key() == new.failure.key()
            && cause(known) == cause(new)
    })?;
    let mut accept = vec![
        "fencepost".into(),
        "accept".into(),
        test.display().to_string(),
    ];
    let options = results.command.iter().take_while(|word| *word != "--");
    accept.extend(
        options
            .skip_while(|word| *word != "--known")
            .take(2)
            .cloned(),
    );
    let likeness = match cause(new) {
        Some(_) => "and cause".to_owned(),
        None => format!("in {}()", new.failure.method),
    };
    let hint = format!(
        "The known finding {} has the same symptom {likeness}, so this may be the same bug.",
        known.case.id
    );
    Some((hint, shell_line(&accept)))
}

/// Remarks on the test as a whole: that it is partial, how often repeated cases failed, and which
/// known findings no longer occur or cannot apply.
pub(crate) fn remarks(results: &Results) -> Vec<String> {
    let selection = results.selection.join(", ");
    let partial = format!("This test is partial: it ran only the cases that match {selection}.");
    let repeated = results.cases.iter().filter_map(|case| {
        let repeats = case.repeats?;
        Some(format!(
            "{} failed in {} of {}.",
            case.id,
            repeats.failed,
            of(repeats.runs as usize, "run")
        ))
    });
    let suspect = results
        .gaps()
        .filter(|case| case.gap() == Some(GapCause::Client));
    let suspect = group(suspect.map(|case| (&*case.reason, &*case.id)))
        .into_iter()
        .map(|(reason, ids)| {
            format!(
                "Not tested: {} ({reason}). A bug can cause that, so check that it is intended.",
                some_of(&ids)
            )
        });
    let partial = (!selection.is_empty()).then_some(partial);
    let skipped = if results.app.is_some() {
        coverage::SKIPPED
    } else if results.store.as_ref().is_some_and(|own| own.without_lock) {
        "The cases that contain a failed one were left out, because they would repeat its failure. They run once it is fixed."
    } else {
        "The cases that contain a failed one were left out, because they would repeat its failure. They run once it is fixed. If you accept a finding of the lock, they run too."
    };
    partial
        .into_iter()
        .chain(results.skipped_larger.then(|| skipped.into()))
        .chain(results.app.as_ref().and_then(coverage::refused))
        .chain(servers::reached(results))
        .chain(suspect)
        .chain(repeated)
        .chain(of_known_file(results))
        .chain(servers::untested(results))
        .chain(untested_application(results))
        .collect()
}

/// If a worker's lock client has passed, a reminder of the code that the worker leaves out.
fn untested_application(results: &Results) -> Option<String> {
    let has_lock = results.store.as_ref().is_none_or(|own| !own.without_lock);
    let is_client_test = has_lock && results.servers.is_none() && results.app.is_none();
    let has_worker = worker_command(&results.command).is_some();

    let reminder = "The application's use of the lock was not tested. Run `fencepost test --app`.";
    (is_client_test && has_worker && results.exit_code() == exit::OK).then(|| reminder.into())
}

/// The entries of the file of known findings that no longer occur, or cannot apply.
pub(crate) fn of_known_file(results: &Results) -> Vec<String> {
    let stale = (results.stale_known.iter()).map(|entry| {
        format!("A known finding did not occur: {entry}. Remove its entry, unless the bug depends on timing.")
    });
    let ignored = results.unknown_systems.iter().map(|system| {
        format!(
            "The known findings of the system {system:?} were ignored, because it is not built in and these results are of {:?}.",
            results.lock.name
        )
    });
    stale.chain(ignored).collect()
}
