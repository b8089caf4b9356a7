//! Collects the data for the zoomable timeline in `report.html`: every operation of a run, and
//! every period in which a client held a lock. The data is packed into compressed columns of
//! numbers, which the page's JavaScript reads.
//!
//! If a run is too long for one page, only the time ranges nearest to the violations are kept, and
//! the page states which. The report's counts are computed elsewhere, and always cover the whole
//! run.

use std::collections::HashMap;
use std::io::Write;

use base64::Engine;
use fencepost_checker::fold::{F, Fold, Grant, Op, Seen, Stamp, What, Who};
use fencepost_history::{EventType, printable};
use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::json;

use super::excerpt::Answer;
use crate::read::store::Late;
use crate::words::{clip, without_padding};

/// The most operations in a page, which is about 1.5 million events.
const MAX_OPS: usize = 700_000;
const MAX_NAME: usize = 120;
/// Marks a missing value, such as a response that never came or an operation without a grant.
const NONE: u32 = u32::MAX;

struct Row {
    start: i64,
    /// The time of the response.
    end: Option<i64>,
    index: u64,
    answer: Option<u64>,
    hold: Option<u64>,
    key: u32,
    lane: u32,
    /// A bit field: the operation, its outcome, and the store's result for a late write.
    what: u32,
}

struct Hold {
    id: u64,
    asked: i64,
    ok: Stamp,
    /// The end of the valid hold. `believed` is when the client stopped claiming the lock.
    until: Option<i64>,
    believed: i64,
    /// The time until which the client provably held the lock.
    certain: i64,
    key: u32,
    lane: u32,
    fence: Option<u64>,
}

/// Two clients used one lock for `length` nanoseconds, starting at `at`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overlap {
    pub at: i64,
    pub length: i64,
    /// Whether the earlier client's lease was provably still valid.
    pub by_right: bool,
}

/// Collects the operations and holds of a run, one event at a time.
#[derive(Default)]
pub struct Whole {
    rows: Vec<Row>,
    holds: Vec<Hold>,
    lanes: HashMap<String, u32>,
    /// The times around which operations are kept if not all of them fit.
    around: Vec<i64>,
    /// The largest distance from those times that is kept, once operations have been dropped.
    reach: Option<i64>,
    pub dropped: u64,
}

impl Whole {
    /// Sets the times around which operations are kept if not all fit. The default is the beginning
    /// of the run.
    pub(crate) fn keep_around(&mut self, mut moments: Vec<i64>) {
        moments.sort_unstable();
        self.around = moments;
    }

    /// Adds an event. `late` is the store's result if the event is a late write.
    pub fn push(&mut self, seen: &Seen, late: Option<Late>) {
        for g in &seen.archived {
            self.hold(g);
        }
        if let What::Done(op, kind) = &seen.what {
            let answer = match kind {
                EventType::Ok => Answer::Ok,
                EventType::Fail => Answer::Refused(String::new()),
                _ => Answer::Unknown,
            };
            self.row(op, Some(seen.now), &answer, late);
        }
    }

    fn lane(&mut self, who: Who) -> u32 {
        let next = self.lanes.len() as u32;
        *self.lanes.entry(who.to_string()).or_insert(next)
    }

    fn row(&mut self, op: &Op, answer: Option<Stamp>, how: &Answer, late: Option<Late>) {
        if self
            .reach
            .is_some_and(|reach| self.far(op.invoke.time) > reach)
        {
            self.dropped += 1;
            return;
        }
        let f = match op.f {
            F::Acquire => 0,
            F::Read => 1,
            F::Write => 2,
            F::Add => 3,
            F::Renew => 4,
            F::Release => 5,
            _ => 6,
        };
        let how = match how {
            Answer::Ok => 0,
            Answer::Refused(_) => 1,
            Answer::Unknown => 2,
        };
        let late = late.map_or(0, |l| 1 + u32::from(l.accepted));
        let row = Row {
            start: op.invoke.time,
            end: answer.map(|a| a.time),
            index: op.invoke.index,
            answer: answer.map(|a| a.index),
            hold: op.grant,
            key: op.key,
            lane: self.lane(op.who),
            what: f | how << 3 | late << 5,
        };
        self.rows.push(row);
        if self.rows.len() >= 2 * MAX_OPS {
            self.thin();
        }
    }

    fn hold(&mut self, g: &Grant) {
        let ended = g.end.map_or(g.believed.time, |(_, at)| at.time);
        let hold = Hold {
            id: g.id,
            asked: g.acquire.time,
            ok: g.ok,
            until: g.held_until(),
            believed: ended.max(g.believed.time),
            certain: g.certain_until(),
            key: g.key,
            lane: self.lane(g.who),
            fence: g.fence,
        };
        if self.reach.is_none_or(|reach| self.far(g.ok.time) <= reach) {
            self.holds.push(hold);
        }
    }

    /// The distance from `time` to the nearest time in `around`.
    fn far(&self, time: i64) -> i64 {
        let at = self.around.partition_point(|t| *t < time);
        let near = [at.checked_sub(1), Some(at)];
        let near = near.iter().flatten().filter_map(|i| self.around.get(*i));
        near.map(|t| (t - time).abs())
            .min()
            .unwrap_or(time.saturating_abs())
    }

