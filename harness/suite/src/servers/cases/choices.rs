//! Defines [`Choices`], the optional words at the end of a step such as
//! `kill.follower@catch-up.peer-down.both.weakest`.
//!
//! Such a step lets one server go through a *phase* (`catch-up`), and injects the fault when that
//! server reaches a *crash point*, which is one of its disk operations. The words make the recovery
//! harder, because a healthy leader would repair the server and so hide its damage. They choose the
//! state of the other followers (`peer-down`), who is struck (`both`), and who returns first
//! (`weakest`). A name leaves out the choices that have their default value.

use std::fmt;

use fencepost_history::words;

const WEAKEST: &str = "weakest";

words! {
    /// The state of the other followers during a phase.
    #[derive(Default)]
    Peers {
        /// All of them are up to date.
        #[default]
        Current = "peer-current",
        /// A minority runs, but is isolated.
        Behind = "peer-behind",
        /// A minority is killed.
        Down = "peer-down",
    }
}

words! {
    /// Who is struck when a server reaches its crash point.
    #[derive(Default)]
    Victims {
        /// The server that has reached the crash point.
        #[default]
        Server = "itself",
        Leader = "leader",
        /// That server and the leader.
        Both = "both",
        /// Every server, except the followers that are behind or down.
        All = "all",
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Choices {
    pub peers: Peers,
    pub victims: Victims,
    /// Whether the *weakest majority* must serve before the other servers return. It includes the
    /// server that reached the crash point and the lagging followers, and leaves out the leader
    /// unless that is the same server.
    pub weakest_first: bool,
}

/// The servers to which the choices apply at one crash point, as node indices.
#[derive(Debug, PartialEq)]
pub(crate) struct Parts {
    /// The followers that are behind or down.
    pub lagging: Vec<usize>,
    /// The servers that the fault strikes.
    pub victims: Vec<usize>,
    /// The servers that stay out until the weakest majority has been audited.
    pub returning_last: Vec<usize>,
}

impl Choices {
    /// Every combination of the three choices.
    pub(super) fn all() -> Vec<Choices> {
        let mut all = Vec::new();
        for &peers in Peers::ALL {
            for &victims in Victims::ALL {
                all.extend([false, true].map(|weakest_first| Choices {
                    peers,
                    victims,
                    weakest_first,
                }));
            }
        }
        all
    }

    /// Applies one word of a name. Returns false if it is unknown, or its choice is already made.
    pub(super) fn set(&mut self, word: &str) -> bool {
        match (Peers::of(word), Victims::of(word)) {
            (Some(peers), _) if self.peers == Peers::Current => self.peers = peers,
            (_, Some(victims)) if self.victims == Victims::Server => self.victims = victims,
            _ if word == WEAKEST && !self.weakest_first => self.weakest_first = true,
            _ => return false,
        }
        true
    }

    pub(super) fn strikes_leader(self) -> bool {
        matches!(self.victims, Victims::Leader | Victims::Both)
    }

    /// Applies the choices to actual servers. `server` is the one that reaches the crash point.
    ///
    /// For example, take `peer-down.both.weakest` with the replicas 0, 1 and 2, where 0 leads and 2
    /// is `server`. Then 1 lags, 2 and 0 are the victims, and 0 returns last.
    pub(crate) fn parts(self, replicas: &[usize], server: usize, leader: Option<usize>) -> Parts {
        // The leader is sorted to the end of the other servers. The lagging ones are taken from the
        // front, and those that return last from the end.
        let mut others = replicas.to_vec();
        others.retain(|node| *node != server);
        others.sort_by_key(|node| Some(*node) == leader);
        let minority = (replicas.len() - 1) / 2;

        let lagging_count = if self.peers == Peers::Current {
            0
        } else {
            minority
        };
        let (lagging, current) = others.split_at(lagging_count);

        let mut victims = match self.victims {
            Victims::Server => vec![server],
            Victims::Leader => vec![leader.unwrap_or(server)],
            Victims::Both => vec![server, leader.unwrap_or(server)],
            Victims::All => [&[server], current].concat(),
        };
        victims.dedup();

        let last_count = if self.weakest_first { minority } else { 0 };
        Parts {
            lagging: lagging.to_vec(),
            victims,
            returning_last: others[others.len() - last_count..].to_vec(),
        }
    }

    /// The text that follows the description of the crash point.
    pub(super) fn describe(self) -> String {
        let peers = match self.peers {
            Peers::Current => "",
            Peers::Behind => " and another follower is behind",
            Peers::Down => " and another follower is down",
        };
        if self.weakest_first {
            return format!("{peers}, and the weakest majority returns first");
        }
        peers.into()
    }
}

/// Writes each choice that is not the default, after a dot, as in `.peer-down.weakest`.
impl fmt::Display for Choices {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = [
            (self.peers != Peers::Current).then(|| self.peers.name()),
            (self.victims != Victims::Server).then(|| self.victims.name()),
            self.weakest_first.then_some(WEAKEST),
        ];
        words
            .iter()
            .flatten()
            .try_for_each(|word| write!(f, ".{word}"))
    }
}
