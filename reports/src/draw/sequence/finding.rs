//! Builds the sequence diagram of a finding of `fencepost test`, with its cause and violation.

use std::path::Path;

use fencepost_findings::STORE;

use super::model::{Sequence, Tone, What};
use super::{app, requests, servers};
use crate::explain::headline::sentence;
use crate::explain::suite::aliases::with_lock_alias;
use crate::explain::suite::findings::Finding;
use crate::explain::suite::harm::harm;
use crate::explain::suite::server_story;
use crate::read::Run;
use crate::read::suite::grants::read_grants;
use crate::read::suite::{ALL_FAULTS, Results};
use crate::words::clip;

/// `dir` is the folder of the test, and `run` is the finding's case.
pub(crate) fn finding(dir: &Path, results: &Results, finding: &Finding<'_>, run: &Run) -> Sequence {
    let (failure, folder) = (finding.failure, finding.case.dir(dir));
    let mut grants = folder.map_or(Vec::new(), |folder| read_grants(&folder, &run.facts));
    let mut diagram =
        if let Some(servers) = results.servers.filter(|_| finding.case.id != ALL_FAULTS) {
            grants.retain(|grant| failure.lock.as_deref() == Some(&grant.name));
            let rows = server_story::story(&finding.whole_trace(dir).unwrap_or_default(), failure);
            servers::servers(&rows, &grants, servers.nodes, &run.scan)
        } else {
            let mut rows = finding.rows(dir).unwrap_or_default();
            // The trace of a scenario has no actors, and the report of its case has the diagram.
            rows.retain(|row| !row.line.actor.is_empty());
            let lines = Vec::from_iter(rows.iter().map(|row| &row.line));
            let harm = harm(&lines, failure, run);
            if let Some(harm) = &harm {
                // The call's result, such as "A releases the lock", would contradict the harm.
                rows[harm.position].result = None;
            }
            let mut diagram = requests::requests(&rows, &grants, &results.lock.name);
            diagram.is_service_a_store = failure.method == STORE;
            let mut drawn = diagram.rows.iter_mut().filter(|row| row.what != What::Gap);
            if let Some(harm) = harm
                && let Some(row) = drawn.nth(harm.position)
            {
                row.blame(&harm.text);
            }
            diagram
        };
    diagram.spans.retain(|span| span.from <= failure.time);
    // A late write shows only at a later read, which does no harm itself.
    let is_marked = diagram.is_service_a_store && diagram.rows.iter().any(|r| r.tone == Tone::Bad);
    if !is_marked && let Some(last) = diagram.rows.iter_mut().rfind(|r| r.at.time == failure.time) {
        last.tone = Tone::Bad;
    }
    diagram.violation = Some(statement(finding));
    diagram
}

/// The same for an application, whose cases have no history. A limit is not drawn as a violation.
pub(crate) fn of_app(dir: &Path, finding: &Finding<'_>) -> Sequence {
    let rows = finding.app_rows(dir).unwrap_or_default();
    if finding.is_limit {
        return app::app(&rows, Tone::Limit);
    }

    Sequence {
        violation: Some(statement(finding)),
        ..app::app(&rows, Tone::Bad)
    }
}

/// The text of the box below the last row.
fn statement(finding: &Finding<'_>) -> String {
    // The first clause says what was seen. The page has the rest, such as the dump of a crash.
    let seen = finding.failure.explanation.split([';', '\n']).next();
    let seen = sentence(&clip(&with_lock_alias(seen.unwrap_or_default()), 300));
    format!("{}\n{seen}", finding.headline())
}
