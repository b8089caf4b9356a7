//! Lets the lock models handle services that issue a new fencing token when a grant is renewed.
//!
//! The models identify a grant by one token. If a grant with token 7 is renewed as 9 and released
//! as 9, this module rewrites both operations to use 7. The new tokens are checked separately, in
//! `leases/`.

use hashbrown::HashMap;

use super::lock_ops::{LockCall, LockOp, RETURNED_TOKEN};
use crate::ops::Timed;

/// Makes the operations of one lock, sorted by call, name each grant by its first token. Returns
/// the positions of the renewals that returned another token, with that token.
pub(crate) fn use_first_tokens(ops: &mut [Timed<LockOp>]) -> Vec<(usize, u64)> {
    let returned_token = |op: &LockOp| op.call == LockCall::Renew && op.weight == RETURNED_TOKEN;
    let mut new_tokens = Vec::new();
    if !ops.iter().any(|o| returned_token(&o.op)) {
        return new_tokens;
    }
    let mut granted: HashMap<u32, Option<u64>> = HashMap::new();
    let mut first: HashMap<(u32, u64), Option<u64>> = HashMap::new();
    for (at, Timed { op, .. }) in ops.iter_mut().enumerate() {
        if op.call == LockCall::Acquire {
            granted.insert(op.owner, op.fence);
        }
        let Some(token) = op.fence else { continue };
        if op.call == LockCall::Acquire {
            first.remove(&(op.owner, token));
            continue;
        }
        if returned_token(op) {
            op.weight = 0;
            let own = granted.get(&op.owner).copied().flatten();
            if own != Some(token) {
                first.insert((op.owner, token), own);
                new_tokens.push((at, token));
            }
        }
        op.fence = first.get(&(op.owner, token)).copied().unwrap_or(op.fence);
    }
    new_tokens
}
