//! Renders one finding of a run as lines of text, for the terminal and for `junit.xml`.

use fencepost_checker::verdict::Step;
use fencepost_history::printable;

use super::wrap::{WIDTH, wrap, wrap_column};
use crate::explain::run_findings::Account;
use crate::words::{clip, seconds};

/// How many lines of the servers' logs are shown. The page has more.
const LOG_LINES: usize = 6;

/// A known finding takes only its headline and its reason.
pub(super) fn lines(number: usize, account: &Account) -> Vec<String> {
    let headline = &account.headline;
    if let Some(reason) = &account.known {
        return [wrap("Known finding: ", &headline.what), wrap("  ", reason)].concat();
    }

    let mut lines = wrap(&format!("Finding {number}: "), &headline.what);
    lines.extend(wrap("  ", &headline.how));
    lines.extend(trace(&account.steps));
    for (label, text) in &account.facts {
        lines.extend(wrap_column(&format!("  {:<9}", format!("{label}:")), text));
    }
    lines.extend(server_logs(account));
    if let Some(remedy) = &headline.remedy {
        lines.extend(wrap("  What to do: ", remedy.text));
    }
    if let Some(command) = &account.demonstration {
        lines.push(format!("  To see it, run: {}", printable(command)));
    }
    lines
}

pub(super) fn trace(steps: &[Step]) -> Vec<String> {
    let step = |step: &Step| wrap_column(&format!("{:>10}  ", seconds(step.time)), &step.text);
    steps.iter().flat_map(step).collect()
}

/// A log line is cut instead of wrapped, so that it can be searched for.
fn server_logs(account: &Account) -> Vec<String> {
    let logs = Vec::from_iter(account.logs.iter().filter(|log| log.is_of_server()));
    let each = (LOG_LINES / logs.len().max(1)).max(1);

    let mut lines = Vec::new();
    for log in logs.into_iter().take(LOG_LINES) {
        lines.push(format!("  From the log of {}:", printable(&log.writer())));
        let quoted = log.rarest(each).map(|line| clip(line, 2 * WIDTH));
        lines.extend(quoted.map(|line| format!("    {}", printable(&line))));
    }
    lines
}
