//! Chooses the fault plans of a generated scenario: which forms occur, in which order, and which of
//! them overlap.

use std::time::Duration;

use fencepost_history::{FaultKind, FaultName};
use fencepost_nemesis::schedule::{CueKind, On, Piece, Plan, Span, Until};
use fencepost_nemesis::{Target, Targets};
use fencepost_workloads::protocol::BEFORE_STORE_WRITE;
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use rand_chacha::ChaCha8Rng;

use super::list::Possible;
use crate::scenario::types::{Scenario, longest, shortest};

/// The probability that a run has a form, apart from the main forms of each fault.
const KEPT: f64 = 0.6;
/// The probability that a fault gets a second one at the same time.
const OVERLAPPING: f64 = 0.6;
/// The probability that a fault strikes while the service is still recovering from the last one.
const BACK_TO_BACK: f64 = 0.4;
/// The share of a run in which a fault may outlast a lease. Such an outage ends every session, and
/// so erases what earlier faults did to them. Later faults are brief, so that damage adds up.
const LONG_FAULTS_UNTIL: f64 = 0.4;
/// The probability that a failover follows a fault, if the list has one. A follower's damaged state
/// shows only when it leads.
const THEN_FAILOVER: f64 = 0.4;
/// A run that outlasts this many plans repeats them, with other targets and times.
const MAX_TURNS: usize = 200;
/// The number of leases from one late write to the next, and the most late writes in a run.
const LATE_WRITE_INTERVAL: u32 = 7;
const MAX_LATE_WRITES: u32 = 20;
/// The earliest time at which a holder is paused for a late write.
const FIRST_HOLDER_PAUSE: Duration = Duration::from_secs(1);

/// The plans that take turns. They come in rounds, each of which has every fault.
pub(super) fn turns(faults: &[Possible], scenario: &Scenario, rng: &mut ChaCha8Rng) -> Vec<Plan> {
    let ttl = scenario.ttl();
    let duration = longest(&scenario.load.duration, ttl);
    let mut kept: Vec<Vec<&Plan>> = faults.iter().map(|fault| keep_some(fault, rng)).collect();
    let all_kept = kept.concat();
    let failover = faults
        .iter()
        .find(|fault| fault.name == FaultName::Failover);
    let mut plans: Vec<Plan> = Vec::new();
    let mut planned = Duration::ZERO;
    for round in 0.. {
        kept.shuffle(rng);
        let mut forms: Vec<&Plan> = Vec::new();
        for of_fault in &kept {
            forms.push(of_fault[round % of_fault.len()]);
            if round > 0 && rng.random_bool(THEN_FAILOVER) {
                forms.extend(failover.map(|fault| &fault.forms[0]));
            }
        }
        for form in forms {
            let mut plan = form.clone();
            if rng.random_bool(OVERLAPPING) {
                plan.with.extend(overlapping(&plan, &all_kept, rng));
            }
            if round > 0 && planned > duration.mul_f64(LONG_FAULTS_UNTIL) {
                shorten(&mut plan, ttl);
            }
            plan.calm = Some(gap_after(plans.last(), rng));
            for span in plan.calm.iter().chain(&plan.hold) {
                planned += (shortest(span, ttl) + longest(span, ttl)) / 2;
            }
            plans.push(plan);
        }
        if planned >= duration || plans.len() >= MAX_TURNS {
            break;
        }
    }
    plans
}

/// Makes a plan that interrupts the service or a holder so brief that a lease can survive it.
fn shorten(plan: &mut Plan, ttl: Duration) {
    let brief = Span::Between(Span::Ttl(0.05).into(), Span::Ttl(0.35).into());
    let only_slows = plan
        .faults()
        .all(|(fault, _)| fault.kind() == FaultKind::Packets);
    let is_longer = |hold: &Span| longest(hold, ttl) > longest(&brief, ttl);
    if !only_slows && plan.hold.as_ref().is_some_and(is_longer) {
        plan.hold = Some(brief);
    }
}

