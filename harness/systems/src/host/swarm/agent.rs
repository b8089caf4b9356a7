//! The agent, which manages one Docker engine of a swarm for a remote controller. On request, it
//! starts and stops nodes and workers on that engine, injects faults there, and returns their logs.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::net::Ipv4Addr;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bollard::query_parameters::InspectContainerOptions;
use fencepost_nemesis::env::DataDir;
use fencepost_nemesis::far::{Station, Wire};
use fencepost_nemesis::{Env, Proc, ProcId, Reason};
use futures_util::StreamExt;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use super::call::{self, Brief, Call, SILENCE};
use super::pipes;
use super::task::SCRATCH;
use super::tls::Tls;
use crate::host::docker::{self, DATA, Docker, Inside, docker_error};
use crate::host::{Host, HostError, HostOptions, NodeSpec, Process, Unit, UnitId, data};

/// The most bytes of one log that an agent sends in one response.
const PIECE: u64 = 256 << 10;
const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// Runs the agent of the swarm's engine `index`, until its controller, its swarm task or that
/// engine is gone. It reads the run's certificate from standard input, up to a zero byte.
///
/// # Errors
/// If the agent cannot start.
pub async fn serve(brief: &Brief, base: Ipv4Addr, index: usize) -> Result<(), HostError> {
    let (mut task, mut pem) = (BufReader::new(tokio::io::stdin()), Vec::new());
    task.read_until(0, &mut pem)
        .await
        .map_err(HostError::io("standard input"))?;
    let (engine, name) = (docker::engine().await?, brief.agent());
    let own = engine
        .inspect_container(&name, None::<InspectContainerOptions>)
        .await;
    let mounts = own
        .map_err(|e| docker_error(&name, &e))?
        .mounts
        .unwrap_or_default();
    let volume = mounts
        .into_iter()
        .find(|m| m.destination.as_deref() == Some(SCRATCH));
    let inside = Inside {
        image: brief.image.clone(),
        temp_dir: volume.and_then(|m| m.source).unwrap_or_default().into(),
    };
    let options = HostOptions {
        run_id: brief.run_id.clone(),
        run_dir: SCRATCH.into(),
        ..HostOptions::default()
    };
    let tls = Arc::new(Tls::new(&pem)?);
    let here = Arc::new(Here {
        run_id: brief.run_id.clone(),
        units: Mutex::default(),
    });
    let agent = Arc::new(Agent {
        host: Docker::of_agent(
            engine.clone(),
            options,
            call::site(base),
            brief.name(),
            inside,
        )?,
        station: Station::new(here.clone(), tls.clone()),
        here,
        tls,
        exits: Mutex::default(),
        heard: Notify::new(),
        dismissed: Notify::new(),
    });
    let addr = call::agent_addr(base, index);
    let listener = TcpListener::bind(addr).await.map_err(HostError::io(addr))?;
    let accept = async {
        while let Ok((tcp, _)) = listener.accept().await {
            tokio::spawn(agent.clone().converse(tcp));
        }
    };
    let silence = async { while timeout(2 * SILENCE, agent.heard.notified()).await.is_ok() {} };
    // Waiting for our own container returns only if the engine goes away.
    let mut engine_gone = Box::pin(engine.wait_container(&name, None));
    tokio::select! {
        () = agent.dismissed.notified() => {}
        () = accept => eprintln!("the agent is exiting, because it can no longer accept connections"),
        () = silence => eprintln!("the agent has lost contact with its controller"),
        _ = engine_gone.next() => {}
        _ = task.fill_buf() => {}
    }
    Ok(())
}

struct Agent {
    host: Docker,
    station: Station,
    here: Arc<Here>,
    tls: Arc<Tls>,
    /// The exit status of each worker.
    exits: Mutex<BTreeMap<UnitId, watch::Receiver<Option<ExitStatus>>>>,
    heard: Notify,
    dismissed: Notify,
}

impl Agent {
    async fn converse(self: Arc<Self>, tcp: TcpStream) -> Result<(), Reason> {
        let mut wire = self.tls.accept(tcp).await?;
        loop {
            let call = wire.receive().await?;
            match self.take(call, &mut wire).await {
                Ok(None) => {}
                Ok(Some(worker)) => return pipes::carry(wire, worker.stdout, worker.stdin).await,
                Err(r) => return wire.send(&Err::<(), _>(r)).await,
            }
        }
    }

