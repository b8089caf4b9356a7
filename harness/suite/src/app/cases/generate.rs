//! Chooses the cases from the requests that the survey has seen.
//!
//! A loop repeats its requests, so only the first of each shape get cases. If there are still too
//! many, a sample is taken, which always has every outside call.

use std::collections::BTreeSet;

use super::plan::{Fault, Plan, Point, Timing};
use super::recording::{Name, Recording};
use super::reference::{Guard, Reference};
use super::request::{CALLS, Role};

/// How many requests get a race, and how many get each of the slower cases.
const MOST_RACES: usize = 40;
const MOST_OF_A_KIND: usize = 5;
/// A request that its client gives up sooner than this cannot outlast a lease.
const SHORTEST_LEASE_MS: u64 = 1000;

pub(crate) fn serial() -> impl Iterator<Item = Plan> {
    (Timing::ALL.iter()).map(|timing| Plan::Serial { timing: *timing })
}

/// A race before each write and each commit, and before the first read that follows one. Between
/// two reads, a rival would meet the same state as before the first.
pub(crate) fn races(reference: &Reference) -> Vec<Plan> {
    let mut has_changed = true;
    let mut points = Vec::new();
    for point in &reference.requests {
        let is_new_state =
            point.role == Role::Write || (has_changed && point.role != Role::Framing);
        if is_new_state && (point.occurrence <= 2 || point.role == Role::Ending) {
            points.push(point);
        }
        has_changed = point.role == Role::Write || (has_changed && point.role != Role::Read);
    }

    let race = |at: &Point| Plan::Race {
        at: at.clone(),
        rival_at: None,
    };
    sample(&points, MOST_RACES).into_iter().map(race).collect()
}

/// The cases that follow from the races.
pub(crate) fn after_races(reference: &Reference, guard: &Guard) -> Vec<Plan> {
    if reference.is_blind() {
        return Vec::new();
    }

    let tried = reference.requests.iter();
    let tried = Vec::from_iter(tried.filter(|point| guard.is_guarded.contains_key(&point.number)));
    let first_guarded = guard.guarded().next();

    // The requests inside the lock, those of them that are work, and the writes that take the lock.
    let mut inside = distinct(tried.iter().copied().filter(|point| guard.guards(point)));
    if inside.is_empty() {
        inside = distinct(tried.iter().copied());
    }
    let mut work = inside.clone();
    work.retain(|point| reference.work.contains(&point.shape));
    let mut before = tried.clone();
    before.retain(|point| point.role == Role::Write && Some(point.number) < first_guarded);
    let before = &before[before.len().saturating_sub(MOST_OF_A_KIND)..];

    // The lock's own requests do not take long, and the last guarded one releases it.
    let mut within = inside.clone();
    within.retain(|point| {
        guard.refusal.iter().all(|own| own.shape != point.shape)
            && (Some(point.number) != guard.guarded().next_back() || point.role == Role::Ending)
    });

    let mut plans = Vec::new();
    for at in before {
        plans.extend(spread(&work, 2).into_iter().map(|rival_at| Plan::Race {
            at: (*at).clone(),
            rival_at: Some(rival_at.clone()),
        }));
    }
    for (points, is_cut) in [(&within, false), (&work, true)] {
        plans.extend(
            sample(points, MOST_OF_A_KIND)
                .into_iter()
                .map(|at| Plan::Slow {
                    at: at.clone(),
                    is_cut,
                    limit_ms: None,
                }),
        );
    }
    plans.extend(pauses(&within, &work, guard));
    plans.extend(
        work.first()
            .into_iter()
            .flat_map(|at| rival_errors(at, guard)),
    );

    let struck = before
        .last()
        .into_iter()
        .copied()
        .chain(sample(&inside, MOST_OF_A_KIND));
    plans.extend(crashes(reference, &distinct(struck), &spread(&work, 2)));
    plans
}

/// How A goes on after its pause depends on the request: its timeout may fire, or close the
/// connection that the release needs. So A wakes beside B at each kind of work.
fn pauses(within: &[&Point], work: &[&Point], guard: &Guard) -> Vec<Plan> {
    let alone = sample(within, MOST_OF_A_KIND).into_iter();
    let mut plans = Vec::from_iter(alone.map(|at| Plan::Pause {
        at: at.clone(),
        rival_at: None,
    }));

    // B may stand at its first work only if that is inside the lock.
    if let Some(first_work) = work.first().filter(|at| guard.guards(at)) {
        let beside_rival = sample(work, MOST_OF_A_KIND).into_iter();
        plans.extend(beside_rival.map(|at| Plan::Pause {
            at: at.clone(),
            rival_at: Some((*first_work).clone()),
        }));
    }
    plans
}

