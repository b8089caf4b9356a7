//! Selects the data for the zoomable timeline in `report.html`: the operations of a run, and the
//! periods in which a client held a lock. The data is packed into compressed columns of numbers,
//! which the page's JavaScript reads.
//!
//! If a run is too long for one page, only the time ranges nearest to the violations are kept, and
//! the page states which. The report's counts and plots always cover the whole run.

use std::collections::HashMap;
use std::io::Write;

use base64::Engine;
use fencepost_checker::fold::{F, Fold, KeyId, Who};
use fencepost_history::printable;
use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::json;

use super::scan::Scan;
use super::scan::holds::{Hold, lane};
use super::scan::operations::Operation;
use crate::words::{clip, without_padding};

/// The most operations in a page. They take about 1.5 MB.
const MAX_OPS: usize = 80_000;
/// How many times farther the operations of the lock that the page opens on are kept.
const FOCUS_REACH: i64 = 100;
const MAX_NAME: usize = 120;
/// Marks a missing value, such as a response that never came or an operation without a grant.
const NONE: u32 = u32::MAX;

pub(crate) struct Timeline<'s> {
    operations: Vec<Operation>,
    holds: Vec<&'s Hold>,
    /// The times around which operations are kept if not all of them fit, in order.
    around: Vec<i64>,
    focus: Option<KeyId>,
    /// The largest distance from those times that is kept, if operations were dropped.
    reach: Option<i64>,
    pub dropped: u64,
}

impl<'s> Timeline<'s> {
    pub(crate) fn select(scan: &'s Scan, mut around: Vec<i64>, focus: Option<KeyId>) -> Self {
        around.sort_unstable();
        let mut timeline = Timeline {
            operations: Vec::with_capacity(2 * MAX_OPS),
            holds: Vec::new(),
            around,
            focus,
            reach: None,
            dropped: 0,
        };

        for op in scan.operations.iter() {
            if timeline.keeps(op.key, op.invoke.time) {
                timeline.operations.push(op);
            }
            if timeline.operations.len() == 2 * MAX_OPS {
                timeline.thin();
            }
            timeline.dropped += 1;
        }
        if timeline.operations.len() > MAX_OPS {
            timeline.thin();
        }
        timeline.dropped -= timeline.operations.len() as u64;
        (timeline.operations).sort_unstable_by_key(|op| op.invoke.index);

        let holds = scan.holds().0.iter();
        timeline.holds = Vec::from_iter(holds.filter(|h| timeline.keeps(h.key, h.ok.time)));
        timeline
    }

    fn keeps(&self, key: KeyId, time: i64) -> bool {
        self.reach.is_none_or(|reach| self.far(key, time) <= reach)
    }

    /// How far an event of this lock is from the nearest time in `around`.
    fn far(&self, key: KeyId, time: i64) -> i64 {
        let at = self.around.partition_point(|t| *t < time);
        let near = [at.checked_sub(1), Some(at)];
        let near = near.iter().flatten().filter_map(|i| self.around.get(*i));
        let distance = near.map(|t| t.saturating_sub(time).saturating_abs()).min();

        let scale = if Some(key) == self.focus {
            FOCUS_REACH
        } else {
            1
        };
        distance.unwrap_or(time.saturating_abs()) / scale
    }

    /// Drops the farthest operations until the others fit, and any later ones that are as far away.
    fn thin(&mut self) {
        let mut operations = std::mem::take(&mut self.operations);
        let mut far = Vec::from_iter(operations.iter().map(|op| self.far(op.key, op.invoke.time)));
        let (_, too_far, _) = far.select_nth_unstable(MAX_OPS);

        self.reach = Some(*too_far - 1);
        operations.retain(|op| self.keeps(op.key, op.invoke.time));
        self.operations = operations;
    }

    /// The time ranges whose operations are all kept, or `None` if the whole run is.
    pub(crate) fn kept(&self) -> Option<Vec<(i64, i64)>> {
        let reach = self.reach?;
        let mut kept: Vec<(i64, i64)> = Vec::new();
        for at in &self.around {
            let (from, to) = (at - reach, at + reach);
            match kept.last_mut() {
                Some(last) if last.1 >= from => last.1 = to,
                _ => kept.push((from, to)),
            }
        }
        Some(kept)
    }

