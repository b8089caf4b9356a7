//! The panel with an overview of the whole run, and a zoomable view of each lock's operations. For
//! a very large run, that view has only the operations near the violations, or near the first
//! fault if there is no violation. The overview works without JavaScript. `assets/whole.js` draws
//! the zoomable view.

use askama::Template;
use fencepost_checker::verdict::Moment;
use fencepost_history::F;

use super::Panel;
use crate::ReportError;
use crate::draw::server_lanes;
use crate::draw::svg::esc;
use crate::read::scan::receipts::Told;
use crate::read::timeline::{Timeline, lock_label};
use crate::read::{Run, evidence};
use crate::words::{clip, count, rate, seconds};

pub(crate) const PANEL: Panel = Panel {
    id: "run",
    title: "The whole run",
    open: true,
    body,
};

#[derive(Template)]
#[template(
    ext = "html",
    source = r##"
<figure class="run" id="whole" data-from="{{ from }}" data-to="{{ to }}" data-lock="{{ lock }}">
{{ lanes|safe }}{{ strip|safe }}
<figcaption>{% if !lanes.is_empty() %}Each server has a lane, in which its faults are purple. {{ leadership }} {% endif %}The bars show grants per second, with a peak of {{ most }}. Faults are shaded, and red marks are violations. The run has {{ total }} events.{% if !dropped.is_empty() %} {{ dropped }}{% endif %}</figcaption>
<div class="window" hidden>
<form class="tools"><label>Lock <input name="lock" list="locks" size="14" autocomplete="off" spellcheck="false"></label><datalist id="locks"></datalist>
<label>Find <input name="find" size="21" placeholder="event, fault, lock, worker" autocomplete="off" spellcheck="false"></label>
<button type="button" data-move="-1" aria-label="Earlier">←</button><button type="button" data-move="1" aria-label="Later">→</button>
<button type="button" data-zoom="0.5">Zoom in</button><button type="button" data-zoom="2">Zoom out</button><button type="button" data-zoom="0">Whole run</button>{% if told %}<button type="button" data-zoom="story">Violation</button>{% endif %}</form>
<div class="stage" tabindex="0" role="group" aria-label="Operations in the window. Arrow keys move it, plus and minus zoom, Enter goes to the next operation."></div>
<p class="detail" role="status"></p>
<ul class="legend">
<li><i class="k stale">▼</i> violation</li><li><i class="k held"></i> holds the lock</li><li><i class="k over"></i> still uses the lock, but may have lost it{% if is_self_renewing %} (the library does not report its renewals){% endif %}</li><li><i class="k wait"></i> waits</li><li><i class="k ok"></i> write accepted</li><li><i class="k read"></i> read</li><li><i class="k no">✗</i> refused</li><li><i class="k stale">◆</i> accepted too late</li><li><i class="k unknown">?</i> outcome unknown</li></ul>
</div>
<template id="run-data">{{ data|safe }}</template>
</figure>
"##
)]
struct Body {
    from: i64,
    to: i64,
    lock: String,
    lanes: String,
    leadership: String,
    strip: String,
    most: String,
    total: String,
    dropped: String,
    told: bool,
    is_self_renewing: bool,
    data: String,
}

fn body(run: &Run) -> Result<Option<String>, ReportError> {
    let Some(focus) = &run.focus else {
        return Ok(None);
    };
    let (strip, most) = strip(run);
    let scan = &run.scan;
    let mut moments = evidence::moments(run);
    if moments.is_empty() {
        moments.push(focus.from.midpoint(focus.to));
    }
    let timeline = Timeline::select(scan, moments, scan.fold.find_key(&focus.lock));
    let kept = timeline.kept().map(|kept| {
        let spans: Vec<String> = kept
            .iter()
            .map(|(a, b)| format!("{} to {}", seconds((*a).max(0)), seconds(*b)))
            .collect();
        format!(
            "This page has the operations of all locks from {}, and those of the first lock shown for longer. Another {} are in history.jsonl.",
            clip(&spans.join(", "), 200),
            count(timeline.dropped)
        )
    });
    let body = Body {
        from: focus.from,
        to: focus.to,
        lock: lock_label(&focus.lock),
        lanes: server_lanes::lanes(run),
        leadership: server_lanes::leadership(run).unwrap_or_default(),
        strip,
        most: rate(most),
        total: count(scan.events),
        dropped: kept.unwrap_or_default(),
        told: run.lead().is_some(),
        is_self_renewing: run.facts.system.self_renewing,
        data: timeline.pack(&scan.fold, scan.last),
    };
    Ok(Some(body.render()?))
}

