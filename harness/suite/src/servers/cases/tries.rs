//! Chooses the tries for which a step such as `tries@catch-up` stands.
//!
//! A *try* is a step that injects one fault at one disk operation (a *crash point*), such as
//! `kill.follower@catch-up.peer-down.both.weakest`. It combines five values: the fault, the *phase*
//! of the server's work, and the three [`Choices`] about the other servers. There are too many
//! combinations to run, so the tries of all phases together only cover every valid pair of values.
//! For example, some try combines `pause` with `catch-up`, and some try combines `pause` with
//! `both`.

use std::collections::HashSet;

use rand::SeedableRng;
use rand::seq::SliceRandom;
use rand_chacha::ChaCha8Rng;

use super::choices::{Choices, Peers, Victims};
use super::fault::ServerFault;
use super::list::ServerList;
use super::moment::{Moment, Points};
use super::plan::single_roles;
use super::service::Servers;
use super::step::ServerStep;

/// The choices that leave a crashed server with the least help. Each phase begins with them.
const LEAST_HELP: Choices = Choices {
    peers: Peers::Down,
    victims: Victims::Server,
    weakest_first: true,
};

/// Every try that these servers can run.
pub(super) fn valid(servers: &Servers) -> Vec<ServerStep> {
    let [_, follower, _] = single_roles(servers);
    let mut tries = Vec::new();
    for phase in servers.phases() {
        for fault in ServerFault::ALL
            .iter()
            .filter(|fault| fault.about().is_aimable && !fault.harms_storage())
        {
            for choices in Choices::all() {
                tries.push(ServerStep::At(
                    *fault,
                    follower,
                    Moment {
                        choices,
                        ..Moment::of(phase)
                    },
                ));
            }
        }
    }

    tries.retain(|step| {
        let is_pointless =
            matches!(step, ServerStep::At(ServerFault::Isolate, ..)) && !servers.has_peers();
        !is_pointless
            && ServerList::default().objection(*step).is_none()
            && servers.lacks_for(*step).is_none()
    });
    tries
}

/// The ten pairs among the five values of a try. Each value comes with its position among the five,
/// because two of them can have the same name, such as `all`.
pub(super) fn pairs(step: ServerStep) -> Vec<[(usize, &'static str); 2]> {
    let ServerStep::At(fault, _, Moment { phase, choices, .. }) = step else {
        return Vec::new();
    };
    let returning_first = if choices.weakest_first {
        "weakest"
    } else {
        "all"
    };

    let values = [
        phase.name(),
        fault.name(),
        choices.peers.name(),
        choices.victims.name(),
        returning_first,
    ];

    let with_earlier =
        |nth: usize| (0..nth).map(move |other| [(other, values[other]), (nth, values[nth])]);
    (0..values.len()).flat_map(with_earlier).collect()
}

/// Chooses tries that together cover every pair of values that a valid try has. It begins with a
/// kill with `LEAST_HELP` in each phase, and keeps adding the try with the most new pairs. The seed
/// breaks the ties.
pub(super) fn covering(servers: &Servers, seed: u64) -> Vec<ServerStep> {
    let mut candidates = valid(servers);
    let mut chosen = candidates.clone();
    chosen.retain(|step| matches!(step, ServerStep::At(ServerFault::Kill, _, moment) if moment.choices == LEAST_HELP));

    candidates.shuffle(&mut ChaCha8Rng::seed_from_u64(seed));
    loop {
        let covered: HashSet<_> = chosen.iter().copied().flat_map(pairs).collect();
        let new_pairs = |step: &ServerStep| {
            pairs(*step)
                .iter()
                .filter(|pair| !covered.contains(*pair))
                .count()
        };
        match candidates.iter().copied().max_by_key(new_pairs) {
            Some(best) if new_pairs(&best) > 0 => chosen.push(best),
            _ => return chosen,
        }
    }
}

impl ServerList {
    /// Replaces `tries@PHASE` with that phase's tries. The nth try gets the nth of the crash points
    /// that the seed chooses. Any other list is returned unchanged.
    pub(crate) fn expanded(&self, servers: &Servers, seed: u64) -> ServerList {
        let [ServerStep::Tries(phase)] = self.0[..] else {
            return self.clone();
        };

        let mut steps = Vec::new();
        for step in covering(servers, seed) {
            if let ServerStep::At(fault, role, moment) = step
                && moment.phase == phase
            {
                let points = Points::Ranked(steps.len());
                steps.push(ServerStep::At(fault, role, Moment { points, ..moment }));
            }
        }
        ServerList(steps)
    }
}
