//! `fencepost disk`: the disk of one node, which faults can bend.

use std::path::PathBuf;
use std::process::ExitCode;

use fencepost_checker::exit;
use fencepost_nemesis::layer;

use super::process::fail;

/// Lay a disk that can be slow, fail and lie over a directory
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Where its data is kept
    below: PathBuf,
    /// Where it is mounted
    at: PathBuf,
    /// The mount namespace in which that is
    #[arg(long)]
    inside: Option<PathBuf>,
}

pub(crate) fn main(args: &Args) -> ExitCode {
    match layer::serve(&args.below, &args.at, args.inside.as_deref()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => fail(exit::HARNESS, format!("disk: {e}")),
    }
}
