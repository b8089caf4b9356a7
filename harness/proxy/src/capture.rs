//! Records the requests and responses that pass through a proxy.
//!
//! To disturb one request, for example by delaying it, a test case names that request in advance.
//! This is called setting a *trap*. This module recognises the request when it arrives, so that the
//! proxy can stop the traffic before the server gets it, or before the client gets its response.

use std::collections::{BTreeMap, HashMap};
use std::ops::RangeTo;
use std::os::fd::RawFd;
use std::time::{Duration, Instant};

use super::background::{Background, Previous, Sender};
use super::decode::{Purpose, Request, is_failed_unlock, is_read};

/// The most exchanges that one proxy stores. Later ones are only forwarded and counted.
const MAX_EXCHANGES: usize = 20_000;

/// A request with its response and their times, or a notification from the server.
#[derive(Clone, Debug)]
pub struct Exchange {
    pub server: usize,
    pub connection: u64,
    /// Whether the proxy answered with an error instead of forwarding the request.
    pub is_refused: bool,
    /// Whether the request was sent by a task in the [`Scope`]'s background.
    pub is_background: bool,
    /// The request, or `None` if the exchange is a notification from the server.
    pub request: Option<Request>,
    /// When the proxy read the request or notification.
    pub seen: Instant,
    /// When the request was passed to the server; `None` if it never was.
    pub forwarded: Option<Instant>,
    pub response: Option<String>,
    pub responded: Option<Instant>,
    /// When the response was passed to the client; `None` if it never was.
    pub delivered: Option<Instant>,
}

impl Exchange {
    /// Whether this is a release of an advisory lock that the server says the session did not hold.
    pub fn is_failed_unlock(&self) -> bool {
        let exchange = self.request.as_ref().zip(self.response.as_ref());
        exchange.is_some_and(|(request, response)| is_failed_unlock(&request.signature, response))
    }
}

/// Identifies one request of a lock operation across runs. Its position alone would not do, because
/// handshakes and keepalives would shift it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestId {
    pub command: String,
    /// See [`Request::signature`].
    pub signature: String,
    /// Numbers the requests with this signature, from 1. Each server is counted separately, so the
    /// same request to five servers counts as one request.
    pub occurrence: usize,
    pub has_error_reply: bool,
    /// Whether the request was absent when the operation ran a second time. Such a request is
    /// never disturbed, but it still counts when later requests are numbered.
    pub is_one_time: bool,
}

impl RequestId {
    /// Whether the request is known to change nothing on the server.
    pub fn is_read(&self) -> bool {
        is_read(&self.command)
    }
}

/// Where the proxy stops the traffic when the request that a test case has chosen arrives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StopAt {
    /// The server never receives the request.
    #[default]
    Request,
    /// The server gets the request, and the client does not get the response.
    Response,
}

/// Selects the requests of the operation under test. Only those are numbered and can be stopped.
#[derive(Default)]
pub struct Scope {
    /// Whether the operation under test is the handshake of a connection.
    pub is_handshake: bool,
    pub background: Background,
    /// The prefix of all lock names in the test, and the prefix of the current case's lock names.
    pub prefixes: Option<(String, String)>,
}

impl Scope {
    /// The suffix, after a case's prefix, of the lock that is used to warm up the connections.
    pub const WARM_UP: &str = "-warmup";

    fn includes(&self, request: &Request) -> bool {
        let is_about_another_lock = self.prefixes.as_ref().is_some_and(|(test, case)| {
            let mut mentions = request.text.split(case).skip(1);
            request.text.contains(test) && mentions.all(|rest| rest.starts_with(Scope::WARM_UP))
        });
        (request.purpose == Purpose::Handshake) == self.is_handshake && !is_about_another_lock
    }
}

/// Numbers the requests of an operation.
#[derive(Default)]
struct Counter(HashMap<(usize, String), usize>);

impl Counter {
    fn next(&mut self, server: usize, request: &Request) -> RequestId {
        let signature = request.signature.clone();
        let count = self.0.entry((server, signature.clone())).or_default();
        *count += 1;
        RequestId {
            command: request.command.clone(),
            signature,
            occurrence: *count,
            has_error_reply: request.error_reply.is_some(),
            is_one_time: false,
        }
    }
}

