//! Manages one real worker process of `fencepost test`, with the proxy through which it reaches the
//! servers. A worker runs lock clients, and speaks a line protocol on its standard input and
//! output.
//!
//! A worker may serve several cases at once, so this module routes each of its reports to the case
//! that the report concerns. A response goes to the case that made the call. A report about a lock
//! goes to the case with whose prefix the lock's name begins.
//!
//! One task, [`listen`], reads the worker's output and pings it. The worker responds to a ping with
//! the locks that it *claims* to hold, and is killed if it ignores a ping for too long.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Once, Weak};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use fencepost_history::Stamp;
use fencepost_history::names::names_connection_limit;
use fencepost_nemesis::{Family, Members, Proc, ProcId};
use fencepost_proxy::Proxy;
use fencepost_systems::host::log::{last_words, last_worker_lines, trim_log};
use fencepost_testbed::record::events;
use fencepost_testbed::worker::stack::{CLIENT_STACKS, STACK, Stack};
use fencepost_testbed::worker::{Asked, Heard, Link, Reading, Session, WorkerError};
use fencepost_workloads::protocol::{Hello, Init, Op, OpName, WorkerEvent};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use parking_lot::Mutex;
use tokio::net::unix::pipe::Receiver;
use tokio::process::Child;
use tokio::sync::watch;

use super::process::{Call, Process, Report, Subscriber};

/// How often a worker is usually asked which locks it holds.
pub(crate) const PING: Duration = Duration::from_millis(100);

/// A worker counts as frozen if it ignores a ping for this long plus four call timeouts. The
/// timeouts are added because a single-threaded worker cannot respond during a call.
const FROZEN: Duration = Duration::from_secs(8);

/// The size limit of a worker's log. It is lower than in a run, because every case has its own
/// logs.
const LOG_LIMIT: u64 = 2 << 20;

/// The timeout that the session is given for a request or a ping. There is none, because
/// `Worker::is_frozen` watches the pings instead.
const NO_TIMEOUT: i64 = i64::MAX;

/// How long a worker whose calls have this timeout may ignore a ping.
pub(crate) fn patience(timeout: Duration) -> Duration {
    FROZEN + 4 * timeout
}

#[derive(Clone, Debug)]
enum Status {
    Starting,
    Ready(Hello),
    /// The worker has ended. The text says how, such as "closed its output".
    Gone(String),
}

struct State {
    /// The state of the protocol, with the pipes to the worker.
    session: Session,
    /// The open operations, keyed by request id, each with the case that waits for it.
    calls: BTreeMap<usize, (Subscriber, Call, OpName)>,
    /// The cases that the worker currently serves.
    cases: Vec<Subscriber>,
    /// How many cases the worker has served in total.
    joined: usize,
    /// Whether a case has killed the worker on purpose.
    killed: bool,
    /// When the worker became ready or was last resumed. `None` while it is paused.
    running_since: Option<Instant>,
    /// The worker's stopped processes, while it is paused.
    stopped: Option<Family>,
}

/// A running worker process and its proxy. Dropping this value kills the process.
pub(crate) struct Worker {
    proxy: Proxy,
    /// The worker's PID, which is also the id of its process group.
    group: Pid,
    log: PathBuf,
    /// The origin of the times in the session's stamps.
    epoch: Instant,
    /// How long the worker may ignore a ping before it counts as frozen.
    patience: Duration,
    ping_interval: Duration,
    state: Mutex<State>,
    status: watch::Sender<Status>,
}

