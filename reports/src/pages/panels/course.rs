//! The "Over time" panel of `report.html`. It plots the fencing tokens granted, the number of
//! waiting clients, overlapping holders, the time from the end of each fault to the next grant,
//! and clock offsets.

use fencepost_history::{FaultKind, Mode, Value};

use super::Panel;
use crate::ReportError;
use crate::draw::plot::{Curves, Points, Scale};
use crate::draw::plot_grid::{Figures, s};
use crate::read::Run;
use crate::words::{clip, count, span, without_padding};

pub(crate) const PANEL: Panel = Panel {
    id: "course",
    title: "Over time",
    open: false,
    body,
};

const MAX_POINTS: i64 = 160;

fn body(run: &Run) -> Result<Option<String>, ReportError> {
    if run.is_case {
        return Ok(None);
    }
    let mut all = Figures::new(run);
    let (fences, note) = fences(run);
    all.add("Fencing tokens", note, &fences, Scale::Near)?;
    let (queue, most) = waiting(run);
    if most > 0 {
        all.add(
            "Waiting clients",
            format!("at most {most} at once"),
            &queue,
            Scale::Count,
        )?;
    }
    let (overlaps, note) = overlaps(run);
    all.add("Overlapping holders", note, &overlaps, Scale::Latency)?;
    let (back, note) = recoveries(run);
    all.add("Time to the next grant", note, &back, Scale::Latency)?;
    let (clocks, note) = clocks(run);
    all.add("Clocks", note, &clocks, Scale::Near)?;
    all.html()
}

/// The fencing tokens of the focused lock, in order of grant. Marks each that did not increase.
fn fences(run: &Run) -> (Curves, String) {
    let key = run
        .focus
        .as_ref()
        .and_then(|f| run.scan.fold.find_key(&f.lock));
    let mut highest = 0;
    let mut curves = Curves {
        steps: true,
        names: ["token", "", "", "did not increase:"],
        ..Curves::default()
    };
    for (time, fence) in key.iter().flat_map(|key| run.scan.holds().fences(*key)) {
        if fence <= highest {
            curves.marks.push((s(time), fence as f64));
        }
        highest = highest.max(fence);
        curves.line.push((s(time), fence as f64));
    }
    let lock = clip(
        &without_padding(run.focus.as_ref().map_or("", |f| &f.lock)),
        40,
    );
    let note = match curves.marks.len() {
        0 => format!("of lock {lock}, always increasing"),
        n => format!("of lock {lock}; {n} did not increase (red)"),
    };
    // Keep about one point per pixel, and every token that did not increase.
    let nth = curves.line.len() / 1_000 + 1;
    let marks: Vec<f64> = curves.marks.iter().map(|(x, _)| *x).collect();
    let mut n = 0;
    curves.line.retain(|(x, _)| {
        n += 1;
        n % nth == 0 || n == 1 || marks.contains(x)
    });
    (curves, note)
}

/// The highest number of pending acquires in each time interval, and the overall maximum.
fn waiting(run: &Run) -> (Curves, u64) {
    let mut turns: Vec<(i64, i64)> = run
        .scan
        .waits()
        .flat_map(|(a, b)| [(a, 1), (b, -1)])
        .collect();
    turns.sort_unstable();
    let width = (run.scan.last / MAX_POINTS).max(1);
    let (mut now, mut most, mut at) = (0, 0, 0);
    let mut line = Points::new();
    for from in (0..=MAX_POINTS).map(|n| n * width) {
        let mut here = now;
        while let Some((_, by)) = turns.get(at).filter(|(time, _)| *time < from + width) {
            now += by;
            here = here.max(now);
            at += 1;
        }
        most = most.max(here);
        line.push((s(from), here as f64));
    }
    (
        Curves {
            line,
            names: ["waiting:", "", "", ""],
            steps: true,
            ..Curves::default()
        },
        most as u64,
    )
}