/// Is shown each request in the [`Scope`] with its server, until it recognises the one at which the
/// traffic stops.
pub(super) type Recognizer = Box<dyn FnMut(usize, &Request) -> bool + Send>;

/// Recognises this request, whose occurrences are counted from now on.
pub(super) fn recognize(awaited: RequestId) -> Recognizer {
    let mut counter = Counter::default();
    Box::new(move |server, request| counter.next(server, request) == awaited)
}

struct Trap {
    is_awaited: Recognizer,
    stop_at: StopAt,
}

#[derive(Default)]
pub struct Capture {
    pub exchanges: Vec<Exchange>,
    /// The number of exchanges that were forwarded but not stored.
    pub omitted: usize,
    /// The index in `exchanges` of the request at which the proxy last stopped the traffic.
    pub trapped: Option<usize>,
    /// The error of the last TLS handshake that failed because of invalid data.
    pub tls_error: Option<String>,
    /// Whether a response had a server's address, which the proxy replaced by its own.
    pub has_rewritten_address: bool,
    /// The number of connections that the proxy has accepted, including the closed ones.
    pub accepted: u64,
    pub last_accepted: Option<Instant>,
    pub closed: u64,
    /// The server's index for each open connection. Connections are numbered as they are accepted.
    pub open: BTreeMap<u64, usize>,
    /// The most connections that were open at once.
    pub most_open: usize,
    pub scope: Scope,
    /// The client's socket of each open connection.
    pub(super) sockets: HashMap<u64, RawFd>,
    trap: Option<Trap>,
    /// For each open connection, the index in `exchanges` of its last request that is no
    /// keepalive.
    last_requests: HashMap<u64, usize>,
}

impl Capture {
    /// How much the server has slowed down: its median response time in the last second, minus the
    /// fastest of its first responses.
    pub fn server_lag(&self) -> Duration {
        const SAMPLE: usize = 32;
        let took = |e: &Exchange| Some(e.responded?.saturating_duration_since(e.forwarded?));
        let is_recent = |e: &&Exchange| e.responded.is_some_and(|at| at.elapsed().as_secs() < 1);
        let last = self.exchanges.iter().rev().take(SAMPLE);
        let mut recent: Vec<Duration> = last.filter(is_recent).filter_map(took).collect();
        recent.sort_unstable();
        let fastest = self.exchanges.iter().take(SAMPLE).filter_map(took).min();
        let median = recent.get(recent.len() / 2).copied().unwrap_or_default();
        median.saturating_sub(fastest.unwrap_or_default())
    }

    /// Whether the server has responded to this exchange, or no longer can.
    pub fn is_done(&self, exchange: &Exchange) -> bool {
        exchange.responded.is_some() || !self.open.contains_key(&exchange.connection)
    }

    /// How many of the connections that are still open were in use during these exchanges.
    pub fn open_connections(&self, exchanges: RangeTo<usize>) -> usize {
        let exchanges = &self.exchanges[exchanges];
        let was_used = |number: &&u64| exchanges.iter().any(|e| e.connection == **number);
        self.open.keys().filter(was_used).count()
    }

    pub fn is_half_empty(&self) -> bool {
        self.exchanges.len() < MAX_EXCHANGES / 2
    }

    /// Records a new connection to this server, and returns its number.
    pub(super) fn connect(&mut self, server: usize) -> u64 {
        self.open.insert(self.accepted, server);
        self.most_open = self.most_open.max(self.open.len());
        self.last_accepted = Some(Instant::now());
        self.accepted += 1;
        self.accepted - 1
    }

    pub(super) fn disconnect(&mut self, number: u64) {
        self.open.remove(&number);
        self.last_requests.remove(&number);
        self.sockets.remove(&number);
        self.closed += 1;
    }

    pub(super) fn set_trap(&mut self, at: Option<(Recognizer, StopAt)>) {
        self.trapped = None;
        self.trap = at.map(|(is_awaited, stop_at)| Trap {
            is_awaited,
            stop_at,
        });
    }

