//! Builds the steps of generated situations, and gives those of one round different clients.
//!
//! The workers have the same parts as in `forms.toml`. Worker 0 is paused, worker 1 is killed and
//! worker 2 is partitioned. Worker 3 is never faulted, so it has the rivals.

use std::time::Duration;

use fencepost_nemesis::schedule::{Plan, Span};
use fencepost_nemesis::{ProcId, Target, Targets};

use crate::scenario::situation::{Client, Feature, Situation, Step};

/// The number of workers.
pub(super) const WORKERS: u32 = 4;
pub(super) const PAUSED: u32 = 0;
pub(super) const KILLED: u32 = 1;
pub(super) const PARTITIONED: u32 = 2;
pub(super) const RIVALS: u32 = 3;

/// A lease that outlasts an election or a restart without a renewal, as a multiple of the usual
/// one.
pub(super) const LONG_LEASE: f64 = 3.0;
/// The clients that are in the middle of an operation when their worker is paused or killed.
const BUSY_CLIENTS: usize = 6;
/// How often a lock is used before it is left alone.
const USES: usize = 5;
/// A healed fault stays a suspect until the service has worked normally for a second.
const SETTLING: Span = Span::Fixed(Duration::from_millis(1500));

pub(super) fn worker(number: u32) -> Target {
    Target::Proc(ProcId::Worker(number))
}

/// Collects the situations, and gives those of one round different clients.
pub(super) struct Rounds {
    servers: usize,
    round: u32,
    /// How many clients of each worker the current round uses.
    used: [u32; WORKERS as usize],
    pub situations: Vec<Situation>,
}

impl Rounds {
    pub(super) fn new(servers: usize) -> Rounds {
        Rounds {
            servers,
            round: 0,
            used: Default::default(),
            situations: Vec::new(),
        }
    }

    pub(super) fn begin(&mut self) {
        self.round += 1;
        self.used = Default::default();
    }

    pub(super) fn script(&mut self, name: &str, about: &str) -> Script<'_> {
        let situation = Situation {
            name: name.into(),
            about: about.into(),
            round: self.round,
            ..Situation::default()
        };
        Script {
            rounds: self,
            situation,
        }
    }
}

/// A lock, and the client that has acquired it.
#[derive(Clone)]
pub(super) struct Hold {
    pub client: Client,
    pub lock: String,
}

/// A situation that is being written.
pub(super) struct Script<'a> {
    rounds: &'a mut Rounds,
    situation: Situation,
}

