//! Builds the scenarios of `fencepost risk`, which measures how often a paused holder's write
//! arrives too late. The holder is paused after it has checked its lease deadline and before it
//! writes, while another client requests the same lock at a given rate.

use std::time::Duration;

use fencepost_systems::scenario::{Scenario, ScenarioError, parse};

/// One combination of lease, pause length and request rate that `fencepost risk` measures.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Place {
    pub ttl: Duration,
    pub pause: Duration,
    /// How many times per second each of the two clients requests the lock.
    pub rate: f64,
}

impl Place {
    /// Builds the scenario that pauses the holder `times` times. The store ignores fencing tokens,
    /// so that every stale write is observed.
    ///
    /// # Errors
    /// If the values do not make a valid scenario.
    pub(crate) fn scenario(self, times: u32) -> Result<Scenario, ScenarioError> {
        let Place { ttl, pause, rate } = self;
        let (ttl, stop) = (ttl.as_millis(), pause.as_millis());
        let gap = (1e3 / rate).ceil() as u128;
        let load = u128::from(times) * (stop + 3 * gap + 100) + 1_000;
        let text = format!(
            r#"
about = "A holder stops for {stop} ms just before its write; its lease lasts {ttl} ms, and another asks for the lock {rate} times a second."
workers = 2
clients = 1
lease.ttl = "{ttl}ms"
load = {{ rate = 0.0, duration = "{load}ms", calm = "500ms" }}
store = {{ fenced = false }}
story = {{ lock = "story", rivals = 1, work = "5ms", wait = "0ms", pause = "0ms..{}ms" }}
allow.min_grants = 1

[[faults]]
fault = "pause"
target = "trigger"
on = {{ event = "point", point = "before-store-write", worker = 0, lock = "story", not_before = "200ms" }}
for = "{stop}ms"
count = {times}

[expect]
stale-fence-accepted = "any"
lost-update = "any"
linearizable = "any"
available = "any"
freed-in-time = "any"
"#,
            2 * gap
        );
        parse("risk", &text)
    }

    /// A name for use in files, such as `ttl1000-pause2000-rate5`.
    pub(crate) fn name(self) -> String {
        let Place { ttl, pause, rate } = self;
        format!(
            "ttl{}-pause{}-rate{rate}",
            ttl.as_millis(),
            pause.as_millis()
        )
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_systems::scenario::{longest, validate};

    use super::*;

    #[test]
    fn every_place_is_a_scenario_that_lasts_for_all_its_pauses() {
        for (ttl, pause, rate) in [(100, 1, 0.5), (1_000, 4_000, 20.0), (60_000, 1, 1_000.0)] {
            let [ttl, pause] = [ttl, pause].map(Duration::from_millis);
            let s = Place { ttl, pause, rate }.scenario(5).unwrap();
            validate(&s).unwrap();
            assert!(longest(&s.load.duration, ttl) > pause * 5);
            assert_eq!(s.ttl(), ttl);
        }
    }
}
