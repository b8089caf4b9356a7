//! Generates lists of moves, each of which is one step of one client, such as `A.acquire`.
//!
//! The search tries every valid move after every list, shortest lists first. It keeps a list if its
//! last move is made in a *situation* that no earlier list has reached. A situation describes the
//! other clients by their relation to the one that moves, so a list is never repeated with its
//! clients swapped. There are two kinds of situation:
//!
//! - [`lists`] makes each move in each state of the lock, which is who holds it and who waits.
//! - [`sequels`] makes each call after each thing that can have happened to its client, such as a
//!   refusal or the loss of its lease. That finds the state which a client wrongly keeps.
//!
//! A is the client under test, A2 is a second caller in its process, and B is a rival. Every case
//! has an *ending*, in which a rival tries for the lock, all clients release it, and it is acquired
//! again.

use std::collections::HashSet;
use std::hash::Hash;

use fencepost_history::Mode;
use rand::seq::IndexedRandom;
use rand::{Rng, RngExt};

use crate::lock::Actor::{self, A, A2, B, C};
use crate::lock::{List, Lock, Model, Move, Name, PLAYERS, Verb};

/// The most moves in one of the [`lists`]. `--thorough` allows one more.
pub(super) const LENGTH: usize = 3;

/// The most moves in a sequel: two for what happens to a client, one by a rival, and the call.
const SEQUEL_LENGTH: usize = 4;

/// How many moves a random list has, unless no further move is valid.
const RANDOM_LENGTHS: std::ops::RangeInclusive<usize> = 5..=9;

/// What a client is to the client that moves.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Relation {
    Itself,
    SameProcess,
    Rival,
}

impl Relation {
    fn of(other: Actor, mover: Actor) -> Relation {
        if other == mover {
            Relation::Itself
        } else if other.worker() == mover.worker() {
            Relation::SameProcess
        } else {
            Relation::Rival
        }
    }
}

/// The last thing that has happened to a client which now neither holds the lock nor waits.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Event {
    Released,
    Refused,
    Cancelled,
    LostInPause,
    LostInOutage,
    /// An outage has closed its connections while it held nothing.
    Disconnected,
    Restarted,
}

/// A list, and the state that it leaves.
#[derive(Clone, Default)]
struct Node {
    list: List,
    model: Model,
    /// The last events of A and A2, by their slots.
    events: [Option<Event>; 2],
}

impl Node {
    /// The node after one more move, or `None` if this lock cannot make that move now.
    fn after(&self, next: Move, lock: &Lock) -> Option<Node> {
        // A and A2 are interchangeable until one of them has moved.
        if next.who == A2 && !self.list.has(|step| step.who == A) {
            return None;
        }

        let mut model = self.model.clone();
        let needs = model.needs(&next);
        model.apply(next, lock).ok()?;
        if needs.into_iter().any(|need| lock.lacks(need).is_some()) {
            return None;
        }

        Some(Node {
            list: self.list.then(&[next]),
            events: [A, A2].map(|client| self.event_after(next, client, &model)),
            model,
        })
    }

    /// A sort key that puts the lists first which are quick, and have only what a situation needs.
    fn complexity(&self) -> impl Ord + use<> {
        let faults = self.list.0.iter().filter(|step| step.verb.is_fault());
        (
            faults.count(),
            self.list.has(|step| step.is_long),
            self.list.has(|step| step.who == A2),
        )
    }

    /// The last event of `client` once the move `next` has led to the state `after`.
    fn event_after(&self, next: Move, client: Actor, after: &Model) -> Option<Event> {
        let earlier = self.events[client.slot()];
        let loses_lock = self.model.holds(client, Name::Lock) && after.has_lost(client);

        match next.verb {
            Verb::Outage if loses_lock => Some(Event::LostInOutage),
            _ if loses_lock => Some(Event::LostInPause),
            Verb::Restart => (client == A).then_some(Event::Restarted),
            _ if next.who != client || next.skips_release => earlier,
            Verb::Outage => earlier.or(Some(Event::Disconnected)),
            Verb::Release => Some(Event::Released),
            Verb::Try | Verb::Timeout => Some(Event::Refused),
            Verb::Cancel => Some(Event::Cancelled),
            Verb::Acquire | Verb::Wait => None,
            _ => earlier,
        }
    }
}

