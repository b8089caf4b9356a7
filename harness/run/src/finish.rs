//! Finishes a run: reads the final state, fetches the store's log, and writes the verdict and the
//! report.

use std::time::Duration;

use fencepost_checker::exit;
use fencepost_findings::FINDINGS_FILE;
use fencepost_findings::file::{write_whole, write_whole_with};
use fencepost_history::body::{self, Body, Call};
use fencepost_history::{EventType, F, Refusal, Status, Value};
use fencepost_reports::terminal::Digest;
use fencepost_reports::{Pass, row};
use fencepost_secrets::passwords::mask_json;
use fencepost_testbed::RunError;
use fencepost_testbed::record::{RunFolder, events};
use fencepost_workloads::protocol::Item;
use fencepost_workloads::stores::store::{Home, StoreAdmin};

use super::core::Ending;
use super::options::{Options, Report};
use super::setup::Setup;

/// The timeout for reading the value of one lock from the store at the end of a run.
const READ: Duration = Duration::from_secs(5);

/// Reads the final state, stops all processes, checks the run and writes the reports.
///
/// # Errors
/// If the folder cannot be checked at all.
pub(crate) async fn finish(
    mut setup: Setup,
    mut ending: Ending,
    options: &Options,
) -> Result<Report, RunError> {
    let mut warnings = Vec::new();
    if let Some(check) = ending.early.stopped_by {
        let text = format!("the run stopped early, because {check} is violated");
        warnings.push(text);
    }
    ending.recorder.record(events::phase(body::Phase::Final));
    if let Err(e) = final_state(&setup, options, &mut ending).await {
        warnings.push(e);
    }
    ending.recorder.record(events::phase(body::Phase::End));
    if let Err(e) = ending.recorder.close() {
        ending.early.failure.get_or_insert(e.to_string());
    }
    let figures = ending.figures;
    setup.file.achieved_rate = Some(figures.achieved());
    let machine_busy = setup.processor_time.lock().busy_share();
    setup.file.served = Some(figures.served(options.scenario.load.rate, machine_busy));
    setup.file.versions.extend(
        ending
            .names
            .iter()
            .enumerate()
            .map(|(n, name)| (format!("worker:{n}"), name.clone())),
    );
    setup.file.failure = ending.early.failure.clone();
    let status = match (&ending.early.failure, ending.early.interrupted) {
        (Some(_), _) => Status::Failed,
        (None, true) => Status::Interrupted,
        (None, false) => Status::Complete,
    };
    setup.close(status).await;
    let latency =
        serde_json::to_vec_pretty(&figures.to_json(options.scenario.load.rate)).unwrap_or_default();
    let mut unsaved = Vec::new();
    let written = write_whole(&setup.folder.file("latency.json"), latency);
    note(&mut unsaved, "latency.json", written);
    // The report quotes the logs.
    fencepost_systems::host::log_pipe::catch_up(&setup.folder.dir);
    let (verdict, mut pass) = judge(&setup.folder)?;
    let mut exit_code = verdict.exit_code;
    if let Some(findings) = pass.findings() {
        options.known.apply(findings);
        exit_code = findings.exit_code();
        note(
            &mut unsaved,
            FINDINGS_FILE,
            findings.write_run(&setup.folder.dir),
        );
    }
    // Injected faults cause errors, which say nothing about a violation.
    let is_explained = exit_code == exit::VIOLATED && !verdict.tried.is_empty();
    if exit_code != exit::OK
        && !is_explained
        && let Some((error, n)) = figures.most_frequent_error()
        && !verdict.reason.contains(error)
        && !Refusal::ALL.iter().any(|refusal| refusal.is(error))
    {
        warnings.push(format!("most frequent worker error ({n} times): {error}"));
    }
    let written = write_whole(&setup.folder.file("verdict.json"), verdict.to_json());
    note(&mut unsaved, "verdict.json", written);
    let said = Digest::render(&setup.folder.dir, pass);
    note(&mut unsaved, "the report", said.as_ref().map(|_| ()));
    if !unsaved.is_empty() {
        exit_code = row::first([exit_code, exit::HARNESS].into_iter());
        setup.file.failure.get_or_insert(unsaved.join("; "));
    }
    Ok(Report {
        dir: setup.folder.dir.clone(),
        digest: said.unwrap_or_default(),
        verdict,
        exit_code,
        figures,
        target_rate: options.scenario.load.rate,
        warnings,
        notes: options.notes.clone(),
        failure: setup.file.failure,
        machines: setup.file.machines,
    })
}

fn note<E: std::fmt::Display>(unsaved: &mut Vec<String>, what: &str, written: Result<(), E>) {
    if let Err(e) = written {
        unsaved.push(format!("{what} could not be saved: {e}"));
    }
}

/// Checks a run folder.
///
/// # Errors
/// If it does not hold a run.
fn judge(folder: &RunFolder) -> Result<(fencepost_checker::verdict::VerdictFile, Pass), RunError> {
    Pass::judge(&folder.dir).map_err(|e| RunError::Judge {
        dir: folder.dir.display().to_string(),
        cause: e.to_string(),
    })
}

/// Records what every register and set holds at the end, and fetches the store's log.
async fn final_state(setup: &Setup, options: &Options, ending: &mut Ending) -> Result<(), String> {
    if setup.store_kind.home == Home::Nowhere || setup.promised.has_own_store() {
        return Ok(());
    }
    let admin = setup.store_admin(READ).map_err(|e| e.to_string())?;
    let story = &options.scenario.story.lock;
    let story = (!story.is_empty()).then(|| story.as_str().into());
    let scripted = options
        .scenario
        .situation_locks()
        .into_iter()
        .map(Into::into);
    let loaded = setup.holders.locks().iter().cloned();
    for key in loaded.chain(story).chain(scripted) {
        let process = ending.next_process;
        ending.next_process += 1;
        let read = |kind, body| events::of_client(process, kind, F::Read, &key, body);
        let asked = Call {
            f: F::Read,
            last: true,
            ..Call::default()
        };
        ending
            .recorder
            .record(read(EventType::Invoke, Body::Call(asked)));
        let completion = match admin.final_state(&key).await {
            Ok(state) => {
                let set = state
                    .set
                    .iter()
                    .map(|i| Item::to_history(Some(i)))
                    .collect();
                let value = Item::to_history(state.value.as_ref());
                let set = Some(Value::List(set));
                read(EventType::Ok, Body::Values { value, set })
            }
            Err(e) => events::unknown(process, F::Read, &key, &e.to_string()),
        };
        ending.recorder.record(completion);
    }
    export_log(setup, admin.as_ref()).await
}

async fn export_log(setup: &Setup, admin: &dyn StoreAdmin) -> Result<(), String> {
    let lines = admin
        .export_log()
        .await
        .map_err(|e| format!("the store's log: {e}"))?;
    let Some(lines) = lines else { return Ok(()) };
    let path = setup.folder.file("store.jsonl");
    let written = write_whole_with(&path, |file| {
        lines
            .into_iter()
            .try_for_each(|line| writeln!(file, "{}", mask_json(&line)))
    });
    written.map_err(|e| format!("store.jsonl: {e}"))
}
