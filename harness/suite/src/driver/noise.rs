//! Collects the noise of a case: the delays of its workers and servers, and connections that were
//! left broken or refused. Only such a record can excuse a failure that does not recur.

use std::time::Duration;

use fencepost_reports::suite::Delay;

use super::core::Driver;
use super::meter::Waits;
use super::process::{names_connection_limit, now};

/// A delay is long enough to affect a case if it exceeds the lease divided by this.
pub(super) const NOTABLE_DELAYS_PER_LEASE: u32 = 20;

impl Driver {
    /// Reads how long A's process has waited for a processor.
    pub(crate) fn measure_waits(&mut self) {
        let waits = Waits::of(vec![self.victim().proc(0).root]);
        let time = self.state.time(now());
        self.state.meter.add_waits(waits, time);
    }

    /// Adds to the evidence what could excuse a failure, such as delays of workers or servers.
    pub(crate) fn record_noise(&mut self) {
        for delay in self.waits_of_servers() {
            self.state.meter.add(delay);
        }

        let noise = self.state.meter.noise.clone();
        let longest_ms = noise
            .stalls()
            .map(|delay| delay.waited as u64 / 1_000_000)
            .max();
        let least_ms = (self.lock.lease / NOTABLE_DELAYS_PER_LEASE).as_millis() as u64;
        self.evidence.stall_ms = longest_ms.filter(|ms| *ms > least_ms);
        self.evidence.noise = noise;
        self.evidence.noise.connection_limit = self.has_met_connection_limit();
        self.evidence.noise.stale_connections = self.has_stale_connections();
    }

    /// The periods of this case in which the servers waited for a processor or a disk.
    fn waits_of_servers(&self) -> Vec<Delay> {
        let Some(cluster) = &self.servers else {
            return Vec::new();
        };

        let mut delays = Vec::new();
        for (period, waited) in cluster.server_meter.since(self.state.origin) {
            let share = waited as f64 / (period.end - period.start).as_nanos() as f64;
            // A reading may have begun before the case did.
            let period = self.state.time(period.start)..self.state.time(period.end);
            let waited = share.min(1.0) * (period.end - period.start) as f64;
            delays.push(Delay::new(period, waited as i64));
        }
        delays
    }

    /// For how long the workers or the servers were held up in the last `period`.
    pub(super) fn recent_overload(&self, period: Duration) -> Duration {
        let mut noise = self.state.meter.noise.clone();
        noise.delays.extend(self.waits_of_servers());

        let end = self.state.time(now());
        let lost = noise.lost_in(end - period.as_nanos() as i64..end);
        Duration::from_nanos(lost.unsigned_abs())
    }

    /// Whether a call has failed because the server had no connection left. The other cases'
    /// clients count towards that limit.
    pub(crate) fn has_met_connection_limit(&self) -> bool {
        let mut errors = self.state.events.iter().filter_map(|e| e.error.as_deref());
        errors.any(names_connection_limit)
    }

    /// Whether renewals failed before client A had replaced all of its connections. A pool grows as
    /// its process is reused, and after a reset each of its connections can fail once.
    pub(crate) fn has_stale_connections(&self) -> bool {
        let capture = self.proxy().capture();
        let failed = self.state.renewals - self.state.good_renewals;
        failed > 1 && capture.open.len() < capture.most_open
    }
}
