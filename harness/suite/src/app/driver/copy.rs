//! One copy of the program, and the proxy through which it reaches the services.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_proxy::{Exchange, HeldClient, Proxy, Purpose, Request, StopAt};
use fencepost_reports::words::clip;
use fencepost_sandbox::{Exit, Launch, Machine, Program};
use fencepost_systems::host::log_pipe;

use super::halt::Halt;
use super::world::World;
use crate::app::cases::plan::Point;
use crate::app::cases::recording::{Name, Standing};
use crate::app::cases::request::{Shape, Shapes};

/// How many of a program's last lines are kept, and from how many bytes they are taken.
const OUTPUT_LINES: usize = 4;
const OUTPUT_BYTES: u64 = 16_000;
const LONGEST_LINE: usize = 300;

/// The request at which a copy is stopped.
pub(super) struct Trap<'a> {
    pub point: &'a Point,
    pub stop_at: StopAt,
    /// See [`Shapes::among`].
    pub recurring: &'a BTreeSet<Shape>,
}

/// A reading of a case's clock.
#[derive(Clone, Copy)]
pub(super) struct Moment {
    pub real: Instant,
    /// How far the clocks had been moved.
    pub skipped: Duration,
}

impl Moment {
    pub(super) fn since(self, earlier: Moment) -> Duration {
        self.real.saturating_duration_since(earlier.real)
            + self.skipped.saturating_sub(earlier.skipped)
    }
}

/// The request at which a copy has been stopped.
#[derive(Clone, Copy)]
pub(super) struct Trapped {
    /// Its position among the proxy's exchanges.
    pub exchange: usize,
    pub since: Moment,
    pub is_held: bool,
    /// After how long the copy stopped waiting for it.
    pub gave_up: Option<Duration>,
}

/// How far a copy had got at the end of its turn.
#[derive(Clone, Copy)]
pub(super) struct Turn {
    pub exchanges: usize,
    pub standing: Standing,
    /// How far the clocks had been moved since its start.
    pub skipped: Duration,
}

/// What a copy has done on its connections so far.
pub(super) struct Traffic {
    pub exchanges: usize,
    pub closed_connections: u64,
    /// How many bytes are stuck behind the held request.
    pub unread_bytes: usize,
}

pub(super) struct Copy {
    pub name: Name,
    pub program: Program,
    pub proxy: Proxy,
    pub started: Moment,
    pub ended: Option<Moment>,
    pub trapped: Option<Trapped>,
    pub turn: Option<Turn>,
    pub is_paused: bool,
    /// Whether the held request counts as sent, so that it arrives even if the copy gives it up.
    pub has_request_under_way: bool,
    /// How many exchanges there were when it was allowed to go on.
    pub before_wake: Option<usize>,
    stop_at: StopAt,
    log: PathBuf,
}

pub(super) fn shapes(service: &str, request: &Request) -> Shapes {
    Shapes::new(service, &request.signature, &request.command, &request.text)
}

/// The request of an exchange, unless it is a notification or part of a handshake.
pub(super) fn request_of(exchange: &Exchange) -> Option<&Request> {
    (exchange.request.as_ref()).filter(|request| request.purpose != Purpose::Handshake)
}

impl Copy {
    pub(super) fn start(
        world: &mut World,
        name: Name,
        command: &[String],
        trap: Option<Trap<'_>>,
        log: PathBuf,
        now: Moment,
    ) -> Result<Copy, Halt> {
        let host_name = world.next_host_name();
        let mut machine = Machine::create(&world.site, &host_name)?;

        // The proxy listens in the copy's network, and connects from the controller's.
        let (doors, runtime) = (&world.doors, tokio::runtime::Handle::current());
        let ports = doors
            .iter()
            .flat_map(|door| [door.address.port(), door.server.address.port()]);
        let proxy = machine.listen(ports, || {
            let _context = runtime.enter();
            let servers = Vec::from_iter(doors.iter().map(|door| door.server));
            let mut proxy = Proxy::start(&servers, Arc::default())?;
            for (index, door) in doors.iter().enumerate() {
                proxy.listen_at(door.address, index, door.server)?;
            }
            Ok(proxy)
        })?;

        let stop_at = trap.as_ref().map(|trap| trap.stop_at).unwrap_or_default();
        if let Some(trap) = trap {
            set_trap(&proxy, world, &trap);
        }
        let launch = Launch {
            command,
            variables: &world.variables,
            log: log_pipe::open(&log)?,
            wall_offset: world.wall_offset,
        };
        Ok(Copy {
            name,
            program: Program::start(machine, launch)?,
            proxy,
            started: now,
            ended: None,
            trapped: None,
            turn: None,
            is_paused: false,
            has_request_under_way: false,
            before_wake: None,
            stop_at,
            log,
        })
    }

