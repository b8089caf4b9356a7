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
/// By then every replica knows that the sessions of dead clients have ended.
const LEASES_OVER: Duration = Duration::from_millis(TTL_MS * 3 / 2);

struct Replica {
    /// Its number: at first that of its machine, and another after each replacement.
    id: u64,
    /// It is a member, or is to become one.
    wanted: bool,
    /// The newest format of the release that it runs.
    format: u32,
    disk: SimDisk,
    clock: Clock,
    stall: watch::Sender<Duration>,
    process: Option<Arc<Process>>,
    stop: Option<oneshot::Sender<()>>,
    /// It was removed or wiped, or its disk was told to fail.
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
    /// The last change of the replicas, and who asks for it.
    change: Option<(Change, AbortHandle)>,
    /// The format of the release that is being rolled out.
    release: u32,
    backup: Option<Backup>,
    restores: u16,
    /// What new directories begin with after a restore.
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

    /// Starts a machine's replica on what its disk has.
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

    /// Ends a replica at once; with `dark`, as a power cut does.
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

    /// The machines whose replicas are members, or are to become some.
    pub(crate) fn machines(&self) -> Vec<u64> {
        let all = (1..).zip(&self.replicas);
        all.filter(|(_, replica)| replica.wanted)
            .map(|(at, _)| at)
            .collect()
    }

    /// The machines that have a replica, also one that is on its way out.
    pub(crate) fn started(&self) -> Vec<u64> {
        let all = (1..).zip(&self.replicas);
        all.filter(|(_, replica)| replica.wanted || replica.process.is_some())
            .map(|(at, _)| at)
            .collect()
    }

    /// Does every group have all replicas, after the last change?
    pub(crate) fn is_whole(&self) -> bool {
        self.change
            .as_ref()
            .is_none_or(|(change, _)| operator::is_over(change))
    }

    /// How many replicas were added.
    pub(crate) fn added(&self) -> u64 {
        self.next_replica - REPLICAS - 1
    }

    /// It begins anew under its old number, and must stop by itself once it is told.
    pub(crate) fn start_wiped(&mut self, machine: u64) {
        self.wipe_disk(machine);
        self.start_replica(machine);
        *self.replica(machine).doomed.lock() = true;
    }

    /// Its disk is another one, with the latest release and nothing of the cluster's history.
    fn wipe_disk(&mut self, machine: u64) {
        let (disk, format) = (SimDisk::default(), self.release);
        if let Some(backup) = &self.beginning {
            begin_with(&disk, backup).expect("invariant: a new disk is sound and empty");
        }
        let replica = self.replica(machine);
        (replica.disk, replica.format) = (disk, format);
    }

    /// The replicas of some machines are to go; others, or the same, get new ones with disks of
    /// their own.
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

    /// Has its directory come to the format that the next release goes on with?
    pub(crate) fn may_upgrade(&mut self, machine: u64) -> bool {
        matches!(
            format::marked(&self.replica(machine).disk),
            Ok(Some(FORMAT..))
        )
    }

    /// The machine runs the next release from its next start on, and so does every new one.
    pub(crate) fn install_next(&mut self, machine: u64) {
        if self.release == FORMAT {
            self.release += 1;
            operator::upgrade();
        }
        self.replica(machine).format = self.release;
    }

    /// Fetches a backup from a machine, if it has one to give.
    pub(crate) fn back_up(&mut self, machine: u64) {
        self.backup = operator::backup(machine).or(self.backup.take());
    }

    /// Is there anything to restore?
    pub(crate) fn has_backup(&self) -> bool {
        self.backup.is_some()
    }

    /// All replicas are dead; a new cluster begins with the last backup. Without its sessions: the
    /// checks would rightly object to a lock that is held again after it was given back.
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
        // Terms and versions begin anew.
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

    /// Its disk fails from now on: it must stop by itself.
    pub(crate) fn break_disk(&mut self, id: u64) {
        let replica = self.replica(id);
        *replica.doomed.lock() = true;
        replica.disk.fail(true);
    }

    /// Syncs take longer by so much.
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

    /// Sets a replica's monotonic clock back, for good.
    pub(crate) fn step_back(&mut self, id: u64, by: Duration) {
        let replica = self.replica(id);
        replica.clock.behind += by;
        if let Some(process) = &replica.process {
            process.step_back(by);
        }
    }

    /// The worker that runs on a client's machine dies; another takes its place.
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

    /// Ends everything: the clients first, of whom nothing may be left once their leases are over.
    pub(crate) async fn end(self) {
        if !self.is_whole() {
            record::broken("a change of the replicas did not come to an end".to_owned());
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
