//! The reasons why the data of a service cannot be saved, restored or read.

use std::error::Error;
use std::time::Duration;

use fencepost_secrets::passwords;
use fencepost_systems::host::HostError;
use fencepost_systems::system::SystemError;
use fencepost_testbed::RunError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum DataError {
    #[error(
        "the servers of {service} are already running, and --app would erase their data; describe servers that Fencepost can start"
    )]
    NotOwned { service: String },
    #[error("cannot save, restore or read the data of {server}: {reason}")]
    Request {
        server: &'static str,
        reason: String,
    },
    #[error(
        "cannot prepare {server}: {reason}; set `params.user` and `params.password` in the system file to a user with all privileges"
    )]
    Login {
        server: &'static str,
        reason: String,
    },
    #[error(
        "{service} did not save, restore or read its data within {limit:?}; see the logs of its nodes, or use less data"
    )]
    Late { service: String, limit: Duration },
    #[error(
        "the program changed more than {limit} rows, most of them in {table}; use less data in --setup"
    )]
    TooManyRows { table: String, limit: usize },
    #[error(
        "reading the data of MySQL or MariaDB needs the program mariadb or mysql, but neither is on PATH; apt-get install mariadb-client"
    )]
    NoClient,
    #[error(
        "the data of MySQL or MariaDB is too large for the client in the server's container; apt-get install mariadb-client on this machine, or use less data"
    )]
    TooLargeForContainer,
    #[error("a call to {table} has a body of more than {limit} bytes; use less data in --setup")]
    BodyTooLarge { table: String, limit: usize },
    #[error("the mock at {mock} did not respond: {reason}; start it, or correct its address")]
    Mock { mock: String, reason: String },
    #[error(transparent)]
    Host(#[from] HostError),
    #[error(transparent)]
    System(#[from] SystemError),
    #[error(transparent)]
    Testbed(Box<RunError>),
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

impl DataError {
    /// A request has failed. `reason` may be the server's own text.
    pub(super) fn request(server: &'static str, reason: &str) -> DataError {
        let reason = one_line(reason);
        DataError::Request { server, reason }
    }
}

/// The root cause of a library's error. The outer error often says only that a request failed.
pub(super) fn cause(mut error: &dyn Error) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}

/// Makes another program's text fit for an error message.
pub(super) fn one_line(text: &str) -> String {
    const MOST_CHARACTERS: usize = 300;

    let masked = passwords::mask(text);
    let line = Vec::from_iter(masked.split_whitespace()).join(" ");
    line.chars().take(MOST_CHARACTERS).collect()
}
