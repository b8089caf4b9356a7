//! Verifies that the `packets` fault took effect: a link must show the configured delay, loss,
//! duplication, reordering or rate limit ([`Shape`]). This module chooses the test traffic and
//! compares the measurements with those from before the fault, but does no I/O.

use std::time::Duration;

use super::shape::Shape;
use crate::net::measure::{Behaviour, Load};
use crate::receipt::Reason;

/// The payload of a probe packet, in bytes.
const SIZE: usize = 1000;
/// How long an unaffected packet may take on a busy machine.
const PATIENCE: Duration = Duration::from_millis(400);

/// Probes per link. They are treated deterministically, so even a rare effect needs no more.
const PROBES: f64 = 20.0;
/// The most measurements that are taken for one baseline.
const BASELINE_ATTEMPTS: u32 = 3;

/// The measurements of one link.
#[derive(Clone, Copy, Debug, serde::Serialize)]
pub(crate) struct Shown {
    #[serde(flatten)]
    pub udp: Behaviour,
    /// Whether a TCP request arrived. `answered` says the same of its reply.
    pub asked: bool,
    pub answered: bool,
}

/// Chooses the test traffic that makes a shape's effects measurable.
pub(crate) fn load(s: &Shape) -> Load {
    let mut packets = PROBES;
    let mut tail = PATIENCE;
    tail += Duration::from_secs_f64(2.5 * (s.delay_ms + s.jitter_ms + s.reorder_by_ms) / 1e3);
    if s.rate > 0 {
        let half_a_second = s.rate as f64 / 2.0 / SIZE as f64;
        packets = half_a_second.clamp(4.0, 2.0 * PROBES);
        tail += Duration::from_secs_f64(2.5 * packets * SIZE as f64 / s.rate as f64);
    }
    let gap = Duration::from_micros(if s.rate > 0 { 0 } else { 1000 });
    Load {
        packets: packets as u32,
        gap,
        size: SIZE,
        tail,
    }
}

/// Measures a link before the fault. A busy machine can slow down a whole measurement so much that
/// it hides the shape's delay. Such a one is repeated, and the fastest counts.
pub(crate) async fn baseline<Measurement: Future<Output = Result<Shown, Reason>>>(
    shape: &Shape,
    mut measure: impl FnMut() -> Measurement,
) -> Result<Shown, Reason> {
    let least_delay_ms = (shape.delay_ms - shape.jitter_ms).max(shape.delay_ms / 4.0);
    let mut fastest = measure().await?;
    for _ in 1..BASELINE_ATTEMPTS {
        if shape.delay_ms <= 0.0 || fastest.udp.min_ms <= least_delay_ms * 0.5 {
            break;
        }
        let next = measure().await?;
        if next.udp.back >= fastest.udp.back && next.udp.min_ms < fastest.udp.min_ms {
            fastest = next;
        }
    }
    Ok(fastest)
}

