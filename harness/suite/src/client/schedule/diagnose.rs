//! Writes the error messages for a worker that `fencepost test` cannot test at all, for example
//! because its login is refused or it bypasses the proxy. Each message says what the user should
//! change.

use fencepost_testbed::worker::launch;

use crate::client::driver::ClientCase;
use crate::engine::results::NO_LEASE;
use crate::lock::Lock;
use crate::options::Options;
use crate::workers::{Cluster, Worker};

const NEEDS_TLS: &str =
    "It must use TLS, and trust the run's certificate authority, which is in its parameters";

const USE_ENDPOINTS: &str = "It must connect to the endpoints in `init` (`setup.address()` in the \
    Python kit), not to a fixed address";

const REWRITTEN: &str = "The proxy replaced a server's address in a response, which breaks a \
    client that encodes or checksums that address";

/// Parts of the errors with which servers refuse a login, in lower case.
const REFUSED_LOGIN: [&str; 6] = [
    "access denied",
    "authentication failed",
    "authentication required",
    "fatal:  role",
    "fatal: role",
    "invalid username-password",
];

fn is_refused_login(error: &str) -> bool {
    let error = error.to_lowercase();
    REFUSED_LOGIN.iter().any(|words| error.contains(words))
}

/// If `error` is a refused login, adds advice that names the expected user, if that is known.
pub(super) fn with_login(error: String, cluster: &Cluster) -> String {
    if !is_refused_login(&error) {
        return error;
    }
    let advice = match cluster.login() {
        Some(user) => format!("It expects the user {user:?}"),
        None => "Check the worker's user name and password".into(),
    };
    let server = &cluster.facts.name;
    format!("{server} refused the worker's login. {advice}. The error was: {error}")
}

/// The outcome of the worker's first acquire, used to explain why a worker cannot be tested.
pub(super) struct FirstGrant {
    /// The reason why the acquire failed, or `None` if it succeeded.
    failure: Option<String>,
    /// Whether the worker opened any connection through its proxy.
    pub has_connected: bool,
    /// Whether the proxy replaced a server's address in a response.
    has_rewritten_address: bool,
    tls_error: Option<String>,
}

impl FirstGrant {
    /// Combines the acquire's `failure`, if any, with what the worker's proxy has seen.
    pub(super) fn of(driver: &ClientCase, failure: Option<String>) -> FirstGrant {
        let capture = driver.proxy().capture();
        FirstGrant {
            failure,
            has_connected: capture.accepted > 0,
            has_rewritten_address: capture.has_rewritten_address,
            tls_error: capture.tls_error.clone(),
        }
    }

    /// Why the worker cannot be tested, and the likely causes.
    pub(super) fn explain(&self, lock: &Lock, options: &Options, worker: &Worker) -> String {
        let name = &lock.facts.name;
        if let Some(error) = &self.tls_error {
            return worker.explain(&format!(
                "could not connect with TLS ({error}). {NEEDS_TLS}"
            ));
        }

        if launch::is_command_lock(&options.worker) {
            return match &self.failure {
                Some(why) => format!(
                    "the command did not run {{hold}} for a free lock ({why}). It must run {{hold}} while it holds the lock, and wait for it"
                ),
                None => format!(
                    "the command sent nothing to {name}. Pass it the server's address with {{addr}}, or use --system none if it needs no server"
                ),
            };
        }
        let failure = self.failure.as_ref();

        // A refused login is returned as it is, because `with_login` adds the advice later.
        if let Some(why) = failure.filter(|why| is_refused_login(why)) {
            return why.clone();
        }

        // The first sentence has no subject, because `Worker::explain` puts one in front of it.
        let mut sentences: Vec<String> = Vec::new();
        if let Some(why) = failure {
            sentences.push(format!("does not work on {name} ({why})"));
        }
        if self.has_rewritten_address {
            sentences.push(REWRITTEN.into());
        }
        if self.has_connected {
            sentences.push(
                "Check that --system names the service that the worker was written for".into(),
            );
        } else if lock.endpoints > 0 {
            let subject = if sentences.is_empty() { "" } else { "It " };
            sentences.push(format!(
                "{subject}sent nothing to the addresses that it was given. {USE_ENDPOINTS}"
            ));
        }
        if lock.ttl.is_none() && failure.is_some() {
            sentences.push(format!("Locks on {name} have no lease. {NO_LEASE}"));
        }
        worker.explain(&sentences.join(". "))
    }
}

/// The error message for a `method` that succeeded without any request through the proxy.
pub(super) fn bypass(method: &str, lock: &Lock, options: &Options) -> String {
    let advice = if launch::is_command_lock(&options.worker) {
        "The command must connect only to {addr} or {addrs}"
    } else {
        USE_ENDPOINTS
    };
    format!(
        "{method}() sent no request to {} through the proxy, so none can be disturbed. {advice}. \
         If the client follows an address that a server announces, turn that off, for example with \
         `directConnection=true` for MongoDB or `address_remap` for redis-py's cluster client",
        lock.facts.name
    )
}
