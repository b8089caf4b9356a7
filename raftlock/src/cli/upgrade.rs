//! `raftlock upgrade`: the last step of a rolling upgrade.

use std::process::ExitCode;

use super::{Endpoints, told};

/// Put the new release's format in force, once every replica runs it; the release before cannot be
/// gone back to afterwards
#[derive(Debug, clap::Args)]
pub struct UpgradeArgs {
    #[command(flatten)]
    at: Endpoints,
}

/// Raises the format, and prints it.
pub async fn run(args: UpgradeArgs) -> anyhow::Result<ExitCode> {
    let raised = args.at.ask(async |api| api.upgrade().await).await;
    told(raised, |format| println!("format {format} is in force"))
}
