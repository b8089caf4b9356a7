//! Reports the progress of `fencepost test` on standard error.

use std::time::{Duration, Instant};

use fencepost_reports::suite::CaseResult;
use fencepost_reports::terminal::wrap;
use indicatif::ProgressBar;

/// How often the progress is printed if there is no terminal for a progress bar.
const INTERVAL: Duration = Duration::from_secs(20);

/// How many cases must have run before the remaining time is estimated.
const SAMPLE: usize = 20;

/// Formats an estimate such as `, about 40 s left`, from the rate of the cases so far.
/// That rate does not predict the last cases, which may be repeats or steps that shrink a finding.
fn time_left(elapsed: Duration, has_run: usize, running: usize, waiting: usize) -> String {
    if has_run < SAMPLE || waiting == 0 {
        return String::new();
    }
    let left = running + waiting;
    match (elapsed.as_secs_f64() * left as f64 / has_run as f64).ceil() as u64 {
        seconds @ ..120 => format!(", about {seconds} s left"),
        seconds => format!(", about {} min left", seconds.div_ceil(60)),
    }
}

/// Formats the names of the running cases, as in `; running a, b and 3 more`.
fn names(running: impl ExactSizeIterator<Item = String>) -> String {
    const NAMED: usize = 2;
    let count = running.len();
    let named = Vec::from_iter(running.take(NAMED)).join(", ");
    match count {
        0 => String::new(),
        1..=NAMED => format!("; running {named}"),
        _ => format!("; running {named} and {} more", count - NAMED),
    }
}

/// Shows the progress bar, and prints each finding once while the test runs.
pub(crate) struct Progress {
    bar: ProgressBar,
    started: Instant,
    /// When the progress was last printed as a line of text.
    printed: Instant,
    /// One case for each finding that has been printed.
    findings: Vec<CaseResult>,
}

impl Progress {
    pub(crate) fn new(bar: &ProgressBar) -> Progress {
        Progress {
            bar: bar.clone(),
            started: Instant::now(),
            printed: Instant::now(),
            findings: Vec::new(),
        }
    }

    /// Shows the progress. Of the `done` cases, `has_run` were run and the others did not apply.
    pub(crate) fn update(
        &mut self,
        done: usize,
        has_run: usize,
        running: impl ExactSizeIterator<Item = String>,
        waiting: usize,
    ) {
        let left = running.len() + waiting;
        let estimate =
            time_left(self.started.elapsed(), has_run, running.len(), waiting) + &names(running);
        self.bar.set_length((done + left) as u64);
        self.bar.set_position(done as u64);
        self.bar.set_message(format!("cases{estimate}"));
        if self.bar.is_hidden() && self.printed.elapsed() > INTERVAL {
            self.printed = Instant::now();
            eprintln!("{done} of {} cases have run{estimate}", done + left);
        }
    }

    /// Prints a failure, unless it is accepted or belongs to a finding that was already printed.
    pub(crate) fn confirmed(&mut self, result: &CaseResult) {
        if let Some(failure) = &result.failure
            && result.known.is_none()
            && !self.has_printed(result)
        {
            let lines = wrap(
                "found in ",
                &format!("{}: {}", result.id, failure.headline()),
            );
            self.bar.suspend(|| eprintln!("{}", lines.join("\n")));
            self.findings.push(result.clone());
        }
    }

    pub(crate) fn has_printed(&self, result: &CaseResult) -> bool {
        self.findings.iter().any(|known| known.explains(result))
    }

    pub(crate) fn has_finding(&self) -> bool {
        !self.findings.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_follows_from_the_rate_so_far() {
        let after = |seconds, has_run, waiting| {
            time_left(Duration::from_secs(seconds), has_run, 4, waiting)
        };
        assert_eq!(after(10, 40, 76), ", about 20 s left");
        assert_eq!(after(100, 40, 76), ", about 4 min left");
        assert_eq!(after(10, 3, 76), "");
        assert_eq!(after(100, 40, 0), "");
    }
}
