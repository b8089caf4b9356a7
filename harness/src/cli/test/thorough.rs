//! `fencepost test --thorough`: runs the usual test cases, in which a proxy disturbs the client's
//! requests, and then scenarios that fault the servers, such as a crash or a partition. The
//! cases of `--servers` have one run under all faults as their second stage, which runs beside them
//! if the service can have several clusters at once.
//!
//! Both stages run in child processes. The first stage enters a private network namespace, and a
//! scenario started from there could not reach external servers.

use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};
use std::time::Instant;

use fencepost_checker::checks::{AVAILABLE, DOUBLE_HOLDER_SERVICE, FAIR, told};
use fencepost_checker::exit;
use fencepost_checker::judge::judge;
use fencepost_checker::verdict::{Expected, Outcome, VerdictFile};
use fencepost_history::FaultKind;
use fencepost_reports::row::{Came, Not};
use fencepost_reports::suite::{
    ALL_FAULTS, CaseResult, CaseStatus, Failure, GapCause, Results, SERVICE, TRACE_FILE, TraceLine,
};
use fencepost_secrets::out::raw;
use fencepost_suite::{Options, Rendezvous};
use fencepost_systems::host::{HostKind, Site};
use fencepost_systems::scenario::{self, Scenario};
use fencepost_systems::system::System;
use fencepost_testbed::signals;
use indicatif::ProgressBar;
use tokio::sync::Notify;

use crate::batch::{self, Planned, Pool, Row, summary};
use crate::cli::process::{block_on, fail};

/// The prefix of the case id of each scenario. It also names the subfolder that holds their runs.
pub(super) const PREFIX: &str = "server/";
const BATCH_FILE: &str = "ci.json";

/// The scenarios of `--thorough`: a crash, a failover, a partition and clock jumps.
const SCENARIOS: [&str; 4] = [
    "service-down",
    "leader-kill",
    "minority-partition",
    "wall-clock-jumps",
];

/// The checks that a machine which is busy with the server cases can make a run fail.
const CHECKS_OF_SPEED: [&str; 2] = [AVAILABLE, FAIR];
/// The folder in which such a run is kept while it is repeated alone.
const DISTURBED_RUN: &str = "server-beside-cases";

/// The run that accompanies the server cases.
const FAULT_LIST: &str = "--faults=all";
const FAULT_LIST_DURATION: &str = "30s";
/// Its cycles per second. The usual rate would take a quarter of the whole test's processor time.
const FAULT_LIST_RATE: f64 = 40.0;

/// The command-line settings that the scenarios need in addition to [`Options`].
pub(super) struct Request<'a> {
    pub system: &'a str,
    pub store: Option<&'a str>,
    pub on: Option<&'a str>,
    pub params: &'a [String],
    pub progress_bar: &'a dyn Fn() -> ProgressBar,
}

/// Runs both stages. Returns the test's folder, to which the results have not been written yet.
///
/// # Errors
/// The exit code, if the first stage gave no results. The reason has been printed.
pub(super) fn run(
    request: &Request<'_>,
    options: &Options,
    system: Option<&dyn System>,
) -> Result<(PathBuf, Results), ExitCode> {
    let stages = Stages {
        request,
        options,
        system,
    };
    block_on(async {
        let started = Instant::now();
        let (dir, mut results) = if options.servers {
            stages.test_servers().await?
        } else {
            stages.test_client().await?
        };
        results.seconds = started.elapsed().as_secs_f64();
        Ok((dir, results))
    })?
}

struct Stages<'a> {
    request: &'a Request<'a>,
    options: &'a Options,
    system: Option<&'a dyn System>,
}

