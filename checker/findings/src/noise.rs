//! The part of `evidence.json` that records how the machine disturbed a case. All times are in
//! nanoseconds, and count from the start of the case.

use std::ops::Range;

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Noise {
    /// The `start` and `end` of each period in which the machine was overloaded. `waited` is how
    /// long a worker or a server made no progress.
    #[schemars(with = "serde_json::Value")]
    pub delays: Vec<Delay>,
    /// The unplanned jumps of the machine's wall clock, each with `time` and `size`.
    #[schemars(with = "serde_json::Value")]
    pub clock_steps: Vec<ClockStep>,
    /// A call failed because a server had no connection left.
    pub connection_limit: bool,
    /// Renewals failed on pooled connections that a case had reset.
    pub stale_connections: bool,
}

/// A period for part of which a worker or a server made no progress.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Delay {
    pub start: i64,
    pub end: i64,
    /// The length of that part.
    pub waited: i64,
}

/// A step of the machine's wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClockStep {
    /// When it was noticed.
    pub time: i64,
    /// It is negative for a step back.
    pub size: i64,
}

impl Delay {
    pub fn new(Range { start, end }: Range<i64>, waited: i64) -> Delay {
        Delay { start, end, waited }
    }
}

impl ClockStep {
    pub fn new(time: i64, size: i64) -> ClockStep {
        ClockStep { time, size }
    }
}

impl Noise {
    /// The delays throughout which a process made no progress at all.
    pub fn stalls(&self) -> impl Iterator<Item = &Delay> {
        self.delays.iter().filter(|d| d.waited == d.end - d.start)
    }

    /// How much of `period` was lost to delays. Where delays overlap, only the worst one counts.
    pub fn lost_in(&self, period: Range<i64>) -> i64 {
        let mut edges = vec![period.start, period.end.max(period.start)];
        let of_delays = self.delays.iter().flat_map(|d| [d.start, d.end]);
        edges.extend(of_delays.filter(|time| period.contains(time)));
        edges.sort_unstable();
        let length = |start: i64, end: i64| end as f64 - start as f64;
        let lost_between = |edges: &[i64]| {
            let is_active = |delay: &&Delay| (delay.start..delay.end).contains(&edges[0]);
            let active = self.delays.iter().filter(is_active);
            let shares = active.map(|d| d.waited as f64 / length(d.start, d.end));
            shares.fold(0.0, f64::max).min(1.0) * length(edges[0], edges[1])
        };
        edges.windows(2).map(lost_between).sum::<f64>() as i64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_count_once_and_only_within_the_period() {
        let noise = Noise {
            delays: vec![
                Delay::new(0..100, 50),
                Delay::new(40..60, 20),
                Delay::new(50..60, 10),
            ],
            ..Noise::default()
        };
        assert_eq!(noise.lost_in(20..80), 40);
        assert_eq!(noise.lost_in(100..900), 0);
    }
}
