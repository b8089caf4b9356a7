//! `fencepost relay`: what a run leaves in the machine's own network.

use std::process::ExitCode;

use fencepost_checker::exit;

use super::process::fail;
use crate::host::relay;

pub(crate) fn main() -> ExitCode {
    match relay::serve() {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => fail(exit::HARNESS, format!("relay: {e}")),
    }
}
