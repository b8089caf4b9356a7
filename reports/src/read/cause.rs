//! How a lock came to stay taken: who took it last, or gave it back, before it was refused for
//! ever.

use fencepost_checker::fold::{F, Fault, Stamp};
use fencepost_checker::verdict::Step;
use fencepost_history::FaultKind;

use super::Run;
use crate::read::scan::excerpt::{Act, Answer};
use crate::words::seconds;

pub(crate) struct Cause<'a> {
    act: &'a Act,
    /// Its worker's death, after it had asked.
    killed: Option<(&'a Fault, Stamp)>,
}

impl Cause<'_> {
    pub(crate) fn of(run: &Run) -> Option<Cause<'_>> {
        let close = &run.scan.close;
        let index = close.cause?;
        let act = close.acts.iter().find(|a| a.op.invoke.index == index)?;
        let mut faults = run.scan.fold.faults.all.iter();
        let killed = faults.find_map(|f| {
            let ours = act.op.worker.is_some_and(|w| f.workers.contains(&w));
            let at = f.sure.filter(|at| at.index > index)?;
            (ours && f.is(FaultKind::ends)).then_some((f, at))
        });
        Some(Cause { act, killed })
    }

    /// Whether whoever could free the lock does not know that it should.
    pub(crate) fn orphaned(&self) -> bool {
        self.act.op.f == F::Acquire || self.act.answer != Answer::Ok
    }

    /// In one sentence, after one that names the lock.
    pub(crate) fn said(&self) -> String {
        let op = &self.act.op;
        let (who, at) = (op.who.whole(), seconds(op.invoke.time));
        let done = seconds(self.act.answered.unwrap_or(op.invoke).time);
        let killed = self.killed.map(|(_, at)| seconds(at.time));
        match (op.f, self.act.answer == Answer::Ok, killed) {
            (F::Release, true, _) => format!(
                "{who} had given it back by {done}. What keeps it since is not in the record: a renewal after the release, perhaps, \
                 or someone gone who stands first in the queue."
            ),
            (F::Release, false, _) => {
                format!("{who} gave it back at {at}, and never heard an answer.")
            }
            (_, true, Some(killed)) => {
                format!("{who} had been granted it, and was killed at {killed}.")
            }
            (_, true, None) => format!("{who} had asked for it at {at}, and never gave it back."),
            (_, false, Some(killed)) => {
                format!(
                    "{who} asked for it at {at}, and was killed at {killed} before it heard an answer."
                )
            }
            (_, false, None) => format!("{who} asked for it at {at}, and never heard an answer."),
        }
    }
}

/// What the story of such a lock begins with.
pub(crate) fn steps(run: &Run) -> Vec<Step> {
    let Some(Cause { act, killed }) = Cause::of(run) else {
        return Vec::new();
    };
    let (who, name) = (act.op.who, &act.op.name);
    let (at, text) = match (act.op.f, &act.answer, act.answered) {
        (F::Release, ..) => (act.op.invoke, format!("{who} gives {name} back")),
        (_, Answer::Ok, Some(at)) => (at, format!("{who} is granted {name}")),
        _ => (act.op.invoke, format!("{who} asks for {name}")),
    };
    let mut known = run.story.iter().flat_map(|s| &s.steps).map(|s| s.index);
    let told = act.answered.is_some_and(|at| known.any(|i| i == at.index));
    let killed = killed.map(|(fault, at)| (at, format!("{} of {}", fault.fault, who.whole())));
    let steps = [Some((at, text)).filter(|_| !told), killed];
    let steps = steps.into_iter().flatten();
    let step = |(at, text): (Stamp, String)| Step {
        index: at.index,
        time: at.time,
        text,
    };
    steps.map(step).collect()
}
