//! Monitors the servers. If one exits and neither a fault nor the run stopped it, the history
//! records its exit status and last output for the `servers-run-on` check. Leader changes are
//! recorded too, as evidence of failovers.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_nemesis::Env;
use fencepost_testbed::env::FaultEnv;

use super::core::{Command, CoreHandle};

const EVERY: Duration = Duration::from_millis(100);

/// The shortest interval between two queries for the leader.
const LEADER: Duration = Duration::from_millis(250);
/// The timeout of a query for the leader. It exceeds the timeout of a system file's commands, so
/// that one paused server does not hide the responses of the others.
const LEADER_QUERY: Duration = Duration::from_secs(10);

/// Polls for the leader, and reports each change. It waits twenty times as long as the fastest
/// query so far, so that slow queries use little time and one timeout does not delay later ones.
pub(crate) async fn leader(env: Arc<FaultEnv>, core: CoreHandle) {
    let Some(hint) = env.leader_hint().filter(|_| env.nodes.len() > 1) else {
        return;
    };
    let (mut reported, mut fastest) = (None, Duration::MAX);
    loop {
        let asked = Instant::now();
        let answer = tokio::time::timeout(LEADER_QUERY, hint.claims()).await;
        let mut claims = answer.unwrap_or_default();
        claims.error = None;
        if reported.as_ref() != Some(&claims) {
            core.tell(Command::Leads(claims.clone()));
            reported = Some(claims);
        }
        fastest = fastest.min(asked.elapsed());
        tokio::time::sleep(LEADER.max(fastest * 20)).await;
    }
}

/// Reports the exits of servers, until the task is aborted. If `may_stop` is set, it also reports
/// that no server is left.
pub(crate) async fn nodes(env: Arc<FaultEnv>, core: CoreHandle, may_stop: bool) {
    let mut told = BTreeSet::new();
    let mut each = tokio::time::interval(EVERY);
    loop {
        each.tick().await;
        if let Some(lost) = env.host.lost() {
            return core.tell(Command::Fail(lost.what));
        }

        env.logs.measure();
        let (dead, noticed) = (env.dead_nodes(), Instant::now());
        told.retain(|n| dead.contains(n));
        for n in dead {
            if !told.insert(n) {
                continue;
            }
            core.tell(Command::NodeEnded(Box::new(env.exit_of(n, noticed).await)));
            // Servers that the run did not start may be restarted by their own supervisor.
            if may_stop && told.len() == env.nodes.len() && env.host.owns_nodes() {
                core.tell(Command::NoServerLeft);
            }
        }
    }
}
