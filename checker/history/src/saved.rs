//! Reads a whole file of saved results, such as `run.json`. Its size is limited, so that a damaged
//! file cannot exhaust the memory.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

const MAX_MIB: u64 = 128;

/// Reads the bytes of a file.
///
/// # Errors
/// If the file cannot be read, or is too large.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut file = File::open(path)?.take((MAX_MIB << 20) + 1);
    file.read_to_end(&mut bytes)?;

    if file.limit() == 0 {
        let why = format!("it is larger than {MAX_MIB} MiB, the limit for saved results");
        return Err(io::Error::new(io::ErrorKind::InvalidData, why));
    }
    Ok(bytes)
}

/// Reads a text file.
///
/// # Errors
/// As [`read`], and if the file is not UTF-8.
pub fn read_text(path: &Path) -> io::Result<String> {
    String::from_utf8(read(path)?).map_err(|e| io::Error::new(io::ErrorKind::InvalidData, e))
}
