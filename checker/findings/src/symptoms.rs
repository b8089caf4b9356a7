//! Names the symptom of a violation, and decides which violations show the same bug.

use std::collections::BTreeSet;

use fencepost_checker::checks;
use fencepost_checker::verdict::Symptom;

use crate::results::RUN;
use crate::{
    ALL_FAULTS, CLIENT_CRASH, CaseResult, Failure, Frame, Hang, MANY_CALLS, NO_FAULT, SERVICE,
    STALE_RESPONSE, STORE, STRAY_REQUESTS, Source,
};

/// The undisturbed cases that every other case contains. Each acquires, renews and releases a lock,
/// and a lock that cannot be taken over stays taken after any fault.
const BASIC_CASES: [&str; 3] = ["acquire", "renew", "release"];
const TAKEOVER: &str = "takeover";

const TWO_HOLDERS: &str = "two-holders";

/// What the failures of one finding have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Key<'a> {
    pub symptom: &'a str,
    /// The method that did the damage, unless the symptom has only one cause. In a server case, it
    /// is the kind of fault.
    pub method: Option<&'a str>,
}

impl<'a> Key<'a> {
    /// Symptoms count as one if only the order of events decides which of them shows. For example,
    /// after a faulty release either a third client gets in, or the holder notices its loss first.
    pub fn of(symptom: &'a str, method: &'a str) -> Key<'a> {
        let is_stale_claim = symptom == checks::DOUBLE_HOLDER_CLIENT;
        let symptom = match symptom {
            _ if is_stale_claim && method == "release" => TWO_HOLDERS,
            "lost" | "not-owner" => TWO_HOLDERS,
            "refused" | "missed-wakeup" => STAYS_TAKEN.0,
            other => other,
        };
        let method = (symptom != checks::DOUBLE_HOLDER_CLIENT).then_some(method);
        Key { symptom, method }
    }
}

/// The name of a symptom in a file of known findings, and its headline.
type Named = (&'static str, &'static str);

const STAYS_TAKEN: Named = (
    "stays-taken",
    "The lock stayed taken although nobody held it.",
);

impl Failure {
    /// What [`Failure::symptom_name`] returns, apart from the names of other checks.
    pub const SYMPTOMS: &[&str] = &[
        "two-holders",
        "stays-taken",
        "refused",
        "lost",
        "late-timeout",
        "early-timeout",
        "missed-wakeup",
        "hang",
        "not-owner",
        "token-order",
        "unfair",
        "crash",
        "no-recovery",
        "stale-response",
        "stray-requests",
    ];

    /// The name of the symptom in a file of known findings, such as `two-holders`.
    pub fn symptom_name(&self) -> &str {
        self.named().map_or(&self.check, |(name, _)| name)
    }

