//! Sends the requests of `fencepost worker-check` to one worker, and waits for the responses. It
//! parses them with the same code as a run (`worker/session.rs`), so both reject the same lines.

use std::process::ExitStatus;
use std::time::{Duration, Instant};

use fencepost_workloads::protocol::{Answer, Op, Reply, Request, ToWorker, WorkerEvent};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use tokio::sync::watch;

use super::super::error::shown;
use super::super::link::{Link, Reading};
use super::super::session::{Asked, Heard, Session};
use crate::record::Stamp;

/// The poll timeout for the worker's output, in milliseconds.
const SLICE: u16 = 20;

/// The pipes and the exit status of a worker process that has been started.
pub struct Started {
    pub link: Link,
    pub exit: watch::Receiver<Option<ExitStatus>>,
}

/// Why a response did not come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Silence {
    TimedOut,
    Exited,
}

/// What a worker did wrong.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wrong {
    pub why: String,
    /// The offending request, as it was sent.
    pub asked: Option<String>,
    pub answered: Option<String>,
    pub silence: Option<Silence>,
}

impl Wrong {
    pub(crate) fn new(why: impl Into<String>) -> Self {
        Wrong {
            why: why.into(),
            ..Wrong::default()
        }
    }
}

struct Exchange {
    id: u64,
    asked: String,
    answer: Option<Answer>,
    answered: Option<String>,
}

pub(crate) struct Talk {
    session: Session,
    exit: watch::Receiver<Option<ExitStatus>>,
    exchanges: Vec<Exchange>,
    events: Vec<WorkerEvent>,
    limit: Duration,
}

impl Talk {
    /// Starts a conversation in which `limit` is the timeout for each response.
    pub(crate) fn with(worker: usize, started: Started, limit: Duration) -> Self {
        Self::beginning_at(1, worker, started, limit)
    }

    /// Like [`with`](Self::with), but the first request gets the id `id` instead of 1.
    pub(crate) fn beginning_at(id: u64, worker: usize, started: Started, limit: Duration) -> Self {
        Talk {
            session: Session::beginning_at(id, worker, started.link),
            exit: started.exit,
            exchanges: Vec::new(),
            events: Vec::new(),
            limit,
        }
    }

    /// Sends a request, and returns the number to pass to [`answer`](Self::answer).
    pub(crate) fn ask(&mut self, op: Op) -> usize {
        self.ask_with(op, "")
    }

    /// Sends a request with extra JSON fields, written as `,"name":value`.
    pub(crate) fn ask_with(&mut self, op: Op, more: &str) -> usize {
        let number = self.exchanges.len();
        let asked = Asked::new(&op, Some(number), Stamp::default(), 0);
        let id = self.session.ask(op.clone(), asked);
        let mut line = Vec::new();
        ToWorker::Request(Request { id, op }).write_line(&mut line);
        if !more.is_empty() {
            let outbox = self.session.outbox();
            outbox.truncate(outbox.len() - 2);
            outbox.extend(more.bytes().chain(*b"}\n"));
            line.truncate(line.len() - 2);
            line.extend(more.bytes().chain(*b"}\n"));
        }
        self.session.send();
        self.exchanges.push(Exchange {
            id,
            asked: shown(line.trim_ascii_end()),
            answer: None,
            answered: None,
        });
        number
    }

    /// Resumes the operation `id`, which the worker has suspended at a named pause point.
    pub(crate) fn go(&mut self, id: u64) {
        self.session.go(id);
        self.session.send();
    }

    /// Asks the worker to cancel an acquire.
    pub(crate) fn cancel(&mut self, number: usize) {
        self.session.cancel(self.exchanges[number].id);
        self.session.send();
    }

    /// Waits for the response to a request.
    ///
    /// # Errors
    /// If no response arrives in time, or the worker prints an invalid line.
    pub(crate) fn answer(&mut self, number: usize) -> Result<Answer, Wrong> {
        self.answer_within(number, self.limit)
    }

    /// Like `answer`, with a custom timeout.
    ///
    /// # Errors
    /// The same as for [`answer`](Self::answer).
    pub(crate) fn answer_within(
        &mut self,
        number: usize,
        limit: Duration,
    ) -> Result<Answer, Wrong> {
        let until = Instant::now() + limit;
        loop {
            if let Some(answer) = self.exchanges[number].answer.take() {
                return Ok(answer);
            }
            if Instant::now() > until {
                let why = format!("no answer within {} ms", limit.as_millis());
                return Err(Wrong {
                    silence: Some(Silence::TimedOut),
                    ..self.wrong(number, why)
                });
            }
            self.hear(number)?;
        }
    }

