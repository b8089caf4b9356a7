//! Decides when a run moves to its next phase. The phases are setup, warm-up, situations, load with
//! faults, healing, load without faults, waiting for open operations, and closing the workers. It
//! does no I/O.

use std::time::Duration;

use super::api::Settings;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub(crate) enum Phase {
    Setup,
    /// The load rises to its rate. Only an audited run has this phase.
    WarmUp,
    Situations,
    /// The fault plans run.
    Load,
    /// No new fault starts, and the active ones are healed.
    Healing,
    /// The load continues without faults, so that the service can show that it has recovered.
    Calm,
    Drain,
    Closing,
    Done,
}

/// How long the load may be extended so that a fault can reach its planned end.
const OVERTIME: i64 = 30_000_000_000;
/// How long the load may be extended for a fault that still awaits its trigger.
const LATE: i64 = 10_000_000_000;
/// The time limit for healing all faults.
const HEALING: i64 = 90_000_000_000;
/// The time limit for healing after a rolling fault, which waits for each server in turn.
const ROLLING: i64 = 10 * HEALING;
/// The time limit for the last operations of a run that ends early.
const HURRIED: i64 = 5_000_000_000;
/// The time limit for the workers to exit at the end of a run.
const CLOSING: i64 = 3_000_000_000;
/// Extra time for one more ping, which shows whether an overdue operation or its worker hangs.
const PING_ROUND: i64 = 900_000_000;

/// The state of a run that decides when a phase ends. Each method is called only if needed.
pub(crate) trait Standing {
    /// Whether every worker has responded to `init`.
    fn ready(&self) -> bool;
    /// Whether the warm-up is over.
    fn warm(&self) -> bool;
    /// Whether a situation has yet to end.
    fn in_situation(&self) -> bool;
    /// Whether the audit has yet to be decided.
    fn auditing(&self) -> bool;
    /// Whether the run must end as soon as it can do so cleanly.
    fn hurried(&self) -> bool;
    /// Whether a fault is being injected or healed.
    fn acting(&self) -> bool;
    /// Whether a fault that changes servers in turn has begun, which may delay other faults.
    fn rolling(&self) -> bool;
    /// Whether an active fault has yet to reach its planned end.
    fn awaits_end(&self) -> bool;
    /// Whether a fault is still waiting for its trigger.
    fn awaits_event(&self) -> bool;
    /// Whether acquires are failing and none was ever granted.
    fn never_granted(&self) -> bool;
    /// Whether some worker's acquires have only failed or hung since all faults were healed.
    fn unserved(&self) -> bool;
    /// Whether no client has an operation in progress.
    fn at_rest(&self) -> bool;
    /// Whether every worker has exited.
    fn alone(&self) -> bool;
    /// Whether writing the history has failed, in which case no request may be sent.
    fn mute(&self) -> bool;
}

/// What happens when a phase of the run ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    /// The run moves to this phase.
    To(Phase),
    /// Every acquire has failed, so faults would prove nothing and the run ends.
    Useless,
    /// The faults were not healed within the time limit.
    Unhealed,
}

pub(crate) struct Phases {
    now: Phase,
    since: i64,
    /// The phase that follows the setup.
    first: Phase,
    /// When that phase began.
    began: Option<i64>,
    /// When [`Phase::Load`] began, from which the times of the fault plans count.
    load_began: Option<i64>,
    first_grant: i64,
    patience: i64,
    duration: i64,
    calm: i64,
    recovery: i64,
}

impl Phases {
    pub(crate) fn new(cfg: &Settings) -> Self {
        let first = if cfg.audited {
            Phase::WarmUp
        } else if cfg.situations.is_empty() {
            Phase::Load
        } else {
            Phase::Situations
        };
        Phases {
            now: Phase::Setup,
            since: 0,
            first,
            began: None,
            load_began: None,
            first_grant: cfg.first_grant(),
            patience: cfg.patience(),
            duration: cfg.duration,
            calm: cfg.calm,
            recovery: cfg.recovery,
        }
    }

    pub(crate) fn now(&self) -> Phase {
        self.now
    }

