//! Helpers for this crate's tests: child processes to inject faults into, and a fake `Env`.
#![allow(clippy::unwrap_used)]

pub(crate) mod disk;
pub(crate) mod net;

use std::collections::BTreeMap;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;

use crate::env::{
    Admin, Data, Deed, Elsewhere, Env, Format, LeaderHint, Member, Membership, Releases, Restart,
    ServerVersion,
};
use crate::order::Order;
use crate::process::{Members, Proc, ProcId};
use crate::receipt::Reason;
use crate::release::Release;
use crate::vdso::readback;

/// A child in its own process group. Dropping it kills the whole group.
pub(crate) struct Started {
    pub child: Child,
}

impl Started {
    pub(crate) fn new(command: &mut Command) -> Self {
        let child = command
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        Started { child }
    }

    pub(crate) fn shell(script: &str) -> Self {
        Self::new(Command::new("sh").args(["-c", script]))
    }

    pub(crate) fn pid(&self) -> i32 {
        self.child.id().cast_signed()
    }

    /// Waits until the child's clocks can be read, which may fail until it has called exec.
    pub(crate) fn clocks(&self) -> Result<(), Reason> {
        let read = || readback::clocks(self.pid()).map(drop);
        for _ in 0..40 {
            if read().is_ok() {
                return Ok(());
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        read()
    }

    pub(crate) fn proc(&self, id: ProcId) -> Proc {
        let root = self.pid();
        Proc {
            id,
            root,
            members: Members::Tree,
            netns: None,
            addr: None,
            port: None,
        }
    }
}

impl Drop for Started {
    fn drop(&mut self) {
        let _ = nix::sys::signal::kill(
            nix::unistd::Pid::from_raw(-self.pid()),
            nix::sys::signal::Signal::SIGKILL,
        );
        let _ = self.child.wait();
    }
}

/// An environment over processes that a test started.
#[derive(Default)]
pub(crate) struct TestEnv {
    pub procs: Mutex<BTreeMap<ProcId, Proc>>,
    pub leader: Option<ProcId>,
    pub holder: Option<ProcId>,
    /// If true, a restart starts a new `sleep`.
    pub restarts: bool,
    /// If true, snapshots succeed.
    pub copies: bool,
    /// The actions that are possible on the servers, if they are external.
    pub elsewhere: Option<Vec<Deed>>,
    /// The last action on an external server.
    pub done: Mutex<Option<Deed>>,
    pub started: Mutex<Vec<(ProcId, Data, Started)>>,
    pub membership: Option<Box<dyn Membership>>,
    /// If true, nodes report the release that was chosen for them.
    pub changes_release: bool,
    /// The releases of the nodes that no longer run 1.9.
    pub chosen: Mutex<BTreeMap<ProcId, String>>,
}

impl TestEnv {
    pub(crate) fn of(procs: impl IntoIterator<Item = Proc>) -> Self {
        let procs = procs.into_iter().map(|p| (p.id, p)).collect();
        TestEnv {
            procs: Mutex::new(procs),
            ..TestEnv::default()
        }
    }

    /// Creates an environment with `count` restartable nodes, which run until the returned children
    /// are dropped.
    pub(crate) fn with_nodes(count: u32) -> (Vec<Started>, Self) {
        let running: Vec<_> = (0..count).map(|_| Started::shell("sleep 600")).collect();
        let mut env = Self::of((0..).zip(&running).map(|(n, s)| s.proc(ProcId::Node(n))));
        env.restarts = true;
        (running, env)
    }

    /// Creates an environment with two nodes of the [`Unmoved`] service.
    pub(crate) fn unmoved() -> (Vec<Started>, Self) {
        let (running, mut env) = Self::with_nodes(2);
        env.membership = Some(Box::new(Unmoved));
        (running, env)
    }

    /// The data that each restart so far has used.
    pub(crate) fn started_with(&self) -> Vec<Data> {
        let started = self.started.lock().unwrap();
        started.iter().map(|(_, data, _)| data.clone()).collect()
    }

    pub(crate) fn shared(self) -> Arc<Self> {
        Arc::new(self)
    }
}

/// A service that accepts every request and changes nothing.
struct Unmoved;

#[async_trait]
impl Admin for Unmoved {
    async fn add(&self, _: ProcId, _: &[ProcId]) -> Result<(), String> {
        Ok(())
    }

    async fn buckets(&self, _: ProcId) -> Result<Vec<u64>, String> {
        Ok(vec![2, 2])
    }

    async fn spread(&self, _: ProcId, _: &[usize]) -> Result<(), String> {
        Ok(())
    }

    async fn format(&self, _: ProcId) -> Result<Format, String> {
        Ok(Format {
            in_force: 1,
            newest: 2,
        })
    }

    async fn choose_format(&self, _: ProcId, _: u32) -> Result<(), String> {
        Ok(())
    }

    async fn raise_format(&self, _: ProcId) -> Result<(), String> {
        Ok(())
    }
}

#[async_trait]
impl Membership for Unmoved {
    async fn members(&self, _: ProcId) -> Result<Vec<Member>, String> {
        Ok(vec![Member {
            id: 1,
            node: ProcId::Node(0),
            votes: true,
        }])
    }

    async fn make_room(&self, _: ProcId, _: Member) -> Result<(), String> {
        Ok(())
    }

    async fn admit(&self, _: ProcId, _: Member) -> Result<(), String> {
        Ok(())
    }
}

impl Env for TestEnv {
    fn run_id(&self) -> &'static str {
        "testrun"
    }

    fn procs(&self) -> Vec<Proc> {
        self.procs.lock().unwrap().values().cloned().collect()
    }

    fn ttl(&self) -> Duration {
        Duration::from_secs(1)
    }

    fn holder(&self, _lock: Option<&str>) -> Option<ProcId> {
        self.holder
    }

    fn restart(&self) -> Option<&dyn Restart> {
        self.restarts.then_some(self)
    }

    fn leader_hint(&self) -> Option<&dyn LeaderHint> {
        self.leader.is_some().then_some(self)
    }

    fn membership(&self) -> Option<&dyn Membership> {
        self.membership.as_deref()
    }

    fn admin(&self) -> Option<&dyn Admin> {
        Some(&Unmoved)
    }

    fn server_version(&self) -> Option<&dyn ServerVersion> {
        Some(self)
    }

    fn releases(&self) -> Option<&dyn Releases> {
        Some(self)
    }

    fn elsewhere(&self) -> Option<&dyn Elsewhere> {
        self.elsewhere.is_some().then_some(self)
    }
}

#[async_trait]
impl Elsewhere for TestEnv {
    fn can(&self, deed: Deed) -> bool {
        self.elsewhere.iter().flatten().any(|d| *d == deed)
    }

