//! Draws the lists that `fencepost test --servers --budget` runs after the fixed ones. Of several
//! candidates, it takes the one that has the combination of steps which has run least often.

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

pub(crate) struct Search {
    servers: Servers,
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
        let (source, mut candidates) = (self.rng.random_range(0..4), Vec::new());
        let has_points = self.servers.keeps_writes && self.servers.allows(PowerCut);
        for _ in 0..DRAWS {
            let list = match source {
                0 if has_points => self.aimed(),
                // Each seed covers the pairs with other tries, and so reaches further triples.
                1 if has_points => ServerList(vec![ServerStep::Tries(pick(
                    &mut self.rng,
                    &self.servers.phases(),
                ))]),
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

    fn aimed(&mut self) -> ServerList {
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

    /// A valid list of up to seven steps of the fixed lists. Most reported recovery bugs need at
    /// most three faults.
    fn random(&mut self) -> ServerList {
        let steps: Vec<ServerStep> = self.fixed.iter().flat_map(|list| list.0.clone()).collect();
        let mut list = ServerList::default();
        for _ in 0..7 {
            let step = pick(&mut self.rng, &steps);
            let faults = list.0.iter().filter_map(|step| step.kind()).count();
            if step.phase().is_none() && (faults < 3 || step.kind().is_none()) {
                list.push_if_valid(step);
            }
        }
        list
    }
}

fn pick<T: Clone>(rng: &mut ChaCha8Rng, choices: &[T]) -> T {
    choices[rng.random_range(0..choices.len())].clone()
}
