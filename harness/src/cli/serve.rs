//! `fencepost serve`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use fencepost_checker::exit;

use super::process::{block_on, fail};
use crate::serve::Serving;

/// Show a folder of runs in a browser: find, compare, read and download them
///
/// Nothing can be changed there, and nothing outside the folder be read.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Folder that holds the runs, also those of gates and matrices
    #[arg(default_value = "runs")]
    folder: PathBuf,
    /// Address and port to listen on; only this machine reaches it by default
    #[arg(long, default_value = "127.0.0.1:7357")]
    addr: SocketAddr,
}

pub(crate) fn main(args: &Args) -> ExitCode {
    let served = block_on(async {
        let serving = Serving::open(&args.folder, args.addr).await;
        let serving = serving.map_err(|e| fail(exit::USAGE, e))?;
        let addr = serving.addr().map_err(|e| fail(exit::HARNESS, e))?;
        println!("http://{addr}/  (Ctrl-C ends it)");
        let end = async { drop(tokio::signal::ctrl_c().await) };
        serving.until(end).await.map_err(|e| fail(exit::HARNESS, e))
    });
    match served {
        Ok(Ok(())) => ExitCode::SUCCESS,
        Ok(Err(code)) | Err(code) => code,
    }
}
