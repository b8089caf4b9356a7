//! Holds all machines of a simulated run, and carries out faults and administrative actions on
//! them. For example, it starts, kills and pauses replicas and clients, breaks disks and steps
//! clocks.

use std::sync::Arc;
use std::time::Duration;

use fencepost_history::{Body, F};
use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::sync::{oneshot, watch};
use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::disk::SimDisk;
use super::process::{Clock, Process};
use super::session::TTL_MS;
use super::shape::{CLIENTS, MACHINES, PEER_PORT, REPLICAS, Shape};
use super::{client, leads, maps, net, node, operator, record, votes};
use crate::backup::{Backup, begin_with};
use crate::format::{self, FORMAT};
use crate::http::Change;

/// Number of the first client's machine.
pub(crate) const FIRST_CLIENT: u16 = 11;
/// The time after which every replica knows that the sessions of dead clients have ended.
const LEASES_OVER: Duration = Duration::from_millis(TTL_MS * 3 / 2);

struct Replica {
    /// The replica number. It starts as the machine's number, and changes with each replacement.
    id: u64,
    /// It is a member, or is about to become one.
    wanted: bool,
    /// The newest format of the release that it runs.
    format: u32,
    disk: SimDisk,
    clock: Clock,
    stall: watch::Sender<Duration>,
    process: Option<Arc<Process>>,
    stop: Option<oneshot::Sender<()>>,
    /// It is expected to stop, because it was removed or wiped or its disk was made to fail.
    doomed: Arc<Mutex<bool>>,
}

/// All machines.
pub(crate) struct World {
    pub start: Instant,
    pub shape: Shape,
    replicas: Vec<Replica>,
    clients: Vec<Arc<Process>>,
    /// The worker that each client's machine runs.
    pub workers: Vec<u32>,
    pub calm: watch::Sender<bool>,
    next_worker: u32,
    next_replica: u64,
    /// The latest membership change, and the task that requests it.
    change: Option<(Change, AbortHandle)>,
    /// The format of the release that is being rolled out.
    release: u32,
    backup: Option<Backup>,
    restores: u16,
    /// The backup that new directories start from after a restore.
    beginning: Option<Backup>,
}

impl World {
    /// Starts everything.
    pub(crate) fn new(shape: Shape, rng: &mut SmallRng) -> Self {
        let start = Instant::now();
        let mut clock = || Clock {
            rate: 1.0 + f64::from(rng.random_range(-9..=9_i32)) / 1000.0,
            wall_ms: rng.random_range(0..1 << 40),
            behind: Duration::ZERO,
        };
        let replicas = (1..=MACHINES)
            .map(|id| Replica {
                id,
                wanted: id <= REPLICAS,
                format: FORMAT,
                disk: SimDisk::default(),
                clock: clock(),
                stall: watch::channel(Duration::ZERO).0,
                process: None,
                stop: None,
                doomed: Arc::default(),
            })
            .collect();
        let clocks: Vec<Clock> = (0..CLIENTS).map(|_| clock()).collect();
        let mut world = World {
            start,
            shape,
            replicas,
            clients: Vec::new(),
            workers: Vec::new(),
            calm: watch::channel(false).0,
            next_worker: 0,
            next_replica: REPLICAS + 1,
            change: None,
            release: FORMAT,
            backup: None,
            restores: 0,
            beginning: None,
        };
        (1..=REPLICAS).for_each(|id| world.start_replica(id));
        for clock in clocks {
            let machine = FIRST_CLIENT + world.clients.len() as u16;
            world.workers.push(world.next_worker);
            let process = world.start_client(machine, clock);
            world.clients.push(process);
        }
        world
    }

    fn start_client(&mut self, machine: u16, clock: Clock) -> Arc<Process> {
        let worker = self.next_worker;
        self.next_worker += 1;
        let process = Process::new(machine, 0, self.start, clock);
        let node = u64::from(worker) % REPLICAS + 1;
        process.spawn(client::run(worker, node, self.shape, self.calm.subscribe()));
        process
    }

    fn replica(&mut self, machine: u64) -> &mut Replica {
        &mut self.replicas[machine as usize - 1]
    }