/// Draws the overview strip, and returns it with the peak of grants per second. The shapes stretch
/// to the page's width, so the labels are separate and positioned by percentage.
fn strip(run: &Run) -> (String, f64) {
    let scan = &run.scan;
    let last = scan.last.max(1);
    let x = |t: i64| server_lanes::percent(t, last);
    let (mut shapes, mut texts) = (String::new(), String::new());
    let mut faults: Vec<(&Told, i64, i64)> = Vec::new();
    faults.extend(
        scan.faults
            .iter()
            .filter_map(|f| f.span(last).map(|(a, b)| (f, a, b))),
    );
    for (n, (fault, from, to)) in faults.iter().enumerate() {
        let title = esc(&fault.title());
        let stamps = [
            Some(fault.fault.start),
            fault.fault.sure,
            fault.fault.heal,
            fault.fault.end,
        ];
        let events = Vec::from_iter(stamps.iter().flatten().map(|at| at.index.to_string()));
        shapes += &format!(
            "<rect class=\"band\" data-id=\"{}\" data-events=\"{}\" data-a=\"{from}\" data-b=\"{to}\" x=\"{:.3}\" y=\"0\" width=\"{:.3}\" height=\"60\"><title>{title}, \
             {} to {}</title></rect>",
            esc(&fault.fault.id),
            events.join(" "),
            x(*from),
            (x(*to) - x(*from)).max(0.15),
            seconds(*from),
            seconds(*to)
        );
        let next = faults[n + 1..]
            .iter()
            .map(|f| x(f.1))
            .find(|next| *next > x(*from));
        let room = next.unwrap_or(100.0) - x(*from);
        let labels =
            [&fault.title(), fault.label()].map(|text| server_lanes::label(text, x(*from), room));
        texts.extend(labels.into_iter().find(|label| !label.is_empty()));
    }
    let all = &scan.latencies;
    let acquires = all.series.get(F::Acquire.name());
    let buckets = acquires.map_or(&[][..], |s| &s.buckets);
    let most = buckets.iter().map(|b| b.ok).max().unwrap_or(0).max(1);
    for (n, bucket) in buckets.iter().enumerate().filter(|(_, b)| b.ok > 0) {
        let (a, b) = (x(n as i64 * all.width), x((n as i64 + 1) * all.width));
        let high = bucket.ok as f64 / most as f64 * 52.0;
        shapes += &format!(
            "<rect class=\"grants\" x=\"{a:.3}\" y=\"{:.1}\" width=\"{:.3}\" height=\"{high:.1}\"/>",
            60.0 - high,
            (b - a) * 0.9
        );
    }
    for Mark { moment, what } in violations(run) {
        let (time, lock) = (moment.time, moment.lock.unwrap_or_default());
        texts += &format!(
            "<span class=\"harm\" data-at=\"{time}\" data-lock=\"{}\" style=\"left:{:.2}%\" title=\"At {}: {}\">▼</span>",
            esc(&lock_label(&lock)),
            x(time),
            seconds(time),
            esc(&what)
        );
    }
    let step = tick(last);
    for at in (0..=last / step).map(|n| n * step) {
        let digits = if step < 1_000_000_000 { 1 } else { 0 };
        texts += &format!(
            "<span class=\"tick\" style=\"left:{:.2}%\">{:.digits$} s</span>",
            x(at),
            at as f64 / 1e9
        );
    }
    let strip = format!(
        "<div class=\"strip\" data-last=\"{last}\" role=\"img\" aria-label=\"Grants over the whole run, with its faults and violations\">\
         <svg viewBox=\"0 0 100 60\" preserveAspectRatio=\"none\">{shapes}</svg>{texts}</div>"
    );
    (strip, most as f64 * 1e9 / all.width as f64)
}

/// A violation on the strip and in the zoomable view.
struct Mark {
    moment: Moment,
    what: String,
}

/// The violations to mark. What no lock can prevent gets no mark.
fn violations(run: &Run) -> Vec<Mark> {
    let cases = run.exhibits.iter().flat_map(|exhibit| &exhibit.finding);
    let failures = Vec::from_iter(cases.flat_map(|case| &case.failure));
    let mut marks = Vec::from_iter(failures.iter().map(|failure| Mark {
        moment: Moment {
            time: failure.time,
            lock: failure.lock.clone(),
        },
        what: failure.headline().into(),
    }));

    for check in run.verdicts.iter().flat_map(|verdicts| verdicts.violated()) {
        let what = match failures.iter().find(|failure| failure.check == check.name) {
            Some(failure) => failure.headline().into(),
            None if failures.is_empty() && !check.is_unavoidable() => {
                format!("{} is violated.", check.name)
            }
            None => continue,
        };
        let details = &check.result.details;
        let example = check.time().map(|time| Moment {
            time,
            lock: details.grants.last().map(|grant| grant.lock.clone()),
        });
        for moment in example.into_iter().chain(details.moments.iter().cloned()) {
            if marks.iter().all(|mark| mark.moment.time != moment.time) {
                let what = String::clone(&what);
                marks.push(Mark { moment, what });
            }
        }
    }
    marks
}

/// The interval between ticks: 1, 2 or 5 times a power of ten, giving at most ten intervals.
fn tick(length: i64) -> i64 {
    let powers = (0..).map(|n| 1_000_000_i64.saturating_mul(10_i64.saturating_pow(n)));
    let steps = powers.flat_map(|p| [1, 2, 5].map(|f| p.saturating_mul(f)));
    steps
        .into_iter()
        .find(|s| length / s <= 10)
        .unwrap_or(i64::MAX)
}