impl Stages<'_> {
    async fn test_client(&self) -> Result<(PathBuf, Results), ExitCode> {
        let (dir, mut results) = first_stage(&[]).await?;
        results.command.insert(2, "--thorough".into());
        self.run_scenarios_last(&dir, &mut results).await;
        Ok((dir, results))
    }

    /// Runs the server cases, and the run under all faults beside them. That run finds the most
    /// bugs per minute, so it starts as soon as the survey has ended.
    async fn test_servers(&self) -> Result<(PathBuf, Results), ExitCode> {
        let place = tempfile::tempdir();
        let place = place.map_err(|e| fail(exit::HARNESS, format!("a temporary folder: {e}")))?;
        let rendezvous = Rendezvous::at(place.path());
        let cases_ended = Notify::new();

        let cases = async {
            let tested = first_stage(&["--rendezvous".into(), place.path().into()]).await;
            cases_ended.notify_one();
            if tested.is_err() {
                rendezvous.announce_finding();
            }
            tested
        };
        let run = async {
            tokio::select! {
                dir = rendezvous.started() => Some(self.run_beside_cases(&dir, &rendezvous).await),
                () = cases_ended.notified() => None,
            }
        };
        let (tested, beside) = tokio::join!(cases, run);
        let (dir, mut results) = tested?;

        match beside {
            Some(Ok(Beside::Decided)) => add_scenario_cases(&dir, &mut results),
            Some(Ok(Beside::Stopped)) => {
                let _ = std::fs::remove_dir_all(dir.join(PREFIX));
                results.interrupted |= !rendezvous.has_finding();
                results.stopped_early |= !results.interrupted;
            }
            Some(Err(e)) => results.failure = Some(e),
            Some(Ok(Beside::Disturbed)) | None if results.interrupted || results.stopped_early => {}
            Some(Ok(Beside::Disturbed)) => {
                eprintln!(
                    "note: {ALL_FAULTS} is repeated alone, because the other cases may have delayed it"
                );
                self.run_scenarios_last(&dir, &mut results).await;
            }
            None => self.run_scenarios_last(&dir, &mut results).await,
        }
        Ok((dir, results))
    }

    /// Makes the run under all faults while the cases run.
    async fn run_beside_cases(
        &self,
        dir: &Path,
        rendezvous: &Rendezvous,
    ) -> Result<Beside, String> {
        let stop = async {
            tokio::select! {
                () = signals::interrupted() => {}
                () = rendezvous.finding() => {}
            }
        };
        // The cases have the progress bar.
        let was_stopped = self
            .scenario_stage(dir, &ProgressBar::hidden(), Some(stop))
            .await?;

        let rows = batch::Results::rows_of(&dir.join(PREFIX).join(BATCH_FILE))?;
        let Some(row) = rows.into_iter().next() else {
            return Ok(Beside::Stopped);
        };
        let run = case(dir, row)?;
        let mut findings = run.with_further().filter(|result| {
            let failure = result.failure.as_ref();
            failure.is_some_and(|failure| !CHECKS_OF_SPEED.contains(&&*failure.check))
        });

        if findings.clone().next().is_some() {
            let system = self
                .system
                .map(|system| system.facts().name)
                .unwrap_or_default();
            let new = findings.find(|result| self.options.known.of(&system, result).is_none());
            if let Some(failure) = new.and_then(|result| result.failure.as_ref()) {
                eprintln!("found in {ALL_FAULTS}: {}", failure.headline());
                if self.options.fail_fast {
                    rendezvous.announce_finding();
                }
            }
            return Ok(Beside::Decided);
        }
        if was_stopped {
            return Ok(Beside::Stopped);
        }
        if run.status == CaseStatus::Passed {
            return Ok(Beside::Decided);
        }

        let kept = dir.join(DISTURBED_RUN);
        std::fs::rename(dir.join(PREFIX), &kept).map_err(|e| format!("{}: {e}", kept.display()))?;
        Ok(Beside::Disturbed)
    }

    /// Runs the scenarios after the cases, and adds them to `results`.
    async fn run_scenarios_last(&self, dir: &Path, results: &mut Results) {
        if self.options.fail_fast && results.exit_code() == exit::VIOLATED {
            results.stopped_early = true;
            return;
        }

        let bar = (self.request.progress_bar)();
        let stop = (!results.interrupted).then(signals::interrupted);
        match self.scenario_stage(dir, &bar, stop).await {
            Ok(interrupted) => results.interrupted = interrupted,
            Err(e) => results.failure = Some(e),
        }
        add_scenario_cases(dir, results);
    }

    /// Runs the scenarios as a batch, and returns whether `stop` has ended it. Without `stop`, they
    /// are only listed as not run.
    async fn scenario_stage(
        &self,
        dir: &Path,
        bar: &ProgressBar,
        stop: Option<impl Future<Output = ()>>,
    ) -> Result<bool, String> {
        let Stages {
            request,
            options,
            system,
        } = *self;
        let (mut planned, mut skipped) = (Vec::new(), Vec::new());
        if options.servers {
            planned.push(Planned {
                run: ALL_FAULTS.trim_start_matches(PREFIX).into(),
                found_by: FAULT_LIST.into(),
                duration: Some(FAULT_LIST_DURATION.into()),
                rate: Some(FAULT_LIST_RATE),
                best_effort: true,
                seed: options.seed,
                params: request.params.to_vec(),
                ..plan(&batch::scenario_of(FAULT_LIST)?, request, options, system)
            });
        }
        for name in SCENARIOS.into_iter().filter(|_| !options.servers) {
            let scenario = scenario::find(name).map_err(|e| e.to_string())?;
            let run = plan(&scenario, request, options, system);
            let why = why_not_applicable(&scenario, system);
            skipped.extend(why.map(|why| Row::new(&run, Came::UNFIT, why)));
            planned.push(run);
        }
        let mut runs =
            batch::Results::create(&dir.join(PREFIX), BATCH_FILE, "server faults", planned)?;
        skipped.into_iter().try_for_each(|row| runs.keep(row))?;

        let mut interrupted = true;
        if let Some(stop) = stop {
            // One at a time, because the scenarios share the servers of an external system.
            let pool = Pool::retrying_once(1);
            bar.set_length(runs.left().len() as u64);
            bar.set_message("server faults");
            let ended = batch::carry_out_until(&mut runs, pool, |_| bar.inc(1), stop).await;
            bar.finish_and_clear();
            interrupted = ended?;
        }
        runs.leave_out(interrupted);
        runs.write()?;
        Ok(interrupted)
    }
}

