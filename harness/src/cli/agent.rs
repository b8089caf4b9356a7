//! `fencepost agent`: what a run `--on swarm` starts on every engine.

use std::net::Ipv4Addr;
use std::process::ExitCode;

use fencepost_checker::exit;

use super::process::{block_on, fail};
use crate::host::swarm::{Brief, agent, task};

/// Carry out a run's part on one engine of a swarm (a run starts it; docs/many-machines.md)
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The run, as JSON
    #[arg(value_parser = |text: &str| serde_json::from_str::<Brief>(text))]
    run: Brief,
    #[command(subcommand)]
    role: Role,
}

#[derive(clap::Subcommand)]
enum Role {
    /// Start the agent in a privileged container, and clean up after it
    Keep { subnet: Ipv4Addr },
    /// Be the agent
    Serve { subnet: Ipv4Addr, engine: u8 },
    /// Remove what the run has left on this engine
    Sweep,
}

pub(crate) fn main(args: &Args) -> ExitCode {
    let done = match args.role {
        Role::Keep { subnet } => block_on(task::keep(&args.run, subnet)),
        Role::Serve { subnet, engine } => block_on(agent::serve(&args.run, subnet, engine.into())),
        Role::Sweep => block_on(task::sweep(&args.run)),
    };
    match done {
        Ok(Ok(())) => ExitCode::SUCCESS,
        Ok(Err(e)) => fail(exit::HARNESS, e),
        Err(code) => code,
    }
}
