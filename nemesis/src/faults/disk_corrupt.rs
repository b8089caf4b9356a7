//! Flips bits in a node's files, while the node is down or while it runs.
//!
//! Verified by reading the bytes back.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use fencepost_history::body::FaultStatus;
use fencepost_history::{FaultKind, FaultName};
use rand::seq::IndexedRandom;
use rand::{Rng, RngExt};
use serde::{Deserialize, Serialize};
use serde_json::{Map, json};
use walkdir::{Metadata, WalkDir};

use super::kill::Kill;
use super::layered::{blocking, reached};
use crate::env::Env;
use crate::fault::{Fault, Installed, Preset};
use crate::order::Order;
use crate::process::{Proc, ProcId};
use crate::receipt::{Reason, Receipt};

pub(crate) const ABOUT: &str = "flip bits in a server's files, while it is stopped or running";

/// A file counts as in use if it was modified within this time of the node's last write.
const RECENT: Duration = Duration::from_secs(2);
const BLOCK: usize = 4096;

/// The number of blocks at the end of a log that count as recently written.
const LAST: usize = 16;

#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct DiskCorrupt {
    /// A pattern for paths in the data directory, with `*` and `?` as wildcards. By default the
    /// ends of the most recently written files are corrupted.
    files: Option<String>,
    /// The number of bits to flip for each target.
    bits: u32,
    /// Whether to corrupt the files while the server runs. Otherwise it is killed first, and
    /// restarted when the fault is healed.
    live: bool,
}

impl Default for DiskCorrupt {
    fn default() -> Self {
        DiskCorrupt {
            files: None,
            bits: 1,
            live: false,
        }
    }
}

/// Kills the targets, and flips `bits` bits in their files that match the pattern `files`.
pub fn flip_bits(files: &str, bits: u32) -> Preset {
    let corrupt = DiskCorrupt {
        files: Some(files.into()),
        bits,
        ..DiskCorrupt::default()
    };
    Preset::new(FaultName::DiskCorrupt, corrupt)
}

#[async_trait]
impl Fault for DiskCorrupt {
    fn kind(&self) -> FaultKind {
        match self.live {
            true => FaultKind::Disk,
            false => FaultKind::Kill,
        }
    }

    fn kills(&self) -> bool {
        !self.live
    }

    fn promotes(&self) -> bool {
        !self.live
    }

    fn may_end(&self) -> bool {
        true
    }

    fn available(&self, env: &dyn Env, order: &Order, targets: &[Proc]) -> Result<(), Reason> {
        if self.bits == 0 {
            return Err(Reason::new("bits must be at least 1"));
        }
        let mut dirs = targets.iter().map(|p| reached(env, p));
        dirs.try_for_each(|dir| dir.map(drop))?;
        match self.live {
            true => Ok(()),
            false => Kill::default().available(env, order, targets),
        }
    }

    async fn install(&self, env: &dyn Env, order: &Order, targets: &[Proc]) -> Installed {
        install(self, env, order, targets, write).await
    }
}

/// Writes one byte at an offset. Tests substitute their own function.
type Write = fn(&File, u8, u64) -> io::Result<()>;

fn write(file: &File, byte: u8, at: u64) -> io::Result<()> {
    file.write_all_at(&[byte], at)?;
    file.sync_all()
}

async fn install(
    fault: &DiskCorrupt,
    env: &dyn Env,
    order: &Order,
    targets: &[Proc],
    write: Write,
) -> Installed {
    // The directory is found through the process's root, so open it before the process is killed.
    let open = |p: &Proc| -> Result<_, Reason> { Ok((p.id, File::open(reached(env, p)?)?)) };
    let dirs: Vec<(ProcId, File)> = match targets.iter().map(open).collect() {
        Ok(dirs) => dirs,
        Err(r) => return Installed::nothing(Receipt::skipped(r)),
    };
    let mut down = Installed::nothing(Receipt::installed());
    if !fault.live {
        down = Kill::default().install(env, order, targets).await;
        if down.receipt.status != FaultStatus::Installed {
            return down;
        }
    }
    let (fault, mut rng) = (fault.clone(), order.rng());
    let flip = move || {
        let mut evidence = Map::new();
        for (id, dir) in &dirs {
            let place = PathBuf::from(format!("/proc/self/fd/{}", dir.as_raw_fd()));
            let flipped = fault.flip(&place, &mut rng, write);
            let flipped = flipped.map_err(|r| Reason(format!("{id}: {r}")))?;
            evidence.insert(id.to_string(), json!(flipped));
        }
        Ok(Receipt::installed().evidence(evidence))
    };
    down.receipt = blocking(flip).await.unwrap_or_else(Receipt::indeterminate);
    down
}

/// The location of a flipped bit, and its byte before and after the flip.
#[derive(Debug, Serialize)]
struct Flipped {
    file: PathBuf,
    offset: u64,
    before: u8,
    after: u8,
}

