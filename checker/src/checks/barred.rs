//! Writers who are refused a lock that surely nobody holds, while readers get it: `freed-in-time`
//! judges that too.
//!
//! Readers come and go, and may keep a writer waiting for as long as they like. A refusal says
//! something only where its writer was alone: nobody held the lock since before it asked, the
//! leases of all who died or lost it were over, and no other acquire of that lock was under way.
//! One alone may be an accident; several, for longer than a bound and with no writer served in
//! between, are a reader who was never taken off.

use hashbrown::HashMap;

use super::Finding;
use super::finding::seconds;
use super::refused::Refusal;
use crate::fold::{F, Fold, Grant, KeyId, Mode, Op, Stamp};

/// Refusals that are no accident.
const REPEATED: u64 = 3;
/// Shortest stretch that counts, in nanoseconds.
const STRETCH: i64 = 1_000_000_000;

#[derive(Default)]
struct Key {
    /// Somebody shared it: only then is this any different from a lock that is refused to
    /// everybody.
    shared: bool,
    /// Who died with it last, or lost it.
    gone: Option<Grant>,
    /// In nanoseconds: until then the service may know of a holder of whom nobody else does.
    until: i64,
    /// When an acquire of it returned last.
    returned: Stamp,
    /// Lone refusals since a writer was served: the first, and how many.
    lone: Option<(Refusal, u64)>,
    told: bool,
}

#[derive(Default)]
pub(crate) struct Barred {
    keys: HashMap<KeyId, Key>,
}

impl Barred {
    pub(crate) fn granted(&mut self, b: &Grant) {
        let key = self.keys.entry(b.key).or_default();
        if b.mode == Mode::Shared {
            key.shared = true;
        } else {
            (key.lone, key.told) = (None, false);
        }
    }

    /// A hold ended otherwise than by its release, or may have begun unseen: the service knows of
    /// it until then at most.
    pub(crate) fn gone(&mut self, key: KeyId, holder: Option<&Grant>, until: i64) {
        let key = self.keys.entry(key).or_default();
        key.until = key.until.max(until);
        key.gone = holder.cloned().or(key.gone.take());
    }

    /// An acquire returned. `free`: it was refused, and nobody is known to have held the lock since
    /// then.
    pub(crate) fn returned(
        &mut self,
        fold: &Fold,
        op: &Op,
        now: Stamp,
        free: Option<Stamp>,
        bound: i64,
    ) -> Option<Finding> {
        let key = self.keys.entry(op.key).or_default();
        let last = std::mem::replace(&mut key.returned, now);
        let free = free.filter(|_| key.shared && !key.told && op.mode != Mode::Shared)?;
        let asked = op.invoke;
        let others = |o: &Op| o.key == op.key && o.f == F::Acquire && o.process != op.process;
        let alone = last.index < asked.index && !fold.open_ops().any(others);
        if !alone || free.index > asked.index || key.until > asked.time {
            return None;
        }
        let this = Refusal {
            who: op.who,
            asked,
            answered: now,
        };
        let (first, before) = key.lone.unwrap_or((this, 0));
        let times = before + 1;
        key.lone = Some((first, times));
        let lasted = now.time - first.asked.time;
        if times < REPEATED || lasted <= bound.max(STRETCH) {
            return None;
        }
        key.told = true;
        let mut f = Finding::new(format!(
            "writers are refused {} {} times in {}, each time though nobody can hold it: only readers get it",
            op.name,
            times,
            seconds(lasted)
        ));
        if let Some(g) = &key.gone {
            f = f.granted(g);
            if let Some((_, end)) = g.end {
                f = f.tell(end, format!("{} is gone, and never gave it back", g.who()));
            }
        }
        Some(
            f.cite(first.asked)
                .tell(first.answered, format!("{} is refused it", first.who))
                .cite(asked)
                .tell(now, format!("{} is refused it still", op.who)),
        )
    }
}
