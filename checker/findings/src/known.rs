//! Matches violations and gaps against known findings: those that a team has accepted in a file, so
//! that they do not fail a test or a run. It also builds the entries that `fencepost accept` writes
//! to that file.
//!
//! `accept` records a baseline: a failure's fingerprint, and the cases in which it was seen. An
//! entry without those accepts a whole class of failures.

use std::collections::BTreeSet;

use fencepost_checker::checks;
use fencepost_history::FaultName;
use glob::Pattern;
use serde::{Deserialize, Serialize};

use crate::evidence::{GapCause, Trigger};
use crate::failure::{ALL_FAULTS, Failure, SERVICE};
use crate::faults::FaultNames;
use crate::incident::Incident;
use crate::kind::Kind;
use crate::results::{CaseResult, CaseStatus, Known, RUN, Results};
use crate::same_bug::Key;
use crate::upgrade;

/// The symptom with which an entry accepts cases that the lock never reaches.
pub const NOT_REACHED: &str = CaseStatus::NotReached.name();

/// The name of the server case without steps.
pub const NO_FAULT_CASE: &str = "no-fault";

/// The cases in which clients race, so that the order of events varies.
pub const RACES: [&str; 6] = [
    "cancel-at-handoff",
    "contention",
    "dead-holder-race",
    "dead-holder-waiters",
    "expired-waiter",
    "timeout-at-handoff",
];

/// The kinds of fault that leave a holder without responses.
const SILENCES: [FaultName; 6] = [
    FaultName::ClientPartition,
    FaultName::ClientPackets,
    FaultName::Partition,
    FaultName::Pause,
    FaultName::Kill,
    FaultName::Packets,
];

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct KnownFindings {
    #[serde(default, rename = "finding")]
    pub entries: Vec<Entry>,
    /// Whether an entry that no longer matches any failure makes the test fail.
    #[serde(skip)]
    pub is_strict: bool,
    /// The path of the file, as it was given.
    #[serde(skip)]
    pub file: Option<String>,
    /// The systems in the entries that are not built in. They are not an error, because one file
    /// may serve the tests of several system files.
    #[serde(skip)]
    pub other_systems: BTreeSet<String>,
}

#[derive(Clone, Debug, Deserialize, Serialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Entry {
    /// `two-holders`, `stays-taken`, `refused`, `lost`, `late-timeout`, `early-timeout`,
    /// `missed-wakeup`, `hang`, `not-owner`, `token-order`, `unfair`, `crash`, `stale-response`,
    /// `stray-requests`, `no-recovery`, `wrong-outcome`, `failed-in-race`, or the name of a check.
    /// `fencepost explain two-holders` describes a symptom.
    pub symptom: String,
    /// `acquire`, `renew` or `release`. Without this key, the entry covers all three operations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
    /// The triggers that are accepted. If a plain acquire, renewal or release fails without any
    /// fault, `accept` lists all triggers, because that bug can appear in every case.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub triggers: BTreeSet<Trigger>,
    /// For a run or a server case, the kinds of fault that provoke the finding, joined by `+`.
    /// Such an entry has `fault` instead of `triggers`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "crate::upgrade::fault_names::deserialize")]
    pub fault: Option<FaultNames>,
    /// The system to which the entry applies. Without this key, the entry applies to all systems.
    pub system: Option<String>,
    /// The names or patterns of the cases in which the symptom is accepted, instead of `triggers`.
    /// `N` stands for any request number, as in `release/N/delay-past-lease`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cases: Vec<String>,
    /// A detail that distinguishes bugs with the same symptom. A failure with a different
    /// fingerprint is a new finding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    fingerprint: Option<String>,
    /// The cases that failed when the entry was written.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub seen_in: BTreeSet<String>,
    /// The cause of an accepted gap, unless its cases ran and were not reached.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<GapCause>,
    /// Your explanation, which the reports show.
    #[serde(default)]
    reason: String,
    /// A link, for example to an issue, which the reports show.
    #[serde(default)]
    link: String,
}

