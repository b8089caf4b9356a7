//! Validates and summarises a scenario's `[[load.mix]]` tables. Each describes one kind of lock use
//! and its share of the load, for example shared locks for 80% of the cycles.

use std::time::Duration;

use super::Mode;
use super::types::{Scenario, longest};

/// The maximum of `holds` and of `takes` in a `[[load.mix]]` entry.
const MOST: u32 = 16;

impl Scenario {
    /// Every mode in which locks are taken, the strictest first.
    pub fn modes(&self) -> Vec<Mode> {
        let mix = &self.load.mix;
        let alone = mix.is_empty() || !self.story.lock.is_empty() || self.load.held;
        let used = |mode: &Mode| {
            (alone && self.mode == *mode)
                || mix.iter().any(|k| k.mode.unwrap_or(self.mode) == *mode)
        };
        let all = [Mode::Exclusive, Mode::Shared, Mode::Semaphore];
        all.into_iter().filter(used).collect()
    }

    /// The shortest lease that any cycle requests.
    pub fn shortest_ttl(&self) -> Duration {
        let own = self.load.mix.iter().filter_map(|k| k.ttl.as_ref());
        let own = own.map(|ttl| longest(ttl, self.ttl()));
        own.fold(self.ttl(), Duration::min)
    }

    /// Whether any cycle acquires a lock that it already holds.
    pub fn reenters(&self) -> bool {
        self.load.mix.iter().any(|k| k.takes > 1)
    }
}

/// Checks the limits of `load.mix` that its types do not enforce.
pub(super) fn validate(s: &Scenario) -> Result<(), String> {
    for (at, kind) in s.load.mix.iter().enumerate() {
        let wrong = |key: &str, what: String| Err(format!("`load.mix[{at}].{key}` is {what}"));
        if !(kind.share > 0.0 && kind.share <= 1e6) {
            return wrong("share", format!("{}; it must be above 0", kind.share));
        }
        let locks = s.load.locks.min(MOST);
        if kind.holds == 0 || kind.holds > locks {
            let what = format!(
                "{}; it must be from 1 to {locks}, because it cannot exceed `load.locks` or {MOST}",
                kind.holds
            );
            return wrong("holds", what);
        }
        if kind.takes == 0 || kind.takes > MOST {
            return wrong(
                "takes",
                format!("{}; it must be from 1 to {MOST}", kind.takes),
            );
        }
        if let Some(ttl) = &kind.ttl {
            let long = longest(ttl, s.ttl());
            if long < Duration::from_millis(20) || long > Duration::from_secs(3600) {
                return wrong("ttl", format!("{ttl}; it must be from 20ms to 1h"));
            }
        }
    }
    let modes = s.modes();
    if modes.len() > 1 && modes.contains(&Mode::Semaphore) {
        return Err("`load.mix` mixes semaphores with other modes; use semaphores in all entries or in none".into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::scenario::parse;

    fn mixed(text: &str) -> Result<Scenario, String> {
        parse("own.toml", text).map_err(|e| e.to_string())
    }

    #[test]
    fn readers_and_writers_have_two_modes_and_leases_of_their_own() {
        let s = mixed(
            "[[load.mix]]\nshare = 4\nmode = \"shared\"\nttl = \"0.5 ttl\"\n[[load.mix]]\ntakes = 2\n",
        );
        let s = s.unwrap();
        assert_eq!(s.modes(), [Mode::Exclusive, Mode::Shared]);
        assert_eq!(s.shortest_ttl(), Duration::from_secs(1));
        assert!(s.reenters() && !Scenario::default().reenters());
        assert_eq!(Scenario::default().modes(), [Mode::Exclusive]);
    }

    #[test]
    fn what_cannot_be_mixed_is_refused() {
        for (text, wanted) in [
            ("[[load.mix]]\nshare = 0\n", "`load.mix[0].share` is 0"),
            ("[[load.mix]]\nholds = 5\n", "`load.mix[0].holds` is 5"),
            ("[[load.mix]]\ntakes = 0\n", "`load.mix[0].takes` is 0"),
            ("[[load.mix]]\nttl = \"1ms\"\n", "`load.mix[0].ttl` is 1ms"),
            (
                "[[load.mix]]\nmode = \"semaphore\"\n[[load.mix]]\n",
                "mixes semaphores with other modes",
            ),
            ("[[load.mix]]\nshares = 1\n", "unknown key `shares`"),
        ] {
            let why = mixed(text).unwrap_err();
            assert!(why.contains(wanted), "{why}");
        }
    }
}