/// Reduces the points to [`MAX_POINTS`], by keeping the highest of each consecutive group.
fn highest(mut points: Points) -> Points {
    points.sort_by(|a, b| a.0.total_cmp(&b.0));
    let nth = points.len().div_ceil(MAX_POINTS as usize).max(1);
    let top = |some: &[(f64, f64)]| some.iter().copied().max_by(|a, b| a.1.total_cmp(&b.1));
    points.chunks(nth).filter_map(top).collect()
}

/// Plots how long a client kept using a lock after another was granted it, at the time of that
/// grant. A point is red if both leases were still valid.
fn overlaps(run: &Run) -> (Curves, String) {
    let mut curves = Curves {
        names: ["", "", "overlap", "both leases valid:"],
        ..Curves::default()
    };
    if run.facts.mode != Mode::Exclusive {
        return (curves, String::new());
    }
    let found = run.scan.holds().overlaps(&run.scan.fold);
    let longest = found.iter().map(|o| o.length).max().unwrap_or(0);
    for o in &found {
        let point = (s(o.at), (o.length as f64 / 1e6).max(1e-3));
        match o.by_right {
            true => curves.marks.push(point),
            false => curves.dots.push(point),
        }
    }
    let (late, by_right) = (curves.dots.len(), curves.marks.len());
    (curves.dots, curves.marks) = (highest(curves.dots), highest(curves.marks));
    let note = format!(
        "{} after the first lease may have expired, {} while both leases were valid (red); at most {}",
        count(late as u64),
        count(by_right as u64),
        span(longest)
    );
    (curves, note)
}

/// For each fault, plots the time from its end to the next grant, and its longest outage.
fn recoveries(run: &Run) -> (Curves, String) {
    let mut curves = Curves {
        names: ["", "", "next grant after", "longest without a grant:"],
        ..Curves::default()
    };
    let ms = |ns: i64| (ns as f64 / 1e6).max(1e-3);
    let each = run.scan.faults.iter().zip(&run.scan.outages.of);
    for (fault, outage) in each {
        let Some((_, to)) = fault.span(run.scan.last) else {
            continue;
        };
        curves
            .dots
            .extend(outage.next_grant.map(|r| (s(to), ms(r))));
        curves.marks.extend(outage.longest.map(|l| (s(to), ms(l))));
    }
    (curves.dots, curves.marks) = (highest(curves.dots), highest(curves.marks));
    let note = "from the end of each fault (dot), and the longest gap between grants (triangle)";
    (curves, note.into())
}

/// The clock offsets that the skewed processes measured when each fault took effect.
fn clocks(run: &Run) -> (Curves, String) {
    let mut curves = Curves {
        names: ["offset in seconds:", "", "", ""],
        steps: true,
        ..Curves::default()
    };
    let bent = run
        .scan
        .faults
        .iter()
        .filter(|f| f.fault.kind == Some(FaultKind::Clock));
    let mut whom = Vec::new();
    for fault in bent {
        let offset = fault.installed.as_ref().and_then(|i| offset(&i.receipt));
        let (Some(ms), Some((from, to))) = (offset, fault.span(run.scan.last)) else {
            continue;
        };
        if curves.line.is_empty() {
            curves.line.push((s(run.scan.first.unwrap_or(0)), 0.0));
        }
        curves.line.extend([(s(from), ms / 1e3), (s(to), 0.0)]);
        whom.push(fault.whom());
    }
    whom.dedup();
    let whom: Vec<&str> = whom.iter().map(String::as_str).collect();
    let note = format!(
        "ahead of the true time, in seconds: {}",
        clip(&crate::words::list(&whom), 120)
    );
    (curves, note)
}

/// The `wall_ms` or `monotonic_ms` of the largest magnitude, at any depth of a receipt.
fn offset(receipt: &Value) -> Option<f64> {
    let Value::Map(members) = receipt else {
        return None;
    };
    let each = members.iter().filter_map(|(name, v)| match &**name {
        "wall_ms" | "monotonic_ms" => v.as_f64(),
        _ => offset(v),
    });
    each.max_by(|a, b| a.abs().total_cmp(&b.abs()))
}
