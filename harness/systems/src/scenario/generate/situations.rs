//! Writes the situations of a generated scenario: a fixed set for each named fault, which no seed
//! changes (harness/embedded/topics/situations.md).
//!
//! The workers have the same parts as in `forms.toml`. Worker 0 is paused, worker 1 is killed and
//! worker 2 is partitioned. Worker 3 is never faulted, so it has the rivals.

use std::time::Duration;

use fencepost_nemesis::schedule::{Plan, Span};
use fencepost_nemesis::{ProcId, Target, Targets};

use super::list::{FaultName, Possible};
use crate::scenario::situation::{Client, Situation, Step};

/// The number of workers.
pub(super) const WORKERS: u32 = 4;
const PAUSED: u32 = 0;
const KILLED: u32 = 1;
const PARTITIONED: u32 = 2;
const RIVALS: u32 = 3;

/// The most servers that get a holder and a rival of their own.
const MAX_SERVERS: usize = 5;
/// The clients that are in the middle of an operation when their worker is paused or killed.
const BUSY_CLIENTS: usize = 6;
/// A lease that outlasts an election or a restart without a renewal, as a multiple of the usual
/// one.
const LONG_LEASE: f64 = 3.0;
const BRIEFLY: Span = Span::Fixed(Duration::from_millis(100));

pub(super) fn of(faults: &[Possible], servers: usize) -> Vec<Situation> {
    let forms = |name: FaultName| {
        let named = faults.iter().filter(move |fault| fault.name == name);
        named.flat_map(|fault| &fault.forms)
    };
    let form = |name: FaultName, target: Target| {
        forms(name).find(|form| form.target.0 == [target.clone()])
    };
    let mut rounds = Rounds::new(servers.clamp(1, MAX_SERVERS));

    // Faults on different workers do not interfere, so these situations share a round.
    let pause = form(FaultName::Pause, worker(KILLED));
    let cut_off = form(FaultName::Partition, worker(PARTITIONED));
    let mut undisturbed = vec![RIVALS];
    undisturbed.extend(pause.is_none().then_some(PAUSED));
    undisturbed.extend(cut_off.is_none().then_some(PARTITIONED));
    rounds.begin();
    renewal(&mut rounds, &undisturbed);
    if pause.is_some() {
        paused_holder(&mut rounds, cut_off);
    }
    if let Some(partition) = cut_off {
        cut_off_holder(&mut rounds, partition);
    }

    // Each fault on the servers gets a round, so that a violation has only one possible cause.
    if let Some(failover) = forms(FaultName::Failover).next() {
        rounds.begin();
        let about = "The leader changes while new, long and renewed locks are held, and one holder is dead.";
        dead_holder(&mut rounds, "new-leader", about, Some(failover));
    }
    if let Some(partition) = form(FaultName::Partition, Target::Leader) {
        rounds.begin();
        isolated_leader(&mut rounds, partition);
    }
    if let Some(pause) = form(FaultName::Pause, Target::Leader).filter(|_| servers > 1) {
        rounds.begin();
        paused_leader(&mut rounds, pause);
    }
    if forms(FaultName::Kill).next().is_some() {
        rounds.begin();
        let kill_all = form(FaultName::Kill, Target::All);
        let about = match kill_all {
            Some(_) => "A holder dies, and all servers restart while locks are held.",
            None => "A holder dies.",
        };
        dead_holder(&mut rounds, "restart", about, kill_all);
    }
    if let Some(power_cut) = forms(FaultName::PowerCut).next() {
        rounds.begin();
        let about = "A holder dies, and the servers lose power while locks are held.";
        dead_holder(&mut rounds, "power-cut", about, Some(power_cut));
    }
    if let Some(jump) = form(FaultName::Clock, worker(PARTITIONED)) {
        rounds.begin();
        client_clock_jump(&mut rounds, jump);
    }
    // This comes last, because a service may stop its failovers for a while after a clock jump.
    if let Some(jump) = form(FaultName::Clock, Target::All) {
        rounds.begin();
        clock_jump(&mut rounds, jump);
    }

    rounds.situations
}

fn worker(number: u32) -> Target {
    Target::Proc(ProcId::Worker(number))
}

