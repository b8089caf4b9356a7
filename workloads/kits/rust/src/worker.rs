//! The worker's main loop, `run`. It reads the controller's requests from standard input, and
//! passes each operation to the thread of the client that must perform it.

use std::any::TypeId;
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::os::fd::AsFd;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, Weak};
use std::task::Waker;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::client::{Client, POINT, Shared, Target, millis, text};
use crate::grants::{Grants, Loss, State, locked};
use crate::lock::{Call, Lock, NoEffect, NoLock, Result, Setup, no_effect};
use crate::reference_store::ReferenceStore;
use crate::store::{OwnStore, Store, StoreSpec};
use crate::thread::spawn;

/// How long a ping waits for `is_held`, and `close` for the releases.
const PROBING: Duration = Duration::from_millis(100);
const CLOSING: Duration = Duration::from_secs(5);

unsafe extern "C" {
    safe fn dup2(from: i32, to: i32) -> i32;
}

enum Job {
    Request(Value, Arc<Call>),
    /// The client drops the sender when it has released its locks.
    Close(Sender<()>),
}

struct Worker {
    grants: Arc<Grants>,
    /// The request `init`.
    init: Value,
    /// The jobs of each client that has been made, and its line `go`.
    clients: HashMap<usize, (Sender<Job>, Sender<()>)>,
    /// The open requests by id, each with its client.
    calls: HashMap<u64, (Weak<Call>, usize)>,
    is_cancellable: bool,
    store: Option<StoreSpec>,
}

/// Runs the worker: calls `open` to create each client, serves Fencepost's requests until they end,
/// and exits the process. Whatever the program prints goes to the worker's log.
pub fn run<L: Lock>(open: impl Fn(Setup) -> Result<L>) -> ! {
    run_worker(open, None)
}

/// Runs a worker that has only a [`Store`], as [`run`] does for a lock. Fencepost chooses the
/// tokens. `open` creates each client's store, when that client first needs it.
pub fn run_store<S: Store>(open: impl Fn(Setup) -> Result<S> + Send + 'static) -> ! {
    run_with_store(|_| Ok(NoLock), open)
}

/// Runs a worker that has both a [`Lock`] and a [`Store`]. The store receives the lock's grants.
pub fn run_with_store<L: Lock, S: Store>(
    open_lock: impl Fn(Setup) -> Result<L>,
    open_store: impl Fn(Setup) -> Result<S> + Send + 'static,
) -> ! {
    run_worker(open_lock, Some(StoreSpec::new(open_store)))
}

pub(crate) fn run_worker<L: Lock>(
    open: impl Fn(Setup) -> Result<L>,
    store: Option<StoreSpec>,
) -> ! {
    let served = serve(&open, store).inspect_err(|e| eprintln!("{e}"));
    // Without `close`, nothing is released, as in a crash.
    std::process::exit(if served.is_ok() { 0 } else { 3 })
}

fn serve<L: Lock>(open: &impl Fn(Setup) -> Result<L>, store: Option<StoreSpec>) -> Result<()> {
    let out = std::io::stdout().as_fd().try_clone_to_owned()?.into();
    dup2(2, 1);
    let state = Mutex::new(State {
        out,
        last_read: 0,
        live: HashMap::new(),
        last_owners: HashMap::new(),
    });
    let nonce = RandomState::new().hash_one(0);
    let mut worker = Worker {
        grants: Arc::new(Grants { nonce, state }),
        init: Value::Null,
        clients: HashMap::new(),
        calls: HashMap::new(),
        is_cancellable: false,
        store,
    };
    for line in std::io::stdin().lines() {
        let request: Value = serde_json::from_str(&line?)?;
        let Some(id) = request["id"].as_u64() else {
            worker.signal(&request);
            continue;
        };
        worker.grants.state().last_read = id;
        match &*text(&request["op"]) {
            "init" => respond(&worker.grants.clone(), id, worker.init(&request, open)),
            "ping" => ping(&worker.grants, id),
            "close" => worker.close(id),
            _ => worker.submit(id, request, open),
        }
    }
    Ok(())
}