    /// Packs a JSON header and columns of little-endian 32-bit numbers, with gzip and base64.
    ///
    /// Times are in the header's unit. Increasing columns are delta-encoded.
    pub(crate) fn pack(&self, fold: &Fold, last: i64) -> String {
        let unit = (last / i64::from(u32::MAX - 1) + 1).max(1_000);
        let names = Vec::from_iter((0..fold.keys()).map(|key| lock_label(fold.key_name(key))));
        let (mut lanes, mut numbers) = (Vec::new(), HashMap::<Who, u32>::new());
        let of_operations = self.operations.iter().map(|op| lane(op.who));
        for who in of_operations.chain(self.holds.iter().map(|hold| hold.who)) {
            numbers.entry(who).or_insert_with(|| {
                lanes.push(who.to_string());
                lanes.len() as u32 - 1
            });
        }
        let fences = self.holds.iter().map(|h| h.fence);
        let fences = fences.map(|f| f.map_or(String::new(), |f| f.to_string()));
        let head = json!({
            "unit": unit, "ops": self.operations.len(), "holds": self.holds.len(), "locks": names, "lanes": lanes,
            "fences": fences.collect::<Vec<_>>().join(","), "kept": self.kept(),
        });
        let mut columns = Columns::default();
        let time = |t: i64| (t.max(0) / unit) as u32;
        let since = |a: i64, b: i64| time(b).saturating_sub(time(a));
        let place: HashMap<u64, u32> = (0..).zip(&self.holds).map(|(n, h)| (h.id, n)).collect();
        let (r, h) = (&self.operations, &self.holds);
        columns.rising(r.iter().map(|r| time(r.invoke.time)));
        columns.plain(
            r.iter()
                .map(|r| r.response.map_or(NONE, |e| since(r.invoke.time, e.time))),
        );
        columns.rising(r.iter().map(|r| r.invoke.index as u32));
        columns.plain(r.iter().map(|r| {
            r.response
                .map_or(NONE, |a| (a.index - r.invoke.index) as u32)
        }));
        let hold = |r: &Operation| r.grant.and_then(|id| place.get(&id).copied());
        columns.plain(r.iter().map(|r| hold(r).unwrap_or(NONE)));
        columns.plain(r.iter().map(|r| r.key));
        columns.plain(r.iter().map(|r| numbers[&lane(r.who)] << 8 | what(r)));
        columns.rising(h.iter().map(|h| time(h.ok.time)));
        columns.plain(h.iter().map(|h| since(h.asked, h.ok.time)));
        columns.plain(h.iter().map(|h| since(h.ok.time, h.certain.min(last))));
        columns.plain(h.iter().map(|h| since(h.ok.time, h.believed)));
        columns.rising(h.iter().map(|h| h.ok.index as u32));
        columns.plain(h.iter().map(|h| h.key));
        columns.plain(h.iter().map(|h| numbers[&h.who]));
        columns.text(&head.to_string())
    }
}

/// The name by which the timeline knows a lock.
pub(crate) fn lock_label(name: &str) -> String {
    printable(&clip(&without_padding(name), MAX_NAME)).into_owned()
}

/// A bit field: the operation, its outcome, and the store's result for a late write.
fn what(op: &Operation) -> u32 {
    let names = [F::Acquire, F::Read, F::Write, F::Add, F::Renew, F::Release];
    let f = names.iter().position(|f| *f == op.f).unwrap_or(names.len());
    let late = op
        .late_accepted
        .map_or(0, |accepted| 1 + u32::from(accepted));
    f as u32 | (op.outcome as u32) << 3 | late << 5
}

#[derive(Default)]
struct Columns(Vec<u8>);

impl Columns {
    fn plain(&mut self, numbers: impl Iterator<Item = u32>) {
        self.0.extend(numbers.flat_map(u32::to_le_bytes));
    }

    /// Appends a delta-encoded column. A decrease wraps around.
    fn rising(&mut self, numbers: impl Iterator<Item = u32>) {
        let mut before = 0_u32;
        self.plain(numbers.map(|n| n.wrapping_sub(std::mem::replace(&mut before, n))));
    }

    fn text(&self, head: &str) -> String {
        let mut out = GzEncoder::new(Vec::new(), Compression::new(6));
        let mut put = |bytes: &[u8]| {
            out.write_all(bytes)
                .expect("invariant: memory takes all that is written")
        };
        put(&(head.len() as u32).to_le_bytes());
        put(head.as_bytes());
        put(&self.0);
        let packed = out
            .finish()
            .expect("invariant: memory takes all that is written");
        base64::engine::general_purpose::STANDARD.encode(packed)
    }
}