impl Worker {
    /// Takes over a process that leads its own process group, and waits for its response to `init`.
    ///
    /// # Errors
    /// A sentence that says why the worker did not start.
    pub(crate) async fn start(
        mut child: Child,
        proxy: Proxy,
        init: Init,
        log: PathBuf,
        ping_interval: Duration,
        start_timeout: Duration,
    ) -> Result<(Arc<Worker>, Hello), String> {
        let (link, output) =
            pipes(&mut child, &log).map_err(|e| format!("cannot open the worker's pipes: {e}"))?;
        let pid = child.id().and_then(|pid| i32::try_from(pid).ok());

        let worker = Arc::new(Worker {
            proxy,
            group: Pid::from_raw(pid.ok_or("the worker exited at once")?),
            log,
            epoch: Instant::now(),
            patience: patience(Duration::from_millis(init.timeout_ms)),
            ping_interval,
            state: Mutex::new(State {
                session: Session::new(init.worker as usize, link),
                calls: BTreeMap::new(),
                cases: Vec::new(),
                joined: 0,
                killed: false,
                running_since: None,
                stopped: None,
            }),
            status: watch::Sender::new(Status::Starting),
        });

        worker.send(&mut worker.state.lock(), Op::Init(Box::new(init)), None);
        tokio::spawn(listen(
            Arc::downgrade(&worker),
            output,
            child,
            ping_interval,
        ));

        let mut status = worker.status.subscribe();
        let started = status.wait_for(|status| !matches!(status, Status::Starting));
        let _ = tokio::time::timeout(start_timeout, started).await;

        let status = status.borrow().clone();
        match status {
            Status::Ready(hello) => Ok((worker, hello)),
            Status::Gone(why) => Err(worker.explain(&why)),
            Status::Starting => Err(worker.explain(&format!(
                "did not respond to `init` within {start_timeout:?} (see --start-timeout)"
            ))),
        }
    }

    /// Formats an error about the worker, and appends the end of its standard error.
    pub(crate) fn explain(&self, what: &str) -> String {
        let last = last_words(&self.log).map(|words| format!("; {words}"));
        let text = format!("the worker {what}{}", last.unwrap_or_default());
        if names_connection_limit(&text) {
            return format!(
                "{text}. A test runs many clients, so share one pool with `setup.once`"
            );
        }
        text
    }

    pub(crate) fn is_running(&self) -> bool {
        matches!(*self.status.borrow(), Status::Ready(_))
    }

    /// Whether the worker is running, and its proxy can record the requests of another case.
    pub(crate) fn can_serve_again(&self) -> bool {
        self.is_running() && self.proxy.capture().is_half_empty()
    }

    /// How far the worker is behind: the age of its last answered ping, minus the interval between
    /// pings.
    pub(crate) fn lag(&self) -> Duration {
        let answered = self.state.lock().session.responsive_at.unsigned_abs();
        self.epoch
            .elapsed()
            .saturating_sub(Duration::from_nanos(answered) + self.ping_interval)
    }

    /// Whether the worker has listed this feature among the `points` of its response to `init`.
    fn offers(&self, point: &str) -> bool {
        matches!(&*self.status.borrow(), Status::Ready(hello) if hello.points.contains(&point.into()))
    }

    /// Sends a line that is not a request, such as `go`.
    fn tell(&self, write: impl FnOnce(&mut Session)) {
        let session = &mut self.state.lock().session;
        write(session);
        session.send();
    }

    /// A stamp with only a time. Each case derives its own event index from that time.
    fn stamp(&self, at: Instant) -> Stamp {
        let time = at.saturating_duration_since(self.epoch).as_nanos() as i64;
        Stamp { index: 0, time }
    }

    /// Sends a request. `slot` is its key in `State::calls`, which the session returns with the
    /// response.
    fn send(&self, state: &mut State, op: Op, slot: Option<usize>) {
        let asked = Asked::new(&op, slot, self.stamp(Instant::now()), NO_TIMEOUT);
        state.session.ask(op, asked);
        state.session.send();
    }

    fn trim_log(&self) {
        static WARNED: Once = Once::new();
        if let Some(warning) = trim_log(&self.log, LOG_LIMIT) {
            WARNED
                .call_once(|| eprintln!("warning: {warning}; this applies to every worker's log"));
        }
    }

    /// Whether the worker has ignored a ping for longer than its patience. A paused worker is never
    /// frozen, and the time before it was resumed does not count.
    fn is_frozen(&self) -> bool {
        let since = self.state.lock().running_since;
        since.is_some_and(|since| since.elapsed().min(self.lag()) > self.patience)
    }

    /// Handles every line that the worker has written so far, without waiting.
    ///
    /// # Errors
    /// If the worker broke the protocol. The text completes a sentence that begins with "the
    /// worker".
    fn read(&self) -> Result<Reading, String> {
        let mut state = self.state.lock();
        let before = Instant::now();
        let mut heard = Vec::new();
        let reading = state.session.read(|line| heard.push(line));
        for line in heard {
            self.handle(&mut state, line);
        }

        // Any line that is read later was written after `before`.
        state.session.found_empty(self.stamp(before));
        reading.map_err(|e| match e {
            WorkerError::Greeting { why, .. } => why.to_string(),
            e => format!("broke the protocol: {e}"),
        })
    }

