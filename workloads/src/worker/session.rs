//! Dispatches the controller's requests in the built-in worker. It creates the clients on `init`,
//! responds to pings, and starts a task for each lock or store operation.

use std::sync::Arc;
use std::time::Duration;

use raftlock_client::Streams;

use super::behaviour::Behaviour;
use super::lines::Out;
use super::ops;
use super::state::{Client, State, signals};
use crate::locks::client::{ConfError, LockContext};
use crate::locks::{self, seeded};
use crate::protocol::{
    Answer, BEFORE_STORE_WRITE, Hello, Init, Op, Promises, Reply, UNATTENDED, VERSION,
};
use crate::stores;
use crate::stores::store::StoreContext;
use crate::wire::pipeline::Pipeline;

/// The maximum number of clients in one worker.
const MAX_CLIENTS: u32 = 1024;

struct Running {
    state: Arc<State>,
    clients: Vec<Arc<Client>>,
}

/// The state of a worker from its first line to its last.
pub(crate) struct Session {
    forced_system: Option<String>,
    out: Out,
    running: Option<Running>,
}

impl Session {
    pub(crate) fn new(forced_system: Option<String>, out: Out) -> Self {
        Session {
            forced_system,
            out,
            running: None,
        }
    }

    pub(crate) fn go(&self, id: u64) {
        if let Some(r) = &self.running {
            r.state.points.go(id);
        }
    }

    /// Handles one request. If it needs the service or the store, a task sends the response later.
    pub(crate) fn handle(&mut self, id: u64, op: Op) {
        if let Op::Init(init) = op {
            let answer = self
                .init(&init)
                .unwrap_or_else(|e| Answer::Fail(e.0.into()));
            self.out.reply(&Reply { id, answer });
            return;
        }
        let Some(r) = &self.running else {
            let answer = Answer::Fail("not initialised: send init first".into());
            self.out.reply(&Reply { id, answer });
            return;
        };
        r.state.note_read(id);
        if op == Op::Ping {
            r.state.reply(id, Answer::Claims(r.state.claims()));
            return;
        }
        if op == Op::Close {
            tokio::spawn(ops::close(r.state.clone(), r.clients.clone(), id));
            return;
        }
        let client = ops::client_of(&op);
        match r.clients.get(client as usize) {
            Some(c) => {
                tokio::spawn(ops::run(r.state.clone(), c.clone(), client, id, op));
            }
            None => {
                let why = format!("no client {client}: init asked for {}", r.clients.len());
                r.state.reply(id, Answer::Fail(why.into()));
            }
        }
    }

    fn init(&mut self, init: &Init) -> Result<Answer, ConfError> {
        if init.protocol != VERSION {
            return Err(ConfError(format!(
                "protocol {} asked for; this worker speaks {VERSION}",
                init.protocol
            )));
        }
        if init.clients > MAX_CLIENTS {
            return Err(ConfError(format!(
                "{} clients were requested; this worker supports at most {MAX_CLIENTS}",
                init.clients
            )));
        }
        let name = self.forced_system.as_deref().unwrap_or(&init.system.name);
        let kind = locks::find(name)?;
        let store = stores::find(&init.store.kind)?;
        let mistake = seeded::asked(name, &init.system.params)?;
        let behaviour = Behaviour::from(&init.system.params, mistake)?;
        let ttl = init.ttl_ms.map(Duration::from_millis);
        let state = Arc::new(State::new(self.out.clone(), behaviour, ttl));
        let (streams, pipeline) = (Streams::default(), Arc::<Pipeline>::default());
        let clients = (0..init.clients)
            .map(|client| {
                let timeout = Duration::from_millis(init.timeout_ms);
                Ok(Arc::new(Client {
                    lock: locks::open(
                        name,
                        LockContext {
                            system: init.system.clone(),
                            worker: init.worker,
                            client,
                            seed: init.seed,
                            timeout,
                            signals: signals(&state),
                            streams: streams.clone(),
                            mistake: None,
                        },
                    )?,
                    store: (store.new)(StoreContext {
                        conf: init.store.clone(),
                        worker: init.worker,
                        client,
                        timeout,
                        pipeline: pipeline.clone(),
                    })?,
                }))
            })
            .collect::<Result<_, ConfError>>()?;
        self.running = Some(Running { state, clients });
        Ok(Answer::Hello(Hello {
            store: None,
            protocol: VERSION,
            name: kind.name.into(),
            clients: MAX_CLIENTS,
            points: vec![BEFORE_STORE_WRITE.into(), UNATTENDED.into()],
            deadline: behaviour.deadline_check && behaviour.own_deadline,
            promises: Promises::default(),
        }))
    }
}
