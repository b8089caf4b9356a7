//! Describes a write that a client made after its lock had been granted to another client.

use fencepost_checker::fold::{Fault, Grant, Naming, Stamp};
use fencepost_checker::verdict::Role;

use super::phrases::{name_pair, token};
use crate::explain::fault_effects::suffered;
use crate::read::Run;
use crate::read::exhibit::Exhibit;
use crate::read::scan::excerpt::{Act, Answer};
use crate::read::store::Late as Store;
use crate::words::{quoted, seconds};

/// The late write of the reported violation.
pub struct Late<'a> {
    pub write: &'a Act,
    /// The grant under which the write was made.
    pub held: &'a Grant,
    /// The grant that had replaced it.
    pub rival: &'a Grant,
    /// The rival's own write, if the store accepted one first.
    pub newer: Option<&'a Act>,
    /// The pause that delayed the write, or else the fault that kept the writer from noticing the
    /// expiry.
    pub fault: Option<&'a Fault>,
    pub store: Option<Store>,
}

impl<'a> Late<'a> {
    /// The write that the finding names. If the finding names none, as in an older `verdict.json`,
    /// the checker's rule is applied to the writes in the trace.
    pub fn of(run: &'a Run) -> Option<Late<'a>> {
        Late::of_exhibit(run, run.lead()?)
    }

    pub(crate) fn of_exhibit(run: &'a Run, exhibit: &'a Exhibit) -> Option<Late<'a>> {
        let (close, details) = (&exhibit.close, exhibit.details());
        let named = details
            .operation
            .as_ref()
            .filter(|o| o.role == Role::LateWrite);
        let late = |write: &'a Act| {
            let reached_store = write.answer == Answer::Ok || write.stale();
            let at = write.answered.filter(|_| write.writes() && reached_store)?;
            let held = close.grant(write.op.grant)?;
            let rival = match named {
                Some(op) if op.invoke == write.op.invoke => {
                    close.grant(Some(details.grants.last()?.id))?
                }
                None if close.tells(write) => held.late_write(write.op.act, &close.grants)?,
                _ => return None,
            };
            let newer = close.acts.iter().rfind(|a| {
                a.writes()
                    && a.op.grant == Some(rival.id)
                    && a.answer == Answer::Ok
                    && a.end() < at.index
            });
            let faults = &run.scan.fold.faults;
            let pause = faults.pause_of(held.worker, write.op.invoke.time, at.time);
            let fault = pause.or_else(|| faults.hid_expiry(held));
            Some(Late {
                write,
                held,
                rival,
                newer,
                fault: fault.filter(|f| f.sure.is_some() && f.start.index < at.index),
                store: run.store.late(&write.op),
            })
        };
        close.acts.iter().rev().find_map(late)
    }

    /// The names of the writer and its rival.
    pub fn names(&self) -> (String, String) {
        name_pair(Naming::default(), self.held.who, self.rival.who)
    }

    pub fn refused(&self) -> bool {
        self.write.stale()
    }

    pub fn at(&self) -> Stamp {
        self.write.answered.unwrap_or(self.write.op.invoke)
    }

    /// `A client that was paused for 2.5 s`.
    pub fn client(&self, last: i64) -> String {
        match self.fault {
            Some(fault) => format!("A client that {}", suffered(fault, last)),
            None => "A client that no longer held the lock".into(),
        }
    }

    /// States, in order of time, the writer's fault, the earliest expiry of its lease, the rival's
    /// grant and the write's result.
    pub(super) fn account(&self, naming: Naming, last: i64) -> String {
        let (writer, rival) = name_pair(naming, self.held.who, self.rival.who);
        let (held, at) = (self.held, seconds(self.at().time));
        let write = format!("a write by {writer}{}", token(held.fence));
        let result = match (self.refused(), self.newer.and_then(|w| w.answered)) {
            (true, _) => format!("the store rejected {write}"),
            (false, Some(newer)) => format!(
                "{write} replaced what {rival} had written at {}",
                seconds(newer.time)
            ),
            (false, None) => format!("the store accepted {write}"),
        };

        let fault = self.fault.map_or(String::new(), |fault| {
            let began = seconds(fault.began().time);
            format!("At {began}, {writer} {}. ", suffered(fault, last))
        });
        let expiry = held.ttl.and(held.earliest_expiry());
        let expiry = expiry.filter(|time| *time <= self.rival.ok.time);
        let expiry = expiry.map_or(String::new(), |time| {
            format!(
                "The lease of {writer} may have expired at {}. ",
                seconds(time)
            )
        });
        format!(
            "{fault}{expiry}At {}, {rival}{} acquired lock {}. At {at}, {result}.",
            seconds(self.rival.ok.time),
            token(self.rival.fence),
            quoted(&held.name),
        )
    }
}
