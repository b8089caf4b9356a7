//! Reads the file of known findings, which lists the violations and gaps that a team has accepted.
//! An entry that could never match a failure, such as one with a misspelt symptom, is an error.
//!
//! A gap is something that a test did not cover, and its entry has the symptom `not-reached`. An
//! entry selects failures by their symptom, and by case names, triggers (conditions such as
//! `expired-lease`) or server faults.

use std::path::Path;

use fencepost_checker::checks::result_names;
use fencepost_findings::known::{Entry, KnownFindings, NOT_REACHED};
use fencepost_findings::{Kind, RUN, STORE};
use fencepost_systems::{refusal, system};

use crate::client::cases::plan;
use crate::engine::gaps::{REMAINING, SEARCH};
use crate::lock::{List, NO_SYSTEM, Operation};
use crate::selection::is_pattern;
use crate::servers::cases::ServerStep;

/// Reads and validates the file at `path`.
///
/// # Errors
/// A message with the place in the file.
pub fn read(path: &Path) -> Result<KnownFindings, String> {
    let name = path.display().to_string();
    let text = refusal::load(path).map_err(|e| {
        format!("cannot read {name}: {e}; `fencepost accept` writes a file of known findings")
    })?;
    let mut known = parse(&name, &text)?;
    known.file = Some(name);
    Ok(known)
}

/// Reads the file that `--known` names, if it was given.
///
/// # Errors
/// As [`read`].
pub fn of_options(path: Option<&Path>, is_strict: bool) -> Result<KnownFindings, String> {
    let known = path.map_or(Ok(KnownFindings::default()), read)?;
    Ok(KnownFindings { is_strict, ..known })
}

/// Parses and validates `text`, the contents of the file `name`. It also collects the names of the
/// systems that the entries mention and that are not built in.
///
/// # Errors
/// As [`read`].
pub fn parse(name: &str, text: &str) -> Result<KnownFindings, String> {
    let mut known: KnownFindings = refusal::read(name, text).map_err(|e| e.to_string())?;
    for (number, entry) in (1..).zip(&known.entries) {
        if let Some(mistake) = mistake(entry) {
            return Err(format!("{name}: finding {number} {mistake}"));
        }
    }

    let systems = system::all();
    let is_built_in =
        |name: &String| name == NO_SYSTEM || systems.iter().any(|(own, _)| own == name);
    let named = known.entries.iter().filter_map(|e| e.system.clone());
    known.other_systems = named.filter(|name| !is_built_in(name)).collect();
    Ok(known)
}

/// Describes what is wrong with the entry, if it could never match a failure.
fn mistake(entry: &Entry) -> Option<String> {
    let mut symptoms = Kind::symptom_names().into_iter().chain(result_names());
    if entry.symptom != NOT_REACHED && !symptoms.any(|name| name == entry.symptom) {
        let names = Kind::symptom_names().join(", ");
        return Some(format!(
            "has the unknown symptom {:?}; use {names}, {NOT_REACHED} or the name of a check",
            entry.symptom
        ));
    }
    if entry.cause.is_some() && entry.symptom != NOT_REACHED {
        return Some(format!(
            "has a `cause`, which only the symptom {NOT_REACHED} takes"
        ));
    }

    let is_method =
        |name: &str| name == STORE || Operation::of(name).is_some_and(|op| op.method() == name);
    if let Some(name) = entry.operation.as_deref().filter(|name| !is_method(name)) {
        return Some(format!(
            "has the unknown operation {name:?}; use acquire, renew, release or store"
        ));
    }

    if let Some(id) = entry.cases.iter().find(|id| !can_name_case(id)) {
        return Some(format!(
            "lists {id:?}, which matches no case; `fencepost test --list-cases` prints their names"
        ));
    }

    (entry.cases.is_empty() && entry.triggers.is_empty() && entry.fault.is_none())
        .then(|| "lists no trigger and no case; use cases = [\"*\"] for all".into())
}

/// Whether `id` is a valid pattern that could match a case, such as `release/N/outage`.
fn can_name_case(id: &str) -> bool {
    // Any word is allowed below these two prefixes. The cases under server/ are named after
    // scenarios, and the gaps of a run after its parts.
    glob::Pattern::new(id).is_ok()
        && (id.starts_with("server/")
            || id.starts_with("run/")
            || id.split(['/', '+']).all(is_case_word))
}

/// Whether `word` can be one part of a case's name. It may be a fixed word, the number of a request
/// or `N` for any number, a pattern, the name of a generated case, or a step of a server case.
fn is_case_word(word: &str) -> bool {
    ["N", RUN, SEARCH, REMAINING, "shared", "semaphore"]
        .into_iter()
        .chain(plan::words())
        .chain(crate::app::cases::plan::words())
        .any(|own| own == word)
        || word.parse::<u32>().is_ok()
        || is_pattern(word)
        || word.parse::<List>().is_ok()
        || word.parse::<ServerStep>().is_ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const FILE: &str =
        "[[finding]]\nsymptom = 'two-holders'\nsystem = 'redis'\ncases = ['release/N/outage']";

    #[test]
    fn a_wrong_file_is_refused_with_its_place() {
        let refused = |text: String| parse("k.toml", &text).err().unwrap();
        assert!(refused(FILE.replace("system", "sytem")).starts_with("k.toml:3:"));
        for (right, wrong) in [
            ("release/N/outage", "["),
            ("outage", "outtage"),
            ("release/N/outage", "nope/*"),
            ("two-holders", "two-holder"),
        ] {
            let error = refused(FILE.replace(right, wrong));
            assert!(
                error.contains("finding 1") && error.contains(wrong),
                "{error}"
            );
        }
    }

    #[test]
    fn an_unknown_fault_is_refused_with_its_place() {
        let error = parse("k.toml", &format!("{FILE}\nfault = 'pause+kil'")).unwrap_err();

        assert!(error.starts_with("k.toml:5:"), "{error}");
        assert!(error.contains("unknown fault \"kil\"; use "), "{error}");
    }

    #[test]
    fn every_case_can_be_listed() {
        use fencepost_history::Mode;
        let cases = plan::first_cases(&[Mode::Exclusive, Mode::Shared, Mode::Semaphore], true);
        let ids: Vec<String> = cases.iter().map(|case| case.id()).collect();
        let file = FILE.replace("['release/N/outage']", &format!("{ids:?}"));
        assert_eq!(parse("k.toml", &file).err(), None);
    }
}
