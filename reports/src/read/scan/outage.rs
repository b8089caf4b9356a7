//! Measures each fault's *outage*: the longest gap between two consecutive grants, of any lock,
//! that overlaps the fault. The report of a run and the figures of a batch share this definition.

use fencepost_checker::fold::{Fault, Recovery};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outage {
    /// The longest gap between grants that overlaps the fault, in nanoseconds, or `None` if no
    /// grant came before or after. The fault counts from its attempt, because its effect may be
    /// over before its receipt, until it was provably healed.
    pub longest: Option<i64>,
    /// The time from the fault's end to the next grant, even if other faults are still active.
    pub next_grant: Option<i64>,
}

#[derive(Debug, Default)]
pub struct Outages {
    /// Indexed by the number of the fault.
    pub of: Vec<Outage>,
    /// The faults that have not yet been followed by a grant after their healing.
    open: Vec<usize>,
    last: Option<i64>,
}

impl Outages {
    /// Records a grant at the time `now`.
    pub fn granted(&mut self, now: i64, faults: &[Fault]) {
        for number in self.of.len()..faults.len() {
            self.of.push(Outage::default());
            self.open.push(number);
        }
        let (of, before) = (&mut self.of, self.last.replace(now));
        self.open.retain(|&number| {
            let fault = &faults[number];
            let it = &mut of[number];
            if fault.skipped {
                *it = Outage::default();
                return false;
            }
            it.longest = it.longest.max(before.map(|before| now - before));
            it.next_grant = fault.end.and_then(|end| {
                let mut recovery = Recovery::after(end.time);
                recovery.granted(now);
                recovery.time()
            });
            fault.end.is_none()
        });
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_checker::fold::Fold;
    use fencepost_history::RunFile;

    use super::*;

    #[test]
    fn an_outage_is_the_longest_gap_that_a_fault_touches() {
        let line = |index: u64, time: u64, action: &str, status: &str| {
            format!(
                r#"{{"index":{index},"time":{time},"process":"nemesis","type":"info","f":"fault","value":{{"id":"f","fault":"kill","kind":"kill","action":"{action}","status":"{status}"}}}}
"#
            )
        };
        let text = [
            line(0, 100, "install", "started"),
            line(1, 110, "install", "installed"),
            line(2, 300, "heal", "started"),
            line(3, 320, "heal", "healed"),
        ];
        let read = fencepost_history::read_bytes(text.concat().as_bytes()).unwrap();
        let mut fold = Fold::new(&RunFile::default());
        let mut outages = Outages::default();
        for at in [10, 60, 105, 180, 350, 900] {
            for event in read
                .events
                .iter()
                .filter(|e| e.time < at && e.time > at - 600)
            {
                if fold.faults.all.is_empty() || event.index > 0 {
                    fold.step(event);
                }
            }
            outages.granted(at, &fold.faults.all);
        }
        let it = outages.of[0];
        assert_eq!((it.longest, it.next_grant), (Some(170), Some(30)));
    }
}
