//! Shows why the writes or grants of a violation fit no valid order, by finding and drawing the
//! shortest cycle in which each must precede the next. For example, write A has the lower fencing
//! token, so it must precede write B, but the store accepted B first.

use std::collections::BTreeMap;

use fencepost_checker::checks::shortest_cycle;
use fencepost_checker::fold::{F, Grant, Stamp, Who};
use fencepost_history::Value;

use crate::draw::svg::esc;
use crate::read::Run;
use crate::read::events::plain;
use crate::read::scan::excerpt::{Act, Answer};
use crate::words::{clip, seconds};

/// Why one write or grant must precede another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Why {
    /// It ended before the other began.
    Over,
    /// Its fencing token is lower or, for a grant, equal.
    Fence,
    /// The store accepted it first.
    Store,
    /// It read the value from before the other's write.
    Unseen,
    /// It was granted first, and a lock has one holder at a time.
    First,
    /// It was granted while the other was still held.
    Meanwhile,
}

impl Why {
    /// The label of the arrow from one event to the next.
    fn words(self) -> &'static str {
        match self {
            Why::Over => "ended before this began:",
            Why::Fence => "has the lower token, so it must precede:",
            Why::Store => "was accepted by the store before:",
            Why::Unseen => "did not see this write, so it must precede:",
            Why::First => "was granted first, so it must end before:",
            Why::Meanwhile => "was granted while this was still valid:",
        }
    }
}

/// One event of the cycle, and why it precedes the next.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Link {
    pub at: Stamp,
    pub text: String,
    pub why: Why,
}

enum Thing<'a> {
    Write(&'a Act),
    Hold(&'a Grant),
}

impl Thing<'_> {
    fn who(&self) -> Who {
        match self {
            Thing::Write(write) => write.op.who,
            Thing::Hold(grant) => grant.who,
        }
    }
}

/// The shortest cycle among the writes and grants of the trace, or nothing if they can be ordered.
pub(crate) fn circle(run: &Run) -> Vec<Link> {
    let Some(close) = run.lead().map(|lead| &lead.close) else {
        return Vec::new();
    };
    let told = |a: &&Act| {
        let known = a.answered.is_some_and(|at| close.told(at.index));
        (known || close.told(a.op.invoke.index)) && a.writes() && a.answer == Answer::Ok
    };
    let held = |g: &&Grant| close.told(g.ok.index) || close.told(g.acquire.index);
    let writes = close.acts.iter().filter(told).map(Thing::Write);
    let holds = close.grants.iter().filter(held).map(Thing::Hold);
    // A trace has only a few, and more would only add longer cycles.
    let things: Vec<Thing<'_>> = writes.take(24).chain(holds.take(24)).collect();
    let mut before = Vec::new();
    for (i, a) in things.iter().enumerate() {
        for (j, b) in things.iter().enumerate().filter(|(j, _)| *j != i) {
            let why = match (a, b) {
                (Thing::Write(a), Thing::Write(b)) => written(run, a, b),
                (Thing::Hold(a), Thing::Hold(b)) => granted(a, b),
                _ => None,
            };
            before.extend(why.map(|why| (i, j, why)));
        }
    }
    let circle = shortest_cycle(things.len(), &before).unwrap_or_default();
    let involved = Vec::from_iter(circle.iter().map(|(i, _)| things[*i].who()));
    // As in the trace, the worker is enough as a name unless two of its clients take part.
    let name = |who: Who| {
        let is_neighbour = |other: &Who| other.worker == who.worker && other.client != who.client;
        let is_exact = run.is_case || involved.iter().any(is_neighbour);
        run.naming().name(if is_exact { who } else { who.whole() })
    };
    let link = |(i, why): (usize, Why)| match &things[i] {
        Thing::Write(a) => Link {
            at: a.answered.unwrap_or(a.op.invoke),
            text: format!(
                "{} writes {}{}",
                name(a.op.who),
                clip(&plain(&a.op.value), 24),
                fence(a.op.fence)
            ),
            why,
        },
        Thing::Hold(g) => Link {
            at: g.ok,
            text: format!("{} holds the lock{}", name(g.who), fence(g.fence)),
            why,
        },
    };
    circle.into_iter().map(link).collect()
}

