//! Counts the cycles of the load by their outcome, and measures the rate between the faults.
//!
//! A period begins with the first cycle that the service answers while no fault is active, and ends
//! with the next fault. The time until that cycle is recovery, which the `available` check limits.

/// How a lock cycle ended. Only the first two outcomes count as served.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Outcome {
    #[default]
    Granted,
    Busy,
    /// The client got its lock, but the store rejected the token.
    Rejected,
    Error,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cycles {
    pub granted: u64,
    pub busy: u64,
    pub rejected: u64,
    pub errors: u64,
}

impl Cycles {
    pub(crate) fn add(&mut self, outcome: Outcome) {
        match outcome {
            Outcome::Granted => self.granted += 1,
            Outcome::Busy => self.busy += 1,
            Outcome::Rejected => self.rejected += 1,
            Outcome::Error => self.errors += 1,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Recovering,
    Serving {
        since: i64,
    },
    Faulted,
    Ended,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Throughput {
    state: State,
    /// The total length of the periods that have ended.
    pub nanos: i64,
    pub cycles: Cycles,
}

impl Throughput {
    /// Counts a cycle that was sent at `sent` and has ended. If it failed, it counts only if it was
    /// sent within the period, because a fault may have caused an earlier failure.
    pub(crate) fn count_cycle(&mut self, outcome: Outcome, sent: i64, now: i64) {
        if self.state == State::Recovering && outcome != Outcome::Error {
            self.state = State::Serving { since: now };
        }
        let State::Serving { since } = self.state else {
            return;
        };

        if matches!(outcome, Outcome::Granted | Outcome::Busy) || sent >= since {
            self.cycles.add(outcome);
        }
    }

    pub(crate) fn set_faulted(&mut self, is_faulted: bool, now: i64) {
        match self.state {
            State::Ended => {}
            _ if is_faulted => self.end_period(State::Faulted, now),
            State::Faulted => self.state = State::Recovering,
            State::Recovering | State::Serving { .. } => {}
        }
    }

    pub(crate) fn end(&mut self, now: i64) {
        self.end_period(State::Ended, now);
    }

    fn end_period(&mut self, next: State, now: i64) {
        if let State::Serving { since } = self.state {
            self.nanos += now - since;
        }
        self.state = next;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_and_recovery_are_left_out_but_a_later_stall_counts() {
        let mut rate = Throughput::default();
        rate.count_cycle(Outcome::Granted, 0, 0);
        rate.set_faulted(true, 10);
        rate.count_cycle(Outcome::Granted, 14, 15);
        rate.set_faulted(false, 20);
        rate.count_cycle(Outcome::Error, 21, 22);
        rate.count_cycle(Outcome::Busy, 29, 30);
        rate.count_cycle(Outcome::Error, 18, 31);
        rate.count_cycle(Outcome::Error, 32, 33);
        rate.count_cycle(Outcome::Rejected, 34, 35);
        rate.end(130);
        rate.set_faulted(false, 131);
        rate.count_cycle(Outcome::Granted, 139, 140);

        let one_of_each = Cycles {
            granted: 1,
            busy: 1,
            rejected: 1,
            errors: 1,
        };
        assert_eq!((rate.nanos, rate.cycles), (110, one_of_each));
    }
}