    /// Stores an exchange. Returns its index, and where to stop if the trap awaits this request.
    pub(super) fn add(
        &mut self,
        (server, connection): (usize, u64),
        request: Option<Request>,
    ) -> Option<(usize, Option<StopAt>)> {
        if self.exchanges.len() == MAX_EXCHANGES {
            self.omitted += 1;
            return None;
        }
        let position = self.exchanges.len();
        let is_background = request
            .as_ref()
            .is_some_and(|request| self.attribute(connection, request));
        let sprung = self.trap.take_if(|trap| {
            request.as_ref().is_some_and(|request| {
                !is_background && self.scope.includes(request) && (trap.is_awaited)(server, request)
            })
        });
        if sprung.is_some() {
            self.trapped = Some(position);
        }
        self.exchanges.push(Exchange {
            server,
            connection,
            is_refused: false,
            is_background,
            request,
            seen: Instant::now(),
            forwarded: None,
            response: None,
            responded: None,
            delivered: None,
        });
        Some((position, sprung.map(|trap| trap.stop_at)))
    }

    /// Returns whether the request that is about to be stored was sent in the background.
    fn attribute(&mut self, connection: u64, request: &Request) -> bool {
        let last = if request.purpose == Purpose::Keepalive {
            None
        } else {
            self.last_requests.insert(connection, self.exchanges.len())
        };
        let previous = last.and_then(|last| {
            let exchange = &self.exchanges[last];
            Some(Previous {
                signature: &exchange.request.as_ref()?.signature,
                is_background: exchange.is_background,
            })
        });

        // A request such as BEGIN may turn out to be a task's only by what follows it.
        let sender = self.scope.background.sender(request, previous);
        if let (Sender::TaskWithPrevious, Some(last)) = (sender, last) {
            self.exchanges[last].is_background = true;
        }
        sender != Sender::Operation
    }

    /// Lists the distinct requests in `exchanges[from..]` that are in the [`Scope`], in order.
    pub fn requests(&self, from: usize, with_keepalives: bool) -> Vec<RequestId> {
        let answered = self.answered_requests(from, with_keepalives);
        Vec::from_iter(answered.into_iter().map(|(request, _)| request))
    }

