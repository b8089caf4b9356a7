//! Chooses the simulation's faults from the seed: their kind, time, target and length. Only a few
//! are active at once, and each run uses a subset of the kinds.

use std::time::Duration;

use fencepost_history::body::{Action, FaultStatus, Phase, Told};
use fencepost_history::names::{CONTROLLER, NEMESIS};
use fencepost_history::{Body, F, FaultKind, Value};
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep_until};

use super::session::TTL_MS;
use super::shape::{CLIENTS, MACHINES};
use super::world::{FIRST_CLIENT, World};
use super::{net, operator, record};

/// The maximum number of simultaneous faults.
const AT_ONCE: usize = 3;
/// The time between losing a cluster and starting the restored one, in milliseconds. All leases and
/// lock-delays expire within it.
const RESTORE_MS: u64 = TTL_MS + 400;

/// A kind of fault, with the data needed to heal it.
#[derive(Debug, Clone)]
enum Fault {
    Kill(u64, bool),
    KillAll(Vec<u64>),
    KillClient(u16),
    Stop(u64),
    Isolate(u64),
    OneWay(u16, u16),
    Client(u16, u64),
    Slow(net::Shape),
    Pause(u16),
    Stall(u64, Duration),
    BreakDisk(u64),
    /// A disk is lost, and a new replica is added in place of the old one. With `true`, the old
    /// replica first restarts on an empty disk as if nothing had happened.
    Replace(u64, bool),
    Wall(u64, i64),
    StepBack(u64, Duration),
    /// Removes the replicas on the first list of machines, and adds new replicas on the second.
    Resize(Vec<u64>, Vec<u64>),
    /// The locks' buckets are moved repeatedly.
    Move,
    /// A replica is stopped, and restarts as the next release.
    Upgrade(u64),
    /// All replicas are lost, and a new cluster starts from a backup.
    Restore,
}

impl Fault {
    fn kind(&self) -> FaultKind {
        match self {
            Fault::Kill(..)
            | Fault::KillAll(_)
            | Fault::Upgrade(_)
            | Fault::Restore
            | Fault::KillClient(_)
            | Fault::Stop(_)
            | Fault::Replace(..) => FaultKind::Kill,
            Fault::Isolate(_) | Fault::OneWay(..) | Fault::Client(..) => FaultKind::Cut,
            Fault::Slow(_) => FaultKind::Packets,
            Fault::Pause(_) => FaultKind::Pause,
            Fault::Stall(..) | Fault::BreakDisk(_) => FaultKind::Disk,
            Fault::Wall(..) | Fault::StepBack(..) => FaultKind::Clock,
            Fault::Resize(..) | Fault::Move => FaultKind::Failover,
        }
    }

    fn replicas(&self) -> Vec<u64> {
        match self {
            Fault::Kill(id, _)
            | Fault::Stop(id)
            | Fault::BreakDisk(id)
            | Fault::Upgrade(id)
            | Fault::Replace(id, _) => {
                vec![*id]
            }
            Fault::KillAll(_) | Fault::Restore => (1..=MACHINES).collect(),
            Fault::Resize(_, new) => new.clone(),
            _ => Vec::new(),
        }
    }

    fn affects(&self, world: &World) -> Vec<String> {
        let worker = |machine: u16| match machine.checked_sub(FIRST_CLIENT) {
            Some(at) => format!("worker:{}", world.workers[usize::from(at)]),
            None => format!("node:{machine}"),
        };
        match self {
            Fault::Kill(id, _)
            | Fault::Stop(id)
            | Fault::Isolate(id)
            | Fault::Stall(id, _)
            | Fault::BreakDisk(id)
            | Fault::Replace(id, _)
            | Fault::Upgrade(id)
            | Fault::Wall(id, _)
            | Fault::StepBack(id, _) => vec![format!("node:{id}")],
            Fault::OneWay(from, to) => vec![worker(*from), worker(*to)],
            Fault::Client(machine, _) | Fault::Pause(machine) | Fault::KillClient(machine) => {
                vec![worker(*machine)]
            }
            Fault::Slow(_) => (FIRST_CLIENT..FIRST_CLIENT + CLIENTS as u16)
                .map(worker)
                .collect(),
            Fault::KillAll(_) | Fault::Resize(..) | Fault::Move | Fault::Restore => {
                (1..=MACHINES).map(|id| format!("node:{id}")).collect()
            }
        }
    }
}

