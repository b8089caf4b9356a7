//! Restarts servers one at a time as another release, on their existing data.
//!
//! Verified by the version that each server reports before the restart and after it.

use std::cmp::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use fencepost_history::FaultKind;
use serde::Deserialize;
use tokio::time::Instant;

use super::kill::{How, Kill};
use super::rolling::{self, Change, until};
use crate::env::{Env, Releases};
use crate::fault::{Fault, Installed, Place};
use crate::order::Order;
use crate::process::{Proc, ProcId};
use crate::receipt::{Reason, Receipt};
use crate::release::{Release, compare, is_release};

pub(crate) const ABOUT: &str =
    "restart servers one at a time on a newer release, keeping their data";

/// How long the targets may take to report their versions before the fault starts.
const ASKED: Duration = Duration::from_secs(20);

pub(crate) type NodeUpgrade = OtherRelease<true>;

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct OtherRelease<const NEWER: bool> {
    release: String,
    /// A third-party image that contains the release.
    image: Option<String>,
    /// `term` (default) or `kill`.
    signal: Option<How>,
}

impl<const NEWER: bool> OtherRelease<NEWER> {
    fn wanted(&self) -> Release {
        Release {
            number: self.release.clone(),
            image: self.image.clone(),
        }
    }

    /// Checks that the release is newer than every target's version for an upgrade, or older for a
    /// downgrade.
    async fn fits(&self, env: &dyn Env, targets: &[Proc]) -> Result<(), Reason> {
        let (way, word) = match NEWER {
            true => (Ordering::Greater, "a newer"),
            false => (Ordering::Less, "an older"),
        };
        let end = Instant::now() + ASKED;
        for Proc { id, .. } in targets {
            let what = format!("{id} does not serve");
            let is = until(end, &what, |_| self.read(env, *id)).await?;
            if compare(&self.release, &is) != way {
                return Err(Reason(format!(
                    "{id} runs release {is}: name {word} release, not {}",
                    self.release
                )));
            }
        }
        Ok(())
    }
}

#[async_trait]
impl<const NEWER: bool> Fault for OtherRelease<NEWER> {
    fn kind(&self) -> FaultKind {
        FaultKind::Kill
    }

    fn place(&self) -> Place {
        Place::Controller
    }

    fn kills(&self) -> bool {
        true
    }

    fn promotes(&self) -> bool {
        true
    }

    fn time_per_target(&self) -> Duration {
        rolling::EACH
    }

    fn release(&self) -> Option<Release> {
        Some(self.wanted())
    }

    fn reaches(&self, _all: &[ProcId], targets: &[ProcId]) -> Result<(), Reason> {
        rolling::only_nodes(targets)
    }

    fn available(&self, env: &dyn Env, order: &Order, targets: &[Proc]) -> Result<(), Reason> {
        releases(env)?;
        rolling::only_nodes(&Proc::ids(targets))?;
        Kill::default().available(env, order, targets)
    }

    async fn install(&self, env: &dyn Env, _order: &Order, targets: &[Proc]) -> Installed {
        match self.fits(env, targets).await {
            Ok(()) => rolling::roll(self.clone(), env, targets, rolling::EACH).await,
            Err(r) => Installed::nothing(Receipt::skipped(r)),
        }
    }
}

#[async_trait]
impl<const NEWER: bool> Change for OtherRelease<NEWER> {
    async fn make(
        &self,
        env: &dyn Env,
        node: &Proc,
        end: Instant,
    ) -> Result<(String, String), Reason> {
        let version = |_| self.read(env, node.id);
        let was = until(end, "does not serve", version).await?;
        let chosen = releases(env)?.choose(node.id, &self.wanted()).await;
        chosen.map_err(Reason)?;
        rolling::restart(env, node, self.signal.unwrap_or(How::Term)).await?;
        let is = until(end, "does not serve again", version).await?;
        match is_release(&is, &self.release) {
            true => Ok((was, is)),
            false => Err(Reason(format!(
                "restarted as release {is}, not {}",
                self.release
            ))),
        }
    }

    async fn read(&self, env: &dyn Env, node: ProcId) -> Result<String, String> {
        let server = env
            .server_version()
            .ok_or("this system does not report its servers' versions")?;
        server.version(node).await
    }
}

fn releases(env: &dyn Env) -> Result<&dyn Releases, Reason> {
    env.releases()
        .ok_or_else(|| Reason::new("this host cannot switch releases: use kill instead"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_history::body::FaultStatus;
    use serde_json::json;

    use crate::env::{Data, Env};
    use crate::receipt::Receipt;
    use crate::registry::build_fault;
    use crate::testing::{TestEnv, block_on, order};

    /// Runs a fault on all nodes, which start at version 1.9.0, and returns its receipts.
    fn run(env: &TestEnv, fault: &str, release: &str) -> (Receipt, Option<Receipt>) {
        let o = order(fault, "all", json!({ "release": release }));
        let fault = build_fault(fault, &o.params).unwrap();
        fault.available(env, &o, &env.procs()).unwrap();
        let done = block_on(fault.install(env, &o, &env.procs()));
        (done.receipt, done.handle.map(|mut h| block_on(h.heal(env))))
    }

    #[test]
    fn up_and_down_again_with_the_data_kept() {
        let (_running, mut env) = TestEnv::with_nodes(2);
        env.changes_release = true;
        for (fault, to, was) in [
            ("node-upgrade", "1.10", "1.9.0"),
            ("node-downgrade", "1.9", "1.10.0"),
        ] {
            let (done, healed) = run(&env, fault, to);
            assert_eq!(done.status, FaultStatus::Installed, "{done:?}");
            assert_eq!(done.evidence["node:1"]["was"], was);
            assert_eq!(healed.unwrap().evidence["node:1"], format!("{to}.0"));
        }
        assert_eq!(env.started_with(), vec![Data::Kept; 4]);
    }

    #[test]
    fn a_server_that_comes_back_as_it_was_is_not_called_installed() {
        for (fault, to) in [("node-upgrade", "2.0"), ("node-downgrade", "1.8")] {
            let (_running, env) = TestEnv::with_nodes(2);
            let (done, _) = run(&env, fault, to);
            assert_eq!(done.status, FaultStatus::Indeterminate);
            assert!(
                done.reason
                    .unwrap()
                    .0
                    .contains("restarted as release 1.9.0")
            );
            assert_eq!(env.started_with().len(), 1, "the other is left alone");
        }
    }

    #[test]
    fn the_same_release_or_the_wrong_way_touches_nothing() {
        let (_running, env) = TestEnv::with_nodes(1);
        for (fault, to) in [
            ("node-upgrade", "1.9"),
            ("node-upgrade", "1.8"),
            ("node-downgrade", "2"),
        ] {
            assert_eq!(run(&env, fault, to).0.status, FaultStatus::Skipped);
        }
        assert!(env.procs()[0].alive());
    }
}
