//! Prints the result of checking a history, as text or as JSON.

use std::io::IsTerminal;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use fencepost_checker::explain::Explanation;
use fencepost_checker::{Outcome, Report, clip, exit};
use fencepost_findings::file::write_named;
use fencepost_history::import::Imported;
use fencepost_history::printable;
use fencepost_reports::picture::{self, Subject};
use fencepost_reports::terminal::wrap_column;
use fencepost_secrets::out::raw;
use serde_json::json;

pub(super) struct Answer {
    pub report: Report,
    pub warnings: Vec<String>,
    /// The number and the name of each client that the input identifies by name.
    pub names: Vec<(u64, Arc<str>)>,
    /// A description of how the logs were read. The report's notes repeat it.
    pub summary: Vec<String>,
    /// Each field of an event, paired with the name of the field in the logs that it was read
    /// from.
    pub fields: Vec<(String, String)>,
    /// Whether the events come from log lines, so that event numbers mean nothing to the user.
    pub is_lock_log: bool,
}

/// The name of the report's outcome, and its exit code.
pub(super) fn outcome(report: &Report) -> (&'static str, u8) {
    match &report.outcome {
        // A history with nothing to check must not pass.
        Outcome::Linearizable if report.is_vacuous() => ("unknown", exit::UNKNOWN),
        Outcome::Linearizable => ("linearizable", exit::OK),
        Outcome::Violated(_) => ("violated", exit::VIOLATED),
        Outcome::Unknown(_) => ("unknown", exit::UNKNOWN),
    }
}

impl Answer {
    pub(crate) fn new(report: Report, warnings: Vec<String>, names: Vec<(u64, Arc<str>)>) -> Self {
        let mut answer = Answer {
            report,
            warnings,
            names,
            summary: Vec::new(),
            fields: Vec::new(),
            is_lock_log: false,
        };
        answer.name_clients();
        answer
    }

    pub(crate) fn tell(&self, json: bool) -> ExitCode {
        let (word, code) = outcome(&self.report);
        if json {
            raw(self.object(word, code));
        } else {
            self.text(word);
        }
        ExitCode::from(code)
    }

    /// Writes the HTML page with the diagram.
    pub(crate) fn page(&self, name: &str, to: &Path) -> Result<(), String> {
        let (word, exit_code) = outcome(&self.report);
        let subject = Subject {
            name,
            report: &self.report,
            names: &self.names,
            warnings: &self.warnings,
            word,
            exit_code,
        };
        let page = picture::page(&subject).map_err(|e| e.to_string())?;
        write_named(to, page).map_err(|e| format!("cannot write {}: {e}", to.display()))
    }

    /// Replaces client numbers by client names in the report's texts.
    fn name_clients(&mut self) {
        let Report {
            outcome,
            violations,
            ..
        } = &mut self.report;
        let mut texts: Vec<&mut String> = violations.iter_mut().map(|v| &mut v.summary).collect();
        match outcome {
            Outcome::Violated(e) => {
                texts.extend(e.story.iter_mut().map(|step| &mut step.text));
                texts.extend(&mut e.cannot_follow);
                texts.push(&mut e.summary);
            }
            Outcome::Unknown(spent) => texts.push(&mut spent.reason),
            Outcome::Linearizable => {}
        }
        for text in texts {
            *text = named(text, &self.names);
        }
    }

    /// Adds to each step of a violation the line of the logs that it came from.
    pub(crate) fn add_places(&mut self, logs: &Imported) {
        if let Outcome::Violated(e) = &mut self.report.outcome {
            for step in &mut e.story {
                match logs.evidence(step.index) {
                    Some(event) if logs.is_lock_log => step.text += &format!(" at {}", event.at),
                    Some(event) => step.text += &format!(" ({})", event.at.place),
                    None => {}
                }
            }
        }
    }

    fn object(&self, word: &str, code: u8) -> serde_json::Value {
        let r = &self.report;
        let mut object = json!({
            "outcome": word, "exit_code": code, "model": r.model, "decided_by": r.decided_by,
            "operations": r.operations, "unknown": r.unknown, "keys": r.keys,
            "keys_linearizable": r.held, "keys_violated": r.violated, "keys_undecided": r.undecided,
            "violations": r.violations, "holding": r.holding, "not_judged": r.unjudged,
            "notes": r.notes, "warnings": self.warnings, "millis": r.millis,
        });
        match &r.outcome {
            Outcome::Violated(e) => object["explanation"] = json!(e),
            Outcome::Unknown(s) => object["spent"] = json!(s),
            Outcome::Linearizable => {}
        }
        object
    }