impl DiskCorrupt {
    fn flip(&self, dir: &Path, rng: &mut impl Rng, write: Write) -> Result<Vec<Flipped>, Reason> {
        let files = self.chosen(dir)?;
        let mut all = Vec::new();
        for _ in 0..self.bits {
            let path = files.choose(rng);
            let path = path.ok_or_else(|| Reason::new("there is no non-empty file to corrupt"))?;
            let file = File::options()
                .read(true)
                .write(true)
                .open(dir.join(path))?;
            let last = self.files.is_none().then_some(LAST);
            let offset = written_byte(&file, last, rng)?;
            let before = byte(&file, offset)?;
            let wanted = before ^ (1 << rng.random_range(0..8));
            write(&file, wanted, offset)?;
            let after = byte(&File::open(dir.join(path))?, offset)?;
            if after != wanted {
                return Err(Reason(format!(
                    "{} is unchanged after its bits were flipped",
                    path.display()
                )));
            }
            all.push(Flipped {
                file: path.clone(),
                offset,
                before,
                after,
            });
        }
        Ok(all)
    }

    /// Returns the files that may be corrupted, relative to `dir` and sorted by name.
    fn chosen(&self, dir: &Path) -> Result<Vec<PathBuf>, Reason> {
        let mut all = files_in(dir)?;
        all.retain(|(path, m)| m.len() > 0 && holds_data(&dir.join(path)));
        match &self.files {
            Some(pattern) => {
                all.retain(|(path, _)| {
                    matches(pattern.as_bytes(), path.as_os_str().as_encoded_bytes())
                });
            }
            None => {
                let at = |m: &Metadata| m.modified().unwrap_or(SystemTime::UNIX_EPOCH);
                let last = all.iter().map(|(_, m)| at(m)).max();
                all.retain(|(_, m)| last.is_some_and(|last| at(m) + RECENT >= last));
            }
        }
        let mut paths: Vec<PathBuf> = all.into_iter().map(|(path, _)| path).collect();
        paths.sort();
        Ok(paths)
    }
}

/// Regular files, relative to `dir`. Those that a live server removes meanwhile are skipped.
fn files_in(dir: &Path) -> io::Result<Vec<(PathBuf, Metadata)>> {
    let mut all = Vec::new();
    for entry in WalkDir::new(dir) {
        match entry.and_then(|entry| Ok((entry.metadata()?, entry))) {
            Ok((meta, entry)) if meta.is_file() => {
                let path = entry.path().strip_prefix(dir).map_err(io::Error::other)?;
                all.push((path.into(), meta));
            }
            Err(e) if e.depth() == 0 => return Err(e.into()),
            _ => {}
        }
    }
    Ok(all)
}

fn holds_data(path: &Path) -> bool {
    File::open(path).is_ok_and(|file| blocks(&file).is_ok_and(|all| !all.is_empty()))
}

/// Returns the offsets of the blocks that are not all zeros. Logs are often preallocated with zeros
/// long before they are written.
fn blocks(file: &File) -> io::Result<Vec<u64>> {
    let mut found = Vec::new();
    let mut data = vec![0; 256 * BLOCK];
    let mut at = 0;
    loop {
        let size = file.read_at(&mut data, at)?;
        if size == 0 {
            return Ok(found);
        }
        for (n, block) in data[..size].chunks(BLOCK).enumerate() {
            if *block != [0; BLOCK][..block.len()] {
                found.push(at + (n * BLOCK) as u64);
            }
        }
        at += size as u64;
    }
}

/// Picks the offset of a random nonzero byte. If `last` is given, only that many of the last
/// nonzero blocks are considered.
fn written_byte(file: &File, last: Option<usize>, rng: &mut impl Rng) -> Result<u64, Reason> {
    let emptied = || Reason::new("a file was emptied while it was being corrupted");
    let mut blocks = blocks(file)?;
    if let Some(last) = last {
        blocks.drain(..blocks.len().saturating_sub(last));
    }
    let at = *blocks.choose(rng).ok_or_else(emptied)?;
    let mut block = [0; BLOCK];
    let size = file.read_at(&mut block, at)?;
    let written: Vec<u64> = (0..size as u64)
        .filter(|n| block[*n as usize] != 0)
        .collect();
    Ok(at + written.choose(rng).ok_or_else(emptied)?)
}

fn byte(file: &File, at: u64) -> io::Result<u8> {
    let mut byte = [0];
    file.read_exact_at(&mut byte, at)?;
    Ok(byte[0])
}

