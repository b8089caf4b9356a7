//! Serves the fault requests that `fencepost agent` receives in a multi-machine run. It installs
//! and heals faults on this machine's processes. It also opens sockets in their network namespaces,
//! so that other machines can test the links to them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::agent::{Agent, Dial, Wire};
use super::ask::{Ask, Reply, Said, Share};
use crate::env::{Data, DataDir, Env, Restart, ServerClock};
use crate::net::end::{self, Near};
use crate::net::{NetNs, nft};
use crate::order::Gate;
use crate::process::{Members, Proc, ProcId};
use crate::receipt::Reason;
use crate::registry::build_fault;

/// Serves [`Ask`]s about the processes of this machine.
pub struct Station {
    here: Arc<dyn Env>,
    dial: Arc<dyn Dial>,
    /// The namespaces are kept open, so that a partition can be healed after its process has died.
    namespaces: Mutex<BTreeMap<ProcId, (NetNs, IpAddr)>>,
}

impl Station {
    /// `here` provides this machine's processes and their data. `dial` connects to the other
    /// agents.
    pub fn new(here: Arc<dyn Env>, dial: Arc<dyn Dial>) -> Self {
        Station {
            here,
            dial,
            namespaces: Mutex::default(),
        }
    }

    /// Serves one conversation until it ends.
    ///
    /// # Errors
    /// The caller must send the error as the response. The connection cannot be reused after that.
    pub async fn serve(&self, ask: Ask, wire: &mut Wire) -> Result<(), Reason> {
        match ask {
            Ask::Share(share) => self.share(*share, wire).await,
            Ask::ForeignRules(id) => {
                wire.send(&self.place(id)?.0.enter(nft::foreign_rules).await)
                    .await
            }
            Ask::Apply(id, commands) => {
                wire.send(&self.place(id)?.0.enter(move || nft::apply(&commands)).await)
                    .await
            }
            Ask::DeleteTable(id, table) => {
                wire.send(
                    &self
                        .place(id)?
                        .0
                        .enter(move || nft::delete_table(&table))
                        .await,
                )
                .await
            }
            Ask::End(id) => Near::open(self.place(id)?).await?.lend(wire).await,
            Ask::Accept(id) => {
                Near::open(self.place(id)?)
                    .await?
                    .lend_connection(wire)
                    .await
            }
            Ask::Connect(id, to) => {
                let fared = end::connect_all(&self.place(id)?.0, &to).await;
                wire.send(&Ok::<_, Reason>(fared)).await
            }
        }
    }

    fn running(&self, id: ProcId) -> Result<Proc, Reason> {
        let found = self.here.procs().into_iter().find(|p| p.id == id);
        found.ok_or_else(|| Reason(format!("{id} does not run")))
    }

    fn place(&self, id: ProcId) -> Result<(NetNs, IpAddr), Reason> {
        let mut known = self.namespaces.lock();
        if let Some(place) = known.get(&id) {
            return Ok(place.clone());
        }
        let place = end::place_of(&self.running(id)?)?;
        known.insert(id, place.clone());
        Ok(place)
    }

    async fn share(&self, mut share: Share, wire: &mut Wire) -> Result<(), Reason> {
        let (gate, ready) = Gate::new();
        share.order.gate = gate;
        let (controller, questions) = mpsc::unbounded_channel();
        let env = ShareEnv {
            station: self,
            share: &share,
            controller,
        };
        let fault = build_fault(&share.order.fault, &share.order.params)?;
        let targets: Vec<Proc> = share
            .targets
            .iter()
            .map(|id| self.running(*id))
            .collect::<Result<_, _>>()?;
        fault.available(&env, &share.order, &targets)?;
        wire.send(&Ok::<_, Reason>(())).await?;

        let mut talk = Talk {
            wire,
            ready,
            questions,
        };
        let done = talk
            .when_told(fault.install(&env, &share.order, &targets))
            .await?;
        let said = Said::Done {
            receipt: done.receipt,
            holds: done.handle.is_some(),
            age: done.since.map(|since| since.elapsed()),
        };
        talk.wire.send(&said).await?;
        let Some(mut handle) = done.handle else {
            return Ok(());
        };
        let receipt = talk.when_told(handle.heal(&env)).await?;
        talk.wire
            .send(&Said::Done {
                receipt,
                holds: false,
                age: None,
            })
            .await
    }
}