    /// Prints the first line: the verdict, what was checked, and by which algorithm.
    fn first(&self, word: &str) {
        let r = &self.report;
        let mut keys = Vec::new();
        for (n, what) in [
            (r.violated, "violated"),
            (r.held, "linearizable"),
            (r.undecided, "not decided"),
        ] {
            if r.keys > 1 && n > 0 {
                keys.push(format!("{n} {what}"));
            }
        }
        let keys = match keys.is_empty() {
            true => String::new(),
            false => format!(" ({})", keys.join(", ")),
        };
        line(&format!(
            "{word} as {}: {} ({} of unknown outcome) on {} key{}{keys}, decided by {} in {:.1} ms",
            r.model,
            counted(r.operations, "operations"),
            r.unknown,
            r.keys,
            if r.keys == 1 { "" } else { "s" },
            r.decided_by,
            r.millis
        ));
    }

    fn text(&self, word: &str) {
        self.summary.iter().for_each(|text| line(text));
        self.first(word);
        let r = &self.report;
        match &r.outcome {
            Outcome::Violated(e) => explained(e, self.is_lock_log),
            Outcome::Unknown(s) if self.is_lock_log && s.states == 0 => line(&s.reason),
            Outcome::Unknown(s) => {
                let (states, millis) = (s.states, s.millis);
                line(&format!("{} ({states} states, {millis} ms)", s.reason));
                if let Some(prefix) = s.prefix {
                    let key = key_words(s.key.as_deref());
                    line(&format!("{key}linearizable up to event #{prefix} at least"));
                }
            }
            Outcome::Linearizable => {}
        }
        for other in r.violations.iter().skip(1) {
            let (key, summary) = (key_words(other.key.as_deref()), &other.summary);
            if self.is_lock_log {
                line(&format!("{key}{summary}"));
            } else {
                line(&format!("{key}by event #{}: {summary}", other.at));
            }
        }
        if let more @ 1.. = r.violated.saturating_sub(r.violations.len() as u64) {
            line(&format!("and {more} more keys are violated"));
        }
        if !r.holding.is_empty() {
            let more = r.held - r.holding.len() as u64;
            let more = match more {
                0 => String::new(),
                n => format!(" and {n} more"),
            };
            let names: Vec<String> = r.holding.iter().map(|k| clip(k)).collect();
            line(&format!("linearizable: {}{more}", names.join(", ")));
        }
        for u in &r.unjudged {
            line(&format!("not checked: {}", counted(u.count, &u.what)));
        }
        let notes = r.notes.iter().filter(|note| !self.summary.contains(note));
        for note in notes.chain(&self.warnings) {
            line(&format!("note: {note}"));
        }
    }
}

/// Replaces `process N` by the client's name. The names are sorted by number.
pub(super) fn named(text: &str, names: &[(u64, Arc<str>)]) -> String {
    let mut parts = text.split("process ");
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let rest = part.trim_start_matches(|c: char| c.is_ascii_digit());
        let number = part[..part.len() - rest.len()].parse::<u64>().ok();
        match number.and_then(|n| names.binary_search_by_key(&n, |name| name.0).ok()) {
            Some(at) => out.extend([&*names[at].1, rest]),
            None => out.extend(["process ", part]),
        }
    }
    out
}

/// A count and what was counted, such as "1 operation" or "2 operations".
pub(super) fn counted(count: u64, what: &str) -> String {
    let (noun, rest) = what.split_at(what.find(' ').unwrap_or(what.len()));
    let noun = match (count, noun) {
        (1, "operations") => "operation",
        (1, "fields") => "field",
        _ => noun,
    };
    format!("{count} {noun}{rest}")
}

pub(super) fn key_words(key: Option<&str>) -> String {
    key.map(|k| format!("key {}: ", clip(k)))
        .unwrap_or_default()
}

fn explained(e: &Explanation, is_lock_log: bool) {
    line(&format!("{}{}", key_words(e.key.as_deref()), e.summary));
    if let (Some(prefix), Some(op), false) = (e.prefix, &e.cannot_follow, is_lock_log) {
        line(&format!(
            "  linearizable before event #{prefix}, which cannot follow: {op}"
        ));
    }
    if let Some(from) = e.from {
        let states: Vec<String> = e.start.iter().map(ToString::to_string).collect();
        line(&format!(
            "  after #{from} the state is {}",
            states.join(" or ")
        ));
    }
    for step in &e.story {
        line(&format!("  #{:<7} {}", step.index, step.text));
    }
}

/// Prints `text` as one line, even if a name from the history contains a newline. On a terminal it
/// is wrapped between words.
fn line(text: &str) {
    if !std::io::stdout().is_terminal() {
        return println!("{}", printable(text));
    }
    let words = text.trim_start_matches(' ');
    let indent = &text[..text.len() - words.len()];
    println!("{}", wrap_column(indent, words).join("\n"));
}