    /// Drops the farther half of the operations, and any later ones that are as far away.
    fn thin(&mut self) {
        let mut far: Vec<i64> = self.rows.iter().map(|r| self.far(r.start)).collect();
        let (_, reach, _) = far.select_nth_unstable(MAX_OPS - 1);
        let reach = *reach;
        let before = self.rows.len();
        let rows = std::mem::take(&mut self.rows);
        self.rows = rows
            .into_iter()
            .filter(|r| self.far(r.start) < reach)
            .collect();
        let holds = std::mem::take(&mut self.holds);
        self.holds = holds
            .into_iter()
            .filter(|h| self.far(h.ok.time) < reach)
            .collect();
        self.dropped += (before - self.rows.len()) as u64;
        self.reach = Some(reach - 1);
    }

    /// Completes the timeline after the last event.
    pub fn finish(&mut self, fold: &Fold) {
        for g in fold.grants() {
            self.hold(g);
        }
        for op in fold.open_ops() {
            self.row(op, None, &Answer::Unknown, None);
        }
        if self.rows.len() > MAX_OPS {
            self.thin();
        }
        self.rows.sort_unstable_by_key(|r| r.index);
        self.holds.sort_unstable_by_key(|h| h.id);
    }

    /// The time and the fencing token of each grant of a lock, in order.
    pub fn fences(&self, key: u32) -> impl Iterator<Item = (i64, u64)> {
        let holds = self.holds.iter().filter(move |h| h.key == key);
        holds.filter_map(|h| Some((h.ok.time, h.fence?)))
    }

    /// Each grant of a lock that another client was still using, in order of time.
    pub fn overlaps(&self) -> Vec<Overlap> {
        let mut holds: Vec<&Hold> = self.holds.iter().collect();
        holds.sort_unstable_by_key(|h| (h.key, h.ok.index));
        let mut found = Vec::new();
        // The earlier hold of the current lock whose client claimed it the longest.
        let mut last: Option<&Hold> = None;
        for hold in holds {
            if let Some(before) = last.filter(|l| l.key == hold.key) {
                let length = before.believed.min(hold.believed) - hold.ok.time;
                if length > 0 && before.lane != hold.lane {
                    let by_right = before.certain > hold.ok.time;
                    let at = hold.ok.time;
                    found.push(Overlap {
                        at,
                        length,
                        by_right,
                    });
                }
                if before.believed >= hold.believed {
                    continue;
                }
            }
            last = Some(hold);
        }
        found.sort_unstable_by_key(|o| o.at);
        found
    }

    /// The start and end of each acquire. One without a response ends at `last`.
    pub fn waits(&self, last: i64) -> impl Iterator<Item = (i64, i64)> {
        let acquires = self.rows.iter().filter(|r| r.what & 7 == 0);
        acquires.map(move |r| (r.start, r.end.unwrap_or(last)))
    }

    /// The time ranges whose operations are all kept, or `None` if the whole run is.
    pub fn kept(&self) -> Option<Vec<(i64, i64)>> {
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
    pub fn pack(&self, fold: &Fold, last: i64) -> String {
        let unit = (last / i64::from(u32::MAX - 1) + 1).max(1_000);
        let names: Vec<String> = (0..fold.keys())
            .map(|k| printable(&clip(&without_padding(fold.key_name(k)), MAX_NAME)).into_owned())
            .collect();
        let mut lanes = vec![""; self.lanes.len()];
        for (name, at) in &self.lanes {
            lanes[*at as usize] = name;
        }
        let fences = self.holds.iter().map(|h| h.fence);
        let fences = fences.map(|f| f.map_or(String::new(), |f| f.to_string()));
        let head = json!({
            "unit": unit, "ops": self.rows.len(), "holds": self.holds.len(), "locks": names, "lanes": lanes,
            "fences": fences.collect::<Vec<_>>().join(","), "kept": self.kept(),
        });
        let mut columns = Columns::default();
        let time = |t: i64| (t.max(0) / unit) as u32;
        let since = |a: i64, b: i64| time(b).saturating_sub(time(a));
        let place: HashMap<u64, u32> = (0..).zip(&self.holds).map(|(n, h)| (h.id, n)).collect();
        let (r, h) = (&self.rows, &self.holds);
        columns.rising(r.iter().map(|r| time(r.start)));
        columns.plain(r.iter().map(|r| r.end.map_or(NONE, |e| since(r.start, e))));
        columns.rising(r.iter().map(|r| r.index as u32));
        columns.plain(
            r.iter()
                .map(|r| r.answer.map_or(NONE, |a| (a - r.index) as u32)),
        );
        let hold = |r: &Row| r.hold.and_then(|id| place.get(&id).copied());
        columns.plain(r.iter().map(|r| hold(r).unwrap_or(NONE)));
        columns.plain(r.iter().map(|r| r.key));
        columns.plain(r.iter().map(|r| r.lane << 8 | r.what));
        columns.rising(h.iter().map(|h| time(h.ok.time)));
        columns.plain(h.iter().map(|h| since(h.asked, h.ok.time)));
        columns.plain(
            h.iter()
                .map(|h| h.until.map_or(NONE, |u| since(h.ok.time, u))),
        );
        columns.plain(h.iter().map(|h| since(h.ok.time, h.believed)));
        columns.rising(h.iter().map(|h| h.ok.index as u32));
        columns.plain(h.iter().map(|h| h.key));
        columns.plain(h.iter().map(|h| h.lane));
        columns.text(&head.to_string())
    }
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
