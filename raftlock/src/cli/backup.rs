//! `raftlock snapshot | restore`: snapshots a node, downloads a backup, and creates a new cluster
//! from a backup.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail};
use raftlock::backup::{Backup, begin_with};
use raftlock::wal::RealDir;
use raftlock_client::explain;
use tempfile::NamedTempFile;

use super::look::{NodeArgs, admin};

/// Snapshot all groups of a node, and optionally download a backup
#[derive(Debug, clap::Args)]
pub struct SnapshotArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Download a backup of all groups to this file
    #[arg(long)]
    out: Option<PathBuf>,
}

/// Create a replica's data directory from a backup
///
/// Run this with the same options for every replica of the new cluster, before its first start.
///
/// After stopping the old cluster, wait for the longest TTL before you start the new one. Until
/// then, clients may still hold locks that were granted after the backup.
#[derive(Debug, clap::Args)]
pub struct RestoreArgs {
    /// The backup file
    file: PathBuf,
    /// The new replica's data directory
    #[arg(long)]
    data: PathBuf,
    /// The top 16 bits of all future fencing tokens; use 1 for the first restore, and a higher
    /// number for each later one
    #[arg(long)]
    restore_epoch: u16,
    /// Drop all sessions and locks; otherwise, a client that released a lock after the backup
    /// appears to hold it for as long as its session lives
    #[arg(long)]
    without_sessions: bool,
}

/// Writes a backup, or lets the node write its snapshots.
pub async fn snapshot(args: SnapshotArgs) -> anyhow::Result<()> {
    let Some(out) = args.out else {
        return admin(args.node, "snapshot").await;
    };
    let security = args.node.secure.security();
    let url = format!("{}/v1/admin/backup", security.base_url(&args.node.node)?);
    let response = security
        .http(Some(Duration::from_secs(300)))?
        .get(&url)
        .send()
        .await
        .map_err(|error| anyhow::anyhow!(explain(&error)))?;
    let (status, bytes) = (response.status(), response.bytes().await?);
    if !status.is_success() {
        bail!("{url}: {status}: {}", String::from_utf8_lossy(&bytes));
    }
    let (backup, _) = Backup::from_bytes(&bytes).context("the node sent an invalid backup")?;
    keep(&out, &bytes).with_context(|| format!("cannot write {}", out.display()))?;
    println!(
        "{} groups, {} bytes in {}",
        backup.groups(),
        bytes.len(),
        out.display()
    );
    Ok(())
}

/// Writes the file atomically and readable only by its owner, because it names sessions and locks.
fn keep(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let dir = path
        .parent()
        .filter(|dir| !dir.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    let mut file = NamedTempFile::new_in(dir)?;
    file.write_all(bytes)?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    Ok(())
}

/// Creates a replica's data directory from a backup.
pub fn restore(args: &RestoreArgs) -> anyhow::Result<()> {
    let (file, data) = (args.file.display(), args.data.display());
    let bytes = std::fs::read(&args.file).with_context(|| format!("cannot read {file}"))?;
    let (backup, _) = Backup::from_bytes(&bytes).with_context(|| file.to_string())?;
    let restored = backup.restored(args.restore_epoch, !args.without_sessions)?;
    let dir = RealDir::open(&args.data).with_context(|| data.to_string())?;
    begin_with(&dir, &restored).with_context(|| data.to_string())?;
    println!(
        "{} groups in {data}; start it with --groups {}",
        restored.groups(),
        restored.groups()
    );
    Ok(())
}
