//! Prepares a run before its load begins: creates the run folder, starts the lock service and the
//! store, and builds the event loop. It also stops those processes when the run ends.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::{Duration, Instant};

use fencepost_history::{RunFile, Status};
use fencepost_nemesis::schedule::{Plan, Scheduler};
use fencepost_systems::host::{Host, HostOptions, NetMode, Process, Running};
use fencepost_systems::images::Say;
use fencepost_systems::outputs;
use fencepost_systems::scenario::Scenario;
use fencepost_systems::system::System;
use fencepost_testbed::env::FaultEnv;
use fencepost_testbed::record::{self, Recorder, RunFolder};
use fencepost_testbed::{RunError, Testbed, programs};
use fencepost_workloads::protocol::{self, Init, StoreConf, Tokens};
use fencepost_workloads::stores;
use fencepost_workloads::stores::store::{Home, StoreKind};
use parking_lot::Mutex;

use super::core::{Core, CoreHandle, Holders, Progress, Wiring, clients_of_each};
use super::env::RunWorkers;
use super::launch::Launcher;
use super::machine::ProcessorTime;
use super::options::Options;
use super::promised::Promised;
use super::settings::settings;
use super::store_relay::Relays;
use super::store_watch::WATCHED_WORKER;
use super::{fail_fast, reach, releases};

/// The folder, processes and addresses of one run.
pub(crate) struct Setup {
    pub folder: RunFolder,
    pub file: RunFile,
    scenario: Scenario,
    pub holders: Arc<Holders>,
    pub promised: Arc<Promised>,
    pub store: StoreConf,
    pub store_kind: &'static StoreKind,
    /// The workers' command line, unless they are built in.
    worker: Option<String>,
    system: Box<dyn System>,
    testbed: Option<Testbed>,
    witness: Option<Process>,
    relays: Relays,
    /// The instant from which the history's times count.
    origin: Instant,
    /// The time of the machine's processors while the load was behind its rate.
    pub processor_time: Arc<Mutex<ProcessorTime>>,
}

impl Setup {
    /// Creates the run folder, and starts nothing yet.
    ///
    /// # Errors
    /// If the scenario does not fit the system, or the folder cannot be created.
    pub(crate) async fn open(options: &Options) -> Result<Self, RunError> {
        let s = &options.scenario;
        let system = options.validate()?;
        let promised = match options.worker {
            Some(_) => Promised::of_own_worker(s, system.facts()),
            None => Promised::new(s, system.facts()),
        };
        let store_kind = stores::find(&s.store.kind).map_err(|e| RunError::Wrong(e.to_string()))?;
        let run_id = fencepost_testbed::new_run_id();
        let folder = match &options.out {
            Some(dir) => RunFolder::at(dir)?,
            None => RunFolder::fresh(&PathBuf::from("runs"), &s.name, &run_id)?,
        };
        if let Some(text) = &options.generated {
            outputs::write_new(&folder.file("scenario.toml"), text)
                .map_err(|e| RunError::Wrong(e.to_string()))?;
        }
        let mut file = record::describe(
            s,
            promised.facts().clone(),
            &run_id,
            options.seed,
            options.command.clone(),
        );
        let worker = match &options.worker {
            Some(own) => Some(own.clone()),
            None => {
                let dir = folder.file("worker");
                let brought = system.worker(&dir);
                brought.map_err(RunError::io(dir.display().to_string()))?
            }
        };
        file.foreign_worker = worker.is_some();
        promised.put_into(&mut file);
        record::write(&folder.dir, &file, s)
            .map_err(RunError::io(folder.file("run.json").display().to_string()))?;
        let mut params = s.store.params.clone();
        params.insert("raise_on_read".into(), s.store.raise_on_read.into());
        let store = StoreConf {
            kind: s.store.kind.clone(),
            addr: String::new(),
            fenced: s.store.fenced,
            params,
        };
        Ok(Setup {
            folder,
            file,
            scenario: s.clone(),
            holders: Arc::new(Holders::new(s.load.locks, s.load.long_names as usize)),
            promised: Arc::new(promised),
            store,
            store_kind,
            worker,
            system,
            testbed: None,
            witness: None,
            relays: Relays::default(),
            origin: Instant::now(),
            processor_time: Arc::default(),
        })
    }