    /// Starts a machine's replica from the contents of its disk.
    pub(crate) fn start_replica(&mut self, machine: u64) {
        let (start, lock_delay) = (self.start, self.shape.lock_delay);
        let (calm, groups) = (self.calm.subscribe(), self.shape.groups);
        net::dark(machine as u16, false);
        let replica = self.replica(machine);
        let id = replica.id;
        let process = Process::new(machine as u16, id, start, replica.clock);
        process.set_format(replica.format);
        let (stop, stopped) = oneshot::channel();
        let setup = node::Setup {
            id,
            machine,
            join: id > REPLICAS,
            disk: replica.disk.clone(),
            groups,
            lock_delay,
            stall: replica.stall.subscribe(),
            calm,
        };
        *replica.doomed.lock() = !replica.wanted;
        let (doomed, own) = (Arc::clone(&replica.doomed), Arc::clone(&process));
        process.spawn(async move {
            let ended = node::run(setup, stopped).await;
            if let Err(error) = ended
                && !*doomed.lock()
            {
                record::broken(format!("replica {id} stopped by itself: {error}"));
            }
            own.kill();
        });
        replica.process = Some(process);
        replica.stop = Some(stop);
    }

    /// Kills a replica. With `dark`, it simulates a power cut.
    pub(crate) fn kill_replica(&mut self, id: u64, dark: bool, rng: &mut SmallRng) {
        if dark {
            net::dark(id as u16, true);
        }
        let replica = self.replica(id);
        if let Some(process) = replica.process.take() {
            process.kill();
        }
        replica.stop = None;
        replica.disk.crash(rng);
        replica.disk.fail(false);
    }

    /// The machines whose replicas are members or are about to be.
    pub(crate) fn machines(&self) -> Vec<u64> {
        let all = (1..).zip(&self.replicas);
        all.filter(|(_, replica)| replica.wanted)
            .map(|(at, _)| at)
            .collect()
    }

    /// The machines that have a replica, including one that is being removed.
    pub(crate) fn started(&self) -> Vec<u64> {
        let all = (1..).zip(&self.replicas);
        all.filter(|(_, replica)| replica.wanted || replica.process.is_some())
            .map(|(at, _)| at)
            .collect()
    }

    /// Returns true if every group has completed the latest membership change.
    pub(crate) fn is_whole(&self) -> bool {
        self.change
            .as_ref()
            .is_none_or(|(change, _)| operator::is_over(change))
    }

    /// How many replicas were added.
    pub(crate) fn added(&self) -> u64 {
        self.next_replica - REPLICAS - 1
    }

    /// Restarts a replica on an empty disk under its old number. It must stop once a peer reveals
    /// the wipe.
    pub(crate) fn start_wiped(&mut self, machine: u64) {
        self.wipe_disk(machine);
        self.start_replica(machine);
        *self.replica(machine).doomed.lock() = true;
    }

    /// Gives a machine a new disk and the latest release, with none of the cluster's history.
    fn wipe_disk(&mut self, machine: u64) {
        let (disk, format) = (SimDisk::default(), self.release);
        if let Some(backup) = &self.beginning {
            begin_with(&disk, backup).expect("invariant: a new disk is sound and empty");
        }
        let replica = self.replica(machine);
        (replica.disk, replica.format) = (disk, format);
    }

    /// Removes the replicas on the `old` machines, and adds replicas with new disks on the `new`
    /// ones. A machine can be in both lists.
    pub(crate) fn change_replicas(&mut self, old: &[u64], new: &[u64], rng: &mut SmallRng) {
        let mut change = Change::default();
        for machine in old {
            let replica = self.replica(*machine);
            replica.wanted = false;
            *replica.doomed.lock() = true;
            change.remove.insert(replica.id);
        }
        for machine in new {
            change
                .add
                .insert(self.next_replica, format!("{machine}:{PEER_PORT}"));
            self.kill_replica(*machine, false, rng);
            self.start_new(*machine);
        }
        record::done(match (old, new) {
            ([], _) => "grown",
            (_, []) => "shrunk",
            _ => "replaced",
        });
        self.end_change();
        let asking = operator::change(&change);
        self.change = Some((change, asking));
    }

    fn end_change(&mut self) {
        if let Some((_, asking)) = self.change.take() {
            asking.abort();
        }
    }

    fn start_new(&mut self, machine: u64) {
        let id = self.next_replica;
        self.next_replica += 1;
        self.wipe_disk(machine);
        let replica = self.replica(machine);
        (replica.id, replica.wanted) = (id, true);
        self.start_replica(machine);
    }

    /// A machine that does not run the release that is being rolled out.
    pub(crate) fn outdated(&self) -> Option<u64> {
        self.machines()
            .into_iter()
            .find(|at| self.replicas[*at as usize - 1].format < self.release)
    }

    /// Returns true if the machine's directory has reached the format that the next release
    /// requires.
    pub(crate) fn may_upgrade(&mut self, machine: u64) -> bool {
        matches!(
            format::marked(&self.replica(machine).disk),
            Ok(Some(FORMAT..))
        )
    }

