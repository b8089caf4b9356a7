//! Lets a disk fault send commands, such as "fail every write", to the FUSE file system that serves
//! a node's data. The commands go through a hidden control file in that file system, so they work
//! wherever the node's data is reachable.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::rule::{Answer, Command};

/// Below the root of the disk; no directory lists it, and only root may open it.
pub(crate) const CONTROL: &str = ".fencepost-disk";

/// A file by which a fault looks whether it took hold, in the data directory of a node. A layered
/// disk does not count what is done to it.
pub(crate) const PROBE: &str = ".fencepost-probe";

/// No answer is longer.
const ANSWER: usize = 4096;

/// Stays open when the node's process, through whose root it was found, is gone.
#[derive(Debug)]
pub struct Control(File);

impl Control {
    /// # Errors
    /// `NotFound` where the directory is not the root of a layered disk.
    pub fn open(root: &Path) -> io::Result<Self> {
        let path = root.join(CONTROL);
        let file = File::options().read(true).write(true).open(path)?;
        Ok(Control(file))
    }

    /// # Errors
    /// When the disk's process is gone.
    pub fn ask(&self, command: &Command) -> io::Result<Answer> {
        self.0.write_all_at(&serde_json::to_vec(command)?, 0)?;
        let mut answer = vec![0; ANSWER];
        let size = self.0.read_at(&mut answer, 0)?;
        Ok(serde_json::from_slice(&answer[..size])?)
    }
}
