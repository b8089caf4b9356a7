//! The controller's connection to the agent on one machine of a swarm. It sends requests, tracks
//! the processes there, and fetches their logs with a heartbeat that also detects a lost agent.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use fencepost_nemesis::Reason;
use fencepost_nemesis::far::{Agent, Wire};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::call::{Call, SILENCE};
use crate::host::{HostError, Unit, log_pipe};

const HEARTBEAT: Duration = Duration::from_millis(250);

pub(crate) struct Peer {
    pub agent: Agent,
    /// The connection that keeps the agent alive. The agent exits when it is closed.
    stay: Mutex<Option<Wire>>,
    logs: PathBuf,
    /// The number of bytes fetched so far from each log.
    fetched: tokio::sync::Mutex<BTreeMap<String, u64>>,
    /// The local copies stay open, because a fetched piece may end in the middle of a secret.
    copies: Mutex<BTreeMap<PathBuf, File>>,
    /// When the last acknowledged heartbeat was sent.
    heard: Mutex<Instant>,
    lost: OnceLock<Reason>,
}

impl Peer {
    pub(crate) fn new(agent: Agent, stay: Wire, logs: PathBuf) -> Arc<Self> {
        let peer = Arc::new(Self {
            agent,
            stay: Mutex::new(Some(stay)),
            logs,
            fetched: tokio::sync::Mutex::default(),
            copies: Mutex::default(),
            heard: Mutex::new(Instant::now()),
            lost: OnceLock::new(),
        });
        let weak = Arc::downgrade(&peer);
        tokio::spawn(async move {
            while let Some(peer) = weak.upgrade() {
                if !peer.beat().await {
                    sleep(HEARTBEAT).await;
                }
            }
        });
        peer
    }

    pub(crate) async fn call<T: DeserializeOwned>(&self, call: Call) -> Result<T, HostError> {
        match self.agent.call(&call).await {
            Ok(answer) => Ok(answer),
            Err(why) => Err(self.failed(why).await),
        }
    }

    /// Converts a failed call into an error. It is the agent's own error, unless a heartbeat shows
    /// that the agent is lost.
    pub(crate) async fn failed(&self, why: Reason) -> HostError {
        self.beat().await;
        match self.lost() {
            None => HostError::Agent(why),
            Some((_, why)) => HostError::Unavailable {
                what: "an agent was lost".into(),
                reason: why.to_string(),
                hint: "check with `docker node ls` that its engine is up, then retry (see `fencepost explain many-machines`)".into(),
            },
        }
    }

    /// If the agent is lost, returns when it was last known to be alive, and the reason.
    pub(crate) fn lost(&self) -> Option<(Instant, &Reason)> {
        Some((*self.heard.lock(), self.lost.get()?))
    }

    fn lose(&self, why: Reason) {
        if self.stay.lock().take().is_some() {
            self.lost.get_or_init(|| why);
        }
        self.agent.give_up();
    }

    /// Sends a heartbeat, which fetches new log output, and marks the agent as lost if that fails.
    /// Returns whether there was new output.
    async fn beat(&self) -> bool {
        let mut fetched = self.fetched.lock().await;
        let (sent, call) = (Instant::now(), Call::Logs(fetched.clone()));
        let silent = |_| Err(Reason(format!("{:?}: silent for {SILENCE:?}", self.agent)));
        let answer = timeout(SILENCE, self.agent.call(&call)).await;
        let more: BTreeMap<String, String> = match answer.unwrap_or_else(silent) {
            Ok(more) => more,
            Err(why) => {
                self.lose(why);
                return false;
            }
        };
        *self.heard.lock() = sent;
        for (name, text) in &more {
            let bytes = BASE64_STANDARD.decode(text).unwrap_or_default();
            *fetched.entry(name.clone()).or_default() += bytes.len() as u64;
            let path = self
                .logs
                .join(Path::new(name).file_name().unwrap_or_default());
            if let Err(e) = self.append(&path, &bytes) {
                tracing::warn!("{}: {e}", path.display());
            }
        }
        !more.is_empty()
    }

    fn append(&self, log: &Path, bytes: &[u8]) -> io::Result<()> {
        match self.copies.lock().entry(log.into()) {
            Entry::Occupied(copy) => copy.into_mut().write_all(bytes),
            Entry::Vacant(place) => place.insert(log_pipe::open(log)?).write_all(bytes),
        }
    }

    /// Sets the unit's pid, and clears it when the agent reports the exit. No exit is reported for
    /// the units of a lost agent.
    pub(crate) fn watch(
        self: &Arc<Self>,
        unit: &Arc<Unit>,
        pid: i32,
    ) -> watch::Receiver<Option<ExitStatus>> {
        unit.runs_far(pid);
        let (peer, unit, (tell, exit)) = (self.clone(), unit.clone(), watch::channel(None));
        tokio::spawn(async move {
            let call = Call::Ended(unit.id(), pid);
            let status: Option<i32> = match peer.agent.call(&call).await {
                Ok(status) => status,
                // Give up on the agent, because this process's exit would go unnoticed.
                Err(why) => return peer.lose(why),
            };
            // Fetch the logs first, because whoever sees the exit will read their last lines.
            peer.beat().await;
            if peer.lost().is_none() {
                unit.ended_far(pid);
                tell.send_replace(status.map(ExitStatus::from_raw));
            }
        });
        exit
    }

    /// Stops the agent's processes, fetches the remaining logs, and lets the agent exit.
    pub(crate) async fn dismiss(&self) -> Result<(), HostError> {
        let stopped = self.call(Call::Stop).await;
        while self.beat().await && stopped.is_ok() {}
        *self.stay.lock() = None;
        self.copies.lock().clear();
        stopped
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_nemesis::far::{Dial, Engine, Stream};

    use super::*;

    /// An agent that reads one line, and hangs up.
    struct HangsUp;

    #[async_trait::async_trait]
    impl Dial for HangsUp {
        async fn dial(&self, _: std::net::SocketAddr) -> std::io::Result<Box<dyn Stream>> {
            let (ours, theirs) = tokio::io::duplex(1024);
            tokio::spawn(async { Wire::new(Box::new(theirs)).receive::<Call>().await.is_ok() });
            Ok(Box::new(ours))
        }
    }

    #[tokio::test]
    async fn the_loss_of_an_agent_says_what_to_do() {
        let addr = ([127, 0, 0, 1], 1).into();
        let agent = Agent::new(Engine { index: 1, addr }, Arc::new(HangsUp));
        let stay = Wire::new(HangsUp.dial(addr).await.unwrap());
        let peer = Peer::new(agent, stay, PathBuf::new());
        let said = peer.call::<()>(Call::Images).await.unwrap_err().to_string();
        let advice =
            "an agent was lost: engine:1: the connection was closed; check with `docker node ls`";
        assert!(said.starts_with(advice), "{said}");
    }
}
