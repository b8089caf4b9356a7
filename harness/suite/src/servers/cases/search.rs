//! Draws the cases that `fencepost test --servers --budget` runs after the fixed ones, which are
//! those of the ordinary test. A case is a list of steps, such as `isolate.leader+outlast+heal`.
//!
//! Of several random candidates, the search takes the one that has the pair of consecutive steps
//! which has been drawn least often. Some candidates inject their fault at *crash points*, which
//! are disk operations in a *phase* of a server's work, as in `kill.follower@catch-up`.

use std::collections::HashMap;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::choices::Choices;
use super::fault::ServerFault::{Damage, FailWrite, Isolate, Kill, Pause, PowerCut, Stop};
use super::list::ServerList;
use super::moment::Moment;
use super::plan;
use super::service::Servers;
use super::step::ServerStep;

/// How many candidates are drawn for one list.
const CANDIDATES: usize = 4;
/// The most draws for finding the candidates. A service with few possible faults may need many.
const DRAWS: usize = 200;
/// The most steps in a random list.
const MOST_STEPS: usize = 7;
/// The most faults in a random list. Most reported recovery bugs need no more.
const MOST_FAULTS: usize = 3;

pub(crate) struct Search {
    servers: Servers,
    /// The lists of the ordinary test.
    fixed: Vec<ServerList>,
    seed: u64,
    rng: ChaCha8Rng,
    /// How often each pair of consecutive steps has been drawn. The number of pairs is bounded.
    drawn: HashMap<String, u64>,
}

/// Each pair of consecutive steps, or the name of a list that is too short to have one.
fn combinations(list: &ServerList) -> Vec<String> {
    if list.0.len() < 2 {
        return vec![list.to_string()];
    }
    list.0
        .windows(2)
        .map(|pair| format!("{}+{}", pair[0], pair[1]))
        .collect()
}

impl Search {
    pub(crate) fn new(servers: &Servers, seed: u64) -> Search {
        Search {
            servers: servers.clone(),
            fixed: plan::lists(servers, false),
            seed,
            rng: ChaCha8Rng::seed_from_u64(seed),
            drawn: HashMap::new(),
        }
    }

    /// The next list and its seed. A list that is drawn again gets the next seed, and with it the
    /// crash points that it has not tried yet.
    pub(crate) fn draw(&mut self) -> (ServerList, u64) {
        // All candidates come from one of the four equally likely sources in the `match` below.
        // If crash points are impossible, the first two give random lists too.
        let source = self.rng.random_range(0..4);
        let has_points = self.servers.keeps_writes && self.servers.allows(PowerCut);

        let mut candidates = Vec::new();
        for _ in 0..DRAWS {
            let list = match source {
                0 if has_points => self.with_crash_points(),
                // `Tries` stands for steps that cover every pair of values, such as each fault in
                // each phase. Another seed does so with other steps, and reaches further triples.
                1 if has_points => {
                    let phase = pick(&mut self.rng, &self.servers.phases());
                    ServerList(vec![ServerStep::Tries(phase)])
                }
                // The outcome of a fixed list depends on timing, so it is worth repeating.
                2 => pick(&mut self.rng, &self.fixed),
                _ => self.random(),
            };
            if !list.0.is_empty() && self.servers.lacks(&list).is_none() {
                candidates.push(list);
            }
            if candidates.len() == CANDIDATES {
                break;
            }
        }

        let list = candidates
            .into_iter()
            .min_by_key(|list| self.times(list))
            .unwrap_or_default();
        for combination in combinations(&list) {
            *self.drawn.entry(combination).or_default() += 1;
        }

        let seed = self.seed.wrapping_add(self.times(&list));
        (list, seed)
    }

    /// How often the rarest combination of a list has been drawn.
    fn times(&self, list: &ServerList) -> u64 {
        let times = |combination| self.drawn.get(&combination).copied().unwrap_or(0);
        combinations(list).into_iter().map(times).min().unwrap_or(0)
    }

    /// A list of one random step with a phase, such as `kill.follower@load.both`. It is empty if
    /// the drawn step is invalid, or would isolate a server that has no peers.
    fn with_crash_points(&mut self) -> ServerList {
        // A fault that is listed several times is that much more likely.
        let fault = pick(
            &mut self.rng,
            &[
                Kill, Kill, Kill, PowerCut, PowerCut, Stop, Pause, Isolate, FailWrite, Damage,
            ],
        );
        let role = pick(&mut self.rng, &plan::single_roles(&self.servers));
        let mut moment = Moment::of(pick(&mut self.rng, &self.servers.phases()));
        if self.servers.has_peers() && self.rng.random() {
            moment.choices = pick(&mut self.rng, &Choices::all());
        }

        let mut list = ServerList::default();
        if fault != Isolate || self.servers.has_peers() {
            list.push_if_valid(ServerStep::At(fault, role, moment));
        }
        list
    }

    /// A valid list of random steps from the fixed lists, without the steps that have a phase.
    fn random(&mut self) -> ServerList {
        let steps: Vec<ServerStep> = self.fixed.iter().flat_map(|list| list.0.clone()).collect();
        let mut list = ServerList::default();
        for _ in 0..MOST_STEPS {
            let step = pick(&mut self.rng, &steps);
            let faults = list.0.iter().filter_map(|step| step.reported_as()).count();
            if step.phase().is_none() && (faults < MOST_FAULTS || step.reported_as().is_none()) {
                list.push_if_valid(step);
            }
        }
        list
    }
}

fn pick<T: Clone>(rng: &mut ChaCha8Rng, choices: &[T]) -> T {
    choices[rng.random_range(0..choices.len())].clone()
}
