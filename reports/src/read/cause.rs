//! Finds the cause of a `freed-in-time` violation, in which a lock stayed unavailable when it
//! should have been free. The cause is the acquire or release after which the lock was stuck, such
//! as an acquire whose client then crashed.

use fencepost_checker::checks::FREED_IN_TIME;
use fencepost_checker::fold::{F, Fault, Naming, Scope, Stamp};
use fencepost_checker::verdict::Step;
use fencepost_history::FaultKind;

use super::Run;
use super::exhibit::Exhibit;
use crate::read::scan::excerpt::{Act, Answer};
use crate::words::{quoted, seconds};

pub(crate) struct Cause<'a> {
    act: &'a Act,
    /// The crash of its worker between the operation and the violation.
    killed: Option<(&'a Fault, Stamp)>,
    /// Whether the client is known to have been granted a lease.
    leased: bool,
}

impl<'a> Cause<'a> {
    pub(crate) fn of(run: &'a Run, exhibit: &'a Exhibit) -> Option<Cause<'a>> {
        if !exhibit.check.name.starts_with(FREED_IN_TIME) {
            return None;
        }
        let (close, result) = (&exhibit.close, &exhibit.check.result);
        let end = result.story.iter().map(|s| s.time).max()?;
        let crash = |act: &Act| {
            let (scope, sent) = (Scope::Worker(act.op.worker?), act.op.invoke);
            run.scan
                .fold
                .faults
                .affecting(scope, sent.time, end)
                .find_map(|f| {
                    let at = f.sure.filter(|at| at.index > sent.index)?;
                    f.is(FaultKind::ends).then_some((f, at))
                })
        };
        // An acquire cannot have taken the lock if its own worker held the lock until the crash.
        let last_grant = close.grant(result.details.grants.first().map(|g| g.id));
        let held_until = |act: &Act, crash: Stamp| {
            last_grant.is_some_and(|g| {
                g.who.worker == act.op.worker
                    && g.release.is_none()
                    && g.earliest_expiry().is_none_or(|expiry| expiry > crash.time)
            })
        };
        // The last holder's acquire or release, or a later acquire that a crash cut short.
        let act = close.acts.iter().rfind(|act| {
            let op = &act.op;
            let cut_short = op.f == F::Acquire && act.answer == Answer::Unknown;
            cut_short && crash(act).is_some_and(|(_, at)| !held_until(act, at))
                || match result.details.grants.first() {
                    Some(g) => {
                        op.invoke == g.acquire || op.f == F::Release && op.grant == Some(g.id)
                    }
                    None => Some(op.invoke.index) == close.cause,
                }
        })?;
        let killed = crash(act);
        let leased = act.answer == Answer::Ok && run.facts.system.lease;
        Some(Cause {
            act,
            killed,
            leased,
        })
    }

    /// Whether the client crashed during or after an acquire that is not known to have set a lease.
    pub(crate) fn crashed_without_lease(&self) -> bool {
        self.act.op.f == F::Acquire && self.killed.is_some() && !self.leased
    }

    /// What was observed, in one sentence.
    pub(crate) fn said(&self, naming: Naming) -> String {
        let op = &self.act.op;
        let (who, lock, at) = (
            naming.name(op.who.whole()),
            quoted(&op.name),
            seconds(op.invoke.time),
        );
        let done = seconds(self.act.answered.unwrap_or(op.invoke).time);
        let killed = self.killed.map(|(_, at)| seconds(at.time));
        let rest = match (op.f, self.act.answer == Answer::Ok, killed) {
            (F::Release, true, _) => format!(
                "had released lock {lock} by {done}. The history does not show whether that release or a later unsuccessful acquire left the lock taken"
            ),
            (F::Release, false, _) if self.act.answer != Answer::Unknown => {
                format!("sent a release of lock {lock} at {at}, which failed")
            }
            (F::Release, false, _) => {
                format!("sent a release of lock {lock} at {at} and received no response")
            }
            (_, true, Some(killed)) => {
                format!("acquired lock {lock} at {done} and was killed at {killed}")
            }
            (_, true, None) => format!("acquired lock {lock} at {done} and did not release it"),
            (_, false, Some(killed)) => format!(
                "requested lock {lock} at {at} and was killed at {killed} before it received a response"
            ),
            (_, false, None) => format!("requested lock {lock} at {at} and received no response"),
        };
        format!("{who} {rest}.")
    }
}

/// The first steps in the trace of a stuck lock: the operation that caused it, and any crash.
pub(crate) fn steps(run: &Run, exhibit: &Exhibit) -> Vec<Step> {
    let Some(Cause { act, killed, .. }) = Cause::of(run, exhibit) else {
        return Vec::new();
    };
    let (who, name) = (run.naming().name(act.op.who), quoted(&act.op.name));
    let worker = run.naming().name(act.op.who.whole());
    let (at, text) = match (act.op.f, &act.answer, act.answered) {
        (F::Release, ..) => (act.op.invoke, format!("{who} releases lock {name}")),
        (_, Answer::Ok, Some(at)) => (at, format!("{who} acquires lock {name}")),
        _ => (act.op.invoke, format!("{who} requests lock {name}")),
    };
    let mut known = exhibit.story.steps.iter().map(|s| s.index);
    let told = known.any(|i| i == act.op.invoke.index || Some(i) == act.answered.map(|a| a.index));
    let killed = killed.map(|(fault, at)| (at, format!("{} of {worker}", fault.fault)));
    let steps = [(!told).then_some((at, text)), killed];
    let steps = steps.into_iter().flatten();
    let step = |(at, text): (Stamp, String)| Step {
        index: at.index,
        time: at.time,
        text,
    };
    steps.map(step).collect()
}