    /// Starts the service and the store.
    ///
    /// # Errors
    /// If the host or the service fails.
    pub(crate) async fn start(
        &mut self,
        options: &Options,
        progress: Arc<Progress>,
    ) -> Result<(), RunError> {
        let s = &options.scenario;
        let host_options = HostOptions {
            run_id: self.file.run_id.clone(),
            run_dir: self.folder.dir.clone(),
            image: options.image.clone(),
            running: self.system.running(),
            workers: s.workers as usize,
            placement: s.placement.clone(),
            say: Say::new(move |text| progress.set_note(text.into())),
        };
        let of_core = settings(options, self.promised.clone(), &self.folder.dir);
        self.file.slots = clients_of_each(&of_core);
        let testbed = self
            .testbed
            .insert(Testbed::open(s.host, host_options).await?);
        testbed.start_servers(&*self.system).await?;
        if let Some(service) = &s.store.system {
            testbed.start_store_service(service, s.host).await?;
        }
        fencepost_testbed::disks::persist_first_start(&testbed.nodes)?;
        let (host, service) = (testbed.host.clone(), &mut testbed.service);
        self.file.machines = host.machines().await?;
        // The run cannot monitor remote servers for exits.
        self.file.nodes = Some(match self.system.running() {
            Some(Running::Endpoints(_)) => 0,
            _ => testbed.nodes.len() as u64,
        });
        if testbed.nodes.len() == 1 {
            (service.leader_hint).get_or_insert_with(|| Arc::new(reach::OnlyServer));
        }
        self.file.system.version = service.version.clone();
        let servers =
            fencepost_systems::system::provenance(&*self.system, s.host, options.image.as_deref());
        self.file
            .versions
            .extend(servers.map(|text| ("servers".into(), text)));
        self.fetch_releases(s, host.as_ref()).await?;
        for image in host.images().await {
            let mut made_of = [vec![image.id, image.base], image.packages].concat();
            made_of.retain(|part| !part.is_empty());
            self.file
                .versions
                .insert(format!("image {}", image.name), made_of.join(", "));
        }
        self.start_store(s, host.as_ref()).await?;
        record::write(&self.folder.dir, &self.file, s).map_err(RunError::io("run.json"))
    }

    /// Fetches the images of other releases in advance. Building one can take minutes, which would
    /// delay its fault.
    async fn fetch_releases(&self, s: &Scenario, host: &dyn Host) -> Result<(), RunError> {
        let (wanted, nodes) = (
            releases::wanted(&s.all_plans()),
            self.system.nodes(host.site()),
        );
        let ours = host.owns_nodes().then_some(host.site().kind);
        let unfit = |why| RunError::Unfit(format!("system `{}` {why}", self.file.system.name));
        releases::check_service(&wanted, &self.testbed()?.service).map_err(unfit)?;
        for node in releases::nodes(&wanted, &nodes, ours).map_err(unfit)? {
            host.fetch_image(&node).await?;
        }
        Ok(())
    }

    /// Returns the plans, without the faults that are impossible on the running servers.
    ///
    /// # Errors
    /// If a plan could never take effect.
    pub(crate) fn possible(&self, plans: &[Plan]) -> Result<Vec<Plan>, RunError> {
        reach::engines(plans, self.file.machines.len()).map_err(RunError::Unfit)?;
        let Testbed { service, nodes, .. } = self.testbed()?;
        let (running, workers) = (self.system.running(), self.file.workers);
        reach::possible(plans, service, running.as_ref(), nodes.len(), workers)
            .map_err(|why| RunError::Unfit(format!("system `{}` {why}", self.file.system.name)))
    }

