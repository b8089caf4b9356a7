//! Strings that the harness writes into a history and that the checker must recognise: process
//! names such as `nemesis`, prefixes of error messages, and some fault names. The names of event
//! fields are in [`crate::body`].

/// The prefix of an operation's `error` if its worker exited, broke the protocol or hung.
pub const WORKER_GONE: &str = "its worker ";

/// The prefix of the `error` of an acquire that a test has cancelled.
pub const CANCELLED: &str = "the test cancelled it: ";

/// The name of the check for lost updates, as a key of `expect` in `run.json`.
pub const LOST_UPDATE: &str = "lost-update";

/// The `error` of an operation that the controller stopped waiting for, because the run was over.
pub const RUN_ENDED: &str = "no answer when the run ended";

/// Whether an operation was cut short by the failure of its worker. Such an error is no evidence
/// about the service.
pub fn worker_gone(error: Option<&str>) -> bool {
    error.is_some_and(|e| e.starts_with(WORKER_GONE))
}

/// Whether an error or a line of a log says that a server has reached its limit of connections.
pub fn names_connection_limit(text: &str) -> bool {
    let phrases = [
        "too many clients",
        "many connections",
        "connection slots",
        "number of clients",
    ];
    phrases.iter().any(|phrase| text.contains(phrase))
}

/// The prefix of a lock operation's `error` if the controller stopped waiting for it while its
/// worker still answered pings.
pub const OVERDUE: &str = "overdue: ";

/// The `f` of the event which declares that the tokens of all locks come from one counter.
pub const ONE_COUNTER: &str = "one-counter";

/// The prefix of the name of a fault in which a proxy disturbs a worker's requests.
pub const PROXY: &str = "proxy:";

/// The names of the proxy faults that delay requests briefly, and lose none.
pub const BRIEF_DELAYS: [&str; 2] = ["proxy:interleave", "proxy:hold"];

/// The name of the fault in which a proxy responds to one request with an error.
pub const ERROR_REPLY: &str = "proxy:error-reply";

/// The name of the fault in which a proxy lets a worker reach only a bare majority of the servers.
pub const MAJORITY: &str = "proxy:majority";

/// The name of the fault that skews only a worker's wall clock. The worker's monotonic clock still
/// shows when a lease ends.
pub const WALL_CLOCK: &str = "wall-clock";

/// The name of the fault that lets a day pass on the servers' wall clocks.
pub const NEXT_DAY: &str = "next-day";

/// The name of the fault that lets a day pass on both clocks of a worker.
pub const AGED_CLIENT: &str = "aged-client";

pub const NEMESIS: &str = "nemesis";
pub const CONTROLLER: &str = "controller";

/// The field of a grant that holds its token if that is below zero. `fence` is then null.
pub const NEGATIVE_FENCE: &str = "negative_fence";
