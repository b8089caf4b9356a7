//! Traffic shaping for the `packets` fault. A `Shape` holds the settings, such as 50 ms of delay
//! and 10% loss. This module applies them to decide whether each packet is delayed, dropped,
//! duplicated or reordered. It does no I/O, and its random choices are seeded.

use std::net::SocketAddr;
use std::time::Duration;

use rand::{Rng, RngExt};
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};

use crate::net::packet::{Packet, Segment};
use crate::net::queue::{Fate, Policy};

/// The traffic shaping settings. If all are zero, packets are not affected.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Shape {
    /// Every packet waits this long.
    pub delay_ms: f64,
    /// The delay varies uniformly by up to this much in either direction. Packets keep their
    /// order.
    pub jitter_ms: f64,
    /// The fraction of packets that are dropped, from 0 to 1.
    pub loss: f64,
    /// The fraction of packets that arrive twice, from 0 to 1. Applies only to outgoing packets.
    pub duplicate: f64,
    /// The fraction of packets that are held back while others overtake them, from 0 to 1.
    pub reorder: f64,
    /// How long a reordered packet is held back.
    pub reorder_by_ms: f64,
    /// The bandwidth in bytes per second, for IPv4 and IPv6 separately, or 0 for no limit. Excess
    /// packets queue without bound.
    pub rate: u64,
    /// Drops incoming TCP segments that have a payload, and passes all others, whatever
    /// `direction` is. The targets' requests are applied and acknowledged by TCP, but the
    /// replies never arrive.
    pub drop_replies: bool,
}

impl Shape {
    /// Validates the settings.
    ///
    /// # Errors
    /// Names the setting that is invalid.
    pub(crate) fn check(&self) -> Result<(), String> {
        for (name, share) in [
            ("loss", self.loss),
            ("duplicate", self.duplicate),
            ("reorder", self.reorder),
        ] {
            if !(0.0..=1.0).contains(&share) {
                return Err(format!(
                    "{name} = {share} is not a probability: write 0 to 1"
                ));
            }
        }
        for (name, ms) in [
            ("delay_ms", self.delay_ms),
            ("jitter_ms", self.jitter_ms),
            ("reorder_by_ms", self.reorder_by_ms),
        ] {
            if !(0.0..=60_000.0).contains(&ms) {
                return Err(format!("{name} = {ms} is out of range: write 0 to 60000"));
            }
        }
        if self.jitter_ms > self.delay_ms {
            return Err("jitter_ms is more than delay_ms: packets cannot be early".into());
        }
        if (self.reorder > 0.0) != (self.reorder_by_ms > 0.0) {
            return Err("reorder and reorder_by_ms must be set together".into());
        }
        if *self == Shape::default() {
            return Err(
                "nothing to do: give delay_ms, loss, duplicate, reorder, rate or drop_replies"
                    .into(),
            );
        }
        Ok(())
    }
}

/// How much longer a reordered probe is held, so that the next one overtakes it on a busy machine.
const OVERTAKE: Duration = Duration::from_millis(50);

/// Which of the random effects of a [`Shape`] apply to one packet.
struct Draw {
    lost: bool,
    /// From -1 to 1, in units of `jitter_ms`.
    jitter: f64,
    reordered: bool,
    doubled: bool,
}

impl Draw {
    /// Every packet consumes the same number of random values, so that the fate of the nth packet
    /// depends only on the seed and n.
    fn random(shape: &Shape, rng: &mut impl Rng) -> Draw {
        Draw {
            lost: unit(rng) < shape.loss,
            jitter: 2.0 * unit(rng) - 1.0,
            reordered: unit(rng) < shape.reorder,
            doubled: unit(rng) < shape.duplicate,
        }
    }

    /// Probes get the effects in rotation, so that any four consecutive probes show every effect of
    /// the shape, however rare.
    fn for_probe(shape: &Shape, number: u32) -> Draw {
        let turn = number % 4;
        Draw {
            lost: shape.loss >= 1.0 || (turn == 3 && shape.loss > 0.0),
            jitter: 0.0,
            reordered: turn == 1 && shape.reorder > 0.0,
            doubled: turn == 0 && shape.duplicate > 0.0,
        }
    }
}

