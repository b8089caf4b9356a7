//! Chooses the tries for which a step such as `tries@catch-up` stands. A try is a fault, a phase
//! and its [`Choices`]. The tries of all phases together cover every valid pair of those values.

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
    let ([_, follower, _], mut tries) = (single_roles(servers), Vec::new());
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

/// The pairs of values that a try combines. Each value comes with the number of its choice.
pub(super) fn pairs(step: ServerStep) -> Vec<[(usize, &'static str); 2]> {
    let ServerStep::At(fault, _, Moment { phase, choices, .. }) = step else {
        return Vec::new();
    };
    let first = if choices.weakest_first {
        "weakest"
    } else {
        "all"
    };
    let values = [
        phase.name(),
        fault.name(),
        choices.peers.name(),
        choices.victims.name(),
        first,
    ];
    let with_earlier =
        |nth: usize| (0..nth).map(move |other| [(other, values[other]), (nth, values[nth])]);
    (0..values.len()).flat_map(with_earlier).collect()
}

/// Keeps adding the try with the most new pairs. The seed breaks the ties.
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
    /// Replaces `tries@PHASE` with that phase's tries, each of which gets one crash point.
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