/// How the run under all faults has ended beside the cases.
enum Beside {
    /// It has passed, or has a finding that a busy machine cannot explain.
    Decided,
    /// An interrupt or a finding of the cases has ended it before it showed anything.
    Stopped,
    /// It has not passed, and the load of the cases may be the reason.
    Disturbed,
}

fn add_scenario_cases(dir: &Path, results: &mut Results) {
    match with_scenario_cases(dir, results.clone()) {
        Ok(complete) => *results = complete,
        Err(e) => drop(results.failure.get_or_insert(e)),
    }
}

/// Runs this command again with `--first-stage` and these further `options`.
async fn first_stage(options: &[OsString]) -> Result<(PathBuf, Results), ExitCode> {
    let mut args: Vec<OsString> = std::env::args_os().skip(1).collect();
    let worker = args
        .iter()
        .position(|arg| arg == "--")
        .unwrap_or(args.len());
    args.splice(
        worker..worker,
        [&["--first-stage".into()], options].concat(),
    );

    let output = batch::output_of(&args, Stdio::inherit(), signals::interrupted()).await;
    let output = output.map_err(|e| fail(exit::HARNESS, e))?;
    if let Ok((dir, results)) = serde_json::from_slice(&output.stdout) {
        return Ok((OsString::from_vec(dir).into(), results));
    }
    let code = output.status.code().and_then(|c| u8::try_from(c).ok());
    Err(match code {
        Some(code @ (exit::USAGE | exit::HARNESS | exit::INTERRUPTED)) => code.into(),
        _ => {
            let why = format!("the test exited without results ({})", output.status);
            fail(exit::HARNESS, why)
        }
    })
}

/// Prints the results in the child process, for [`first_stage`] to read. The path is sent as bytes,
/// because it may not be UTF-8.
pub(super) fn print_first_stage((dir, results): (PathBuf, Results)) -> ExitCode {
    raw(serde_json::json!([dir.as_os_str().as_bytes(), results]));
    ExitCode::SUCCESS
}

fn plan(
    s: &Scenario,
    request: &Request<'_>,
    options: &Options,
    system: Option<&dyn System>,
) -> Planned {
    const NODES: &str = "nodes";
    let mut params = request.params.to_vec();
    // On its own system, a scenario would otherwise choose the size of the cluster.
    let resizes = s.system.name() == request.system && s.params.contains_key(NODES);
    if let Some(system) = system.filter(|_| resizes && !options.params.contains_key(NODES)) {
        let nodes = system.nodes(&Site::planned(options.host)).len();
        params.push(format!("{NODES}={nodes}"));
    }
    Planned {
        run: s.name.clone(),
        system: request.system.into(),
        worker: (!options.worker.is_empty()).then(|| summary::shell(&options.worker)),
        store: request
            .store
            .filter(|_| s.why_not_own_store().is_none())
            .map(Into::into),
        host: request.on.map(Into::into),
        image: options.image.clone(),
        params,
        ..batch::planned(s, &s.name, 1)
    }
}

/// Why a scenario does not apply to this system. It covers only the reasons that `fencepost run`
/// would not report.
fn why_not_applicable(s: &Scenario, system: Option<&dyn System>) -> Option<String> {
    let Some(system) = system else {
        return Some("the lock has no server".into());
    };
    let proof = skews_a_clock(s).then(|| wall_clock_demonstration(system))??;
    Some(format!(
        "this server expires leases by its wall clock, so a jump breaks every client (`fencepost run {proof}` shows it)"
    ))
}

