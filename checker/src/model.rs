//! The `Model` trait, which describes how an object such as a lock or a register behaves when its
//! operations run one at a time. A history is linearizable if its operations can be put in an order
//! that respects real time and that the model accepts.

use std::fmt::Debug;
use std::hash::Hash;

/// A sequential specification: an object's initial state, and the effect of each operation. Only
/// `initial` and `step` are required. The other methods are hints for the search, and their
/// defaults are always sound.
///
/// ```
/// use fencepost_checker::{Model, Options, Outcome, Timed, check};
///
/// /// A counter: add one, or read it.
/// struct Counter;
///
/// #[derive(Clone, Debug, PartialEq, Eq, Hash)]
/// enum Op { Add, Read(u32) }
///
/// impl Model for Counter {
///     type Op = Op;
///     type State = u32;
///     fn initial(&self) -> u32 { 0 }
///     fn step(&self, state: &u32, op: &Op) -> Option<u32> {
///         match op {
///             Op::Add => Some(state + 1),
///             Op::Read(n) => (n == state).then_some(*state),
///         }
///     }
/// }
///
/// let op = |call, ret, op| Timed { call, ret, process: 0, op };
/// let history = [op(0, 1, Op::Add), op(2, 3, Op::Read(0))];
/// assert!(matches!(check(&history, &Counter, &Options::default()), Outcome::Violated(_)));
/// ```
pub trait Model: Sync {
    /// An operation together with its response. Equal operations of unknown outcome are
    /// interchangeable, so the search only counts them.
    type Op: Clone + Debug + Eq + Hash + Sync;
    type State: Clone + Debug + Eq + Hash + Send + Sync;

    fn initial(&self) -> Self::State;

    /// The state after `op`, or `None` if its response is impossible in `state`. An operation of
    /// unknown outcome must be accepted whatever its response would have been.
    fn step(&self, state: &Self::State, op: &Self::Op) -> Option<Self::State>;

    /// The key of the object that `op` acts on, if the history has several independent objects.
    /// Each key is checked separately and in parallel, starting from [`Model::initial`]. Return a
    /// key for every operation or for none.
    fn partition(&self, _op: &Self::Op) -> Option<String> {
        None
    }

    /// True if `op` leaves *every* state that allows it unchanged.
    fn is_read(&self, _op: &Self::Op) -> bool {
        false
    }

    /// True if `op` is allowed in *every* state and the state after it does not
    /// depend on the one before.
    fn overwrites(&self, _op: &Self::Op) -> bool {
        false
    }

    /// True if `op` is allowed in *every* state.
    fn total(&self, op: &Self::Op) -> bool {
        self.overwrites(op)
    }

    /// The number of the part of the state that `op` reads or writes, for models whose parts only
    /// grow until they are reset. For example, each key of a string store is a part: appends make
    /// it grow, and a put resets it. The state "b" then precludes a read of "ab" until a put.
    ///
    /// Returning a part is a promise. Once [`Model::precludes`] rules out a read of that part, the
    /// read stays impossible until an operation on the part for which [`Model::resets`] is true
    /// takes effect. `None` promises nothing.
    fn part(&self, _op: &Self::Op) -> Option<u32> {
        None
    }

    /// Whether `op` can make `read` possible again. See [`Model::part`].
    fn resets(&self, _op: &Self::Op, _read: &Self::Op) -> bool {
        false
    }

    /// Whether `state` rules out the response of `read` until a reset. See [`Model::part`].
    fn precludes(&self, _state: &Self::State, _read: &Self::Op) -> bool {
        false
    }

    /// Returns `state` with `part` replaced by a placeholder that no read accepts, or `None` if the
    /// model has no placeholder. The search calls this if `state` rules out every future read of
    /// `part`, to merge such states. Only a reset of the part may replace the placeholder.
    fn fade(&self, _state: &Self::State, _part: u32) -> Option<Self::State> {
        None
    }

    /// The heap memory that a state owns, in bytes, for the memory limit.
    fn heap(&self, _state: &Self::State) -> usize {
        0
    }
}
