//! Withdraws the verdict of `fencepost check FILE` if a line that could not be read may change it.

use std::fmt::Display;

use fencepost_checker::{Outcome, Report, Spent};
use fencepost_history::import::{Imported, Place};
use fencepost_history::{Unread, Warning};

/// Allows for the unread lines of a history. `is_in_order` is false if its events had to be sorted.
pub(super) fn of_history(report: &mut Report, warnings: &[Warning], is_in_order: bool) {
    for warning in warnings.iter().filter(|warning| warning.unread.is_some()) {
        let is_last = is_in_order && warning.unread == Some(Unread::AtTheEnd);
        withdraw(report, warning, !is_last);
    }
}

/// Allows for the unread lines of imported files. A violation in a lock's log already allows for
/// missing lines.
pub(super) fn of_logs(report: &mut Report, logs: &Imported) {
    for (place, warning) in &logs.unread_lines {
        let may_undo_violation = !logs.is_lock_log
            && (warning.unread == Some(Unread::Anywhere)
                || !follows_violation(logs, place, report));
        let line = format!("{}: {warning}", place.input);
        withdraw(report, &line, may_undo_violation);
    }
}

/// Whether the end of this line's file comes after the events that prove the report's violation.
fn follows_violation(logs: &Imported, last_line: &Place, report: &Report) -> bool {
    let Outcome::Violated(why) = &report.outcome else {
        return false;
    };

    let events = (0..).map_while(|index| logs.evidence(index));
    let of_file = events.filter(|event| event.at.place.input == last_line.input);
    let (lines, indexes): (Vec<u64>, Vec<u64>) = of_file
        .map(|event| (event.at.place.line, event.index))
        .unzip();
    lines.is_sorted() && indexes.last() >= why.evidence.iter().max()
}

fn withdraw(report: &mut Report, line: &impl Display, may_undo_violation: bool) {
    let reason = format!(
        "{line}; it may change the verdict, so repair the file, or remove the damaged part"
    );
    if may_undo_violation && matches!(report.outcome, Outcome::Violated(_)) {
        report.withdraw_violations(Outcome::Unknown(Spent {
            reason,
            ..Spent::default()
        }));
    } else {
        report.withdraw_pass(reason);
    }
}
