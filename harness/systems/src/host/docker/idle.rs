//! Generates a minimal executable that waits forever, as the first process of a container. Images
//! that contain a single program have no `sleep`.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The ELF machine number, and the machine code of a loop that calls `pause()` forever.
#[cfg(target_arch = "x86_64")]
const CODE: (u16, &[u8]) = (62, &[0xb8, 34, 0, 0, 0, 0x0f, 0x05, 0xeb, 0xf7]);
/// The same loop with `ppoll(0, 0, 0, 0)`, because this architecture has no `pause` call.
#[cfg(target_arch = "aarch64")]
const CODE: (u16, &[u8]) = (
    183,
    &[
        0x00, 0x00, 0x80, 0xd2, 0x01, 0x00, 0x80, 0xd2, 0x02, 0x00, 0x80, 0xd2, 0x03, 0x00, 0x80,
        0xd2, 0x28, 0x09, 0x80, 0xd2, 0x01, 0x00, 0x00, 0xd4, 0xfa, 0xff, 0xff, 0x17,
    ],
);

/// The idle program's path inside a container.
pub(super) const INSIDE: &str = "/.fencepost-idle";

/// The bind mount of the idle program. The run owns the file, so SELinux may relabel it (`z`).
pub(super) fn bind(path: &Path) -> String {
    format!("{}:{INSIDE}:ro,z", path.display())
}

/// Builds a minimal ELF executable: a file header, one program header and the code (see elf(5)).
fn program((machine, code): (u16, &[u8])) -> Vec<u8> {
    const BASE: u64 = 0x40_0000;
    const HEADERS: u64 = 64 + 56;
    let size = HEADERS + code.len() as u64;
    let mut elf = b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0".to_vec();
    let halves =
        |elf: &mut Vec<u8>, all: &[u16]| elf.extend(all.iter().flat_map(|n| n.to_le_bytes()));
    let words =
        |elf: &mut Vec<u8>, all: &[u32]| elf.extend(all.iter().flat_map(|n| n.to_le_bytes()));
    let longs =
        |elf: &mut Vec<u8>, all: &[u64]| elf.extend(all.iter().flat_map(|n| n.to_le_bytes()));
    halves(&mut elf, &[2, machine]);
    words(&mut elf, &[1]);
    longs(&mut elf, &[BASE + HEADERS, 64, 0]);
    words(&mut elf, &[0]);
    halves(&mut elf, &[64, 56, 1, 0, 0, 0]);
    words(&mut elf, &[1, 5]);
    longs(&mut elf, &[0, BASE, BASE, size, size, 0x1000]);
    elf.extend(code);
    elf
}

/// Writes the idle program into a directory unless it is already there, and returns its path.
pub(super) fn write(dir: &Path) -> io::Result<PathBuf> {
    let path = dir.join("idle");
    if !path.exists() {
        let staged = dir.join(format!(".idle-{:?}", std::thread::current().id()));
        fs::write(&staged, program(CODE))?;
        fs::set_permissions(&staged, fs::Permissions::from_mode(0o755))?;
        fs::rename(staged, &path)?;
    }
    Ok(path)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn it_waits_until_it_is_killed() {
        let dir = tempfile::tempdir().unwrap();
        let mut child = std::process::Command::new(write(dir.path()).unwrap())
            .spawn()
            .unwrap();
        while fencepost_nemesis::Stat::of(child.id() as i32).is_none_or(|s| s.state != 'S') {
            assert_eq!(child.try_wait().unwrap(), None);
        }
        child.kill().unwrap();
        child.wait().unwrap();
    }
}