struct Running {
    number: u64,
    fault: Fault,
    affects: Vec<String>,
    until: Instant,
}

/// Injects and heals random faults.
pub(crate) struct Nemesis<'a> {
    world: &'a mut World,
    rng: &'a mut SmallRng,
    kinds: Vec<u32>,
    running: Vec<Running>,
    count: u64,
    usual: net::Shape,
    moving: Option<AbortHandle>,
}

const KINDS: u32 = 20;

impl<'a> Nemesis<'a> {
    /// Randomly chooses the kinds of fault for this run.
    pub(crate) fn new(world: &'a mut World, rng: &'a mut SmallRng) -> Self {
        let usual = net::Shape {
            delay: (200, rng.random_range(800..8_000)),
            lost: 0,
        };
        net::shape(usual);
        let kinds = (0..KINDS).filter(|_| rng.random_range(0..3) > 0).collect();
        Nemesis {
            world,
            rng,
            kinds,
            running: Vec::new(),
            count: 0,
            moving: None,
            usual,
        }
    }

    /// Injects faults until `end`, and heals all of them by then.
    pub(crate) async fn run(&mut self, end: Instant) {
        let mut next = Instant::now() + Duration::from_millis(self.rng.random_range(300..1200));
        loop {
            let undo = self.running.iter().map(|running| running.until).min();
            let wake = undo.map_or(next, |undo| undo.min(next)).min(end);
            sleep_until(wake).await;
            let now = Instant::now();
            while let Some(at) = self
                .running
                .iter()
                .position(|running| running.until <= now || now >= end)
            {
                let running = self.running.remove(at);
                self.undo(running);
            }
            if now >= end {
                return;
            }
            if now >= next {
                next = now + Duration::from_millis(self.rng.random_range(100..1100));
                self.roll_on();
                if self.running.len() < AT_ONCE
                    && let Some(fault) = self.draw(end)
                {
                    self.inflict(fault);
                }
            }
        }
    }

    /// Kills a client in the fault-free period, abandoning its locks and waits. A new client
    /// replaces it.
    pub(crate) fn kill_client(&mut self) {
        let machine = FIRST_CLIENT + self.rng.random_range(0..CLIENTS) as u16;
        self.inflict(Fault::KillClient(machine));
    }

    fn draw(&mut self, end: Instant) -> Option<Fault> {
        if self.kinds.is_empty() {
            return None;
        }
        let kind = self.kinds[self.rng.random_range(0..self.kinds.len())];
        let mut machines = self.world.machines();
        machines.shuffle(self.rng);
        // Faults on the leader are the most likely to expose bugs.
        let aim = operator::leader().filter(|_| self.rng.random_ratio(1, 3));
        machines.sort_by_key(|machine| Some(*machine) != aim);
        let (one, other) = (machines[0], machines[machines.len() - 1]);
        if !self.world.has_backup() || self.rng.random_range(0..4) == 0 {
            self.world.back_up(one);
        }
        let client = FIRST_CLIENT + self.rng.random_range(0..CLIENTS) as u16;
        let fault = match kind {
            0 => Fault::Kill(one, self.rng.random()),
            1 => Fault::KillAll(self.world.started()),
            2 => Fault::Stop(one),
            3 => Fault::Isolate(one),
            4 if self.rng.random() => Fault::OneWay(one as u16, other as u16),
            4 if self.rng.random() => Fault::OneWay(one as u16, client),
            4 => Fault::OneWay(client, one as u16),
            5 => Fault::Client(client, one),
            6 => Fault::Slow(net::Shape {
                delay: (200, self.rng.random_range(5_000..80_000)),
                lost: self.rng.random_range(0..120),
            }),
            7 => Fault::Pause(if self.rng.random() {
                client
            } else {
                one as u16
            }),
            8 => Fault::Stall(one, Duration::from_millis(self.rng.random_range(20..1500))),
            9 => Fault::BreakDisk(one),
            10 => Fault::KillClient(client),
            11 => Fault::Wall(one, self.rng.random_range(-100_000..100_000)),
            12 => Fault::StepBack(one, Duration::from_millis(self.rng.random_range(1..1500))),
            13..=15 if self.world.shape.groups > 1 => Fault::Move,
            16 if self.world.has_backup()
                && Instant::now() + Duration::from_millis(RESTORE_MS) < end =>
            {
                Fault::Restore
            }
            // The cluster cannot tolerate losing a second disk before the first replica is
            // replaced.
            _ if !self.is_whole() => return None,
            // Most replicas are new by now. Test that they find each other using only what is on
            // their disks.
            17 if self.world.added() > 2 => Fault::KillAll(self.world.started()),
            17 if machines.len() > 1 => Fault::Replace(one, self.rng.random()),
            18 => self.resize(&machines),
            19 if self.world.may_upgrade(one) => Fault::Upgrade(one),
            _ => return None,
        };
        self.fits(&fault).then_some(fault)
    }

