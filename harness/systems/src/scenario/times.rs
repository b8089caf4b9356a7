//! Validates the durations in a scenario or on the command line. It rejects those that parse but
//! make no sense, such as a range that ends before it starts, or `lease.ttl = "2 ttl"`.

use std::time::Duration;

use fencepost_nemesis::schedule::Span;

use super::types::{Scenario, longest};

/// Parses a time that is not part of a run, such as a budget.
///
/// # Errors
/// If it is not a duration, or is relative to a lease.
pub fn absolute_time(text: &str) -> Result<Duration, String> {
    let span: Span = text.parse().map_err(|_| {
        format!("{text:?} is not a duration of at most 7 days; write a positive number and a unit, such as 30s or 1h30m")
    })?;
    if is_relative(&span) {
        return Err(format!(
            "{text:?} is relative to a lease, but none applies here; write a time such as 30s"
        ));
    }
    in_order(&span).map_err(|why| format!("{text:?} {why}"))?;
    Ok(longest(&span, Duration::ZERO))
}

/// Checks every time in a scenario. Parsing stays lenient, so that an old `run.json` can be read.
pub(super) fn validate(s: &Scenario) -> Result<(), String> {
    if is_relative(&s.lease.ttl) {
        return Err(format!(
            "`lease.ttl` is \"{}\", but the lease cannot be relative to itself; write a time such as \"2s\"",
            s.lease.ttl
        ));
    }
    let check = |key: &str, span: Option<&Span>| match span {
        Some(span) => in_order(span).map_err(|why| format!("`{key}` is \"{span}\", which {why}")),
        None => Ok(()),
    };
    for (key, span) in [
        ("timeout", &s.timeout),
        ("start_timeout", &s.start_timeout),
        ("lease.ttl", &s.lease.ttl),
        ("load.work", &s.load.work),
        ("load.wait", &s.load.wait),
        ("load.duration", &s.load.duration),
        ("load.calm", &s.load.calm),
        ("story.work", &s.story.work),
        ("story.wait", &s.story.wait),
        ("story.pause", &s.story.pause),
        ("allow.recovery", &s.allow.recovery),
    ] {
        check(key, Some(span))?;
    }
    for (n, kind) in s.load.mix.iter().enumerate() {
        for (key, span) in [
            ("ttl", &kind.ttl),
            ("work", &kind.work),
            ("wait", &kind.wait),
        ] {
            check(&format!("load.mix[{n}].{key}"), span.as_ref())?;
        }
    }
    for (n, plan) in s.faults.iter().enumerate() {
        let not_before = plan.on.as_ref().and_then(|on| on.not_before.as_ref());
        for (key, span) in [
            ("at", plan.at.as_ref()),
            ("calm", plan.calm.as_ref()),
            ("after", plan.after.as_ref()),
            ("for", plan.hold.as_ref()),
            ("at_most", plan.at_most.as_ref()),
            ("on.not_before", not_before),
        ] {
            check(&format!("faults[{n}].{key}"), span)?;
        }
    }
    Ok(())
}

fn is_relative(span: &Span) -> bool {
    match span {
        Span::Fixed(_) => false,
        Span::Ttl(_) => true,
        Span::Between(from, to) => is_relative(from) || is_relative(to),
    }
}

/// Rejects a reversed range. A mixed range such as `1s..2 ttl` is always accepted, because its
/// order depends on the lease.
pub(super) fn in_order(span: &Span) -> Result<(), String> {
    let Span::Between(from, to) = span else {
        return Ok(());
    };
    let is_reversed = match (&**from, &**to) {
        (Span::Fixed(from), Span::Fixed(to)) => from > to,
        (Span::Ttl(from), Span::Ttl(to)) => from > to,
        _ => false,
    };
    if is_reversed {
        return Err(format!("ends before it starts; write \"{to}..{from}\""));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn the_error_for_an_absolute_time_suggests_only_times_that_are_accepted() {
        let error = absolute_time("soon").unwrap_err();
        let (_, examples) = error.split_once("such as ").unwrap();
        for example in examples.split(" or ") {
            assert!(absolute_time(example).is_ok(), "{error}");
        }
    }
}
