//! Runs a case once, and saves its folder.

use std::path::Path;

use fencepost_findings::app::APP;
use fencepost_findings::file::write_whole;
use fencepost_findings::{CaseResult, json};
use fencepost_reports::suite::TRACE_FILE;
use fencepost_secrets::passwords::{mask_json_lines, masked};
use fencepost_testbed::record::LogLimiter;

use crate::app::cases::plan::Plan;
use crate::app::cases::recording::RECORDING_FILE;
use crate::app::cases::reference::Reference;
use crate::app::driver::{Halt, Played, World, play};
use crate::engine::{folder, salvage};
use crate::options::Options;

/// The result of a case that has not run.
pub(super) fn planned(options: &Options, plan: &Plan) -> CaseResult {
    let mut result = CaseResult::new(&plan.id(), plan.describe(), APP);
    result.repeat = options.command(&[plan.id()]);
    result.request = plan.point().map(|point| point.command.clone());
    result
}

/// Gives `planned` a folder under `test`. Returns what was saved there, which has its secrets
/// masked, so that a verdict is the same now as later.
pub(super) async fn run(
    world: &mut World,
    reference: &Reference,
    plan: &Plan,
    planned: &mut CaseResult,
    test: &Path,
) -> Result<Played, Halt> {
    let dir = folder::assign(test, planned);
    std::fs::create_dir_all(&dir)?;

    let logs = LogLimiter::start(dir.join("logs"));
    let played = play(world, reference, plan, &dir.join("logs")).await;
    logs.stop().await;
    let Played {
        recording,
        trace,
        evidence,
    } = played?;
    let (recording, evidence) = (masked(recording), masked(evidence));

    let mut lines = Vec::new();
    for line in &trace {
        serde_json::to_writer(&mut lines, line).map_err(std::io::Error::from)?;
        lines.push(b'\n');
    }
    mask_json_lines(&mut lines);
    write_whole(&dir.join(TRACE_FILE), lines)?;
    json::write(&dir.join(RECORDING_FILE), &recording).map_err(std::io::Error::other)?;
    evidence.write(&dir)?;

    // Only a complete folder shows anything, so this file comes last.
    salvage::begin_attempt(&dir, planned)?;
    Ok(Played {
        recording,
        trace,
        evidence,
    })
}