/// For each situation, the simplest list of up to `length` of the `moves` that reaches it.
/// `situations` gives those of a move after a node. A node is extended only if it has a new
/// `state`.
fn search<State: Eq + Hash, Situation: Eq + Hash>(
    lock: &Lock,
    moves: &[Move],
    length: usize,
    state: impl Fn(&Node) -> Option<State>,
    situations: impl Fn(&Node, Move) -> Vec<Situation>,
) -> Vec<List> {
    let (mut states, mut reached) = (HashSet::new(), HashSet::new());
    let mut found = Vec::new();

    let mut level = vec![Node::default()];
    for _ in 0..length {
        let mut steps = Vec::new();
        for node in &level {
            let valid = moves
                .iter()
                .filter_map(|next| Some((*next, node.after(*next, lock)?)));
            steps.extend(valid.map(|(next, after)| (node, next, after)));
        }
        // Of equal lists, that of A wins, because the proxy and the ending show the most about A.
        steps.sort_by_cached_key(|(_, next, after)| (after.complexity(), next.who.slot()));

        let mut longer = Vec::new();
        for (node, next, after) in steps {
            let known = reached.len();
            reached.extend(situations(node, next));
            if reached.len() > known {
                found.push(after.list.clone());
            }
            if state(&after).is_some_and(|state| states.insert(state)) {
                longer.push(after);
            }
        }
        level = longer;
    }
    found
}

/// Each of these verbs by each client, on the main lock and without options.
fn plain_moves(verbs: &[Verb]) -> Vec<Move> {
    let of_client = |who| verbs.iter().map(move |verb| Move::plain(who, *verb));
    Vec::from_iter(PLAYERS.into_iter().flat_map(of_client))
}

/// The moves that change or test who holds a lock, with all their options.
fn lock_moves() -> Vec<Move> {
    use Verb::*;
    let mut moves = Vec::new();
    for plain in plain_moves(&[Acquire, Try, Wait, Timeout, Cancel, Release, Kill, Pause]) {
        if plain.verb.requests_lock() {
            moves.extend(Mode::ALL.iter().map(|&mode| Move { mode, ..plain }));
        } else {
            moves.push(plain);
        }

        if plain.verb == Acquire {
            let long = Move {
                is_long: true,
                ..plain
            };
            moves.extend(Mode::ALL.iter().map(|&mode| Move { mode, ..long }));
        }
        if matches!(plain.verb, Acquire | Release) && plain.who != B {
            let name = Name::Other;
            moves.push(Move { name, ..plain });
        }
    }
    moves
}

/// A move or a hold in a situation. `Move::who` is replaced by the relation.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Stake {
    relation: Relation,
    verb: Verb,
    name: Name,
    mode: Mode,
    is_long: bool,
}