    /// Installs the next release, which this machine runs after its next start. New machines run it
    /// too.
    pub(crate) fn install_next(&mut self, machine: u64) {
        if self.release == FORMAT {
            self.release += 1;
            operator::upgrade();
        }
        self.replica(machine).format = self.release;
    }

    /// Fetches a backup from a machine, if it can provide one.
    pub(crate) fn back_up(&mut self, machine: u64) {
        self.backup = operator::backup(machine).or(self.backup.take());
    }

    pub(crate) fn has_backup(&self) -> bool {
        self.backup.is_some()
    }

    /// Starts a new cluster from the last backup, after all replicas have died. Sessions are not
    /// restored, because the checks would rightly flag a released lock that is held again.
    pub(crate) fn restore(&mut self) {
        self.restores += 1;
        let tool = Process::new(0, 0, self.start, self.replicas[0].clock);
        tool.set_format(self.release);
        let restored = tool.enter(|| {
            self.backup
                .as_ref()
                .map(|backup| backup.restored(self.restores, false))
        });
        match restored.transpose() {
            Ok(beginning) => self.beginning = beginning,
            Err(error) => record::broken(format!("the backup cannot be restored: {error}")),
        }
        self.end_change();
        // Terms and map versions restart.
        leads::reset();
        votes::reset();
        maps::reset();
        self.replicas
            .iter_mut()
            .for_each(|replica| replica.wanted = false);
        self.next_replica = 1;
        (1..=REPLICAS).for_each(|machine| self.start_new(machine));
        record::done("restored");
    }

    /// Asks a replica to hand over its leaderships and stop.
    pub(crate) fn stop_replica(&mut self, id: u64) {
        let replica = self.replica(id);
        if let Some(stop) = replica.stop.take() {
            let _ = stop.send(());
        }
    }

    /// Makes a replica's disk fail. The replica must then stop on its own.
    pub(crate) fn break_disk(&mut self, id: u64) {
        let replica = self.replica(id);
        *replica.doomed.lock() = true;
        replica.disk.fail(true);
    }

    /// Makes each sync take `by` longer.
    pub(crate) fn stall_disk(&mut self, id: u64, by: Duration) {
        let _ = self.replica(id).stall.send_replace(by);
    }

    /// Stops or continues a machine's process.
    pub(crate) fn pause(&mut self, machine: u16, paused: bool) {
        let process = match machine.checked_sub(FIRST_CLIENT) {
            Some(client) => self.clients.get(usize::from(client)),
            None => self.replica(u64::from(machine)).process.as_ref(),
        };
        if let Some(process) = process {
            process.pause(paused);
        }
    }

    /// Steps a replica's wall clock.
    pub(crate) fn step_wall(&mut self, id: u64, ms: i64) {
        if let Some(process) = &self.replica(id).process {
            process.step_wall(ms);
        }
    }

    /// Permanently sets a replica's monotonic clock back.
    pub(crate) fn step_back(&mut self, id: u64, by: Duration) {
        let replica = self.replica(id);
        replica.clock.behind += by;
        if let Some(process) = &replica.process {
            process.step_back(by);
        }
    }

    /// Kills the worker on a client machine and starts a new one.
    pub(crate) fn replace_client(&mut self, machine: u16, rng: &mut SmallRng) {
        let at = usize::from(machine - FIRST_CLIENT);
        self.clients[at].kill();
        let dead = self.workers[at];
        let exit = Body::Exit {
            reason: Some("killed".into()),
            expected: true,
        };
        record::note(&format!("w{dead}"), F::Exit, None, exit);
        let clock = Clock {
            rate: 1.0 + f64::from(rng.random_range(-9..=9_i32)) / 1000.0,
            wall_ms: 0,
            behind: Duration::ZERO,
        };
        self.workers[at] = self.next_worker;
        self.clients[at] = self.start_client(machine, clock);
    }

    /// Ends the run. It kills the clients first, and checks that they leave nothing behind once
    /// their leases expire.
    pub(crate) async fn end(self) {
        if !self.is_whole() {
            record::broken("a membership change did not finish".to_owned());
        }
        let format = if self.outdated().is_none() {
            self.release
        } else {
            FORMAT
        };
        maps::end(&self.machines(), format);
        if format > FORMAT {
            record::done("upgraded");
        }
        self.clients.iter().for_each(|process| process.kill());
        tokio::time::sleep(LEASES_OVER).await;
        maps::nothing_left(&self.machines());
        for replica in &self.replicas {
            if let Some(process) = &replica.process {
                process.kill();
            }
        }
    }
}
