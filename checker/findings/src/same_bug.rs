//! Decides whether two violations show the same bug.

use std::collections::BTreeSet;

use fencepost_checker::checks;
use fencepost_checker::verdict::Symptom;
use fencepost_history::FaultName;

use crate::incident::Mechanism;
use crate::results::RUN;
use crate::{
    ALL_FAULTS, CaseResult, Failure, Frame, Hang, Kind, MANY_CALLS, SERVICE, STORE, Source,
};

/// The undisturbed cases that every other case contains. Each acquires, renews and releases a lock,
/// and a lock that cannot be taken over stays taken after any fault.
const BASIC_CASES: [&str; 3] = ["acquire", "renew", "release"];
const TAKEOVER: &str = "takeover";

/// What the failures of one finding have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Key<'a> {
    pub kind: Kind<'a>,
    /// It is `None` if the symptom has only one cause.
    cause: Option<Cause<'a>>,
}

/// What did the damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause<'a> {
    /// A method of the client.
    Method(&'a str),
    /// The faults of a run or a server case.
    Faults(&'a [FaultName]),
}

impl<'a> Key<'a> {
    /// The key of a symptom that a method of the client has caused.
    pub fn of(kind: Kind<'a>, method: &'a str) -> Key<'a> {
        Key::new(kind, Cause::Method(method))
    }

    /// The key of a symptom in a run or a server case.
    pub(crate) fn after(kind: Kind<'a>, faults: &'a [FaultName]) -> Key<'a> {
        Key::new(kind, Cause::Faults(faults))
    }

    /// Symptoms count as one if only the order of events decides which of them shows. For example,
    /// after a faulty release either a third client gets in, or the holder notices its loss first.
    fn new(kind: Kind<'a>, cause: Cause<'a>) -> Key<'a> {
        let kind = match kind {
            Kind::StaleClaim if cause == Cause::Method("release") => Kind::TwoHolders,
            Kind::Lost | Kind::NotOwner => Kind::TwoHolders,
            Kind::Refused | Kind::MissedWakeup => Kind::StaysTaken,
            other => other,
        };
        let cause = (kind != Kind::StaleClaim).then_some(cause);
        Key { kind, cause }
    }

    /// The method that did the damage, if one did.
    pub(crate) fn method(self) -> Option<&'a str> {
        match self.cause? {
            Cause::Method(method) => Some(method),
            Cause::Faults(_) => None,
        }
    }
}

impl Failure {
    /// The terminal, the reports, confirmation, known findings and `compare` all group by this.
    pub fn key(&self) -> Key<'_> {
        match &self.fault {
            Some(faults) => Key::after(self.key_kind(), faults),
            None => Key::of(self.key_kind(), &self.method),
        }
    }

    /// The kinds of server fault that came before it.
    pub fn faults(&self) -> &[FaultName] {
        self.fault.as_deref().unwrap_or_default()
    }

    /// The kinds of fault that the case itself injected. Which faults the audit adds depends on
    /// who happens to lead, so they do not tell one bug from another.
    pub fn case_faults(&self) -> Vec<FaultName> {
        let mut kinds = self.faults().to_vec();
        kinds.retain(|kind| !self.server.audit_faults.contains(kind));
        kinds
    }

    /// The case's kinds of fault by their effect: a power cut that lost nothing was only a kill.
    fn effective_faults(&self) -> BTreeSet<FaultName> {
        let has_lost_nothing = self.server.lost.as_ref().is_some_and(Vec::is_empty);
        let by_effect = |kind| match kind {
            FaultName::PowerCut if has_lost_nothing => FaultName::Kill,
            other => other,
        };
        self.case_faults().into_iter().map(by_effect).collect()
    }

    /// Whether each fault that the case of `simpler` injected also came before this failure. A
    /// pause and a partition count as one kind, because each only makes a server fall silent
    /// for a while.
    fn has_faults_of(&self, simpler: &Failure) -> bool {
        let is_silence = |kind: &FaultName| matches!(kind, FaultName::Pause | FaultName::Partition);
        let own = self.faults();
        simpler
            .case_faults()
            .iter()
            .all(|kind| own.contains(kind) || (is_silence(kind) && own.iter().any(is_silence)))
    }

    /// Whether both have the same symptom, after the same operation or faults.
    pub fn is_like(&self, other: &Failure) -> bool {
        let has_same_cause = match self.fault {
            Some(_) => self.case_faults() == other.case_faults(),
            None => self.key().cause == other.key().cause,
        };
        has_same_cause && self.key().kind == other.key().kind
    }

    /// Whether a service that has lost an acknowledged write would explain it.
    pub fn is_loss(&self) -> bool {
        [Kind::TwoHolders, Kind::TokenOrder].contains(&self.key().kind)
    }

    /// Whether one bug probably causes both violations of a run. One bug can follow several faults,
    /// and the damage that it did on one lock can appear without it on another.
    fn explains_in_run(&self, later: &Failure) -> bool {
        let mechanisms = self.mechanism().zip(later.mechanism());
        if mechanisms.is_some_and(|(own, other)| own != other) {
            return false;
        }

        // A holder that loses its lock goes on claiming it until it notices.
        let is_unnoticed_loss =
            self.symptom == Some(Symptom::Lost) && later.check == checks::DOUBLE_HOLDER_CLIENT;
        // A grant that its client has misread stays in the service until its lease ends.
        let is_leftover = self.is_loss() && later.check == checks::FREED_IN_TIME_LEAK;

        self.key().kind == later.key().kind
            || self.consequences.contains(&later.check)
            || is_unnoticed_loss
            || is_leftover
    }

    fn mechanism(&self) -> Option<Mechanism> {
        self.incident.as_ref()?.mechanism
    }
}