/// The move `next`, followed by the holds and the wait that can affect it. Returns `None` if the
/// move is not worth a case in any state.
fn lock_situation(node: &Node, next: Move) -> Option<Vec<Stake>> {
    let main_stakes = node.model.stakes().filter(|stake| stake.name == Name::Lock);

    // A long lease matters only where it meets one usual lease: the short expiry can replace it, or
    // a waiter may apply its own lease to the holder.
    let compares_leases = match next.verb {
        Verb::Acquire | Verb::Wait => next.name == Name::Lock && main_stakes.count() == 1,
        Verb::Release => main_stakes.filter(|stake| stake.verb != Verb::Wait).count() == 2,
        _ => false,
    };
    let long_leases = node
        .list
        .0
        .iter()
        .chain([&next])
        .filter(|step| step.is_long);
    if long_leases.count() > usize::from(compares_leases) {
        return None;
    }

    // A second lock can only expose what a process keeps for all of its holds, in any mode.
    let has_second_lock =
        next.name == Name::Other || node.list.has(|step| step.name == Name::Other);
    let is_plain = node.list.then(&[next]).mode() == Mode::Exclusive;
    if has_second_lock && !(is_plain && node.model.holds(A, Name::Lock)) {
        return None;
    }

    let can_affect = |stake: &&Move| match (next.verb.requests_lock(), next.name) {
        (true, Name::Lock) => stake.name == Name::Lock,
        (true, Name::Other) => *stake == &node.list.0[0],
        (false, _) => true,
    };
    let relative = |step: &Move| Stake {
        relation: Relation::of(step.who, next.who),
        verb: step.verb,
        name: step.name,
        mode: step.mode,
        is_long: step.is_long,
    };
    let stakes = node.model.stakes().filter(can_affect);
    Some(Vec::from_iter(
        [&next].into_iter().chain(stakes).map(relative),
    ))
}

/// The lists of up to `length` moves that make each move in each state of the lock.
pub(super) fn lists(lock: &Lock, length: usize) -> Vec<List> {
    // The two locks are interchangeable until one of them has been used.
    let state = |node: &Node| (node.list.0[0].name == Name::Lock).then(|| node.model.clone());
    let situations = |node: &Node, next| Vec::from_iter(lock_situation(node, next));
    let mut found = search(lock, &lock_moves(), length, state, situations);

    // A single move is an operation, which has a case of its own.
    found.retain(|list| list.0.len() > 1);
    found
}

/// The calls, and the faults that a client survives. A timeout comes before a try, so that it
/// stands for both as the cause of a refusal.
fn client_moves() -> Vec<Move> {
    use Verb::*;
    let verbs = [
        Acquire, Timeout, Try, Cancel, Wait, Release, Renew, Pause, Takeover, Outage, Restart,
    ];
    let mut moves = plain_moves(&verbs);
    moves.push(Move {
        skips_release: true,
        ..Move::plain(A, Try)
    });
    moves.push(Move::plain(B, Kill));
    moves
}

/// A move that follows an event of A's process.
#[derive(PartialEq, Eq, Hash)]
struct Sequel {
    event: Event,
    /// The client of the event.
    relation: Relation,
    verb: Verb,
    skips_release: bool,
    /// Who holds the lock, if the move could take it from them.
    holder: Option<Relation>,
}

fn sequel_situations(node: &Node, next: Move) -> Vec<Sequel> {
    use Event::*;
    let mut situations = Vec::new();
    for client in [A, A2] {
        let Some(event) = node.events[client.slot()] else {
            continue;
        };

        let relation = Relation::of(client, next.who);
        let has_used_lock = !matches!(event, Disconnected | Restarted);
        let can_show_event = match (relation, next.verb) {
            // A client that has not let go of the lock keeps a dead holder's lease alive.
            (Relation::Rival, Verb::Kill) | (Relation::SameProcess, Verb::Acquire) => has_used_lock,
            (Relation::Itself, Verb::Acquire | Verb::Try | Verb::Renew | Verb::Release) => true,
            // These events take no time. After the others, a try stands for a wait.
            (Relation::Itself, Verb::Wait) => {
                matches!(event, Released | Refused | Cancelled | Disconnected)
            }
            _ => false,
        };

        let is_stale_call =
            event == LostInPause && matches!(next.verb, Verb::Renew | Verb::Release);
        let holder = node.model.stakes().next().filter(|_| is_stale_call);
        situations.extend(can_show_event.then(|| Sequel {
            event,
            relation,
            verb: next.verb,
            skips_release: next.skips_release,
            holder: holder.map(|hold| Relation::of(hold.who, next.who)),
        }));
    }
    situations
}

