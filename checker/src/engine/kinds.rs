//! Sets up the linearizability check for the built-in model that the caller named, such as `mutex`
//! or `register`. For each model it selects the decoder that turns events into operations, the
//! `Model` implementation, and the specialised checker in `fast/` if there is one.

use std::time::Instant;

use fencepost_history::Value;

use super::advice::{advice, zero_fence};
use super::holders;
use super::judging::{Heard, Job, Run};
use super::stream::Feed;
use crate::error::CheckError;
use crate::explain::tell::{Elements, Locks, Registers, Strings, Tell, TellState, Txns};
use crate::fast::prefix::NearLinear;
use crate::fast::{Fast, cores, counting, fenced, fenced_register, queue, reentrant, zones};
use crate::intake::{Unjudged, Unread};
use crate::kind::ModelKind;
use crate::memory::SOON;
use crate::models::collections::{Queue, QueueFamily, Set, SetFamily, contents};
use crate::models::kv::{Kv, KvFamily, text};
use crate::models::lock_ops::{LockFamily, LockOp, LockView};
use crate::models::locks::{
    Counting, FencedMutex, Owned, Reentrant, ReentrantFenced, ReentrantShared,
};
use crate::models::multi::MultiFamily;
use crate::models::register::{FencedRegister, RegFamily, RegOp, RegView, Register};
use crate::models::renewals::use_first_tokens;
use crate::models::values::show;
use crate::ops::Timed;
use crate::pair::{Family, Keyed, Pairing};
use crate::report::Outcome;

/// Describes the operations and states of a custom model by their `Debug` output.
pub(super) struct Debugged;

impl<O: std::fmt::Debug> Tell<O> for Debugged {
    fn call(&self, op: &O) -> String {
        format!("{op:?}")
    }
    fn answer(&self, _: &O) -> String {
        "returned".into()
    }
}

impl<S: std::fmt::Debug> TellState<S> for Debugged {
    fn state(&self, state: &S) -> serde_json::Value {
        format!("{state:?}").into()
    }
}

/// The paired operations, and the notes collected while pairing them.
pub(super) struct Paired<F: Family> {
    family: F,
    parts: Vec<Keyed<F::Op>>,
    heard: Heard,
}

impl<F: Family> Paired<F> {
    pub(super) fn of(mut pairing: Pairing<F>) -> Paired<F> {
        let parts = pairing.finish();
        let silent = (pairing.silent > 0).then(|| {
            format!(
                "{} keys, at which every operation failed, say nothing",
                pairing.silent
            )
        });
        let named = Unjudged {
            what: "events of named processes (nemesis, controller, workers)".into(),
            count: pairing.named,
        };
        Paired {
            family: pairing.family,
            parts,
            heard: Heard {
                unknown: pairing.unknown,
                notes: silent.into_iter().chain(pairing.firsts.note()).collect(),
                unjudged: Some(named).filter(|n| n.count > 0).into_iter().collect(),
            },
        }
    }
}

