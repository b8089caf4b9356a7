//! `raftlock upgrade`: switches the cluster to the newest data format. An administrator runs it as
//! the last step of a rolling upgrade, once every replica runs the new release.

use std::process::ExitCode;

use super::{Endpoints, told};

/// Activate the new data format after upgrading every replica
///
/// After this, the cluster cannot be rolled back to the previous release.
#[derive(Debug, clap::Args)]
pub struct UpgradeArgs {
    #[command(flatten)]
    at: Endpoints,
}

/// Activates the newest format, and prints it.
pub async fn run(args: UpgradeArgs) -> anyhow::Result<ExitCode> {
    let raised = args.at.ask(async |api| api.upgrade().await).await;
    told(raised, |format| println!("format {format} is in force"))
}
