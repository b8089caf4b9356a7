//! Describes the load and the fault plans of a scenario in words, for `--plan`.

use std::time::Duration;

use fencepost_nemesis::schedule::{Demand, On, Plan, Span, Until};
use fencepost_nemesis::{Target, Targets};
use fencepost_systems::scenario::situation::{Situation, Step};
use fencepost_systems::scenario::{Scenario, longest};
use serde_json::{Map, Value, json};

/// One line for the load, and one for each of its kinds of cycle.
pub(crate) fn load(s: &Scenario) -> Vec<String> {
    let time = |span: &Span| time(span, s.ttl());
    let load = &s.load;
    let mut lines = vec![format!(
        "{} cycles/s by {} clients on {} locks, for {} and then {} without faults",
        load.rate,
        s.workers * s.clients,
        load.locks,
        time(&load.duration),
        time(&load.calm)
    )];
    if !s.situations.is_empty() {
        lines[0] += "; the situations come first, under the same load";
    }
    let total: f64 = load.mix.iter().map(|kind| kind.share).sum();
    for kind in &load.mix {
        let mut line = format!(
            "{:.1}% of them wait up to {}, and work for {} under a lease of {}",
            100.0 * kind.share / total,
            time(kind.wait.as_ref().unwrap_or(&load.wait)),
            time(kind.work.as_ref().unwrap_or(&load.work)),
            time(kind.ttl.as_ref().unwrap_or(&s.lease.ttl))
        );
        if kind.holds > 1 {
            line += &format!(", holding {} locks", kind.holds);
        }
        if kind.again {
            line += ", and release twice";
        }
        lines.push(line);
    }
    lines
}

/// One line for each situation, with the faults that it injects.
pub(crate) fn situations(s: &Scenario) -> Vec<String> {
    let line = |situation: &Situation| {
        let mut line = format!("{} (round {})", situation.name, situation.round);
        if !situation.about.is_empty() {
            line += &format!(": {}", situation.about.trim_end_matches('.'));
        }
        for step in &situation.steps {
            if let Step::Inject {
                fault: name,
                target,
                params,
            } = step
            {
                line += &format!("; {}", fault(name, target, params));
            }
        }
        line
    };
    s.situations.iter().map(line).collect()
}

/// One line for each fault that the scenario may inject.
pub(crate) fn faults(s: &Scenario) -> Vec<String> {
    let mut lines = Vec::new();
    for plan in &s.faults {
        let timing = timing(plan, s);
        if let Some(name) = &plan.fault {
            let fault = fault(name, &plan.target, &plan.params);
            lines.push(format!("{fault}, {timing}"));
        }
        let total: u64 = plan.mix.iter().map(|choice| u64::from(choice.weight)).sum();
        for choice in &plan.mix {
            let fault = fault(&choice.fault, &choice.target, &choice.params);
            lines.push(format!(
                "{fault}, {timing}, with a chance of {} in {total}",
                choice.weight
            ));
        }
        for piece in &plan.with {
            let fault = fault(&piece.fault, &piece.target, &piece.params);
            lines.push(format!("{fault}, at the same time"));
        }
    }
    lines
}

fn fault(name: &str, targets: &Targets, params: &Map<String, Value>) -> String {
    let targets: Vec<String> = targets.0.iter().map(Target::to_string).collect();
    let mut text = format!("{name} of {}", targets.join(", "));
    if !params.is_empty() {
        text += &format!(" ({})", assignments(params));
    }
    text
}

fn assignments(params: &Map<String, Value>) -> String {
    let assignment = |(name, value): (&String, &Value)| match value {
        Value::Object(inner) => format!("{name} = {{ {} }}", assignments(inner)),
        _ => format!("{name} = {value}"),
    };
    Vec::from_iter(params.iter().map(assignment)).join(", ")
}

fn timing(plan: &Plan, s: &Scenario) -> String {
    let time = |span: &Span| time(span, s.ttl());
    let mut parts = Vec::new();
    parts.extend(plan.at.iter().map(|at| format!("at {}", time(at))));
    if let Some(gap) = &plan.calm {
        let how = if s.take_turns { "in turn" } else { "each time" };
        parts.push(format!("{how} after {}", time(gap)));
    }
    parts.extend(plan.on.iter().map(|on| trigger(on, s.ttl())));
    parts.extend(plan.after.iter().map(|by| format!("{} later", time(by))));
    parts.extend(plan.hold.iter().map(|span| format!("for {}", time(span))));
    match plan.until {
        Some(Until::AnotherGrant) => parts.push("until another worker has the lock".into()),
        Some(Until::AnotherWrite) => parts.push("until another worker has written".into()),
        None if plan.hold.is_none() => parts.push("until the load ends".into()),
        None => {}
    }
    parts.extend(
        plan.at_most
            .iter()
            .map(|most| format!("for at most {}", time(most))),
    );
    parts.extend(plan.lock.iter().map(|lock| format!("on lock {lock:?}")));
    match plan.count {
        Some(1) => parts.push("once".into()),
        Some(count) => parts.push(format!("at most {count} times")),
        None => {}
    }
    parts.extend(plan.serves.iter().map(|demand| match demand {
        Demand::Within(span) => format!("and the service must respond within {}", time(span)),
        _ => "and the service must keep responding".into(),
    }));
    parts.join(", ")
}

fn trigger(on: &On, ttl: Duration) -> String {
    let mut text = match &on.point {
        Some(point) => format!("at the point {point:?}"),
        None => format!("at the event {}", json!(on.event)),
    };
    text.extend(on.worker.map(|worker| format!(" of worker {worker}")));
    text.extend(on.owner.iter().map(|owner| format!(" of owner {owner:?}")));
    text.extend(on.lock.iter().map(|lock| format!(" on lock {lock:?}")));
    if let Some(earliest) = &on.not_before {
        text += &format!(", not before {}", time(earliest, ttl));
    }
    if on.skip > 0 {
        text += &format!(", except the first {}", on.skip);
    }
    text
}

/// A time with multiples of the lease resolved, such as `2.4s to 4s`.
fn time(span: &Span, ttl: Duration) -> String {
    match span {
        Span::Between(from, to) => format!("{} to {}", time(from, ttl), time(to, ttl)),
        _ if longest(span, ttl).is_zero() => "0s".into(),
        _ => format!("{:?}", longest(span, ttl)),
    }
}
