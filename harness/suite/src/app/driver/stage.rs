//! The copies of one case, and the record of what is done to them.
//!
//! After each action, the stage *settles*: it waits until nothing more can happen by itself. That
//! is so if the kernel shows every thread of every copy asleep, and the servers either have no open
//! request or are asleep too. A slow machine therefore makes a case slower, but does not change it.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use fencepost_findings::{Evidence, Proof, ProofKind, Step};
use fencepost_reports::suite::Effect;
use fencepost_sandbox::{Activity, are_asleep};

use super::copy::{Copy, Moment, Trap};
use super::halt::Halt;
use super::world::World;
use crate::app::cases::recording::Name;
use crate::app::cases::request::CALLS;

/// The time between two looks. It grows to the second value while a copy stays busy.
const FIRST_POLL: Duration = Duration::from_millis(1);
const LONGEST_POLL: Duration = Duration::from_millis(8);

/// A server may sleep for this long before it responds, for example to batch its writes.
const RESPONSE_DELAY: Duration = Duration::from_millis(120);
/// It may sleep for longer before it greets a client, for example to look up the client's name.
const GREETING_DELAY: Duration = Duration::from_secs(2);

/// Something that happened to a copy, or to all of them.
pub(super) struct Event {
    pub moment: Moment,
    pub copy: Option<Name>,
    /// A sentence whose subject is the copy, if there is one.
    pub text: String,
    pub effect: Option<Effect>,
}

pub(super) struct Stage<'a> {
    pub world: &'a mut World,
    pub copies: Vec<Copy>,
    pub events: Vec<Event>,
    pub evidence: Evidence,
    pub began: Moment,
    /// The moment after each step of the clocks.
    pub steps: Vec<Moment>,
    /// How long the case has waited because the clocks could not be moved.
    pub waited: Duration,
    /// A copy that sends more requests than this without a rest is taken to poll for the lock.
    pub most_requests: usize,
    logs: PathBuf,
}

