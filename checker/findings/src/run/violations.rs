//! Lists the violations that fail a run, and leaves out those that another one explains. For
//! example, a repeated token explains the lost update that follows it on the same lock.

use std::collections::{BTreeMap, HashMap};

use fencepost_checker::checks::{self, told};
use fencepost_checker::judge::Judged;
use fencepost_checker::verdict::{CheckResult, Role, Symptom};
use fencepost_history::stamp::millis;

use crate::causes::{can_cause, is_safety, is_summary};
use crate::failure::Failure;
use crate::incident::{has_overdue_holder, has_paused_acquire, time_of};
use crate::kind::Kind;
use crate::results::RUN;

/// A violation explains what follows on its lock within two leases, or within this many nanoseconds
/// if that is longer.
const MIN_REACH: i64 = 6_000_000_000;

/// The fingerprint of a grant that lacks its promised token.
const NO_TOKEN: &str = "no token";
/// The fingerprint of two holders, if no stale request is to blame for them.
const NO_STALE_REQUEST: &str = "no stale request";
/// The fingerprint of two holders, of which one was paused during its acquire.
const PAUSED_ACQUIRE: &str = "paused acquire";

/// Violations of one check that occurred on one lock, at about the same time.
pub(super) struct Occurrence {
    /// The position of its check in the order in which violations are reported.
    pub rank: usize,
    pub failure: Failure,
    pub example: CheckResult,
}

impl Occurrence {
    fn new(rank: usize, check: &str, example: CheckResult) -> Occurrence {
        let time = time_of(&example).unwrap_or(i64::MAX);
        let mut failure = Failure::new(check, RUN, example.reason.clone(), time);
        failure.symptom = example.details.symptom;
        failure.lock = example.details.grants.last().map(|g| g.lock.clone());

        Occurrence {
            rank,
            failure,
            example,
        }
    }

    fn fingerprint(&self, crashes: &BTreeMap<u64, String>) -> Option<String> {
        if self.failure.is_crash() {
            let mut evidence = self.example.evidence.iter();
            return evidence.find_map(|index| crashes.get(index)).cloned();
        }
        if self.failure.check == checks::FENCE_MONOTONIC {
            let grant = self.example.details.grants.last()?;
            let is_missing = grant.fence.is_none() && self.example.details.at.is_none();
            return is_missing.then(|| NO_TOKEN.into());
        }
        if self.failure.key().kind != Kind::TwoHolders {
            return None;
        }

        let is_double_grant = self.failure.check == checks::DOUBLE_HOLDER_SERVICE;
        let name = match self.role() {
            _ if is_double_grant && has_overdue_holder(&self.example.details) => PAUSED_ACQUIRE,
            Some(role @ (Role::StaleRelease | Role::StaleRenewal)) => role.name(),
            _ if is_damage(&self.failure.check) => Role::LateWrite.name(),
            _ if has_paused_acquire(&self.example.details) => PAUSED_ACQUIRE,
            _ => NO_STALE_REQUEST,
        };
        Some(name.into())
    }

    /// Whether `later`, which violates the same check, only continues what this stale request
    /// began.
    fn starts_chain_with(&self, later: &Occurrence) -> bool {
        let Some(first) = self.example.details.operation else {
            return false;
        };

        match (first.role, later.example.details.operation) {
            // A holder that has lost its lock in this way frees the next holder's lock in turn.
            (Role::StaleRelease, _) => {
                later.failure.fingerprint.as_deref() == Some(NO_STALE_REQUEST)
            }
            // A client whose renewal has revived its lock can then release that lock.
            (Role::StaleRenewal, Some(next)) => {
                next.role == Role::StaleRelease && next.who.process == first.who.process
            }
            _ => false,
        }
    }

    /// The role of the request to which the violation is attributed.
    fn role(&self) -> Option<Role> {
        self.example.details.operation.map(|op| op.role)
    }

    /// Whether this violation can have caused `effect`. The locks of a run are used again and
    /// again, so a disagreement about one explains only what follows within `reach` nanoseconds.
    fn explains(&self, effect: &Occurrence, reach: i64) -> bool {
        let (own, other) = (&self.failure, &effect.failure);
        let is_alike = own.check == other.check && !self.starts_chain_with(effect);
        if is_alike || other.is_crash() || !can_cause(own, other) {
            return false;
        }

        // A release only frees a lock. It cannot make the service renew a grant that has ended.
        if self.role() == Some(Role::StaleRelease) && effect.role() == Some(Role::StaleRenewal) {
            return false;
        }

        let began = self.example.story.first().map(|step| step.time);
        if other.time < began.unwrap_or(own.time) {
            return false;
        }
        // A server that is gone, or that fails its requests, can delay every lock.
        if [checks::SERVERS_RUN_ON, checks::AVAILABLE].contains(&&*own.check) {
            return !is_safety(&other.check);
        }
        // Damaged data stays damaged.
        if is_damage(&other.check) {
            return other.lock.is_none() || other.lock == own.lock;
        }
        other.lock.is_some()
            && other.lock == own.lock
            && other.time <= own.time.saturating_add(reach)
    }
}