type Question = (Said, oneshot::Sender<Reply>);

struct Talk<'a> {
    wire: &'a mut Wire,
    ready: mpsc::UnboundedReceiver<oneshot::Sender<()>>,
    questions: mpsc::UnboundedReceiver<Question>,
}

impl Talk<'_> {
    /// Starts `work` when the controller says so, and forwards its requests to the controller.
    async fn when_told<T>(
        &mut self,
        mut work: impl Future<Output = T> + Unpin,
    ) -> Result<T, Reason> {
        self.wire.receive::<Reply>().await?.map_err(Reason)?;
        loop {
            // Failed sends are ignored, because `work` may no longer be waiting for the reply.
            tokio::select! {
                done = &mut work => return Ok(done),
                Some(go) = self.ready.recv() => {
                    self.ask(Said::Ready).await?.map_err(Reason)?;
                    let _ = go.send(());
                }
                Some((said, reply)) = self.questions.recv() => {
                    let _ = reply.send(self.ask(said).await?);
                }
            }
        }
    }

    async fn ask(&mut self, said: Said) -> Result<Reply, Reason> {
        self.wire.send(&said).await?;
        self.wire.receive().await
    }
}

/// The `Env` in which an agent runs its share of a fault.
struct ShareEnv<'a> {
    station: &'a Station,
    share: &'a Share,
    controller: mpsc::UnboundedSender<Question>,
}

impl ShareEnv<'_> {
    async fn ask(&self, said: Said) -> Reply {
        let (reply, replied) = oneshot::channel();
        let _ = self.controller.send((said, reply));
        replied
            .await
            .map_err(|_| "the connection to the controller was lost")?
    }
}

impl Env for ShareEnv<'_> {
    fn run_id(&self) -> &str {
        self.station.here.run_id()
    }

    fn procs(&self) -> Vec<Proc> {
        let here = self.station.here.procs();
        let all = self.share.procs.iter().cloned();
        all.filter_map(|(id, addr, engine)| match engine {
            None => here.iter().find(|p| p.id == id).cloned(),
            Some(engine) => Some(Proc {
                id,
                root: 0,
                members: Members::Far(Agent::new(engine, self.station.dial.clone())),
                netns: None,
                addr,
                port: None,
            }),
        })
        .collect()
    }

    fn ttl(&self) -> Duration {
        self.share.ttl
    }

    fn restart(&self) -> Option<&dyn Restart> {
        Some(self)
    }

    fn server_clock(&self) -> Option<&dyn ServerClock> {
        Some(self)
    }

    fn data_dir(&self) -> Option<&dyn DataDir> {
        self.station.here.data_dir()
    }
}

#[async_trait]
impl Restart for ShareEnv<'_> {
    /// Does nothing, because the controller already expects the exit from `Fault::kills`.
    fn expect_exit(&self, _id: ProcId) {}

    async fn snapshot(&self, _id: ProcId) -> Result<(), String> {
        Err("only the controller can take snapshots".into())
    }

    async fn start(&self, id: ProcId, data: Data) -> Result<Proc, String> {
        self.ask(Said::Start(id, data)).await?;
        self.station.running(id).map_err(|r| r.0)
    }
}

#[async_trait]
impl ServerClock for ShareEnv<'_> {
    async fn server_time(&self, id: ProcId) -> Result<Duration, String> {
        self.ask(Said::ServerTime(id)).await
    }
}