    /// Whether new cycles may begin. They may from the start of the load until the drain phase.
    pub(crate) fn under_load(&self) -> bool {
        (Phase::WarmUp..Phase::Drain).contains(&self.now)
    }

    pub(crate) fn enter(&mut self, phase: Phase, at: i64) {
        (self.now, self.since) = (phase, at);
        if phase == self.first {
            self.began = Some(at);
        }
        if phase == Phase::Load {
            self.load_began = Some(at);
        }
    }

    /// The time since the first cycle could begin.
    pub(crate) fn elapsed(&self, now: i64) -> Duration {
        let nanos = self.began.map_or(0, |began| (now - began).max(0));
        Duration::from_nanos(nanos.unsigned_abs())
    }

    /// The time since [`Phase::Load`] began, or `None` if it has not.
    pub(crate) fn since_load(&self, now: i64) -> Option<Duration> {
        let began = self.load_began?;
        Some(Duration::from_nanos((now - began).max(0).unsigned_abs()))
    }

    /// Converts a time since the load began into nanoseconds since the run began.
    pub(crate) fn in_load(&self, after: Duration) -> Option<i64> {
        Some(self.load_began? + after.as_nanos() as i64)
    }

    /// Returns what comes next, if the current phase is over.
    pub(crate) fn turn(&self, now: i64, run: &impl Standing) -> Option<Turn> {
        let so_far = now - self.since;
        let (over, turn) = match self.now {
            Phase::Setup => (run.ready(), Turn::To(self.first)),
            Phase::Done => return None,
            Phase::WarmUp if run.never_granted() => (run.warm(), Turn::Useless),
            Phase::WarmUp => (run.warm(), Turn::To(Phase::Situations)),
            Phase::Situations => (!run.in_situation(), Turn::To(Phase::Load)),
            Phase::Load if so_far > self.first_grant && run.never_granted() => {
                (true, Turn::Useless)
            }
            Phase::Load => (self.load_is_over(so_far, run), Turn::To(Phase::Healing)),
            Phase::Healing if !run.acting() => (true, Turn::To(Phase::Calm)),
            Phase::Healing => (
                so_far > ROLLING || (so_far > HEALING && !run.rolling()),
                Turn::Unhealed,
            ),
            Phase::Calm => (
                run.hurried() || self.calm_is_over(so_far, run),
                Turn::To(Phase::Drain),
            ),
            Phase::Drain => {
                let limit = (self.patience + PING_ROUND).min(if run.hurried() {
                    HURRIED
                } else {
                    i64::MAX
                });
                let over = run.alone() || run.mute() || run.at_rest() || so_far > limit;
                (over, Turn::To(Phase::Closing))
            }
            Phase::Closing => (run.alone() || so_far > CLOSING, Turn::To(Phase::Done)),
        };
        over.then_some(turn)
    }

    /// Whether the load has lasted for the scenario's duration. It is extended while a fault awaits
    /// its trigger or its planned end, so that a slow machine does not change the result.
    fn load_is_over(&self, so_far: i64, run: &impl Standing) -> bool {
        let over = so_far - self.duration;
        over >= 0 && (over > OVERTIME || !run.awaits_end()) && (over > LATE || !run.awaits_event())
    }

    /// Whether the fault-free period is over. While a worker's acquires fail or hang, the period is
    /// extended beyond the allowed recovery time, so that a short period cannot hide an outage.
    fn calm_is_over(&self, so_far: i64, run: &impl Standing) -> bool {
        let enough = self.recovery.saturating_add(self.patience);
        so_far >= self.calm && (!run.unserved() || so_far > enough) && !run.auditing()
    }

    /// The time at which the phase is planned to end, if it has one.
    pub(crate) fn due(&self, now: i64) -> Option<i64> {
        match self.now {
            Phase::Load => Some(self.since + self.duration).filter(|end| *end > now),
            Phase::Calm => Some(self.since + self.calm).filter(|end| *end > now),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default)]
    struct Run {
        ready: bool,
        warm: bool,
        in_situation: bool,
        auditing: bool,
        hurried: bool,
        acting: bool,
        rolling: bool,
        awaits_end: bool,
        awaits_event: bool,
        never_granted: bool,
        unserved: bool,
        at_rest: bool,
        alone: bool,
        mute: bool,
    }