impl Hang {
    /// The one line at which the call stands, if that is known.
    fn line(&self) -> Option<&Frame> {
        self.source.frames.first().filter(|_| !self.is_loop)
    }
}

impl CaseResult {
    /// Its symptom or its gap, in one sentence.
    pub fn headline(&self) -> &'static str {
        match &self.failure {
            Some(failure) => failure.headline(),
            None if self.id.starts_with(RUN) => "The run did not test all that it was asked to.",
            None => "These cases are not tested.",
        }
    }

    /// Its headline, after the name of the case or, in a run, of the fault.
    pub fn title(&self) -> String {
        let of_run = self
            .failure
            .as_ref()
            .filter(|own| own.incident_of_run().is_some());
        match of_run.and_then(|failure| failure.fault.as_ref()) {
            Some(kinds) if kinds.is_empty() => {
                format!("{}, without a fault: {}", self.id, self.headline())
            }
            Some(kinds) => {
                let kinds = kinds.joined(" or ");
                format!("{}, after {kinds}: {}", self.id, self.headline())
            }
            None => format!("{}: {}", self.id, self.headline()),
        }
    }

    /// Whether `other` belongs to the finding of this case: it has the same key or the same cause,
    /// or it contains this case and fails alike. Calls that hang at different lines have different
    /// bugs, and so have crashes with different fingerprints.
    pub fn explains(&self, other: &CaseResult) -> bool {
        let Some((own_key, other_key)) = self.key().zip(other.key()) else {
            return false;
        };
        // One bug of an application does different harm at different requests.
        let cause = |case: &CaseResult| Some(case.failure.as_ref()?.app.as_ref()?.cause);
        if cause(self).is_some() || cause(other).is_some() {
            return cause(self) == cause(other) && self.known == other.known;
        }
        if self.crash().zip(other.crash()).is_some_and(|(a, b)| a != b) {
            return false;
        }
        if let (Some(own), Some(later)) = (&self.failure, &other.failure)
            && own.incident_of_run().is_some()
        {
            return own.explains_in_run(later) && self.known == other.known;
        }
        // One bug of a store has several symptoms, so its cases are told apart by their fix.
        if own_key.method() == Some(STORE) || other_key.method() == Some(STORE) {
            let is_alike = self.fix.is_some() || own_key == other_key;
            return is_alike && self.fix == other.fix && self.known == other.known;
        }
        // A server's bug also fails the cases that have further faults.
        if let (Some(own), Some(larger)) = (&self.failure, &other.failure)
            && own.fault.is_some()
        {
            let has_faults = other.id == ALL_FAULTS || larger.has_faults_of(own);
            return has_faults && own_key.kind == other_key.kind && self.known == other.known;
        }
        let is_basic = |case: &CaseResult| BASIC_CASES.contains(&&*case.id);
        let is_contained = is_basic(self) || [TAKEOVER, MANY_CALLS].contains(&&*self.id);
        if let Some((own, other)) = self.hang().zip(other.hang()) {
            let is_elsewhere = own.line().zip(other.line()).is_some_and(|(a, b)| a != b);
            // A lost wake-up and an entry that an error left behind block a waiter at the same
            // line.
            let has_other_cause = own.missed_release != other.missed_release && !is_contained;
            if is_elsewhere || has_other_cause {
                return false;
            }
        }
        let is_repeated = own_key.kind == other_key.kind || (is_basic(self) && is_basic(other));
        let is_alike = own_key == other_key || self.has_cause_of(other);
        let is_same_bug = (is_contained && is_repeated) || (is_alike && !self.is_apart_from(other));
        is_same_bug && self.known == other.known
    }

    /// Whether two client cases have failed in different code: in different functions, or else in
    /// different modes. One fix can apply to several functions, but not to several modes.
    fn is_apart_from(&self, other: &CaseResult) -> bool {
        // The fingerprint of a crash, and the line of a hang, name the code more exactly.
        let is_located = |case: &CaseResult| {
            case.crash().is_some() || case.hang().and_then(Hang::line).is_some()
        };
        if is_located(self) && is_located(other) {
            return false;
        }

        let has_same_fix = self.fix.is_some() && self.fix == other.fix;
        match self.sending_function().zip(other.sending_function()) {
            Some((own, others)) if own == others => false,
            Some(_) if !has_same_fix => true,
            _ => self.mode != other.mode,
        }
    }

    /// The file and the function that sent the disturbed request.
    fn sending_function(&self) -> Option<(&str, &str)> {
        let frame = self.source.as_ref()?.frames.first()?;
        Some((&frame.file, &frame.function))
    }

    /// Whether the state that earlier calls have left in one process can cause both failures, as an
    /// exhausted pool does. One of them occurred only in a used process, and the other did too or
    /// shows a leak.
    pub(super) fn shares_process_state_with(&self, other: &CaseResult) -> bool {
        let follows_use = |case: &CaseResult| {
            let is_loss = case.failure.as_ref().is_some_and(Failure::is_loss);
            let is_stale_claim = case.key().is_some_and(|key| key.cause.is_none());
            (case.needs_used_process || case.id == MANY_CALLS) && !is_loss && !is_stale_claim
        };
        let is_either_used = self.needs_used_process || other.needs_used_process;
        is_either_used && follows_use(self) && follows_use(other) && self.known == other.known
    }

    /// Whether two client cases point to one cause, whichever operation met it: they have the same
    /// fix, or the same symptom and fingerprint, and nothing tells them apart.
    fn has_cause_of(&self, other: &CaseResult) -> bool {
        let (Some(own), Some(others)) = (&self.failure, &other.failure) else {
            return false;
        };
        if let Some((own_fix, other_fix)) = self.fix.as_ref().zip(other.fix.as_ref()) {
            return own_fix == other_fix;
        }
        if own.key().kind != others.key().kind || own.fingerprint != others.fingerprint {
            return false;
        }
        let line = |case: &CaseResult| case.location()?.frames.first().cloned();
        let has_fingerprint = own.fingerprint.is_some();
        match line(self).zip(line(other)) {
            _ if has_fingerprint && (own.is_crash() || own.hang.is_some()) => true,
            Some((own_line, other_line)) => own_line == other_line,
            None => has_fingerprint && self.fix == other.fix,
        }
    }

    /// The fingerprint of its failure, if that is a crash.
    fn crash(&self) -> Option<&String> {
        self.failure
            .as_ref()
            .filter(|failure| failure.is_crash())?
            .fingerprint
            .as_ref()
    }

    /// Whether a replica with a damaged state can cause both failures, and they come from one
    /// server case, or from crash points with the same faults.
    pub(super) fn shares_damage_with(&self, other: &CaseResult) -> bool {
        let is_damage = |case: &CaseResult| {
            case.failure.as_ref().is_some_and(|failure| {
                failure.method == SERVICE
                    && (failure.is_loss() || failure.key().kind == Kind::StaysTaken)
            })
        };
        let failures = self.failure.as_ref().zip(other.failure.as_ref());
        let follow_same_crash = failures.is_some_and(|(a, b)| {
            a.server.crash_point.is_some()
                && b.server.crash_point.is_some()
                && a.effective_faults() == b.effective_faults()
        });
        (self.id == other.id || follow_same_crash)
            && self.known == other.known
            && is_damage(self)
            && is_damage(other)
    }

    /// Whether this case repeats the try of `other`, and a server crashed in both after a power cut
    /// had lost data. Each cut loses other bytes, so the server's last words may differ.
    pub(super) fn repeats_power_cut_of(&self, other: &CaseResult) -> bool {
        let Some((own, original)) = self.failure.as_ref().zip(other.failure.as_ref()) else {
            return false;
        };
        let is_crash_after_loss = |failure: &Failure| {
            failure.is_crash()
                && failure
                    .server
                    .lost
                    .as_ref()
                    .is_some_and(|lost| !lost.is_empty())
        };

        let single_try =
            (original.server.crash_point.as_ref()).and_then(|point| point.case.as_ref());
        single_try == Some(&self.id)
            && is_crash_after_loss(own)
            && is_crash_after_loss(original)
            && self.known == other.known
    }

    /// The code that its failure points to: where a call hangs, or else what sent the disturbed
    /// request.
    pub fn location(&self) -> Option<&Source> {
        let stuck = self.hang().map(|hang| &hang.source);
        stuck
            .filter(|source| !source.frames.is_empty())
            .or(self.source.as_ref())
    }

    fn hang(&self) -> Option<&Hang> {
        self.failure.as_ref()?.hang.as_ref()
    }

    fn key(&self) -> Option<Key<'_>> {
        self.failure.as_ref().map(Failure::key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hangs_are_one_finding_only_at_one_line_and_with_one_cause() {
        let case = |line: u32, is_loop, missed_release| {
            let frame = Frame {
                file: "lock.py".into(),
                line,
                function: "lock".into(),
                in_project: true,
            };
            let mut hang = Hang {
                is_loop,
                missed_release,
                ..Hang::default()
            };
            hang.source.frames.push(frame);
            let mut case = CaseResult::new("case", String::new(), "acquire");
            let failure = Failure::new(checks::RETURNS_IN_TIME, "acquire", String::new(), 0);
            case.failure.insert(failure).hang = Some(hang);
            case
        };
        let finding = case(7, false, false);
        assert!(finding.explains(&finding) && finding.explains(&case(8, true, false)));
        assert!(!finding.explains(&case(8, false, false)));
        assert!(!finding.explains(&case(7, false, true)));
    }

    fn failed(id: &str, check: &str) -> CaseResult {
        let mut case = CaseResult::new(id, String::new(), "acquire");
        case.failure = Some(Failure::new(check, "acquire", String::new(), 0));
        case
    }

    fn sent_from(function: &str, line: u32) -> CaseResult {
        let mut case = failed("case", checks::DOUBLE_HOLDER_SERVICE);
        case.source.get_or_insert_default().frames.push(Frame {
            file: "lock.py".into(),
            line,
            function: function.into(),
            in_project: true,
        });
        case
    }

    #[test]
    fn failures_in_different_functions_stay_apart() {
        assert!(sent_from("take", 7).explains(&sent_from("take", 9)));
        assert!(!sent_from("take", 7).explains(&sent_from("clean_up", 20)));
    }

    #[test]
    fn failures_in_different_modes_stay_apart() {
        let mutex = failed("case", checks::DOUBLE_HOLDER_SERVICE);
        let mut semaphore = mutex.clone();
        semaphore.mode = Some(fencepost_history::Mode::Semaphore);
        assert!(semaphore.explains(&semaphore) && !semaphore.explains(&mutex));
    }

    #[test]
    fn a_leak_joins_the_failures_of_used_processes() {
        let leak = failed(MANY_CALLS, checks::FREED_IN_TIME);
        let mut hang = failed("case", checks::RETURNS_IN_TIME);
        assert!(!leak.shares_process_state_with(&hang));
        hang.needs_used_process = true;
        assert!(leak.shares_process_state_with(&hang));

        let mut two_holders = failed("case", checks::DOUBLE_HOLDER_SERVICE);
        two_holders.needs_used_process = true;
        assert!(!leak.shares_process_state_with(&two_holders));
    }

    #[test]
    fn crashes_are_grouped_by_their_fingerprint_and_not_by_their_operation() {
        let crash = |method: &str, cause: &str| {
            let mut case = CaseResult::new("case", String::new(), method);
            let failure = Failure::new(crate::CLIENT_CRASH, method, String::new(), 0);
            case.failure.insert(failure).fingerprint = Some(cause.into());
            case
        };
        assert!(crash("acquire", "no files").explains(&crash("release", "no files")));
        assert!(!crash("acquire", "no files").explains(&crash("acquire", "nil map")));
    }

    #[test]
    fn damage_from_crash_points_with_the_same_fault_is_one_finding() {
        let case = |check: &str, fault: &str| {
            let mut case = CaseResult::new(check, String::new(), SERVICE);
            let failure = case
                .failure
                .insert(Failure::new(check, SERVICE, String::new(), 0));
            (failure.fault, failure.server.crash_point) = (
                Some(fault.parse().expect("valid names")),
                Some(Default::default()),
            );
            case
        };
        let lost = case(checks::DOUBLE_HOLDER_SERVICE, "kill");
        assert!(lost.shares_damage_with(&case(checks::FREED_IN_TIME, "kill")));
        assert!(!lost.shares_damage_with(&case(checks::FREED_IN_TIME, "pause")));
        for (unsynced, is_one) in [(vec![], true), (vec!["9 bytes of log".to_owned()], false)] {
            let mut cut = case(checks::FENCE_MONOTONIC, "power-cut");
            cut.failure.as_mut().expect("it has failed").server.lost = Some(unsynced);
            assert_eq!(lost.shares_damage_with(&cut), is_one);
        }
    }

    #[test]
    fn a_pause_and_a_partition_are_one_kind_of_fault() {
        let after = |fault: &str| {
            let mut case = failed("case", checks::DOUBLE_HOLDER_SERVICE);
            case.failure.as_mut().expect("it has failed").fault =
                Some(fault.parse().expect("valid names"));
            case
        };
        assert!(after("pause").explains(&after("partition")));
        assert!(after("partition").explains(&after("kill+pause")));
        assert!(!after("pause").explains(&after("kill")));
        assert!(!after("clock").explains(&after("partition")));
    }

    #[test]
    fn damage_from_two_attempts_at_a_server_case_is_one_finding() {
        let attempt = |check: &str, folder: &str| {
            let mut case = CaseResult::new("isolate.leader", String::new(), SERVICE);
            case.failure = Some(Failure::new(check, SERVICE, String::new(), 0));
            case.folder = Some(folder.into());
            case
        };
        let first = attempt(checks::DOUBLE_HOLDER_SERVICE, "first");
        assert!(first.shares_damage_with(&attempt(checks::FREED_IN_TIME, "second")));
        assert!(!first.shares_damage_with(&attempt(checks::SERVERS_RUN_ON, "second")));
    }

    #[test]
    fn both_kinds_of_second_holder_are_one_finding_only_after_a_release() {
        let are_one = |method: &str| {
            let [claim, grant] =
                [checks::DOUBLE_HOLDER_CLIENT, checks::DOUBLE_HOLDER_SERVICE].map(|check| {
                    let mut case = CaseResult::new("case", String::new(), method);
                    case.failure = Some(Failure::new(check, method, String::new(), 0));
                    case
                });
            grant.explains(&claim)
        };
        assert!(are_one("release") && !are_one("renew"));
    }
}
