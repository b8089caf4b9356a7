//! A simulated process. Its tasks are suspended while it is paused, and dropped when it is killed.
//! Its clocks run at their own rate.

use std::cell::RefCell;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::task::AbortHandle;
use tokio::time::Instant;

use crate::host::{BEFORE, Steady};

thread_local! {
    static CURRENT: RefCell<Option<Arc<Process>>> = const { RefCell::new(None) };
}

/// How a machine's clocks differ from true time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Clock {
    /// Clock seconds per true second.
    pub rate: f64,
    /// Its wall clock at the start of the simulation, in milliseconds.
    pub wall_ms: u64,
    /// How far its monotonic clock was set back. A correct machine never does this.
    pub behind: Duration,
}

struct State {
    dead: bool,
    paused: bool,
    parked: Vec<Waker>,
    tasks: Vec<AbortHandle>,
    clock: Clock,
    /// The newest format of the release that it runs.
    format: Option<u32>,
}

/// One run of a program on a machine.
pub(crate) struct Process {
    /// The machine's number in the network.
    pub machine: u16,
    /// The replica's number; a client has none.
    pub replica: u64,
    start: Instant,
    steady: Steady,
    state: Mutex<State>,
}

impl Process {
    /// Creates a running process. `start` is when the simulation began.
    pub(crate) fn new(machine: u16, replica: u64, start: Instant, clock: Clock) -> Arc<Self> {
        let state = State {
            dead: false,
            paused: false,
            parked: Vec::new(),
            tasks: Vec::new(),
            clock,
            format: None,
        };
        Arc::new(Process {
            machine,
            replica,
            start,
            steady: Steady::default(),
            state: Mutex::new(state),
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Starts a task of this process.
    pub(crate) fn spawn(self: &Arc<Self>, future: impl Future<Output = ()> + Send + 'static) {
        let scoped = Scoped {
            process: Some(Arc::clone(self)),
            inner: Box::pin(future),
        };
        let task = tokio::spawn(scoped);
        self.state().tasks.push(task.abort_handle());
    }

    /// Kills the process as SIGKILL would. None of its tasks is polled again.
    pub(crate) fn kill(&self) {
        let tasks = {
            let mut state = self.state();
            state.dead = true;
            std::mem::take(&mut state.tasks)
        };
        for task in tasks {
            task.abort();
        }
    }

    /// Pauses the process as SIGSTOP would, or resumes it.
    pub(crate) fn pause(&self, paused: bool) {
        let parked = {
            let mut state = self.state();
            state.paused = paused;
            if paused {
                Vec::new()
            } else {
                std::mem::take(&mut state.parked)
            }
        };
        parked.into_iter().for_each(Waker::wake);
    }

    /// Makes the process act as the release with this format. Call it before spawning tasks.
    pub(crate) fn set_format(&self, format: u32) {
        self.state().format = Some(format);
    }

    /// Runs `work` synchronously as this process.
    pub(crate) fn enter<T>(self: Arc<Self>, work: impl FnOnce() -> T) -> T {
        let before = CURRENT.replace(Some(self));
        let done = work();
        CURRENT.set(before);
        done
    }

    pub(crate) fn is_dead(&self) -> bool {
        self.state().dead
    }

    /// Sets the wall clock forward or back.
    pub(crate) fn step_wall(&self, ms: i64) {
        let mut state = self.state();
        state.clock.wall_ms = state.clock.wall_ms.saturating_add_signed(ms);
    }

    /// Sets the monotonic clock back.
    pub(crate) fn step_back(&self, by: Duration) {
        self.state().clock.behind += by;
    }

    /// What its machine's monotonic clock shows.
    fn shown(&self) -> Duration {
        let Clock { rate, behind, .. } = self.state().clock;
        let passed = Instant::now().saturating_duration_since(self.start);
        (BEFORE + passed.mul_f64(rate)).saturating_sub(behind)
    }

    fn now(&self) -> Instant {
        let (now, _) = self.steady.read(|| self.shown());
        self.start + now - BEFORE
    }

    fn true_time(&self, local: Instant) -> Instant {
        // Reading the clock detects whether it has been stepped since the last read.
        self.now();
        let Clock { rate, behind, .. } = self.state().clock;
        let since = local.saturating_duration_since(self.start);
        let shown = (since + behind).saturating_sub(self.steady.ahead());
        self.start + shown.div_f64(rate)
    }
}

fn current() -> Option<Arc<Process>> {
    CURRENT.with_borrow(Clone::clone)
}

/// The machine whose process is being polled.
pub(crate) fn machine() -> u16 {
    current().map_or(0, |process| process.machine)
}

/// The process that is being polled, or `None` outside of any process.
pub(crate) fn owner() -> Option<Arc<Process>> {
    current()
}

/// The newest format that the current process supports.
pub(crate) fn format() -> Option<u32> {
    current()?.state().format
}

/// The monotonic clock of the current process.
pub(crate) fn now() -> Option<Instant> {
    Some(current()?.now())
}

/// When the current process's clock will show `local`.
pub(crate) fn true_time(local: Instant) -> Option<Instant> {
    Some(current()?.true_time(local))
}

/// The wall clock of the current process.
pub(crate) fn wall_ms() -> Option<u64> {
    let process = current()?;
    let Clock { rate, wall_ms, .. } = process.state().clock;
    let passed = Instant::now().saturating_duration_since(process.start);
    Some(wall_ms + passed.mul_f64(rate).as_millis() as u64)
}

/// Registers a task with the current process, so that it is aborted when the process is killed.
pub(crate) fn spawned(task: AbortHandle) {
    if let Some(process) = current() {
        process.state().tasks.push(task);
    }
}

/// The true time since the simulation began, which no simulated process can observe.
pub(crate) fn since(start: Instant) -> Duration {
    Instant::now().saturating_duration_since(start)
}

/// A future that belongs to a process.
pub(crate) struct Scoped<F> {
    process: Option<Arc<Process>>,
    inner: Pin<Box<F>>,
}

impl<F> Scoped<F> {
    /// Attaches the future to the current process.
    pub(crate) fn new(future: F) -> Self {
        Scoped {
            process: current(),
            inner: Box::pin(future),
        }
    }
}

impl<F: Future> Future for Scoped<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let Some(process) = self.process.clone() else {
            return self.inner.as_mut().poll(cx);
        };
        {
            let mut state = process.state();
            if state.dead {
                return Poll::Pending;
            }
            if state.paused {
                state.parked.push(cx.waker().clone());
                return Poll::Pending;
            }
        }
        process.enter(|| self.inner.as_mut().poll(cx))
    }
}
