//! Defines the faults that a server case can inject, such as `isolate` in `isolate.leader`. Each
//! fault has one [`About`] constant with all of its properties.

use fencepost_history::words;

words! {
    /// What a step does to some servers.
    ServerFault {
        Isolate = "isolate",
        CutLink = "cut-link",
        Lag = "lag",
        Pause = "pause",
        Kill = "kill",
        Stop = "stop",
        Stall = "stall",
        ClockAhead = "clock-ahead",
        ClockBehind = "clock-behind",
        Restart = "restart",
        PowerCut = "power-cut",
        Replace = "replace",
        FailWrite = "fail-write",
        Damage = "damage",
    }
}

/// The state in which a fault leaves its servers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// The servers cannot take part in a majority until the `heal` step.
    Down,
    /// The servers can take part in a majority, but the fault is active until the `heal` step.
    Impaired,
    /// The fault ends by itself.
    Recovering,
}

/// What the test must be able to control in order to inject a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Capability {
    Pause,
    Restart,
    Clock,
    Network,
    Firewall,
    Disk,
    Membership,
}

/// The properties of one fault.
pub(crate) struct About {
    /// The category, such as `crash`, under which a finding reports this fault.
    kind: &'static str,
    /// Completes the sentence "The leader is …".
    pub participle: &'static str,
    leaves: State,
    /// Whether the fault can be timed to a disk operation, as in `kill.follower@catch-up`.
    pub is_aimable: bool,
    pub needs: Capability,
    /// What the driver asks the `nemesis` crate to inject: the fault's name there, and its
    /// parameters in JSON.
    pub order: (&'static str, &'static str),
}

const ISOLATE: About = About {
    kind: "partition",
    participle: "isolated from the other servers",
    leaves: State::Down,
    is_aimable: true,
    needs: Capability::Firewall,
    order: ("partition", "{}"),
};
const CUT_LINK: About = About {
    kind: "partition",
    participle: "left with one broken link",
    leaves: State::Impaired,
    is_aimable: false,
    needs: Capability::Firewall,
    order: ("partition", r#"{"shape": "halves"}"#),
};
/// The delay keeps each write uncommitted for a while, but is too short to cause an election.
const LAG: About = About {
    kind: "lag",
    participle: "heard by the other servers with a delay",
    leaves: State::Impaired,
    is_aimable: false,
    needs: Capability::Network,
    order: (
        "packets",
        r#"{"shape": {"delay_ms": 150}, "from": "nodes"}"#,
    ),
};
const PAUSE: About = About {
    kind: "pause",
    participle: "paused",
    leaves: State::Down,
    is_aimable: true,
    needs: Capability::Pause,
    order: ("pause", "{}"),
};
const KILL: About = About {
    kind: "crash",
    participle: "killed",
    leaves: State::Down,
    is_aimable: true,
    needs: Capability::Restart,
    order: ("kill", "{}"),
};
const STOP: About = About {
    participle: "shut down",
    order: ("kill", r#"{"grace_ms": 3000}"#),
    ..KILL
};
const STALL: About = About {
    kind: "stall",
    participle: "stalled at every disk sync",
    leaves: State::Down,
    is_aimable: false,
    needs: Capability::Disk,
    order: ("disk-slow", r#"{"ops": ["fsync"], "ms": 5000}"#),
};
/// The clock jumps by 5 minutes, which is longer than every lease of a case.
const CLOCK_AHEAD: About = About {
    kind: "clock",
    participle: "given a wall clock that is 5 minutes ahead",
    leaves: State::Impaired,
    is_aimable: false,
    needs: Capability::Clock,
    order: ("clock", r#"{"jump_s": 300}"#),
};
const CLOCK_BEHIND: About = About {
    kind: "clock",
    participle: "given a wall clock that is 5 minutes behind",
    leaves: State::Impaired,
    is_aimable: false,
    needs: Capability::Clock,
    order: ("clock", r#"{"jump_s": -300}"#),
};
const RESTART: About = About {
    kind: "crash",
    participle: "killed and restarted",
    leaves: State::Recovering,
    is_aimable: false,
    needs: Capability::Restart,
    order: ("kill", "{}"),
};
const POWER_CUT: About = About {
    kind: "power-cut",
    participle: "hit by a power cut and restarted",
    leaves: State::Recovering,
    is_aimable: true,
    needs: Capability::Disk,
    order: ("kill", "{}"),
};
const REPLACE: About = About {
    kind: "membership",
    participle: "wiped and added as a new member",
    leaves: State::Recovering,
    is_aimable: false,
    needs: Capability::Membership,
    order: ("member-replace", "{}"),
};
/// The driver injects this fault by itself, so the order only names it.
const FAIL_WRITE: About = About {
    kind: "disk-error",
    participle: "hit by a failed disk operation",
    leaves: State::Recovering,
    is_aimable: true,
    needs: Capability::Disk,
    order: ("disk-error", "{}"),
};
/// The driver adds the files to the order.
const DAMAGE: About = About {
    kind: "damaged-file",
    participle: "killed and left with a damaged file",
    leaves: State::Down,
    is_aimable: true,
    needs: Capability::Disk,
    order: ("disk-corrupt", "{}"),
};

impl ServerFault {
    pub(crate) fn about(self) -> About {
        match self {
            ServerFault::Isolate => ISOLATE,
            ServerFault::CutLink => CUT_LINK,
            ServerFault::Lag => LAG,
            ServerFault::Pause => PAUSE,
            ServerFault::Kill => KILL,
            ServerFault::Stop => STOP,
            ServerFault::Stall => STALL,
            ServerFault::ClockAhead => CLOCK_AHEAD,
            ServerFault::ClockBehind => CLOCK_BEHIND,
            ServerFault::Restart => RESTART,
            ServerFault::PowerCut => POWER_CUT,
            ServerFault::Replace => REPLACE,
            ServerFault::FailWrite => FAIL_WRITE,
            ServerFault::Damage => DAMAGE,
        }
    }

    pub(crate) fn kind(self) -> &'static str {
        self.about().kind
    }

    /// Whether the fault stays active until the `heal` step.
    pub(crate) fn lasts(self) -> bool {
        self.about().leaves != State::Recovering
    }

    /// Whether the servers cannot take part in a majority until the `heal` step.
    pub(crate) fn takes_down(self) -> bool {
        self.about().leaves == State::Down
    }

    /// Whether the fault is injected as an immediate kill, which holds for `kill`, `restart` and
    /// `power-cut`. It does not hold for `stop` and `damage`, although they also end the process.
    pub(crate) fn kills(self) -> bool {
        self.about().order == KILL.order
    }

    /// Whether the fault harms a server's data, so that even a correct server may stop for good.
    pub(crate) fn harms_storage(self) -> bool {
        matches!(self, ServerFault::FailWrite | ServerFault::Damage)
    }

    pub(crate) fn is_of_clock(self) -> bool {
        self.about().needs == Capability::Clock
    }
}
