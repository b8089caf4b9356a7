//! What one case does to the copies, and its name.
//!
//! A is the copy that is disturbed, and B its rival. C and D come later, to show whether the lock
//! still works.

use fencepost_history::words;
use serde::{Deserialize, Serialize};

use super::request::{Role, Shape};

/// One request of an undisturbed run, at which a copy can be stopped.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Point {
    /// Its position among the requests of that run, from 1.
    pub number: usize,
    pub shape: Shape,
    /// Its position among the requests with that shape, from 1.
    pub occurrence: usize,
    pub role: Role,
    pub service: String,
    pub command: String,
    /// Whether its protocol has an error with which the proxy can refuse it.
    pub can_be_refused: bool,
}

impl Point {
    /// Whether it takes a lock that ends with its connection, as `GET_LOCK` does.
    pub(crate) fn is_session_lock(&self) -> bool {
        self.command.to_lowercase().contains("lock(")
    }
}

words! {
    /// What happens to a copy at a request.
    Fault {
        Kill = "kill",
        Term = "term",
        Error = "error",
        LostResponse = "lost-response",
        Reset = "reset",
        Outage = "outage",
    }
}

impl Fault {
    fn phrase(self) -> &'static str {
        match self {
            Fault::Kill => "is killed",
            Fault::Term => "gets SIGTERM",
            Fault::Error => "gets an error",
            Fault::LostResponse => "loses the response",
            Fault::Reset => "has its connections reset",
            Fault::Outage => "loses that service",
        }
    }
}

words! {
    /// When the runs of a serial case take place. Whatever depends on the time differs between them.
    Timing {
        Now = "now",
        AMinuteLater = "a-minute-later",
        OnThreeDays = "on-three-days",
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub(crate) enum Plan {
    Serial {
        timing: Timing,
    },
    /// A stands at a request while B runs, to its end or up to `rival_at`.
    Race {
        at: Point,
        rival_at: Option<Point>,
    },
    /// A request takes longer than any lease, or `limit_ms` if A would give it up before that.
    Slow {
        at: Point,
        /// Whether A meanwhile loses its other connections.
        is_cut: bool,
        limit_ms: Option<u64>,
    },
    /// A is stopped past its lease. It wakes after B's turn, or while B stands at `rival_at`.
    Pause {
        at: Point,
        rival_at: Option<Point>,
    },
    /// A stands at its work, and a fault strikes one of the requests with which B is turned away.
    RivalError {
        at: Point,
        rival_at: Point,
        fault: Fault,
    },
    /// A fault strikes A, and fresh copies then run.
    Crash {
        at: Point,
        fault: Fault,
    },
}

/// The words of which the names of the cases are made, besides numbers.
pub(crate) fn words() -> impl Iterator<Item = &'static str> {
    let own = [
        "serial", "race", "slow", "pause", "rival", "crash", "inside", "cut", "in-time",
    ];
    let faults = Fault::ALL.iter().map(|fault| fault.name());
    (own.into_iter().chain(faults)).chain(Timing::ALL.iter().map(|timing| timing.name()))
}

impl Plan {
    pub(crate) fn id(&self) -> String {
        let inside = |rival_at: &Option<Point>| {
            let suffix = rival_at
                .as_ref()
                .map(|point| format!("/inside/{}", point.number));
            suffix.unwrap_or_default()
        };
        match self {
            Plan::Serial { timing } => format!("serial/{timing}"),
            Plan::Race { at, rival_at } => format!("race/{}{}", at.number, inside(rival_at)),
            Plan::Slow {
                at,
                is_cut,
                limit_ms,
            } => {
                let cut = if *is_cut { "/cut" } else { "" };
                let in_time = limit_ms.map_or("", |_| "/in-time");
                format!("slow/{}{cut}{in_time}", at.number)
            }
            Plan::Pause { at, rival_at } => format!("pause/{}{}", at.number, inside(rival_at)),
            Plan::RivalError {
                rival_at, fault, ..
            } => format!("rival/{}/{fault}", rival_at.number),
            Plan::Crash { at, fault } => format!("crash/{}/{fault}", at.number),
        }
    }

    /// The request at which A is disturbed.
    pub(crate) fn point(&self) -> Option<&Point> {
        match self {
            Plan::Serial { .. } => None,
            Plan::Race { at, .. }
            | Plan::Slow { at, .. }
            | Plan::Pause { at, .. }
            | Plan::RivalError { at, .. }
            | Plan::Crash { at, .. } => Some(at),
        }
    }

    pub(crate) fn describe(&self) -> String {
        let request = |point: &Point| format!("request {} ({})", point.number, point.command);
        match self {
            Plan::Serial { timing } => match timing {
                Timing::Now => "The program runs by itself, again and again.".into(),
                Timing::AMinuteLater => "The same runs begin a minute later.".into(),
                Timing::OnThreeDays => "The same runs take place on later days.".into(),
            },
            Plan::Race { at, rival_at: None } => {
                format!("A stands at {} while B runs. Then both go on.", request(at))
            }
            Plan::Race {
                at,
                rival_at: Some(other),
            } => format!(
                "A stands at {} while B runs up to {}. Then A goes on, and then B.",
                request(at),
                request(other)
            ),
            Plan::Slow {
                at,
                is_cut,
                limit_ms,
            } => format!(
                "A's {} takes {}{}. B runs just before it ends.",
                request(at),
                limit_ms.map_or(
                    "longer than any lease",
                    |_| "almost as long as A waits for it"
                ),
                if *is_cut {
                    ", and A loses its other connections"
                } else {
                    ""
                }
            ),
            Plan::Pause { at, rival_at: None } => format!(
                "A is stopped at {} for two hours. B runs, and then A wakes.",
                request(at)
            ),
            Plan::Pause {
                at,
                rival_at: Some(other),
            } => format!(
                "A is stopped at {} for two hours. It wakes while B stands at {}, and then C runs.",
                request(at),
                request(other)
            ),
            Plan::RivalError {
                at,
                rival_at,
                fault,
            } => format!(
                "A stands at {}. B {} at its {}.",
                request(at),
                fault.phrase(),
                request(rival_at)
            ),
            Plan::Crash { at, fault } => format!(
                "A {} at {}. Then C runs, and D a day later if C is turned away.",
                fault.phrase(),
                request(at)
            ),
        }
    }

    /// Whether it is part of the survey, from which the other cases follow.
    pub(crate) fn is_survey(&self) -> bool {
        matches!(
            self,
            Plan::Serial { .. } | Plan::Race { rival_at: None, .. }
        )
    }

    /// How much the case asks of a lock. A lock that fails a milder case fails the harsher ones
    /// too. A crash needs no rival, and so stands apart.
    pub(crate) fn severity(&self) -> Option<u16> {
        match self {
            Plan::Serial { .. } | Plan::Crash { .. } => None,
            Plan::Race { rival_at: None, .. } => Some(1),
            Plan::Race { .. } => Some(2),
            Plan::Slow { is_cut: false, .. } => Some(3),
            Plan::Slow { .. } | Plan::Pause { .. } | Plan::RivalError { .. } => Some(4),
        }
    }
}
