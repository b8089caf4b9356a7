//! Handles the kernel's FUSE requests (lookup, open, read, write and so on) for [`Disk`], the file
//! system that injects disk faults into a node's data directory.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::Path;

use fuser::{
    Errno, FallocateFlags, FileHandle, FileType, Filesystem, FopenFlags, INodeNo, KernelConfig,
    LockOwner, Mode, OpenAccMode, OpenFlags, Owner, RenameFlags, ReplyAttr, ReplyCreate, ReplyData,
    ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyOpen, ReplyStatfs, ReplyWrite, Request,
    SecurityContext, SetAttr, WriteFlags,
};
use nix::sys::stat::{self, SFlag, mknod};
use parking_lot::Mutex;

use super::breakpoint::Mutation;
use super::control::CONTROL;
use super::disk::{BORN, CONTROL_INO, Disk, TTL, control};
use super::handles::Handle;
use super::rule::Op;
use super::rules::Fate;

const LARGEST_WRITE: u32 = 1 << 20;

impl Filesystem for Disk {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        // If this size is rejected, the default works just as well.
        let _ = config.set_max_write(LARGEST_WRITE);
        Ok(())
    }

    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        if parent == INodeNo::ROOT && name == CONTROL {
            return reply.entry(&TTL, &control(), BORN);
        }
        entered(self.inodes.enter(parent, name), reply);
    }

    fn forget(&self, _: &Request, ino: INodeNo, lookups: u64) {
        self.inodes.forget(ino, lookups);
    }

    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        if ino == CONTROL_INO {
            return reply.attr(&TTL, &control());
        }
        let found = self.inodes.place(ino).and_then(|p| p.metadata());
        match found {
            Ok(m) => reply.attr(&TTL, &self.inodes.attr(&m)),
            Err(e) => reply.error(e.into()),
        }
    }

    fn setattr(
        &self,
        _: &Request,
        ino: INodeNo,
        change: SetAttr,
        _: Option<FileHandle>,
        _: bool,
        reply: ReplyAttr,
    ) {
        match self.change(ino, &change) {
            Ok(attr) => reply.attr(&TTL, &attr),
            Err(e) => reply.error(e.into()),
        }
    }

    fn readlink(&self, _: &Request, ino: INodeNo, reply: ReplyData) {
        match self.inodes.place(ino).and_then(|p| p.target()) {
            Ok(target) => reply.data(target.as_encoded_bytes()),
            Err(e) => reply.error(e.into()),
        }
    }

    fn mknod(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        kind: FileType,
        mode: Mode,
        _: Mode,
        device: u32,
        owner: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let kind = match kind {
            FileType::NamedPipe => SFlag::S_IFIFO,
            FileType::CharDevice => SFlag::S_IFCHR,
            FileType::BlockDevice => SFlag::S_IFBLK,
            FileType::Directory => SFlag::S_IFDIR,
            FileType::RegularFile => SFlag::S_IFREG,
            FileType::Symlink => SFlag::S_IFLNK,
            FileType::Socket => SFlag::S_IFSOCK,
        };
        let mode = stat::Mode::from_bits_truncate(mode.bits().into());
        let make = |path: &Path| Ok(mknod(path, kind, mode, device.into())?);
        entered(self.make(owner, parent, name, make), reply);
    }

    fn mkdir(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        _: Mode,
        owner: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let mode = stat::Mode::from_bits_truncate(mode.bits().into());
        let make = |path: &Path| Ok(nix::unistd::mkdir(path, mode)?);
        entered(self.make(owner, parent, name, make), reply);
    }

    fn symlink(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        target: &Path,
        owner: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let make = |path: &Path| std::os::unix::fs::symlink(target, path);
        entered(self.make(owner, parent, name, make), reply);
    }

    fn link(&self, _: &Request, ino: INodeNo, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let linked = || {
            let file = self.inodes.place(ino)?;
            let (here, follow) = (nix::fcntl::AT_FDCWD, nix::fcntl::AtFlags::AT_SYMLINK_FOLLOW);
            self.add(parent, name, |new| {
                Ok(nix::unistd::linkat(here, &file.path(), here, new, follow)?)
            })?;
            self.inodes.enter(parent, name)
        };
        entered(linked(), reply);
    }

    fn unlink(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        ended(self.remove(parent, name, fs::remove_file), reply);
    }

    fn rmdir(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        ended(self.remove(parent, name, fs::remove_dir), reply);
    }

    fn rename(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        newparent: INodeNo,
        newname: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        let rename = || {
            self.admit(Mutation::Rename, parent, Some(name))?;
            let (from, to) = (self.entry(parent, name)?, self.entry(newparent, newname)?);
            self.move_entry(&from, &to, flags)
        };
        ended(rename(), reply);
    }

    fn open(&self, _: &Request, ino: INodeNo, flags: OpenFlags, _: bool, reply: ReplyOpen) {
        if ino == CONTROL_INO {
            let handle = self.handles.add(Handle::Control(Mutex::default()));
            return reply.opened(handle, FopenFlags::FOPEN_DIRECT_IO);
        }
        // The kernel handles appending and the other open flags.
        let writes = flags.acc_mode() != OpenAccMode::O_RDONLY;
        let file = self.inodes.place(ino);
        let file = file.and_then(|p| File::options().read(true).write(writes).open(p.path()));
        match file {
            Ok(file) => {
                let handle = Handle::File { file, probe: false };
                reply.opened(self.handles.add(handle), FopenFlags::empty());
            }
            Err(e) => reply.error(e.into()),
        }
    }

    fn create(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        _: Mode,
        flags: OpenFlags,
        _: bool,
        owner: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        match self.create_file(owner, (parent, name), mode.bits().into(), flags.0) {
            Ok((attr, handle, how)) => reply.created(&TTL, &attr, BORN, handle, how),
            Err(e) => reply.error(e.into()),
        }
    }

    fn read(
        &self,
        _: &Request,
        ino: INodeNo,
        handle: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        if ino == CONTROL_INO {
            return match self.answer(handle, offset, size) {
                Ok(part) => reply.data(&part),
                Err(e) => reply.error(e.into()),
            };
        }
        let work = move |file: &File, _| {
            let mut data = vec![0; size as usize];
            let size = read_full(file, &mut data, offset)?;
            data.truncate(size);
            Ok(data)
        };
        self.perform(Op::Read, handle, work, move |done| match done {
            Ok(data) => reply.data(&data),
            Err(e) => reply.error(e.into()),
        });
    }

    fn write(
        &self,
        _: &Request,
        ino: INodeNo,
        handle: FileHandle,
        offset: u64,
        data: &[u8],
        flags: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let size = data.len() as u32;
        if ino == CONTROL_INO {
            return match self.command(handle, data) {
                Ok(()) => reply.written(size),
                Err(e) => reply.error(e.into()),
            };
        }
        let work = |file: &File, _| {
            // The kernel writes mapped pages back even if their process has been killed.
            if !flags.contains(WriteFlags::FUSE_WRITE_CACHE) {
                self.admit(Mutation::Write, ino, None)?;
            }
            self.undo_log
                .before(file, offset, offset + data.len() as u64)?;
            file.write_all_at(data, offset)
        };
        self.perform(Op::Write, handle, work, move |done| match done {
            Ok(()) => reply.written(size),
            Err(e) => reply.error(e.into()),
        });
    }

    fn fsync(
        &self,
        req: &Request,
        ino: INodeNo,
        handle: FileHandle,
        datasync: bool,
        reply: ReplyEmpty,
    ) {
        let work = |file: &File, fate: Fate| {
            self.admit(Mutation::Sync, ino, None)?;
            Ok((file.try_clone()?, fate))
        };
        let (undo_log, caller) = (self.undo_log.clone(), req.pid());
        let persist = move |(file, fate): (File, Fate)| {
            // A killed caller has to wait for the response, but its slow sync has not finished.
            if fate.is_ignored || (!fate.wait.is_zero() && is_killed(caller)) {
                return Ok(());
            }
            // PostgreSQL syncs a thousand unchanged files at each recovery, and each real sync
            // would wait for the disk of the whole machine.
            let is_unchanged = !undo_log.has_changes(&file)? && file.metadata()?.is_file();
            undo_log.synced(&file, datasync)?;
            if is_unchanged {
                return Ok(());
            }
            match datasync {
                true => file.sync_data(),
                false => file.sync_all(),
            }
        };
        self.perform(Op::Fsync, handle, work, move |admitted| {
            ended(admitted.and_then(persist), reply)
        });
    }

    fn fallocate(
        &self,
        _: &Request,
        ino: INodeNo,
        handle: FileHandle,
        offset: u64,
        length: u64,
        mode: FallocateFlags,
        reply: ReplyEmpty,
    ) {
        let allocate = || {
            self.admit(Mutation::Write, ino, None)?;
            let open = self.handles.get(handle)?;
            let file = open.file()?.0;
            self.undo_log
                .before_clearing(file, offset, offset.saturating_add(length))?;
            let (offset, length) = (offset.cast_signed(), length.cast_signed());
            let file = file.as_raw_fd();
            // SAFETY: a plain system call on a descriptor that `open` holds.
            match unsafe { libc::fallocate(file, mode.bits(), offset, length) } {
                0 => Ok(()),
                _ => Err(io::Error::last_os_error()),
            }
        };
        ended(allocate(), reply);
    }

    fn flush(&self, _: &Request, _: INodeNo, _: FileHandle, _: LockOwner, reply: ReplyEmpty) {
        reply.ok();
    }

    fn release(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        self.handles.remove(handle);
        reply.ok();
    }

    fn opendir(&self, _: &Request, ino: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        match self.inodes.place(ino).and_then(|p| File::open(p.path())) {
            Ok(file) => {
                let entries = Mutex::default();
                let handle = self.handles.add(Handle::Directory { file, entries });
                reply.opened(handle, FopenFlags::empty());
            }
            Err(e) => reply.error(e.into()),
        }
    }

    fn readdir(
        &self,
        _: &Request,
        ino: INodeNo,
        handle: FileHandle,
        offset: u64,
        mut reply: ReplyDirectory,
    ) {
        let open = match self.handles.get(handle) {
            Ok(open) => open,
            Err(e) => return reply.error(e.into()),
        };
        let Handle::Directory { entries, .. } = &*open else {
            return reply.error(Errno::ENOTDIR);
        };
        let mut entries = entries.lock();
        if offset == 0 {
            match self.list(ino) {
                Ok(all) => *entries = all,
                Err(e) => return reply.error(e.into()),
            }
        }
        let next = entries.iter().zip(1..).skip(offset as usize);
        for (entry, number) in next {
            if reply.add(entry.ino, number, entry.kind, &entry.name) {
                break;
            }
        }
        reply.ok();
    }

    fn fsyncdir(
        &self,
        req: &Request,
        ino: INodeNo,
        handle: FileHandle,
        datasync: bool,
        reply: ReplyEmpty,
    ) {
        self.fsync(req, ino, handle, datasync, reply);
    }

    fn releasedir(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        _: OpenFlags,
        reply: ReplyEmpty,
    ) {
        self.handles.remove(handle);
        reply.ok();
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        let place = self.inodes.place(INodeNo::ROOT);
        let of = place.and_then(|p| Ok(nix::sys::statvfs::statvfs(&p.path())?));
        match of {
            Ok(s) => reply.statfs(
                s.blocks(),
                s.blocks_free(),
                s.blocks_available(),
                s.files(),
                s.files_free(),
                s.block_size() as u32,
                s.name_max() as u32,
                s.fragment_size() as u32,
            ),
            Err(e) => reply.error(e.into()),
        }
    }
}

/// Whether SIGKILL is pending for this thread.
fn is_killed(thread: u32) -> bool {
    let status = procfs::process::Process::new(thread.cast_signed()).and_then(|p| p.status());
    status.is_ok_and(|status| status.sigpnd & (1 << (libc::SIGKILL - 1)) != 0)
}

/// Reads until `data` is full or the file ends.
fn read_full(file: &File, data: &mut [u8], offset: u64) -> io::Result<usize> {
    let mut have = 0;
    while have < data.len() {
        match file.read_at(&mut data[have..], offset + have as u64) {
            Ok(0) => break,
            Ok(more) => have += more,
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
    Ok(have)
}

fn entered(done: io::Result<fuser::FileAttr>, reply: ReplyEntry) {
    match done {
        Ok(attr) => reply.entry(&TTL, &attr, BORN),
        Err(e) => reply.error(e.into()),
    }
}

fn ended(done: io::Result<()>, reply: ReplyEmpty) {
    match done {
        Ok(()) => reply.ok(),
        Err(e) => reply.error(e.into()),
    }
}
