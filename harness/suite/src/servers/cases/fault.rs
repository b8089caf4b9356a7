//! Defines the faults that a server case can inject, such as `isolate` in `isolate.leader`. Each
//! fault has one [`About`] constant with all of its properties.

use fencepost_history::{FaultName, words};
use fencepost_nemesis::presets::{self, Preset};

words! {
    /// What a step does to some servers. Its word is part of the names of cases.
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
    /// The name under which a finding reports this fault, such as `kill` for `restart`.
    reported_as: FaultName,
    /// Completes the sentence "The leader is …".
    pub participle: &'static str,
    leaves: State,
    /// Whether the fault can be timed to a disk operation, as in `kill.follower@catch-up`.
    pub is_aimable: bool,
    pub needs: Capability,
    /// What the nemesis injects. It is `None` for a fault of the storage, which depends on the
    /// disk operations and the files that the driver finds.
    pub preset: Option<fn() -> Preset>,
}

const ISOLATE: About = About {
    reported_as: FaultName::Partition,
    participle: "isolated from the other servers",
    leaves: State::Down,
    is_aimable: true,
    needs: Capability::Firewall,
    preset: Some(presets::isolate),
};
const CUT_LINK: About = About {
    reported_as: FaultName::Partition,
    participle: "left with one broken link",
    leaves: State::Impaired,
    is_aimable: false,
    needs: Capability::Firewall,
    preset: Some(presets::split_in_halves),
};
/// The delay keeps each write uncommitted for a while, but is too short to cause an election.
const LAG: About = About {
    reported_as: FaultName::Packets,
    participle: "heard by the other servers with a delay",
    leaves: State::Impaired,
    is_aimable: false,
    needs: Capability::Network,
    preset: Some(|| presets::delay_packets_to_servers(150.0)),
};
const PAUSE: About = About {
    reported_as: FaultName::Pause,
    participle: "paused",
    leaves: State::Down,
    is_aimable: true,
    needs: Capability::Pause,
    preset: Some(presets::pause),
};
const KILL: About = About {
    reported_as: FaultName::Kill,
    participle: "killed",
    leaves: State::Down,
    is_aimable: true,
    needs: Capability::Restart,
    preset: Some(presets::kill),
};
const STOP: About = About {
    participle: "shut down",
    preset: Some(|| presets::kill_after_grace(3000)),
    ..KILL
};
const STALL: About = About {
    reported_as: FaultName::DiskSlow,
    participle: "stalled at every disk sync",
    leaves: State::Down,
    is_aimable: false,
    needs: Capability::Disk,
    preset: Some(|| presets::delay_syncs(5000.0)),
};
/// The clock jumps by 5 minutes, which is longer than every lease of a case.
const CLOCK_AHEAD: About = About {
    reported_as: FaultName::Clock,
    participle: "given a wall clock that is 5 minutes ahead",
    leaves: State::Impaired,
    is_aimable: false,
    needs: Capability::Clock,
    preset: Some(|| presets::jump_wall_clock(300.0)),
};
const CLOCK_BEHIND: About = About {
    reported_as: FaultName::Clock,
    participle: "given a wall clock that is 5 minutes behind",
    leaves: State::Impaired,
    is_aimable: false,
    needs: Capability::Clock,
    preset: Some(|| presets::jump_wall_clock(-300.0)),
};
const RESTART: About = About {
    reported_as: FaultName::Kill,
    participle: "killed and restarted",
    leaves: State::Recovering,
    is_aimable: false,
    needs: Capability::Restart,
    preset: Some(presets::kill),
};
const POWER_CUT: About = About {
    reported_as: FaultName::PowerCut,
    participle: "hit by a power cut and restarted",
    leaves: State::Recovering,
    is_aimable: true,
    needs: Capability::Disk,
    preset: Some(presets::kill),
};
const REPLACE: About = About {
    reported_as: FaultName::MemberReplace,
    participle: "wiped and added as a new member",
    leaves: State::Recovering,
    is_aimable: false,
    needs: Capability::Membership,
    preset: Some(presets::replace_member),
};
const FAIL_WRITE: About = About {
    reported_as: FaultName::DiskError,
    participle: "hit by a failed disk operation",
    leaves: State::Recovering,
    is_aimable: true,
    needs: Capability::Disk,
    preset: None,
};
const DAMAGE: About = About {
    reported_as: FaultName::DiskCorrupt,
    participle: "killed and left with a damaged file",
    leaves: State::Down,
    is_aimable: true,
    needs: Capability::Disk,
    preset: None,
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

    pub(crate) fn reported_as(self) -> FaultName {
        self.about().reported_as
    }

    /// Whether the fault stays active until the `heal` step.
    pub(crate) fn lasts(self) -> bool {
        self.about().leaves != State::Recovering
    }

    /// Whether the servers cannot take part in a majority until the `heal` step.
    pub(crate) fn takes_down(self) -> bool {
        self.about().leaves == State::Down
    }

    /// Whether the fault is injected as an immediate kill. `stop` and `damage` are not, although
    /// they also end the process.
    pub(crate) fn kills(self) -> bool {
        matches!(
            self,
            ServerFault::Kill | ServerFault::Restart | ServerFault::PowerCut
        )
    }

    /// Whether the fault harms a server's data, so that even a correct server may stop for good.
    pub(crate) fn harms_storage(self) -> bool {
        matches!(self, ServerFault::FailWrite | ServerFault::Damage)
    }

    pub(crate) fn is_of_clock(self) -> bool {
        self.about().needs == Capability::Clock
    }
}