/// What a file of known findings says about one violation or gap.
#[derive(Clone, Debug, PartialEq)]
pub enum Cover {
    Accepted(Known),
    /// An entry has this failure, but from other cases. If the case fails again alone, then
    /// something has changed. Otherwise the known bug struck by chance.
    UnlessItRecurs(Known),
    New,
}

impl Entry {
    /// Builds the entries that accept `cases`, which share one finding or were all not reached.
    pub fn accepting(system: &str, cases: &[&CaseResult]) -> Vec<Entry> {
        let mut entries: Vec<Entry> = Vec::new();
        for case in cases {
            let new = Entry::of(system, case);
            let is_alike = |entry: &&mut Entry| {
                let is_same_kind = entry.cases.is_empty() == new.cases.is_empty();
                is_same_kind && entry.fingerprint == new.fingerprint && entry.has_key_of(case)
            };
            match entries.iter_mut().find(is_alike) {
                Some(entry) => {
                    entry.triggers.extend(new.triggers);
                    entry.seen_in.extend(new.seen_in);
                    entry.cases.extend(new.cases);
                    entry.cases.sort_unstable();
                    entry.cases.dedup();
                }
                None => entries.push(new),
            }
        }
        entries
    }

    fn of(system: &str, case: &CaseResult) -> Entry {
        let failure = case.failure.as_ref();
        let mut entry = Entry {
            symptom: failure
                .map_or(NOT_REACHED, |failure| failure.key_kind().name())
                .into(),
            operation: None,
            triggers: BTreeSet::new(),
            fault: failure.and_then(needed_faults),
            fingerprint: failure.and_then(|failure| failure.fingerprint.clone()),
            seen_in: BTreeSet::new(),
            cause: case.gap().filter(|cause| *cause != GapCause::NotReached),
            system: Some(system.into()),
            cases: Vec::new(),
            reason: String::new(),
            link: String::new(),
        };
        // After a fault on the servers, any request can look stale, so that tells no bugs apart.
        let faults = entry.fault.as_deref().unwrap_or_default();
        let is_after_servers = faults.iter().any(|fault| !fault.is_on_client());
        if failure.is_some_and(|failure| failure.incident_of_run().is_some() && !failure.is_crash())
            && is_after_servers
        {
            entry.fingerprint = None;
        }

        match failure.and_then(|failure| failure.trigger) {
            // Every case contains the undisturbed operations, so their bug shows in any of them.
            Some(_) if case.id == case.method => entry.triggers.extend(Trigger::ALL),
            Some(trigger) => {
                entry.triggers.insert(trigger);
                entry.operation = failure.and_then(|f| f.key().method()).map(Into::into);
            }
            None if entry.fault.is_some() => {}
            None => entry.cases.push(case.stable_id()),
        }
        if entry.cases.is_empty() {
            entry.seen_in.insert(baseline_name(case));
        }
        entry
    }

    /// Whether the failure was seen in this case, or in a server case whose steps this one has too.
    fn was_seen_in(&self, case: &CaseResult) -> bool {
        let mut names = self.seen_in.iter();
        names.any(|name| *name == baseline_name(case) || has_steps_of(case, name))
    }

    fn cover(&self, case: &CaseResult) -> Cover {
        let is_wide = self.seen_in.is_empty() || case.is_searched;
        let is_listed = self.lists(case);
        let mut known = Known::default();
        (known.reason, known.link) = (self.reason.clone(), self.link.clone());
        if !self.has_key_of(case) {
            return Cover::New;
        }
        // The test that was accepted skipped such a case, because it would repeat the failure.
        if case.includes.iter().any(|name| self.seen_in.contains(name)) {
            return Cover::Accepted(known);
        }
        if is_listed && (is_wide || self.was_seen_in(case)) {
            return Cover::Accepted(known);
        }
        known.by_chance = !is_wide || case.list_length.is_none();
        if !is_listed && !self.covers_unlisted(case) {
            Cover::New
        } else if is_wide || RACES.contains(&&*case.id) {
            Cover::Accepted(known)
        } else {
            Cover::UnlessItRecurs(known)
        }
    }