/// Whether the check finds damage to the data that the lock protects.
fn is_damage(check: &str) -> bool {
    checks::OF_THE_STORE.contains(&check)
}

/// Takes the occurrences of every violated check, with the likely causes first.
fn take_all(judged: &mut Judged, crashes: &BTreeMap<u64, String>) -> Vec<Occurrence> {
    let checks = &judged.verdict.checks;
    let mut violated = told(checks.iter().map(|(name, check)| (name.as_str(), check)));
    // A lost lock is the cause of the stale claims that follow it.
    violated.sort_by_key(|(name, check)| match check.details.symptom {
        Some(Symptom::Lost) => checks::rank(checks::REVOKED_EARLY),
        _ => checks::rank(name),
    });

    let mut all = Vec::new();
    for (rank, (name, check)) in violated.iter().enumerate() {
        // A check repeats the violations of its classes.
        let has_failed_class = violated.iter().any(|(class, result)| {
            class
                .split_once('.')
                .is_some_and(|(whole, _)| whole == *name)
                && !result.as_expected()
        });
        if has_failed_class {
            continue;
        }

        let examples = judged.occurrences.remove(*name);
        let mut examples = examples.unwrap_or_else(|| vec![(*check).clone()]);
        examples.sort_by_key(time_of);
        for example in examples {
            let mut occurrence = Occurrence::new(rank, name, example);
            occurrence.failure.fingerprint = occurrence.fingerprint(crashes);
            all.push(occurrence);
        }
    }
    all
}

/// The violations that fail the run, each with the checks that it explains as its `consequences`.
/// A violation that the scenario allows is listed if it caused damage that the scenario forbids.
pub(super) fn without_consequences(
    judged: &mut Judged,
    crashes: &BTreeMap<u64, String>,
) -> Vec<Occurrence> {
    let reach = MIN_REACH.max(millis(judged.run.lease.ttl_ms.unwrap_or(0)).saturating_mul(2));
    let (summaries, specific): (Vec<_>, Vec<_>) = take_all(judged, crashes)
        .into_iter()
        .partition(|occurrence| is_summary(&occurrence.failure.check));

    let mut causes: Vec<Occurrence> = Vec::new();
    let mut by_lock: HashMap<Option<String>, Vec<usize>> = HashMap::new();
    for effect in specific {
        let (check, lock) = (&effect.failure.check, &effect.failure.lock);
        let is_allowed = effect.example.as_expected();
        if is_allowed
            && (checks::is_limit_of_leases(check) || is_damage(check) || !is_safety(check))
        {
            continue;
        }

        let explains = |position: &usize| {
            let cause = &causes[*position];
            (!cause.example.as_expected() || is_damage(check)) && cause.explains(&effect, reach)
        };
        let cause = match lock {
            _ if is_allowed => None,
            None => (0..causes.len()).find(explains),
            Some(_) => {
                let candidates = [lock, &None].into_iter().filter_map(|key| by_lock.get(key));
                candidates.flatten().copied().find(explains)
            }
        };
        match cause {
            Some(position) if causes[position].failure.check == *check => {
                causes[position].example.count += effect.example.count;
            }
            Some(position) => add_consequence(&mut causes[position].failure, check),
            None => {
                by_lock.entry(lock.clone()).or_default().push(causes.len());
                causes.push(effect);
            }
        }
    }
    causes.retain(|cause| !cause.example.as_expected() || !cause.failure.consequences.is_empty());

    for summary in summaries.into_iter().filter(|s| !s.example.as_expected()) {
        let mut of_safety = causes.iter_mut().filter(|c| is_safety(&c.failure.check));
        match of_safety.next() {
            Some(cause) => add_consequence(&mut cause.failure, &summary.failure.check),
            None => causes.push(summary),
        }
    }
    causes
}

pub(super) fn add_consequence(cause: &mut Failure, check: &str) {
    if !cause.check.starts_with(check) && !cause.consequences.iter().any(|own| own == check) {
        cause.consequences.push(check.into());
    }
}
