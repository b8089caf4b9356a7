//! Saves a finished test case in the folder format of `fencepost run`, so that the same checker can
//! read it. This module also lists the checks whose violations do not fail a case, because they are
//! inherent to leases or cost only time. `fencepost test` reports those violations as notes.

use std::io;
use std::path::Path;
use std::time::Duration;

use fencepost_checker::checks;
use fencepost_checker::judge::judge_events;
use fencepost_history::{Baseline, Expected, Mode, RunFile, Status, Workload};
use fencepost_nemesis::schedule::Span;
use fencepost_reports::suite::{TRACE_FILE, TraceLine};

use super::context::Context;
use crate::record;
use crate::scenario::Scenario;
use crate::suite::cases::{
    Action, Actor, Case, FREED_FACTOR, Lock, NO_SYSTEM, PERMITS, ServerList,
};
use crate::suite::driver::{Cluster, Driver};
use crate::suite::findings::verdict::is_safety;
use crate::suite::options::Options;

/// Checks whose violations are notes. They are inherent to leases, or cost only time.
const NOT_FAILURES: [&str; 8] = [
    checks::DOUBLE_HOLDER_LIMIT,
    checks::LEASE_OVERRUN,
    checks::LOST_UPDATE,
    checks::STALE_FENCE_ACCEPTED,
    checks::AVAILABLE,
    checks::LOST_EARLY,
    checks::HERD,
    checks::COVERAGE,
];

/// Checks of a client, which a server case leaves to the plain test.
const OF_CLIENTS: [&str; 3] = [
    checks::DOUBLE_HOLDER_CLIENT,
    checks::RETURNS_IN_TIME,
    checks::DEADLOCK,
];

/// The settings of a case, in the form that `run.json` records.
fn scenario(options: &Options, name: String, about: String, lock: &Lock) -> Scenario {
    let mut s = Scenario {
        name,
        about,
        system: options.system.clone().unwrap_or_else(|| NO_SYSTEM.into()),
        host: options.host,
        workers: Actor::SLOTS.len() as u32,
        clients: 2,
        timeout: Span::Fixed(lock.timeout()),
        params: options.params.clone(),
        expect: NOT_FAILURES
            .map(|check| (check.into(), Expected::Any))
            .into(),
        ..Scenario::default()
    };
    s.lease.ttl = Span::Fixed(lock.lease);
    (s.load.rate, s.load.locks) = (0.0, 1);
    (s.load.duration, s.load.calm) = (Span::Fixed(Duration::ZERO), Span::Fixed(Duration::ZERO));
    s.allow.recovery = Span::Fixed(lock.expiry() * 2);
    s.allow.min_grants = 1;
    s
}

/// What is saved of one attempt.
pub(super) struct Folder<'a> {
    options: &'a Options,
    cluster: &'a Cluster,
    scenario: Scenario,
}

impl<'a> Folder<'a> {
    pub(super) fn new(cx: &'a Context, case: &Case, lock: &Lock) -> Folder<'a> {
        let mut s = scenario(&cx.options, case.id(), case.describe(), lock);
        s.mode = case.mode;
        let waived = case.waiver(lock).into_iter().flat_map(|w| w.checks);
        s.expect
            .extend(waived.map(|check| ((*check).into(), Expected::Any)));
        if case.mode == Mode::Semaphore {
            s.permits = PERMITS;
        }
        if !case.actions(lock).contains(&Action::BeginWrite) {
            s.load.workload = Workload::Lock;
        }
        Folder {
            options: &cx.options,
            cluster: &cx.cluster,
            scenario: s,
        }
    }

    pub(super) fn of_servers(
        options: &'a Options,
        cluster: &'a Cluster,
        list: &ServerList,
        lock: &Lock,
    ) -> Folder<'a> {
        let mut s = scenario(options, list.to_string(), list.describe(), lock);
        // Only through its claims does a lock that renews by itself show a lost renewal.
        let is_of_client =
            |check: &&str| *check != checks::DOUBLE_HOLDER_CLIENT || !lock.facts.self_renewing;
        let of_clients = OF_CLIENTS.into_iter().filter(is_of_client);
        s.expect
            .extend(of_clients.map(|check| (check.into(), Expected::Any)));
        s.expect
            .insert(checks::REVOKED_EARLY.into(), Expected::NotViolated);
        s.allow.freed_factor = FREED_FACTOR.into();
        s.allow.recovery = Span::Fixed(lock.expiry() * FREED_FACTOR);
        Folder {
            options,
            cluster,
            scenario: s,
        }
    }

    fn run_file(&self, driver: &Driver) -> RunFile {
        let Folder {
            options,
            cluster,
            scenario,
        } = self;
        let command = options.command(std::slice::from_ref(&scenario.name));
        let facts = driver.lock.facts.clone();
        let mut run = record::describe(scenario, facts, &cluster.run_id, 0, command);
        run.foreign_worker = cluster.foreign_worker;
        run.fence_declared = driver.lock.fence_declared;
        run.slots = driver.state.slots();
        run.workers = run.slots.len() as u32;
        run.faults_planned = driver.fault_count() as u64;
        run.nodes = options
            .servers
            .then_some(cluster.env.as_ref().map_or(0, |env| env.nodes.len() as u64));
        if scenario.mode != Mode::Semaphore && driver.lock.promised.shared {
            (run.mode, run.modes) = (Mode::Exclusive, vec![Mode::Exclusive, Mode::Shared]);
        }
        run
    }

    /// Whether the history so far has a safety violation.
    pub(super) fn is_violated(&self, driver: &Driver) -> bool {
        let verdict = judge_events(&self.run_file(driver), driver.state.events.clone());
        (verdict.checks.iter()).any(|(name, check)| is_safety(name) && !check.as_expected())
    }

    /// Writes the files of a case that has ended, and ends the processes that only it has used.
    pub(super) fn save(
        &self,
        mut driver: Driver,
        baseline: Option<Baseline>,
        trace: &[TraceLine],
        dir: &Path,
    ) -> io::Result<()> {
        let mut run = self.run_file(&driver);
        run.ended = Some(record::now());
        run.failure = driver.state.failure.clone();
        run.status = (run.failure.as_ref()).map_or(Status::Complete, |_| Status::Failed);
        let events = &mut driver.state.events;
        // The placeholder for the baseline.
        if let Some(at) = events.iter().position(|e| Baseline::of(e).is_some()) {
            match baseline {
                Some(measured) => events[at].value = measured.to_event().value,
                None => drop(events.remove(at)),
            }
        }
        let mut lines = Vec::new();
        for event in &driver.state.events {
            fencepost_history::json::write_event(&mut lines, event);
        }
        std::fs::write(dir.join("history.jsonl"), lines)?;
        let mut lines = Vec::new();
        for line in trace {
            serde_json::to_writer(&mut lines, line)?;
            lines.push(b'\n');
        }
        std::fs::write(dir.join(TRACE_FILE), lines)?;
        driver.evidence.write(dir)?;
        if self.scenario.load.workload != Workload::Lock {
            let log = std::fs::read_to_string(&self.cluster.store_log)?;
            let lines = log.split_inclusive('\n');
            let own = lines.filter(|line| line.contains(&*driver.prefix));
            std::fs::write(dir.join("store.jsonl"), own.collect::<String>())?;
        }
        record::write(dir, &run, &self.scenario)
    }
}