    fn kind(&self) -> Kind<'_> {
        Kind::named(&self.symptom)
    }

    fn is_for(&self, system: &str) -> bool {
        self.system.as_ref().is_none_or(|own| own == system)
    }

    /// Whether the entry's `cases` and `triggers` cover this case. The caller must compare the
    /// symptom and the operation with `has_key_of`.
    fn lists(&self, case: &CaseResult) -> bool {
        let stable = case.stable_id();
        let is_named = |word: &String| {
            Pattern::new(word).is_ok_and(|word| word.matches(&stable) || word.matches(&case.id))
        };
        let trigger = case.failure.as_ref().and_then(|failure| failure.trigger);
        let has_trigger = trigger.is_none_or(|trigger| self.triggers.contains(&trigger));
        (self.cases.is_empty() || self.cases.iter().any(is_named))
            && (self.triggers.is_empty() || has_trigger)
    }

    fn has_key_of(&self, case: &CaseResult) -> bool {
        let Some(failure) = &case.failure else {
            let cause = self.cause.unwrap_or(GapCause::NotReached);
            return self.symptom == NOT_REACHED && case.gap() == Some(cause);
        };
        if let Some(incident) = failure.incident_of_run() {
            return self.has_key_in_run(failure, incident);
        }
        // A failure can lack its fingerprint, for example if a worker gave no stack.
        let fingerprints = self.fingerprint.as_ref().zip(failure.fingerprint.as_ref());
        if fingerprints
            .is_some_and(|(accepted, seen)| !upgrade::is_same_fingerprint(accepted, seen))
        {
            return false;
        }
        match (&self.fault, &failure.fault) {
            // The bug also fails a case that goes on to further faults.
            (Some(needed), Some(had)) => {
                let struck = failure.case_faults();
                let has_faults = if needed.is_empty() {
                    struck.is_empty() || !self.seen_in.is_empty()
                } else {
                    needed.iter().all(|kind| struck.contains(kind))
                };
                return has_faults && Key::after(self.kind(), had) == failure.key();
            }
            // That run has every kind of fault, so it can show any bug of a server case.
            (Some(_), None) if case.id == ALL_FAULTS => {
                return Key::of(self.kind(), &failure.method) == failure.key();
            }
            (None, None) => {}
            _ => return false,
        }
        let operation = self.operation.as_deref().unwrap_or(&failure.method);
        if self.triggers.is_empty() {
            let has_symptom = self.kind() == failure.kind() || self.symptom == failure.check;
            return has_symptom && operation == failure.method;
        }
        // Only after a release does a stale claim have the key of two holders.
        if self.operation.is_none() && self.kind() == Kind::StaleClaim {
            return failure.key_kind() == Kind::StaleClaim;
        }
        Key::of(self.kind(), operation) == failure.key()
    }

    /// An entry covers its symptom in a run only where its fault could have caused it.
    fn has_key_in_run(&self, failure: &Failure, incident: &Incident) -> bool {
        let has_fingerprint = self.fingerprint.is_none() || self.fingerprint == failure.fingerprint;
        if !has_fingerprint || !self.triggers.is_empty() || self.operation.is_some() {
            return false;
        }

        let has_symptom =
            Key::of(self.kind(), RUN).kind == failure.key().kind || self.symptom == failure.check;
        match self.fault.as_deref() {
            None => has_symptom || self.kind() == failure.kind(),
            Some([]) => has_symptom && (incident.suspects.is_empty() || !self.seen_in.is_empty()),
            // A holder cannot tell a partition of its own from servers that do not respond.
            Some([FaultName::ClientPartition]) if failure.check == checks::DOUBLE_HOLDER_CLIENT => {
                has_symptom && SILENCES.iter().any(|kind| incident.suspects_kind(*kind))
            }
            Some(kinds) => has_symptom && kinds.iter().all(|kind| incident.suspects_kind(*kind)),
        }
    }

    /// Whether `results` would have shown the entry's bug.
    fn is_tested_by(&self, results: &Results) -> bool {
        let is_of_run = self.seen_in.contains(RUN);
        let is_of_this_kind = match (&results.run, self.fault.as_deref()) {
            _ if self.symptom == NOT_REACHED => true,
            (Some(_), None) => self.triggers.is_empty() && self.operation.is_none(),
            (Some(_), Some([])) => is_of_run,
            (Some(run), Some(kinds)) => {
                is_of_run && kinds.iter().all(|kind| run.faults.contains(kind))
            }
            (None, fault) => !is_of_run && fault.is_some() == results.servers.is_some(),
        };

        // Only a case that passed, or that failed differently, is evidence against an entry.
        let has_run =
            |case: &CaseResult| matches!(case.status, CaseStatus::Passed | CaseStatus::Failed);
        let has_missed_situation = (results.gaps()).any(|gap| gap.id.starts_with("run/situation/"));
        is_of_this_kind
            && !has_missed_situation
            && results.is_whole()
            && self.listed_cases(results).any(has_run)
    }

    fn listed_cases<'a>(&self, results: &'a Results) -> impl Iterator<Item = &'a CaseResult> {
        let cases = results.cases.iter().flat_map(CaseResult::with_further);
        cases.filter(|case| self.is_for(&results.lock.name) && self.lists(case))
    }

    /// Whether the entry covers a failure that it does not list. Timing can supply an accepted
    /// trigger by chance, and an entry that lists cases also covers the generated ones.
    fn covers_unlisted(&self, case: &CaseResult) -> bool {
        let Some(failure) = &case.failure else {
            return false;
        };
        let chance = upgrade::chance(failure, RACES.contains(&&*case.id));
        match self.triggers.first() {
            Some(most_serious) => Some(*most_serious) <= chance,
            None => chance.is_some() || case.list_length.is_some(),
        }
    }

    /// A sentence that says which later failures or gaps the entry accepts.
    pub fn coverage(&self) -> String {
        let system = self.system.as_deref().unwrap_or("any system");
        if self.symptom == NOT_REACHED {
            let cases = self.cases.join(", ");
            return format!("the gap in {cases} on {system}, but no violation.");
        }

        let mut text = format!("`{}` on {system}", self.symptom);
        if let Some(operation) = &self.operation {
            text += &format!(", caused by {operation}()");
        }
        match &self.fault {
            None => {}
            Some(kinds) if kinds.is_empty() => text += ", with or without a fault",
            Some(kinds) if !self.seen_in.contains(RUN) => {
                text += &format!(", after {}", kinds.joined(" and "));
            }
            Some(kinds) if kinds.len() > 1 => {
                text += &format!(
                    ", only if {} are all among its suspects, because the history does not show which of them caused it",
                    kinds.joined(" and ")
                );
            }
            Some(kind) => text += &format!(", if a {kind} fault is among its suspects"),
        }
        if !self.triggers.is_empty() {
            let triggers = Vec::from_iter(self.triggers.iter().map(Trigger::to_string));
            text += &format!(", with the trigger {}", triggers.join(" or "));
        }
        if !self.cases.is_empty() {
            text += &format!(", in {}", self.cases.join(", "));
        }
        if let Some(fingerprint) = &self.fingerprint {
            text += &format!(", with the fingerprint {fingerprint:?}");
        }
        text + "."
    }

    fn describe(&self) -> String {
        let mut text = self.symptom.clone();
        if let Some(method) = &self.operation {
            text += &format!(" of {method}()");
        }
        match &self.fault {
            Some(kinds) if kinds.is_empty() => text += " without a fault",
            Some(kinds) => text += &format!(" after {}", kinds.joined(" and ")),
            None => {}
        }

        let triggers = self.triggers.iter().map(Trigger::to_string);
        let scope = Vec::from_iter(triggers.chain(self.cases.clone()));
        if !scope.is_empty() {
            text += &format!(" in {}", scope.join(", "));
        }
        text
    }
}