    /// The symptom in one sentence.
    pub fn headline(&self) -> &'static str {
        self.named()
            .map_or_else(|| unnamed(&self.check), |(_, headline)| headline)
    }

    /// The name of its symptom for [`Key::of`]. A client that goes on claiming a lost lock has
    /// another bug than one that is granted a held lock.
    pub fn key_name(&self) -> &str {
        if self.check == checks::DOUBLE_HOLDER_CLIENT && !self.assumes_token_order {
            return &self.check;
        }
        self.symptom_name()
    }

    /// The terminal, the reports, confirmation, known findings and `compare` all group by this.
    pub fn key(&self) -> Key<'_> {
        Key::of(self.key_name(), self.fault.as_ref().unwrap_or(&self.method))
    }

    /// The kinds of server fault that came before it.
    pub fn faults(&self) -> Vec<&str> {
        let kinds = self.fault.iter().flat_map(|fault| fault.split('+'));
        kinds.filter(|kind| *kind != NO_FAULT).collect()
    }

    /// The kinds of fault that the case itself injected. Which faults the audit adds depends on
    /// who happens to lead, so they do not tell one bug from another.
    pub fn case_faults(&self) -> Vec<&str> {
        let mut kinds = self.faults();
        kinds.retain(|kind| !self.audit_faults.iter().any(|other| other == kind));
        kinds
    }

    /// The case's kinds of fault by their effect: a power cut that lost nothing was only a crash.
    fn effective_faults(&self) -> BTreeSet<&str> {
        let has_lost_nothing = self.lost.as_ref().is_some_and(Vec::is_empty);
        let by_effect = |kind| match kind {
            "power-cut" if has_lost_nothing => "crash",
            other => other,
        };
        self.case_faults().into_iter().map(by_effect).collect()
    }

    /// Whether each fault that the case of `simpler` injected also came before this failure. A
    /// pause and a partition count as one kind, because each only makes a server fall silent
    /// for a while.
    fn has_faults_of(&self, simpler: &Failure) -> bool {
        let is_silence = |kind: &str| ["pause", "partition"].contains(&kind);
        let own = self.faults();
        simpler.case_faults().into_iter().all(|kind| {
            own.contains(&kind) || (is_silence(kind) && own.iter().copied().any(is_silence))
        })
    }

    /// Whether both have the same symptom, after the same operation or faults.
    pub fn is_like(&self, other: &Failure) -> bool {
        let has_same_cause = match self.fault {
            Some(_) => self.case_faults() == other.case_faults(),
            None => self.key().method == other.key().method,
        };
        has_same_cause && self.key().symptom == other.key().symptom
    }

    /// Whether a service that has lost an acknowledged write would explain it.
    pub fn is_loss(&self) -> bool {
        [TWO_HOLDERS, "token-order"].contains(&self.key().symptom)
    }

    /// Whether one bug probably causes both violations of a run. One bug can follow several faults,
    /// and the damage that it did on one lock can appear without it on another.
    fn explains_in_run(&self, later: &Failure) -> bool {
        // A holder that loses its lock goes on claiming it until it notices.
        let is_unnoticed_loss =
            self.symptom == Some(Symptom::Lost) && later.check == checks::DOUBLE_HOLDER_CLIENT;
        // A grant that its client has misread stays in the service until its lease ends.
        let is_leftover = self.is_loss() && later.check == checks::FREED_IN_TIME_LEAK;

        self.key().symptom == later.key().symptom
            || self.consequences.contains(&later.check)
            || is_unnoticed_loss
            || is_leftover
    }

    fn named(&self) -> Option<Named> {
        // In a case about the store, these checks say nothing about the lock.
        if self.method == STORE && checks::OF_THE_STORE.contains(&&*self.check) {
            return None;
        }
        if self.assumes_token_order {
            let headline = "The holder's fencing token was lower than another client's.";
            return Some(("token-order", headline));
        }
        if self.symptom == Some(Symptom::NoRecovery)
            && self.fault.is_some()
            && self.faults().is_empty()
        {
            return Some(("no-recovery", "The service failed without any fault."));
        }
        if self.holder_was_killed {
            let headline = "A killed holder's lock was free before its lease had ended.";
            return Some((TWO_HOLDERS, headline));
        }
        if self.is_semaphore && self.check == checks::DOUBLE_HOLDER_SERVICE {
            return Some((TWO_HOLDERS, "A semaphore had more holders than permits."));
        }
        self.symptom.map(of_symptom).or(of_check(&self.check))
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
            Some(fault) => format!("{} (fault: {fault}): {}", self.id, self.headline()),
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
        if self.crash().zip(other.crash()).is_some_and(|(a, b)| a != b) {
            return false;
        }
        if let (Some(own), Some(later)) = (&self.failure, &other.failure)
            && own.incident_of_run().is_some()
        {
            return own.explains_in_run(later) && self.known == other.known;
        }
        // One bug of a store has several symptoms, so its cases are told apart by their fix.
        if own_key.method == Some(STORE) || other_key.method == Some(STORE) {
            let is_alike = self.fix.is_some() || own_key == other_key;
            return is_alike && self.fix == other.fix && self.known == other.known;
        }
        // A server's bug also fails the cases that have further faults.
        if let (Some(own), Some(larger)) = (&self.failure, &other.failure)
            && own.fault.is_some()
        {
            let has_faults = other.id == ALL_FAULTS || larger.has_faults_of(own);
            return has_faults && own_key.symptom == other_key.symptom && self.known == other.known;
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
        let is_repeated =
            own_key.symptom == other_key.symptom || (is_basic(self) && is_basic(other));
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
            let is_stale_claim = case.key().is_some_and(|key| key.method.is_none());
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
        if own.key().symptom != others.key().symptom || own.fingerprint != others.fingerprint {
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
                    && (failure.is_loss() || failure.key().symptom == STAYS_TAKEN.0)
            })
        };
        let failures = self.failure.as_ref().zip(other.failure.as_ref());
        let follow_same_crash = failures.is_some_and(|(a, b)| {
            a.crash_point.is_some()
                && b.crash_point.is_some()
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
            failure.is_crash() && failure.lost.as_ref().is_some_and(|lost| !lost.is_empty())
        };

        let single_try = (original.crash_point.as_ref()).and_then(|point| point.case.as_ref());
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

/// The symptom in one sentence.
pub fn symptom(symptom: Symptom) -> &'static str {
    of_symptom(symptom).1
}

