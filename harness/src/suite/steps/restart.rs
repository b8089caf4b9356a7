//! Finds a holder that does not notice that the servers forgot its lock, and a client that cannot
//! work with servers that have forgotten its scripts or sessions.

use fencepost_checker::checks;
use fencepost_history::FaultKind;
use fencepost_nemesis::ProcId;
use futures_util::future::try_join_all;

use super::api::*;
use crate::host::DataFate;

/// How long the servers may take to serve again.
const RECOVERY: Duration = Duration::from_secs(60);

/// A service that keeps nothing across a restart cannot satisfy these.
const FORGOTTEN: &[&str] = &[
    checks::DOUBLE_HOLDER_SERVICE,
    checks::LINEARIZABLE,
    checks::FENCE_MONOTONIC,
];
const NOTE: &str = "The servers forgot a lock or its tokens when they restarted. They do not promise `durable`, so no client can prevent this.";

pub(super) struct Restart;

#[async_trait]
impl Step for Restart {
    fn about(&self) -> About {
        About {
            name: "server-restart",
            description: "All servers are killed and restarted while A holds the lock",
            needs: &[Need::Server, Need::OwnServers],
            is_single: true,
            is_alone: true,
            ..About::default()
        }
    }

    async fn run(&self, stage: &mut Stage) -> Result<(), Stop> {
        // A rival that first works after the restart could repair the service for A.
        stage.free_lock().await;
        let rivals = stage.rivals().to_vec();
        for rival in rivals {
            stage.take(rival).await?;
            stage.let_go(rival, &stage.name.clone()).await;
        }
        stage.take(A).await?;
        let facts = &stage.lock.facts;
        stage.waived = (!facts.durable || facts.asynchronous).then_some((FORGOTTEN, NOTE));
        // A history shows the end of a self-renewed lease only once its first term is over.
        if facts.self_renewing {
            stage.sleep(stage.lock.lease).await;
        }
        // A holder without a lease learns of its loss only at its next request.
        let cut = (!stage.lock.facts.lease)
            .then(|| stage.proxy_fault("reset"))
            .transpose()?;
        let cluster = stage.cluster.clone();
        let (host, nodes) = (&cluster.host, 0..cluster.own_nodes);
        let targets = nodes
            .clone()
            .map(|node| ProcId::Node(node as u32))
            .collect();
        let mut fault = stage.start_fault_on("restart".into(), FaultKind::Kill, targets);
        let killed = try_join_all(nodes.clone().map(|node| host.kill_node(node))).await;
        let confirmed = stage.confirm(&mut fault, killed.is_ok());
        let started = try_join_all(nodes.map(|node| host.restart_node(node, DataFate::Kept))).await;
        if let Err(e) = started {
            stage
                .history
                .fail(format!("the servers did not restart: {e}"));
        }
        confirmed?;
        // A new client would be no proof of readiness: it could repair the service for the old
        // ones, for example by loading their scripts.
        if let Some(system) = &cluster.service {
            let ready = system.join(host, RECOVERY).await;
            ready.map_err(|e| Stop::NotReached(e.to_string()))?;
        }
        for fault in [fault].into_iter().chain(cut) {
            stage.heal(fault, |_| {});
        }
        stage.contend(&[B]);
        stage.until(stage.leases(0.3), Stage::rival_holds).await;
        Ok(())
    }
}
