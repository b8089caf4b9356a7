//! Draws a linearizability violation as a timeline. Each operation is a bar from its invocation to
//! its completion, and the picture shows the point after which no valid order of them exists.

use std::collections::BTreeMap;
use std::fmt::Write;

use fencepost_checker::explain::picture::{Bar, Picture};
use fencepost_checker::{Outcome, Report};

use crate::draw::svg::esc;
use crate::words::{clip, count};

const WIDTH: f64 = 1_100.0;
const GUTTER: f64 = 132.0;
/// The width of a character of a label.
const CHAR: f64 = 6.0;
const LANE: f64 = 26.0;
const STRIP: f64 = 46.0;
const TOP: f64 = STRIP + 26.0;

struct Pen<'a> {
    p: &'a Picture,
    out: String,
}

impl Pen<'_> {
    /// The x coordinate of a position on the axis. Positions outside it are clamped.
    fn x(&self, place: i64) -> f64 {
        let room = WIDTH - GUTTER - 24.0;
        let n = self.p.places.len().max(1) as f64;
        let at = (place as f64 + 1.0) / (n + 1.0);
        GUTTER + 8.0 + at.clamp(0.0, 1.0) * room
    }

    /// Draws a histogram of all invocations, and marks the part that is shown below it.
    fn strip(&mut self) {
        let most = self.p.bins.iter().copied().max().unwrap_or(1).max(1);
        let room = WIDTH - GUTTER - 16.0;
        let width = room / self.p.bins.len().max(1) as f64;
        for (i, n) in self.p.bins.iter().enumerate().filter(|(_, n)| **n > 0) {
            let high = f64::from(*n) / f64::from(most) * (STRIP - 18.0);
            let _ = write!(
                self.out,
                "<rect class=\"bin\" x=\"{:.1}\" y=\"{:.1}\" width=\"{:.1}\" height=\"{high:.1}\"/>",
                GUTTER + 8.0 + i as f64 * width,
                STRIP - 8.0 - high,
                (width - 0.4).max(0.4),
            );
        }
        let (a, b) = self.p.shown;
        let _ = write!(
            self.out,
            "<rect class=\"shown\" x=\"{:.1}\" y=\"4\" width=\"{:.1}\" height=\"{:.1}\"/>\
             <text x=\"0\" y=\"{:.1}\">all {} operations</text>",
            GUTTER + 8.0 + a * room,
            ((b - a) * room).max(2.0),
            STRIP - 10.0,
            STRIP - 14.0,
            count(self.p.operations)
        );
    }

    /// `next` is the position at which the next bar of its lane begins. A label may extend to
    /// there.
    fn bar(&mut self, bar: &Bar, y: f64, next: i64) {
        let a = self.x(bar.call);
        let b = self.x(bar.ret.unwrap_or(self.p.places.len() as i64));
        let class = match (bar.stuck, bar.evidence, bar.ret) {
            (true, ..) => "op stuck",
            (_, true, Some(_)) => "op evidence",
            (_, true, None) => "op evidence unknown",
            (_, false, Some(_)) => "op",
            (_, false, None) => "op unknown",
        };
        let words = format!("{} → {}", bar.called, bar.answered);
        let _ = write!(
            self.out,
            "<g class=\"{class}\"><title>{}</title><rect x=\"{a:.1}\" y=\"{:.1}\" width=\"{:.1}\" height=\"18\" \
             rx=\"3\"/><text x=\"{:.1}\" y=\"{:.1}\">{}</text></g>",
            esc(&clip(&words, 300)),
            y,
            (b - a).max(3.0),
            a + 4.0,
            y + 13.0,
            esc(&label(
                &words,
                ((self.x(next).max(b) - a - 8.0) / CHAR) as usize
            )),
        );
    }
}

/// As many whole words as fit into `room` characters. The tooltip has the rest.
fn label(words: &str, room: usize) -> String {
    if words.chars().count() <= room {
        return words.into();
    }

    let ends = words
        .match_indices([' ', '('])
        .map(|(end, _)| &words[..end]);
    let fitting = ends.take_while(|start| start.chars().count() <= room);
    fitting
        .last()
        .unwrap_or_default()
        .trim_end_matches([' ', ',', '→'])
        .into()
}

