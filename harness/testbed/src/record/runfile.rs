//! Builds and writes `run.json`, which has the settings that are needed to check or repeat a run.

use std::io;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use fencepost_findings::file::write_whole;
use fencepost_history::run::{
    Allow, Excuse, Facts, LeaseFacts, Rules, RunFile, Status, StoreFacts,
};
use fencepost_secrets::passwords;
use fencepost_systems::scenario::situation::Feature;
use fencepost_systems::scenario::{Scenario, longest};
use fencepost_systems::system::{Which, saved};
use serde::Serialize;

/// The contents of `run.json` for a run that starts now.
pub fn describe(
    scenario: &Scenario,
    system: Facts,
    run_id: &str,
    seed: u64,
    command: Vec<String>,
) -> RunFile {
    let s = scenario;
    let ttl_ms = system.lease.then(|| s.ttl().as_millis() as u64);
    let modes = s.modes();
    let faults_planned = match s.required_faults() {
        Some(names) if !names.is_empty() => names.len(),
        _ => s.faults.len(),
    };
    RunFile {
        format: 1,
        run_id: run_id.into(),
        name: s.name.clone(),
        seed,
        host: Some(s.host),
        system,
        store: StoreFacts {
            kind: s.store.kind.clone(),
            fenced: s.store.fenced,
            raise_on_read: s.store.raise_on_read,
            faulted: s.store.faulted,
            own: None,
        },
        lease: LeaseFacts { ttl_ms },
        workers: s.workers,
        clients: s.clients,
        mode: modes.first().copied().unwrap_or_default(),
        modes,
        permits: Some(s.permits.into()),
        workload: Some(s.load.workload),
        expect: s.expect.clone(),
        allow: Allow {
            freed_factor: s.allow.freed_factor,
            recovery_ms: longest(&s.allow.recovery, s.ttl()).as_millis() as u64,
            min_grants: s.allow.min_grants,
        },
        rules: rules(s),
        target_rate: s.load.rate,
        faults_planned: faults_planned as u64,
        nodes: Some(0),
        fencepost: env!("CARGO_PKG_VERSION").into(),
        command,
        started: now(),
        status: Status::Running,
        ..RunFile::default()
    }
}

/// The rules that follow from the scenario alone.
fn rules(s: &Scenario) -> Rules {
    let requires_rate = s.load.rate > 0.0 && !s.load.best_effort;
    Rules {
        excuses: s.allow.excuses.clone(),
        weaknesses: Vec::from_iter(s.system.has_health_checks().then_some(Excuse::HealthCheck)),
        required_faults: s.required_faults().into_iter().flatten().collect(),
        required_rate: requires_rate.then_some(s.load.rate),
        ignores_deadlines: (s.params.get("deadline_check")).is_some_and(|check| check == false),
        election: s.story.election.then(|| s.story.lock.clone()),
        locks_in_other_modes: Vec::from_iter(s.locks_for(&[Feature::Shared, Feature::Semaphore])),
        ..Rules::default()
    }
}

/// Atomically replaces `run.json` in `dir`.
///
/// # Errors
/// If the file cannot be written.
pub fn write(dir: &Path, run: &RunFile, scenario: &Scenario) -> io::Result<()> {
    #[derive(Serialize)]
    struct File<'a> {
        #[serde(flatten)]
        run: &'a RunFile,
        scenario: serde_json::Value,
    }
    let (system, store) = (&scenario.system, &scenario.store.system);
    let mut scenario = serde_json::to_value(scenario)?;
    if let Which::Described(definition) = system {
        scenario["system"] = saved::summary(definition);
    }
    if let Some(Which::Described(definition)) = store {
        scenario["store"]["system"] = saved::summary(definition);
    }
    passwords::mask_settings(&mut scenario["params"]);
    passwords::mask_settings(&mut scenario["store"]["params"]);
    let file = File { run, scenario };
    let mut text = passwords::mask_json(&serde_json::to_string_pretty(&file)?);
    text.push('\n');
    write_whole(&dir.join("run.json"), text)
}

/// The current time in RFC 3339 format, in UTC and whole seconds.
pub fn now() -> String {
    humantime::format_rfc3339_seconds(SystemTime::now().max(UNIX_EPOCH)).to_string()
}

/// Like [`now`], in milliseconds.
pub fn precisely_now() -> String {
    humantime::format_rfc3339_millis(SystemTime::now().max(UNIX_EPOCH)).to_string()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_file_names_everything_that_a_verdict_needs() {
        let scenario = fencepost_systems::scenario::find("kleppmann-pause").unwrap();
        let run = describe(
            &scenario,
            Facts::leased("redis"),
            "r1",
            7,
            vec!["fencepost".into()],
        );
        let dir = tempfile::tempdir().unwrap();
        write(dir.path(), &run, &scenario).unwrap();
        let json: serde_json::Value =
            serde_json::from_str(&std::fs::read_to_string(dir.path().join("run.json")).unwrap())
                .unwrap();
        assert_eq!(json["status"], "running");
        assert_eq!(json["expect"]["stale-fence-accepted"], "violated");
        assert_eq!(json["system"]["granularity_ms"], 1);
        assert_eq!(json["store"]["fenced"], false);
        assert_eq!(json["faults_planned"], 1);
        assert_eq!(json["scenario"]["faults"][0]["fault"], "pause");
    }
}