fn of_symptom(symptom: Symptom) -> Named {
    match symptom {
        Symptom::Lost => (
            "lost",
            "A holder lost its lock without any fault of its own.",
        ),
        Symptom::Leak => STAYS_TAKEN,
        Symptom::Timeout => (
            "late-timeout",
            "A wait lasted much longer than its timeout.",
        ),
        Symptom::EarlyTimeout => (
            "early-timeout",
            "A wait was refused long before its timeout.",
        ),
        Symptom::Wakeup => ("missed-wakeup", "A waiter slept through a release."),
        Symptom::NoRecovery => (
            "no-recovery",
            "A server never served again after its faults.",
        ),
        _ => ("refused", "A client could not get a free lock."),
    }
}

/// The headline of a symptom that a file of known findings calls by the name of its check.
fn unnamed(check: &str) -> &'static str {
    match check {
        checks::AVAILABLE => "The lock was unavailable when it should have been available.",
        checks::UNHELD_WRITE => "A client wrote without holding the lock.",
        checks::STALE_FENCE_ACCEPTED => "The store accepted a write with a lower token.",
        checks::LOST_UPDATE => "The store lost an acknowledged update.",
        checks::REJECTED_WRITE => "A write that the store rejected took effect.",
        checks::HOLDER_REJECTED => "The store rejected the current holder.",
        checks::LEASE_OVERRUN => "A client wrote after its lock had passed to another client.",
        checks::REENTRANT => "A client was refused a lock that it held itself.",
        checks::DEADLOCK => "Clients deadlocked: each held a lock that another was waiting for.",
        checks::LOST_EARLY => "A client abandoned a lock that it still held.",
        _ => "A check was violated.",
    }
}

fn of_check(check: &str) -> Option<Named> {
    Some(match check.split('.').next().unwrap_or(check) {
        _ if check == checks::DOUBLE_HOLDER_CLIENT => (
            "two-holders",
            "A client went on holding a lock that it had lost.",
        ),
        checks::DOUBLE_HOLDER | checks::LINEARIZABLE => {
            ("two-holders", "Two clients held the lock at once.")
        }
        checks::FREED_IN_TIME => STAYS_TAKEN,
        checks::RETURNS_IN_TIME => ("hang", "A call to the lock never returned."),
        checks::OWNER_ONLY => (
            "not-owner",
            "A client released or renewed a lock that it did not hold.",
        ),
        checks::FENCE_MONOTONIC => (
            "token-order",
            "A fencing token was missing, repeated or out of order.",
        ),
        CLIENT_CRASH => ("crash", "The client's process crashed."),
        STALE_RESPONSE => (
            "stale-response",
            "A client took a late response for that of its next request.",
        ),
        STRAY_REQUESTS => (
            "stray-requests",
            "A client kept sending requests for a lock that it had released.",
        ),
        checks::SERVERS_RUN_ON => ("crash", "A server crashed."),
        checks::REVOKED_EARLY => ("lost", "The service ended a lease before its time."),
        checks::LOST_UPDATE => (
            TWO_HOLDERS,
            "An update that was made under the lock was lost.",
        ),
        checks::STALE_FENCE_ACCEPTED => {
            ("token-order", "The store accepted a stale fencing token.")
        }
        checks::FAIR => ("unfair", "A waiter lost its turn."),
        _ => return None,
    })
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
            let failure = Failure::new(CLIENT_CRASH, method, String::new(), 0);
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
            (failure.fault, failure.crash_point) = (Some(fault.into()), Some(Default::default()));
            case
        };
        let lost = case(checks::DOUBLE_HOLDER_SERVICE, "crash");
        assert!(lost.shares_damage_with(&case(checks::FREED_IN_TIME, "crash")));
        assert!(!lost.shares_damage_with(&case(checks::FREED_IN_TIME, "pause")));
        for (unsynced, is_one) in [(vec![], true), (vec!["9 bytes of log".to_owned()], false)] {
            let mut cut = case(checks::FENCE_MONOTONIC, "power-cut");
            cut.failure.as_mut().expect("it has failed").lost = Some(unsynced);
            assert_eq!(lost.shares_damage_with(&cut), is_one);
        }
    }

    #[test]
    fn a_pause_and_a_partition_are_one_kind_of_fault() {
        let after = |fault: &str| {
            let mut case = failed("case", checks::DOUBLE_HOLDER_SERVICE);
            case.failure.as_mut().expect("it has failed").fault = Some(fault.into());
            case
        };
        assert!(after("pause").explains(&after("partition")));
        assert!(after("partition").explains(&after("crash+pause")));
        assert!(!after("pause").explains(&after("crash")));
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
