//! Detects which tools and capabilities this machine has, and how to install the missing ones.

use std::path::Path;

use fencepost_systems::host::docker::inspect_image;
use fencepost_systems::host::namespace::{self, DISABLED_BY, Isolation, NetNs};
use fencepost_systems::host::spawn::find_program;
use fencepost_systems::host::{HostError, docker};
use fencepost_systems::images::{self, RECIPES};
use fencepost_systems::system::{self, Params};
use serde::Serialize;

pub(crate) const NAMESPACES: &str = "namespaces";

/// The result of checking one tool or capability.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Finding {
    pub name: String,
    pub ok: bool,
    /// What was found, or what is missing.
    pub detail: String,
    /// The features that require this tool or capability.
    pub needed_for: String,
    /// How to install or enable the tool. It is empty if nothing needs fixing.
    pub fix: String,
}

/// Runs all checks without changing anything. Namespaces are tried in separate threads and
/// processes.
pub(crate) async fn examine() -> Vec<Finding> {
    let engine = docker::supported_engine().await;
    let mut all = fault_support();
    all.extend([docker_engine(engine.as_ref().err()), docker_workers()]);
    all.push(finding(
        "compose",
        fencepost_systems::system::find_compose().map(|words| words.join(" ")),
        "`compose_file` in a system file",
        "install Docker's Compose plugin",
    ));
    if let Ok(engine) = &engine {
        for recipe in RECIPES {
            let tag = recipe.tag();
            let there = inspect_image(engine, &tag).await.is_ok();
            all.push(finding(
                &format!("image {}", recipe.name),
                there
                    .then(|| tag.clone())
                    .ok_or_else(|| "not built".to_string()),
                "optional; a run builds it on demand",
                "fencepost images build",
            ));
        }
        all.push(program(
            "debootstrap",
            "building images without a registry",
            "apt-get install debootstrap",
        ));
    }
    all.extend(servers());
    all.extend(systems_in_files());
    all
}

/// Checks the tools and kernel features that faults need.
pub(crate) fn fault_support() -> Vec<Finding> {
    vec![
        namespaces(),
        program("nft", "partitions", "apt-get install nftables"),
        program("iptables", "packet faults", "apt-get install iptables"),
        queue(),
        ptrace(),
        fuse(),
    ]
}

fn finding(name: &str, found: Result<String, String>, needed_for: &str, fix: &str) -> Finding {
    let ok = found.is_ok();
    Finding {
        name: name.into(),
        ok,
        detail: found.unwrap_or_else(|missing| missing),
        needed_for: needed_for.into(),
        fix: if ok { String::new() } else { fix.into() },
    }
}

fn program(name: &str, needed_for: &str, fix: &str) -> Finding {
    let found = find_program(name).map(|p| p.display().to_string());
    finding(
        name,
        found.ok_or_else(|| "not on PATH".into()),
        needed_for,
        fix,
    )
}

fn namespaces() -> Finding {
    let found = match namespace::available() {
        Isolation::Root => Ok("network namespaces are available".into()),
        Isolation::User => Ok("network namespaces are available in a user namespace".into()),
        Isolation::Loopback { reason } => Err(format!(
            "{reason}, so all processes share the loopback interface"
        )),
    };
    let needed_for = "network faults on the local host, and `test --app`";
    let fix: &str = &how_to_get_namespaces();
    finding(NAMESPACES, found, needed_for, fix)
}

/// What the user can do if namespaces are not available.
pub(crate) fn how_to_get_namespaces() -> String {
    if std::env::var_os(DISABLED_BY).is_some() {
        return format!("unset {DISABLED_BY}");
    }
    "add --sudo to run as root, or allow user namespaces (on Ubuntu: sysctl \
     kernel.apparmor_restrict_unprivileged_userns=0; on Debian: sysctl \
     kernel.unprivileged_userns_clone=1)"
        .into()
}

fn queue() -> Finding {
    let loaded = Path::new("/proc/net/netfilter/nfnetlink_queue").exists()
        || Path::new("/proc/net/netfilter/nfnetlink_log").exists();
    finding(
        "nfqueue",
        loaded
            .then(|| "the kernel has netfilter queues".to_string())
            .ok_or_else(|| "netfilter queues were not found".into()),
        "packet faults (delay, loss, duplicates, reordering)",
        "modprobe nfnetlink_queue",
    )
}

