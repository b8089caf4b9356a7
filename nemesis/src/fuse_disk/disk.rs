//! The state and I/O of the FUSE file system that injects disk faults. The active fault [`Rules`]
//! may delay or fail each read, write and fsync. Unless a rule fails the operation, it is performed
//! on the underlying directory.

use std::ffi::OsStr;
use std::fs::{self, File, FileTimes, Permissions};
use std::io;
use std::os::unix::fs::{DirEntryExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use fuser::{
    FileAttr, FileHandle, FileType, FopenFlags, Generation, INodeNo, Owner, RenameFlags, SetAttr,
    TimeOrNow,
};
use parking_lot::Mutex;

use super::breakpoint::{self, Freezer, Mutation, Operation, Recording};
use super::control::PROBE;
use super::handles::{Entry, Handle, Handles};
use super::inodes::{Inodes, Place, kind};
use super::journal::{DirChange, DirEntry};
use super::rule::{Answer, Command, Lost, Met, Op};
use super::rules::{Fate, Rules};
use super::undo_log::{Survivors, UndoLog};

/// Zero, so that the kernel caches only pages that were read, and asks for names and sizes each
/// time.
pub(crate) const TTL: Duration = Duration::ZERO;
pub(crate) const BORN: Generation = Generation(0);

/// The control file's inode number, which no real file has.
pub(crate) const CONTROL_INO: INodeNo = INodeNo(u64::MAX);

pub(crate) struct Disk {
    pub inodes: Inodes,
    pub handles: Handles,
    rules: Rules,
    pub undo_log: Arc<UndoLog>,
    lost: Mutex<Lost>,
    has_writes: AtomicBool,
    freezer: Freezer,
}

impl Disk {
    /// Creates a disk that stores its files in `below`.
    ///
    /// # Errors
    /// If the directory does not exist.
    pub(crate) fn over(below: &Path) -> io::Result<Self> {
        Ok(Disk {
            inodes: Inodes::new(below)?,
            handles: Handles::default(),
            rules: Rules::default(),
            undo_log: Arc::default(),
            lost: Mutex::default(),
            has_writes: AtomicBool::new(false),
            freezer: Freezer::default(),
        })
    }

    /// Waits until the inode `ino`, or the entry `name` in it, may be changed.
    ///
    /// # Errors
    /// If the disk was frozen, and its server has been killed since.
    pub(crate) fn admit(
        &self,
        kind: Mutation,
        ino: INodeNo,
        name: Option<&OsStr>,
    ) -> io::Result<()> {
        self.freezer.admit(|| {
            let mut path = self.inodes.relative_path(ino).unwrap_or_default();
            path.extend(name);
            let path = path.to_string_lossy();
            Operation::new(kind, if path.is_empty() { "." } else { &path })
        })
    }

    /// Removes the entry `name` with `remove`.
    pub(crate) fn remove(
        &self,
        parent: INodeNo,
        name: &OsStr,
        remove: fn(PathBuf) -> io::Result<()>,
    ) -> io::Result<()> {
        self.admit(Mutation::Remove, parent, Some(name))?;
        let entry = self.entry(parent, name)?;
        let path = entry.path();
        if name == PROBE {
            return remove(path);
        }
        let removal = DirChange::Removal(entry, Place::of(&path)?);
        self.undo_log.journal(removal, || remove(path))
    }

    pub(super) fn entry(&self, parent: INodeNo, name: &OsStr) -> io::Result<DirEntry> {
        Ok(DirEntry {
            dir: self.inodes.place(parent)?,
            name: name.into(),
        })
    }

    /// Creates the entry `name` with `create`.
    pub(super) fn add<T>(
        &self,
        parent: INodeNo,
        name: &OsStr,
        create: impl FnOnce(&Path) -> io::Result<T>,
    ) -> io::Result<T> {
        self.admit(Mutation::Create, parent, Some(name))?;
        let entry = self.entry(parent, name)?;
        let path = entry.path();
        if name == PROBE {
            return create(&path);
        }
        self.undo_log
            .journal(DirChange::Creation(entry), || create(&path))
    }

    pub(super) fn move_entry(
        &self,
        from: &DirEntry,
        to: &DirEntry,
        flags: RenameFlags,
    ) -> io::Result<()> {
        let replaced = Place::of(&to.path()).ok();
        let change = if flags.contains(RenameFlags::RENAME_EXCHANGE) {
            DirChange::Exchange(from.clone(), to.clone())
        } else {
            DirChange::Rename {
                from: from.clone(),
                to: to.clone(),
                replaced,
            }
        };
        self.undo_log.journal(change, || from.rename(to, flags))
    }

    /// Performs or fails an operation as the rules say, and calls `answer` after any injected
    /// delay.
    pub(crate) fn perform<T: Send + 'static>(
        &self,
        op: Op,
        handle: FileHandle,
        work: impl FnOnce(&File, Fate) -> io::Result<T>,
        answer: impl FnOnce(io::Result<T>) + Send + 'static,
    ) {
        let tried = || {
            let open = self.handles.get(handle)?;
            let (file, probe) = open.file()?;
            if op == Op::Write && !probe {
                self.has_writes.store(true, Ordering::Relaxed);
            }
            let fate = self.rules.decide(op, probe);
            let done = match fate.fails {
                true => Err(io::Error::from_raw_os_error(libc::EIO)),
                false => work(file, fate),
            };
            Ok((fate.wait, done))
        };
        let (wait, done) = tried().unwrap_or_else(|e| (Duration::ZERO, Err(e)));
        after(wait, move || answer(done));
    }

    /// Handles a write to the control file by running the command in it.
    pub(crate) fn command(&self, handle: FileHandle, text: &[u8]) -> io::Result<()> {
        let open = self.handles.get(handle)?;
        let Handle::Control(answer) = &*open else {
            return Err(io::Error::from_raw_os_error(libc::EBADF));
        };
        *answer.lock() = match serde_json::from_slice(text) {
            Ok(request) => serde_json::to_vec(&self.respond(request)?)?,
            Err(_) => serde_json::to_vec(&self.carry_out(serde_json::from_slice(text)?)?)?,
        };
        Ok(())
    }

    /// Handles a read of the control file, which returns the response to the last command.
    pub(crate) fn answer(&self, handle: FileHandle, offset: u64, size: u32) -> io::Result<Vec<u8>> {
        let open = self.handles.get(handle)?;
        let Handle::Control(answer) = &*open else {
            return Err(io::Error::from_raw_os_error(libc::EBADF));
        };
        let answer = answer.lock();
        let from = answer.iter().skip(offset as usize);
        Ok(from.take(size as usize).copied().collect())
    }

    fn respond(&self, request: breakpoint::Request) -> io::Result<Recording> {
        let mut response = Recording::default();
        match request {
            breakpoint::Request::SyncAll if self.rules.ignore_syncs() => {}
            breakpoint::Request::SyncAll => self.undo_log.keep(),
            breakpoint::Request::CutPower { seed } => {
                response.lost = self.cut_power(Survivors::Ext4 { seed })?;
            }
            breakpoint::Request::CutPowerAsPosixAllows => {
                response.lost = self.cut_power(Survivors::Posix)?;
            }
            _ => response = self.freezer.handle(request),
        }
        response.has_writes = self.has_writes.load(Ordering::Relaxed);
        Ok(response)
    }

    /// Cuts the power, and describes what was lost. Every power cut goes through this function.
    fn cut_power(&self, survivors: Survivors) -> io::Result<Vec<String>> {
        let (lost, phrases) = if self.rules.ignore_syncs() {
            self.undo_log.lose_all_contents()?
        } else {
            self.undo_log.write_back(Instant::now());
            self.undo_log.cut_power(survivors)?
        };

        let mut all = self.lost.lock();
        all.files += lost.files;
        all.bytes += lost.bytes;
        Ok(phrases)
    }

    fn carry_out(&self, command: Command) -> io::Result<Answer> {
        let ignored_syncs = self.rules.ignore_syncs();
        let keeps_power = self.freezer.keeps_power() || !self.rules.forget();
        let met = match command {
            Command::Put { id, rule } => self.rules.put(id, rule),
            Command::Ask { id } => self.rules.matched(&id),
            Command::Take { id } => self.rules.take(&id),
            Command::Cut { file: None } if keeps_power => Met::default(),
            Command::Cut { file: None } => {
                self.cut_power(Survivors::Ext4 { seed: None })?;
                Met::default()
            }
            Command::Cut { file: Some(ino) } => {
                self.undo_log.revert(ino)?;
                Met::default()
            }
        };
        // A disk that ignores syncs loses only what is written while it does so.
        if ignored_syncs != self.rules.ignore_syncs() {
            self.undo_log.keep();
        }
        let lost = *self.lost.lock();
        Ok(Answer { met, lost })
    }

    /// Creates a directory entry with `make`, owned by the user who sent the request.
    pub(crate) fn make(
        &self,
        owner: Owner,
        parent: INodeNo,
        name: &OsStr,
        make: impl FnOnce(&Path) -> io::Result<()>,
    ) -> io::Result<FileAttr> {
        self.add(parent, name, make)?;
        self.made(owner, parent, name)
    }

    fn made(&self, owner: Owner, parent: INodeNo, name: &OsStr) -> io::Result<FileAttr> {
        let path = self.inodes.place(parent)?.below(name);
        std::os::unix::fs::lchown(path, Some(owner.uid), Some(owner.gid))?;
        self.inodes.enter(parent, name)
    }

    pub(crate) fn create_file(
        &self,
        owner: Owner,
        (parent, name): (INodeNo, &OsStr),
        mode: u32,
        flags: i32,
    ) -> io::Result<(FileAttr, FileHandle, FopenFlags)> {
        let mut options = File::options();
        options.read(true).write(true).mode(mode);
        options.create(true).create_new(flags & libc::O_EXCL != 0);
        let file = self.add(parent, name, |path| options.open(path))?;
        let attr = self.made(owner, parent, name)?;
        let probe = name == PROBE;
        // A probe must reach the disk rather than the page cache.
        let how = match probe {
            true => FopenFlags::FOPEN_DIRECT_IO,
            false => FopenFlags::empty(),
        };
        Ok((attr, self.handles.add(Handle::File { file, probe }), how))
    }

    pub(crate) fn change(&self, ino: INodeNo, change: &SetAttr) -> io::Result<FileAttr> {
        let place = self.inodes.place(ino)?;
        let path = place.path();
        if change.uid.is_some() || change.gid.is_some() {
            std::os::unix::fs::chown(&path, change.uid, change.gid)?;
        }
        // Set the mode after the owner, because changing the owner clears the set-user-id bits.
        if let Some(mode) = change.mode {
            fs::set_permissions(&path, Permissions::from_mode(mode.bits().into()))?;
        }
        if let Some(size) = change.size {
            let shrinks = size < place.metadata()?.len();
            let kind = if shrinks {
                Mutation::Truncate
            } else {
                Mutation::Write
            };
            self.admit(kind, ino, None)?;
            let file = File::options().read(true).write(true).open(&path)?;
            self.undo_log.before_resizing(&file, size)?;
            file.set_len(size)?;
        }
        let mut times = FileTimes::new();
        if let Some(at) = change.atime {
            times = times.set_accessed(moment(at));
        }
        if let Some(at) = change.mtime {
            times = times.set_modified(moment(at));
        }
        if change.atime.is_some() || change.mtime.is_some() {
            File::open(&path)?.set_times(times)?;
        }
        Ok(self.inodes.attr(&place.metadata()?))
    }

    pub(crate) fn list(&self, ino: INodeNo) -> io::Result<Vec<Entry>> {
        let here = |name: &str| Entry {
            ino,
            kind: FileType::Directory,
            name: name.into(),
        };
        let mut all = vec![here("."), here("..")];
        for entry in fs::read_dir(self.inodes.place(ino)?.path())? {
            let entry = entry?;
            all.push(Entry {
                ino: self.inodes.number(entry.ino()),
                kind: kind(entry.file_type()?),
                name: entry.file_name(),
            });
        }
        Ok(all)
    }
}