/// Applies a [`Shape`] to a stream of packets.
pub(crate) struct Shaper {
    shape: Shape,
    rng: ChaCha8Rng,
    /// The sockets that send the probes for verifying the fault.
    probes: Vec<SocketAddr>,
    /// The departure time of the last packet that is not reordered.
    last: Duration,
    /// When the link is free again.
    free: Duration,
}

impl Shaper {
    pub(crate) fn new(shape: Shape, rng: ChaCha8Rng) -> Self {
        Shaper {
            shape,
            rng,
            probes: Vec::new(),
            last: Duration::ZERO,
            free: Duration::ZERO,
        }
    }

    /// Datagrams from these sockets get a fixed fate instead of a random one.
    pub(crate) fn with_probes(self, probes: Vec<SocketAddr>) -> Self {
        Shaper { probes, ..self }
    }

    fn probe_number(&self, packet: &[u8]) -> Option<u32> {
        let (from, payload) = Packet::parse(packet)?.udp()?;
        let number = u32::from_be_bytes(*payload.first_chunk()?);
        self.probes.contains(&from).then_some(number)
    }
}

impl Policy for Shaper {
    /// Decides what happens to a packet that arrived at `now`.
    fn fate(&mut self, now: Duration, packet: &[u8]) -> Fate {
        let probe = self.probe_number(packet);
        let s = &self.shape;
        let draw = match probe {
            Some(number) => Draw::for_probe(s, number),
            None => Draw::random(s, &mut self.rng),
        };
        if (s.drop_replies && tcp_payload(packet) > 0) || draw.lost {
            return Fate::Drop;
        }
        let delay = s.delay_ms + s.jitter_ms * draw.jitter;
        let mut at = now + Duration::from_secs_f64(delay.max(0.0) / 1e3);
        let mut transmission = Duration::ZERO;
        if s.rate > 0 {
            transmission = Duration::from_secs_f64(packet.len() as f64 / s.rate as f64);
            self.free = self.free.max(at) + transmission;
            at = self.free;
        }
        if draw.reordered {
            if probe.is_some() {
                at = at.max(self.last) + transmission + OVERTAKE;
            }
            at += Duration::from_secs_f64(s.reorder_by_ms / 1e3);
        } else {
            at = at.max(self.last);
            self.last = at;
        }
        Fate::Pass {
            at,
            twice: draw.doubled,
        }
    }
}

fn unit(rng: &mut impl Rng) -> f64 {
    rng.random()
}

