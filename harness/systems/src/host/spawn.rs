//! Starts local programs. Each gets its own session, runs in its network namespace, and is killed
//! when this process exits.

use std::collections::BTreeMap;
use std::ffi::{CStr, CString};
use std::fs::File;
use std::io;
use std::net::IpAddr;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::{Arc, OnceLock, mpsc};
use std::time::Duration;

use nix::mount::{MsFlags, mount};
use nix::sched::CloneFlags;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::process::{Child, Command};
use tokio::sync::{oneshot, watch};

use super::caller::Caller;
use super::lifeline::Lifeline;
use super::namespace::NetNs;
use super::{HostError, ProcessSpec, RunAs, Unit, UnitId, log_pipe, proc};

/// An environment variable that is set to the run's id in every process of the run, so that cleanup
/// can find them.
pub const RUN_VAR: &str = "FENCEPOST_RUN";

pub(super) struct Launch<'a> {
    pub run_id: &'a str,
    pub program: &'a Path,
    pub args: &'a [String],
    pub env: &'a BTreeMap<String, String>,
    pub cwd: Option<&'a Path>,
    pub netns: Option<&'a NetNs>,
    pub run_as: RunAs,
    /// If true, stdin and stdout are pipes. Otherwise stdin is empty and stdout goes to `log`.
    pub piped: bool,
    /// Receives the program's standard error.
    pub log: File,
    /// If this file exists, the program sees it as `/etc/hosts`.
    pub hosts: Option<PathBuf>,
}

/// Starts the program, and returns once `exec` has succeeded.
pub(super) async fn launch(id: UnitId, l: Launch<'_>) -> Result<Child, HostError> {
    let mut command = Command::new(l.program);
    command
        .args(l.args)
        .envs(l.env)
        .env(RUN_VAR, l.run_id)
        .stderr(l.log.try_clone().map_err(HostError::io("a log"))?)
        .kill_on_drop(true);
    if l.piped {
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
    } else {
        command.stdin(Stdio::null()).stdout(l.log);
    }
    if let Some(cwd) = l.cwd {
        command.current_dir(cwd);
    }

    // The command owns its descriptors, because it may be spawned after this call is cancelled.
    let netns = l.netns.map(|netns| netns.as_fd().try_clone_to_owned());
    let inside = Inside {
        netns: netns
            .transpose()
            .map_err(HostError::io("a network namespace"))?,
        drop_to: match l.run_as {
            RunAs::Same => None,
            RunAs::Unprivileged => super::unprivileged::how(),
        },
        hosts: l
            .hosts
            .filter(|path| path.exists())
            .and_then(|path| CString::new(path.as_os_str().as_encoded_bytes()).ok()),
        caller: Caller::current().filter(|_| matches!(id, UnitId::Worker(_))),
        parent: std::process::id() as i32,
        adopts_orphans: id != UnitId::Witness,
    };
    // SAFETY: `enter` makes only async-signal-safe calls between fork and exec.
    unsafe {
        command.pre_exec(move || inside.enter());
    }
    let program = l.program.display().to_string();
    let failed = |e| HostError::Start {
        id,
        reason: format!("{program}: {e}"),
    };
    let lifeline = matches!(id, UnitId::Worker(_)).then(|| Lifeline::attach(&mut command));
    let lifeline = lifeline.transpose().map_err(failed)?;
    let child = keeper_spawn(command).await.map_err(failed)?;
    if let Some((lifeline, pid)) = lifeline.zip(child.id()) {
        lifeline.keep(Pid::from_raw(pid.cast_signed()));
    }
    Ok(child)
}

/// Starts a command in the controller's own network, with pipes for its input and output. It leads
/// its own process group. `proxies` pairs the address of a server with that of its proxy.
pub async fn beside_controller(
    spec: &ProcessSpec,
    run_id: &str,
    log: &Path,
    proxies: &[(IpAddr, IpAddr)],
) -> Result<Child, HostError> {
    let process = Launch {
        run_id,
        program: &spec.program,
        args: &spec.args,
        env: &spec.env,
        cwd: None,
        netns: None,
        run_as: RunAs::Same,
        piped: true,
        log: open_log(log)?,
        hosts: hosts_with_proxies(run_id, proxies)?,
    };
    launch(spec.id, process).await
}

/// Copies the run's hosts file, if it has one, so that each server's name resolves to its proxy.
/// Otherwise a redirect to such a name would lead a client past the proxy.
fn hosts_with_proxies(
    run_id: &str,
    proxies: &[(IpAddr, IpAddr)],
) -> Result<Option<PathBuf>, HostError> {
    let original = super::register::hosts_file(run_id);
    let (Some((_, first)), Ok(mut hosts)) = (proxies.first(), std::fs::read_to_string(&original))
    else {
        return Ok(None);
    };
    for (server, proxy) in proxies {
        hosts = hosts.replace(&format!("{server} "), &format!("{proxy} "));
    }
    let copy = original.with_extension(first.to_string());
    std::fs::write(&copy, hosts).map_err(HostError::io(copy.display()))?;
    Ok(Some(copy))
}

