//! Writes the sentences in which the reports of `fencepost test` speak of the servers.

use fencepost_findings::incident::Incident;
use fencepost_history::FaultName;

use crate::read::metadata::shell_line;
use crate::read::suite::{CaseStatus, CrashPoint, Failure, Results, name_servers};
use crate::words::{list, of};

/// What a test of the servers has measured. It is empty for a test of a client.
pub(super) fn service(results: &Results) -> String {
    let Some(servers) = results.servers else {
        return String::new();
    };
    let failover = servers
        .failover_ms
        .map(|ms| format!(", and a failover took {:.1} s", ms as f64 / 1e3));
    format!(
        " The service has {}{}.",
        of(servers.nodes, "server"),
        failover.unwrap_or_default()
    )
}

/// A kind of fault, as in "a power cut".
fn phrase(kind: FaultName) -> String {
    match kind {
        _ if kind.is_on_client() => format!("{} on a client", phrase(kind.unprefixed())),
        FaultName::Clock => "a clock jump".into(),
        FaultName::Disk => "a disk fault".into(),
        FaultName::DiskCorrupt => "a damaged file".into(),
        FaultName::DiskSlow => "a stalled disk".into(),
        FaultName::Kill => "a crash".into(),
        FaultName::MemberReplace => "a membership change".into(),
        FaultName::Packets => "a slow network".into(),
        _ => format!("a {}", kind.name().replace('-', " ")),
    }
}

/// What came before a failure of the run under all faults. Its faults overlap, so this names the
/// likeliest one. If none was near, any earlier fault may have damaged a server.
pub(super) fn trigger_in_run(incident: &Incident) -> String {
    if let Some(prime) = incident.suspects.first().filter(|prime| prime.is_near) {
        return format!("probably {}.", phrase(prime.kind));
    }
    if incident.earlier_kinds.is_empty() {
        return "no fault on the servers.".into();
    }

    let earlier = Vec::from_iter(incident.earlier_kinds.iter().copied().map(phrase));
    format!(
        "not known. Earlier faults: {}. None was active or recent, but one may have damaged a server.",
        list(&Vec::from_iter(earlier.iter().map(String::as_str)))
    )
}

/// What came before the failure of a server case. `kinds` are its kinds of fault.
pub(super) fn trigger(kinds: &[FaultName], failure: &Failure) -> String {
    let faults = if kinds.is_empty() {
        "no fault".into()
    } else {
        Vec::from_iter(kinds.iter().copied().map(phrase)).join(", then ")
    };
    let unpromised = failure.server.unpromised.as_ref().map(|promise| {
        format!(" The service does not promise {promise}. If you can live with that, record it with `fencepost accept`.")
    });
    let has_lost_nothing = failure.server.lost.as_ref().is_some_and(Vec::is_empty);
    let unseen_syncs = if kinds.contains(&FaultName::PowerCut) && !has_lost_nothing {
        " The simulated disk sees each `fsync`, but not the system calls `sync` and `syncfs`, so this does not apply to a server that relies on those two."
    } else {
        ""
    };
    let lost = match failure.server.lost.as_deref() {
        None => String::new(),
        Some([]) => " The last power cut lost nothing.".into(),
        Some(lost) => format!(
            " The last power cut lost {}.",
            crate::words::clip(&lost.join(", "), 400)
        ),
    };
    format!(
        "{faults}.{}{lost}{}",
        failure
            .server
            .crash_point
            .as_ref()
            .map(|point| crash_point(point, &failure.server.services))
            .unwrap_or_default(),
        unpromised.unwrap_or(unseen_syncs.into())
    )
}

fn crash_point(point: &CrashPoint, services: &[String]) -> String {
    let CrashPoint {
        server,
        phase,
        number,
        operation,
        ..
    } = point;
    let server = name_servers(&[*server], services);
    let mut text = if point.was_missed {
        format!(" It last struck when {server} had finished the phase `{phase}`.")
    } else {
        format!(
            " It last struck when {server} was before `{operation}`, which was crash point {number} of the phase `{phase}`."
        )
    };
    if !point.preceding.is_empty() {
        text += &format!(
            " The operations before it were: {}.",
            point.preceding.join(", ")
        );
    }
    if let Some((case, description)) = point.case.as_ref().zip(point.description.as_ref()) {
        text += &format!(" `--case {case}` repeats that kind of try: {description}.");
    }
    text
}

/// The sentences about the crash points that were tried, and about the search.
pub(super) fn reached(results: &Results) -> Vec<String> {
    let Some(reached) = &results.reached else {
        return Vec::new();
    };
    let mut sentences = Vec::new();
    if reached.crash_points > 0 {
        let phases = reached.operations.iter();
        let phases = phases.map(|(phase, operations)| format!("{phase} {}", operations.len()));
        sentences.push(format!(
            "Faults struck at {}. Distinct disk operations at those points, by phase: {}.",
            of(reached.crash_points, "crash point"),
            Vec::from_iter(phases).join(", ")
        ));
    }
    if !reached.searched.is_empty() {
        let counts = reached.searched.iter();
        let counts = counts.map(|(status, count)| format!("{count} {}", status.replace('-', " ")));
        sentences.push(format!(
            "The search with seed {} ran {}: {}. Only those that show something new are listed.",
            reached.seed,
            of(reached.searched.values().sum(), "further case"),
            Vec::from_iter(counts).join(", ")
        ));
    }
    sentences
}

/// For a whole test of a client, the command that tests what it has left out.
pub(super) fn untested(results: &Results) -> Option<String> {
    let mut options = results.command.iter().take_while(|word| *word != "--");
    let has_lock = results.store.as_ref().is_none_or(|own| !own.without_lock);
    let is_plain = has_lock && results.servers.is_none() && results.selection.is_empty();
    let has_run = results.with_status(CaseStatus::Passed).next().is_some();
    let system = options
        .clone()
        .skip_while(|word| *word != "--system")
        .nth(1)?;
    if !is_plain
        || results.app.is_some()
        || !has_run
        || system == "none"
        || options.any(|word| word == "--thorough")
    {
        return None;
    }
    let command = ["fencepost", "test", "--servers", "--system", system].map(String::from);
    Some(format!(
        "Failovers were not tested. To test the service, run `{}`.",
        shell_line(&command)
    ))
}
