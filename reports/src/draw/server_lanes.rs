//! Draws a lane for each server over the whole run, with its leadership and its faults. The lanes
//! stretch to the page's width, like the grants per second below them.

use fencepost_findings::name_servers;

use super::svg::esc;
use crate::read::Run;
use crate::words::{of, plainly, seconds, span};

/// The most servers that get a lane.
const MAX_LANES: u64 = 12;
/// The width of the lanes on a wide screen and on a phone, and of a character, in pixels.
const WIDE: f64 = 1100.0;
const NARROW: f64 = 350.0;
const CHAR: f64 = 7.0;

/// The position of `time` in a run that ends at `last`, in percent.
pub(crate) fn percent(time: i64, last: i64) -> f64 {
    time.clamp(0, last.max(1)) as f64 / last.max(1) as f64 * 100.0
}

/// A label that begins at `left` and has `room`, both in percent. It is left out wherever it would
/// be cut off.
pub(crate) fn label(text: &str, left: f64, room: f64) -> String {
    let fits = |width: f64| text.chars().count() as f64 * CHAR <= width * room / 100.0;
    if !fits(WIDE) {
        return String::new();
    }

    let class = if fits(NARROW) {
        "name"
    } else {
        "name wide-only"
    };
    format!(
        "<span class=\"{class}\" style=\"left:{left:.2}%;width:{room:.2}%\">{}</span>",
        esc(text)
    )
}

/// The lanes as HTML. There are none if the run's servers are not known.
pub(crate) fn lanes(run: &Run) -> String {
    let seen = terms(run).map(|(leader, ..)| u64::from(leader) + 1).max();
    let has_faults = (run.scan.faults.iter()).any(|told| told.fault.is_on_servers());
    if seen.is_none() && !has_faults {
        return String::new();
    }

    let servers = run.facts.nodes.max(seen).unwrap_or(0).min(MAX_LANES) as u32;
    (0..servers).map(|server| lane(run, server)).collect()
}

fn lane(run: &Run, server: u32) -> String {
    let (scan, name) = (&run.scan, name_servers(&[server as usize], &[]));
    let bar = |class: &str, from: i64, to: i64, title: &str| {
        let (left, right) = (percent(from, scan.last), percent(to, scan.last));
        format!(
            "<i class=\"{class}\" style=\"left:{left:.2}%;width:{:.2}%\" title=\"{}, {} to {}\"></i>",
            right - left,
            esc(title),
            seconds(from),
            seconds(to)
        )
    };
    let mut html = format!("<div class=\"lane\"><b>{name}</b>");

    for (_, from, to) in terms(run).filter(|(leader, ..)| *leader == server) {
        html += &bar("leads", from, to, &format!("{name} leads"));
    }

    let target = format!("node:{server}").into();
    let own = (scan.faults.iter()).filter(|told| told.fault.targets.contains(&target));
    let faults: Vec<_> = own
        .filter_map(|told| Some((told, told.span(scan.last)?)))
        .collect();
    for (position, (told, (from, to))) in faults.iter().enumerate() {
        html += &bar("faulted", *from, *to, &told.title());
        let next = faults
            .get(position + 1)
            .map_or(scan.last, |(_, (from, _))| *from);
        let left = percent(*from, scan.last);
        html += &label(told.label(), left, percent(next, scan.last) - left);
    }
    html + "</div>"
}

/// Each period in which one server was seen to lead.
fn terms(run: &Run) -> impl Iterator<Item = (u32, i64, i64)> {
    let seen = &run.scan.leaders;
    let ends = seen.iter().skip(1).map(|(at, _)| at.time);
    let periods = seen.iter().zip(ends.chain([run.scan.last]));
    periods.filter_map(|((from, leader), to)| Some(((*leader)?, from.time, to)))
}

/// A sentence about the changes of leader, if any server was seen to lead.
pub(crate) fn leadership(run: &Run) -> Option<String> {
    let (first, _) = run.scan.leaders.first()?;
    let mut text = match run.scan.leader_changes().count() {
        0 => "The leader is green, and never changed".to_owned(),
        changes => format!("The leader is green, and changed {}", of(changes, "time")),
    };

    let led: i64 = terms(run).map(|(_, from, to)| to - from).sum();
    let without = run.scan.last - first.time - led;
    if without > 0 {
        text += &format!("; no single leader was observed for {}", span(without));
    }
    if let Some((at, claimants)) = &run.scan.several_leaders {
        let (names, at) = (plainly(&claimants.join(" and ")), seconds(at.time));
        text += &format!("; {names} claimed to lead at the same time, at {at}");
    }
    Some(text + ".")
}