pub(super) fn open_log(path: &Path) -> Result<File, HostError> {
    log_pipe::open(path).map_err(HostError::io(path.display()))
}

/// The setup that a child performs between fork and exec.
struct Inside {
    netns: Option<OwnedFd>,
    drop_to: Option<super::unprivileged::Drop>,
    hosts: Option<CString>,
    caller: Option<&'static Caller>,
    parent: i32,
    /// Whether the child adopts orphaned descendants, so that they stay in its process tree.
    adopts_orphans: bool,
}

impl Inside {
    fn enter(&self) -> io::Result<()> {
        nix::unistd::setsid()?;
        nix::sys::prctl::set_child_subreaper(self.adopts_orphans)?;
        if let Some(netns) = &self.netns {
            nix::sched::setns(netns, CloneFlags::CLONE_NEWNET)?;
        }
        if let Some(hosts) = &self.hosts {
            const NONE: Option<&CStr> = None;
            nix::sched::unshare(CloneFlags::CLONE_NEWNS)?;
            mount(NONE, c"/", NONE, MsFlags::MS_REC | MsFlags::MS_SLAVE, NONE)?;
            mount(
                Some(hosts.as_c_str()),
                c"/etc/hosts",
                NONE,
                MsFlags::MS_BIND,
                NONE,
            )?;
        }
        if let Some(caller) = self.caller {
            caller.switch()?;
        }
        if let Some(how) = &self.drop_to {
            how.apply()?;
        }
        // This must follow the last change of credentials, which would reset it.
        nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?;
        if nix::unistd::getppid().as_raw() != self.parent {
            return Err(io::Error::other("the harness has exited"));
        }
        Ok(())
    }
}

type Job = Box<dyn FnOnce() + Send>;

/// Spawns the command from one dedicated thread that lives as long as the process. The parent-death
/// signal is sent when the *thread* that forked exits, and the runtime's threads come and go.
async fn keeper_spawn(mut command: Command) -> io::Result<Child> {
    static KEEPER: OnceLock<mpsc::Sender<Job>> = OnceLock::new();
    let keeper = KEEPER.get_or_init(|| {
        let (jobs, work) = mpsc::channel::<Job>();
        std::thread::Builder::new()
            .name("keeper".into())
            .spawn(move || work.into_iter().for_each(|job| job()))
            .map_or_else(|_| mpsc::channel().0, |_| jobs)
    });
    let runtime = tokio::runtime::Handle::current();
    let (done, result) = oneshot::channel();
    let job: Job = Box::new(move || {
        let _entered = runtime.enter();
        let _ = done.send(command.spawn());
    });
    keeper
        .send(job)
        .map_err(|_| io::Error::other("the thread that starts processes has exited"))?;
    result
        .await
        .map_err(|_| io::Error::other("the thread that starts processes has exited"))?
}

/// Waits for a child in the background, and clears its unit's pid when it exits.
pub(super) fn watch_exit(
    unit: &Arc<Unit>,
    mut child: Child,
) -> watch::Receiver<Option<ExitStatus>> {
    let (tell, exit) = watch::channel(None);
    let pid = child.id().and_then(|p| i32::try_from(p).ok());
    unit.set_pid(pid);
    let unit = Arc::clone(unit);
    tokio::spawn(async move {
        let status = child.wait().await;
        if unit.pid() == pid {
            unit.set_pid(None);
        }
        let _ = tell.send(status.ok());
    });
    exit
}

/// Sends SIGKILL to a process, its descendants and its session until all have exited. Returns the
/// pids that are still alive after `within`.
pub(crate) async fn kill_all(root: i32, within: Duration) -> Vec<i32> {
    let end = tokio::time::Instant::now() + within;
    let mut known: Vec<i32> = vec![root];
    loop {
        known.extend(proc::tree(root));
        known.extend(proc::session(root));
        known.sort_unstable();
        known.dedup();
        known.retain(|p| proc::alive(*p));
        if known.is_empty() || tokio::time::Instant::now() >= end {
            return known;
        }
        for pid in &known {
            let _ = kill(Pid::from_raw(*pid), Signal::SIGKILL);
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Finds a program on PATH, or in the directories where Debian installs servers. `fencepost` always
/// means the running binary.
#[must_use]
pub fn find_program(name: &str) -> Option<PathBuf> {
    if name == "fencepost" {
        return std::env::current_exe().ok();
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    let more = ["/usr/sbin", "/usr/local/sbin"].map(PathBuf::from);
    let postgres = std::fs::read_dir("/usr/lib/postgresql")
        .into_iter()
        .flatten();
    let postgres = postgres.filter_map(|v| Some(v.ok()?.path().join("bin")));
    std::env::split_paths(&path)
        .chain(more)
        .chain(postgres)
        .map(|dir| dir.join(name))
        .find(|p| is_executable(p))
}

fn is_executable(path: &Path) -> bool {
    use std::os::unix::fs::PermissionsExt;
    std::fs::metadata(path).is_ok_and(|m| m.is_file() && m.permissions().mode() & 0o111 != 0)
}
