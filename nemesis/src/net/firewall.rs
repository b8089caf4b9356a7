//! Reads and changes the nftables rules in a process's network namespace, for the `partition`
//! fault. If the process is on another machine, the `fencepost agent` there does the work.

use super::nft;
use super::ns::NetNs;
use crate::far::{Agent, Ask};
use crate::process::{Proc, ProcId};
use crate::receipt::Reason;

/// A function that runs nft commands on this machine. This is [`nft::apply`], except in tests that
/// suppress the effect.
pub(crate) type Apply = fn(&str) -> Result<(), Reason>;

#[derive(Clone)]
pub(crate) enum Firewall {
    Near(NetNs),
    Far(Agent, ProcId),
}

impl Firewall {
    pub(crate) fn of(p: &Proc) -> Result<Self, Reason> {
        match p.agent() {
            Some(agent) => Ok(Self::Far(agent.clone(), p.id)),
            None => NetNs::of(p).map(Self::Near),
        }
    }

    pub(crate) async fn foreign_rules(&self) -> Result<String, Reason> {
        match self {
            Self::Near(ns) => ns.enter(nft::foreign_rules).await,
            Self::Far(agent, id) => agent.call(&Ask::ForeignRules(*id)).await,
        }
    }

    pub(crate) async fn apply(&self, commands: String, apply: Apply) -> Result<(), Reason> {
        match self {
            Self::Near(ns) => ns.enter(move || apply(&commands)).await,
            Self::Far(agent, id) => agent.call(&Ask::Apply(*id, commands)).await,
        }
    }

    pub(crate) async fn delete_table(&self, table: String) -> Result<(), Reason> {
        match self {
            Self::Near(ns) => ns.enter(move || nft::delete_table(&table)).await,
            Self::Far(agent, id) => agent.call(&Ask::DeleteTable(*id, table)).await,
        }
    }

    /// Deletes the table on a best-effort basis, for a caller that cannot await or report errors.
    pub(crate) fn drop_table(self, table: String) {
        if let Self::Near(ns) = &self {
            let _ = ns.run(|| nft::delete_table(&table));
        } else if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move { self.delete_table(table).await });
        }
    }
}