    fn is_whole(&self) -> bool {
        let lost = |running: &Running| matches!(running.fault, Fault::Replace(..) | Fault::Restore);
        self.world.is_whole() && !self.running.iter().any(lost)
    }

    /// Adds two replicas or removes two.
    fn resize(&mut self, machines: &[u64]) -> Fault {
        let free: Vec<u64> = (1..=MACHINES)
            .filter(|at| !machines.contains(at))
            .take(2)
            .collect();
        if machines.len() == 1 || (!free.is_empty() && self.rng.random()) {
            Fault::Resize(Vec::new(), free)
        } else {
            Fault::Resize(machines[..2].to_vec(), Vec::new())
        }
    }

    /// Continues a rolling upgrade with the next replica, alongside the other faults.
    fn roll_on(&mut self) {
        if let Some(next) = self.world.outdated()
            && self.world.may_upgrade(next)
            && self.fits(&Fault::Upgrade(next))
        {
            self.inflict(Fault::Upgrade(next));
        }
    }

    fn fits(&self, fault: &Fault) -> bool {
        let taken = fault.replicas();
        let collides = |running: &Running| {
            std::mem::discriminant(&running.fault) == std::mem::discriminant(fault)
                || running.fault.replicas().iter().any(|id| taken.contains(id))
                || matches!(running.fault, Fault::Pause(machine) if taken.contains(&u64::from(machine)))
        };
        !self.running.iter().any(collides)
    }

    fn inflict(&mut self, fault: Fault) {
        self.count += 1;
        let length = match self.rng.random_range(0..4) {
            // Long enough that its session must have expired.
            _ if matches!(fault, Fault::KillClient(_)) => 4 * TTL_MS,
            _ if matches!(fault, Fault::Restore) => RESTORE_MS,
            _ if matches!(fault, Fault::Move) => self.rng.random_range(1000..6000),
            _ if matches!(fault, Fault::Resize(..) | Fault::Upgrade(_)) => {
                self.rng.random_range(20..300)
            }
            0 => self.rng.random_range(20..300),
            3 => self.rng.random_range(2000..4500),
            _ => self.rng.random_range(300..2500),
        };
        let affects = fault.affects(self.world);
        let running = Running {
            number: self.count,
            affects,
            fault,
            until: Instant::now() + Duration::from_millis(length),
        };
        tell(&running, Action::Install, FaultStatus::Started);
        self.begin(&running.fault.clone());
        tell(&running, Action::Install, FaultStatus::Installed);
        self.running.push(running);
    }