/// Bytes of TCP payload in a packet; 0 for everything else and for malformed packets.
fn tcp_payload(packet: &[u8]) -> usize {
    Segment::parse(packet).map_or(0, |s| s.payload.len())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rand_chacha::rand_core::SeedableRng;

    use super::*;

    fn run(shape: Shape, n: u64, len: usize) -> Vec<Fate> {
        shape.check().unwrap();
        let mut s = Shaper::new(shape, ChaCha8Rng::seed_from_u64(3));
        (0..n)
            .map(|i| s.fate(Duration::from_millis(i), &vec![0; len]))
            .collect()
    }

    fn times(fates: &[Fate]) -> Vec<Duration> {
        let at = |f: &Fate| match f {
            Fate::Pass { at, .. } => Some(*at),
            Fate::Drop => None,
        };
        fates.iter().filter_map(at).collect()
    }

    #[test]
    fn delay_and_jitter_keep_order_within_bounds() {
        let fates = run(
            Shape {
                delay_ms: 50.0,
                jitter_ms: 20.0,
                ..Shape::default()
            },
            500,
            100,
        );
        let at = times(&fates);
        assert!(at.is_sorted() && at.len() == 500);
        for (i, t) in at.iter().enumerate() {
            let waited = t.as_millis() as i64 - i as i64;
            assert!((29..=70).contains(&waited), "{waited}");
        }
    }

    #[test]
    fn shares_come_out_and_repeat_with_the_seed() {
        let shape = Shape {
            loss: 0.2,
            duplicate: 0.1,
            ..Shape::default()
        };
        let fates = run(shape.clone(), 5000, 100);
        assert_eq!(fates, run(shape, 5000, 100));
        let lost = fates.iter().filter(|f| **f == Fate::Drop).count();
        let twice = fates
            .iter()
            .filter(|f| matches!(f, Fate::Pass { twice: true, .. }))
            .count();
        assert!((900..1100).contains(&lost), "{lost}");
        assert!((320..480).contains(&twice), "{twice}");
    }

    #[test]
    fn reorder_lets_others_overtake_and_rate_spreads() {
        let shape = Shape {
            reorder: 0.3,
            reorder_by_ms: 20.0,
            ..Shape::default()
        };
        assert!(!times(&run(shape, 100, 100)).is_sorted());
        let at = times(&run(
            Shape {
                rate: 10_000,
                ..Shape::default()
            },
            100,
            100,
        ));
        assert_eq!(at[99].as_millis(), 1000);
    }

    /// A UDP datagram from 10.0.0.1 that begins with `number`.
    fn datagram(port: u16, number: u32) -> Vec<u8> {
        let mut p = vec![0u8; 32];
        (p[0], p[3], p[9]) = (0x45, 32, 17);
        p[12..16].copy_from_slice(&[10, 0, 0, 1]);
        p[20..22].copy_from_slice(&port.to_be_bytes());
        p[28..].copy_from_slice(&number.to_be_bytes());
        p
    }

    #[test]
    fn four_probes_show_every_rare_effect_and_other_packets_do_not() {
        let rare = Shape {
            loss: 1e-9,
            duplicate: 1e-9,
            reorder: 1e-9,
            reorder_by_ms: 1.0,
            ..Shape::default()
        };
        let fates = |port| -> Vec<Fate> {
            let mut shaper = Shaper::new(rare.clone(), ChaCha8Rng::seed_from_u64(3))
                .with_probes(vec!["10.0.0.1:7".parse().unwrap()]);
            let fate = |n: u32| shaper.fate(Duration::from_millis(2) * n, &datagram(port, n));
            (0..4).map(fate).collect()
        };
        let effects = |fates: &[Fate]| {
            let twice = |f: &Fate| matches!(f, Fate::Pass { twice: true, .. });
            let reordered = !times(fates).is_sorted();
            [
                fates.contains(&Fate::Drop),
                fates.iter().any(twice),
                reordered,
            ]
        };
        assert_eq!(effects(&fates(7)), [true; 3]);
        assert_eq!(effects(&fates(8)), [false; 3]);
    }

    #[test]
    fn payload_of_tcp_only() {
        let mut p = vec![0u8; 60];
        p[0] = 0x45;
        p[3] = 60;
        p[9] = 6;
        p[32] = 0x50;
        assert_eq!(tcp_payload(&p), 20);
        p[3] = 40;
        assert_eq!(tcp_payload(&p), 0);
        p[9] = 17;
        assert_eq!(tcp_payload(&p), 0);
        assert_eq!(tcp_payload(&[]), 0);
        assert_eq!(tcp_payload(&[0x4f; 10]), 0);
        let only = Shape {
            drop_replies: true,
            ..Shape::default()
        };
        let mut s = Shaper::new(only, ChaCha8Rng::seed_from_u64(3));
        p[9] = 6;
        p[3] = 60;
        assert_eq!(s.fate(Duration::ZERO, &p), Fate::Drop);
    }

    #[test]
    fn what_is_refused() {
        for bad in [
            Shape::default(),
            Shape {
                loss: 1.5,
                ..Shape::default()
            },
            Shape {
                delay_ms: -1.0,
                ..Shape::default()
            },
            Shape {
                delay_ms: 5.0,
                jitter_ms: 6.0,
                ..Shape::default()
            },
            Shape {
                reorder: 0.5,
                ..Shape::default()
            },
            Shape {
                delay_ms: f64::NAN,
                ..Shape::default()
            },
        ] {
            assert!(bad.check().is_err(), "{bad:?}");
        }
    }
}