/// The lists that make each call after each event of its client.
pub(super) fn sequels(lock: &Lock) -> Vec<List> {
    // No list goes on after a wait, because a grant that ends one may have little of its lease
    // left.
    let state = |node: &Node| {
        let has_waited = node.list.has(|step| step.verb == Verb::Wait);
        (!has_waited).then(|| (node.model.clone(), node.events))
    };
    search(
        lock,
        &client_moves(),
        SEQUEL_LENGTH,
        state,
        sequel_situations,
    )
}

/// The ways to use the lock without a fault and leave it free, one for each last event of A. An
/// operation may send other requests after such a *history* than on a lock that is new.
pub(super) fn histories(lock: &Lock) -> Vec<List> {
    let moves = plain_moves(&[Verb::Acquire, Verb::Try, Verb::Release]);
    let state = |node: &Node| Some((node.model.clone(), node.events));
    let situations = |node: &Node, next| {
        let after = node.after(next, lock).filter(|after| after.model.is_idle());
        Vec::from_iter(after.map(|after| after.events[A.slot()]))
    };
    search(lock, &moves, LENGTH, state, situations)
}

/// The histories after which A still holds the lock: one for each way in which a rival can ask for
/// it, and one with everything that can happen during a hold. The release of such a hold may send
/// further requests, for example to wake a waiter.
pub(super) fn holds(lock: &Lock) -> Vec<List> {
    let Some(holding) = Node::default().after(Move::plain(A, Verb::Acquire), lock) else {
        return Vec::new();
    };

    let [refusal, wait] = [Verb::Try, Verb::Wait].map(|verb| Move::plain(B, verb));
    let others = [Move::plain(C, Verb::Try), Move::plain(A, Verb::Renew)];
    let mut busiest = holding.clone();
    for next in [refusal].into_iter().chain(others).chain([wait]) {
        busiest = busiest.after(next, lock).unwrap_or(busiest);
    }

    let contended = [refusal, wait].map(|next| holding.after(next, lock));
    let mut lists = Vec::from_iter(contended.into_iter().flatten().map(|node| node.list));
    if busiest.list != holding.list && !lists.contains(&busiest.list) {
        lists.push(busiest.list);
    }
    lists
}

/// A valid list that is longer than the generated ones.
pub(crate) fn random(lock: &Lock, rng: &mut impl Rng) -> List {
    let mut moves = [lock_moves(), client_moves()].concat();
    // After A's death, only B could move. A long lease would outlast the rest of the list.
    moves.retain(|next| !next.is_long && *next != Move::plain(A, Verb::Kill));

    let mut node = Node::default();
    for _ in 0..rng.random_range(RANDOM_LENGTHS) {
        // A hold that is not renewed lasts for only one move that takes time.
        let waits = |step: &Move| matches!(step.verb, Verb::Wait | Verb::Timeout);
        let may_wait = lock.can_hold() || !node.list.has(waits);

        let allowed = moves.iter().filter(|next| may_wait || !waits(next));
        let valid = Vec::from_iter(allowed.filter_map(|next| node.after(*next, lock)));
        // Each fault takes a lease, so calls are the more likely.
        let weight = |after: &Node| match after.list.0.last() {
            Some(last) if last.verb.is_fault() => 1,
            _ => 3,
        };
        match valid.choose_weighted(rng, weight) {
            Ok(after) => node = after.clone(),
            Err(_) => break,
        }
    }
    node.list
}

/// The valid lists that have all moves of `list` but one.
pub(crate) fn shortened(list: &List, lock: &Lock) -> Vec<List> {
    let without = |position| {
        let mut moves = list.0.clone();
        moves.remove(position);
        List(moves)
    };
    let shorter = (0..list.0.len()).map(without);
    Vec::from_iter(shorter.filter(|list| !list.0.is_empty() && list.validate(Some(lock)).is_ok()))
}

#[cfg(test)]
#[path = "generate_tests.rs"]
mod tests;
