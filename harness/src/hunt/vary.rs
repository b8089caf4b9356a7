//! Randomly varies the timing, targets and length of a scenario's faults, so that `fencepost hunt`
//! can search for a schedule that causes a violation.

use std::time::Duration;

use fencepost_checker::verdict::Expected;
use fencepost_nemesis::schedule::{Plan, Span};
use fencepost_nemesis::{Target, Targets};
use fencepost_systems::scenario::Scenario;
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;

/// The largest factor by which a duration is randomly lengthened or shortened.
const FACTOR: f64 = 4.0;

/// The server targets that may replace each other. [`WORKERS`] is the same for worker targets.
const NODES: [Target; 6] = [
    Target::One,
    Target::Minority,
    Target::Majority,
    Target::All,
    Target::Leader,
    Target::Followers,
];
const WORKERS: [Target; 3] = [Target::Holder, Target::Waiter, Target::Workers];

/// Returns the scenario with different fault times, targets and durations, determined by `seed`.
pub(crate) fn vary(s: &Scenario, seed: u64) -> Scenario {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut varied = s.clone();
    for plan in &mut varied.faults {
        // The new targets may be too many for the service to stay available.
        plan.serves = None;
        times(plan, &mut rng);
        whom(&mut plan.target, &mut rng);
        for choice in &mut plan.mix {
            whom(&mut choice.target, &mut rng);
        }
    }
    for span in [
        &mut varied.load.work,
        &mut varied.story.work,
        &mut varied.story.pause,
    ] {
        *span = stretched(span, factor(&mut rng));
    }

    // Whether a violation occurs depends on the timing, so it is still allowed, but not required.
    for expected in varied.expect.values_mut() {
        if *expected == Expected::Violated {
            *expected = Expected::Any;
        }
    }
    varied
}

pub(super) fn factor(rng: &mut ChaCha8Rng) -> f64 {
    FACTOR.powf(rng.random_range(-1.0..1.0))
}

fn times(plan: &mut Plan, rng: &mut ChaCha8Rng) {
    let early = plan.on.as_mut().and_then(|on| on.not_before.as_mut());
    let spans = [
        plan.at.as_mut(),
        plan.calm.as_mut(),
        plan.after.as_mut(),
        plan.hold.as_mut(),
        early,
    ];
    for span in spans.into_iter().flatten() {
        *span = stretched(span, factor(rng));
    }
}

/// Replaces each target with a random one of the same kind, with probability 1/2.
fn whom(targets: &mut Targets, rng: &mut ChaCha8Rng) {
    for target in &mut targets.0 {
        let alike = [&NODES[..], &WORKERS]
            .into_iter()
            .find(|words| words.contains(target));
        if let Some(other) = alike
            .and_then(|words| words.choose(rng))
            .filter(|_| rng.random())
        {
            *target = other.clone();
        }
    }
}

pub(super) fn stretched(span: &Span, by: f64) -> Span {
    match span {
        // Round to whole microseconds, the precision of scenario files.
        Span::Fixed(d) => Span::Fixed(Duration::from_micros((d.as_micros() as f64 * by) as u64)),
        Span::Ttl(n) => Span::Ttl((n * by * 1000.0).round() / 1000.0),
        Span::Between(a, b) => Span::Between(stretched(a, by).into(), stretched(b, by).into()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_systems::scenario::{builtins, parse, validate};

    use super::*;
    use crate::hunt::to_toml;

    #[test]
    fn a_seed_gives_one_schedule_and_each_another_that_can_be_written() {
        for (name, text) in builtins() {
            let s = parse(name, text).unwrap();
            assert_eq!(vary(&s, 3), vary(&s, 3));
            for seed in 0..5 {
                let varied = vary(&s, seed);
                validate(&varied).unwrap_or_else(|e| panic!("{name} {seed}: {e}"));
                assert_eq!(
                    parse(name, &to_toml(&varied).unwrap()).unwrap(),
                    varied,
                    "{name}"
                );
                assert!(s.faults.is_empty() || varied.faults != s.faults);
                assert!(varied.expect.keys().eq(s.expect.keys()), "{name}");
                for (check, expected) in &s.expect {
                    if *expected != Expected::Violated {
                        assert_eq!(varied.expect[check], *expected, "{name}");
                    }
                }
            }
        }
    }
}