    /// Like [`Capture::requests`], but each request comes with its response, if it has one.
    pub fn answered_requests(
        &self,
        from: usize,
        with_keepalives: bool,
    ) -> Vec<(RequestId, Option<&str>)> {
        let mut counter = Counter::default();
        let mut distinct: Vec<(RequestId, Option<&str>)> = Vec::new();
        for exchange in &self.exchanges[from..] {
            let wanted = |request: &&Request| {
                !exchange.is_background
                    && self.scope.includes(request)
                    && (with_keepalives || request.purpose != Purpose::Keepalive)
            };
            if let Some(request) = exchange.request.as_ref().filter(wanted) {
                let id = counter.next(exchange.server, request);
                // The number of keepalives and of connections is a matter of chance.
                let repeated = request.purpose != Purpose::Operation && id.occurrence > 1;
                if !repeated && distinct.iter().all(|(known, _)| *known != id) {
                    distinct.push((id, exchange.response.as_deref()));
                }
            }
        }
        distinct
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decode;

    /// Sends a command on the first connection. Returns whether the trap has stopped it.
    fn send(capture: &mut Capture, command: &str) -> bool {
        send_on(capture, 0, command)
    }

    fn send_on(capture: &mut Capture, connection: u64, command: &str) -> bool {
        let request = decode::new()
            .requests(format!("*1\r\n$4\r\nPING\r\n{command}\r\n").as_bytes())
            .pop();
        let added = capture.add((0, connection), request);
        added.is_some_and(|(_, stop_at)| stop_at.is_some())
    }

    #[test]
    fn a_trap_waits_for_the_script_and_the_lock_of_its_request() {
        let mut capture = Capture::default();
        send(&mut capture, "EVALSHA aaaa 1 test-7");
        let release = capture.requests(0, false).pop();
        capture.scope.prefixes = Some(("test".into(), "test-8".into()));
        capture.set_trap(release.map(|id| (recognize(id), StopAt::Request)));
        assert!(!send(&mut capture, "EVALSHA bbbb 1 test-8"));
        assert!(!send(&mut capture, "EVALSHA aaaa 1 test-7"));
        assert!(!send(&mut capture, "EVALSHA aaaa 1 test-8-warmup-A"));
        assert!(send(&mut capture, "EVALSHA aaaa 1 test-8"));
    }

    fn with_background(task: &str, own: &str) -> Capture {
        let words = |text: &str| Vec::from_iter(text.split_whitespace().map(String::from));
        let mut capture = Capture::default();
        capture.scope.background = Background {
            tasks: vec![words(task)],
            own: words(own),
            has_unknown_task: false,
        };
        capture
    }

    fn recorded(capture: &Capture) -> Vec<String> {
        let requests = capture.requests(0, false).into_iter();
        Vec::from_iter(requests.map(|request| request.command))
    }

    #[test]
    fn trap_skips_the_commit_of_a_renewal() {
        let mut capture = with_background("BEGIN RENEW COMMIT", "BEGIN INSERT COMMIT");
        for command in ["BEGIN", "RENEW", "COMMIT", "BEGIN", "INSERT", "COMMIT"] {
            send(&mut capture, command);
        }
        assert_eq!(recorded(&capture), ["BEGIN", "INSERT", "COMMIT"]);

        let commit = capture.requests(0, false).pop();
        capture.set_trap(commit.map(|id| (recognize(id), StopAt::Request)));
        let (lock, store) = (1, 2);
        for (connection, command) in [
            (store, "BEGIN"),
            (lock, "BEGIN"),
            (lock, "RENEW"),
            (store, "INSERT"),
            (lock, "COMMIT"),
        ] {
            assert!(!send_on(&mut capture, connection, command), "{command}");
        }
        assert!(send_on(&mut capture, store, "COMMIT"));
    }

    #[test]
    fn trap_skips_the_commit_of_an_unknown_task() {
        let mut capture = with_background("", "BEGIN INSERT COMMIT");
        capture.scope.background.has_unknown_task = true;
        send(&mut capture, "COMMIT");
        let commit = capture.requests(0, false).pop();
        capture.set_trap(commit.map(|id| (recognize(id), StopAt::Request)));

        for command in ["BEGIN", "RENEW", "COMMIT", "BEGIN", "INSERT"] {
            assert!(!send(&mut capture, command), "{command}");
        }
        assert!(send(&mut capture, "COMMIT"));
    }

    #[test]
    fn later_connection_was_not_in_use() {
        let mut capture = Capture::default();
        let [first, second, closed] = [0; 3].map(|server| capture.connect(server));
        send_on(&mut capture, first, "GET");
        send_on(&mut capture, closed, "GET");
        capture.disconnect(closed);
        let earlier = capture.exchanges.len();
        send_on(&mut capture, second, "GET");

        assert_eq!(capture.open_connections(..earlier), 1);
        assert_eq!(capture.open_connections(..capture.exchanges.len()), 2);
    }

    #[test]
    fn renewal_keeps_a_commit_that_polls_also_send() {
        let mut capture = with_background("BEGIN CHECK COMMIT", "");
        for command in ["BEGIN", "CHECK", "COMMIT", "BEGIN", "RENEW", "COMMIT"] {
            send(&mut capture, command);
        }
        assert_eq!(recorded(&capture), ["RENEW", "COMMIT"]);
    }

    #[test]
    fn operation_can_send_all_requests_of_a_task() {
        let mut capture = with_background("GET PEXPIRE", "GET PEXPIRE SET");
        for command in ["GET", "PEXPIRE", "SET"] {
            send(&mut capture, command);
        }
        assert_eq!(recorded(&capture), ["GET", "PEXPIRE", "SET"]);
    }

    #[test]
    fn task_can_use_several_connections() {
        let mut capture = with_background("GET PTTL", "");
        for (connection, command) in [(0, "GET"), (1, "PTTL"), (1, "GET"), (0, "PTTL")] {
            send_on(&mut capture, connection, command);
        }
        assert_eq!(capture.requests(0, false), []);
    }
}