    macro_rules! standing {
        ($($name:ident),*) => {
            impl Standing for Run {
                $(fn $name(&self) -> bool {
                    self.$name
                })*
            }
        };
    }
    standing!(
        ready,
        warm,
        in_situation,
        auditing,
        hurried,
        acting,
        rolling,
        awaits_end,
        awaits_event,
        never_granted,
        unserved,
        at_rest,
        alone,
        mute
    );

    const SECOND: i64 = 1_000_000_000;

    fn phases(now: Phase) -> Phases {
        Phases {
            now,
            since: 0,
            first: Phase::Load,
            began: None,
            load_began: None,
            first_grant: 2 * SECOND,
            patience: 10 * SECOND,
            duration: 20 * SECOND,
            calm: 3 * SECOND,
            recovery: 5 * SECOND,
        }
    }

    #[test]
    fn a_load_waits_for_a_fault_to_end_but_not_for_ever() {
        let load = phases(Phase::Load);
        let holds = Run {
            awaits_end: true,
            ..Run::default()
        };
        assert_eq!(load.turn(19 * SECOND, &Run::default()), None);
        assert_eq!(
            load.turn(20 * SECOND, &Run::default()),
            Some(Turn::To(Phase::Healing))
        );
        assert_eq!(load.turn(49 * SECOND, &holds), None);
        assert_eq!(
            load.turn(51 * SECOND, &holds),
            Some(Turn::To(Phase::Healing))
        );
        let late = Run {
            awaits_event: true,
            ..Run::default()
        };
        assert_eq!(load.turn(30 * SECOND, &late), None);
        assert_eq!(
            load.turn(31 * SECOND, &late),
            Some(Turn::To(Phase::Healing))
        );
        let vain = Run {
            never_granted: true,
            ..Run::default()
        };
        assert_eq!(load.turn(SECOND, &vain), None);
        assert_eq!(load.turn(3 * SECOND, &vain), Some(Turn::Useless));
    }

    #[test]
    fn a_heal_that_does_not_end_is_given_up() {
        let healing = phases(Phase::Healing);
        let acts = Run {
            acting: true,
            ..Run::default()
        };
        assert_eq!(
            healing.turn(0, &Run::default()),
            Some(Turn::To(Phase::Calm))
        );
        assert_eq!(healing.turn(HEALING, &acts), None);
        assert_eq!(healing.turn(HEALING + 1, &acts), Some(Turn::Unhealed));
        let rolls = Run {
            rolling: true,
            ..acts
        };
        assert_eq!(healing.turn(ROLLING, &rolls), None);
        assert_eq!(healing.turn(ROLLING + 1, &rolls), Some(Turn::Unhealed));
    }

    #[test]
    fn the_calm_part_hides_no_outage() {
        let calm = phases(Phase::Calm);
        let drain = Some(Turn::To(Phase::Drain));
        let unserved = Run {
            unserved: true,
            ..Run::default()
        };
        assert_eq!(calm.turn(3 * SECOND, &Run::default()), drain);
        assert_eq!(calm.turn(15 * SECOND, &unserved), None);
        assert_eq!(calm.turn(15 * SECOND + 1, &unserved), drain);
        let hurried = Run {
            hurried: true,
            ..unserved
        };
        assert_eq!(calm.turn(0, &hurried), drain);
    }

    #[test]
    fn what_is_under_way_is_waited_for_less_long_in_a_hurry() {
        let drain = phases(Phase::Drain);
        let closing = Some(Turn::To(Phase::Closing));
        let hurried = Run {
            hurried: true,
            ..Run::default()
        };
        assert_eq!(drain.turn(6 * SECOND, &Run::default()), None);
        assert_eq!(drain.turn(6 * SECOND, &hurried), closing);
        assert_eq!(drain.turn(11 * SECOND, &Run::default()), closing);
        let at_rest = Run {
            at_rest: true,
            ..Run::default()
        };
        assert_eq!(drain.turn(0, &at_rest), closing);
    }
}
