//! `stale-fence-accepted`: the store accepted an operation with a lower fencing token than one that
//! it had accepted before. The check applies to exclusive grants, for each lock and resource.
//!
//! It needs the store's own serial order. Without that the verdict is unknown, because real-time
//! order cannot place a write that was in flight.

use std::sync::Arc;

use fencepost_history::{RunFile, Value};
use hashbrown::HashMap;

use crate::checks::finding::{Findings, holds_if, not_applicable, plural};
use crate::checks::{Answers, Check, Cx, Entry, Finding};
use crate::fold::{F, Fold, Grant, Mode, Stamp, What, value_hash};
use crate::store::{ChangeId, StoreOp};
use crate::verdict::{CheckResult, Culprit, Role};

pub(crate) const ENTRY: Entry = Entry {
    name: "stale-fence-accepted",
    about: "the store accepted a lower fencing token after a higher one",
    new: |run| Box::new(StaleFence::new(run)),
    live: Some(|run| Box::new(StaleFence::new(run))),
};

/// The maximum number of violations that are looked up in the history. The rest are only counted.
const TOLD: usize = 32;

/// An operation in the store's log, with the matching events of the history.
#[derive(Clone)]
struct Line {
    seq: u64,
    f: F,
    fence: u64,
    change: ChangeId,
    grant: Option<Box<Grant>>,
    invoke: Option<Stamp>,
    done: Option<Stamp>,
}

struct Pair {
    key: Arc<str>,
    high: Line,
    low: Line,
}

/// Key and resource.
type Slot = (Arc<str>, Option<Arc<str>>);

/// The first accepted operation with the highest token.
#[derive(Default)]
struct Highest {
    any: Option<Line>,
    /// The same among the writes, which give a clearer trace.
    write: Option<Line>,
}

#[derive(Default)]
struct StaleFence {
    /// Why the store's log proves nothing in this run.
    silent: Option<&'static str>,
    exclusive: bool,
    highest: HashMap<Slot, Highest>,
    pairs: Vec<Pair>,
    count: u64,
    /// The number of operations with a superseded token that reached the store.
    exercised: u64,
    lines: u64,
    /// The number of log lines that have a token.
    fenced: u64,
}

impl StaleFence {
    fn new(run: &RunFile) -> StaleFence {
        let mode = run.mode;
        let silent = match (mode, run.store.faulted) {
            (Mode::Exclusive, false) => None,
            (Mode::Exclusive, true) => Some("a fault affected the store itself"),
            _ => Some("locks are not exclusive"),
        };
        StaleFence {
            exclusive: mode == Mode::Exclusive,
            silent,
            ..StaleFence::default()
        }
    }

    fn line(op: &StoreOp, fence: u64) -> Line {
        Line {
            seq: op.seq,
            f: op.f,
            fence,
            change: op.change(),
            grant: None,
            invoke: None,
            done: None,
        }
    }

    /// Handles an operation whose token is below the highest accepted one.
    fn stale(&mut self, op: &StoreOp, high: Line, low: Line) {
        self.exercised += 1;
        if !op.accepted {
            return;
        }
        self.count += 1;
        if self.pairs.len() < TOLD {
            let key = op.key.clone();
            self.pairs.push(Pair { key, high, low });
        }
    }

    /// Matches this event with the log lines of the violations.
    fn look_up(&mut self, cx: &Cx<'_>) {
        let granted = cx.seen.granted.and_then(|id| cx.fold.grant(id));
        let done = match &cx.seen.what {
            What::Done(op, _) if matches!(op.f, F::Write | F::Add | F::Read) => Some(op),
            _ => None,
        };
        if granted.is_none() && done.is_none() {
            return;
        }
        for pair in &mut self.pairs {
            for line in [&mut pair.high, &mut pair.low] {
                if let Some(g) = granted
                    && g.fence == Some(line.fence)
                    && g.name == pair.key
                {
                    line.grant.get_or_insert_with(|| Box::new(g.clone()));
                }
                let Some(op) = done else { continue };
                let same = match op.f {
                    F::Read => line.f == F::Read && line.invoke.is_none(),
                    f => (f, value_hash(&op.value)) == line.change,
                };
                if same && op.fence == Some(line.fence) && op.name == pair.key {
                    // The lease may have been renewed or taken over since it was granted.
                    let current = op.grant.and_then(|id| cx.fold.grant(id));
                    line.grant = current.cloned().map(Box::new).or(line.grant.take());
                    line.invoke = Some(op.invoke);
                    line.done = Some(cx.seen.now);
                }
            }
        }
    }
}

fn verb(f: F) -> &'static str {
    match f {
        F::Read => "read",
        F::Add => "add",
        _ => "write",
    }
}