impl<'a> Stage<'a> {
    /// The copies' output goes to `logs`.
    pub(super) fn new(world: &'a mut World, logs: &Path) -> Stage<'a> {
        Stage {
            world,
            copies: Vec::new(),
            events: Vec::new(),
            evidence: Evidence::default(),
            began: Moment {
                real: Instant::now(),
                skipped: Duration::ZERO,
            },
            steps: Vec::new(),
            waited: Duration::ZERO,
            most_requests: usize::MAX,
            logs: logs.into(),
        }
    }

    pub(super) fn now(&self) -> Moment {
        self.moment_at(Instant::now())
    }

    pub(super) fn moment_at(&self, real: Instant) -> Moment {
        let earlier = self.steps.partition_point(|step| step.real <= real);
        let skipped = self.steps[..earlier].last().map(|step| step.skipped);
        Moment {
            real,
            skipped: skipped.unwrap_or_default(),
        }
    }

    /// The time of a moment in the trace.
    pub(super) fn nanos(&self, moment: Moment) -> i64 {
        moment.since(self.began).as_nanos() as i64
    }

    /// Starts a copy of the program, and returns its position in `copies`.
    pub(super) fn start(&mut self, name: Name, trap: Option<Trap<'_>>) -> Result<usize, Halt> {
        let command = self.world.command.clone();
        self.start_command(name, &command, &name.to_string(), trap)?;
        self.note(ProofKind::State, Some(name), "starts".into(), None);
        Ok(self.copies.len() - 1)
    }

    pub(super) fn start_command(
        &mut self,
        name: Name,
        command: &[String],
        log_name: &str,
        trap: Option<Trap<'_>>,
    ) -> Result<(), Halt> {
        let (log, now) = (self.logs.join(format!("{log_name}.log")), self.now());
        let copy = Copy::start(self.world, name, command, trap, log, now)?;
        self.copies.push(copy);
        Ok(())
    }

    /// Records an action that has taken place, in the trace and in the evidence.
    pub(super) fn note(
        &mut self,
        kind: ProofKind,
        copy: Option<Name>,
        text: String,
        effect: Option<Effect>,
    ) {
        let moment = self.now();
        let action = copy.map_or(text.clone(), |name| format!("{name} {text}"));
        let time = self.nanos(moment);

        self.evidence.steps.push(Step {
            began: Some(time),
            proof: Some(Proof::new(kind, time, action.clone())),
            ..Step::new(action)
        });
        self.events.push(Event {
            moment,
            copy,
            text,
            effect,
        });
    }

    /// Waits until nothing more can happen by itself.
    pub(super) async fn settle(&mut self) -> Result<(), Halt> {
        let began = Instant::now();
        let exchanges = Vec::from_iter(self.copies.iter().map(Copy::exchanges));

        let mut last = None;
        loop {
            let poll = (began.elapsed() / 16).clamp(FIRST_POLL, LONGEST_POLL);
            let_proxies_work(if last.is_some() { FIRST_POLL } else { poll }).await;

            // Two equal readings prove that nothing has run between them.
            let reading = self.read_activity(&exchanges);
            if reading.is_some() && reading == last {
                return Ok(());
            }
            last = reading;

            if began.elapsed() > self.world.busy_limit {
                let limit = self.world.busy_limit.as_secs();
                let reason = format!(
                    "the program or a server was still busy after {limit} s; if it needs longer, raise --start-timeout"
                );
                return Err(Halt::missing(reason));
            }
        }
    }

    /// Returns `None` if anything is at work. Otherwise the number changes whenever something has
    /// been. `exchanges` is how many each copy had when the stage began to settle.
    fn read_activity(&mut self, exchanges: &[usize]) -> Option<u64> {
        let now = self.now();
        let (mut sum, mut is_busy) = (0, false);
        let mut active = Vec::new();
        for (position, copy) in self.copies.iter_mut().enumerate() {
            let activity = copy.program.look();
            copy.observe(now);
            if copy.exchanges() - exchanges[position] > self.most_requests {
                continue;
            }

            match activity {
                Activity::Busy => is_busy = true,
                Activity::Asleep(switches) => sum += switches,
            }
            let capture = copy.proxy.capture();
            sum += capture.exchanges.len() as u64 + capture.accepted + capture.closed;
            active.push(position);
        }
        if is_busy {
            return None;
        }

        let mut awaits_server = false;
        for copy in active.into_iter().map(|position| &self.copies[position]) {
            // A server ends a session a moment after its client has gone.
            let has_connection = !copy.proxy.capture().open.is_empty() && copy.held().is_none();
            let closing = copy
                .ended
                .filter(|_| has_connection)
                .map(|ended| ended.real);

            let (unanswered, greeting) = (copy.unanswered(), copy.awaits_greeting_since());
            let is_outside = |server: usize| &*self.world.doors[server].service == CALLS;
            let mut waits = unanswered
                .iter()
                .filter_map(|exchange| exchange.forwarded)
                .chain(closing);
            awaits_server |= waits.clone().next().is_some() || greeting.is_some();
            if waits.any(|since| since.elapsed() < RESPONSE_DELAY)
                || greeting.is_some_and(|since| since.elapsed() < GREETING_DELAY)
                || unanswered
                    .iter()
                    .any(|exchange| is_outside(exchange.server))
            {
                return None;
            }
        }

        let are_servers_asleep = || {
            self.world
                .services()
                .all(|service| are_asleep(&service.pids()))
        };
        (!awaits_server || are_servers_asleep()).then_some(sum)
    }
}

/// Waits for `time`, and until the proxies have handled what had reached them before the call.
///
/// If this thread is kept from running, the timer and a proxy's socket become ready together, and
/// the runtime wakes the caller first. A copy whose request is still unread would then look idle,
/// and a step of the clocks would fire its timeout.
async fn let_proxies_work(time: Duration) {
    tokio::time::sleep(time).await;
    tokio::task::yield_now().await;
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[tokio::test]
    async fn a_stall_does_not_hide_a_connection() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let proxy = tokio::spawn(async move { listener.accept().await });
        let _client = tokio::spawn(async move {
            let connection = std::net::TcpStream::connect(address);
            std::thread::sleep(FIRST_POLL * 10);
            connection
        });

        let_proxies_work(FIRST_POLL).await;

        assert!(proxy.is_finished());
    }
}
