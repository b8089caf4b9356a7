//! Reads a process's vDSO, the kernel-provided library through which it reads the time. It locates
//! the functions that the `clock` fault redirects, and unused space for the fault's own code.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use procfs::FromRead;
use procfs::process::{MMapPath, MemoryMaps, Process};

use crate::receipt::Reason;

/// A copy of one process's vDSO.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Image {
    /// Address in the process.
    pub base: u64,
    pub bytes: Vec<u8>,
}

/// Opens the memory of a process.
///
/// # Errors
/// When it is gone, or we lack `CAP_SYS_PTRACE` over it.
pub fn memory(pid: i32, write: bool) -> Result<File, Reason> {
    File::options()
        .read(true)
        .write(write)
        .open(format!("/proc/{pid}/mem"))
        .map_err(|e| Reason(format!("cannot open the memory of process {pid}: {e}")))
}

/// The address at which the kernel has put the vDSO of a process when it was started.
pub(crate) fn address(pid: i32) -> Result<u64, Reason> {
    let vector = Process::new(pid).and_then(|process| process.auxv());
    let address = vector
        .ok()
        .and_then(|entries| entries.get(&libc::AT_SYSINFO_EHDR).copied());
    address.ok_or_else(|| Reason(format!("process {pid} has no vDSO")))
}

impl Image {
    /// Reads the vDSO of a process.
    ///
    /// # Errors
    /// If the process is gone or has no vDSO, or its memory cannot be read.
    pub fn of(pid: i32) -> Result<Image, Reason> {
        // In the middle of an exec a process has no vDSO for a moment.
        for _ in 0..10 {
            if let Some((base, end)) = place(pid)? {
                return Image::read(pid, base, end);
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        Err(Reason(format!("process {pid} has no vDSO")))
    }

    fn read(pid: i32, base: u64, end: u64) -> Result<Image, Reason> {
        let mut bytes = vec![0; usize::try_from(end - base).unwrap_or(0)];
        memory(pid, false)?
            .read_exact_at(&mut bytes, base)
            .map_err(|e| Reason(format!("cannot read the vDSO of process {pid}: {e}")))?;
        Ok(Image { base, bytes })
    }

    /// Offset of an exported function.
    pub(crate) fn symbol(&self, name: &str) -> Option<usize> {
        let (mut symtab, mut strtab) = (None, None);
        for entry in self.segment(2)?.as_chunks::<16>().0 {
            let (tag, value) = (u64_at(entry, 0)?, usize::try_from(u64_at(entry, 8)?).ok()?);
            match tag {
                5 => strtab = Some(value),
                6 => symtab = Some(value),
                _ => {}
            }
        }
        let (symtab, strtab) = (symtab?, strtab?);
        // Linkers place the string table directly after the symbol table.
        for sym in self.bytes.get(symtab..strtab)?.as_chunks::<24>().0 {
            let at = strtab + u32_at(sym, 0)? as usize;
            let text = self.bytes.get(at..)?;
            let text = &text[..text.iter().position(|b| *b == 0)?];
            if text == name.as_bytes() {
                return usize::try_from(u64_at(sym, 8)?).ok();
            }
        }
        None
    }

    /// The bytes of the first segment of a type (2: dynamic).
    fn segment(&self, kind: u32) -> Option<&[u8]> {
        let b = &self.bytes;
        if b.get(..5)? != b"\x7fELF\x02" {
            return None;
        }
        let (start, size, n) = (u64_at(b, 32)?, u16_at(b, 54)?, u16_at(b, 56)?);
        (0..usize::from(n)).find_map(|i| {
            let at = usize::try_from(start).ok()? + i * usize::from(size);
            let header = b.get(at..at + usize::from(size))?;
            let from = usize::try_from(u64_at(header, 8)?).ok()?;
            let len = usize::try_from(u64_at(header, 32)?).ok()?;
            (u32_at(header, 0)? == kind).then_some(())?;
            b.get(from..from.checked_add(len)?)
        })
    }

    /// Returns the offset of `len` unused zero bytes after the image's contents and section
    /// headers.
    pub fn room(&self, len: usize) -> Option<usize> {
        let used = self.bytes.iter().rposition(|b| *b != 0)? + 1;
        let sections = usize::try_from(u64_at(&self.bytes, 40)?).ok()?
            + usize::from(u16_at(&self.bytes, 58)?) * usize::from(u16_at(&self.bytes, 60)?);
        let start = used.max(sections).next_multiple_of(16);
        (start + len <= self.bytes.len()).then_some(start)
    }

    /// Writes `bytes` at an offset, both in the process and in this copy.
    ///
    /// # Errors
    /// If the process's memory cannot be written.
    pub fn write(&mut self, pid: i32, at: usize, bytes: &[u8]) -> Result<(), Reason> {
        let failed = |e: io::Error| Reason(format!("cannot write the vDSO of process {pid}: {e}"));
        memory(pid, true)?
            .write_all_at(bytes, self.base + at as u64)
            .map_err(failed)?;
        self.bytes[at..at + bytes.len()].copy_from_slice(bytes);
        Ok(())
    }
}

fn place(pid: i32) -> Result<Option<(u64, u64)>, Reason> {
    let maps = MemoryMaps::from_file(format!("/proc/{pid}/maps"))
        .map_err(|e| Reason(format!("cannot read the memory map of process {pid}: {e}")))?;
    let vdso = maps.iter().find(|map| map.pathname == MMapPath::Vdso);
    Ok(vdso.map(|map| map.address))
}

fn u64_at(b: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(b.get(at..at + 8)?.try_into().ok()?))
}

fn u32_at(b: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_le_bytes(b.get(at..at + 4)?.try_into().ok()?))
}

fn u16_at(b: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_le_bytes(b.get(at..at + 2)?.try_into().ok()?))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn what_is_not_there_is_not_found() {
        let image = Image::of(std::process::id().cast_signed()).unwrap();
        assert_eq!(image.symbol("nothing"), None);
        assert!(image.room(1 << 20).is_none());
    }

    #[test]
    fn rubbish_is_no_image() {
        for bytes in [
            vec![],
            vec![0; 100],
            b"\x7fELF\x02".to_vec(),
            vec![0xff; 4096],
        ] {
            let image = Image { base: 0, bytes };
            assert_eq!(image.symbol("time"), None);
        }
    }
}