/// Exposes renewals that extend nothing.
fn renewal(rounds: &mut Rounds, other_workers: &[u32]) {
    let about =
        "Holders keep their locks for three leases, while rivals try them through every server.";
    let mut script = rounds.script("renewal", about);

    let mut locks = script.hold_through_every_server(KILLED, "held");
    for worker in other_workers {
        locks.push(script.hold(*worker, &format!("worker-{worker}"), None).lock);
    }
    script.contend_through_every_server(RIVALS, &locks);
    script.wait(Span::Ttl(3.0));
    script.push([Step::AwaitTries { locks }]);

    script.finish(false);
}

/// Exposes a missing or non-atomic owner check, a revived lock and an unfenced read or write.
fn paused_holder(rounds: &mut Rounds, partition: Option<&Plan>) {
    let about = "A holder is paused past its lease. It then writes, renews and releases, both while its successor holds the lock and after that successor has released it.";
    let mut script = rounds.script("paused-holder", about);

    let stale = ["taken", "freed"].map(|name| {
        let hold = script.hold(PAUSED, name, None);
        let client = hold.client;
        script.push([Step::Read { client }, Step::StartWrite { client }]);
        hold
    });
    let busy_locks = script.keep_busy(PAUSED);
    let interrupted = match partition {
        Some(partition) => pause_between_requests(&mut script, partition).to_vec(),
        None => {
            script.inject_on_worker("pause", PAUSED);
            Vec::new()
        }
    };

    for lock in busy_locks {
        script.take_when_free(RIVALS, lock);
    }
    // The rivals need some time after the newest lease has ended.
    script.wait(Span::Ttl(1.15));
    let [reading, releasing] = ["taken", "freed"].map(|name| {
        let client = script.hold(RIVALS, name, None).client;
        script.push([Step::Read { client }]);
        client
    });
    script.push([
        Step::Write { client: releasing },
        Step::Release { client: releasing },
    ]);
    for hold in &interrupted {
        script.acquire(RIVALS, hold.lock.clone(), None);
    }

    // The writes continue during the pause, so that they come before the holder can notice its
    // loss.
    for Hold { client, .. } in &stale {
        script.push([Step::ResumeWrite { client: *client }]);
    }
    script.heal();

    // One late write comes between its successor's read and write.
    let [taken, freed] = &stale;
    script.push([
        Step::AwaitResponse {
            client: taken.client,
        },
        Step::Write { client: reading },
    ]);

    let third = script.client(KILLED);
    let attempt = |hold: &Hold| Step::Try {
        client: third,
        lock: hold.lock.clone(),
    };
    for hold in &interrupted {
        let client = hold.client;
        script.push([Step::AwaitResponse { client }, attempt(hold)]);
    }
    for hold in [taken, freed] {
        let client = hold.client;
        script.push([Step::Renew { client }, attempt(hold)]);
        if hold.lock == freed.lock {
            // Clients of one process may share an owner id, which defeats the owner check.
            script.take_when_free(PAUSED, hold.lock.clone());
            script.wait(Span::Ttl(0.1));
        }
        script.push([Step::Release { client }, attempt(hold)]);
    }

    script.finish(true);
}

/// Pauses a worker after the first request of a release and of a renewal, such as the `GET` before
/// a `DEL`. A one-way partition holds the responses back until the pause has begun, and TCP
/// delivers them during the pause. Returns the two interrupted holds.
fn pause_between_requests(script: &mut Script<'_>, partition: &Plan) -> [Hold; 2] {
    let [releasing, renewing] =
        ["releasing", "renewing"].map(|name| script.hold(PAUSED, name, None));

    let mut drop_responses = partition.clone();
    drop_responses.target = Targets(vec![worker(PAUSED)]);
    drop_responses
        .params
        .insert("direction".into(), "in".into());
    script.inject(&drop_responses);
    script.push([
        Step::StartRelease {
            client: releasing.client,
        },
        Step::StartRenew {
            client: renewing.client,
        },
    ]);
    script.wait(BRIEFLY);

    script.inject_on_worker("pause", PAUSED);
    script.push([Step::Heal {
        fault: drop_responses.fault,
    }]);

    [releasing, renewing]
}

/// Exposes a client without a deadline.
fn cut_off_holder(rounds: &mut Rounds, partition: &Plan) {
    let about =
        "A holder is partitioned from every server for two leases, and a rival takes its lock.";
    let mut script = rounds.script("partitioned-holder", about);

    let lock = script.hold(PARTITIONED, "held", None).lock;
    script.inject(partition);
    script.contend(RIVALS, std::slice::from_ref(&lock));
    script.wait(Span::Ttl(1.8));
    script.push([Step::AwaitGrant { lock }]);
    script.wait(Span::Ttl(0.2));
    script.heal();

    script.finish(false);
}

