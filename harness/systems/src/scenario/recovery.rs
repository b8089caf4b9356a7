//! Adapts a scenario to a system that states a longer recovery time than the scenario allows.

use std::time::Duration;

use fencepost_nemesis::schedule::{Demand, Plan, Span};

use super::types::{Scenario, longest, shortest};

fn lengthened(span: &Span, by: Duration, ttl: Duration) -> Span {
    match span {
        Span::Between(low, high) => Span::Between(
            Box::new(lengthened(low, by, ttl)),
            Box::new(lengthened(high, by, ttl)),
        ),
        one => Span::Fixed(longest(one, ttl) + by),
    }
}

/// The earliest time at which a planned fault may start, if the plan sets one.
fn start(plan: &mut Plan) -> Option<&mut Span> {
    let trigger = plan.on.as_mut().and_then(|on| on.not_before.as_mut());
    plan.at.as_mut().or(trigger)
}

impl Scenario {
    /// Raises `allow.recovery` and each `serves = "within …"` to `recovery`. A fault with `serves`
    /// lasts longer by the same amount, so availability is still tested. Later faults are delayed.
    pub fn allow_recovery(&mut self, recovery: Duration) {
        let ttl = self.ttl();
        if longest(&self.allow.recovery, ttl) < recovery {
            self.allow.recovery = Span::Fixed(recovery);
        }
        for index in 0..self.faults.len() {
            let plan = &mut self.faults[index];
            let Some(Demand::Within(within)) = &mut plan.serves else {
                continue;
            };
            let extra = recovery.saturating_sub(shortest(within, ttl));
            if extra.is_zero() {
                continue;
            }
            *within = Span::Fixed(recovery);
            plan.hold = plan.hold.as_ref().map(|span| lengthened(span, extra, ttl));
            let begins = start(plan).map_or(Duration::ZERO, |span| shortest(span, ttl));
            for later in self.faults.iter_mut().filter_map(start) {
                if shortest(later, ttl) > begins {
                    *later = lengthened(later, extra, ttl);
                }
            }
            self.load.duration = lengthened(&self.load.duration, extra, ttl);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::scenario::find;

    #[test]
    fn a_slow_election_gets_its_time_and_a_fault_that_outlasts_it() {
        let seconds = |n| Span::Fixed(Duration::from_secs(n));
        let mut s = find("leader-cut").unwrap();
        s.allow_recovery(Duration::from_secs(2));
        assert_eq!(s, find("leader-cut").unwrap());
        s.allow_recovery(Duration::from_secs(12));
        assert_eq!(s.faults[0].serves, Some(Demand::Within(seconds(12))));
        assert_eq!(s.faults[0].at, Some(seconds(3)));
        assert_eq!(s.faults[0].hold, Some(seconds(15)));
        assert_eq!(start(&mut s.faults[1]).cloned(), Some(seconds(19)));
        assert_eq!(s.load.duration, seconds(23));
        assert_eq!(s.allow.recovery, seconds(12));
    }
}
