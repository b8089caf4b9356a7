//! What the faults have in common that ask a service to change itself, by its [`Admin`] capability.

use async_trait::async_trait;
use serde_json::{Map, Value};

use crate::env::{Abilities, Admin, Env};
use crate::fault::{Handle, Installed};
use crate::process::{Proc, ProcId};
use crate::receipt::{Reason, Receipt};

const CANNOT: &str = "cannot be changed so while it serves (docs/faults.md says who can)";

pub fn suits(service: Abilities) -> Result<(), Reason> {
    service
        .admin
        .then_some(())
        .ok_or_else(|| Reason::new(CANNOT))
}

pub fn admin(env: &dyn Env) -> Result<&dyn Admin, Reason> {
    env.admin()
        .ok_or_else(|| Reason(format!("this system {CANNOT}")))
}

/// The server for the try of this number: all that run in turn, since only one of them may take the request.
pub fn via(env: &dyn Env, attempt: usize) -> ProcId {
    let all = Proc::ids(&env.procs()).into_iter();
    let nodes = all.filter(|id| matches!(id, ProcId::Node(_)));
    nodes.cycle().nth(attempt).unwrap_or(ProcId::Node(0))
}

/// A change that stays, with what was read before and after it.
pub fn for_good(seen: Result<[impl Into<Value>; 2], Reason>) -> Installed {
    let receipt = seen.map_or_else(Receipt::indeterminate, |[was, is]| {
        let seen = [("was".into(), was.into()), ("is".into(), is.into())];
        Receipt::installed().evidence(Map::from_iter(seen))
    });
    Installed::new(receipt, Stays)
}

struct Stays;

#[async_trait]
impl Handle for Stays {
    async fn heal(&mut self, _env: &dyn Env) -> Receipt {
        Receipt::healed()
    }
}