impl Script<'_> {
    pub(super) fn push(&mut self, steps: impl IntoIterator<Item = Step>) {
        self.situation.steps.extend(steps);
    }

    /// A client of `worker` that this round has not used yet.
    pub(super) fn client(&mut self, worker: u32) -> Client {
        let used = &mut self.rounds.used[worker as usize];
        let number = *used;
        *used += 1;
        Client { worker, number }
    }

    /// The name of a lock that no other situation uses.
    pub(super) fn lock(&self, name: &str) -> String {
        format!("{}-{name}", self.situation.name)
    }

    pub(super) fn hold(&mut self, worker: u32, name: &str, leases: Option<f64>) -> Hold {
        self.acquire(worker, self.lock(name), leases)
    }

    pub(super) fn acquire(&mut self, worker: u32, lock: String, leases: Option<f64>) -> Hold {
        let client = self.client(worker);
        self.push([Step::Acquire {
            client,
            lock: lock.clone(),
            ttl: leases.map(Span::Ttl),
            unattended: false,
            shared: false,
        }]);
        Hold { client, lock }
    }

    /// Lets `client` acquire a lock whose renewals are left to the script. Returns the lock.
    pub(super) fn hold_unattended(&mut self, client: Client, name: &str) -> String {
        let lock = self.lock(name);
        self.push([Step::Acquire {
            client,
            lock: lock.clone(),
            ttl: None,
            unattended: true,
            shared: false,
        }]);
        lock
    }

    /// Lets a reader acquire a lock. `leases` is its lease as a multiple of the usual one.
    pub(super) fn read_lock(
        &mut self,
        worker: u32,
        lock: &str,
        leases: f64,
        unattended: bool,
    ) -> Client {
        let client = self.client(worker);
        self.push([Step::Acquire {
            client,
            lock: lock.into(),
            ttl: Some(Span::Ttl(leases)),
            unattended,
            shared: true,
        }]);
        client
    }

    /// Lets `client` acquire a lock with the usual lease.
    pub(super) fn acquire_as(&mut self, client: Client, lock: &str) {
        self.push([Step::Acquire {
            client,
            lock: lock.into(),
            ttl: None,
            unattended: false,
            shared: false,
        }]);
    }

    /// Acquires and releases a lock several times, so that its last token is well above its first.
    /// Returns the lock.
    pub(super) fn use_and_release(&mut self, worker: u32, name: &str) -> String {
        let (client, lock) = (self.client(worker), self.lock(name));
        for _ in 0..USES {
            self.acquire_as(client, &lock);
            self.push([Step::Release { client }]);
        }
        lock
    }

    /// The number of servers that get clients of their own.
    pub(super) fn servers(&self) -> usize {
        self.rounds.servers
    }

    /// A worker chooses a client's first server by its number, so consecutive clients reach all.
    pub(super) fn hold_through_every_server(&mut self, worker: u32, name: &str) -> Vec<String> {
        (0..self.rounds.servers)
            .map(|server| self.hold(worker, &format!("{name}-{server}"), None).lock)
            .collect()
    }

    /// Adds a rival. `every` and `hold` are multiples of the lease.
    pub(super) fn rival(&mut self, worker: u32, locks: Vec<String>, every: f64, hold: f64) {
        let step = Step::Contend {
            client: self.client(worker),
            locks,
            every: Span::Ttl(every),
            hold: Span::Ttl(hold),
        };
        self.push([step]);
    }

    pub(super) fn contend(&mut self, worker: u32, locks: &[String]) {
        self.rival(worker, locks.to_vec(), 0.03, 0.1);
    }

    pub(super) fn contend_through_every_server(&mut self, worker: u32, locks: &[String]) {
        let mut locks = locks.to_vec();
        for _ in 0..self.rounds.servers {
            self.contend(worker, &locks);
            locks.rotate_left(1);
        }
    }

    /// Makes clients acquire and release their locks as fast as they can, so that a fault on their
    /// worker strikes between the requests of one operation. Returns the locks.
    pub(super) fn keep_busy(&mut self, worker: u32) -> Vec<String> {
        let locks: Vec<String> = (0..BUSY_CLIENTS)
            .map(|number| self.lock(&format!("busy-{number}")))
            .collect();
        for lock in &locks {
            self.rival(worker, vec![lock.clone()], 0.0, 0.0);
        }
        self.wait(Span::Ttl(0.1));
        locks
    }

    /// Lets a client take the lock if it becomes free, and keep it. The script does not wait for
    /// that.
    pub(super) fn take_when_free(&mut self, worker: u32, lock: String) {
        self.rival(worker, vec![lock], 0.05, 2.0);
    }

    /// Tries a lock that has no rival.
    pub(super) fn try_once(&mut self, lock: String) {
        let client = self.client(RIVALS);
        self.push([Step::Try { client, lock }]);
    }

    pub(super) fn inject(&mut self, plan: &Plan) {
        self.push(plan.fault.iter().map(|fault| Step::Inject {
            fault: fault.clone(),
            target: plan.target.clone(),
            params: plan.params.clone(),
        }));
        self.push(plan.with.iter().map(|piece| Step::Inject {
            fault: piece.fault.clone(),
            target: piece.target.clone(),
            params: piece.params.clone(),
        }));
    }

    pub(super) fn inject_on_worker(&mut self, fault: &str, number: u32) {
        self.inject(&Plan {
            fault: Some(fault.into()),
            target: Targets(vec![worker(number)]),
            ..Plan::default()
        });
    }

    pub(super) fn heal(&mut self) {
        self.push([Step::Heal { fault: None }]);
    }

    pub(super) fn wait(&mut self, time: Span) {
        self.push([Step::Wait { time }]);
    }

    /// Waits until the faults of earlier rounds are no longer suspects of a violation.
    pub(super) fn settle(&mut self) {
        self.wait(SETTLING);
    }

    /// Leaves the situation out unless the lock or its worker has this feature.
    pub(super) fn require(&mut self, feature: Feature) {
        self.situation.needs = Some(feature);
    }

    /// Ends a situation that only a lock with this feature can run.
    pub(super) fn finish_for(mut self, feature: Feature) {
        self.require(feature);
        self.finish(false);
    }

    pub(super) fn finish(mut self, needs_lease: bool) {
        self.situation.needs_lease = needs_lease;
        self.rounds.situations.push(self.situation);
    }
}
