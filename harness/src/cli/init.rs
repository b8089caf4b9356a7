//! `fencepost init`: sets up lock testing in a user's project. It writes a working example worker,
//! the library that the worker needs (its kit), a `gate.toml` for `fencepost ci`, and a GitHub
//! workflow.
//!
//! The files come from `templates/init/`, where `LANG/SYSTEM.EXT`, such as `python/redis.py`, is
//! the worker for one lock service. The files in `LANG/common/` and `LANG/SYSTEM/` are written next
//! to the worker.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use fencepost_checker::exit;

use super::process::fail;

/// The path below `templates/init/` and the text of each template.
const TEMPLATES: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/templates.rs"));

/// The folder of the worker and its kit.
const FOLDER: &str = "lock-test";
const GATE: &str = "gate.toml";
const WORKFLOW: &str = ".github/workflows/fencepost.yml";

/// Write a worker, a gate file and a CI workflow to start from
///
/// This writes a working lock client and its kit into lock-test/, the gate file gate.toml, and the
/// GitHub workflow .github/workflows/fencepost.yml. If any of these files exists, nothing is
/// written. It also adds runs/ to .gitignore. Replace the worker's acquire, renew and release with
/// calls to your own lock.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The language of the worker
    #[arg(long, value_enum, default_value = "python")]
    lang: Language,
    /// The lock service, such as redis, valkey, etcd or raftlock; Python has more
    #[arg(long, value_name = "NAME")]
    system: String,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Language {
    Python,
    Go,
    Java,
    Node,
    Rust,
}

/// How a worker in one language is named, built and run.
struct Toolchain {
    /// The folder of the language's templates.
    name: &'static str,
    extension: &'static str,
    /// The name of the worker's source file, without the extension.
    stem: &'static str,
    build: Option<&'static str>,
    run: &'static str,
}

impl Language {
    fn toolchain(self) -> Toolchain {
        match self {
            Self::Python => Toolchain {
                name: "python",
                extension: ".py",
                stem: "worker",
                build: None,
                run: "python3 lock-test/worker.py",
            },
            Self::Go => Toolchain {
                name: "go",
                extension: ".go",
                stem: "worker",
                // The worker is a module of its own, which a go.work above it does not list.
                build: Some("(cd lock-test && GOWORK=off go build -o build/worker .)"),
                run: "lock-test/build/worker",
            },
            Self::Java => Toolchain {
                name: "java",
                extension: ".java",
                stem: "Worker",
                build: Some("javac -d lock-test/build lock-test/*.java"),
                // Every case of a test starts a process, and these flags make that cheaper.
                run: "java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp lock-test/build Worker",
            },
            Self::Node => Toolchain {
                name: "node",
                extension: ".mjs",
                stem: "worker",
                build: None,
                run: "node lock-test/worker.mjs",
            },
            Self::Rust => Toolchain {
                name: "rust",
                extension: ".rs",
                stem: "worker",
                build: Some(
                    "cargo build --manifest-path lock-test/Cargo.toml --target-dir lock-test/build",
                ),
                run: "lock-test/build/debug/worker",
            },
        }
    }
}

impl Toolchain {
    /// Each system that has a worker in this language, and the worker's source.
    fn workers(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        templates_in(self.name)
            .filter(|(path, _)| !path.contains('/'))
            .filter_map(|(path, text)| Some((path.strip_suffix(self.extension)?, text)))
    }

    fn worker_path(&self) -> String {
        format!("{FOLDER}/{}{}", self.stem, self.extension)
    }

    /// The commands that build the worker and run the gate.
    fn commands(&self) -> Vec<&'static str> {
        self.build.into_iter().chain(["fencepost ci"]).collect()
    }
}

#[derive(Debug, thiserror::Error)]
enum InitError {
    #[error(
        "there is no {language} worker for `{system}`; use one of {available}, or start from one of them and change the system in {GATE}"
    )]
    NoTemplate {
        language: &'static str,
        system: String,
        available: String,
    },
    #[error(
        "{} already exists, so nothing was written; move it away, or run this in another folder",
        .0.display()
    )]
    Exists(PathBuf),
    #[error("cannot write {}: {cause}; nothing was written", path.display())]
    Write { path: PathBuf, cause: io::Error },
}

pub(crate) fn main(args: &Args) -> ExitCode {
    let toolchain = args.lang.toolchain();
    match project(&toolchain, &args.system).and_then(|files| write_all(&files)) {
        Ok(()) => {
            if let Err(e) = ignore_runs() {
                eprintln!("warning: cannot add runs/ to .gitignore: {e}");
            }
            print_next_steps(&toolchain, &args.system);
            ExitCode::SUCCESS
        }
        Err(e @ InitError::Write { .. }) => fail(exit::HARNESS, e),
        Err(e) => fail(exit::USAGE, e),
    }
}

