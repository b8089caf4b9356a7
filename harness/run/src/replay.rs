//! Reads the schedule that `--replay` names.

use std::fmt::Display;
use std::path::Path;

use fencepost_history::saved;
use fencepost_nemesis::schedule::{Scheduler, read_lines};
use fencepost_testbed::RunError;

pub(crate) fn read_schedule(path: &Path) -> Result<Scheduler, RunError> {
    let unfit = |e: &dyn Display| {
        RunError::Wrong(format!(
            "{}: {e}; --replay needs the schedule.jsonl of a run",
            path.display()
        ))
    };
    let bytes = saved::read(path).map_err(|e| unfit(&e))?;
    let text = str::from_utf8(&bytes).map_err(|e| unfit(&e))?;
    let lines = read_lines(text).map_err(|e| unfit(&e))?;
    Scheduler::replay(&lines).map_err(|e| unfit(&e))
}