    /// Passes one line of the worker's output on to the cases that it concerns.
    fn handle(&self, state: &mut State, heard: Heard) {
        let instant = |stamp: Stamp| self.epoch + Duration::from_nanos(stamp.time.unsigned_abs());
        match heard {
            Heard::Hello(hello) => {
                state.running_since = Some(Instant::now());
                self.status.send_replace(Status::Ready(hello));
            }
            Heard::Claims { claims, pinged } => {
                state.cases.retain(|case| !case.channel.is_closed());
                for case in &state.cases {
                    let own = claims.iter().filter(|c| c.key.starts_with(&*case.prefix));
                    case.send(Report::Claims {
                        claims: own.cloned().collect(),
                        pinged: instant(pinged),
                    });
                }
            }
            Heard::Answer {
                asked,
                answer,
                after,
            } => {
                if let Some((case, call, _)) = asked.slot.and_then(|s| state.calls.remove(&s)) {
                    let after = after.map(instant);
                    case.send(Report::Answer {
                        call,
                        answer,
                        after,
                    });
                }
            }
            Heard::Event { event, after } => {
                let (WorkerEvent::Renew { key, .. } | WorkerEvent::Lost { key, .. }) = &event
                else {
                    return;
                };
                for case in state.cases.iter().filter(|c| key.starts_with(&*c.prefix)) {
                    case.send(Report::Grant {
                        event: event.clone(),
                        after: instant(after),
                        output_empty: state.session.output_empty().map(instant),
                    });
                }
            }
            Heard::Of { event, slot } => {
                if let Some((case, call, _)) = state.calls.get(&slot) {
                    case.send(Report::Progress { call: *call, event });
                }
            }
            // This is the response to an abandoned request, or to a request for stack traces.
            Heard::Late => {}
        }
    }

    /// Kills what is left of the worker, and reports its end to its cases, which fail unless it was
    /// killed on purpose. `has_exited` is true if the process has been seen to exit, and false if
    /// it is given up while it may still run, for example because it broke the protocol.
    fn ended(&self, how: String, has_exited: bool) {
        let mut state = self.state.lock();
        self.kill_at_once();

        let oldest = state
            .calls
            .values()
            .find_map(|(.., op)| events::operation(*op));
        let during = oldest.map(|f| format!(" during {f}()")).unwrap_or_default();
        let failure = (!state.killed).then(|| self.explain(&format!("{how}{during}")));

        state.calls.clear();
        for case in &state.cases {
            case.send(Report::Exit {
                how: how.clone(),
                failure: failure.clone(),
                crash: (has_exited && !state.killed).then(|| last_worker_lines(&self.log)),
            });
        }
        self.status.send_replace(Status::Gone(how));
    }

    fn family(&self) -> Family {
        Family::of(&[self.proc(0)])
    }

    fn kill_at_once(&self) {
        self.family().kill_at_once();
        // The group outlives a worker that has exited.
        let _ = killpg(self.group, Signal::SIGKILL);
    }

    /// If the worker has already ended, reports that to a case that has just joined.
    fn report_exit(&self, subscriber: &Subscriber) {
        if let Status::Gone(how) = &*self.status.borrow() {
            subscriber.send(Report::Exit {
                how: how.clone(),
                failure: Some(self.explain(how)),
                crash: None,
            });
        }
    }
}

#[async_trait]
impl Process for Worker {
    fn proxy(&self) -> &Proxy {
        &self.proxy
    }

    fn join(&self, subscriber: Subscriber) {
        let mut state = self.state.lock();
        self.report_exit(&subscriber);
        state.cases.push(subscriber);
        state.joined += 1;
    }

    fn is_private(&self) -> bool {
        self.state.lock().joined == 1
    }

    fn call(&self, subscriber: &Subscriber, call: Call, op: Op) -> u64 {
        let mut state = self.state.lock();
        let id = state.session.next_id();
        // If the worker has ended, the pending report of its exit completes the call.
        if self.is_running() {
            let open = (subscriber.clone(), call, op.name());
            state.calls.insert(id as usize, open);
            self.send(&mut state, op, Some(id as usize));
        }
        id
    }

    fn abandon(&self, id: u64) {
        let mut state = self.state.lock();
        state.calls.remove(&(id as usize));
        state.session.abandon_one(id);
    }

