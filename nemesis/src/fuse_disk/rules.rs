//! Keeps the fault rules that are active on one node's FUSE file system. For each read, write or
//! fsync, it decides whether the operation is delayed, fails, or is lost in a simulated power cut.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;

use super::rule::{Effect, Met, Op, Rule};

/// What happens to one operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fate {
    /// How long the response is delayed.
    pub wait: Duration,
    /// Whether the operation fails with EIO instead of being performed.
    pub fails: bool,
    /// Whether a sync reports success without making anything durable.
    pub is_ignored: bool,
}

struct Live {
    rule: Rule,
    rng: ChaCha8Rng,
    met: Met,
}

impl Live {
    fn new(rule: Rule) -> Self {
        Live {
            rng: ChaCha8Rng::seed_from_u64(rule.seed),
            met: Met::default(),
            rule,
        }
    }

    fn apply(&mut self, op: Op, probe: bool, fate: &mut Fate) {
        match self.rule.effect {
            // Probes prove the fault, so their delay must not depend on chance.
            Effect::Slow(latency) if probe => fate.wait += latency.median(),
            Effect::Slow(latency) => fate.wait += latency.draw(&mut self.rng),
            Effect::Fail { once: true } if probe || self.met.sum() > 0 => return,
            Effect::Fail { .. } => fate.fails = true,
            Effect::Forget { honest } => fate.is_ignored |= !honest,
        }
        if !probe {
            self.met.count(op);
        }
    }
}

#[derive(Default)]
pub(crate) struct Rules(Mutex<BTreeMap<String, Live>>);

impl Rules {
    pub(crate) fn put(&self, id: String, rule: Rule) -> Met {
        self.0.lock().insert(id, Live::new(rule));
        Met::default()
    }

    /// Counts the operations that a rule has matched so far. All counts are zero for an unknown id.
    pub(crate) fn matched(&self, id: &str) -> Met {
        self.0
            .lock()
            .get(id)
            .map_or(Met::default(), |live| live.met)
    }

    /// Removes a rule, and returns the counts of the operations that it matched.
    pub(crate) fn take(&self, id: &str) -> Met {
        self.0
            .lock()
            .remove(id)
            .map_or(Met::default(), |live| live.met)
    }

    /// Whether anything that is written now may be lost.
    pub(crate) fn forget(&self) -> bool {
        let forgets = |live: &Live| matches!(live.rule.effect, Effect::Forget { .. });
        self.0.lock().values().any(forgets)
    }

    /// Whether even synced writes may be lost.
    pub(crate) fn ignore_syncs(&self) -> bool {
        let lies = |live: &Live| live.rule.effect == Effect::Forget { honest: false };
        self.0.lock().values().any(lies)
    }

    pub(crate) fn decide(&self, op: Op, probe: bool) -> Fate {
        let mut fate = Fate::default();
        for live in self.0.lock().values_mut() {
            if live.rule.on.contains(&op) {
                live.apply(op, probe, &mut fate);
            }
        }
        fate
    }
}

#[cfg(test)]
mod tests {
    use super::super::rule::Latency;
    use super::*;

    fn rule(on: &[Op], effect: Effect) -> Rule {
        Rule {
            on: on.to_vec(),
            effect,
            seed: 7,
        }
    }

    #[test]
    fn rules_add_up_on_their_operations_and_end_by_their_id() {
        let rules = Rules::default();
        let ms = |ms: f64| {
            Effect::Slow(Latency {
                median_ms: ms,
                p99_ms: ms,
            })
        };
        rules.put("a".into(), rule(&[Op::Read, Op::Fsync], ms(5.0)));
        rules.put("b".into(), rule(&[Op::Fsync], ms(7.0)));
        assert_eq!(
            rules.decide(Op::Fsync, false).wait,
            Duration::from_millis(12)
        );
        assert_eq!(rules.decide(Op::Read, false).wait, Duration::from_millis(5));
        assert_eq!(rules.decide(Op::Write, false), Fate::default());
        assert_eq!((rules.matched("a").sum(), rules.matched("b").sum()), (2, 1));
        assert_eq!(rules.take("a").read, 1);
        assert_eq!(
            rules.decide(Op::Fsync, false).wait,
            Duration::from_millis(7)
        );
    }

    #[test]
    fn a_probe_waits_for_the_median_however_long_the_tail() {
        let rules = Rules::default();
        let latency = Latency {
            median_ms: 2.0,
            p99_ms: 4_000.0,
        };
        rules.put("a".into(), rule(&[Op::Fsync], Effect::Slow(latency)));
        let median = Duration::from_millis(2);
        assert!((0..20).all(|_| rules.decide(Op::Fsync, true).wait == median));
        assert_ne!(rules.decide(Op::Fsync, false).wait, median);
    }

    #[test]
    fn once_is_the_first_that_is_no_probe() {
        let rules = Rules::default();
        rules.put("a".into(), rule(&[Op::Write], Effect::Fail { once: true }));
        assert!(!rules.decide(Op::Write, true).fails);
        assert!(rules.decide(Op::Write, false).fails);
        assert!(!rules.decide(Op::Write, false).fails);
        assert_eq!(rules.take("a").write, 1);
        rules.put("a".into(), rule(&[Op::Write], Effect::Fail { once: false }));
        assert!(rules.decide(Op::Write, true).fails && rules.decide(Op::Write, false).fails);
        assert_eq!(rules.take("a").write, 1, "probes are not counted");
    }
}
