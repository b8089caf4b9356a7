//! `Timed` is one operation together with the times, or event positions, of its call and its
//! return. Every linearizability checker takes a list of these as its input.

/// The value of [`Timed::ret`] for an operation whose outcome is unknown. The operation may take
/// effect at any time after its call, or never.
pub const NEVER: u64 = u64::MAX;

/// The process number of a grant that was made before the history began.
pub(crate) const BEFORE: u64 = u64::MAX;

/// One operation and the interval in which it took effect.
///
/// `call` and `ret` are *stamps*: event indexes or timestamps. A precedes B if `A.ret < B.call`, so
/// operations that meet at one stamp are concurrent. If `ret` is [`NEVER`], the outcome is unknown
/// and the operation is *optional*.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Timed<O> {
    pub call: u64,
    pub ret: u64,
    pub process: u64,
    pub op: O,
}

impl<O> Timed<O> {
    /// Whether the outcome is unknown, so that the operation may be left out.
    pub(crate) fn is_optional(&self) -> bool {
        self.ret == NEVER
    }
}
