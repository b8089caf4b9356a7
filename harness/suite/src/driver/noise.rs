//! Collects the noise of a case: the delays of its workers and servers, and connections that were
//! left broken or refused. Only such a record can excuse a failure that does not recur.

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
        let meter = self.servers.as_ref().map(|cluster| &cluster.server_meter);
        let readings = meter.map(|meter| meter.since(self.state.origin));
        for (period, waited) in readings.unwrap_or_default() {
            let share = waited as f64 / (period.end - period.start).as_nanos() as f64;
            let period = self.state.time(period.start)..self.state.time(period.end);
            // A reading may have begun before the case did.
            let waited = share.min(1.0) * (period.end - period.start) as f64;
            self.state.meter.add(Delay::new(period, waited as i64));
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
