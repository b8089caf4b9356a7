//! Fills in the templates of a project whose servers are in a Compose file.

use std::path::{Path, PathBuf};

use fencepost_systems::system::{Proposal, compose_files, propose};

use super::error::InitError;
use super::project::{project, schema_of};
use super::templates::{FOLDER, Files, GATE, SYSTEM_FILE, WORKFLOW, template};
use super::toolchain::Toolchain;
use crate::cli::schema::FileKind;

pub(super) struct Compose {
    paths: Vec<PathBuf>,
    /// The built-in system that fits the servers.
    pub like: Option<String>,
    proposal: Option<Proposal>,
}

impl Compose {
    /// Reads the files that are `named`, or else those of the current folder, and prints what they
    /// contain.
    pub(super) fn read(named: &[PathBuf], like: Option<&str>) -> Result<Compose, InitError> {
        if like == Some(fencepost_suite::NO_SYSTEM) {
            return Err(InitError::NoneWithCompose);
        }

        let paths = compose_files(named);
        if paths.is_empty() {
            return Err(InitError::NoSystem);
        }
        if let Some(missing) = paths.iter().find(|file| !file.is_file()) {
            return Err(InitError::NoComposeFile(missing.display().to_string()));
        }

        let proposal = read_compose_files(&paths, like);
        proposal.iter().for_each(print_proposal);
        let like = like.or(proposal.as_ref().map(|found| found.like));
        Ok(Compose {
            like: like.map(String::from),
            paths,
            proposal,
        })
    }

    /// The files that test the servers. The worker is their client if no built-in one fits, and
    /// otherwise gets a run of its own.
    pub(super) fn files(
        &self,
        toolchain: &Toolchain,
        has_worker: bool,
    ) -> Result<Files, InitError> {
        let none = Toolchain::default();
        let toolchain = if has_worker { toolchain } else { &none };
        let mut files = project(toolchain, self.like.as_deref().unwrap_or(SYSTEM_FILE), None)?;
        files.retain(|(path, _)| has_worker || !path.starts_with(FOLDER));

        for (path, text) in &mut files {
            if path == Path::new(GATE) {
                *text = self.fill("compose-gate.toml", toolchain);
                if has_worker && self.like.is_some() {
                    text.push_str(&self.fill("compose-client.toml", toolchain));
                }
            } else if path == Path::new(WORKFLOW) {
                *text = text
                    .replace("ci --format", "ci --sudo --format")
                    .replace("timeout-minutes: 20", "timeout-minutes: 45");
            }
        }

        let system = match self.like {
            Some(_) => "compose-like.toml",
            None => "compose-worker.toml",
        };
        files.push((SYSTEM_FILE.into(), self.fill(system, toolchain)));
        files.push(schema_of(FileKind::System));
        Ok(files)
    }

    fn fill(&self, name: &str, toolchain: &Toolchain) -> String {
        let named = match &self.paths[..] {
            [only] => toml::Value::from(only.display().to_string()),
            several => Vec::from_iter(several.iter().map(|file| file.display().to_string())).into(),
        };
        let keys = match &self.proposal {
            Some(proposal) => {
                let questions = proposal.questions.iter();
                let todos = questions.map(|question| format!("\n# TODO: {question}\n"));
                String::from_iter(todos) + &proposal.keys
            }
            None => template("compose-services.toml").unwrap_or_default().into(),
        };

        (template(name).unwrap_or_default())
            .replace("@SYSTEM@", self.like.as_deref().unwrap_or_default())
            .replace("@WORKER@", &toolchain.run)
            .replace("@BUILD@\n", &toolchain.build_line())
            .replace("@FILE@", &named.to_string())
            .replace("@KEYS@\n", &keys)
    }
}

/// Finds the lock service of a Compose project. If there is none, the user fills in the system
/// file.
fn read_compose_files(files: &[PathBuf], like: Option<&str>) -> Option<Proposal> {
    let names = Vec::from_iter(files.iter().map(|file| file.display().to_string())).join(" and ");
    match propose(files, like) {
        Ok(Some(proposal)) => {
            println!("Read {names}.");
            return Some(proposal);
        }
        Ok(None) => println!(
            "No server in {names} was recognised. If it has other services too, name the lock servers in {SYSTEM_FILE}.\n"
        ),
        Err(why) => {
            eprintln!("warning: cannot read {names}, so {SYSTEM_FILE} is only a template: {why}")
        }
    }
    None
}

fn print_proposal(proposal: &Proposal) {
    println!("\nThe lock service is like `{}`:", proposal.like);
    for line in &proposal.conclusions {
        println!("  {line}");
    }
    if !proposal.questions.is_empty() {
        println!("\nPlease check:");
    }
    for line in &proposal.questions {
        println!("  {line}");
    }
    println!();
}
