//! Suggests why a lock history may not fit the chosen model, such as a re-entrant lock that was
//! checked as a plain mutex.

use hashbrown::HashMap;

use crate::fast::{Fast, fenced};
use crate::kind::ModelKind;
use crate::models::lock_ops::{Answer, LockCall, LockOp};
use crate::ops::Timed;
use crate::pair::Keyed;

/// Returns a hint if token 0 was granted, because some tools use 0 to mean that there was no grant.
pub(super) fn zero_fence(parts: &[Keyed<LockOp>]) -> Option<String> {
    let zero = |o: &Timed<LockOp>| o.op.call == LockCall::Acquire && o.op.fence == Some(0);
    parts.iter().any(|p| p.ops.iter().any(zero)).then(|| {
        "fence 0 was granted: where it means that there was no grant, as Hazelcast has it, --no-fence 0"
            .to_owned()
    })
}

/// Suggests a model that may fit better, for a lock history that violates the chosen one.
pub(super) fn advice(kind: ModelKind, parts: &[Keyed<LockOp>]) -> Option<String> {
    match kind {
        ModelKind::FencedMutex => {
            let leased = |p: &Keyed<LockOp>| fenced::check(&p.ops, true) == Fast::Linearizable;
            parts.iter().all(leased).then(|| {
                "expired leases could explain this: if the lock has leases, check it as fenced-mutex-leased"
                    .to_owned()
            })
        }
        ModelKind::OwnerMutex => re_entered(parts, "owner-mutex", "reentrant"),
        ModelKind::Shared => re_entered(parts, "shared", "reentrant-shared"),
        _ => None,
    }
}

fn re_entered(parts: &[Keyed<LockOp>], model: &str, better: &str) -> Option<String> {
    parts.iter().any(|p| again(&p.ops)).then(|| {
        format!(
            "an owner acquires what it holds, and model {model} knows no re-entrance: {better} does"
        )
    })
}

/// Whether an owner was granted the lock again before it asked to release it.
fn again(ops: &[Timed<LockOp>]) -> bool {
    let mut held: HashMap<u32, u64> = HashMap::new();
    ops.iter().any(|o| match (o.op.call, o.op.answer) {
        (LockCall::Acquire, Answer::Yes) => held
            .insert(o.op.owner, o.ret)
            .is_some_and(|ret| ret < o.call),
        (LockCall::Release, _) => {
            held.remove(&o.op.owner);
            false
        }
        _ => false,
    })
}