/// The templates below a folder, with their paths relative to it.
fn templates_in(folder: &str) -> impl Iterator<Item = (&'static str, &'static str)> {
    TEMPLATES.iter().filter_map(move |&(path, text)| {
        Some((path.strip_prefix(folder)?.strip_prefix('/')?, text))
    })
}

/// The path and text of each file to write.
fn project(toolchain: &Toolchain, system: &str) -> Result<Vec<(PathBuf, String)>, InitError> {
    let language = toolchain.name;
    let Some((_, worker)) = toolchain.workers().find(|(name, _)| *name == system) else {
        let available: Vec<&str> = toolchain.workers().map(|(name, _)| name).collect();
        return Err(InitError::NoTemplate {
            language,
            system: system.into(),
            available: available.join(", "),
        });
    };
    let mut files = vec![(toolchain.worker_path().into(), worker.to_owned())];
    for folder in ["common", system].map(|name| format!("{language}/{name}")) {
        // `cargo package` would leave out a folder that has a Cargo.toml.
        let next_to_worker = |(path, text): (&str, &str)| {
            (
                Path::new(FOLDER).join(path.trim_end_matches(".in")),
                text.into(),
            )
        };
        files.extend(templates_in(&folder).map(next_to_worker));
    }
    for &(template, text) in TEMPLATES {
        let path = match template {
            "gate.toml" => GATE.into(),
            "workflow.yml" => WORKFLOW.into(),
            "gitignore" => Path::new(FOLDER).join(".gitignore"),
            _ => continue,
        };
        let text = text
            .replace("@SYSTEM@", system)
            .replace("@WORKER@", toolchain.run)
            .replace("@COMMANDS@", &toolchain.commands().join(" && "))
            .replace("@OTHER_SERVERS@\n", &other_servers(system))
            .replace("@VERSION@", env!("CARGO_PKG_VERSION"));
        files.push((path, text));
    }
    Ok(files)
}

/// The step of the workflow that installs the servers which Debian lacks, if the system has one.
fn other_servers(system: &str) -> String {
    let steps = templates_in("steps").find(|(name, _)| name.strip_suffix(".yml") == Some(system));
    steps.map_or(String::new(), |(_, text)| text.into())
}

/// Appends `runs/` to `.gitignore`, unless that has it.
fn ignore_runs() -> io::Result<()> {
    let text = fs::read(".gitignore").unwrap_or_default();
    if String::from_utf8_lossy(&text)
        .lines()
        .any(|line| line.trim().trim_matches('/') == "runs")
    {
        return Ok(());
    }
    let gap = if text.last().is_some_and(|last| *last != b'\n') {
        "\n"
    } else {
        ""
    };
    writeln!(
        File::options()
            .create(true)
            .append(true)
            .open(".gitignore")?,
        "{gap}runs/"
    )
}

/// Writes all of the files or none of them.
fn write_all(files: &[(PathBuf, String)]) -> Result<(), InitError> {
    if let Some(path) = files.iter().find_map(|(path, _)| obstacle(path)) {
        return Err(InitError::Exists(path.into()));
    }
    let mut created = Vec::new();
    for (path, text) in files {
        if let Err(cause) = create(path, text, &mut created) {
            for made in created.iter().rev() {
                let _ = fs::remove_file(made).or_else(|_| fs::remove_dir(made));
            }
            let path = path.clone();
            return Err(InitError::Write { path, cause });
        }
    }
    Ok(())
}

/// The file itself if it exists, or whatever takes the place of one of its folders. A dangling
/// symlink counts as existing.
fn obstacle(file: &Path) -> Option<&Path> {
    file.ancestors()
        .find(|path| path.symlink_metadata().is_ok() && (*path == file || !path.is_dir()))
}

/// Creates a file and its missing folders, and appends each to `created`.
fn create(file: &Path, text: &str, created: &mut Vec<PathBuf>) -> io::Result<()> {
    let mut folder = PathBuf::new();
    for name in file.parent().into_iter().flatten() {
        folder.push(name);
        if !folder.is_dir() {
            fs::create_dir(&folder)?;
            created.push(folder.clone());
        }
    }
    let mut new = File::create_new(file)?;
    created.push(file.into());
    new.write_all(text.as_bytes())
}

fn print_next_steps(toolchain: &Toolchain, system: &str) {
    let worker = toolchain.worker_path();
    println!("Wrote {worker} and its kit, {GATE} and {WORKFLOW}.\n");
    let mut packages = BTreeSet::new();
    for missing in super::packages::missing_for_system(system) {
        if missing.packages.is_empty() {
            println!(
                "{} is not on PATH: {}\n",
                missing.program,
                missing.instructions()
            );
        }
        packages.extend(missing.packages);
    }
    println!("Run the gate:\n");
    if !packages.is_empty() {
        let packages = Vec::from_iter(packages).join(" ");
        println!("    sudo apt-get install {packages}");
    }
    for command in toolchain.commands() {
        println!("    {command}");
    }
    println!("\nThen call your own lock from {worker}.");
    println!("Before you push, set FENCEPOST_TARBALL at the top of the workflow.");
}