impl Job<'_> {
    pub(crate) fn run(&self, kind: ModelKind, feed: Feed, initial: &Value) -> Run {
        match kind {
            ModelKind::Register | ModelKind::CasRegister | ModelKind::FencedRegister { .. } => {
                self.register(kind, feed, initial)
            }
            ModelKind::Kv => self.kv(feed, initial),
            ModelKind::MultiRegister => {
                let (family, model) = MultiFamily::new(initial);
                let p = self.pair(family, feed, false)?;
                let tell = Txns {
                    values: p.family.values,
                    registers: p.family.registers,
                };
                self.judge(&model, &p.parts, None, &tell, p.heard)
            }
            ModelKind::Queue => {
                let mut family = QueueFamily::default();
                let initial = contents(&mut family.values, initial)
                    .ok_or_else(|| self.bad_initial(initial))?;
                let p = self.pair(family, feed, self.options.partition)?;
                let fast = (initial.is_empty()).then_some(&queue::check as &dyn NearLinear<_>);
                self.judge(
                    &Queue { initial },
                    &p.parts,
                    fast,
                    &Elements(p.family.values),
                    p.heard,
                )
            }
            ModelKind::Set => {
                let mut family = SetFamily::default();
                let initial = contents(&mut family.values, initial)
                    .ok_or_else(|| self.bad_initial(initial))?;
                let p = self.pair(family, feed, self.options.partition)?;
                self.judge(
                    &Set { initial },
                    &p.parts,
                    None,
                    &Elements(p.family.values),
                    p.heard,
                )
            }
            _ => self.lock(kind, feed, initial),
        }
    }

    fn bad_initial(&self, value: &Value) -> CheckError {
        CheckError::BadInitial(show(value), self.name.to_string())
    }

    fn pair<F: Family>(
        &self,
        family: F,
        feed: Feed,
        partition: bool,
    ) -> Result<Paired<F>, CheckError> {
        let mut pairing = Pairing::new(family, self.name, partition);
        // Reading may use half of the time limit, because a near-linear checker takes about as long
        // again.
        let limit = self.options.limit.map(|l| self.started + l / 2);
        let mut fed = 0u32;
        feed(&mut |event, stamp| {
            fed = fed.wrapping_add(1);
            if fed.is_multiple_of(4096) {
                if limit.is_some_and(|l| Instant::now() >= l) {
                    return Err(CheckError::Late);
                }
                // Check memory less often than the time, because reading the memory usage is
                // slower.
                let ask = self.options.bound_process && fed.is_multiple_of(SOON as u32);
                let full = |r: u64| r + pairing.growth() > self.options.memory;
                if ask && resident().is_some_and(full) {
                    return Err(CheckError::Full);
                }
            }
            pairing.push(event, stamp)
        })?;
        Ok(Paired::of(pairing))
    }

    fn lock(&self, kind: ModelKind, feed: Feed, initial: &Value) -> Run {
        let holders = holders::read(initial).ok_or_else(|| self.bad_initial(initial))?;
        let view = view(kind, self.options.busy_counts);
        let family = LockFamily::new(view, &self.options.intake);
        let mut p = self.pair(family, feed, self.options.partition)?;
        holders
            .begin(&mut p.family, &mut p.parts)
            .map_err(|()| self.bad_initial(initial))?;

        let shifted = |stamp: u64| (self.index)(stamp.saturating_sub(holders::STAMPS));
        let index = if holders.any() { &shifted } else { self.index };
        Job { index, ..*self }.paired_lock(kind, p)
    }

    pub(super) fn paired_lock(&self, kind: ModelKind, mut p: Paired<LockFamily>) -> Run {
        let view = p.family.view();
        for part in p.parts.iter_mut().filter(|_| view.leased) {
            use_first_tokens(&mut part.ops);
        }
        if let Some((index, what)) = p.family.strange.misspelt() {
            return Err(CheckError::Malformed {
                index,
                line: None,
                what: format!("in a value: {what}"),
            });
        }
        let tell = Locks {
            owners: std::mem::take(&mut p.family.owners),
            modes: view.shared.is_some(),
        };
        let mut heard = p.heard;
        heard.notes.extend(p.family.notes());
        heard.unjudged.extend(p.family.unjudged());
        self.unread
            .set(Unread::new(&p.family.strange, p.family.has_bare_values));
        let parts = &p.parts;
        let mut report = self.locks(kind, view, parts, &tell, heard)?;
        if matches!(report.outcome, Outcome::Violated(_)) && self.options.prefix {
            report.notes.extend(advice(kind, parts));
            report.notes.extend(zero_fence(parts));
        }
        Ok(report)
    }

    fn locks(
        &self,
        kind: ModelKind,
        view: LockView,
        parts: &[Keyed<LockOp>],
        tell: &Locks,
        heard: Heard,
    ) -> Run {
        let leased = view.leased;
        match kind {
            ModelKind::ReentrantShared => self.judge(&ReentrantShared, parts, None, tell, heard),
            ModelKind::Semaphore { permits } => {
                let fast = |ops: &[Timed<LockOp>]| counting::check(ops, permits);
                self.judge(&Counting { permits }, parts, Some(&fast), tell, heard)
            }
            ModelKind::Reentrant { limit } => {
                let fast =
                    |ops: &[Timed<LockOp>]| reentrant::check(ops, limit, reentrant::Fences::None);
                self.judge(&Reentrant { limit }, parts, Some(&fast), tell, heard)
            }
            ModelKind::ReentrantFenced { raise } => {
                let fences = if raise {
                    reentrant::Fences::Raise
                } else {
                    reentrant::Fences::Keep
                };
                let fast = |ops: &[Timed<LockOp>]| reentrant::check(ops, u32::MAX, fences);
                self.judge(&ReentrantFenced { raise }, parts, Some(&fast), tell, heard)
            }
            ModelKind::FencedMutex | ModelKind::FencedMutexLeased => {
                let fast = |ops: &[Timed<LockOp>]| fenced::check(ops, leased);
                self.judge(&FencedMutex { leased }, parts, Some(&fast), tell, heard)
            }
            ModelKind::OwnerMutex | ModelKind::Shared | ModelKind::WeightedSemaphore { .. } => {
                let capacity = match kind {
                    ModelKind::WeightedSemaphore { permits } => permits,
                    _ => view.exclusive,
                };
                let fast = |ops: &[Timed<LockOp>]| cores::check(ops, capacity);
                self.judge(&Owned { capacity }, parts, Some(&fast), tell, heard)
            }
            _ => {
                let fast = |ops: &[Timed<LockOp>]| counting::check(ops, 1);
                self.judge(&Counting { permits: 1 }, parts, Some(&fast), tell, heard)
            }
        }
    }

    fn register(&self, kind: ModelKind, feed: Feed, initial: &Value) -> Run {
        if initial.get("fence").is_some()
            && kind != ModelKind::Register
            && kind != ModelKind::CasRegister
        {
            return Err(self.bad_initial(initial));
        }
        let raise = kind == ModelKind::FencedRegister { raise: true };
        let view = RegView {
            cas: kind == ModelKind::CasRegister,
            fences: matches!(kind, ModelKind::FencedRegister { .. }),
            raise,
        };
        let family = RegFamily::new(view, initial, &self.options.intake);
        let mut p = self.pair(family, feed, self.options.partition)?;
        p.heard.unjudged.extend(p.family.unjudged());
        self.unread.set(Unread::new(&p.family.strange, false));
        for part in &mut p.parts {
            p.family
                .drop_empty_answers(&mut part.ops, &mut p.heard.notes);
        }
        let initial = p.family.initial;
        let tell = Registers {
            values: p.family.values,
            fences: view.fences,
        };
        if view.fences {
            let fast = |ops: &[Timed<RegOp>]| fenced_register::check(ops, initial, raise);
            return self.judge(
                &FencedRegister { initial, raise },
                &p.parts,
                Some(&fast),
                &tell,
                p.heard,
            );
        }
        let fast = |ops: &[Timed<RegOp>]| match zones::check(ops, initial) {
            Fast::Declined(why) => zones::unwritten(ops, initial).unwrap_or(Fast::Declined(why)),
            decided => decided,
        };
        let mut report =
            self.judge(&Register { initial }, &p.parts, Some(&fast), &tell, p.heard)?;
        let null = |op: &String| op.ends_with("read null");
        if let Outcome::Violated(why) = &report.outcome
            && why.cannot_follow.as_ref().is_some_and(null)
        {
            let what = "null counts as a value here, as the one at the start; where it means no answer, as Knossos takes \
                        it, give --initial another one";
            report.notes.push(what.to_owned());
        }
        Ok(report)
    }

    fn kv(&self, feed: Feed, initial: &Value) -> Run {
        if matches!(initial, Value::Map(_)) {
            return Err(self.bad_initial(initial));
        }
        let single = self.options.partition;
        let initial = if *initial == Value::Null {
            "".into()
        } else {
            text(initial)
        };
        let p = self.pair(KvFamily::new(single), feed, single)?;
        let tell = Strings {
            keys: p.family.names(),
            initial: initial.clone(),
        };
        self.judge(&Kv { initial, single }, &p.parts, None, &tell, p.heard)
    }
}

/// Returns the parts of a lock operation that this model uses.
pub(crate) fn view(kind: ModelKind, busy_counts: bool) -> LockView {
    let leased = kind == ModelKind::FencedMutexLeased;
    let modes = matches!(kind, ModelKind::Shared | ModelKind::ReentrantShared);
    let named_releases = leased || kind == ModelKind::FencedMutex;
    LockView {
        owners: !matches!(kind, ModelKind::Mutex | ModelKind::Semaphore { .. }),
        fences: named_releases || matches!(kind, ModelKind::ReentrantFenced { .. }),
        named_releases,
        exclusive: if modes { u32::MAX } else { 1 },
        shared: modes.then_some(1),
        weights: matches!(kind, ModelKind::WeightedSemaphore { .. }),
        busy_counts: busy_counts && !leased,
        leased,
        released_modes: kind == ModelKind::ReentrantShared,
    }
}

/// The resident memory of this process in bytes, if the operating system reports it.
fn resident() -> Option<u64> {
    let text = std::fs::read_to_string("/proc/self/statm").ok()?;
    let pages: u64 = text.split_whitespace().nth(1)?.parse().ok()?;
    Some(pages * 4096)
}