/// Exposes two leaders that both grant or renew.
fn isolated_leader(rounds: &mut Rounds, partition: &Plan) {
    let about = "The leader is isolated until another server leads, with clients on both sides.";
    let mut script = rounds.script("isolated-leader", about);

    let mut locks = script.hold_through_every_server(PARTITIONED, "minority");
    locks.extend(script.hold_through_every_server(PAUSED, "majority"));
    let free = script.lock("free");
    locks.push(free.clone());

    script.inject(&Plan {
        target: Targets(vec![Target::Leader, worker(PARTITIONED)]),
        ..partition.clone()
    });
    script.contend_through_every_server(PARTITIONED, &[free]);
    script.contend_through_every_server(RIVALS, &locks);
    // A new leader may restart every lease, so those that the old one renews end a lease later.
    script.push([Step::AwaitLeader {}]);
    script.wait(Span::Ttl(1.2));
    script.heal();
    script.push([Step::AwaitTries { locks }]);

    script.finish(false);
}

/// Exposes a deposed leader that acts on its old state, for example by ending leases that its
/// successor has renewed.
fn paused_leader(rounds: &mut Rounds, pause: &Plan) {
    let about = "The leader is paused until another server leads and its leases are over, and then resumes.";
    let mut script = rounds.script("paused-leader", about);

    let mut locks = script.hold_through_every_server(PAUSED, "renewed");
    locks.extend(script.hold_through_every_server(PARTITIONED, "also-renewed"));
    script.contend_through_every_server(RIVALS, &locks);

    script.inject(pause);
    script.wait(Span::Ttl(1.1));
    script.push([Step::AwaitLeader {}]);
    script.heal();

    // The holders renew once more, and so learn whether they still have their locks.
    script.wait(Span::Ttl(0.4));
    script.push([Step::AwaitTries { locks }]);

    script.finish(false);
}

/// Exposes locks, timers and tokens that `on_servers` makes the service forget, and a lock that
/// stays taken after its holder's death.
fn dead_holder(rounds: &mut Rounds, name: &str, about: &str, on_servers: Option<&Plan>) {
    let mut script = rounds.script(name, about);

    let mut locks = script.hold_through_every_server(PAUSED, "renewed");
    locks.push(script.hold(PAUSED, "long", Some(LONG_LEASE)).lock);
    script.hold(KILLED, "dead", None);
    // The grant that follows the fault must have a higher token than this one.
    let Hold { client, lock } = script.hold(PARTITIONED, "released", None);
    script.push([Step::Release { client }]);
    script.wait(Span::Ttl(0.3));

    script.keep_busy(KILLED);
    script.inject_on_worker("kill", KILLED);

    locks.push(script.hold(PARTITIONED, "new", None).lock);
    locks.push(script.hold(PARTITIONED, "new-long", Some(LONG_LEASE)).lock);
    script.contend_through_every_server(RIVALS, &locks);
    if let Some(plan) = on_servers {
        script.inject(plan);
    }
    script.wait(BRIEFLY);
    script.heal();

    script.push([Step::AwaitTries { locks }]);
    script.try_once(lock);
    // A later fault could repair a forgotten timer, so the dead holder's lock is awaited here.
    script.hold(RIVALS, "dead", None);

    script.finish(false);
}

/// Exposes leases that follow the wall clock.
fn clock_jump(rounds: &mut Rounds, jump: &Plan) {
    let about = "The servers' clocks move forward and back while locks are held.";
    let mut script = rounds.script("clock-jump", about);

    let mut locks = script.hold_through_every_server(PAUSED, "before");
    locks.push(script.hold(PAUSED, "long", Some(LONG_LEASE)).lock);
    script.contend_through_every_server(RIVALS, &locks);
    script.inject(jump);
    script.wait(Span::Ttl(0.25));

    let during = script.hold(PAUSED, "during", None).lock;
    script.heal();
    script.push([Step::AwaitTries { locks }]);
    script.try_once(during);

    script.finish(false);
}