    async fn start_store(&mut self, s: &Scenario, host: &dyn Host) -> Result<(), RunError> {
        let kind = self.store_kind;
        match kind.home {
            Home::Nowhere => Ok(()),
            Home::Witness => {
                let (log, flags) = (self.folder.file("store.jsonl"), self.store_flags(s, host));
                let (process, store) = self.testbed()?.start_store(&log, flags).await?;
                (self.witness, self.store.addr) = (Some(process), store.addr);
                Ok(())
            }
            Home::Server | Home::Cluster => {
                let client = self.system.client(host.site());
                let addrs: Vec<String> = client.endpoints.into_iter().map(|e| e.addr).collect();
                if let Some((name, value)) = client.params.get_key_value("password") {
                    self.store.params.entry(name).or_insert(value.clone());
                }
                self.store.addr = match kind.home {
                    Home::Cluster => addrs.join(","),
                    _ => addrs.first().cloned().unwrap_or_default(),
                };
                Ok(())
            }
        }
    }

    fn store_flags(&self, s: &Scenario, host: &dyn Host) -> Vec<String> {
        let mut args = Vec::new();
        if !s.store.fenced {
            args.push("--unfenced".into());
        }
        if !s.store.raise_on_read {
            args.push("--no-raise-on-read".into());
        }
        if s.store.sequencer {
            let servers = self.system.client(host.site()).endpoints;
            args.extend(servers.iter().map(|e| format!("--sequencer={}", e.addr)));
        }
        args
    }

    fn testbed(&self) -> Result<&Testbed, RunError> {
        (self.testbed.as_ref()).ok_or_else(|| RunError::Setup("the run has no host yet".into()))
    }

    /// Creates the run's history file and its event loop (the core).
    ///
    /// # Errors
    /// If the history cannot be created.
    pub(crate) fn core(
        &mut self,
        options: &Options,
        scheduler: Scheduler,
        progress: Arc<Progress>,
    ) -> Result<Wiring, RunError> {
        self.origin = Instant::now();
        self.file.origin = Some(record::precisely_now());
        let recorder = Recorder::create(&self.folder.dir, self.origin)?;
        let settings = settings(options, self.promised.clone(), &self.folder.dir);
        let path = self.folder.file("schedule.jsonl");
        let schedule =
            std::fs::File::create(&path).map_err(RunError::io(path.display().to_string()))?;
        Core::wire(
            settings,
            recorder,
            scheduler,
            Box::new(schedule),
            self.holders.clone(),
            progress,
        )
        .map_err(RunError::io("creating a socket pair for the event loop"))
    }