/// The main forms of a fault and some of its others. The first form gets one of the first two
/// turns.
fn keep_some<'a>(fault: &'a Possible, rng: &mut ChaCha8Rng) -> Vec<&'a Plan> {
    let is_on_servers = |form: &Plan| form.target.0.iter().any(Target::is_node);
    let first = &fault.forms[0];
    let mut forms: Vec<&Plan> = fault.forms[1..].iter().collect();
    let other_side = forms
        .iter()
        .copied()
        .find(|form| is_on_servers(form) != is_on_servers(first));
    forms.retain(|form| Some(*form) == other_side || rng.random_bool(KEPT));
    forms.shuffle(rng);
    forms.insert(rng.random_range(0..=forms.len().min(1)), first);
    forms
}

/// The kind of a fault, and whom it strikes.
#[derive(Clone, Copy)]
enum Effect {
    Servers(FaultKind),
    Worker(FaultKind),
}

fn effects(plan: &Plan) -> impl Iterator<Item = Effect> {
    plan.faults().map(|(fault, targets)| {
        if targets.0.iter().any(Target::is_node) {
            Effect::Servers(fault.kind())
        } else {
            Effect::Worker(fault.kind())
        }
    })
}

/// Whether both faults can be verified if `second` is injected while `first` is active. For
/// example, probes cannot tell two network faults apart, and a restart removes a clock's skew.
fn can_overlap(first: Effect, second: Effect) -> bool {
    use Effect::{Servers, Worker};
    use FaultKind::{Clock, Cut, Failover, Kill, Packets, Pause};
    match first {
        Servers(_) if matches!(second, Worker(Pause | Kill)) => true,
        Servers(Clock) => matches!(second, Servers(Cut | Packets | Pause | Failover)),
        Servers(Packets) => matches!(second, Servers(Pause | Failover)),
        Servers(_) => false,
        Worker(Pause | Kill | Clock) => matches!(second, Servers(_)),
        Worker(_) => matches!(second, Servers(Pause | Failover)),
    }
}

/// Draws a fault that can be active together with `plan`.
fn overlapping(plan: &Plan, forms: &[&Plan], rng: &mut ChaCha8Rng) -> Option<Piece> {
    let fits = |second: Effect| effects(plan).all(|first| can_overlap(first, second));
    let mut candidates = forms.to_vec();
    candidates.retain(|form| form.with.is_empty() && effects(form).all(fits));
    let form = candidates.choose(rng)?;
    Some(Piece {
        fault: form.fault.clone()?,
        target: form.target.clone(),
        params: form.params.clone(),
    })
}

/// The fault-free time after `previous`. A server that is still starting cannot be faulted
/// reliably.
fn gap_after(previous: Option<&Plan>, rng: &mut ChaCha8Rng) -> Span {
    let is_restart = |effect| matches!(effect, Effect::Servers(FaultKind::Kill));
    let (from_ms, to_ms) = if previous.is_none_or(|plan| effects(plan).any(is_restart)) {
        (1000, 2500)
    } else if rng.random_bool(BACK_TO_BACK) {
        (0, 300)
    } else {
        (400, 1500)
    };
    let fixed = |ms| Box::new(Span::Fixed(Duration::from_millis(ms)));
    Span::Between(fixed(from_ms), fixed(to_ms))
}

/// Pauses that stop worker 0 just before a write, until its successor has written. They do not take
/// turns, so they overlap whichever fault is active. A short run has none, because a situation
/// already forces a late write.
pub(super) fn late_writes(scenario: &Scenario, freed_within: Duration) -> Vec<Plan> {
    let ttl = scenario.ttl();
    let duration = longest(&scenario.load.duration, ttl);
    let fitting = duration.div_duration_f64(ttl * LATE_WRITE_INTERVAL);
    let count = (fitting as u32).min(MAX_LATE_WRITES);
    let pause = |nth: u32| Plan {
        fault: Some(FaultName::Pause.name().into()),
        target: Targets(vec![Target::Trigger]),
        on: Some(On {
            event: CueKind::Point,
            point: Some(BEFORE_STORE_WRITE.into()),
            worker: Some(0),
            lock: Some(scenario.story.lock.as_str().into()),
            owner: None,
            not_before: Some(Span::Fixed(
                FIRST_HOLDER_PAUSE + Duration::from_secs((duration * nth / count).as_secs()),
            )),
            skip: 0,
        }),
        until: Some(Until::AnotherWrite),
        at_most: Some(Span::Fixed(
            freed_within + longest(&scenario.allow.recovery, ttl),
        )),
        ..Plan::default()
    };
    (0..count).map(pause).collect()
}
