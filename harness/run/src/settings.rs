//! Converts a scenario into the settings of a run's event loop (`core`). It fills in defaults, and
//! resolves times that are relative to the lease, such as `2 ttl`.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use fencepost_systems::scenario::situation::Feature;
use fencepost_systems::scenario::{Mode, Scenario, longest};
use fencepost_workloads::locks::client::param;

use super::core::{Kind, Settings, StoryClients};
use super::options::Options;
use super::promised::Promised;

pub(crate) fn settings(options: &Options, promised: Arc<Promised>, run_dir: &Path) -> Settings {
    let s = &options.scenario;
    let ttl = s.ttl();
    let nanos = |span| longest(span, ttl).as_nanos() as i64;
    let story = (!s.story.lock.is_empty()).then(|| StoryClients {
        lock: s.story.lock.as_str().into(),
        rivals: s.story.rivals as usize,
        writes: s.story.writes,
        work: s.story.work.clone(),
        wait: longest(&s.story.wait, ttl),
        pause: s.story.pause.clone(),
        again: s.story.again,
        election: s.story.election,
    });
    let semaphores = s.locks_for(&[Feature::Semaphore]).into_iter();
    Settings {
        seed: options.seed,
        workers: s.workers as usize,
        clients: s.clients,
        mode: s.mode,
        permits: s.modes().contains(&Mode::Semaphore).then_some(s.permits),
        semaphores: semaphores.map(|lock| (lock, s.permits)).collect(),
        scripted_wait: s.longest_situation_wait(),
        promised,
        ttl,
        timeout: s.timeout(),
        // An invalid value is reported by the workers.
        grace: Duration::from_millis(param(&s.params, "grace_ms", 0u32).unwrap_or(0).into()),
        start_timeout: nanos(&s.start_timeout),
        rate: s.load.rate,
        locks: s.load.locks,
        workload: s.load.workload,
        kinds: kinds(s),
        duration: nanos(&s.load.duration),
        calm: nanos(&s.load.calm),
        recovery: nanos(&s.allow.recovery),
        story,
        held: s.load.held,
        audited: s.audited,
        situations: s.situations.clone(),
        scripted: scripted_clients(s),
        freed_factor: s.allow.freed_factor,
        takes_turns: s.take_turns,
        log_dir: run_dir.join("logs"),
    }
}

/// How many clients each worker keeps for the situations and the audit.
fn scripted_clients(s: &Scenario) -> Vec<u32> {
    let mut counts = vec![u32::from(s.audited); s.workers as usize];
    for client in s.situation_clients() {
        let count = &mut counts[client.worker as usize];
        *count = (*count).max(client.number + 1);
    }
    counts
}

/// The kinds of cycle, with missing settings taken from `[load]`. Without a mix, there is one kind.
fn kinds(s: &Scenario) -> Vec<Kind> {
    let own = [fencepost_systems::scenario::Kind::default()];
    let said = match &s.load.mix[..] {
        [] => &own,
        mix => mix,
    };
    let ttl = s.ttl();
    let kind = |k: &fencepost_systems::scenario::Kind| Kind {
        share: k.share,
        mode: k.mode.unwrap_or(s.mode),
        ttl_ms: k
            .ttl
            .as_ref()
            .map_or(ttl, |own| longest(own, ttl))
            .as_millis() as u64,
        work: k.work.as_ref().unwrap_or(&s.load.work).clone(),
        wait: longest(k.wait.as_ref().unwrap_or(&s.load.wait), ttl),
        holds: k.holds as usize,
        ordered: k.ordered,
        takes: k.takes as usize,
        again: k.again,
    };
    said.iter().map(kind).collect()
}