const STYLE: &str = "<style>.lin{width:100%;height:auto}.lin text{font:11px sans-serif;fill:var(--ink)}\
.lin .op rect{fill:var(--soft);stroke:var(--ink-2)}.lin .evidence rect{fill:var(--target);stroke:var(--c-amber);stroke-width:1.6}\
.lin .stuck rect{fill:var(--bad-bg);stroke:var(--c-red);stroke-width:2}.lin .unknown rect{stroke-dasharray:5 3}\
.lin .bin{fill:var(--c-blue);opacity:.5}.lin .shown{fill:none;stroke:var(--c-red)}\
.lin .lane{stroke:var(--grid)}.lin .edge{stroke:var(--c-red);stroke-width:1.5;stroke-dasharray:4 3}</style>";

/// Draws the operations around a violation, and where they stop being linearizable. `named` returns
/// the name of a process.
pub(crate) fn drawn(p: &Picture, r: &Report, named: &dyn Fn(u64) -> Option<String>) -> String {
    let mut lanes: BTreeMap<u64, Vec<&Bar>> = BTreeMap::new();
    for bar in &p.bars {
        lanes.entry(bar.process).or_default().push(bar);
    }
    let mut pen = Pen {
        p,
        out: String::new(),
    };
    pen.strip();
    let mut y = TOP;
    for (process, bars) in &lanes {
        let label = match named(*process) {
            Some(name) => name,
            None if *process == u64::MAX => "before".to_owned(),
            None => format!("process {process}"),
        };
        let _ = write!(
            pen.out,
            "<line class=\"lane\" x1=\"0\" x2=\"{WIDTH}\" y1=\"{0:.1}\" y2=\"{0:.1}\"/>\
             <text x=\"0\" y=\"{1:.1}\">{2}</text>",
            y - 4.0,
            y + 13.0,
            esc(&clip(&label, 20))
        );
        for bar in bars {
            let later = bars
                .iter()
                .map(|other| other.call)
                .filter(|call| *call > bar.call);
            pen.bar(bar, y, later.min().unwrap_or(p.places.len() as i64));
        }
        y += LANE;
    }
    if let Some(stuck) = p.stuck {
        let x = pen.x(stuck as i64);
        let _ = write!(
            pen.out,
            "<line class=\"edge\" x1=\"{x:.1}\" x2=\"{x:.1}\" y1=\"{:.1}\" y2=\"{y:.1}\"/>\
             <text x=\"{:.1}\" y=\"{:.1}\" text-anchor=\"end\">linearizable up to here</text>",
            STRIP + 2.0,
            x - 4.0,
            STRIP + 14.0
        );
    }
    format!(
        "{STYLE}<p class=\"lead\">{}.</p><div class=\"wide\"><svg class=\"lin\" viewBox=\"0 0 {WIDTH} {:.0}\" role=\"img\" \
         aria-label=\"operations around the violation\">{}</svg></div>",
        esc(&legend(p, r)),
        y + 8.0,
        pen.out
    )
}

/// The caption, which explains the colours and counts the omitted operations.
fn legend(p: &Picture, r: &Report) -> String {
    let mut words = format!(
        "Each row is a process, and each bar is an operation from its invocation to its completion. Amber: the evidence. \
         Red: the result that no order explains. Dashed: an unknown outcome. The axis shows the order of events #{} to #{}, \
         not their times. {} operations ended earlier, and {} began later",
        p.from,
        p.to,
        count(p.before),
        count(p.after)
    );
    if p.left_out > 0 {
        let _ = write!(
            words,
            ". Another {} in this range are not drawn",
            count(p.left_out)
        );
    }
    if let Outcome::Violated(e) = &r.outcome
        && let Some(from) = e.from
    {
        let states: Vec<String> = e.start.iter().map(ToString::to_string).collect();
        let states = clip(&states.join(" or "), 600);
        let _ = write!(words, ". After event #{from} the state is {states}");
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_has_only_whole_words() {
        assert_eq!(label("acquire → token 1", 20), "acquire → token 1");
        assert_eq!(label("acquire → token 1", 10), "acquire");
        assert_eq!(label("acquire → token 1", 3), "");
    }
}
