//! Lets a linearizability check start with locks that are already held. The caller names the
//! holders in the model's initial value, such as `{"owner": "a", "fence": 7}`. Each becomes a
//! successful acquire before the first event of the history.

use fencepost_history::Value;

use crate::models::lock_ops::{Answer, LockCall, LockFamily, LockOp};
use crate::ops::{BEFORE, NEVER, Timed};
use crate::pair::Keyed;

/// The stamps reserved for the initial holders' grants. The history's own stamps are shifted past
/// them.
pub(super) const STAMPS: u64 = 1 << 16;

/// The initial holders, each written like `{"owner": "a", "fence": 7, "mode": "shared"}`. The
/// initial value is one holder or a list, either for all keys or in a map by key.
pub(super) struct Holders(Vec<(Option<String>, Value)>);

/// Parses the initial value. Returns `None` if it does not describe holders.
pub(super) fn read(initial: &Value) -> Option<Holders> {
    let one = |v: &Value| {
        v.get("owner")
            .is_some_and(|o| matches!(o, Value::Str(_) | Value::Int(_)))
    };
    let list = |key: Option<&str>, v: &Value| -> Option<Vec<(Option<String>, Value)>> {
        let all = match v {
            Value::List(all) => all.clone(),
            one => vec![one.clone()],
        };
        let named = |v: Value| (key.map(str::to_string), v);
        (all.iter().all(one) && (all.len() as u64) < STAMPS / 4)
            .then(|| all.into_iter().map(named).collect())
    };
    match initial {
        Value::Null => Some(Holders(Vec::new())),
        Value::Map(keys) if initial.get("owner").is_none() => {
            let mut all = Vec::new();
            for (key, v) in keys {
                all.extend(list(Some(key), v)?);
            }
            Some(Holders(all))
        }
        other => list(None, other).map(Holders),
    }
}

impl Holders {
    pub(crate) fn any(&self) -> bool {
        !self.0.is_empty()
    }

    /// Inserts a grant for each initial holder before all other operations.
    pub(crate) fn begin(
        &self,
        family: &mut LockFamily,
        parts: &mut [Keyed<LockOp>],
    ) -> Result<(), ()> {
        if !self.any() {
            return Ok(());
        }
        for part in parts {
            for o in &mut part.ops {
                o.call += STAMPS;
                if o.ret != NEVER {
                    o.ret += STAMPS;
                }
            }
            let mine =
                |key: &Option<String>| key.is_none() || key.as_deref() == part.key.as_deref();
            let held = self.0.iter().filter(|(key, _)| mine(key)).enumerate();
            let mut before = Vec::new();
            for (n, (_, value)) in held {
                before.push(Timed {
                    call: 2 * n as u64,
                    ret: 2 * n as u64 + 1,
                    process: BEFORE,
                    op: family.holder(value).map_err(|_| ())?,
                });
            }
            part.ops.splice(0..0, before);
        }
        Ok(())
    }
}

impl LockFamily {
    fn holder(&mut self, value: &Value) -> Result<LockOp, String> {
        let view = self.view();
        let fence = self.fence(value)?;
        if view.fences && fence.is_none() {
            return Err("no fence".into());
        }
        Ok(LockOp {
            fence: fence.filter(|_| view.fences),
            owner: match view.owners {
                true => self.caller(value, BEFORE),
                false => 0,
            },
            weight: self.weight(value)?,
            call: LockCall::Acquire,
            answer: Answer::Yes,
        })
    }
}