/// The `fault` of an entry for a server case's failure.
fn needed_faults(failure: &Failure) -> Option<FaultNames> {
    failure.fault.as_ref()?;
    Some(failure.case_faults().into())
}

/// The name under which `seen_in` lists a case. Any server case can show what needs no fault.
fn baseline_name(case: &CaseResult) -> String {
    match case.failure.as_ref().and_then(needed_faults).as_deref() {
        Some([]) if case.id != RUN => NO_FAULT_CASE.into(),
        _ => case.stable_id(),
    }
}

/// Whether `case` is a server case that has every step of the one named `smaller`, in the same
/// order.
fn has_steps_of(case: &CaseResult, smaller: &str) -> bool {
    let mut steps = case.id.split('+');
    let mut wanted = smaller.split('+').filter(|step| *step != NO_FAULT_CASE);
    case.method == SERVICE && wanted.all(|wanted| steps.any(|step| step == wanted))
}

impl KnownFindings {
    /// The entries that accept `cases`, with the reason and link of any entry that has their
    /// failure.
    pub fn entries_for(&self, system: &str, cases: &[&CaseResult]) -> Vec<Entry> {
        let mut entries = Entry::accepting(system, cases);
        for entry in &mut entries {
            let own = cases.iter().find(|case| entry.has_key_of(case));
            if let Some(Cover::Accepted(known) | Cover::UnlessItRecurs(known)) =
                own.map(|case| self.cover(system, case))
            {
                (entry.reason, entry.link) = (known.reason, known.link);
            }
        }
        entries
    }

