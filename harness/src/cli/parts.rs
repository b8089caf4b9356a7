//! The internal subcommands that `--help` hides, such as `fencepost worker`, `node` and `witness`.
//! To start a built-in worker, server or store, the controller runs its own binary with one of
//! them.

use std::fmt::Display;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::ExitCode;

use fencepost_checker::exit;
use fencepost_nemesis::fuse_disk;
use fencepost_secrets::passwords;
use fencepost_systems::host::relay;
use fencepost_systems::host::swarm::{Brief, agent, task};
use fencepost_workloads::stores::witness::{WitnessArgs, witness_main};
use fencepost_workloads::worker::worker_blocking;

use super::process::{block_on, fail};

#[derive(clap::Subcommand)]
pub(crate) enum Part {
    /// Forward connections out of a run's private network
    #[command(hide = true)]
    Relay,
    /// Measure the time that the proxy of `fencepost test` adds to a request
    #[command(hide = true)]
    ProxyLatency,
    /// Manage one engine of a swarm for a run (see `fencepost explain many-machines`)
    #[command(hide = true)]
    Agent {
        /// The run, as JSON
        #[arg(value_parser = |text: &str| serde_json::from_str::<Brief>(text))]
        run: Brief,
        #[command(subcommand)]
        role: Role,
    },
    /// Mount a file system that can delay, fail or lose disk operations
    #[command(hide = true)]
    Disk {
        /// The directory that stores the data
        below: PathBuf,
        /// The mount point
        at: PathBuf,
        /// The mount namespace of the mount point
        #[arg(long)]
        inside: Option<PathBuf>,
    },
    /// Run the built-in lock clients for a controller (see `fencepost explain worker-protocol`)
    #[command(hide = true)]
    Worker {
        /// The lock client to use, instead of the one that the controller requests
        #[arg(long)]
        system: Option<String>,
    },
    /// Run a command that holds a lock while it runs {hold}, as a worker
    #[command(hide = true)]
    CommandLock {
        dir: PathBuf,
        #[arg(last = true, required = true)]
        words: Vec<String>,
    },
    /// Run the reference store: a fenced register and set that log every operation
    #[command(hide = true)]
    Witness {
        /// The address to listen on; port 0 picks a free port
        #[arg(long)]
        listen: String,
        /// The operation log, store.jsonl
        #[arg(long)]
        log: PathBuf,
        /// Accept stale fencing tokens
        #[arg(long)]
        unfenced: bool,
        /// Check and raise the highest fencing token on writes only
        #[arg(long)]
        no_raise_on_read: bool,
        /// Ask this raftlock server whether a token is current, instead of comparing tokens;
        /// repeat for each server
        #[arg(long, value_name = "HOST:PORT")]
        sequencer: Vec<String>,
    },
    /// Run one server of a built-in lock service
    #[command(hide = true)]
    Node {
        #[command(subcommand)]
        node: Node,
    },
}

#[derive(clap::Subcommand)]
pub(crate) enum Role {
    /// Start the agent in a privileged container, and clean up after it
    Keep { subnet: Ipv4Addr },
    /// Run the agent
    Serve { subnet: Ipv4Addr, engine: u8 },
    /// Remove what the run left on this engine
    Sweep,
}

#[derive(clap::Subcommand)]
pub(crate) enum Node {
    /// The built-in Raft-based lock service
    Raftlock(raftlock::ServeArgs),
}

pub(crate) fn main(part: Part) -> ExitCode {
    match part {
        Part::Relay => ended(relay::serve().map_err(|e| format!("relay: {e}"))),
        Part::ProxyLatency => block_on(async {
            ended(fencepost_proxy::latency::medians().await.map(|[direct, proxied]| {
                let added = proxied.saturating_sub(direct);
                println!("median round trip: {direct:.0?} direct, {proxied:.0?} through the proxy, {added:.0?} added");
            }))
        })
        .unwrap_or_else(|code| code),
        Part::Agent { run, role } => {
            let done = match role {
                Role::Keep { subnet } => block_on(task::keep(&run, subnet)),
                Role::Serve { subnet, engine } => {
                    block_on(agent::serve(&run, subnet, engine.into()))
                }
                Role::Sweep => block_on(task::sweep(&run)),
            };
            done.map_or_else(|code| code, ended)
        }
        Part::Disk { below, at, inside } => {
            ended(fuse_disk::serve(&below, &at, inside.as_deref()).map_err(|e| format!("disk: {e}")))
        }
        Part::Worker { system } => worker_blocking(system),
        Part::CommandLock { dir, words } => fencepost_testbed::worker::command_lock::serve(dir, &words),
        Part::Witness {
            listen,
            log,
            unfenced,
            no_raise_on_read,
            sequencer,
        } => {
            passwords::inherit();
            let args = WitnessArgs {
                listen,
                log,
                unfenced,
                no_raise_on_read,
                sequencer,
                mask: passwords::mask_json_lines,
            };
            witness_main(args)
        }
        Part::Node {
            node: Node::Raftlock(serve),
        } => match raftlock::run_until_signal(serve) {
            Err(e @ raftlock::ServeError::Config(_)) => fail(exit::USAGE, e),
            done => ended(done),
        },
    }
}

fn ended(done: Result<(), impl Display>) -> ExitCode {
    done.map_or_else(|e| fail(exit::HARNESS, e), |()| ExitCode::SUCCESS)
}
