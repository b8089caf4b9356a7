//! `fencepost node`: servers that are part of this program.

use std::process::ExitCode;

use clap::Subcommand;
use fencepost_checker::exit;

use super::process::fail;

/// Serve one node of a lock service that is part of this program
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    node: Node,
}

#[derive(Subcommand)]
enum Node {
    /// Our own lock service
    Raftlock(raftlock::ServeArgs),
}

pub(crate) fn main(args: Args) -> ExitCode {
    let Node::Raftlock(serve) = args.node;
    match raftlock::run_until_signal(serve) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e @ raftlock::ServeError::Config(_)) => fail(exit::USAGE, e),
        Err(e) => fail(exit::HARNESS, e),
    }
}
