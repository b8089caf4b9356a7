//! Lets the two sides of `fencepost test --servers` signal to each other. One side runs
//! the server cases. The other starts one run with all faults, on a second cluster. The sides are
//! separate processes, so each signal is a file in a temporary folder, for which the receiver
//! polls.
//!
//! There are two signals. The cases announce when the run may start, and either side announces a
//! finding that ends the test, so that the other side stops too.

use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use tokio_util::sync::CancellationToken;

const POLL: Duration = Duration::from_millis(100);

/// The file that names the test's folder, once another cluster may run beside its cases.
const STARTED: &str = "started";
/// The file that exists once either side has a finding which ends the test.
const FINDING: &str = "finding";

/// The temporary folder that both sides share.
#[derive(Clone, Debug)]
pub struct Rendezvous(PathBuf);

impl Rendezvous {
    /// Meets in the folder `dir`, which must exist and be empty.
    pub fn at(dir: &Path) -> Rendezvous {
        Rendezvous(dir.into())
    }

    /// Signals that the run may start, and passes it `test`, the folder of the test.
    pub(crate) fn announce_start(&self, test: &Path) -> io::Result<()> {
        // The rename keeps the other side from reading half a path.
        let staged = self.0.join("staged");
        fs::write(&staged, test.as_os_str().as_bytes())?;
        fs::rename(staged, self.0.join(STARTED))
    }

    /// Waits until the run may start beside the cases, and returns the folder of the test.
    pub async fn started(&self) -> PathBuf {
        OsString::from_vec(self.read(STARTED).await).into()
    }

    /// Tells the other side to stop. If that fails, the other side only runs to its end.
    pub fn announce_finding(&self) {
        let _ = fs::write(self.0.join(FINDING), "");
    }

    pub fn has_finding(&self) -> bool {
        self.0.join(FINDING).exists()
    }

    /// Waits until either side has announced a finding.
    pub async fn finding(&self) {
        self.read(FINDING).await;
    }

    /// Cancels `stop` once either side has announced a finding.
    pub(crate) async fn cancel_at_finding(self, stop: CancellationToken) {
        self.finding().await;
        stop.cancel();
    }

    /// Waits until the file `name` exists, and returns its contents.
    async fn read(&self, name: &str) -> Vec<u8> {
        loop {
            if let Ok(contents) = fs::read(self.0.join(name)) {
                return contents;
            }
            tokio::time::sleep(POLL).await;
        }
    }
}
