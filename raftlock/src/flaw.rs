//! Lists deliberate bugs, such as skipping a disk sync, that the simulation tests (`sim/`) can
//! switch on to prove that their checks detect them. Outside tests, all are disabled at compile
//! time.

/// A bug that can be seeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(not(test), allow(dead_code))]
pub(crate) enum Flaw {
    /// The log answers before it is on disk.
    SkipSync,
    /// Votes are told before they are on disk.
    ForgetVote,
    /// A deposed leader goes on answering keepalives: it asks no majority, neither for them nor to
    /// stay the leader.
    KeepaliveWithoutQuorum,
    /// A new epoch is forgotten: its leader does not extend sessions, it lets them expire at once.
    NoExtension,
    /// Tokens come from a counter that begins anew in every process.
    TokenFromMemory,
    /// A release frees the lock whoever asks.
    ReleaseByAnyone,
    /// A waiter whose session died is granted all the same.
    GrantToDead,
    /// Each replica looks at its own clock when it applies an expiry.
    ClockInApply,
    /// Requests are applied anew when they are repeated.
    NoDedup,
    /// Snapshots are restored without their sessions.
    SnapshotWithoutSessions,
    /// A group that writes little keeps the oldest segment of the log, and so all.
    KeepOldSegments,
    /// A replica that lost its directory is taken for who it was.
    AdmitWiped,
    /// Who is removed is no member at once, while groups still count on its vote.
    LeaveAtOnce,
    /// A group goes on serving buckets that it has packed.
    MoveWithoutFreeze,
    /// The taker of a bucket does not raise its tokens above the giver's.
    MoveWithoutTokens,
    /// A bucket arrives without its grants.
    MoveWithoutGrants,
    /// Grants that were moved outlive their sessions.
    GuestsStay,
    /// The format is raised as soon as one replica knows the next.
    UpgradeWithoutAll,
    /// A restored cluster counts its tokens on from those of the backup.
    RestoreWithoutEpoch,
}

#[cfg(test)]
thread_local! {
    static ACTIVE: std::cell::Cell<Option<Flaw>> = const { std::cell::Cell::new(None) };
}

/// Seeds a bug in this thread.
#[cfg(test)]
pub(crate) fn seed(flaw: Option<Flaw>) {
    ACTIVE.with(|active| active.set(flaw));
}

/// Is this bug seeded?
#[cfg(test)]
pub(crate) fn active(flaw: Flaw) -> bool {
    ACTIVE.with(|active| active.get() == Some(flaw))
}

/// Never, outside of tests.
#[cfg(not(test))]
pub(crate) const fn active(_: Flaw) -> bool {
    false
}
