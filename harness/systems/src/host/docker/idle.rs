//! Generates a minimal executable that waits forever, as the first process of a container. Images
//! that contain a single program have no `sleep`. It ignores SIGCHLD, so the kernel reaps the
//! orphans that it inherits. A zombie would make a restarted server take its old pid file for a
//! live one.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The ELF machine number, and the instructions.
#[cfg(target_arch = "x86_64")]
const CODE: (u16, &[&[u8]]) = (
    62,
    &[
        &[0x6a, 0, 0x6a, 0, 0x6a, 0, 0x6a, 1], // push a sigaction with SIG_IGN
        &[0xbf, 17, 0, 0, 0],                  // mov edi, SIGCHLD
        &[0x48, 0x89, 0xe6],                   // mov rsi, rsp
        &[0x31, 0xd2],                         // xor edx, edx
        &[0x41, 0xba, 8, 0, 0, 0],             // mov r10d, 8
        &[0xb8, 13, 0, 0, 0, 0x0f, 0x05],      // rt_sigaction
        &[0xb8, 34, 0, 0, 0, 0x0f, 0x05],      // pause
        &[0xeb, 0xf7],                         // jump back to pause
    ],
);
/// The same program with `ppoll(0, 0, 0, 0)`, because this architecture has no `pause` call.
#[cfg(target_arch = "aarch64")]
const CODE: (u16, &[&[u8]]) = (
    183,
    &[
        &[0x20, 0x00, 0x80, 0xd2],                         // x0 = SIG_IGN
        &[0xff, 0x7f, 0xbf, 0xa9, 0xe0, 0x7f, 0xbf, 0xa9], // push a sigaction with x0
        &[0x20, 0x02, 0x80, 0xd2, 0xe1, 0x03, 0x00, 0x91], // x0 = SIGCHLD, x1 = sp
        &[0x02, 0x00, 0x80, 0xd2, 0x03, 0x01, 0x80, 0xd2], // x2 = 0, x3 = 8
        &[0xc8, 0x10, 0x80, 0xd2, 0x01, 0x00, 0x00, 0xd4], // rt_sigaction
        &[0x00, 0x00, 0x80, 0xd2, 0x01, 0x00, 0x80, 0xd2], // x0 = 0, x1 = 0
        &[0x02, 0x00, 0x80, 0xd2, 0x03, 0x00, 0x80, 0xd2], // x2 = 0, x3 = 0
        &[0x28, 0x09, 0x80, 0xd2, 0x01, 0x00, 0x00, 0xd4], // ppoll
        &[0xfa, 0xff, 0xff, 0x17],                         // jump back to x0 = 0
    ],
);

/// The idle program's path inside a container.
pub(super) const INSIDE: &str = "/.fencepost-idle";

/// The bind mount of the idle program. The run owns the file, so SELinux may relabel it (`z`).
pub(super) fn bind(path: &Path) -> String {
    format!("{}:{INSIDE}:ro,z", path.display())
}

/// Builds a minimal ELF executable: a file header, one program header and the code (see elf(5)).
fn program((machine, code): (u16, &[&[u8]])) -> Vec<u8> {
    const BASE: u64 = 0x40_0000;
    const HEADERS: u64 = 64 + 56;
    let code = code.concat();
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
        assert_eq!(INSIDE, format!("/{}", fencepost_nemesis::IDLE_PROGRAM));
        let mut child = std::process::Command::new(write(dir.path()).unwrap())
            .spawn()
            .unwrap();
        while fencepost_nemesis::Stat::of(child.id() as i32).is_none_or(|s| s.state != 'S') {
            assert_eq!(child.try_wait().unwrap(), None);
        }
        let process = procfs::process::Process::new(child.id() as i32).unwrap();
        let ignored = process.status().unwrap().sigign;
        child.kill().unwrap();
        child.wait().unwrap();
        assert_ne!(ignored & (1 << (libc::SIGCHLD - 1)), 0);
    }
}
