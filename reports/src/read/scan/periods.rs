//! Counts the acquires and their results before, during and after each fault.

use fencepost_checker::fold::{Fault, Op};
use fencepost_history::EventType;
use hdrhistogram::Histogram;

/// Beyond this many parts, a new period joins an earlier part with the same faults.
const MAX: usize = 16;

/// The acquires that were requested in one part of the load.
#[derive(Clone, Debug)]
pub struct Part {
    /// The numbers of the active faults.
    pub faults: Vec<usize>,
    /// Whether any fault had taken effect by then.
    pub after: bool,
    pub from: i64,
    /// The total duration of its periods, in nanoseconds.
    pub length: i64,
    pub asked: u64,
    pub granted: u64,
    /// The acquires that definitely failed, including those that found the lock busy.
    pub refused: u64,
    /// Microseconds from the scheduled start to the grant.
    pub latency: Histogram<u32>,
}

/// The load, divided into periods with the same active faults.
#[derive(Debug, Default)]
pub struct Parts {
    all: Vec<Part>,
    /// The start of each period, and the index of its part.
    begins: Vec<(i64, usize)>,
    open: bool,
    /// When the load ended.
    over: Option<i64>,
}

impl Parts {
    pub fn open(&self) -> bool {
        self.open
    }

    /// Starts a period, because the load begins or the active faults have changed.
    pub fn turn(&mut self, now: i64, faults: &[Fault]) {
        let holds =
            |f: &&(usize, &Fault)| f.1.heal.is_none() && f.1.end.is_none() && f.1.sure.is_some();
        let numbered: Vec<(usize, &Fault)> = faults.iter().enumerate().collect();
        let in_force: Vec<usize> = numbered.iter().filter(holds).map(|(i, _)| *i).collect();
        let after = faults.iter().any(|f| f.sure.is_some());
        let same = |p: &Part| p.faults == in_force && p.after == after;
        if self.open
            && self
                .begins
                .last()
                .is_some_and(|(_, at)| same(&self.all[*at]))
        {
            return;
        }
        self.close(now);
        self.open = true;
        let names = |of: &[usize]| -> Vec<_> {
            let mut names: Vec<_> = of.iter().map(|i| faults[*i].fault.clone()).collect();
            names.sort();
            names.dedup();
            names
        };
        let alike = |p: &Part| p.after == after && names(&p.faults) == names(&in_force);
        let known = match self.all.len() >= MAX {
            true => self.all.iter().position(alike),
            false => None,
        };
        let part = known.unwrap_or(self.all.len());
        if part == self.all.len() {
            self.all.push(Part {
                faults: in_force,
                after,
                from: now,
                length: 0,
                asked: 0,
                granted: 0,
                refused: 0,
                latency: Histogram::new(3).expect("invariant: three digits are within the range"),
            });
        }
        self.begins.push((now, part));
    }

    /// Records the end of the load.
    pub fn end(&mut self, now: i64) {
        self.close(now);
        self.open = false;
        self.over.get_or_insert(now);
    }

    fn close(&mut self, now: i64) {
        if let (true, Some((from, part))) = (self.open, self.begins.last()) {
            self.all[*part].length += (now - from).max(0);
        }
    }

    fn at(&mut self, time: i64) -> Option<&mut Part> {
        if self.over.is_some_and(|over| over <= time) {
            return None;
        }
        let after = self.begins.partition_point(|(from, _)| *from <= time);
        let (_, part) = self.begins.get(after.checked_sub(1)?)?;
        self.all.get_mut(*part)
    }

    /// Counts an acquire that was requested at `time`.
    pub fn asked(&mut self, time: i64) {
        if let Some(part) = self.at(time) {
            part.asked += 1;
        }
    }

    /// Records the response to an acquire that was scheduled to begin at `start`.
    pub fn answered(&mut self, op: &Op, kind: EventType, start: i64, now: i64) {
        let Some(part) = self.at(op.invoke.time) else {
            return;
        };
        match kind {
            EventType::Ok => {
                part.granted += 1;
                let us = u64::try_from((now - start) / 1_000).unwrap_or(0);
                // Histograms resize themselves, so that no value is out of range.
                let _ = part.latency.record(us);
            }
            EventType::Fail => part.refused += 1,
            EventType::Info | EventType::Invoke => {}
        }
    }

    /// All parts in the order in which they began.
    pub fn all(&self) -> &[Part] {
        &self.all
    }
}
