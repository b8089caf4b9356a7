//! A write that came from a client whose lease had passed to another: who, why, and what the store
//! made of it.

use fencepost_checker::fold::{Fault, Grant, Stamp};
use fencepost_history::FaultKind;

use crate::read::Run;
use crate::read::scan::excerpt::{Act, Answer};
use crate::read::store::Late as Store;
use crate::words::about;

/// The late write of a story.
pub struct Late<'a> {
    pub write: &'a Act,
    /// The grant that it was made under.
    pub held: &'a Grant,
    /// Whom the lock belonged to by then.
    pub rival: &'a Grant,
    /// The rival's own write that was accepted before.
    pub newer: Option<&'a Act>,
    /// What kept the writer from noticing.
    pub fault: Option<&'a Fault>,
    pub store: Option<Store>,
}

impl<'a> Late<'a> {
    /// The latest write of the story that was answered although another had been granted the lock.
    pub fn of(run: &'a Run) -> Option<Late<'a>> {
        let close = &run.scan.close;
        let late = |write: &'a Act| {
            let known = write.answer == Answer::Ok || write.stale();
            let at = write.answered.filter(|_| write.writes() && known)?;
            let held = close.grant(write.op.grant)?;
            let after = |g: &&Grant| {
                g.conflicts(held) && g.later_than(held) && g.ok.index < at.index && held.over_at(at)
            };
            let told = close.told(at.index) || close.told(write.op.invoke.index);
            let rival = close.grants.iter().rfind(after).filter(|_| told)?;
            let newer = close.acts.iter().rfind(|a| {
                a.writes()
                    && a.op.grant == Some(rival.id)
                    && a.answer == Answer::Ok
                    && a.end() < at.index
            });
            let faults = &run.scan.fold.faults;
            let fault = faults.across(held.worker, held.end_time());
            let fault = fault.or_else(|| faults.across(held.worker, held.promised?));
            Some(Late {
                write,
                held,
                rival,
                newer,
                fault,
                store: run.store.late(&write.op),
            })
        };
        close.acts.iter().rev().find_map(late)
    }

    /// The writer and its rival, by their workers where those tell them apart.
    pub fn names(&self) -> (String, String) {
        let (a, b) = (self.held.who, self.rival.who);
        match a.worker != b.worker {
            true => (a.whole().to_string(), b.whole().to_string()),
            false => (a.to_string(), b.to_string()),
        }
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
            None if self.held.ttl.is_none() => {
                "A client that went on after it had lost its lock".into()
            }
            None => "A client that went on past the end of its lease".into(),
        }
    }
}

/// What a fault did to a client, for so long: `was paused for 2.5 s`.
pub(crate) fn suffered(fault: &Fault, last: i64) -> String {
    let span = fault.span();
    let length = span.map(|(from, to)| about(to.map_or(last, |t| t.time) - from.time));
    let length = length.map_or(String::new(), |l| format!(" for {l}"));
    match fault.kind {
        Some(FaultKind::Pause) => format!("was paused{length}"),
        Some(FaultKind::Cut) => format!("was cut off{length}"),
        Some(FaultKind::Packets) => format!("had a bad network{length}"),
        Some(FaultKind::Clock) => "had its clock bent".into(),
        Some(FaultKind::Kill) => "was killed".into(),
        Some(FaultKind::Disk) => "had a bad disk".into(),
        Some(FaultKind::Failover) | None => format!("was under a fault{length}"),
    }
}
