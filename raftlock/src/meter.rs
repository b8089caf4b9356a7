//! Histograms of durations for metrics. They never affect the service's behaviour.

use std::time::Duration;

use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};

/// A histogram of durations from 0.125 ms to 4 s, in seconds.
#[derive(Debug)]
pub struct Times(pub Histogram);

impl Default for Times {
    fn default() -> Self {
        Times(Histogram::new(exponential_buckets(0.000_125, 2.0, 16)))
    }
}

impl Times {
    /// Records one duration.
    pub fn add(&self, time: Duration) {
        self.0.observe(time.as_secs_f64());
    }
}