/// Matches a glob, in which `*` matches any text, including `/`, and `?` matches one byte.
fn matches(pattern: &[u8], path: &[u8]) -> bool {
    match (pattern.split_first(), path.split_first()) {
        (None, rest) => rest.is_none(),
        (Some((b'*', after)), _) => (0..=path.len()).any(|n| matches(after, &path[n..])),
        (Some((p, after)), Some((c, rest))) => (*p == b'?' || p == c) && matches(after, rest),
        (Some(_), None) => false,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::fs;

    use super::*;
    use crate::env::{DataDir, Restart};
    use crate::testing::{Started, TestEnv, block_on, order};

    const N: ProcId = ProcId::Node(0);

    /// A node with its data in a directory of this machine.
    struct Node(TestEnv, tempfile::TempDir);

    impl Env for Node {
        fn run_id(&self) -> &'static str {
            "t"
        }
        fn procs(&self) -> Vec<Proc> {
            self.0.procs()
        }
        fn ttl(&self) -> Duration {
            Duration::from_secs(1)
        }
        fn restart(&self) -> Option<&dyn Restart> {
            self.0.restart()
        }
        fn data_dir(&self) -> Option<&dyn DataDir> {
            Some(self)
        }
    }

    impl DataDir for Node {
        fn data_dir(&self, _id: ProcId) -> Option<PathBuf> {
            Some(self.1.path().into())
        }
    }

    fn node() -> (Started, Node) {
        let s = Started::shell("sleep 600");
        let mut env = TestEnv::of([s.proc(N)]);
        env.restarts = true;
        let node = Node(env, tempfile::tempdir().unwrap());
        let dir = node.1.path();
        fs::create_dir(dir.join("wal")).unwrap();
        // The log has old data, then recent data, then preallocated zeros.
        let mut log = vec![0; 900_000];
        log[..400_000].fill(0x22);
        log[400_000..500_000].fill(0x11);
        fs::write(dir.join("wal/1"), &log).unwrap();
        fs::write(dir.join("wal/empty"), vec![0; 9000]).unwrap();
        fs::write(dir.join("conf"), "x").unwrap();
        let old = SystemTime::now() - Duration::from_secs(60);
        let conf = File::options().write(true).open(dir.join("conf")).unwrap();
        conf.set_modified(old).unwrap();
        (s, node)
    }

    fn corrupt(params: serde_json::Value) -> DiskCorrupt {
        serde_json::from_value(params).unwrap()
    }

    #[test]
    fn bits_of_what_was_written_last_are_flipped_while_the_node_is_down() {
        let (s, node) = node();
        let targets = [s.proc(N)];
        let o = order("disk-corrupt", "node:0", json!({}));
        let fault = corrupt(json!({}));
        fault.available(&node, &o, &targets).unwrap();
        block_on(async {
            let mut done = fault.install(&node, &o, &targets).await;
            assert_eq!(
                done.receipt.status,
                FaultStatus::Installed,
                "{:?}",
                done.receipt
            );
            assert!(!targets[0].alive());
            let flipped = &done.receipt.evidence["node:0"][0];
            assert_eq!(
                (&flipped["file"], &flipped["before"]),
                (&json!("wal/1"), &json!(0x11))
            );
            let log = fs::read(node.1.path().join("wal/1")).unwrap();
            let now = log[flipped["offset"].as_u64().unwrap() as usize];
            assert_eq!((now ^ 0x11).count_ones(), 1);
            let healed = done.handle.as_mut().unwrap().heal(&node).await;
            assert_eq!(healed.status, FaultStatus::Healed, "{healed:?}");
        });
        assert!(node.procs()[0].alive());
    }

    #[test]
    fn files_are_chosen_by_their_path_and_the_node_may_live() {
        let (s, node) = node();
        let o = order("disk-corrupt", "node:0", json!({}));
        let fault = corrupt(json!({ "files": "c?n*", "live": true, "bits": 3 }));
        let done = block_on(fault.install(&node, &o, &[s.proc(N)]));
        let flipped = done.receipt.evidence["node:0"].as_array().unwrap().clone();
        assert!(flipped.len() == 3 && flipped.iter().all(|f| f["file"] == "conf"));
        assert!(s.proc(N).alive() && done.handle.is_none());
        let none = corrupt(json!({ "files": "wal/e*", "live": true }));
        let done = block_on(none.install(&node, &o, &[s.proc(N)]));
        assert!(done.receipt.reason.unwrap().0.contains("no non-empty file"));
    }

    #[test]
    fn a_bit_that_stays_is_not_called_flipped() {
        let (s, node) = node();
        let o = order("disk-corrupt", "node:0", json!({}));
        let fault = corrupt(json!({ "live": true }));
        let nothing: Write = |_, _, _| Ok(());
        let done = block_on(install(&fault, &node, &o, &[s.proc(N)], nothing));
        assert_eq!(done.receipt.status, FaultStatus::Indeterminate);
        assert!(done.receipt.reason.unwrap().0.contains("is unchanged"));
    }
}