    /// Handles one call. If the call starts a worker, returns it, and the connection then carries
    /// that worker's input and output.
    async fn take(&self, call: Call, wire: &mut Wire) -> Result<Option<Process>, Reason> {
        let (host, mut worker) = (&self.host, None);
        let answer: Value = match call {
            Call::Fault(ask) => return self.station.serve(ask, wire).await.map(|()| None),
            Call::Stay => {
                wire.send(&Ok::<_, Reason>(call::build())).await?;
                let hung_up = wire.receive().await;
                self.dismissed.notify_one();
                hung_up?
            }
            Call::Logs(known) => {
                self.heard.notify_one();
                json!(logs(&host.logs(), &known)?)
            }
            Call::Files(files) => data::write_files(Path::new("/"), &files).map(Value::from)?,
            Call::Room(id) => host.make_room(id).await.map(Value::from)?,
            Call::StartProcess(spec) => {
                host.make_room(spec.id).await?;
                let started = worker.insert(host.start_process(spec).await?);
                self.exits
                    .lock()
                    .insert(started.unit.id(), started.exit.clone());
                self.here.note(started.unit.clone()).into()
            }
            Call::Ended(id, pid) => self.ended(id, pid).await.into(),
            Call::StartNode(n, spec) => self.here.note(host.start_node(n, spec).await?).into(),
            Call::KillNode(n) => host.kill_node(n).await.map(Value::from)?,
            Call::RestartNode(n, fate) => {
                host.restart_node(n, fate).await?;
                self.here.pid(UnitId::Node(n)).unwrap_or(0).into()
            }
            Call::AmendNode(n, spec) => {
                let change = |old: &mut NodeSpec| old.clone_from(&spec);
                host.amend_node(n, &change).await.map(Value::from)?
            }
            Call::NodeExit(n) => host.node_exit(n).await.into(),
            Call::SnapshotNode(n, label) => host.snapshot_node(n, &label).await.map(Value::from)?,
            Call::RunBeside(n, command, within) => {
                json!(host.run_beside(n, &command, within).await?)
            }
            Call::FetchImage(spec) => host.fetch_image(&spec).await.map(Value::from)?,
            Call::Images => json!(host.images().await),
            Call::Stop => host.stop().await.map(Value::from)?,
        };
        wire.send(&Ok::<_, Reason>(answer)).await?;
        Ok(worker)
    }

    async fn ended(&self, id: UnitId, pid: i32) -> Option<i32> {
        let exit = self.exits.lock().get(&id).cloned();
        if let Some(mut exit) = exit {
            return exit
                .wait_for(Option::is_some)
                .await
                .ok()?
                .map(ExitStatus::into_raw);
        }
        while self.here.pid(id) == Some(pid) {
            sleep(LOOK_AGAIN).await;
        }
        None
    }
}

fn logs(dir: &Path, known: &BTreeMap<String, u64>) -> io::Result<BTreeMap<String, String>> {
    let mut all = BTreeMap::new();
    // The directory does not exist until a process has been started.
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let (mut file, mut more) = (File::open(entry.path())?, Vec::new());
        file.seek(SeekFrom::Start(known.get(&name).copied().unwrap_or(0)))?;
        if file.take(PIECE).read_to_end(&mut more)? > 0 {
            all.insert(name, BASE64_STANDARD.encode(more));
        }
    }
    Ok(all)
}

/// Gives faults access to the nodes and workers on this agent's engine.
struct Here {
    run_id: String,
    units: Mutex<BTreeMap<UnitId, Arc<Unit>>>,
}

impl Here {
    /// Records a unit and returns its pid, or 0 if it has already exited.
    fn note(&self, unit: Arc<Unit>) -> i32 {
        let pid = unit.pid().unwrap_or(0);
        self.units.lock().insert(unit.id(), unit);
        pid
    }

    fn pid(&self, id: UnitId) -> Option<i32> {
        self.units.lock().get(&id)?.pid()
    }
}

impl Env for Here {
    fn run_id(&self) -> &str {
        &self.run_id
    }

    fn procs(&self) -> Vec<Proc> {
        self.units
            .lock()
            .values()
            .filter_map(|unit| unit.proc(None))
            .collect()
    }

    /// This is never used, because the controller sends the TTL with each fault.
    fn ttl(&self) -> Duration {
        Duration::ZERO
    }

    fn data_dir(&self) -> Option<&dyn DataDir> {
        Some(self)
    }
}

impl DataDir for Here {
    fn data_dir(&self, id: ProcId) -> Option<PathBuf> {
        matches!(id, ProcId::Node(_)).then(|| DATA.into())
    }
}
