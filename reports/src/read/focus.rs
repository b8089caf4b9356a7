//! Chooses the lock and the time range on which the zoomable timeline of `report.html` opens. It
//! prefers those of the violation, then the time around the first fault, then the start of the
//! load.

use crate::read::{Focus, Run};
use crate::words::list;

/// The longest time range that the timeline initially shows, in nanoseconds.
const MAX_SPAN: i64 = 120_000_000_000;
const MIN_PAD: i64 = 5_000_000;

/// Focuses on the reported violation. Without one, it picks a lock that the first fault affected,
/// or else the busiest lock, and the time around that fault or at the start of the load.
pub(crate) fn choose(run: &Run) -> Option<Focus> {
    around(run).or_else(|| quiet(run))
}

fn around(run: &Run) -> Option<Focus> {
    let lead = run.lead()?;
    let (story, key) = (&lead.story, lead.close.key()?);
    let times = || story.steps.iter().map(|s| s.time);
    let from = times().min()?;
    let to = times().max()?.min(from + MAX_SPAN);
    let pad = ((to - from) / 12).max(MIN_PAD);
    let names: Vec<&str> = story.checks.iter().map(String::as_str).collect();
    Some(Focus {
        lock: run.scan.fold.key_name(key).to_string(),
        from: (from - pad).max(0),
        to: to + pad,
        why: format!("Around the evidence of {}.", list(&names)),
    })
}

fn quiet(run: &Run) -> Option<Focus> {
    let scan = &run.scan;
    let busiest = (0..).zip(&scan.locks).max_by_key(|(_, n)| **n);
    let (key, which) = match scan.hit {
        Some(key) => (key, "A lock that the fault hit"),
        None => (busiest?.0, "The busiest lock"),
    };
    let ttl = run.facts.lease.ttl_ms.unwrap_or(1_000) as f64;
    let ttl = (ttl * 1e6).clamp(1e8, 1e10) as i64;
    let (load, _) = scan.load_span();
    let fault = scan.faults.iter().find_map(|f| f.span(scan.last));
    let (from, to, what) = match fault {
        Some((from, to)) => (
            from - ttl,
            to.min(from + 20 * ttl) + ttl,
            "around the first fault",
        ),
        None => (load, load + 3 * ttl, "at the beginning of the load"),
    };
    let judged = match &run.verdicts {
        Some(_) => "No check was violated with evidence. ",
        None => "",
    };
    Some(Focus {
        lock: scan.fold.key_name(key).to_string(),
        from: from.max(0),
        to: to.min(from + MAX_SPAN),
        why: format!("{judged}{which} is shown, {what}."),
    })
}
