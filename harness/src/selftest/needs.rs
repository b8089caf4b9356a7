//! Decides whether this machine has what a run of the self-test needs.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use fencepost_systems::host::HostKind;
use fencepost_systems::host::spawn::find_program;
use fencepost_systems::system::Requirement;

use crate::doctor::{self, Finding};

const PYTHON: &str = "python3";

/// What one run needs.
pub(crate) struct Needs {
    pub host: HostKind,
    /// The programs of its servers. They are needed only on the local host.
    pub servers: Vec<Requirement>,
    /// The capabilities of its faults, as `fencepost doctor` names them.
    pub capabilities: Vec<String>,
    pub has_python_worker: bool,
    /// The Python modules that its worker imports from the machine's own installation.
    pub imports: Vec<String>,
    /// The releases of Python packages that are installed for this worker alone.
    pub packages: Vec<String>,
    pub has_raftlock_flaw: bool,
}

impl Default for Needs {
    fn default() -> Needs {
        Needs {
            host: HostKind::Local,
            servers: Vec::new(),
            capabilities: Vec::new(),
            has_python_worker: false,
            imports: Vec::new(),
            packages: Vec::new(),
            has_raftlock_flaw: false,
        }
    }
}

impl Needs {
    /// Whether its servers, if it has any, are Python programs, which run only on this machine.
    pub(super) fn has_only_python_servers(&self) -> bool {
        self.servers.iter().all(|server| server.program == PYTHON)
    }

    /// Whether it needs nothing installed but Python.
    pub(super) fn is_quick(&self) -> bool {
        let mut programs = self.servers.iter().map(|server| server.program.as_str());
        programs.all(|program| ["fencepost", PYTHON].contains(&program))
            && self.imports.is_empty()
            && self.packages.is_empty()
    }
}

/// The folder below `root` that holds exactly these releases.
pub(super) fn package_folder(root: &Path, packages: &[String]) -> PathBuf {
    root.join(packages.join("+").replace("==", "-"))
}

/// The tools and capabilities of this machine.
#[derive(Debug, Default)]
pub(crate) struct Machine {
    findings: Vec<Finding>,
    /// Where releases of Python packages may be installed.
    packages: Option<PathBuf>,
    /// Whether each Python module that was tried so far can be imported.
    importable: HashMap<String, bool>,
}

impl Machine {
    pub(crate) async fn examine(packages: Option<PathBuf>) -> Machine {
        Machine {
            findings: doctor::examine().await,
            packages,
            importable: HashMap::new(),
        }
    }

    /// Returns what this machine lacks for a run, if anything. If that is only a release of a
    /// Python package, and the user has named a folder for those, the release is installed.
    pub(crate) fn lacks(&mut self, needs: &Needs) -> Option<String> {
        if needs.has_raftlock_flaw && !cfg!(debug_assertions) {
            return Some("only a debug build has raftlock's flaws".into());
        }
        if needs.has_python_worker && find_program(PYTHON).is_none() {
            return Some("python3 is not on PATH".into());
        }

        let mut capabilities = needs.capabilities.iter();
        self.lacks_servers(needs)
            .or_else(|| capabilities.find_map(|name| self.lacks_capability(name)))
            .or_else(|| {
                needs
                    .imports
                    .iter()
                    .find_map(|name| self.lacks_module(name))
            })
            .or_else(|| self.lacks_packages(&needs.packages))
    }

    fn lacks_servers(&self, needs: &Needs) -> Option<String> {
        match needs.host {
            HostKind::Local => (needs.servers.iter()).find_map(|server| server.missing.clone()),
            HostKind::Docker => ["docker", "docker workers"]
                .into_iter()
                .find_map(|name| self.lacks_capability(name)),
            HostKind::Swarm => Some("the self-test cannot use a swarm".into()),
        }
    }

    fn lacks_capability(&self, name: &str) -> Option<String> {
        let finding = self.findings.iter().find(|f| f.name == name && !f.ok)?;
        Some(format!("{name}: {}", finding.detail))
    }

    fn lacks_module(&mut self, name: &str) -> Option<String> {
        let is_importable = *self.importable.entry(name.into()).or_insert_with(|| {
            let import = format!("import {name}");
            let output = Command::new(PYTHON).args(["-c", &import]).output();
            output.is_ok_and(|output| output.status.success())
        });
        (!is_importable).then(|| {
            format!("python3 cannot import {name}; install track_record/requirements.txt with pip")
        })
    }

    fn lacks_packages(&self, packages: &[String]) -> Option<String> {
        if packages.is_empty() {
            return None;
        }
        let names = packages.join(" and ");
        let Some(root) = &self.packages else {
            return Some(format!("it needs {names}, which --packages DIR installs"));
        };
        let folder = package_folder(root, packages);
        if folder.exists() {
            return None;
        }

        eprintln!("installing {names} in {}", folder.display());
        let mut pip = Command::new(PYTHON);
        pip.args(["-m", "pip", "install", "--quiet", "--no-deps", "--target"]);
        let cause = match pip.arg(&folder).args(packages).output() {
            Ok(output) if output.status.success() => return None,
            Ok(output) => String::from_utf8_lossy(&output.stderr).into_owned(),
            Err(e) => e.to_string(),
        };
        let last_line = cause.trim().lines().last().unwrap_or_default();
        Some(format!("pip could not install {names}: {last_line}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_capability_is_named() {
        let needs = Needs {
            capabilities: vec!["nft".into()],
            ..Needs::default()
        };
        let without = |name: &str| {
            let finding = Finding {
                name: name.into(),
                ok: false,
                detail: "gone".into(),
                needed_for: String::new(),
                fix: String::new(),
            };
            Machine {
                findings: vec![finding],
                ..Machine::default()
            }
        };

        assert_eq!(without("nft").lacks(&needs).as_deref(), Some("nft: gone"));
        assert_eq!(without("ptrace").lacks(&needs), None);
    }

    #[test]
    fn nothing_is_installed_without_a_folder() {
        let needs = Needs {
            packages: vec!["library==1.0".into()],
            ..Needs::default()
        };

        let lack = Machine::default().lacks(&needs).unwrap_or_default();

        assert!(lack.contains("library==1.0, which --packages"), "{lack}");
    }

    #[test]
    fn a_missing_module_is_named() {
        let needs = Needs {
            imports: vec!["no_such_module_exists".into()],
            ..Needs::default()
        };

        let lack = Machine::default().lacks(&needs).unwrap_or_default();

        assert!(lack.contains("import no_such_module_exists"), "{lack}");
    }
}