    /// The positions of the entries that accept a failure of these tests, and have no baseline.
    pub fn wide_entries_for(&self, tests: &[Results]) -> Vec<usize> {
        let is_used = |entry: &Entry| {
            let own = tests.iter().filter(|test| entry.is_for(&test.lock.name));
            let mut failed = own.flat_map(Results::findings).flatten();
            failed.any(|case| entry.cover(case) != Cover::New)
        };
        let entries = self.entries.iter().enumerate();
        let wide = entries.filter(|(_, entry)| entry.seen_in.is_empty() && is_used(entry));
        wide.map(|(position, _)| position).collect()
    }

    /// The findings of a test or a run, as `accept` would write them.
    pub fn of_test(results: &Results) -> KnownFindings {
        let accepting = |cases: Vec<&CaseResult>| Entry::accepting(&results.lock.name, &cases);
        KnownFindings {
            entries: results.findings().into_iter().flat_map(accepting).collect(),
            ..KnownFindings::default()
        }
    }

    /// The reason and link of the entry that accepts `case`, or `None` if no entry does.
    pub fn of(&self, system: &str, case: &CaseResult) -> Option<Known> {
        match self.cover(system, case) {
            Cover::Accepted(known) => Some(known),
            Cover::UnlessItRecurs(_) | Cover::New => None,
        }
    }

    /// The best that any entry says about `case`.
    pub fn cover(&self, system: &str, case: &CaseResult) -> Cover {
        let entries = self.entries.iter().filter(|entry| entry.is_for(system));
        let doubt = |cover: &Cover| match cover {
            Cover::Accepted(known) => u8::from(known.by_chance),
            Cover::UnlessItRecurs(_) => 2,
            Cover::New => 3,
        };
        let best = entries.map(|entry| entry.cover(case)).min_by_key(doubt);
        best.unwrap_or(Cover::New)
    }

    /// Marks the known failures of a finished test or run, and lists the entries that no longer
    /// occur.
    pub fn apply(&self, results: &mut Results) {
        let system = &results.lock.name;
        for case in results.cases.iter_mut().filter(|case| case.known.is_none()) {
            case.known = self.of(system, case);
            for further in case
                .further
                .iter_mut()
                .filter(|further| further.known.is_none())
            {
                further.known = self.of(system, further);
            }
            case.put_new_failure_first();
        }

        results.stale_known = self.stale_in(&[results], &[]);
        results.strict_known = self.is_strict;
        let others = self.other_systems.iter();
        results.unknown_systems = (others.filter(|name| **name != results.lock.name))
            .cloned()
            .collect();
    }

    /// Describes the entries whose bug one of `tested` would have shown, and that occurred neither
    /// there nor in `others`.
    pub fn stale_in(&self, tested: &[&Results], others: &[&Results]) -> Vec<String> {
        let is_stale = |entry: &&Entry| {
            let all = tested.iter().chain(others);
            let mut cases = all.flat_map(|results| entry.listed_cases(results));
            tested.iter().any(|results| entry.is_tested_by(results))
                && !cases.any(|case| entry.has_key_of(case))
        };
        let stale = self.entries.iter().filter(is_stale);
        stale.map(Entry::describe).collect()
    }
}