fn skews_a_clock(s: &Scenario) -> bool {
    let mut faults = s.faults.iter().flat_map(|plan| plan.faults());
    faults.any(|(fault, _)| fault.kind() == FaultKind::Clock)
}

/// A built-in scenario in which a clock jump makes this kind of server grant a held lock. Systems
/// are of one kind if they have the same server program or the same built-in client.
fn wall_clock_demonstration(system: &dyn System) -> Option<String> {
    let site = Site::planned(HostKind::Local);
    let program = |of: &dyn System| of.nodes(&site).pop().map(|node| node.program);
    let is_alike = |other: &dyn System| {
        program(other) == program(system) || other.client(&site).name == system.client(&site).name
    };
    scenario::builtins()
        .filter_map(|(name, _)| scenario::find(name).ok())
        .filter(|s| s.expect.get(DOUBLE_HOLDER_SERVICE) == Some(&Expected::Violated))
        .filter(skews_a_clock)
        .find(|s| (s.system.open(s.params.clone())).is_ok_and(|other| is_alike(&*other)))
        .map(|s| s.name)
}

/// Checks the scenario runs in a test's folder, and replaces the scenario cases of `results`.
///
/// # Errors
/// If the batch or one of its runs cannot be read.
pub(super) fn with_scenario_cases(dir: &Path, mut results: Results) -> Result<Results, String> {
    let file = dir.join(PREFIX).join(BATCH_FILE);
    let is_scenario_case = |case: &CaseResult| case.id.starts_with(PREFIX);
    if file.exists() || results.cases.iter().any(is_scenario_case) {
        let old: Vec<_> = results
            .cases
            .extract_if(.., |case| is_scenario_case(case))
            .collect();
        for row in batch::Results::rows_of(&file)? {
            let mut case = case(dir, row)?;
            let known = |new: &CaseResult| {
                let check =
                    |case: &CaseResult| case.failure.as_ref().map(|f| (f.check.clone(), f.time));
                let own = old.iter().find(|old| old.id == new.id)?;
                let same = own.with_further().find(|old| check(old) == check(new));
                same.unwrap_or(own).known.clone()
            };
            case.known = known(&case);
            case.further
                .iter_mut()
                .for_each(|further| further.known = known(further));
            case.put_new_failure_first();
            results.cases.push(case);
        }
    }
    Ok(results)
}

fn case(test: &Path, mut row: Row) -> Result<CaseResult, String> {
    let id = format!("{PREFIX}{}", row.planned.run);
    let about = scenario::builtin(&row.planned.scenario)
        .and_then(|_| scenario::find(&row.planned.scenario).ok())
        .map(|s| s.about);
    let mut case = CaseResult::new(
        &id,
        about.unwrap_or("Clients share locks while random faults of every kind overlap.".into()),
        "server",
    );
    case.repeat = [vec!["fencepost".into()], row.planned.command()].concat();
    case.folder = Some(id);
    let mut failures = Vec::new();
    // Only a run that reached its checks has a history.
    match case.dir(test).filter(|_| !row.checks.is_empty()) {
        Some(dir) => {
            let verdict = judge(&dir).map_err(|e| format!("{}: {e}", dir.display()))?;
            case.failure = explain(&dir, &verdict, &case.method);
            if case.id == ALL_FAULTS {
                failures = failures_of_run(&dir)?;
                case.failure = failures.first().cloned();
            }
            // The batch knows why it interrupted a run, and the folder does not.
            if verdict.outcome != Outcome::Interrupted {
                (row.outcome, row.reason) = (Came::Judged(verdict.outcome), verdict.reason);
            }
        }
        None => case.folder = None,
    }
    case.status = status(row.outcome);
    case.gap_cause = gap_cause(&case.id, row.outcome);
    if !matches!(case.status, CaseStatus::Passed | CaseStatus::Failed) {
        case.reason = row.reason;
    }
    let retries = row.failed_before.iter();
    let retries = retries.map(|why| format!("It was repeated after a harness failure: {why}"));
    let notes = row.undemanded.into_iter().chain(retries);
    case.notes = notes.map(|note| format!("{}: {note}", case.id)).collect();
    case.is_searched = case.id == ALL_FAULTS;
    let template = case.clone();
    for failure in failures.into_iter().skip(1) {
        case.further.push_mut(template.clone()).failure = Some(failure);
    }
    Ok(case)
}