/// Exposes expiry times and tokens that come from a client's wall clock.
fn client_clock_jump(rounds: &mut Rounds, jump: &Plan) {
    let about = "A rival's clock moves forward and back while a lock is held.";
    let mut script = rounds.script("rival-clock-jump", about);

    let locks = vec![script.hold(PAUSED, "held", None).lock];
    script.inject(jump);
    script.contend(PARTITIONED, &locks);
    let Hold { client, lock } = script.hold(PARTITIONED, "ahead", None);
    script.push([Step::Release { client }, Step::AwaitTries { locks }]);
    script.heal();
    script.try_once(lock);

    script.finish(false);
}

/// Collects the situations, and gives those of one round different clients.
struct Rounds {
    servers: usize,
    round: u32,
    /// How many clients of each worker the current round uses.
    used: [u32; WORKERS as usize],
    situations: Vec<Situation>,
}

impl Rounds {
    fn new(servers: usize) -> Rounds {
        Rounds {
            servers,
            round: 0,
            used: Default::default(),
            situations: Vec::new(),
        }
    }

    fn begin(&mut self) {
        self.round += 1;
        self.used = Default::default();
    }

    fn script(&mut self, name: &str, about: &str) -> Script<'_> {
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
struct Hold {
    client: Client,
    lock: String,
}

/// A situation that is being written.
struct Script<'a> {
    rounds: &'a mut Rounds,
    situation: Situation,
}

impl Script<'_> {
    fn push(&mut self, steps: impl IntoIterator<Item = Step>) {
        self.situation.steps.extend(steps);
    }

    /// A client of `worker` that this round has not used yet.
    fn client(&mut self, worker: u32) -> Client {
        let used = &mut self.rounds.used[worker as usize];
        let number = *used;
        *used += 1;
        Client { worker, number }
    }

    /// The name of a lock that no other situation uses.
    fn lock(&self, name: &str) -> String {
        format!("{}-{name}", self.situation.name)
    }

    fn hold(&mut self, worker: u32, name: &str, leases: Option<f64>) -> Hold {
        self.acquire(worker, self.lock(name), leases)
    }

    fn acquire(&mut self, worker: u32, lock: String, leases: Option<f64>) -> Hold {
        let client = self.client(worker);
        self.push([Step::Acquire {
            client,
            lock: lock.clone(),
            ttl: leases.map(Span::Ttl),
        }]);
        Hold { client, lock }
    }

    /// A worker chooses a client's first server by its number, so consecutive clients reach all.
    fn hold_through_every_server(&mut self, worker: u32, name: &str) -> Vec<String> {
        (0..self.rounds.servers)
            .map(|server| self.hold(worker, &format!("{name}-{server}"), None).lock)
            .collect()
    }

    /// Adds a rival. `every` and `hold` are multiples of the lease.
    fn rival(&mut self, worker: u32, locks: Vec<String>, every: f64, hold: f64) {
        let step = Step::Contend {
            client: self.client(worker),
            locks,
            every: Span::Ttl(every),
            hold: Span::Ttl(hold),
        };
        self.push([step]);
    }

    fn contend(&mut self, worker: u32, locks: &[String]) {
        self.rival(worker, locks.to_vec(), 0.03, 0.1);
    }

    fn contend_through_every_server(&mut self, worker: u32, locks: &[String]) {
        let mut locks = locks.to_vec();
        for _ in 0..self.rounds.servers {
            self.contend(worker, &locks);
            locks.rotate_left(1);
        }
    }

    /// Makes clients acquire and release their locks as fast as they can, so that a fault on their
    /// worker strikes between the requests of one operation. Returns the locks.
    fn keep_busy(&mut self, worker: u32) -> Vec<String> {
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
    fn take_when_free(&mut self, worker: u32, lock: String) {
        self.rival(worker, vec![lock], 0.05, 2.0);
    }

    /// Tries a lock that has no rival.
    fn try_once(&mut self, lock: String) {
        let client = self.client(RIVALS);
        self.push([Step::Try { client, lock }]);
    }

    fn inject(&mut self, plan: &Plan) {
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

    fn inject_on_worker(&mut self, fault: &str, number: u32) {
        self.inject(&Plan {
            fault: Some(fault.into()),
            target: Targets(vec![worker(number)]),
            ..Plan::default()
        });
    }

    fn heal(&mut self) {
        self.push([Step::Heal { fault: None }]);
    }

    fn wait(&mut self, time: Span) {
        self.push([Step::Wait { time }]);
    }

    fn finish(mut self, needs_lease: bool) {
        self.situation.needs_lease = needs_lease;
        self.rounds.situations.push(self.situation);
    }
}
