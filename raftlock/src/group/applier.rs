//! Applies a Raft group's committed log entries to the lock state machine. It sends each reply to
//! the caller that made the request, and passes on side effects, such as a grant to the next
//! waiter, to the affected clients and the leader's timers.

use std::sync::Arc;

use tokio::sync::mpsc;

use super::batch::Batch;
use super::reply::Answer;
use super::shared::Shared;
use crate::host;
use crate::machine::{Effect, Op, Reply};

/// A notification from the applier to the driver, in log order.
pub(crate) enum Applied {
    /// Effects of one entry.
    Effects(Vec<Effect>),
    /// A `Lead` entry of this term was applied.
    Led(u64),
}

/// Applies committed batches of one group on one node.
pub(crate) struct Applier {
    shared: Arc<Shared>,
    node: u64,
    boot: u64,
    driver: mpsc::UnboundedSender<Applied>,
    #[cfg(test)]
    flawed: super::own_clock::OwnClock,
}

impl Applier {
    /// `boot` is the number that identifies this run of the node in its batches.
    pub(crate) fn new(
        shared: Arc<Shared>,
        node: u64,
        boot: u64,
    ) -> (Self, mpsc::UnboundedReceiver<Applied>) {
        let (driver, events) = mpsc::unbounded_channel();
        (
            Applier {
                shared,
                node,
                boot,
                driver,
                #[cfg(test)]
                flawed: super::own_clock::OwnClock::default(),
            },
            events,
        )
    }

    /// Applies one committed batch.
    pub(crate) fn apply(&self, position: u64, batch: &Batch) {
        #[cfg(test)]
        let flawed = self.flawed.apply(batch);
        #[cfg(test)]
        let batch = &flawed;
        let own = batch.origin == self.node && batch.boot == self.boot;
        let mut effects = Vec::new();
        let (who, replies) = {
            let mut machine = self.shared.machine();
            // Look up the callers before applying. Their sessions predate this entry, because this
            // node drew the ids and returned them earlier.
            let who = (own && self.shared.watch.is_watched())
                .then(|| batch.ops.iter().map(|op| machine.who(op)).collect());
            let replies = machine.apply(position, batch.at_ms, &batch.ops, &mut effects);
            (who, replies)
        };
        let mut hub = self.shared.hub();
        if own {
            let watch = &self.shared.watch;
            watch.applied(batch, &replies, &effects, who);
            let (since, callers) = hub.take_timed(batch.sequence);
            if let Some(since) = since {
                watch
                    .commits
                    .add(host::now().saturating_duration_since(since));
            }
            for ((op, reply), to) in batch.ops.iter().zip(replies).zip(callers) {
                let queued = matches!(reply, Reply::Queued { .. });
                match op {
                    Op::Acquire(ask) if ask.wait_ms > 0 && !queued => {
                        hub.forget(ask.session, ask.request, &to);
                    }
                    Op::Acquire(ask) if ask.wait_ms == 0 && queued => {
                        hub.wakes_also(ask.session, ask.request, &to);
                    }
                    _ => {}
                }
                to.send(Answer::Reply(reply));
            }
        }
        for effect in &effects {
            hub.effect(effect);
        }
        drop(hub);
        if !effects.is_empty() {
            let _ = self.driver.send(Applied::Effects(effects));
        }
        for op in &batch.ops {
            if let Op::Lead { term } = op {
                let _ = self.driver.send(Applied::Led(*term));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::reply::ReplyTo;
    use super::*;
    use crate::machine::{Acquire, Machine, Mode, Name};

    #[test]
    fn a_refused_request_takes_nobodys_wake_up() {
        let shared = Shared::new(Machine::new());
        let (applier, _events) = Applier::new(Arc::clone(&shared), 1, 1);
        let mut sequence = 0;
        let mut apply = |op: Op, to: ReplyTo| {
            sequence += 1;
            let batch = Batch {
                origin: 1,
                boot: 1,
                sequence,
                at_ms: 0,
                ops: vec![op],
            };
            shared.hub().proposed(sequence, &batch.ops, vec![to]);
            applier.apply(sequence, &batch);
        };
        let open = |session| Op::Open {
            session,
            ttl_ms: 1000,
            label: Arc::from(""),
            namespace: Name::from("default"),
            max_sessions: 9,
        };
        let acquire = |session, request, name: &str, wait_ms| {
            Op::Acquire(Acquire {
                session,
                request,
                epoch: None,
                name: Name::from(name),
                mode: Mode::Exclusive,
                wait_ms,
                owner: None,
                max_waiters: 9,
                delay_ms: 0,
            })
        };
        let (tx, mut rx) = mpsc::unbounded_channel();
        let to = |id| ReplyTo::Many(tx.clone(), id);
        apply(open(1), ReplyTo::Nobody);
        apply(open(2), ReplyTo::Nobody);
        apply(acquire(1, 5, "a", 0), ReplyTo::Nobody);
        apply(acquire(2, 7, "a", 1000), to(1));
        apply(acquire(2, 7, "b", 500), to(2));
        apply(Op::Close { session: 1 }, ReplyTo::Nobody);
        let mut woken = Vec::new();
        while let Ok((id, answer)) = rx.try_recv() {
            if matches!(answer, Answer::Woken { .. }) {
                woken.push(id);
            }
        }
        assert_eq!(woken, [1]);
        assert!(shared.hub().wakes.is_empty(), "nothing is kept of it");
    }
}