    /// The response to an acquire of a held lock, or `None` if the acquire keeps blocking while
    /// the worker answers pings.
    ///
    /// # Errors
    /// As [`answer`](Self::answer).
    pub(crate) fn answer_unless_blocked(&mut self, number: usize) -> Result<Option<Answer>, Wrong> {
        match self.answer(number) {
            Ok(answer) => Ok(Some(answer)),
            Err(wrong) if wrong.silence == Some(Silence::TimedOut) => {
                self.say(Op::Ping).map(|_| None).map_err(|_| wrong)
            }
            Err(wrong) => Err(wrong),
        }
    }

    /// Sends a request and waits for its response.
    ///
    /// # Errors
    /// The same as for [`answer`](Self::answer).
    pub(crate) fn say(&mut self, op: Op) -> Result<(usize, Answer), Wrong> {
        let number = self.ask(op);
        self.answer(number).map(|answer| (number, answer))
    }

    /// Whether the response has already arrived.
    pub(crate) fn is_answered(&self, number: usize) -> bool {
        self.exchanges[number].answered.is_some()
    }

    /// Waits for an event that `pick` accepts.
    ///
    /// # Errors
    /// If none arrives in time, or the worker prints an invalid line.
    pub(crate) fn event<T>(
        &mut self,
        number: usize,
        what: &str,
        pick: impl Fn(&WorkerEvent) -> Option<T>,
    ) -> Result<T, Wrong> {
        let until = Instant::now() + self.limit;
        loop {
            if let Some(found) = self.events.iter().find_map(&pick) {
                return Ok(found);
            }
            if self.is_answered(number) {
                return Err(self.wrong(number, format!("answered without {what}")));
            }
            if Instant::now() > until {
                let ms = self.limit.as_millis();
                return Err(self.wrong(number, format!("no {what} within {ms} ms")));
            }
            self.hear(number)?;
        }
    }

    /// Checks a condition about the request `number` and its response.
    ///
    /// # Errors
    /// An error with the reason `why`, if `holds` is false.
    pub(crate) fn require(&self, holds: bool, number: usize, why: &str) -> Result<(), Wrong> {
        holds.then_some(()).ok_or_else(|| self.wrong(number, why))
    }

    /// Builds an error that quotes the request `number` and its response.
    pub(crate) fn wrong(&self, number: usize, why: impl Into<String>) -> Wrong {
        let exchange = &self.exchanges[number];
        Wrong {
            why: why.into(),
            asked: Some(exchange.asked.clone()),
            answered: exchange.answered.clone(),
            silence: None,
        }
    }

    /// Waits briefly for output and processes it. Any error is attributed to the request `number`.
    fn hear(&mut self, number: usize) -> Result<(), Wrong> {
        self.session.send();
        let mut fds = [PollFd::new(self.session.link().output(), PollFlags::POLLIN)];
        // An interrupted poll is harmless, since it only shortens the wait.
        let _ = poll(&mut fds, PollTimeout::from(SLICE));
        let (exchanges, events) = (&mut self.exchanges, &mut self.events);
        let reading = self.session.read(|heard| match heard {
            Heard::Answer { asked, answer, .. } => {
                let Some(exchange) = asked.slot.and_then(|n| exchanges.get_mut(n)) else {
                    return;
                };
                let mut line = Vec::new();
                Reply {
                    id: 0,
                    answer: answer.clone(),
                }
                .write_line(&mut line);
                exchange.answered = Some(shown(line.trim_ascii_end()).replacen("\"id\":0,", "", 1));
                exchange.answer = Some(answer);
            }
            Heard::Event { event, .. } | Heard::Of { event, .. } => events.push(event),
            // Every request has a slot here, so greetings and claims arrive as responses.
            Heard::Late | Heard::Hello(_) | Heard::Claims { .. } => {}
        });
        match reading {
            Ok(Reading::Drained) => Ok(()),
            Ok(Reading::Closed) => Err(match self.exited(Duration::from_secs(2)) {
                Some(how) => Wrong {
                    silence: Some(Silence::Exited),
                    ..self.wrong(number, format!("it ended: {how}"))
                },
                None => self.wrong(number, "it closed its output but did not exit"),
            }),
            Err(e) => Err(self.wrong(number, e.to_string())),
        }
    }

    /// Closes the worker's input and waits for it to exit.
    ///
    /// # Errors
    /// If it keeps running.
    pub(crate) fn hang_up(mut self) -> Result<String, Wrong> {
        self.session.hang_up();
        self.exited(self.limit).ok_or_else(|| {
            let ms = self.limit.as_millis();
            Wrong::new(format!("is still running {ms} ms after its input ended"))
        })
    }

    /// Waits up to `within` for the worker to exit, and describes its exit status.
    fn exited(&self, within: Duration) -> Option<String> {
        let until = Instant::now() + within;
        loop {
            if let Some(status) = *self.exit.borrow() {
                return Some(status.to_string());
            }
            if Instant::now() > until {
                return None;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}