fn fence(fence: Option<u64>) -> String {
    fence.map_or(String::new(), |f| format!(", token {f}"))
}

/// Why the write `a` comes before `b`, if it does.
fn written(run: &Run, a: &Act, b: &Act) -> Option<Why> {
    let late = run.store.late(&b.op).filter(|l| l.accepted);
    let newer = late.is_some_and(|l| a.op.fence == Some(l.highest));
    // If two writes replace the same value, neither has seen the other.
    let replaced = a.op.f == F::Write && b.op.f == F::Write && a.op.prev == b.op.prev;
    match (a.op.fence, b.op.fence) {
        _ if newer => Some(Why::Store),
        (Some(x), Some(y)) if x < y => Some(Why::Fence),
        _ if replaced && a.op.prev != Value::Null => Some(Why::Unseen),
        _ if a.end() < b.op.act.index => Some(Why::Over),
        _ => None,
    }
}

/// Why the hold `a` comes before `b`, if it does.
fn granted(a: &Grant, b: &Grant) -> Option<Why> {
    if !a.conflicts(b) {
        return None;
    }
    let fences = a.fence.zip(b.fence);
    let both = a.certain_at(b.ok) || b.certain_at(a.ok);
    match a.ok.index < b.ok.index {
        true if both => Some(Why::First),
        false if both => Some(Why::Meanwhile),
        true if a.ok.index < b.acquire.index => Some(Why::Over),
        _ if fences.is_some_and(|(x, y)| x <= y) => Some(Why::Fence),
        _ => None,
    }
}

const WIDTH: u32 = 460;
const BOX: u32 = 34;
const STEP: u32 = 84;

/// Draws the cycle as SVG, with each event above the one that it must precede, and an arrow back to
/// the top. `linked` returns whether an event is shown on the page.
pub(crate) fn draw(circle: &[Link], linked: &dyn Fn(u64) -> bool) -> String {
    let last = circle.len().saturating_sub(1) as u32;
    let height = 8 + STEP * last + BOX + 44;
    let mut out = format!(
        "<svg class=\"order\" viewBox=\"0 0 {WIDTH} {height}\" role=\"group\" aria-label=\"Events that have no order\">"
    );
    let right = WIDTH - 44;
    for (n, link) in (0..).zip(circle) {
        let y = 8 + STEP * n;
        let text = format!("{}: {}", seconds(link.at.time), link.text);
        let shape = format!(
            "<rect x=\"1\" y=\"{y}\" width=\"{}\" height=\"{BOX}\" rx=\"6\"/><text x=\"14\" y=\"{}\">{}</text>",
            right - 1,
            y + 22,
            esc(&clip(&text, 56))
        );
        let index = link.at.index;
        out += &match linked(index) {
            true => format!("<a href=\"#e{index}\">{shape}</a>"),
            false => shape,
        };
        let below = y + BOX;
        out += &format!(
            "<text class=\"why\" x=\"44\" y=\"{}\">{}</text>",
            below + 29,
            link.why.words()
        );
        if n < last {
            out += &format!("<path d=\"M26 {below}v{}m-5 -8l5 8l5 -8\"/>", STEP - BOX);
        }
    }
    let low = 8 + STEP * last + BOX;
    let top = 8 + BOX / 2;
    let (side, edge) = (WIDTH - 14, right);
    out += &format!(
        "<path class=\"back\" d=\"M26 {low}v36H{side}V{top}H{edge}m8 -5l-8 5l8 5\"/></svg>"
    );
    out
}

/// The name that the trace uses for each process.
pub(crate) fn names(run: &Run) -> BTreeMap<u64, String> {
    let acts = run.exhibits.iter().flat_map(|exhibit| &exhibit.close.acts);
    acts.map(|a| (a.op.process, run.naming().name(a.op.who)))
        .collect()
}
