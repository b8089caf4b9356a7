//! Decides whether the operations on one key (one lock or register) are linearizable, and collects
//! the evidence if they are not. By default it tries the model's specialised checker in `fast/`,
//! and falls back on the general one in `search/`.

use std::time::{Duration, Instant};

use crate::explain::tell::{Tell, TellState};
use crate::explain::window::Stuck;
use crate::explain::{Evidence, window};
use crate::fast::prefix::NearLinear;
use crate::fast::{Fast, Finding};
use crate::model::Model;
use crate::ops::Timed;
use crate::options::{Engine, Options};
use crate::report::Spent;
use crate::search::{self, Bounds, Found, Stop};

/// The most configurations that the search for the longest linearizable prefix may explore. That
/// search runs only if a near-linear checker declines a prefix.
const PREFIX: u64 = 100_000;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Decision {
    Linearizable,
    Violated(Evidence),
    Unknown(Spent),
}

impl Decision {
    pub(crate) fn is_violated(&self) -> bool {
        matches!(self, Decision::Violated(_))
    }

    pub(crate) fn is_open(&self) -> bool {
        matches!(self, Decision::Unknown(_))
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Decided {
    pub decision: Decision,
    pub by: &'static str,
}

/// The conflicting verdicts of the near-linear checker and the search, in that order.
pub(crate) type Disagreement = (String, String);

/// The raw evidence from a first pass, kept so that the violation can be explained without checking
/// again.
pub(crate) enum Kept<S> {
    Fast(Finding),
    Search {
        ops: Vec<usize>,
        cut: Option<(u64, Vec<S>)>,
    },
}

/// A decision, and its raw evidence if that was kept.
pub(crate) type Looked<S> = Result<(Decided, Option<Kept<S>>), Disagreement>;

pub(crate) struct Task<'a, M: Model> {
    pub model: &'a M,
    pub ops: &'a [Timed<M::Op>],
    pub fast: Option<&'a dyn NearLinear<M::Op>>,
    pub tell: &'a dyn Tell<M::Op>,
    pub states: &'a dyn TellState<M::State>,
    pub options: &'a Options,
    pub started: Instant,
    /// If set, this is a quick first pass. The search may explore this many configurations, and
    /// the evidence is not refined.
    pub first_look: Option<u64>,
}

impl<M: Model> Task<'_, M> {
    pub(crate) fn decide(&self) -> Result<Decided, Disagreement> {
        Ok(self.look(&|| false)?.0)
    }

    /// Decides the key. For a violation, also returns the raw evidence if `wanted` still asks for
    /// it.
    pub(crate) fn look(&self, wanted: &dyn Fn() -> bool) -> Looked<M::State> {
        let engine = self.options.engine;
        let fast = match (engine, self.fast) {
            (Engine::Search, _) => None,
            (_, Some(fast)) => Some(fast.check(self.ops)),
            (_, None) => Some(Fast::Declined("no near-linear checker for this model")),
        };
        let decided = |decision, by| Ok((Decided { decision, by }, None));
        match (engine, fast) {
            (Engine::Auto | Engine::Fast, Some(Fast::Linearizable)) => {
                decided(Decision::Linearizable, "fast")
            }
            (Engine::Auto | Engine::Fast, Some(Fast::Violated(f))) => {
                let kept = wanted().then(|| Kept::Fast(f.clone()));
                let decision = Decision::Violated(self.found(f));
                let by = "fast";
                Ok((Decided { decision, by }, kept))
            }
            (Engine::Fast, Some(Fast::Declined(why))) => {
                let spent = Spent {
                    reason: format!("no near-linear answer: {why}"),
                    ..Spent::default()
                };
                decided(Decision::Unknown(spent), "fast")
            }
            (Engine::Both, Some(fast)) => Ok((self.both(fast)?, None)),
            _ => {
                let (decision, kept) = self.search(wanted);
                let by = "search";
                Ok((Decided { decision, by }, kept))
            }
        }
    }

    /// Builds the full decision, with refined evidence, from what a first pass kept.
    pub(crate) fn told(&self, kept: Kept<M::State>) -> Decided {
        let (evidence, by) = match kept {
            Kept::Fast(f) => (self.found(f), "fast"),
            Kept::Search { ops, cut } => (self.window(&ops, cut), "search"),
        };
        Decided {
            decision: Decision::Violated(evidence),
            by,
        }
    }

    fn both(&self, fast: Fast) -> Result<Decided, Disagreement> {
        let decided = |decision, by| Ok(Decided { decision, by });
        match (fast, self.search(&|| false).0) {
            (Fast::Declined(_), found) => decided(found, "search"),
            (Fast::Linearizable, Decision::Violated(e)) => {
                Err(("linearizable".into(), format!("violated ({})", e.summary)))
            }
            (Fast::Violated(f), Decision::Linearizable) => {
                Err((format!("violated ({})", f.summary), "linearizable".into()))
            }
            (Fast::Linearizable, Decision::Linearizable) => decided(Decision::Linearizable, "both"),
            (Fast::Linearizable, Decision::Unknown(_)) => decided(Decision::Linearizable, "fast"),
            (Fast::Violated(f), Decision::Violated(_)) => {
                decided(Decision::Violated(self.found(f)), "both")
            }
            (Fast::Violated(f), Decision::Unknown(_)) => {
                decided(Decision::Violated(self.found(f)), "fast")
            }
        }
    }

    fn bounds(&self) -> Bounds {
        let bounds = Bounds::new(self.options, self.started);
        Bounds {
            max_states: bounds.max_states.min(self.first_look.unwrap_or(u64::MAX)),
            ..bounds
        }
    }

