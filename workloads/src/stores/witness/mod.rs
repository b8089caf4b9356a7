//! The reference store, or `witness`. It keeps a register and a set for each key, with or without
//! checking fencing tokens. It is served over TCP by a process that is never faulted.
//!
//! It logs its operations in serial order to `store.jsonl` (docs/reference/fields.md),
//! which is a run's second source of evidence.

mod client;
#[cfg(test)]
mod history_tests;
mod server;
mod state;
mod wire;

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use raftlock_client::Api;

pub use self::client::KIND;
pub use self::server::{Witness, serve};
pub use self::state::Rules;

/// The lock service that the store can query to check whether a token is current.
pub const SEQUENCER: &str = crate::locks::raftlock::KIND.name;

/// The timeout for checking a token with the lock service.
const CHECK: Duration = Duration::from_secs(1);

/// Arguments of `fencepost witness`.
#[derive(Clone, Debug)]
pub struct WitnessArgs {
    /// Address to listen on; port 0 picks a free one.
    pub listen: String,
    /// The serial log, `store.jsonl`; appended to.
    pub log: PathBuf,
    /// Accept every fencing token.
    pub unfenced: bool,
    /// Check and raise the highest token only on writes.
    pub no_raise_on_read: bool,
    /// The raftlock servers, as `host:port`, that check whether a token is current. If it is
    /// empty, tokens are compared with the highest so far.
    pub sequencer: Vec<String>,
    /// Masks secrets in lines of the log before they are written.
    pub mask: fn(&mut Vec<u8>),
}

/// Serves until killed. Prints `{"listening":"HOST:PORT"}` once it accepts connections.
pub fn witness_main(args: WitnessArgs) -> ExitCode {
    // The store applies one operation at a time, so a second thread would only add handoffs.
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build();

    match runtime.and_then(|runtime| runtime.block_on(run(args))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("witness: {e}");
            ExitCode::FAILURE
        }
    }
}

async fn run(args: WitnessArgs) -> std::io::Result<()> {
    let at = |e: std::io::Error, what: &str| std::io::Error::new(e.kind(), format!("{what}: {e}"));
    let log = std::fs::OpenOptions::new()
        .create(true)
        .append(true)
        .open(&args.log)
        .map_err(|e| at(e, &args.log.display().to_string()))?;
    let listener = tokio::net::TcpListener::bind(&args.listen)
        .await
        .map_err(|e| at(e, &args.listen))?;
    let rules = Rules {
        fenced: !args.unfenced,
        raise_on_read: !args.no_raise_on_read,
    };
    let mut witness = Witness::new(rules, log).masking(args.mask);
    if !args.sequencer.is_empty() {
        let service = Api::new(&args.sequencer, CHECK)
            .map_err(|e| std::io::Error::other(format!("--sequencer: {e}")))?;
        witness = witness.asking(service);
    }
    println!("{{\"listening\":\"{}\"}}", listener.local_addr()?);
    std::io::stdout().flush()?;
    serve(listener, witness).await
}