fn rival_errors(at: &Point, guard: &Guard) -> Vec<Plan> {
    let attempts = distinct(&guard.refusal);
    let mut plans = Vec::new();
    for rival_at in &attempts[attempts.len().saturating_sub(3)..] {
        for fault in possible(&[Fault::Error, Fault::Reset, Fault::Outage], rival_at) {
            plans.push(Plan::RivalError {
                at: at.clone(),
                rival_at: (*rival_at).clone(),
                fault,
            });
        }
    }
    plans
}

fn crashes(reference: &Reference, struck: &[&Point], work: &[&Point]) -> Vec<Plan> {
    // A daemon goes on after any other fault, and may rightly keep its lock.
    let (anywhere, at_work): (&[Fault], &[Fault]) = if reference.rules.is_daemon {
        (&[Fault::Kill], &[])
    } else {
        (
            &[Fault::Kill, Fault::Error, Fault::LostResponse],
            &[Fault::Term, Fault::Reset],
        )
    };

    let mut plans = Vec::new();
    for (points, faults) in [(struck, anywhere), (work, at_work)] {
        for at in points {
            plans.extend(possible(faults, at).map(|fault| Plan::Crash {
                at: (*at).clone(),
                fault,
            }));
        }
    }

    // A finding shows the trace of its first case, and a kill is the easiest fault to understand.
    plans.sort_by_key(|plan| {
        !matches!(
            plan,
            Plan::Crash {
                fault: Fault::Kill,
                ..
            }
        )
    });
    plans
}

fn possible(faults: &[Fault], point: &Point) -> impl Iterator<Item = Fault> {
    (faults.iter().copied()).filter(|fault| *fault != Fault::Error || point.can_be_refused)
}

/// If A gave up a slow request, the case in which that request ends just in time.
pub(crate) fn in_time(case: &Recording) -> Option<Plan> {
    let Plan::Slow {
        at,
        is_cut,
        limit_ms: None,
    } = &case.plan
    else {
        return None;
    };
    let waited = case.copy(Name::A)?.gave_up_ms?;
    (waited > SHORTEST_LEASE_MS).then(|| Plan::Slow {
        at: at.clone(),
        is_cut: *is_cut,
        limit_ms: Some(waited / 4 * 3),
    })
}

/// The first point of each shape.
fn distinct<'a>(points: impl IntoIterator<Item = &'a Point>) -> Vec<&'a Point> {
    let mut shapes = BTreeSet::new();
    (points
        .into_iter()
        .filter(|point| shapes.insert(point.shape)))
    .collect()
}

/// At most `count` of the points, evenly spaced from the first to the last.
fn spread<'a>(points: &[&'a Point], count: usize) -> Vec<&'a Point> {
    if points.len() <= count {
        return points.into();
    }
    Vec::from_iter((0..count).map(|nth| points[nth * (points.len() - 1) / (count - 1)]))
}

/// Like [`spread`], but with the first of each outside call.
fn sample<'a>(points: &[&'a Point], count: usize) -> Vec<&'a Point> {
    let chosen = spread(points, count);
    let is_first_call = |point: &Point| point.service == CALLS && point.occurrence == 1;
    (points.iter().copied())
        .filter(|point| chosen.contains(point) || is_first_call(point))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::app::cases::testing;

    #[test]
    fn a_loop_gets_races_in_its_first_two_rounds() {
        let ids = Vec::from_iter(races(&testing::serial_reference(10)).iter().map(Plan::id));

        let wanted = [1, 2, 3, 4, 5, 6, 23].map(|number| format!("race/{number}"));
        assert_eq!(ids, wanted);
    }

    #[test]
    fn a_holder_wakes_beside_its_rival_at_each_kind_of_work() {
        let reference = testing::reference();
        let plans = after_races(&reference, &reference.guard.clone().unwrap_or_default());

        let mut ids = Vec::from_iter(plans.iter().map(Plan::id));
        ids.retain(|id| id.starts_with("pause/") && id.contains("/inside/"));
        assert_eq!(ids, ["pause/3/inside/3", "pause/4/inside/3"]);
    }

    #[test]
    fn a_sample_keeps_the_only_outside_call() {
        let mut points = testing::serial_reference(50).requests;
        points.retain(|point| point.service != CALLS || point.occurrence == 1);

        let chosen = sample(&Vec::from_iter(&points), 2);

        let commands = Vec::from_iter(chosen.iter().map(|point| &*point.command));
        assert_eq!(commands, ["SET", "POST /transfers", "DEL"]);
    }
}