/// Finds a log line's grant in the fold. During a run, the grant's event precedes the line.
fn granted(fold: &Fold, pair: &Pair, line: &Line) -> Option<Grant> {
    let key = fold.find_key(&pair.key)?;
    let id = fold.known.last(key, &Value::Null, Some(line.fence))?;
    Some(fold.any_grant(id)?.into_owned())
}

fn story(pair: &Pair, fold: &Fold) -> Finding {
    let (high, low) = (&pair.high, &pair.low);
    let mut f = Finding::new(format!(
        "for lock {:?}, the store accepted token {} ({}, log entry {}) after token {} ({}, log entry {})",
        pair.key,
        low.fence,
        verb(low.f),
        low.seq,
        high.fence,
        verb(high.f),
        high.seq
    ));
    let grant = |line: &Line| {
        line.grant
            .as_deref()
            .cloned()
            .or_else(|| granted(fold, pair, line))
    };
    for line in [low, high] {
        if let Some(g) = &grant(line) {
            f = f.granted(g);
        }
        if let Some(invoke) = line.invoke {
            f = f.cite(invoke);
        }
    }
    let at = low
        .done
        .into_iter()
        .chain(high.done)
        .max_by_key(|s| s.index);
    if let Some((a, at)) = grant(low).zip(at) {
        // If the tokens went backwards, the lower one belongs to the newer holder.
        let superseded = grant(high).is_some_and(|b| a.is_superseded_by(&b));
        if let Some(invoke) = low.invoke.filter(|_| superseded && low.f.changes()) {
            f = f.caused_by(Culprit::under(Role::LateWrite, &a, invoke, low.done));
        }
        f = f.outlived(&a, at, &fold.faults);
    }
    // List them in the store's order, which may differ from the order of the responses.
    for (line, words) in [(high, "is accepted"), (low, "is accepted after it")] {
        if let Some(done) = line.done {
            f = f.tell(
                done,
                format!("the {} with token {} {words}", verb(line.f), line.fence),
            );
        }
    }
    f
}

impl Check for StaleFence {
    fn store(&mut self, op: &StoreOp) {
        self.lines += 1;
        let Some(fence) = op.fence else { return };
        self.fenced += 1;
        let slot = (op.key.clone(), op.resource.clone());
        let line = Self::line(op, fence);
        let highest = self.highest.entry(slot).or_default();
        let above = |high: &Option<Line>| high.clone().filter(|high| fence < high.fence);
        if let Some(high) = above(&highest.write).or_else(|| above(&highest.any)) {
            return self.stale(op, high, line);
        }
        if !op.accepted {
            return;
        }

        let is_below = |high: &Option<Line>| high.as_ref().is_none_or(|high| high.fence < fence);
        if op.f != F::Read && is_below(&highest.write) {
            highest.write = Some(line.clone());
        }
        if is_below(&highest.any) {
            highest.any = Some(line);
        }
    }

    fn event(&mut self, cx: &Cx<'_>) {
        if !self.pairs.is_empty() {
            self.look_up(cx);
        }
    }

    fn certain(&self) -> u64 {
        if self.silent.is_some() { 0 } else { self.count }
    }

    fn tell(&self, fold: &Fold) -> Vec<(&'static str, Finding)> {
        let pair = self.pairs.last();
        pair.map(|p| (ENTRY.name, story(p, fold).sorted()))
            .into_iter()
            .collect()
    }

    fn finish(self: Box<Self>, _: &RunFile, fold: &Fold) -> Answers {
        self.conclude(fold).into()
    }
}

impl StaleFence {
    /// The clearest violation. It takes the high token of the first violation, and the last stale
    /// operation after it. That is usually the write of an update rather than its read.
    fn plainest(&self) -> Option<&Pair> {
        let first = self.pairs.first()?;
        self.pairs.iter().rfind(|p| p.high.seq == first.high.seq)
    }

    fn conclude(self, fold: &Fold) -> CheckResult {
        match self.silent {
            Some(why) if self.exclusive => return crate::checks::finding::unknown(why),
            Some(why) => return not_applicable(why),
            None => {}
        }
        if self.lines > 0 && self.fenced == 0 {
            return not_applicable("no store operation has a fencing token");
        }
        let mut findings = Findings::default();
        if let Some(pair) = self.plainest() {
            findings.add(story(pair, fold));
        }
        findings.count = self.count;
        let unmet = match self.lines {
            0 => "the store has no log of its operations",
            _ => "no operation with an old token reached the store",
        };
        let why = plural(self.exercised, "operation") + " with an old token, all rejected";
        findings.conclude(self.exercised, holds_if(self.exercised, why, unmet))
    }
}
