//! Selects the operations around a violation, so that a report can draw them.

use std::ops::RangeInclusive;

use super::Evidence;
use super::tell::Tell;
use crate::ops::{BEFORE, Timed};

/// The most operations that are drawn individually.
const DRAWN: usize = 400;
/// Stamps shown on each side of the evidence.
const MARGIN: u64 = 12;
/// The number of bins in the histogram of the whole history.
const BINS: u64 = 240;

/// The part of one key's history around a violation, prepared for drawing.
#[derive(Clone, Debug, PartialEq)]
pub struct Picture {
    pub key: Option<String>,
    /// The index of the first event in the window that is drawn. `to` is that of the last.
    pub from: u64,
    pub to: u64,
    /// The event index of each position on the axis. Each position is an invocation or a
    /// completion.
    pub places: Vec<u64>,
    pub bars: Vec<Bar>,
    /// The total number of operations on this key. Of these, `left_out` are in the window but not
    /// drawn, `before` ended before it, and `after` began after it.
    pub operations: u64,
    pub left_out: u64,
    pub before: u64,
    pub after: u64,
    /// A histogram of the invocations over the whole history.
    pub bins: Vec<u32>,
    /// The start and end of the window, as fractions of the whole history.
    pub shown: (f64, f64),
    /// The position in `places` of the response that no legal order of the operations explains.
    pub stuck: Option<usize>,
}

/// One operation in a [`Picture`].
#[derive(Clone, Debug, PartialEq)]
pub struct Bar {
    pub process: u64,
    /// The position of the invocation on the axis. It may lie outside the window, and so may
    /// `ret`.
    pub call: i64,
    /// The position of the completion, or `None` if the outcome is unknown.
    pub ret: Option<i64>,
    pub called: String,
    pub answered: String,
    /// Whether the operation is part of the evidence.
    pub evidence: bool,
    /// Whether its response is the one that no legal order of the operations explains.
    pub stuck: bool,
}

/// Builds a histogram of these stamps over the range from 0 to `whole`.
fn bins(stamps: impl Iterator<Item = u64>, whole: u64) -> Vec<u32> {
    let n = BINS.min(whole);
    let mut bins = vec![0; n as usize];
    for stamp in stamps {
        let at = u128::from(stamp.min(whole - 1)) * u128::from(n) / u128::from(whole);
        bins[at as usize] += 1;
    }
    bins
}

/// The distinct stamps of these operations that lie in the window, sorted.
fn places<'a, O: 'a>(
    ops: impl Iterator<Item = &'a Timed<O>>,
    window: RangeInclusive<u64>,
) -> Vec<u64> {
    let stamps = ops.flat_map(|o| [o.call, known(o)]);
    let mut places: Vec<u64> = stamps.filter(|s| window.contains(s)).collect();
    places.sort_unstable();
    places.dedup();
    places
}

/// An operation's last observed stamp: its return, or its call if the outcome is unknown.
fn known<O>(o: &Timed<O>) -> u64 {
    if o.is_optional() { o.call } else { o.ret }
}

/// Selects the window of operations around the evidence.
pub(crate) fn picture<O>(
    evidence: &Evidence,
    ops: &[Timed<O>],
    key: Option<&str>,
    tell: &dyn Tell<O>,
    index: &dyn Fn(u64) -> u64,
) -> Picture {
    let mut at = evidence.ops.clone();
    at.sort_unstable();
    let first = at.iter().map(|&i| ops[i].call).min().unwrap_or(0);
    let last = at.iter().map(|&i| known(&ops[i])).max().unwrap_or(first);
    let end = evidence.stuck.unwrap_or(last).max(first);
    let last = last.min(end.saturating_add(MARGIN));
    let (from, to) = (
        first.saturating_sub(MARGIN),
        last.max(end).saturating_add(MARGIN),
    );
    let inside = |o: &Timed<O>| o.call <= to && o.ret >= from;
    let mine = |i: &usize| at.binary_search(i).is_ok();
    // Prefer the evidence, and then the operations closest to its end.
    let mut drawn: Vec<usize> = (0..ops.len()).filter(|&i| inside(&ops[i])).collect();
    let chosen = drawn.len();
    drawn.sort_by_key(|i| (!mine(i), end.abs_diff(ops[*i].call)));
    drawn.truncate(DRAWN);
    drawn.sort_unstable();
    let places = places(drawn.iter().map(|&i| &ops[i]), from..=to);
    let place = |stamp: u64| match places.binary_search(&stamp) {
        Ok(i) => i as i64,
        Err(0) => -1,
        Err(_) => places.len() as i64,
    };
    let bars = drawn.iter().map(|&i| {
        let o = &ops[i];
        Bar {
            process: o.process,
            call: match o.process {
                BEFORE => -1,
                _ => place(o.call),
            },
            ret: (!o.is_optional()).then(|| place(o.ret)),
            called: tell.call(&o.op),
            answered: match o.is_optional() {
                true => "unknown outcome".into(),
                false => tell.answer(&o.op),
            },
            evidence: mine(&i),
            stuck: evidence.stuck == Some(o.ret),
        }
    });
    let bars: Vec<Bar> = bars.collect();
    let whole = ops.iter().map(known).max().unwrap_or(0).max(1);
    let part = |stamp: u64| stamp.min(whole) as f64 / whole as f64;
    Picture {
        key: key.map(str::to_string),
        from: index(places.first().copied().unwrap_or(first)),
        to: index(places.last().copied().unwrap_or(last)),
        operations: ops.len() as u64,
        left_out: (chosen - bars.len()) as u64,
        before: ops.iter().filter(|o| o.ret < from).count() as u64,
        after: ops.iter().filter(|o| o.call > to).count() as u64,
        bins: bins(ops.iter().map(|o| o.call), whole),
        shown: (part(from), part(to)),
        stuck: evidence.stuck.and_then(|s| places.binary_search(&s).ok()),
        places: places.into_iter().map(index).collect(),
        bars,
    }
}