    /// Converts a near-linear checker's finding into evidence. A sweep that only got stuck has no
    /// small counterexample, so the search is used to find a window for it.
    fn found(&self, f: Finding) -> Evidence {
        let whole = f.class == "blocked-operation";
        if whole && self.first_look.is_none() {
            let bounds = Bounds {
                max_states: 2_000_000,
                memory: 256 << 20,
                ..self.bounds()
            };
            if let Found::Stuck { ops, cut } =
                search::run(self.model, self.ops, &[self.model.initial()], bounds).found
            {
                return Evidence {
                    summary: f.summary,
                    ..self.window(&ops, cut)
                };
            }
        }
        Evidence {
            stuck: self.prefix(&f),
            class: f.class,
            summary: f.summary,
            ops: f.ops,
            from: None,
            start: Vec::new(),
            cycle: f.cycle,
        }
    }

    /// Finds the first return that no order explains, if the options ask for it and it is cheap to
    /// find.
    fn prefix(&self, found: &Finding) -> Option<u64> {
        if !self.options.prefix || self.first_look.is_some() {
            return None;
        }
        let soon = Instant::now() + Duration::from_secs(1);
        let deadline = self.bounds().deadline.map_or(soon, |d| d.min(soon));
        let go_on = || Instant::now() < deadline;
        if let Some(stuck) = self.fast?.stuck(self.ops, found, &go_on) {
            return Some(stuck);
        }
        let bounds = Bounds {
            max_states: PREFIX,
            memory: PREFIX << 10,
            deadline: Some(deadline),
            ..self.bounds()
        };
        match search::run(self.model, self.ops, &[self.model.initial()], bounds).found {
            // If the search names several operations, later reads pruned it, so the exact return is
            // unknown.
            Found::Stuck { ops, .. } if ops.len() == 1 => Some(self.ops[ops[0]].ret),
            _ => None,
        }
    }

    fn window(&self, ops: &[usize], cut: Option<(u64, Vec<M::State>)>) -> Evidence {
        let found = Stuck { ops, cut };
        // Shrinking the evidence must not delay the verdict by more than a tenth of the time limit.
        let limit = self.options.limit.map(|l| Instant::now() + l / 10);
        let deadline = self.bounds().deadline.min(limit).or(limit);
        window::evidence(
            self.model,
            self.ops,
            &found,
            deadline,
            self.tell,
            self.states,
        )
    }

    fn search(&self, wanted: &dyn Fn() -> bool) -> (Decision, Option<Kept<M::State>>) {
        let searched = search::run(self.model, self.ops, &[self.model.initial()], self.bounds());
        let decision = match searched.found {
            Found::Linearizable => Decision::Linearizable,
            Found::Stuck { ops, cut } if self.first_look.is_some() => {
                let seen = window::unseen(self.ops, &ops, self.tell);
                let kept = wanted().then_some(Kept::Search { ops, cut });
                return (Decision::Violated(seen), kept);
            }
            Found::Stuck { ops, cut } => Decision::Violated(self.window(&ops, cut)),
            Found::Stopped { stop, prefix } => {
                let reason = match stop {
                    Stop::Time => "the time limit was reached",
                    Stop::Memory => "the memory limit was reached",
                    Stop::States => "the limit on states was reached",
                    Stop::Concurrency => "more than 4096 operations were pending at once",
                };
                Decision::Unknown(Spent {
                    reason: reason.into(),
                    states: searched.states,
                    millis: self.started.elapsed().as_millis() as u64,
                    bytes: searched.bytes,
                    key: None,
                    prefix: Some(prefix),
                })
            }
        };
        (decision, None)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::explain::tell::Locks;
    use crate::models::lock_ops::{Answer, LockCall, LockOp};
    use crate::models::locks::Counting;

    /// Two grants with no release between them, which a single permit does not allow.
    pub(in super::super) fn two_grants() -> [Timed<LockOp>; 2] {
        [0, 2].map(|call| Timed {
            call,
            ret: call + 1,
            process: call,
            op: LockOp {
                fence: None,
                owner: 0,
                weight: 1,
                call: LockCall::Acquire,
                answer: Answer::Yes,
            },
        })
    }

    /// Runs `engine` on the history of `two_grants`. A stub that returns `says` replaces the
    /// near-linear checker.
    fn decide(engine: Engine, says: Fast) -> Result<Decided, Disagreement> {
        let options = Options {
            engine,
            ..Options::default()
        };
        Task {
            model: &Counting { permits: 1 },
            ops: &two_grants(),
            fast: Some(&|_: &[Timed<LockOp>]| says.clone()),
            tell: &Locks {
                owners: Default::default(),
                modes: false,
            },
            states: &Locks {
                owners: Default::default(),
                modes: false,
            },
            options: &options,
            started: Instant::now(),
            first_look: None,
        }
        .decide()
    }

    #[test]
    fn engines_that_disagree_are_an_error() {
        let (fast, search) = decide(Engine::Both, Fast::Linearizable).expect_err("they disagree");
        assert_eq!(fast, "linearizable");
        assert!(search.starts_with("violated"), "{search}");
        let alone = decide(Engine::Auto, Fast::Linearizable).map(|d| d.by);
        assert_eq!(alone, Ok("fast"));
        let agreed = decide(Engine::Both, Fast::violated("x", "two holds", vec![0, 1]));
        assert_eq!(agreed.map(|d| d.by), Ok("both"));
        let declined = decide(Engine::Both, Fast::Declined("why not"));
        assert_eq!(declined.map(|d| d.by), Ok("search"));
    }
}