    fn cancel(&self, id: u64) {
        self.tell(|session| session.cancel(id));
    }

    fn throw(&self, client: u32) {
        self.tell(|session| session.throw(client));
    }

    fn go(&self, id: u64) {
        self.tell(|session| session.go(id));
    }

    fn ping(&self) {
        if self.is_running() {
            self.tell(|session| session.ping(self.stamp(Instant::now()), NO_TIMEOUT));
        }
    }

    fn ping_interval(&self) -> Duration {
        self.ping_interval
    }

    fn ask_stacks(&self) -> bool {
        let (offers, with_clients) = (self.offers(STACK), self.offers(CLIENT_STACKS));
        if offers {
            self.tell(|session| session.ask_stacks(self.stamp(Instant::now()), with_clients));
        }
        offers
    }

    fn stacks(&self) -> Option<Vec<Stack>> {
        self.state.lock().session.stacks.clone()
    }

    fn proc(&self, number: usize) -> Proc {
        Proc {
            id: ProcId::Worker(number as u32),
            root: self.group.as_raw(),
            members: Members::Tree,
            netns: None,
            addr: None,
            port: None,
        }
    }

    async fn pause(&self) -> Result<usize, String> {
        self.state.lock().running_since = None;
        let (family, result) = self.family().pause().await;
        let count = family.size();
        self.state.lock().stopped = Some(family);
        result.map(|()| count).map_err(|reason| reason.0)
    }

    fn resume(&self) {
        // Reading first proves that the worker reported no loss before it was resumed.
        if let Err(why) = self.read() {
            return self.ended(why, false);
        }
        let mut state = self.state.lock();
        state.running_since = Some(Instant::now());
        if let Some(mut stopped) = state.stopped.take() {
            stopped.resume();
        }
    }

    async fn kill(&self) -> Result<usize, String> {
        self.state.lock().killed = true;
        let ended = self.family().end(Signal::SIGKILL).await;
        ended.map_err(|reason| reason.0)
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        if !matches!(*self.status.borrow(), Status::Gone(_)) {
            self.kill_at_once();
        }
        self.trim_log();
    }
}

/// Returns the session's link to the worker, and a copy of the output pipe on which to await data.
fn pipes(child: &mut Child, log: &std::path::Path) -> std::io::Result<(Link, Receiver)> {
    let pipes = child.stdin.take().zip(child.stdout.take());
    let (stdin, stdout) = pipes.ok_or(std::io::ErrorKind::BrokenPipe)?;
    let link = Link::of_pipes(stdin, stdout)?.logging_to(log)?;
    let output = Receiver::from_owned_fd(link.output().try_clone_to_owned()?)?;
    Ok((link, output))
}

/// Why the task in [`listen`] has woken up.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wakeup {
    Output,
    PingDue,
    Exited,
}

/// Reads from a worker and pings it, until it ends or is dropped.
async fn listen(worker: Weak<Worker>, output: Receiver, mut child: Child, ping_interval: Duration) {
    let mut pings = tokio::time::interval(ping_interval);
    pings.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);

    loop {
        let wakeup = tokio::select! {
            Ok(()) = output.readable() => {
                // The session reads from the pipe itself, so this only clears the readiness.
                let _ = output.try_io(|| Err::<(), _>(std::io::ErrorKind::WouldBlock.into()));
                Wakeup::Output
            }
            _ = pings.tick() => Wakeup::PingDue,
            _ = child.wait() => Wakeup::Exited,
        };
        let Some(worker) = worker.upgrade() else {
            return;
        };

        match worker.read() {
            Ok(Reading::Drained) if wakeup != Wakeup::Exited => {}
            // The worker has exited, or has closed its output and probably exits soon.
            Ok(_) => {
                let status = tokio::time::timeout(Duration::from_secs(2), child.wait()).await;
                return match status {
                    Ok(Ok(status)) => worker.ended(format!("exited ({status})"), true),
                    _ => worker.ended("closed its output".into(), false),
                };
            }
            Err(why) => return worker.ended(why, false),
        }

        if wakeup == Wakeup::PingDue {
            if worker.is_frozen() {
                let seconds = worker.patience.as_secs();
                let how = format!("stopped responding, even to pings, for {seconds} s");
                return worker.ended(how, false);
            }
            worker.ping();
            worker.trim_log();
        }
    }
}