fn respond(grants: &Grants, id: u64, result: Result<Value>) {
    grants.state().write(&match result {
        Ok(value) => json!({"id": id, "type": "ok", "value": value}),
        Err(e) if e.is::<NoEffect>() => json!({"id": id, "type": "fail", "error": e.to_string()}),
        Err(e) => json!({"id": id, "type": "info", "error": e.to_string()}),
    });
}

/// A self-renewing grant is claimed only after a call of `is_held` that began after the ping was
/// read. With a cached result, a worker that was paused would claim a lock that it knows is lost.
fn ping(grants: &Arc<Grants>, id: u64) {
    let (probing, probed) = channel::<()>();
    let mut is_waiting = false;
    // A probe that is still running has a second reference, and is not called again.
    for grant in grants.state().live.values() {
        if let Some(probe) = grant
            .probe
            .as_ref()
            .filter(|probe| Arc::strong_count(probe) == 1)
        {
            let (grants, hold, probe, probing) =
                (grants.clone(), grant.hold, probe.clone(), probing.clone());
            spawn(move || (grants.check(hold, &probe), drop(probe), drop(probing)));
            is_waiting = true;
        }
    }
    let grants = grants.clone();
    let claim = move || {
        let mut state = grants.state();
        let live = state
            .live
            .values()
            .filter(|g| g.probe.is_none() || g.confirmed >= id);
        let claims: Vec<Value> = live.map(|grant| grant.claim.clone()).collect();
        state.write(&json!({"id": id, "type": "ok", "value": {"claims": claims}}));
    };
    match is_waiting {
        true => spawn(move || (probed.recv_timeout(PROBING), claim())),
        false => claim(),
    }
}

fn work<L: Lock>(mut client: Client<L>, jobs: Receiver<Job>) {
    for job in jobs {
        match job {
            Job::Close(_closing) => client.close(),
            Job::Request(request, call) => {
                let performed =
                    catch_unwind(AssertUnwindSafe(|| client.perform(&request, call.clone())));
                if let Some(result) = performed
                    .unwrap_or(Err("the lock panicked".into()))
                    .transpose()
                {
                    respond(&call.grants, call.id, result);
                }
            }
        }
    }
}

/// The addresses of the servers of a lock or a store.
fn endpoints_of(service: &Value) -> Vec<String> {
    let endpoints = service["endpoints"].as_array().into_iter().flatten();
    endpoints.map(|endpoint| text(&endpoint["addr"])).collect()
}

impl Worker {
    fn init<L: Lock>(
        &mut self,
        request: &Value,
        open: impl Fn(Setup) -> Result<L>,
    ) -> Result<Value> {
        let store = text(&request["store"]["kind"]);
        if request["protocol"] != 1 || !["witness", "none"].contains(&&*store) {
            return no_effect(
                "this worker speaks protocol 1, and writes to the store witness or none",
            );
        }
        self.init = request.clone();
        let promises = self.open(0, &open).map_err(|e| NoEffect(e.to_string()))?;
        // Many clients are seldom all used, so each is made for its first acquire.
        if request["clients"] == 2 {
            self.open(1, &open).map_err(|e| NoEffect(e.to_string()))?;
        }
        self.is_cancellable = promises["cancellable"] == true;
        let name = std::any::type_name::<L>()
            .rsplit("::")
            .next()
            .map(|name| name.trim_end_matches('>'));
        let deadline =
            request["system"]["params"]["deadline_check"] != false && !self.has_chosen_tokens();
        let mut hello = json!({"protocol": 1, "name": name, "clients": 256, "points": [POINT, "unattended"], "deadline": deadline, "promises": promises});

        if let Some(store) = &self.store {
            let without_lock = TypeId::of::<L>() == TypeId::of::<NoLock>();
            hello["store"] = store.declaration.clone();
            hello["store"]["without_lock"] = without_lock.into();
            if without_lock {
                hello["name"] = store.name.into();
            }
        }
        Ok(hello)
    }

    fn has_chosen_tokens(&self) -> bool {
        self.store.is_some() && self.init["store"]["params"]["own"] == "chosen"
    }

