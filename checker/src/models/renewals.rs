//! Renewals that return a fencing token.
//!
//! Some services give a grant a new token when it is renewed. The models know a grant by one token,
//! so the later ones are replaced by the first, and are checked separately.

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
