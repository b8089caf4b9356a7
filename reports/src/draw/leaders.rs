//! Draws who was the leader (the holder of a lock) over time, in a run that uses the lock for
//! leader election or that provably had two leaders. There is one row for each worker, and one for
//! the periods with two leaders. An election also has a row for the periods with none.

use std::collections::BTreeMap;

use fencepost_checker::verdict::{Interval, Leadership, TimeBounds};

use super::svg::esc;
use crate::read::scan::receipts::Told;
use crate::words::{clip, seconds};

const MAX_ROWS: usize = 12;
/// The most bars of one kind in a row, and the most faults.
const MAX_BARS: usize = 500;
/// Heights in pixels. Widths are percentages, so that text keeps its size on a narrow screen.
const ROW: usize = 22;
const BAR: usize = 14;
const TOP: usize = 18;
const TICKS: i64 = 4;

/// The intervals of one kind, with their CSS class and their description.
struct Bars {
    class: &'static str,
    title: &'static str,
    intervals: Vec<Interval>,
}

/// The rows with their labels. Provable intervals come last, so that they cover possible ones.
fn rows(leadership: &Leadership) -> Vec<(String, [Bars; 2])> {
    let bars = |class, title, intervals: &[Interval]| Bars {
        class,
        title,
        intervals: intervals.to_vec(),
    };
    let mut workers = BTreeMap::new();
    for term in &leadership.terms {
        let (_, [possible, provable]) = workers.entry(term.who.worker).or_insert_with(|| {
            let possible = bars("leads possible", "may lead", &[]);
            let label = term.who.whole().to_string();
            (label, [possible, bars("leads", "leads", &[])])
        });
        possible.intervals.extend(&term.at_most);
        provable.intervals.extend(&term.at_least);
    }
    let result = |label: &str, classes: [&'static str; 2], time: &TimeBounds| {
        let possible = bars(classes[0], "possible", &time.at_most.intervals);
        let provable = bars(classes[1], "proven", &time.at_least.intervals);
        (label.to_owned(), [possible, provable])
    };
    let two = result(
        "two leaders",
        ["two possible", "two"],
        &leadership.two_leaders,
    );
    let none = (leadership.no_leader.as_ref())
        .map(|time| result("no leader", ["none possible", "none"], time));
    let workers = workers.into_values().take(MAX_ROWS);
    workers.chain([two]).chain(none).collect()
}

/// The strip as HTML, and whether anything was left out of it.
pub(crate) fn strip(leadership: &Leadership, faults: &[Told], label: &str) -> (String, bool) {
    let period = leadership.period;
    let length = period.length().max(1);
    let x = |time: i64| {
        let share = time.saturating_sub(period.from) as f64 / length as f64;
        share.clamp(0.0, 1.0) * 100.0
    };
    let rect = |class: &str, (from, to): (i64, i64), (y, height): (usize, usize), title: &str| {
        let (left, width) = (x(from), (x(to) - x(from)).max(0.15));
        let (title, from, to) = (esc(title), seconds(from), seconds(to));
        format!(
            "<rect class=\"{class}\" x=\"{left:.2}%\" y=\"{y}\" width=\"{width:.2}%\" height=\"{height}\"><title>{title}, {from} to {to}</title></rect>"
        )
    };
    let rows = rows(leadership);
    let bottom = TOP + rows.len() * ROW;
    let (mut shapes, mut labels) = (String::new(), String::new());
    let mut named_until = f64::MIN;
    for fault in faults.iter().take(MAX_BARS) {
        let Some(span) = fault.span(period.to) else {
            continue;
        };
        shapes += &rect("band", span, (TOP, bottom - TOP), &fault.title());
        if x(span.0) >= named_until {
            let (left, name) = (x(span.0), esc(&clip(fault.name(), 20)));
            shapes += &format!("<text x=\"{left:.2}%\" y=\"12\">{name}</text>");
            named_until = left + 20.0;
        }
    }
    let mut is_cut = faults.len() > MAX_BARS;
    for (n, (name, kinds)) in rows.iter().enumerate() {
        labels += &format!("<span>{}</span>", esc(name));
        let place = (TOP + n * ROW + (ROW - BAR) / 2, BAR);
        for bars in kinds {
            is_cut |= bars.intervals.len() > MAX_BARS;
            let title = format!("{name}: {}", bars.title);
            for interval in bars.intervals.iter().take(MAX_BARS) {
                shapes += &rect(bars.class, (interval.from, interval.to), place, &title);
            }
        }
    }
    let has_row = |name: String| rows.iter().any(|(label, _)| *label == name);
    is_cut |= !(leadership.terms.iter()).all(|term| has_row(term.who.whole().to_string()));
    let (axis, height, label) = (axis(period, bottom), bottom + 20, esc(label));
    let html = format!(
        "<div class=\"leaders\"><div aria-hidden=\"true\">{labels}</div><svg role=\"img\" aria-label=\"{label}\" height=\"{height}\">{shapes}{axis}</svg></div>"
    );
    (html, is_cut)
}

fn axis(period: Interval, y: usize) -> String {
    // A tick has as many decimals as distinguish it from the next.
    let step = (period.length() / TICKS).max(1);
    let decimals = 9_usize.saturating_sub(step.ilog10() as usize).max(1);
    let tick = |n: i64| {
        let time = period.from.saturating_add(period.length() / TICKS * n) as f64 / 1e9;
        let (left, below, text) = (100 * n / TICKS, y + 4, y + 16);
        let anchor = match n {
            0 => "start",
            TICKS => "end",
            _ => "middle",
        };
        format!(
            "<line x1=\"{left}%\" x2=\"{left}%\" y1=\"{y}\" y2=\"{below}\"/><text x=\"{left}%\" y=\"{text}\" text-anchor=\"{anchor}\">{time:.decimals$} s</text>"
        )
    };
    let line = format!("<line x1=\"0\" x2=\"100%\" y1=\"{y}\" y2=\"{y}\"/>");
    line + &(0..=TICKS).map(tick).collect::<String>()
}
