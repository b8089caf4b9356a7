//! Implements a deliberate bug that the simulation tests must detect (`Flaw::ClockInApply`). Each
//! replica ignores a committed session expiry if its own clock shows that it is too early, so the
//! replicas' states can diverge.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::Batch;
use crate::flaw::{Flaw, active};
use crate::host;
use crate::machine::{Op, SessionId};

/// For [`Flaw::ClockInApply`]: when this process applied each session's opening, and its TTL.
#[derive(Default)]
pub(crate) struct OwnClock(Mutex<BTreeMap<SessionId, (Instant, u32)>>);

impl OwnClock {
    /// Returns the batch without the expiries that are too early by this process's own clock.
    pub(crate) fn apply(&self, batch: &Batch) -> Batch {
        let mut batch = batch.clone();
        let mut opened = self.0.lock();
        let now = host::now();
        for op in &mut batch.ops {
            match op {
                Op::Open {
                    session, ttl_ms, ..
                } => drop(opened.insert(*session, (now, *ttl_ms))),
                Op::Expire { session, .. } if active(Flaw::ClockInApply) => {
                    let age = opened
                        .get(session)
                        .map(|(at, ttl)| (now.duration_since(*at), *ttl));
                    if age.is_none_or(|(age, ttl)| age.as_millis() < u128::from(ttl)) {
                        *op = Op::Lead { term: 0 };
                    }
                }
                _ => {}
            }
        }
        batch
    }
}
