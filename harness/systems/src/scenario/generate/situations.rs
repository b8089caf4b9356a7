//! Writes the situations of a generated scenario: a fixed set for each named fault, which no seed
//! changes (docs/reference/situations.md).

use std::time::Duration;

use fencepost_history::FaultName;
use fencepost_nemesis::schedule::{Plan, Span};
use fencepost_nemesis::{Target, Targets};

use super::list::Possible;
use super::script::{
    Hold, KILLED, LONG_LEASE, PARTITIONED, PAUSED, RIVALS, Rounds, Script, worker,
};
use super::sharing;
use crate::scenario::situation::{Feature, Situation, Step};

/// The most servers that get a holder and a rival of their own.
const MAX_SERVERS: usize = 5;
const BRIEFLY: Span = Span::Fixed(Duration::from_millis(100));
/// The ages at which leases are renewed in `late-renewal`, as shares of the lease. They are dense
/// just after its end, because a service notices an expiry only at its next sweep. The last one
/// is for a lock that has long been free. Each row is tried with leases of its own.
const AGES: [[f64; 6]; 2] = [
    [0.993, 1.003, 1.013, 1.023, 1.033, 1.1],
    [0.999, 1.008, 1.018, 1.028, 1.05, 1.5],
];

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
    late_renewal(&mut rounds);
    if pause.is_some() {
        paused_holder(&mut rounds, cut_off);
    }
    if let Some(partition) = cut_off {
        let is_reset =
            |form: &&Plan| form.target == partition.target && form.params.contains_key("how");
        cut_off_holder(
            &mut rounds,
            partition,
            forms(FaultName::Partition).find(is_reset),
        );
    }

    // These come last, so that a worker with few clients has enough for the others.
    sharing::add_to_round(&mut rounds);

    let can_kill = forms(FaultName::Kill).next().is_some();
    sharing::add_quiet_round(&mut rounds, can_kill);

    if pause.is_some() {
        rounds.begin();
        paused_write(&mut rounds);
    }

    // Each fault on the servers gets a round, so that a violation has only one possible cause.
    if let Some(failover) = forms(FaultName::Failover).next() {
        rounds.begin();
        if failover.target.0 == [Target::Leader] {
            let about = "The leader changes while new, long and renewed locks are held, and one holder is dead.";
            dead_holder(&mut rounds, "new-leader", about, Some(failover));
        } else {
            let about = "The only server or a minority restarts while new, long and renewed locks are held, and one holder is dead.";
            dead_holder(&mut rounds, "leaderless-failover", about, Some(failover));
        }
    }
    if let Some(partition) = form(FaultName::Partition, Target::Leader) {
        rounds.begin();
        isolated_leader(&mut rounds, partition);
    }
    if let Some(pause) = form(FaultName::Pause, Target::Leader).filter(|_| servers > 1) {
        rounds.begin();
        paused_leader(&mut rounds, pause);
    }
    if can_kill {
        rounds.begin();
        let kill_all = form(FaultName::Kill, Target::All);
        let about = match kill_all {
            Some(_) => "A holder dies, and all servers restart while locks are held.",
            None => "A holder dies.",
        };
        dead_holder(&mut rounds, "restart", about, kill_all);
        if let Some(kill_all) = kill_all {
            in_silence(&mut rounds, "restart", "All servers restart", kill_all);
        }
    }
    if let Some(power_cut) = forms(FaultName::PowerCut).next() {
        rounds.begin();
        let about = "A holder dies, and the servers lose power while locks are held.";
        dead_holder(&mut rounds, "power-cut", about, Some(power_cut));
        in_silence(
            &mut rounds,
            "power-cut",
            "The servers lose power",
            power_cut,
        );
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

/// Exposes a service that confirms a renewal, and then ends the lease because it had expired.
fn late_renewal(rounds: &mut Rounds) {
    let about = "Leases are renewed at moments around their end, and a rival then tries each lock.";
    let mut script = rounds.script("late-renewal", about);

    let holders = AGES[0].map(|_| script.client(KILLED));
    let rival = script.client(RIVALS);
    for (row, ages) in AGES.iter().enumerate() {
        let locks = holders
            .map(|client| script.hold_unattended(client, &format!("{row}-{}", client.number)));
        let renewals = holders.into_iter().zip(*ages);
        script.push(renewals.map(|(client, age)| Step::RenewAt { client, age }));
        script.push(holders.map(|client| Step::AwaitResponse { client }));

        script.wait(BRIEFLY);
        script.push(locks.map(|lock| Step::Try {
            client: rival,
            lock,
        }));
    }

    script.finish(true);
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

/// Exposes a store that checks the token and changes the data in separate steps.
fn paused_write(rounds: &mut Rounds) {
    let about = "If the worker has its own store, a holder is paused after each request of its write in turn, until its successor has written.";
    let mut script = rounds.script("paused-write", about);
    script.require(Feature::OwnStore);

    let Hold {
        client: writer,
        lock,
    } = script.hold(PAUSED, "held", None);
    script.push([
        Step::Read { client: writer },
        Step::InterruptWrite { client: writer },
    ]);
    script.inject_on_worker("pause", PAUSED);

    // A correct store may make the successor wait for a row that the paused writer has locked.
    let successor = script.acquire(RIVALS, lock, None).client;
    script.push([
        Step::TryUpdate {
            client: successor,
            time: Span::Ttl(1.0),
        },
        Step::ResumeWrite { client: writer },
    ]);
    script.heal();

    // Only a read can prove that the old write came last.
    script.push([
        Step::AwaitResponse { client: writer },
        Step::Read { client: successor },
    ]);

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

/// Exposes a client without a deadline, one that takes a connection error for a renewal, and a late
/// release that frees its client's next hold.
fn cut_off_holder(rounds: &mut Rounds, partition: &Plan, reset: Option<&Plan>) {
    let about = "A holder is partitioned from every server until a rival takes its lock. Its connections are reset at first, and its packets are dropped the second time. A release that was dropped then arrives late.";
    let mut script = rounds.script("partitioned-holder", about);

    if let Some(reset) = reset {
        let lock = script.hold(PARTITIONED, "reset", None).lock;
        script.inject(reset);
        script.contend(RIVALS, std::slice::from_ref(&lock));
        script.wait(Span::Ttl(1.0));
        heal_after_takeover(&mut script, lock);
    }

    let lock = script.hold(PARTITIONED, "held", None).lock;
    let client = script.client(PARTITIONED);
    let released = script.hold_unattended(client, "released");
    script.inject(partition);
    script.contend(RIVALS, std::slice::from_ref(&lock));

    // A dropped request must first time out, whereas a reset one fails at once.
    script.wait(Span::Ttl(1.2));
    script.push([Step::StartRelease { client }]);
    script.wait(Span::Ttl(0.6));
    heal_after_takeover(&mut script, lock);

    // TCP sends the release again, although its client has given up on it.
    script.acquire_as(client, &released);
    script.contend(RIVALS, &[released]);
    script.wait(Span::Ttl(0.4));

    script.finish(false);
}

fn heal_after_takeover(script: &mut Script<'_>, lock: String) {
    script.push([Step::AwaitGrant { lock }]);
    script.wait(Span::Ttl(0.2));
    script.heal();
}

/// Exposes two leaders that both grant or renew.
fn isolated_leader(rounds: &mut Rounds, partition: &Plan) {
    let about = "The leader is isolated until another server leads, with clients on both sides.";
    let mut script = rounds.script("isolated-leader", about);

    let mut locks = script.hold_through_every_server(PARTITIONED, "minority");
    locks.extend(script.hold_through_every_server(PAUSED, "majority"));
    let free = script.lock("free");
    locks.push(free.clone());

    let [early, late] = ["early", "late"].map(|name| {
        Vec::from_iter((0..script.servers()).map(|server| {
            let client = script.client(PARTITIONED);
            let lock = script.hold_unattended(client, &format!("{name}-{server}"));
            Hold { client, lock }
        }))
    });

    // The proof of a partition can take as long as an election, so these renewals begin before it.
    keep_renewing(&mut script, &early);
    script.inject(&Plan {
        target: Targets(vec![Target::Leader, worker(PARTITIONED)]),
        ..partition.clone()
    });
    script.contend_through_every_server(PARTITIONED, &[free]);
    script.contend_through_every_server(RIVALS, &locks);
    for hold in early.iter().chain(&late) {
        script.rival(RIVALS, vec![hold.lock.clone()], 0.01, 0.1);
    }

    // An early renewal may wait for a majority and fail, and its client then turns to another
    // server. These holders therefore begin only once there is a new leader.
    script.push([Step::AwaitLeader {}]);
    keep_renewing(&mut script, &late);

    // A new leader may restart every lease, so those that the old one renews end a lease later.
    script.wait(Span::Ttl(1.2));
    script.heal();
    script.push([Step::AwaitTries { locks }]);

    script.finish(false);
}

fn keep_renewing(script: &mut Script<'_>, holds: &[Hold]) {
    script.push(holds.iter().map(|hold| Step::KeepRenewing {
        client: hold.client,
        every: Span::Ttl(0.01),
    }));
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
    script.settle();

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

/// Exposes state that the service rebuilds from the locks that are held, such as its counter of
/// tokens. Under load, the newest grant is almost always still held. `event` describes the fault.
fn in_silence(rounds: &mut Rounds, name: &str, event: &str, on_servers: &Plan) {
    rounds.begin();
    let about =
        format!("{event} while the load is silent, and the newest grant has been released.");
    let mut script = rounds.script(&format!("{name}-in-silence"), &about);

    script.push([Step::Silence {}]);
    script.wait(BRIEFLY);
    let lock = script.use_and_release(PAUSED, "released");

    script.inject(on_servers);
    script.wait(BRIEFLY);
    script.heal();
    script.try_once(lock);

    script.finish(false);
}

/// Exposes leases that follow the wall clock, and tokens that an idle lock forgets after an hour.
fn clock_jump(rounds: &mut Rounds, jump: &Plan) {
    let about = "The servers' clocks move forward and back while locks are held.";
    let mut script = rounds.script("clock-jump", about);
    script.settle();

    let mut locks = script.hold_through_every_server(PAUSED, "before");
    locks.push(script.hold(PAUSED, "long", Some(LONG_LEASE)).lock);
    script.contend_through_every_server(RIVALS, &locks);
    let idle = script.use_and_release(PAUSED, "idle");
    script.inject(jump);
    script.wait(Span::Ttl(0.25));

    script.try_once(idle);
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
    script.settle();

    let locks = vec![script.hold(PAUSED, "held", None).lock];
    script.inject(jump);
    script.contend(PARTITIONED, &locks);
    let Hold { client, lock } = script.hold(PARTITIONED, "ahead", None);
    script.push([Step::Release { client }, Step::AwaitTries { locks }]);
    script.heal();
    script.try_once(lock);

    script.finish(false);
}