    /// Makes a client, and returns its promises.
    fn open<L: Lock>(&mut self, number: usize, open: impl Fn(Setup) -> Result<L>) -> Result<Value> {
        if self.has_chosen_tokens() {
            self.start_client(number, |_| Ok(NoLock))
        } else {
            self.start_client(number, open)
        }
    }

    fn start_client<L: Lock>(
        &mut self,
        number: usize,
        open: impl Fn(Setup) -> Result<L>,
    ) -> Result<Value> {
        let (grants, params) = (self.grants.clone(), self.init["system"]["params"].clone());
        let store_options = &self.init["store"]["params"];
        let store_service = store_options.get("service").unwrap_or(&self.init["system"]);
        let timeout = millis(&self.init["timeout_ms"]).unwrap_or_default();
        let loss = Loss {
            grants: grants.clone(),
            client: number,
            hold: None,
            reason: Arc::default(),
        };
        let setup = Setup {
            endpoints: endpoints_of(&self.init["system"]),
            params: params.clone(),
            store_endpoints: endpoints_of(store_service),
            store_params: store_service["params"].clone(),
            ttl: millis(&self.init["ttl_ms"]),
            timeout,
            loss: loss.clone(),
        };

        let lock = open(setup.clone())?;
        let promises = lock.promises();
        let shared = Arc::new(Shared {
            lock,
            grants,
            params,
            is_self_renewing: promises["self_renewing"] == true,
            is_reentrant: promises["reentrant"] == true,
            waits: promises["waits"] == true || promises["self_renewing"] == true,
        });
        let store = match &self.store {
            Some(spec) if store_options["own"].is_string() => {
                Target::Own(Box::new(OwnStore::new(spec.clone(), setup)))
            }
            _ => Target::Reference(ReferenceStore {
                address: text(&self.init["store"]["addr"]),
                timeout,
                connection: None,
            }),
        };

        let ((submit, jobs), (resume, go)) = (channel(), channel());
        let client = Client {
            shared,
            loss,
            store,
            has_chosen_tokens: self.has_chosen_tokens(),
            held: HashMap::new(),
            go,
        };
        spawn(move || work(client, jobs));
        self.clients.insert(number, (submit, resume));
        Ok(promises)
    }

    fn submit<L: Lock>(&mut self, id: u64, request: Value, open: impl Fn(Setup) -> Result<L>) {
        let clients = self.init["clients"].as_u64().unwrap_or(0);
        let Some(client) = request["client"].as_u64().filter(|n| *n < clients) else {
            return respond(&self.grants, id, no_effect("there is no such client"));
        };
        let client = client as usize;
        if !self.clients.contains_key(&client)
            && let Err(e) = self.open(client, open)
        {
            let advice = "if each client opens connections, share one pool with `Setup::once`";
            let why = format!("the worker cannot create client {client} ({advice}): {e}");
            return respond(&self.grants, id, no_effect(&why));
        }
        let call = Arc::new(Call {
            id,
            grants: self.grants.clone(),
            stamp: Mutex::new((Instant::now(), id)),
            is_cancelled: false.into(),
            waker: Mutex::default(),
        });
        self.calls.retain(|_, (call, _)| call.strong_count() > 0);
        self.calls.insert(id, (Arc::downgrade(&call), client));
        let _ = self.clients[&client].0.send(Job::Request(request, call));
    }

    /// Handles the lines `go` and `cancel`.
    fn signal(&self, line: &Value) {
        let open = |field: &str| self.calls.get(&line[field].as_u64()?);
        if let Some((_, client)) = open("go") {
            let _ = self.clients[client].1.send(());
        }
        if let Some(call) = open("cancel").and_then(|(call, _)| call.upgrade()) {
            call.is_cancelled
                .store(self.is_cancellable, Ordering::SeqCst);
            locked(&call.waker).iter().for_each(Waker::wake_by_ref);
        }
    }

    fn close(&self, id: u64) {
        let ((closing, closed), grants) = (channel(), self.grants.clone());
        for (jobs, _) in self.clients.values() {
            let _ = jobs.send(Job::Close(closing.clone()));
        }
        spawn(move || {
            (
                closed.recv_timeout(CLOSING),
                respond(&grants, id, Ok(Value::Null)),
            )
        });
    }
}
