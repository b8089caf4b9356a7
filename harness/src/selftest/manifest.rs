//! The types of `workloads/track_record/bugs.toml`, which lists every known bug once.

use std::collections::BTreeMap;

use fencepost_systems::refusal::{self, Refusal};
use serde::Deserialize;

const TEXT: &str = include_str!("../../embedded/track_record/bugs.toml");

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Manifest {
    #[serde(rename = "part")]
    pub parts: Vec<Part>,
    /// The Python modules that a client needs, by the name of its file.
    pub imports: BTreeMap<String, Vec<String>>,
    #[serde(rename = "edit")]
    pub edits: Vec<Edit>,
    #[serde(rename = "entry")]
    pub entries: Vec<Entry>,
}

/// One way to run locks, such as `fencepost test --fail-fast`. Each part has its own figures.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Part {
    pub name: String,
    /// The subcommand. If it is empty, each case begins with its own.
    #[serde(default)]
    pub command: String,
    /// The options that are added to those of each case.
    #[serde(default)]
    pub options: String,
    /// What the figures call the commands that must pass, in the plural.
    pub correct: String,
    /// The capabilities that the command needs, as `fencepost doctor` names them.
    #[serde(default)]
    pub needs: Vec<String>,
    /// Whether the command finds bugs by chance, so that a miss only lowers the figure.
    #[serde(default)]
    pub may_miss: bool,
}

/// A copy of a built-in scenario, in which a replaced text is the bug.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Edit {
    pub scenario: String,
    pub replace: String,
    pub with: String,
}

/// One bug, or correct behaviour that must not be reported.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Entry {
    pub name: String,
    /// Further names, which `--only` accepts.
    #[serde(default)]
    pub ids: Vec<String>,
    pub about: String,
    #[serde(rename = "case")]
    pub cases: Vec<Case>,
}

/// One lock that has the entry's bug, and how the bug must show.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Case {
    /// The name of the client, service or scenario. It is unique within a part.
    pub lock: String,
    /// The parts that run this case.
    pub parts: Vec<String>,
    /// The arguments that select the lock with the bug.
    pub buggy: Option<String>,
    /// The arguments that select a lock which must pass.
    pub correct: Option<String>,
    /// The command must fail with one of these. Each is a symptom, as in a file of known findings,
    /// or a check.
    pub symptoms: Vec<String>,
    /// Checks that the bug must all violate, even if its scenario expects that.
    pub flagged: Vec<String>,
    /// Checks that the bug must not violate.
    pub never: Vec<String>,
    /// If this is present, a finding may suggest only one of these fixes, or none.
    pub fixes: Option<Vec<String>>,
    /// Whether a miss only lowers the figure, and does not fail the self-test.
    pub may_miss: bool,
    /// The releases of Python packages that the buggy lock needs, such as `redis==2.10.6`.
    pub packages: Vec<String>,
    /// The same, for the correct lock.
    pub correct_packages: Vec<String>,
    /// The flaw of raftlock that the buggy run switches on.
    pub flaw: Option<String>,
}

impl Manifest {
    /// Parses the embedded manifest.
    ///
    /// # Errors
    /// If it is invalid, which the tests rule out.
    pub(crate) fn embedded() -> Result<Manifest, Refusal> {
        refusal::read("workloads/track_record/bugs.toml", TEXT)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::collections::BTreeSet;
    use std::sync::LazyLock;

    use fencepost_checker::checks::{self, result_names};
    use fencepost_findings::Kind;
    use fencepost_systems::scenario::builtins;

    use super::*;

    pub(in crate::selftest) static MANIFEST: LazyLock<Manifest> =
        LazyLock::new(|| Manifest::embedded().unwrap_or_else(|e| panic!("{e}")));

    fn cases() -> impl Iterator<Item = &'static Case> {
        MANIFEST.entries.iter().flat_map(|entry| &entry.cases)
    }

    fn is_check(name: &str) -> bool {
        result_names().any(|check| check == name)
    }

    #[test]
    fn names_are_unique() {
        let mut entries = BTreeSet::new();
        for entry in &MANIFEST.entries {
            assert!(entries.insert(&entry.name), "{}", entry.name);
        }

        let mut locks = BTreeSet::new();
        for case in cases() {
            assert!(!case.lock.is_empty() && !case.parts.is_empty(), "{case:?}");
            for part in &case.parts {
                assert!(MANIFEST.parts.iter().any(|p| p.name == *part), "{case:?}");
                assert!(locks.insert((part, &case.lock)), "{case:?}");
            }
        }
    }

    #[test]
    fn every_bug_has_a_known_symptom() {
        for case in cases() {
            let has_symptom = !case.symptoms.is_empty() || !case.flagged.is_empty();
            assert_eq!(case.buggy.is_some(), has_symptom, "{case:?}");
            assert!(case.buggy.is_some() || case.correct.is_some(), "{case:?}");

            for name in &case.symptoms {
                let is_symptom = Kind::symptom_names().contains(&name.as_str());
                assert!(is_symptom || is_check(name), "{}: {name}", case.lock);
            }
            for name in case.flagged.iter().chain(&case.never) {
                assert!(is_check(name), "{}: {name}", case.lock);
            }
        }
    }

    /// If a check stopped reporting violations, some case would fail.
    #[test]
    fn every_check_has_a_bug() {
        for check in
            result_names().filter(|c| ![checks::COVERAGE, checks::DOUBLE_HOLDER].contains(c))
        {
            let is_required = cases().any(|case| case.flagged.iter().any(|name| name == check));
            assert!(is_required, "no bug must violate {check}");
        }
    }

    /// The scenario `overhead` is a benchmark, and is about no bug.
    #[test]
    fn every_scenario_has_a_bug() {
        for (name, _) in builtins() {
            let is_listed = cases().any(|case| case.lock == name);
            assert!(is_listed || name == "overhead", "{name} has no case");
        }
    }
}