    fn begin(&mut self, fault: &Fault) {
        match *fault {
            Fault::Kill(id, dark) => self.world.kill_replica(id, dark, self.rng),
            Fault::KillAll(ref all) => all
                .iter()
                .for_each(|id| self.world.kill_replica(*id, true, self.rng)),
            Fault::Restore => {
                (1..=MACHINES).for_each(|id| self.world.kill_replica(id, false, self.rng))
            }
            Fault::Resize(ref old, ref new) => self.world.change_replicas(old, new, self.rng),
            Fault::Move => self.moving = Some(operator::move_buckets()),
            Fault::Upgrade(id) => {
                self.world.stop_replica(id);
                self.world.install_next(id);
            }
            Fault::KillClient(machine) => self.world.replace_client(machine, self.rng),
            Fault::Stop(id) => self.world.stop_replica(id),
            Fault::Isolate(id) => links(id).into_iter().for_each(|(a, b)| net::cut(a, b)),
            Fault::OneWay(from, to) => net::cut(from, to),
            Fault::Client(machine, id) => {
                net::cut(machine, id as u16);
                net::cut(id as u16, machine);
            }
            Fault::Slow(shape) => net::shape(shape),
            Fault::Pause(machine) => self.world.pause(machine, true),
            Fault::Stall(id, by) => self.world.stall_disk(id, by),
            Fault::BreakDisk(id) => self.world.break_disk(id),
            Fault::Replace(id, anew) => {
                self.world.kill_replica(id, false, self.rng);
                if anew {
                    self.world.start_wiped(id);
                }
            }
            Fault::Wall(id, ms) => self.world.step_wall(id, ms),
            Fault::StepBack(id, by) => self.world.step_back(id, by),
        }
    }

    fn undo(&mut self, running: Running) {
        tell(&running, Action::Heal, FaultStatus::Started);
        match running.fault {
            Fault::Kill(id, _) => self.world.start_replica(id),
            Fault::KillAll(ref all) => all.iter().for_each(|id| self.world.start_replica(*id)),
            Fault::Restore => self.world.restore(),
            Fault::Move => self.moving.iter().for_each(AbortHandle::abort),
            Fault::Resize(..) => {}
            Fault::Upgrade(id) | Fault::Stop(id) | Fault::BreakDisk(id) => {
                let dark = self.rng.random();
                self.world.kill_replica(id, dark, self.rng);
                self.world.start_replica(id);
            }
            Fault::Replace(id, _) => self.world.change_replicas(&[id], &[id], self.rng),
            Fault::Isolate(id) => links(id).into_iter().for_each(|(a, b)| net::mend(a, b)),
            Fault::OneWay(from, to) => net::mend(from, to),
            Fault::Client(machine, id) => {
                net::mend(machine, id as u16);
                net::mend(id as u16, machine);
            }
            Fault::Slow(_) => net::shape(self.usual),
            Fault::Pause(machine) => self.world.pause(machine, false),
            Fault::Stall(id, _) => self.world.stall_disk(id, Duration::ZERO),
            // Do not undo a step back, because moving a monotonic clock forward may end leases
            // early.
            Fault::KillClient(_) | Fault::Wall(..) | Fault::StepBack(..) => {}
        }
        tell(&running, Action::Heal, FaultStatus::Healed);
    }
}

/// Both directions of a replica's links to the others.
fn links(id: u64) -> Vec<(u16, u16)> {
    let others = (1..=MACHINES).filter(|other| *other != id);
    others
        .flat_map(|other| [(id as u16, other as u16), (other as u16, id as u16)])
        .collect()
}

fn tell(running: &Running, action: Action, status: FaultStatus) {
    let hit = || {
        running
            .affects
            .iter()
            .map(|one| one.as_str().into())
            .collect()
    };
    let told = Told {
        id: format!("f{}", running.number).into(),
        fault: format!("{:?}", running.fault).into(),
        kind: Ok(Some(running.fault.kind())),
        action,
        targets: hit(),
        affects: hit(),
        may_end: false,
        serves: None,
        status: Some(status),
        reason: None,
        receipt: Value::Null,
    };
    record::note(NEMESIS, F::Fault, None, Body::Fault(Box::new(told)));
}

/// Records the start of a phase.
pub(crate) fn phase(phase: Phase) {
    let (phase, check) = (Some(phase), None);
    record::note(CONTROLLER, F::Phase, None, Body::Phase { phase, check });
}