    /// Starts the thread that checks events during the run.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub(crate) fn observer(
        &self,
        core: CoreHandle,
    ) -> Result<Sender<fencepost_history::Event>, RunError> {
        fail_fast::observe(self.file.clone(), self.promised.clone(), core).map_err(RunError::io(
            "starting the thread for the `fail_fast` checks",
        ))
    }

    /// What each worker is told about the store. Whether a user's worker has a store of its own is
    /// known only once it runs, so every such worker is prepared for that.
    async fn stores_of_workers(&mut self, core: &CoreHandle) -> Result<Vec<StoreConf>, RunError> {
        let mut stores = vec![self.store.clone(); self.scenario.workers as usize];
        if self.worker.is_none() || self.scenario.why_not_own_store().is_some() {
            return Ok(stores);
        }
        for store in &mut stores {
            store.use_own(Tokens::Granted);
        }

        let testbed = self.testbed()?;
        let ip = match testbed.host.site().net {
            NetMode::Bridge { gateway, .. } => gateway,
            NetMode::Loopback { .. } => Ipv4Addr::LOCALHOST,
            NetMode::Overlay => return Ok(stores),
        };

        // On the lock's servers, a relay would lead around partitions, so only one worker gets one.
        // None does if the servers' certificates would not match its address.
        let has_tls = (0..testbed.nodes.len()).any(|node| self.system.server_info(node).tls);
        let (service, relayed) = match &testbed.store_service {
            Some(service) => (service.client(), stores.len()),
            None if has_tls => return Ok(stores),
            None => (self.system.client(testbed.host.site()), WATCHED_WORKER + 1),
        };
        for (worker, store) in stores.iter_mut().enumerate().take(relayed) {
            let watch = (worker == WATCHED_WORKER).then(|| self.promised.store_watch.clone());
            let opening = (self.relays).open(ip, &service, watch.unwrap_or_default(), core);
            store.set_service(
                &opening
                    .await
                    .map_err(RunError::io("the relay to the store"))?,
            );
        }
        Ok(stores)
    }

    /// Creates the launcher of the workers.
    ///
    /// # Errors
    /// If the workers' program cannot be found.
    pub(crate) async fn launcher(
        &mut self,
        options: &Options,
        core: &CoreHandle,
    ) -> Result<Arc<Launcher>, RunError> {
        let s = &options.scenario;
        let stores = self.stores_of_workers(core).await?;
        let host = &self.testbed()?.host;
        let mut system = self.system.client(host.site());
        let program = programs::worker(self.worker.as_deref())?;
        let program = programs::launched(&program, &mut system, &self.folder.dir)?;
        // A worker may need the lease to make its client, before it can promise that it has one.
        let offered = self.worker.as_ref().map(|_| s.ttl().as_millis() as u64);
        let init = Init {
            protocol: protocol::VERSION,
            worker: 0,
            clients: self.file.slots.iter().copied().max().unwrap_or(s.clients),
            seed: options.seed,
            system,
            store: self.store.clone(),
            ttl_ms: self.file.lease.ttl_ms.or(offered),
            timeout_ms: s.timeout().as_millis() as u64,
        };
        Ok(Arc::new(Launcher::new(host.clone(), program, init, stores)))
    }

    /// Builds the `FaultEnv` through which faults reach the run's servers and workers.
    pub(crate) fn env(
        &self,
        options: &Options,
        workers: Arc<Launcher>,
        core: CoreHandle,
    ) -> Arc<FaultEnv> {
        let testbed = self.testbed();
        let testbed = testbed.expect("invariant: the launcher was made from the same host");
        let mut env = testbed.env(&*self.system, &self.file.run_id, options.scenario.ttl());
        env.workers = Some(Box::new(RunWorkers {
            launcher: workers,
            holders: self.holders.clone(),
            core,
        }));
        Arc::new(env)
    }

    /// A client of the store, for the final reads.
    ///
    /// # Errors
    /// If the store's parameters are invalid.
    pub(crate) fn store_admin(
        &self,
        timeout: Duration,
    ) -> Result<Box<dyn stores::store::StoreAdmin>, RunError> {
        let cx = stores::store::StoreContext {
            conf: self.store.clone(),
            worker: u32::MAX,
            client: 0,
            timeout,
            pipeline: Default::default(),
        };
        (self.store_kind.admin)(cx).map_err(|e| RunError::Wrong(e.to_string()))
    }

    /// Stops everything that was started, and writes the final `run.json`.
    pub(crate) async fn close(&mut self, status: Status) {
        self.witness = None;
        self.relays = Relays::default();
        if let Some(testbed) = self.testbed.take() {
            let stopped = testbed.stop().await;
            // A lost machine may have caused any other failure, so it is reported instead.
            if let Some(lost) = testbed.host.lost() {
                self.file.known_until =
                    Some(lost.heard.saturating_duration_since(self.origin).as_nanos() as i64);
                self.file.failure = Some(lost.what);
            }
            if let Err(e) = stopped {
                let before = self
                    .file
                    .failure
                    .take()
                    .map_or_else(String::new, |why| why + "; ");
                self.file.failure = Some(format!("{before}stopping the run: {e}"));
            }
        }
        self.promised.put_into(&mut self.file);
        self.file.status = status;
        self.file.ended = Some(record::now());
        if let Err(e) = record::write(&self.folder.dir, &self.file, &self.scenario) {
            tracing::warn!("run.json: {e}");
        }
    }
}
