//! What a history says in text beside its bodies ([`crate::body`]): who speaks, and how an error
//! begins.

/// How the `error` of an operation begins that ended because its worker did, broke the protocol or
/// hung.
pub const WORKER_GONE: &str = "its worker ";

/// Whether an operation ended with its worker: that says nothing of the service.
pub fn worker_gone(error: Option<&str>) -> bool {
    error.is_some_and(|e| e.starts_with(WORKER_GONE))
}

/// How the `error` of a lock operation begins if the controller stopped waiting for it while its
/// worker still answered pings.
pub const OVERDUE: &str = "overdue: ";

/// How the name of a fault begins with which a proxy disturbs a worker's requests.
pub const PROXY: &str = "proxy:";

pub const NEMESIS: &str = "nemesis";
pub const CONTROLLER: &str = "controller";
