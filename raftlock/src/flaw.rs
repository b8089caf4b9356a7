//! Lists deliberate bugs, such as skipping a disk sync, that the simulation tests (`sim/`) can
//! switch on to prove that their checks detect them. In a debug build, the environment variable
//! `RAFTLOCK_FLAW` switches one on in the same way, to test Fencepost's scenarios. A release build
//! has none of them.

/// A deliberate bug that a test can switch on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(not(test), allow(dead_code))]
pub(crate) enum Flaw {
    /// The log acknowledges writes before they are on disk.
    SkipSync,
    /// Votes are sent before they are on disk.
    ForgetVote,
    /// A deposed leader keeps acknowledging keepalives, because it checks for a majority neither
    /// for them nor to stay the leader.
    KeepaliveWithoutQuorum,
    /// A new leader does not extend the sessions, so they expire at once.
    NoExtension,
    /// Tokens come from a counter that restarts in every process.
    TokenFromMemory,
    /// A release frees the lock even if the caller is not the holder.
    ReleaseByAnyone,
    /// A waiter whose session has ended is still granted the lock.
    GrantToDead,
    /// Each replica looks at its own clock when it applies an expiry.
    ClockInApply,
    /// A repeated request is applied again.
    NoDedup,
    /// Snapshots are restored without their sessions.
    SnapshotWithoutSessions,
    /// A group that writes little pins the oldest log segment, and so all later ones.
    KeepOldSegments,
    /// A replica that has lost its directory is accepted under its old identity.
    AdmitWiped,
    /// A removed replica stops being a member at once, while groups still depend on its vote.
    LeaveAtOnce,
    /// A group keeps serving buckets that it has already exported.
    MoveWithoutFreeze,
    /// The group that receives a bucket does not raise its tokens above those of the sender.
    MoveWithoutTokens,
    /// A bucket arrives without its grants.
    MoveWithoutGrants,
    /// Moved grants outlive their sessions.
    GuestsStay,
    /// The format is raised as soon as one replica supports the next.
    UpgradeWithoutAll,
    /// A restored cluster continues its tokens from those in the backup.
    RestoreWithoutEpoch,
}

#[cfg(test)]
thread_local! {
    static ACTIVE: std::cell::Cell<Option<Flaw>> = const { std::cell::Cell::new(None) };
}

/// Switches a bug on for this thread, or switches all off.
#[cfg(test)]
pub(crate) fn seed(flaw: Option<Flaw>) {
    ACTIVE.with(|active| active.set(flaw));
}

/// Whether this bug is switched on.
#[cfg(test)]
pub(crate) fn active(flaw: Flaw) -> bool {
    ACTIVE.with(|active| active.get() == Some(flaw))
}

/// Whether `RAFTLOCK_FLAW` names this bug. It is always false in a release build.
#[cfg(not(test))]
pub(crate) fn active(flaw: Flaw) -> bool {
    use std::sync::LazyLock;

    static NAMED: LazyLock<Option<String>> = LazyLock::new(|| std::env::var("RAFTLOCK_FLAW").ok());
    cfg!(debug_assertions) && (NAMED.as_ref()).is_some_and(|name| *name == format!("{flaw:?}"))
}