/// The distinct violations of the run under all faults. That run has every kind of fault, so
/// an entry of any server case may accept it.
fn failures_of_run(dir: &Path) -> Result<Vec<Failure>, String> {
    let run = fencepost_findings::run::of_folder(dir);
    let run = run.map_err(|e| format!("{}: {e}", dir.display()))?;

    let mut failures: Vec<Failure> = Vec::new();
    for mut failure in run
        .findings()
        .concat()
        .iter()
        .filter_map(|case| case.failure.clone())
    {
        failure.fault = None;
        failure.method = SERVICE.into();
        if !failure.is_crash() {
            failure.fingerprint = None;
        }

        let is_same = |other: &Failure| {
            other.key() == failure.key() && other.fingerprint == failure.fingerprint
        };
        if !failures.iter().any(is_same) {
            failures.push(failure);
        }
    }
    Ok(failures)
}

/// The run under all faults has only those that the machine can inject, unlike a fixed scenario.
fn gap_cause(id: &str, outcome: Came) -> Option<GapCause> {
    match outcome {
        Came::Judged(Outcome::FaultNotApplied) if id == ALL_FAULTS => Some(GapCause::NotReached),
        Came::Judged(Outcome::FaultNotApplied) => Some(GapCause::Machine),
        _ => None,
    }
}

fn status(outcome: Came) -> CaseStatus {
    match outcome {
        Came::Judged(Outcome::AsExpected) => CaseStatus::Passed,
        Came::Judged(Outcome::Violated) => CaseStatus::Failed,
        Came::Judged(Outcome::FaultNotApplied) | Came::Not(Not::Applicable) => {
            CaseStatus::NotApplicable
        }
        Came::Judged(Outcome::Interrupted) | Came::Not(Not::Run) => CaseStatus::NotReached,
        Came::Judged(Outcome::Unknown | Outcome::NotSeen) => CaseStatus::Unknown,
        Came::Judged(Outcome::HarnessFailure | Outcome::Malformed) => CaseStatus::Error,
    }
}

/// Returns the unexpected violation, if there is one, and writes its steps as the case's trace.
fn explain(dir: &Path, verdict: &VerdictFile, method: &str) -> Option<Failure> {
    let checks = verdict.named();
    let (name, check) = told(checks).into_iter().find(|(_, c)| !c.as_expected())?;
    let trace = TraceLine::of_story(&check.story);
    let end = trace.last().map_or(i64::MAX, |line| line.time);

    let lines = (trace.iter()).map(|line| format!("{}\n", serde_json::json!(line)));
    let path = dir.join(TRACE_FILE);
    // A read-only copy of a folder can still be checked.
    if let Err(e) = std::fs::write(&path, lines.collect::<String>()) {
        tracing::warn!("{}: {e}", path.display());
    }
    Some(Failure::new(name, method, check.reason.clone(), end))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_systems::system::{Params, Which};

    use super::*;

    fn skipped(system: &str) -> Vec<&'static str> {
        let which = (system != "none").then(|| Which::find(system, Path::new("")).unwrap());
        let system = which.map(|which| which.open(Params::new()).unwrap());
        let is_skipped = |name: &&str| {
            why_not_applicable(&scenario::find(name).unwrap(), system.as_deref()).is_some()
        };
        SCENARIOS.into_iter().filter(is_skipped).collect()
    }

    #[test]
    fn clock_jumps_are_skipped_only_for_servers_known_to_expire_by_wall_clock() {
        for system in ["redis", "redis-failover", "redlock", "valkey"] {
            assert_eq!(skipped(system), ["wall-clock-jumps"], "{system}");
        }
        for system in ["raftlock", "etcd", "zookeeper", "postgres"] {
            assert!(skipped(system).is_empty(), "{system}");
        }
        assert_eq!(skipped("none"), SCENARIOS);
    }

    #[test]
    fn the_machine_is_not_blamed_for_a_fault_that_was_tried_without_effect() {
        let not_applied = Came::Judged(Outcome::FaultNotApplied);
        let cause = |id| gap_cause(id, not_applied).unwrap();
        assert_eq!(cause(ALL_FAULTS), GapCause::NotReached);
        assert_eq!(cause("server/minority-partition"), GapCause::Machine);
    }

    #[test]
    fn only_a_run_that_came_out_as_expected_passes() {
        for outcome in Outcome::ALL {
            let passed = status(Came::Judged(*outcome)) == CaseStatus::Passed;
            assert_eq!(passed, *outcome == Outcome::AsExpected, "{outcome:?}");
        }
    }
}
