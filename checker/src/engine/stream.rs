//! Puts the events of a history into one strict order for the linearizability checkers, by giving
//! each event a distinct number, its *stamp*.
//!
//! If events are simultaneous (of equal `rank`), invocations come before completions, so that their
//! operations stay concurrent. The events of one process always keep their order.

use std::borrow::Borrow;

use fencepost_history::{Event, EventType, Process};
use hashbrown::HashMap;

use crate::error::CheckError;

/// Receives an event with its stamp.
pub(super) type Sink<'a> = dyn FnMut(&Event, u64) -> Result<(), CheckError> + 'a;
/// Passes every event, with its stamp, to a sink.
pub(super) type Feed<'a> = Box<dyn FnOnce(&mut Sink) -> Result<(), CheckError> + 'a>;

/// Gives each event a distinct stamp, in order of rank. Events of the same rank are concurrent, so
/// their invocations come before their completions, except that each process keeps its own order.
pub(crate) struct Stamps<E> {
    next: u64,
    rank: Option<u64>,
    /// The events of the current rank, with their line numbers.
    group: Vec<(E, u64)>,
    /// The number of ranks in which keeping each process's order also forced an order between
    /// different processes.
    pub forced: u64,
}

impl<E> Default for Stamps<E> {
    fn default() -> Self {
        Stamps {
            next: 0,
            rank: None,
            group: Vec::new(),
            forced: 0,
        }
    }
}

impl<E: Borrow<Event>> Stamps<E> {
    pub(crate) fn push(
        &mut self,
        event: E,
        rank: u64,
        line: u64,
        sink: &mut Sink,
    ) -> Result<(), CheckError> {
        if self.rank != Some(rank) {
            if self.rank > Some(rank) {
                return Err(CheckError::Malformed {
                    index: event.borrow().index,
                    line: Some(line),
                    what: "comes before the event above it: sort the history".to_owned(),
                });
            }
            self.flush(sink)?;
            self.rank = Some(rank);
        }
        self.group.push((event, line));
        Ok(())
    }

    pub(crate) fn flush(&mut self, sink: &mut Sink) -> Result<(), CheckError> {
        let mut hand = |(event, line): &(E, u64)| {
            let taken = sink(event.borrow(), self.next);
            self.next += 1;
            taken.map_err(|e| e.on(*line))
        };
        match self.group.as_slice() {
            [one] => hand(one)?,
            group => {
                let (layers, forced) = layers(group);
                self.forced += u64::from(forced);
                layers.into_iter().try_for_each(|i| hand(&group[i]))?;
            }
        }
        self.group.clear();
        Ok(())
    }
}

/// Orders a group of simultaneous events, keeping each process's order and adding as few other
/// constraints as possible. It works in rounds. Each has its invocations, followed by the
/// completions after which the same process invokes again. All other completions come last.
///
/// Returns the positions in that order, and whether it orders the calls of two different processes
/// although the history does not.
fn layers<E: Borrow<Event>>(group: &[(E, u64)]) -> (Vec<usize>, bool) {
    let mut round: HashMap<&Process, u64> = HashMap::new();
    let mut last: HashMap<&Process, usize> = HashMap::new();
    // Sort by round, then invocations before completions, then by position in the file.
    let mut at: Vec<(u64, bool, usize)> = Vec::with_capacity(group.len());
    for (i, (e, _)) in group.iter().enumerate() {
        let e: &Event = e.borrow();
        let invokes = e.kind == EventType::Invoke;
        let round = round.entry(&e.process).or_default();
        if let Some(done) = last.insert(&e.process, i)
            && invokes
        {
            // The process's previous call must complete before this invocation.
            at[done].0 = *round;
            *round += 1;
        }
        at.push((if invokes { *round } else { u64::MAX }, !invokes, i));
    }
    let inner = |a: &&(u64, bool, usize)| a.1 && a.0 != u64::MAX;
    let process = |i: usize| -> &Process { &group[i].0.borrow().process };
    let forced = at.iter().filter(inner).any(|done| {
        let later = |a: &(u64, bool, usize)| !a.1 && a.0 > done.0;
        at.iter()
            .any(|a| later(a) && process(a.2) != process(done.2))
    });
    at.sort_unstable();
    (at.into_iter().map(|a| a.2).collect(), forced)
}

/// Maps stamps back to event indexes.
#[derive(Default)]
pub(crate) struct Indexes {
    /// The stamps below this are equal to their events' indexes.
    same: u64,
    others: Vec<u64>,
}

impl Indexes {
    /// Records the index of the event that gets the next stamp.
    pub(crate) fn push(&mut self, index: u64) {
        match self.others.is_empty() && index == self.same {
            true => self.same += 1,
            false => self.others.push(index),
        }
    }

    pub(crate) fn of(&self, stamp: u64) -> u64 {
        let other = stamp.checked_sub(self.same);
        other.map_or(stamp, |at| {
            self.others.get(at as usize).copied().unwrap_or(stamp)
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_history::read_bytes;

    use super::*;

    fn ordered(events: &str) -> (Vec<usize>, bool) {
        let lines: Vec<String> = events
            .split(' ')
            .map(|e| {
                let (process, kind) = e.split_at(1);
                format!("{{\"time\":0,\"process\":{process},\"type\":\"{kind}\",\"f\":\"read\"}}")
            })
            .collect();
        let events = read_bytes(lines.join("\n")).unwrap().events;
        layers(&events.iter().map(|e| (e, 0)).collect::<Vec<_>>())
    }

    #[test]
    fn equal_times_keep_every_process_own_order_and_say_what_they_add() {
        assert_eq!(
            ordered("0invoke 0ok 1invoke 1ok"),
            (vec![0, 2, 1, 3], false)
        );
        assert_eq!(
            ordered("0invoke 0ok 0invoke 0ok"),
            (vec![0, 1, 2, 3], false)
        );
        // An earlier call of process 0 completes. The call of process 1 is concurrent with
        // everything.
        assert_eq!(
            ordered("0ok 0invoke 1invoke 1ok"),
            (vec![2, 0, 1, 3], false)
        );
        let both = ordered("0invoke 0ok 0invoke 0ok 1invoke 1ok 1invoke 1ok");
        assert_eq!(both, (vec![0, 4, 1, 5, 2, 6, 3, 7], true));
    }

    #[test]
    fn a_stamp_leads_to_its_event() {
        let mut all = Indexes::default();
        for index in [0, 1, 2, 5, 4, 9] {
            all.push(index);
        }
        let found: Vec<u64> = (0..7).map(|stamp| all.of(stamp)).collect();
        assert_eq!(found, [0, 1, 2, 5, 4, 9, 6]);
    }
}
