//! What a step is. Each step imports all of this.

pub(super) use std::time::Duration;

pub(super) use async_trait::async_trait;
pub(super) use fencepost_history::Mode;

pub(super) use crate::proxy::StopAt;
pub(super) use crate::suite::advice::{self, Advice};
pub(super) use crate::suite::history::Actor::{A, A2, B, C2};
pub(super) use crate::suite::lock::Need;
pub(super) use crate::suite::operation::QUEUEING;
pub(super) use crate::suite::stage::{SLACK, Stage, Stop};

/// Something that happens while A holds the lock. The ending shows what it left behind.
#[async_trait]
pub(in crate::suite) trait Step: Sync {
    fn about(&self) -> About;

    /// Starts while A holds the lock.
    async fn run(&self, stage: &mut Stage) -> Result<(), Stop>;
}

#[derive(Default)]
pub(in crate::suite) struct About {
    /// The name of its case.
    pub name: &'static str,
    /// A sentence without its full stop.
    pub description: &'static str,
    pub needs: &'static [Need],
    /// The mode in which A acquires the lock.
    pub mode: Mode,
    /// It also runs in each other mode that the worker promises.
    pub in_every_mode: bool,
    /// Only `--thorough` runs it.
    pub is_thorough: bool,
    /// It is never combined with another step or with a disturbance.
    pub is_single: bool,
    /// It disturbs the servers, so no other case may run beside it.
    pub is_alone: bool,
    /// A's lease is long enough to need no renewal.
    pub has_long_lease: bool,
    /// The likely fixes for the bugs that it exposes.
    pub advice: &'static [Advice],
}
