//! A background task on each node that coordinates work between Raft groups. It moves locks from
//! one group to another, frees a moved lock after its holder's session has ended in the original
//! group, and switches each group to the data format that the cluster has activated.
//!
//! This work needs no central coordinator that could crash. Every node has a replica of every
//! group, so each group's leader reads the state of the other groups locally, and proposes the next
//! step for its own group. The state that it reads is committed but may be stale. That is safe,
//! because a step that arrives late has no effect.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::oneshot::{self};

use crate::flaw::{self, Flaw};
use crate::group::{Cmd, Group, ReplyTo};
use crate::host;
use crate::http::{App, group_of};
use crate::machine::{Op, SessionId, Step};

/// The polling interval when idle. After a session ends, its moved locks are freed up to this much
/// later than its other locks.
const IDLE: Duration = Duration::from_millis(50);
/// The polling interval while buckets move. It is short because clients are waiting for them.
const MOVING: Duration = Duration::from_millis(5);
/// The maximum number of guests that one log entry removes.
const DISMISSED: usize = 1024;

/// Runs this node's share of the work until the future is dropped.
pub(crate) async fn run(app: Arc<App>) {
    let groups: Vec<&Group> = app.groups.iter().chain([&app.map_group]).collect();
    // Each group has at most one step pending. A group that cannot commit does not block the
    // others.
    let mut answers: Vec<_> = groups.iter().map(|_| oneshot::channel().1).collect();
    let mut next_look = host::now();
    loop {
        let look = host::now() >= next_look;
        if look {
            next_look = host::now() + IDLE;
        }
        for ((group, replica), answer) in groups.iter().zip(&*app.replicas).zip(&mut answers) {
            let format = group.shared.machine().format();
            app.book.formats.follow(format);
            tell_guests(&app, group);
            if !replica.is_leader() || matches!(answer.try_recv(), Err(TryRecvError::Empty)) {
                continue;
            }
            let step = next_step(&app, group).or_else(|| look.then(|| dismissal(&app, group))?);
            // Read the format after choosing the step, so that it is at least the format that the
            // step needs.
            let in_force = app.map_group.shared.machine().format();
            let op = if format < in_force {
                Some(Op::Format(in_force))
            } else {
                step.map(|step| Op::Move(Box::new(step)))
            };
            if let Some(op) = op {
                let (tx, rx) = oneshot::channel();
                *answer = rx;
                group.send(Cmd::Propose {
                    op,
                    to: ReplyTo::One(tx),
                });
            }
        }
        let moving = app.map_group.shared.machine().current_move().is_some();
        host::sleep(if moving { MOVING } else { IDLE }).await;
    }
}

/// Returns the step that the current move needs from this group, if any. It never locks two state
/// machines at once.
fn next_step(app: &App, group: &Group) -> Option<Step> {
    let now = app.map_group.shared.machine().current_move()?.clone();
    let giver = app.groups.get(now.from as usize)?;
    let taker = app.groups.get(now.to as usize)?;
    let has_done = |group: &Group| group.shared.machine().has_done(now.number);
    if has_done(group) {
        None
    } else if group.id == giver.id {
        Some(Step::Freeze(now))
    } else if group.id == taker.id {
        let offset = taker.shared.machine().unpacked();
        giver.shared.machine().part(&now, offset).map(Step::Copy)
    } else {
        (group.id == app.map_group.id && has_done(taker)).then_some(Step::HandOver(now.number))
    }
}

fn home(app: &App, session: SessionId) -> Option<&Group> {
    app.groups.get(group_of(session) as usize)
}

fn dismissal(app: &App, group: &Group) -> Option<Step> {
    let guests: Vec<_> = group.shared.machine().guests().collect();
    let ended = guests.into_iter().filter(|(id, left)| {
        home(app, *id).is_some_and(|home| home.shared.machine().has_ended(*id, *left))
    });
    let ended: Vec<SessionId> = ended.map(|(id, _)| id).take(DISMISSED).collect();
    (!ended.is_empty() && !flaw::active(Flaw::GuestsStay)).then_some(Step::Dismiss(ended))
}

/// Forwards notifications about guests to their home groups, which is where their clients listen.
fn tell_guests(app: &App, group: &Group) {
    let unheard = group.shared.hub().unheard();
    for (session, notice) in unheard {
        if let Some(home) = home(app, session).filter(|home| home.id != group.id) {
            home.shared.hub().tell(session, &notice);
        }
    }
}
