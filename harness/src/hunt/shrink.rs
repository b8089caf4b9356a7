//! Generates the candidates that `fencepost shrink` tries when it reduces a failing scenario. Each
//! differs from that scenario by one step, such as one fault less, fewer workers or a shorter load.

use std::fmt;
use std::time::Duration;

use fencepost_checker::checks::plural;
use fencepost_nemesis::schedule::{Plan, Span};
use fencepost_systems::scenario::{Scenario, longest};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Size {
    pub faults: usize,
    pub workers: u32,
    /// The total number of clients across all workers.
    pub clients: u32,
    pub locks: u32,
    /// The number of lock cycles that the load requests.
    pub cycles: u64,
}

impl Size {
    pub(crate) fn of(s: &Scenario) -> Self {
        let load = longest(&s.load.duration, s.ttl()) + longest(&s.load.calm, s.ttl());
        Size {
            faults: s
                .all_plans()
                .iter()
                .map(|p| 1 + p.with.len() + p.mix.len().saturating_sub(1))
                .sum(),
            workers: s.workers,
            clients: s.workers * s.clients,
            locks: s.load.locks,
            cycles: (s.load.rate * load.as_secs_f64()) as u64,
        }
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [
            plural(self.faults as u64, "fault"),
            plural(self.workers.into(), "worker"),
            plural(self.clients.into(), "client"),
            plural(self.locks.into(), "lock"),
            plural(self.cycles, "cycle"),
        ];
        f.write_str(&parts.join(", "))
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Smaller {
    pub what: String,
    pub scenario: Scenario,
}

/// Returns every scenario that is one step smaller. Steps that shorten later runs come first,
/// followed by those that only simplify the trace.
pub(crate) fn smaller(s: &Scenario) -> Vec<Smaller> {
    let mut all = Vec::new();
    let mut step = |what: String, change: &dyn Fn(&mut Scenario)| {
        let mut scenario = s.clone();
        change(&mut scenario);
        let known = |other: &Smaller| other.scenario == scenario;
        if scenario != *s && !all.iter().any(known) {
            all.push(Smaller { what, scenario });
        }
    };
    let ttl = s.ttl();
    let second = Duration::from_secs(1);
    let (load, calm) = (
        halved(&s.load.duration, ttl, second),
        halved(&s.load.calm, ttl, second / 10),
    );
    step(format!("{load} of load"), &|s| {
        s.load.duration = load.clone()
    });
    step(format!("calm = {calm}"), &|s| s.load.calm = calm.clone());
    for (at, situation) in s.situations.iter().enumerate() {
        step(format!("without situation {}", situation.name), &|s| {
            drop(s.situations.remove(at))
        });
    }
    if s.take_turns {
        // A situation alone often shows the bug, which saves a run for each plan.
        step("without the fault plans".into(), &|s| s.faults.clear());
    }
    for (at, plan) in s.faults.iter().enumerate() {
        step(format!("without {}", told(at, plan)), &|s| {
            drop(s.faults.remove(at))
        });
    }
    step("without [story]".into(), &remove_story);
    let clients = (s.clients / 2).max(1);
    step(
        format!("{} per worker", plural(clients.into(), "client")),
        &|s| s.clients = clients,
    );
    // A `[story]` needs one worker for its holder and one for each rival.
    let least = match s.story.lock.is_empty() {
        true => 1,
        false => s.story.rivals + 1,
    };
    let scripted = s.situation_clients().into_iter();
    let least = scripted.fold(least, |least, client| least.max(client.worker + 1));
    for workers in [s.workers / 2, s.workers - 1] {
        let workers = workers.max(least).min(s.workers);
        step(plural(workers.into(), "worker"), &|s| s.workers = workers);
    }
    let rate = if s.load.rate > 2.0 {
        (s.load.rate / 2.0).round()
    } else {
        0.0
    };
    step(format!("{rate} cycles/s"), &|s| s.load.rate = rate);
    let locks = (s.load.locks / 2).max(1);
    step(plural(locks.into(), "lock"), &|s| {
        s.load.locks = locks;
        for kind in &mut s.load.mix {
            kind.holds = kind.holds.min(locks);
        }
    });
    for (at, plan) in s.faults.iter().enumerate() {
        let of = told(at, plan);
        for (n, piece) in plan.with.iter().enumerate() {
            step(format!("{of} without its {}", piece.fault), &|s| {
                drop(s.faults[at].with.remove(n))
            });
        }
        for (n, choice) in plan.mix.iter().enumerate().filter(|_| plan.mix.len() > 1) {
            step(format!("{of} without {}", choice.fault), &|s| {
                drop(s.faults[at].mix.remove(n))
            });
        }
    }
    step("without story.again".into(), &|s| s.story.again = false);
    all
}

fn remove_story(s: &mut Scenario) {
    s.story.lock.clear();
    s.story.election = false;
}

fn told(at: usize, plan: &Plan) -> String {
    let name = plan.fault.as_deref().unwrap_or("mix");
    format!("fault {} ({name})", at + 1)
}

/// Halves a duration, but not below `least`. A duration that is already that short is unchanged.
fn halved(span: &Span, ttl: Duration, least: Duration) -> Span {
    let now = longest(span, ttl);
    match now > least {
        true => Span::Fixed(Duration::from_millis(
            (now / 2).max(least).as_millis() as u64
        )),
        false => span.clone(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_systems::scenario::{builtins, parse, validate};

    use super::*;

    #[test]
    fn steps_lead_down_and_come_to_an_end() {
        for (name, text) in builtins() {
            let (mut s, mut steps) = (parse(name, text).unwrap(), 0);
            while let Some(Smaller { scenario: next, .. }) = smaller(&s).pop() {
                validate(&next).unwrap_or_else(|e| panic!("{name}: {e}"));
                (s, steps) = (next, steps + 1);
                assert!(steps < 300, "{name}: {s:?}");
            }
            assert_eq!((s.faults.len(), s.workers, s.clients), (0, 1, 1), "{name}");
        }
    }
}
