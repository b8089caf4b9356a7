//! Collects each operation's latencies and counts over time, for a report's plots and percentiles.
//! The run is divided into at most [`MAX_BUCKETS`] time buckets, which double in width whenever the
//! run outgrows them.

use std::collections::BTreeMap;

use hdrhistogram::Histogram;

pub(crate) const MAX_BUCKETS: usize = 240;
const FIRST_WIDTH: i64 = 100_000_000;
/// The most operation names that get a row. A run's history has six.
const MAX_NAMES: usize = 12;

/// The outcomes of one kind of operation in one time interval.
#[derive(Clone, Debug)]
pub struct Bucket {
    /// The latencies of the successful calls that began in this interval, in microseconds since
    /// their scheduled start (`due`), or else since their invocation.
    pub latency: Histogram<u32>,
    pub invoked: u64,
    /// The number of calls that succeeded in this interval.
    pub ok: u64,
}

impl Bucket {
    fn new(digits: u8) -> Bucket {
        let latency = Histogram::new(digits).expect("invariant: 2 and 3 digits are in range");
        Bucket {
            latency,
            invoked: 0,
            ok: 0,
        }
    }

    pub fn add(&mut self, other: &Bucket) {
        self.latency
            .add(&other.latency)
            .expect("auto-resizing histograms take any value");
        self.invoked += other.invoked;
        self.ok += other.ok;
    }
}

/// One kind of operation over the whole run.
#[derive(Clone, Debug)]
pub struct Series {
    pub buckets: Vec<Bucket>,
    pub total: Bucket,
    pub failed: u64,
    pub unknown: u64,
}

impl Series {
    fn bucket(&mut self, position: usize) -> &mut Bucket {
        while self.buckets.len() <= position {
            self.buckets.push(Bucket::new(2));
        }
        &mut self.buckets[position]
    }
}

/// The series of all operations, whose buckets have the same width.
#[derive(Clone, Debug)]
pub struct Latencies {
    /// Width of a bucket in nanoseconds.
    pub width: i64,
    pub series: BTreeMap<String, Series>,
}

impl Default for Latencies {
    fn default() -> Self {
        Latencies {
            width: FIRST_WIDTH,
            series: BTreeMap::new(),
        }
    }
}

impl Latencies {
    pub fn invoked(&mut self, f: &str, start: i64) {
        let at = self.position(start);
        if let Some(series) = self.series(f) {
            series.total.invoked += 1;
            series.bucket(at).invoked += 1;
        }
    }

    /// Records a successful call that was scheduled to start at `start`.
    pub fn ok(&mut self, f: &str, start: i64, end: i64) {
        let micros = u64::try_from((end - start).max(0) / 1_000).unwrap_or(0);
        // The later time decides the width of the buckets.
        self.position(start.max(end));
        let (started, ended) = (self.position(start), self.position(end));

        if let Some(series) = self.series(f) {
            series.total.ok += 1;
            record(&mut series.total.latency, micros);
            record(&mut series.bucket(started).latency, micros);
            series.bucket(ended).ok += 1;
        }
    }

    pub fn failed(&mut self, f: &str) {
        if let Some(s) = self.series(f) {
            s.failed += 1;
        }
    }

    /// Records a call that has an unknown outcome or no response.
    pub fn unknown(&mut self, f: &str) {
        if let Some(s) = self.series(f) {
            s.unknown += 1;
        }
    }

    fn series(&mut self, f: &str) -> Option<&mut Series> {
        if !self.series.contains_key(f) {
            if self.series.len() >= MAX_NAMES {
                return None;
            }
            let fresh = Series {
                buckets: Vec::new(),
                total: Bucket::new(3),
                failed: 0,
                unknown: 0,
            };
            self.series.insert(f.to_string(), fresh);
        }
        self.series.get_mut(f)
    }

    /// The position of the bucket of `time`. The buckets are widened until there is one.
    fn position(&mut self, time: i64) -> usize {
        while time / self.width >= MAX_BUCKETS as i64 {
            self.double();
        }
        (time.max(0) / self.width) as usize
    }

    fn double(&mut self) {
        self.width *= 2;
        for series in self.series.values_mut() {
            let mut old = std::mem::take(&mut series.buckets).into_iter();
            while let Some(mut sum) = old.next() {
                if let Some(second) = old.next() {
                    sum.add(&second);
                }
                series.buckets.push(sum);
            }
        }
    }
}

fn record(histogram: &mut Histogram<u32>, micros: u64) {
    // Histograms resize themselves, so that no value is out of range.
    let _ = histogram.record(micros);
}

/// Percentile in milliseconds; `None` without samples.
pub(crate) fn percentile_ms(histogram: &Histogram<u32>, percentile: f64) -> Option<f64> {
    (!histogram.is_empty()).then(|| histogram.value_at_percentile(percentile) as f64 / 1_000.0)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn buckets_stay_bounded_and_lose_nothing() {
        let mut all = Latencies::default();
        for second in 0..10_000_i64 {
            let start = second * 1_000_000_000;
            all.invoked("acquire", start);
            all.ok("acquire", start, start + 2_000_000);
        }
        let s = &all.series["acquire"];
        assert!(s.buckets.len() <= MAX_BUCKETS);
        assert_eq!(s.buckets.iter().map(|b| b.invoked).sum::<u64>(), 10_000);
        assert_eq!(s.buckets.iter().map(|b| b.ok).sum::<u64>(), 10_000);
        let p50 = percentile_ms(&s.total.latency, 50.0).unwrap();
        assert!((1.9..2.1).contains(&p50), "{p50}");
    }

    #[test]
    fn times_of_any_size_are_taken() {
        let mut all = Latencies::default();
        all.invoked("read", -5);
        all.ok("read", i64::MAX, i64::MAX);
        all.ok("read", i64::MAX, 0);
        assert_eq!(all.series["read"].total.ok, 2);
    }
}