fn moment(at: TimeOrNow) -> SystemTime {
    match at {
        TimeOrNow::SpecificTime(at) => at,
        TimeOrNow::Now => SystemTime::now(),
    }
}

/// Calls `answer` after `wait` on a new thread, so that the FUSE thread can serve other requests.
/// There is at most one such thread for each node thread that is waiting for the disk.
fn after(wait: Duration, answer: impl FnOnce() + Send + 'static) {
    if wait.is_zero() {
        return answer();
    }
    let late = move || {
        std::thread::sleep(wait);
        answer();
    };
    // If the thread cannot start, the reply is dropped and the waiting caller gets an error.
    let _ = std::thread::Builder::new().spawn(late);
}

/// The attributes of the control file.
pub(crate) fn control() -> FileAttr {
    FileAttr {
        ino: CONTROL_INO,
        size: 0,
        blocks: 0,
        atime: UNIX_EPOCH,
        mtime: UNIX_EPOCH,
        ctime: UNIX_EPOCH,
        crtime: UNIX_EPOCH,
        kind: FileType::RegularFile,
        perm: 0o600,
        nlink: 1,
        uid: nix::unistd::getuid().as_raw(),
        gid: nix::unistd::getgid().as_raw(),
        rdev: 0,
        blksize: 4096,
        flags: 0,
    }
}