impl Shown {
    /// Compares with the baseline, and describes the first effect of the shape that is *not*
    /// visible.
    pub(crate) fn lacks(&self, before: &Shown, shape: &Shape) -> Option<&'static str> {
        if shape.drop_replies {
            return match (self.asked, self.answered) {
                (true, false) if before.answered => None,
                (true, false) => Some("replies did not arrive before the fault either"),
                (false, _) => Some("requests do not arrive"),
                (true, true) => Some("replies still arrive"),
            };
        }
        if shape.loss >= 1.0 && self.udp.back == 0 && before.udp.back > 0 {
            return None;
        }
        if shape.delay_ms > 0.0 && !self.is_late(before, shape) {
            return Some("the round-trip time did not increase");
        }
        if shape.loss > 0.0 && self.udp.loss() <= before.udp.loss() {
            return Some("no packet was lost");
        }
        if shape.duplicate > 0.0 && self.udp.copies == 0 {
            return Some("no packet was duplicated");
        }
        if shape.reorder > 0.0 && self.udp.overtaken == 0 {
            return Some("no packet was reordered");
        }
        let needs_ms = |rate: u64| f64::from(self.udp.back) * SIZE as f64 / rate as f64 * 1e3;
        if shape.rate > 0 && self.udp.spread_ms < 0.5 * needs_ms(shape.rate) {
            return Some("packets arrive faster than the rate limit");
        }
        None
    }

    /// Whether the round trips show the delay. This uses the shortest one, or the median if jitter
    /// can cancel most of the delay.
    fn is_late(&self, before: &Shown, shape: &Shape) -> bool {
        let least = shape.delay_ms - shape.jitter_ms;
        if least < shape.delay_ms / 4.0 {
            return self.udp.rtt_ms - before.udp.rtt_ms >= shape.delay_ms * 0.5;
        }
        self.udp.min_ms >= least * 0.9 && self.udp.min_ms - before.udp.min_ms >= least * 0.5
    }

    /// Whether any effect of the shape is still visible after healing.
    pub(crate) fn still_bent(&self, before: &Shown, shape: &Shape) -> bool {
        let slow = shape.delay_ms > 0.0 && self.is_late(before, shape);
        let loses = self.udp.loss() > before.udp.loss().max(shape.loss / 2.0);
        let silent = before.answered && !self.answered;
        slow || loses || silent || self.udp.copies > 0 || self.udp.back == 0
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn shown(sent: u32, back: u32, rtt_ms: f64) -> Shown {
        let udp = Behaviour {
            sent,
            back,
            rtt_ms,
            min_ms: rtt_ms,
            ..Behaviour::default()
        };
        Shown {
            udp,
            asked: true,
            answered: true,
        }
    }

    #[test]
    fn an_effect_must_differ_from_before() {
        let lossy = Shape {
            loss: 0.1,
            ..Shape::default()
        };
        let (whole, lost) = (shown(90, 90, 1.0), shown(90, 80, 1.0));
        assert!(lost.lacks(&whole, &lossy).is_none());
        assert!(whole.lacks(&whole, &lossy).is_some());
        assert!(lost.lacks(&lost, &lossy).is_some(), "lost as many before");
        let slow = Shape {
            delay_ms: 50.0,
            ..Shape::default()
        };
        assert!(shown(20, 20, 51.0).lacks(&whole, &slow).is_none());
        assert!(shown(20, 20, 20.0).lacks(&whole, &slow).is_some());
        assert!(shown(20, 20, 60.0).still_bent(&whole, &slow));
        assert!(!shown(20, 20, 3.0).still_bent(&whole, &slow));
        assert!(
            shown(20, 0, 0.0).still_bent(&whole, &slow),
            "nothing comes back"
        );
        let replies = Shape {
            drop_replies: true,
            ..Shape::default()
        };
        let cut = Shown {
            answered: false,
            ..whole
        };
        assert!(cut.lacks(&whole, &replies).is_none());
        assert!(cut.lacks(&cut, &replies).is_some());
        assert!(cut.still_bent(&whole, &replies));
    }

    #[test]
    fn a_baseline_that_would_hide_the_delay_is_measured_again() {
        let slow = Shape {
            delay_ms: 40.0,
            ..Shape::default()
        };
        let baseline_of = |round_trips: &[f64]| {
            let mut measurements = round_trips.iter().map(|ms| shown(20, 20, *ms));
            let measure = || std::future::ready(Ok(measurements.next().unwrap()));
            crate::testing::block_on(baseline(&slow, measure)).unwrap()
        };
        let delayed = shown(20, 20, 53.0);
        assert!(delayed.lacks(&baseline_of(&[46.0, 8.0]), &slow).is_none());
        assert_eq!(baseline_of(&[1.0]).udp.min_ms, 1.0);
        // A link that is slow by itself does not pass for a delayed one.
        let always_slow = baseline_of(&[52.0, 50.0, 55.0]);
        assert!(delayed.lacks(&always_slow, &slow).is_some());
    }

    #[test]
    fn a_low_rate_gets_few_probes() {
        let slow = load(&Shape {
            rate: 10_000,
            ..Shape::default()
        });
        assert_eq!((slow.packets, slow.gap), (5, Duration::ZERO));
    }
}
