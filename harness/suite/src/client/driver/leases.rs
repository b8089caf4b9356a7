//! Lets time pass in a client case, and tracks which leases may expire meanwhile. A lease is
//! *lapsing* if the case lets it expire on purpose, so that its end is no violation.

use std::time::{Duration, Instant};

use fencepost_reports::suite::ProofKind;

use super::case::ClientCase;
use crate::workers::now;
use crate::workers::proof::{Proved, Stop};

/// The evidence for an action that only lets time pass.
pub(super) fn waited(since: Instant) -> Proved {
    let text = format!("{:.2} s passed", (now() - since).as_secs_f64());
    Proved(ProofKind::Time, text)
}

/// Lets `time` pass, during which unrenewed leases may expire.
pub(super) async fn sleep(case: &mut ClientCase, time: Duration) -> Result<Proved, Stop> {
    let since = now();
    let_lapse(case, time);
    case.sleep_until(since + time).await?;
    Ok(waited(since))
}

/// Marks the unrenewed leases that may expire while the case deliberately lets `time` pass. These
/// are the leases that would have less than half of their length left afterwards. `Duration::MAX`
/// marks them all, and `Duration::ZERO` marks those that are more than half over already.
pub(super) fn let_lapse(case: &mut ClientCase, time: Duration) {
    if let Some(running) = &mut case.running {
        running.was_prolonged = true;
    }
    if case.lock.can_hold() {
        return;
    }

    let needed = time.saturating_add(case.lock.lease / 2);
    for grant in case.recorder.grants.iter_mut() {
        grant.is_lapsing |= grant.left(now()) < needed;
    }
}

/// A time that no lease outlasts. A service may grant more than it promises, which is known once a
/// crashed holder's lease has been measured. The result is 15% more than that measurement, and at
/// least 30% more than the promised lease.
pub(super) fn longest_lease(case: &ClientCase) -> Duration {
    let measured = case.lock.measured.expiry.get().copied().flatten();
    case.lock.leases((measured.unwrap_or(0.0) * 1.15).max(1.3))
}
