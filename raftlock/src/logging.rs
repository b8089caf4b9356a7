//! Sets up logging to standard error.

use std::io::IsTerminal;

use tracing_subscriber::filter::Targets;
use tracing_subscriber::prelude::*;

/// How a line of the log is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum LogFormat {
    Text,
    Json,
}

/// Sets up logging with the filter in `RUST_LOG`, such as `info,raftlock::raft=debug`, or with
/// `default` if it is unset. An invalid filter is reported and replaced by `default`.
///
/// # Panics
/// Panics if the process already has a logger.
pub fn log_to_stderr(default: &str, format: LogFormat) {
    let asked = std::env::var("RUST_LOG").unwrap_or_else(|_| default.to_owned());
    let filter: Targets = asked.parse().unwrap_or_else(|error| {
        eprintln!("RUST_LOG={asked}: {error}; logging {default} instead");
        default.parse().unwrap_or_default()
    });
    let lines = tracing_subscriber::fmt::layer()
        .with_ansi(std::io::stderr().is_terminal())
        .with_writer(std::io::stderr);
    let log = tracing_subscriber::registry().with(filter);
    match format {
        LogFormat::Text => log.with(lines).init(),
        LogFormat::Json => log.with(lines.json()).init(),
    }
}