    async fn act(&self, _id: ProcId, deed: Deed) -> Result<(), String> {
        *self.done.lock().unwrap() = Some(deed);
        Ok(())
    }

    async fn serves(&self, _id: ProcId) -> bool {
        !matches!(*self.done.lock().unwrap(), Some(Deed::Pause | Deed::Kill))
    }
}

#[async_trait]
impl LeaderHint for TestEnv {
    async fn leader(&self) -> Option<ProcId> {
        self.leader
    }
}

#[async_trait]
impl Restart for TestEnv {
    fn expect_exit(&self, _id: ProcId) {}

    async fn snapshot(&self, _id: ProcId) -> Result<(), String> {
        match self.copies {
            true => Ok(()),
            false => Err("refused".into()),
        }
    }

    async fn start(&self, id: ProcId, data: Data) -> Result<Proc, String> {
        let s = Started::shell("sleep 600");
        let p = s.proc(id);
        self.started.lock().unwrap().push((id, data, s));
        self.procs.lock().unwrap().insert(id, p.clone());
        Ok(p)
    }
}

#[async_trait]
impl ServerVersion for TestEnv {
    async fn version(&self, id: ProcId) -> Result<String, String> {
        let chosen = self.chosen.lock().unwrap();
        Ok(format!("{}.0", chosen.get(&id).map_or("1.9", |r| r)))
    }
}

#[async_trait]
impl Releases for TestEnv {
    async fn choose(&self, id: ProcId, release: &Release) -> Result<(), String> {
        if self.changes_release {
            self.chosen
                .lock()
                .unwrap()
                .insert(id, release.number.clone());
        }
        Ok(())
    }
}

/// Builds an order for this fault and target.
pub(crate) fn order(fault: &str, target: &str, params: serde_json::Value) -> Order {
    Order {
        id: "f1".into(),
        fault: fault.into(),
        targets: serde_json::from_value(target.into()).unwrap(),
        params: params.as_object().cloned().unwrap_or_default(),
        draw: 7,
        lock: None,
        trigger: None,
        ..Order::default()
    }
}

/// Runs a future on a new single-threaded runtime.
pub(crate) fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap()
        .block_on(work)
}