    /// Takes note if the copy has ended, reached its trap, or given its held request up.
    pub(super) fn observe(&mut self, now: Moment) {
        if self.ended.is_none() && self.program.exit().is_some() {
            self.ended = Some(now);
        }

        // The trap has stopped all traffic, but only one connection is to wait.
        let sprung = self.proxy.capture().trapped;
        if let Some(exchange) = sprung.filter(|_| self.trapped.is_none()) {
            match self.stop_at {
                StopAt::Request => self.proxy.hold_only(exchange),
                StopAt::Response => self.proxy.hold_only_response(exchange),
            }
            self.trapped = Some(Trapped {
                exchange,
                since: now,
                is_held: true,
                gave_up: None,
            });
        }

        if let Some(trapped) = self.trapped.as_mut().filter(|trapped| trapped.is_held)
            && !self.has_request_under_way
            && self.proxy.client_of(trapped.exchange) == HeldClient::HasLeft
        {
            self.proxy.reset_only(trapped.exchange);
            (trapped.is_held, trapped.gave_up) = (false, Some(now.since(trapped.since)));
        }
    }

    /// The exchange that the proxy is holding.
    pub(super) fn held(&self) -> Option<usize> {
        (self.trapped.filter(|trapped| trapped.is_held)).map(|trapped| trapped.exchange)
    }

    /// Ends the hold, and returns its exchange. The caller must tell the proxy what to do with it.
    pub(super) fn end_hold(&mut self) -> Option<usize> {
        let exchange = self.held()?;
        self.trapped.as_mut()?.is_held = false;
        Some(exchange)
    }

    pub(super) fn traffic(&self) -> Traffic {
        let unread_bytes = match self.held().map(|exchange| self.proxy.client_of(exchange)) {
            Some(HeldClient::Waits { unread_bytes }) => unread_bytes,
            _ => 0,
        };
        let capture = self.proxy.capture();
        Traffic {
            exchanges: capture.exchanges.len(),
            closed_connections: capture.closed,
            unread_bytes,
        }
    }

    pub(super) fn is_awake(&self) -> bool {
        self.ended.is_none() && !self.is_paused
    }

    pub(super) fn standing(&self) -> Standing {
        if self.ended.is_some() {
            Standing::Ended
        } else if self.held().is_some() {
            Standing::Held
        } else {
            Standing::Waiting
        }
    }

    pub(super) fn exchanges(&self) -> usize {
        self.proxy.capture().exchanges.len()
    }

    /// The last request of each open connection, if a server has got it and has not responded.
    pub(super) fn unanswered(&self) -> Vec<Exchange> {
        let capture = self.proxy.capture();
        let last_requests = capture.open.keys().filter_map(|connection| {
            let mut exchanges = capture.exchanges.iter().rev();
            exchanges
                .find(|exchange| exchange.connection == *connection && exchange.request.is_some())
        });
        let is_open =
            |exchange: &&Exchange| exchange.forwarded.is_some() && exchange.responded.is_none();
        last_requests.filter(is_open).cloned().collect()
    }

    /// When it last connected, if a connection has carried nothing yet. Some servers speak first,
    /// so the copy may then be waiting for one without any unanswered request.
    pub(super) fn awaits_greeting_since(&self) -> Option<Instant> {
        let capture = self.proxy.capture();
        let is_silent = |connection: &u64| {
            let mut exchanges = capture.exchanges.iter().rev();
            exchanges.all(|exchange| exchange.connection != *connection)
        };
        (capture.last_accepted).filter(|_| capture.open.keys().any(is_silent))
    }

    /// Its exit code as a shell reports it.
    pub(super) fn exit_code(&self) -> Option<i32> {
        Some(match self.program.exit()? {
            Exit::Code(code) => code,
            Exit::Signal(signal) => 128 + signal,
        })
    }

    /// The last lines that it has printed.
    pub(super) fn output(&self) -> Vec<String> {
        log_pipe::catch_up(&self.log);
        let mut bytes = Vec::new();
        let _ = File::open(&self.log).and_then(|mut file| {
            file.seek(SeekFrom::Start(
                file.metadata()?.len().saturating_sub(OUTPUT_BYTES),
            ))?;
            file.read_to_end(&mut bytes)
        });

        last_lines(&String::from_utf8_lossy(&bytes))
    }
}

/// Indented lines are left out, because a stack trace would otherwise hide its message.
fn last_lines(output: &str) -> Vec<String> {
    let output = console::strip_ansi_codes(output);
    let lines = Vec::from_iter(
        (output.lines()).filter(|line| line.starts_with(|first: char| !first.is_whitespace())),
    );

    let last = &lines[lines.len().saturating_sub(OUTPUT_LINES)..];
    Vec::from_iter(last.iter().map(|line| clip(line.trim_end(), LONGEST_LINE)))
}

fn set_trap(proxy: &Proxy, world: &World, trap: &Trap<'_>) {
    let services = Vec::from_iter(world.doors.iter().map(|door| door.service.clone()));
    let (shape, recurring) = (trap.point.shape, trap.recurring.clone());
    let mut remaining = trap.point.occurrence;

    let is_awaited = move |server: usize, request: &Request| {
        if request.purpose == Purpose::Operation
            && shapes(&services[server], request).among(&recurring) == shape
        {
            remaining -= 1;
        }
        remaining == 0
    };
    proxy.trap_if(is_awaited, trap.stop_at);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_keeps_a_message_without_colours_and_frames() {
        let frames = "\tat Job.run(Job.java:7)\n".repeat(20);
        let output = format!("\x1b[31mno such table\x1b[0m\n{frames}\n");

        assert_eq!(last_lines(&output), ["no such table"]);
    }
}
