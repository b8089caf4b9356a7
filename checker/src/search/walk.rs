//! The main loop of the linearizability search, which goes through the history in time order. For
//! speed, it keeps only a limited number of the candidate orders that explain the history so far.
//! If none of those can explain a later response, it backtracks and keeps more. It reports a
//! violation only if it has omitted none.

use super::bounds::{Bounds, Stop};
use super::config::{Config, set};
use super::expand::{Expander, Width};
use super::plan::{Plan, Step};
use super::states::{NO, Space, Tables};
use super::successors::Around;

/// The number of returns between two snapshots of a truncated frontier.
const APART: usize = 24;
const SNAPSHOTS: usize = 64;

/// A position from which the search can resume.
#[derive(Clone)]
struct Point<const W: usize> {
    step: usize,
    frontier: Vec<Config<W>>,
    around: Around<W>,
    cut: Option<(u64, Vec<u32>)>,
}

/// How a walk ended. States are given by number.
pub(super) enum End {
    Linearizable,
    /// Stuck at the return of `op`, possibly because a read in `ahead` pruned the frontier.
    Stuck {
        op: u32,
        ahead: Vec<u32>,
        cut: Option<(u64, Vec<u32>)>,
    },
    Stopped {
        stop: Stop,
        step: usize,
    },
}

pub(super) struct Walk<'a, const W: usize> {
    plan: &'a Plan,
    pub work: Expander<'a>,
    /// The last complete frontier, if a later one has been truncated.
    complete: Option<Point<W>>,
    /// Truncated frontiers to backtrack to.
    snapshots: Vec<Point<W>>,
    level: u32,
    /// The furthest step at which a truncated frontier became empty. `deaths` counts the failures
    /// since.
    worst: usize,
    deaths: u32,
}

impl<'a, const W: usize> Walk<'a, W> {
    pub(crate) fn new(plan: &'a Plan, space: &'a mut dyn Space, bounds: Bounds) -> Self {
        let tables = Tables::new(space, plan.classes.len());
        let work = Expander {
            tables,
            bounds,
            explored: 0,
            peak: 0,
        };
        Walk {
            plan,
            work,
            complete: None,
            snapshots: Vec::new(),
            level: 0,
            worst: 0,
            deaths: 0,
        }
    }

    pub(crate) fn run(&mut self, starts: &[u32]) -> End {
        let start = |&state: &u32| Config {
            done: [0; W],
            free: [0; W],
            state,
            used: 0,
            quiet: false,
        };
        let frontier = starts.iter().map(start).collect();
        let mut at = Point {
            step: 0,
            frontier,
            around: Around::new(self.plan),
            cut: None,
        };
        let mut furthest = 0;
        let mut returns = 0;
        while at.step < self.plan.steps.len() {
            let Step::Return { slot, op } = self.plan.steps[at.step] else {
                self.call(&mut at);
                at.step += 1;
                continue;
            };
            at.around.advance(self.plan.stamps[at.step]);
            let width = Width::level(self.level);
            let (next, narrowed) = match self.work.close(&at.frontier, &at.around, slot, width) {
                Ok(next) => next,
                Err(stop) => {
                    return End::Stopped {
                        stop,
                        step: furthest,
                    };
                }
            };
            if narrowed && self.complete.is_none() {
                self.complete = Some(at.clone());
            }
            if next.is_empty() {
                match self.back(at.step) {
                    Some(point) => at = point,
                    None => {
                        // An upcoming read may be what ruled out every configuration.
                        return End::Stuck {
                            op,
                            ahead: at.around.guiding_reads(),
                            cut: at.cut,
                        };
                    }
                }
                continue;
            }
            at.frontier = next;
            at.around.remove(slot);
            self.note_cut(&mut at);
            at.step += 1;
            furthest = furthest.max(at.step - 1);
            returns += 1;
            if self.complete.is_some() && returns % APART == 0 {
                self.snapshot(&at);
            }
        }
        End::Linearizable
    }

    fn snapshot(&mut self, at: &Point<W>) {
        if self.snapshots.len() == SNAPSHOTS {
            // Keep every other snapshot, so that older ones are further apart.
            let mut i = 0;
            self.snapshots.retain(|_| {
                i += 1;
                i % 2 == 0
            });
        }
        self.snapshots.push(at.clone());
        if at.step > self.worst + 8 * APART {
            (self.level, self.deaths) = (0, 0);
        }
    }

    /// Chooses where to resume after the frontier became empty. Each retry goes further back with a
    /// wider frontier, and the last starts from the complete frontier without truncation. Returns
    /// `None` if nothing was truncated, so the failure is final.
    fn back(&mut self, step: usize) -> Option<Point<W>> {
        self.complete.as_ref()?;
        if step > self.worst {
            (self.worst, self.deaths) = (step, 0);
        }
        self.deaths += 1;
        for _ in 1..1usize << (2 * (self.deaths - 1)).min(16) {
            self.snapshots.pop();
        }
        self.level = self.deaths;
        if self.level < Width::COMPLETE
            && let Some(point) = self.snapshots.pop()
        {
            return Some(point);
        }
        self.snapshots.clear();
        self.complete.take()
    }

    /// Remembers the current point if no operation of known outcome is pending.
    fn note_cut(&self, at: &mut Point<W>) {
        if at.around.pending.is_empty() && at.frontier.len() <= 64 {
            let (stamp, states) = at.cut.get_or_insert_default();
            *stamp = self.plan.stamps[at.step];
            states.clear();
            states.extend(at.frontier.iter().map(|c| c.state));
            states.sort_unstable();
            states.dedup();
        }
    }

    fn call(&mut self, at: &mut Point<W>) {
        match self.plan.steps[at.step] {
            Step::Offer { class } => at.around.offer(class),
            Step::Call { slot, class } => {
                at.around.add(slot, class);
                if !self.plan.classes[class as usize].read {
                    return;
                }
                for config in &mut at.frontier {
                    if self.work.tables.step(config.state, class) != NO {
                        set(&mut config.done, slot);
                    }
                }
            }
            Step::Return { .. } => {}
        }
    }
}

#[cfg(test)]
mod tests;
