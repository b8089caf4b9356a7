//! Collects the noise of a case: the delays of its workers and servers, and connections that were
//! left broken or refused. Only such a record can excuse a failure that does not recur.

use std::time::Duration;

use fencepost_history::names::names_connection_limit;
use fencepost_reports::suite::Delay;

use super::case::ClientCase;
use crate::workers::overload::Waits;

/// A delay is long enough to affect a case if it exceeds the lease divided by this.
pub(super) const NOTABLE_DELAYS_PER_LEASE: u32 = 20;

/// Reads how long A's process has waited for a processor.
pub(crate) fn measure_waits(case: &mut ClientCase) {
    let waits = Waits::of(vec![case.process_of_a().proc(0).root]);
    let time = case.recorder.time();
    case.recorder.meter.add_waits(waits, time);
}

/// Adds to the evidence what could excuse a failure, such as delays of workers or servers.
pub(crate) fn record_noise(case: &mut ClientCase) {
    for delay in waits_of_servers(case) {
        case.recorder.meter.add(delay);
    }

    let noise = case.recorder.meter.noise.clone();
    let longest_ms = noise
        .stalls()
        .map(|delay| delay.waited as u64 / 1_000_000)
        .max();
    let least_ms = (case.lock.lease / NOTABLE_DELAYS_PER_LEASE).as_millis() as u64;
    case.recorder.evidence.stall_ms = longest_ms.filter(|ms| *ms > least_ms);

    case.recorder.evidence.noise = noise;
    case.recorder.evidence.noise.connection_limit = has_met_connection_limit(case);
    case.recorder.evidence.noise.stale_connections = has_stale_connections(case);
}

/// The periods of this case in which the servers waited for a processor or a disk.
fn waits_of_servers(case: &ClientCase) -> Vec<Delay> {
    let Some(cluster) = &case.servers else {
        return Vec::new();
    };

    let history = &case.recorder.history;
    let mut delays = Vec::new();
    for (period, waited) in cluster.server_meter.since(history.origin) {
        let share = waited as f64 / (period.end - period.start).as_nanos() as f64;
        // A reading may have begun before the case did.
        let period = history.time(period.start)..history.time(period.end);
        let waited = share.min(1.0) * (period.end - period.start) as f64;
        delays.push(Delay::new(period, waited as i64));
    }
    delays
}

/// For how long the workers or the servers were held up in the last `period`.
pub(super) fn recent_overload(case: &ClientCase, period: Duration) -> Duration {
    let mut noise = case.recorder.meter.noise.clone();
    noise.delays.extend(waits_of_servers(case));

    let end = case.recorder.time();
    let lost = noise.lost_in(end - period.as_nanos() as i64..end);
    Duration::from_nanos(lost.unsigned_abs())
}

/// Whether a call has failed because the server had no connection left. The other cases'
/// clients count towards that limit.
pub(crate) fn has_met_connection_limit(case: &ClientCase) -> bool {
    let events = &case.recorder.history.events;
    let mut errors = events.iter().filter_map(|event| event.error.as_deref());
    errors.any(names_connection_limit)
}

/// Whether renewals failed after the case's faults, before A's process had replaced all of its
/// connections. A pool grows as its process is reused, and after a reset in this case or an earlier
/// one, each of its connections can fail once.
pub(crate) fn has_stale_connections(case: &ClientCase) -> bool {
    let faults = case.recorder.faults.iter();
    let healed = faults.filter_map(|fault| fault.ended).max();
    let failures = &case.recorder.grants.failed_renewals;
    let first_later = failures.partition_point(|failure| Some(*failure) < healed);
    let [_, .., last_failure] = failures[first_later..] else {
        return false;
    };

    // The rest of the case may have replaced the remaining connections, so it does not count.
    let capture = case.proxy().capture();
    let earlier = (capture.exchanges).partition_point(|exchange| exchange.seen < last_failure);
    capture.open_connections(..earlier) < capture.most_open
}
