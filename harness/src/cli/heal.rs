//! `fencepost heal`: cleaning up after controllers that were killed.

use std::process::ExitCode;

use fencepost_checker::exit;

use super::process::{block_on, fail};
use crate::heal::{self, Healed};
use crate::out::raw;

/// Remove what runs left behind whose controller was killed
///
/// Processes, containers, networks and firewall tables of those runs, and nothing else; servers of
/// others that they had disturbed are brought back. The next run does
/// it by itself. A run whose controller lives is not touched. On a swarm's manager: on every
/// engine, and also after the controllers of other machines.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// One JSON object on standard output
    #[arg(long)]
    json: bool,
}

pub(crate) fn main(args: &Args) -> ExitCode {
    let healed = match block_on(heal::heal_all()) {
        Ok(Ok(healed)) => healed,
        Ok(Err(e)) => return fail(exit::HARNESS, e),
        Err(code) => return code,
    };
    if args.json {
        raw(serde_json::json!(healed));
    } else {
        println!("{}", words(&healed));
    }
    match healed.failed.first() {
        None => ExitCode::SUCCESS,
        Some(failure) => fail(exit::HARNESS, failure),
    }
}

fn words(h: &Healed) -> String {
    if h.runs.is_empty() && h.containers == 0 && h.failed.is_empty() {
        return match h.alive.len() {
            0 => "nothing to clean up".into(),
            n => format!(
                "nothing to clean up; {n} under way and left alone: {}",
                h.alive.join(", ")
            ),
        };
    }
    let swept = match h.engines {
        0 => String::new(),
        n => format!("; {n} engines of the swarm swept"),
    };
    format!(
        "cleaned up after {}: {} processes, {} containers, {} networks, {} interfaces, {} nft tables; {} servers of others brought back{swept}",
        if h.runs.is_empty() {
            "builds".into()
        } else {
            h.runs.join(", ")
        },
        h.processes,
        h.containers,
        h.networks,
        h.interfaces,
        h.nft_tables,
        h.mended
    )
}
