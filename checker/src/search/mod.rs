//! The general linearizability checker. It searches for a legal order of the operations, and works
//! for any model and any history, unlike the specialised checkers in `fast/`.
//!
//! Events are processed in order. An operation is *pending* between its call and its return, and
//! *optional* if its outcome is unknown. A *configuration* is a state of the model, plus the
//! pending and optional operations that have taken effect. The *frontier* is the set of all
//! configurations that explain the history so far.
//!
//! An operation takes effect only when a return forces it (just-in-time linearization, Lowe 2017):
//! if it has not taken effect by its own return, the search tries every sequence of pending
//! operations that ends with it. To avoid repeating work, the search remembers what it has visited,
//! keyed on (event, bit mask of pending operations, state) as in FPTLin (Lee & Mathur, PLDI 2026).
//! The size of this memo depends on the concurrency and not on the length of the history.
//!
//! These rules keep frontiers small, and none of them loses a solution:
//! - A pending read is applied as soon as the state allows it, because it changes nothing.
//! - A configuration is dropped if an otherwise equal one used only a subset of its optional
//!   operations. Equal optional operations are counted, not told apart.
//! - An *overwriting* operation, such as a plain write, is legal in every state and replaces it.
//!   Once one takes effect, every other pending one is *free*: it can be placed just before the one
//!   that took effect, where nothing observes it (see [`config`]).
//! - Two overwriting operations are never tried in a row without an observation between them,
//!   because the first is already free.
//! - A state that cannot lead to the result of a future read is dropped (see [`guide`]).
//!
//! For speed, the search at first truncates the frontier to a limited number of configurations. Any
//! configuration that reaches the end proves linearizability. If a truncated frontier becomes
//! empty, the search backtracks and retries with a wider one, going further back each time. Finally
//! it restarts from the last complete frontier and omits nothing. Only a complete frontier that
//! becomes empty proves a violation.

mod bounds;
mod config;
mod expand;
mod frontier;
mod guide;
mod plan;
mod states;
mod successors;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod toy;
mod used;
mod walk;

pub(crate) use self::bounds::{Bounds, Stop};
pub(crate) use self::guide::DEEP;
use self::plan::Plan;
use self::states::{Named, Space};
use self::walk::{End, Walk};
use crate::model::Model;
use crate::ops::Timed;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Found<S> {
    Linearizable,
    /// No configuration survives the return of the first of `ops`. The others are later reads that
    /// may have caused this by pruning.
    Stuck {
        ops: Vec<usize>,
        /// A stamp near the end at which no operation of known outcome was pending, and the states
        /// that are possible there.
        cut: Option<(u64, Vec<S>)>,
    },
    Stopped {
        stop: Stop,
        /// The history up to this stamp is linearizable.
        prefix: u64,
    },
}

/// The result of a search, and the resources that it used.
#[derive(Clone, Debug)]
pub(crate) struct Searched<S> {
    pub found: Found<S>,
    pub states: u64,
    pub bytes: u64,
}

/// Searches one object's history, from any of `starts`. Operations must be sorted by call.
pub(crate) fn run<M: Model>(
    model: &M,
    ops: &[Timed<M::Op>],
    starts: &[M::State],
    bounds: Bounds,
) -> Searched<M::State> {
    let plan = Plan::new(model, ops);
    let mut named = Named::new(model, ops, &plan.classes);
    let starts: Vec<u32> = starts.iter().map(|s| named.intern(s.clone())).collect();
    let (end, states, bytes) = walk(&plan, &mut named, &starts, bounds);
    let found = match end {
        End::Linearizable => Found::Linearizable,
        End::Stuck { op, ahead, cut } => {
            let ops = [op].into_iter().chain(ahead).map(|i| i as usize);
            let states = |s: Vec<u32>| s.iter().map(|&s| named.get(s).clone()).collect();
            Found::Stuck {
                ops: ops.collect(),
                cut: cut.map(|(stamp, s)| (stamp, states(s))),
            }
        }
        End::Stopped { stop, step } => Found::Stopped {
            stop,
            prefix: plan.stamps.get(step).copied().unwrap_or(0),
        },
    };
    Searched {
        found,
        states,
        bytes,
    }
}

/// Runs the search with the smallest mask size that has enough slots.
fn walk(plan: &Plan, space: &mut dyn Space, starts: &[u32], bounds: Bounds) -> (End, u64, u64) {
    fn sized<const W: usize>(
        plan: &Plan,
        space: &mut dyn Space,
        starts: &[u32],
        bounds: Bounds,
    ) -> (End, u64, u64) {
        let mut walk = Walk::<W>::new(plan, space, bounds);
        let end = walk.run(starts);
        (
            end,
            walk.work.explored,
            walk.work.peak.max(walk.work.tables.bytes()),
        )
    }
    match plan.slots {
        0..=64 => sized::<1>(plan, space, starts, bounds),
        65..=256 => sized::<4>(plan, space, starts, bounds),
        257..=4096 => sized::<64>(plan, space, starts, bounds),
        _ => (
            End::Stopped {
                stop: Stop::Concurrency,
                step: 0,
            },
            0,
            0,
        ),
    }
}