fn fuse() -> Finding {
    let device = "/dev/fuse";
    let opened = std::fs::File::options().read(true).write(true).open(device);
    finding(
        "fuse",
        opened
            .map(|_| "FUSE is available".into())
            .map_err(|e| format!("{device}: {e}")),
        "disk faults (delays, errors, lost fsyncs)",
        "modprobe fuse, and allow this user to open /dev/fuse",
    )
}

fn ptrace() -> Finding {
    let scope = std::fs::read_to_string("/proc/sys/kernel/yama/ptrace_scope");
    let scope: u8 = scope.ok().and_then(|s| s.trim().parse().ok()).unwrap_or(0);
    let root = nix::unistd::geteuid().is_root();
    finding(
        "ptrace",
        match scope {
            3 => Err("disabled until the next boot (ptrace_scope 3)".into()),
            2 if !root => Err("for root only (ptrace_scope 2)".into()),
            n => Ok(format!("child processes can be traced (ptrace_scope {n})")),
        },
        "clock faults",
        "sysctl kernel.yama.ptrace_scope=1",
    )
}

fn docker_engine(error: Option<&HostError>) -> Finding {
    let (found, fix) = match error {
        None => (Ok("the engine is running".into()), ""),
        Some(HostError::Unavailable { reason, hint, .. }) => (Err(reason.clone()), hint.as_str()),
        Some(other) => (Err(other.to_string()), "check `docker info`"),
    };
    finding("docker", found, "--on docker", fix)
}

fn docker_workers() -> Finding {
    let root = nix::unistd::geteuid().is_root() && NetNs::create().is_ok();
    finding(
        "docker workers",
        root.then(|| "workers can join Docker networks".to_string())
            .ok_or_else(|| "workers cannot join Docker networks without root".into()),
        "--on docker",
        "add --sudo to run as root",
    )
}

/// Checks for each server program whether it is on PATH, as a run on the local host requires.
fn servers() -> Vec<Finding> {
    let mut seen: Vec<&str> = Vec::new();
    let mut all = Vec::new();
    for recipe in RECIPES {
        let Some(server) = recipe.programs.first().filter(|p| !seen.contains(p)) else {
            continue;
        };
        seen.push(server);
        let package = images::package_of(server).unwrap_or(server);
        all.push(program(
            server,
            &format!("{} on the local host", recipe.name),
            &format!("apt-get install {package}"),
        ));
    }
    all
}

/// Checks the programs of each built-in system that is defined in a system file, such as `s3`.
fn systems_in_files() -> Vec<Finding> {
    let examine = |name: &str| {
        let system = system::open(name, Params::new()).ok()?;
        let requirements = system::requirements(&*system).into_iter();
        let (present, missing): (Vec<_>, Vec<_>) = requirements.partition(|r| r.missing.is_none());
        let programs = |list: &[system::Requirement]| {
            let programs: Vec<&str> = list.iter().map(|r| r.program.as_str()).collect();
            programs.join(", ")
        };
        let found = if missing.is_empty() {
            Ok(format!("found {}", programs(&present)))
        } else {
            Err(format!("not on PATH: {}", programs(&missing)))
        };
        let fix: Vec<String> = missing.iter().map(|r| r.instructions()).collect();
        let needed_for = format!("--system {name} on the local host");
        Some(finding(
            &format!("system {name}"),
            found,
            &needed_for,
            &fix.join("; "),
        ))
    };
    system::defined_in_files().filter_map(examine).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[tokio::test]
    async fn what_is_missing_says_how_to_bring_it() {
        let all = examine().await;
        assert!(all.iter().any(|f| f.name == "namespaces"));
        assert!(all.iter().any(|f| f.name == "redis-server"));
        for (name, _) in system::all().split_off(system::SYSTEMS.len()) {
            assert!(all.iter().any(|f| f.name == format!("system {name}")));
        }
        for f in all {
            assert_eq!(f.ok, f.fix.is_empty(), "{f:?}");
            assert!(!f.detail.is_empty() && !f.needed_for.is_empty());
        }
    }
}
