//! `fencepost init`: sets up lock testing in a user's project. It writes a working example worker,
//! the library that the worker needs (its kit), a `gate.toml` for `fencepost ci`, and a GitHub
//! workflow.
//!
//! The files come from `templates/init/`, where `LANG/SYSTEM.EXT`, such as `python/redis.py`, is
//! the worker for one lock service, and `LANG/skeleton.EXT` is that for all others.
//! `toolchains.toml` says how each kind of project is recognised and built.

mod error;
mod store;
mod templates;
mod toolchain;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use fencepost_checker::exit;
use fencepost_systems::system::{Proposal, compose_files, propose};

use self::error::InitError;
use self::store::Store;
use self::templates::{FOLDER, GATE, SYSTEM_FILE, WORKFLOW, template, templates_in};
use self::toolchain::{Language, Toolchain};
use super::process::fail;

/// Write a worker, a gate file and a CI workflow to start from
///
/// This writes a lock client and its kit into lock-test/, the gate file gate.toml, and the GitHub
/// workflow .github/workflows/fencepost.yml. If any of these files exists, nothing is written. It
/// also adds runs/ to .gitignore. Replace the worker's acquire, renew and release with calls to
/// your own lock. In a Python, Maven, Gradle, Go or Node project, the worker can import your
/// code.
///
/// With --store, this also writes lock-test/fenced_store.py, a store that rejects old fencing
/// tokens. Replace its read and write with calls to your own store.
///
/// For a Compose file, this also writes the system file service.toml, and the gate tests the
/// servers. If they are Redis, Sentinel, etcd, ZooKeeper, Consul or PostgreSQL, it finds their
/// roles and settings, and uses a built-in client unless --lang is given.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The language of the worker [default: that of the project in this folder, or else python]
    #[arg(long, value_enum)]
    lang: Option<Language>,
    /// The lock service: a name from `fencepost list systems`, or `none` [default: the Compose
    /// file in this folder]
    #[arg(long, value_name = "NAME")]
    system: Option<String>,
    /// Also write a fenced store for this system, in Python: postgres, pgbouncer, mysql, mariadb,
    /// mongodb, redis or valkey. Without --system, it is the lock service too
    #[arg(long, value_name = "SYSTEM")]
    store: Option<String>,
    /// Test the service in this Compose file, with the built-in client of --system if that is
    /// given. Repeat it to merge several files
    #[arg(long, value_name = "FILE")]
    compose_file: Vec<PathBuf>,
}

pub(crate) fn main(args: &Args) -> ExitCode {
    let toolchain = Toolchain::detect(args.lang);
    let store = match &args.store {
        Some(_) if !args.compose_file.is_empty() => Err(InitError::StoreWithCompose),
        Some(system) => Store::find(system, &toolchain).map(Some),
        None => Ok(None),
    };
    let store = match store {
        Ok(store) => store,
        Err(e) => return fail(exit::USAGE, e),
    };

    let system = args.system.as_deref().or(args.store.as_deref());
    let mut compose = Vec::new();
    if system.is_none() || !args.compose_file.is_empty() {
        compose = compose_files(&args.compose_file);
    }
    if let Some(missing) = compose.iter().find(|file| !file.is_file()) {
        return fail(
            exit::USAGE,
            InitError::NoComposeFile(missing.display().to_string()),
        );
    }

    let wants_worker = args.lang.is_some() && args.system.is_none();
    let mut proposal = None;
    if !compose.is_empty() && !wants_worker {
        proposal = read_compose_files(&compose, args.system.as_deref());
    }
    let like = system.or(proposal.as_ref().map(|found| found.like));
    let files = match like {
        _ if !compose.is_empty() => compose_project(&toolchain, &compose, like, proposal.as_ref()),
        Some(system) => project(&toolchain, system, store.as_ref()),
        None => Err(InitError::NoSystem),
    };
    match files.and_then(|files| write_all(&files).map(|()| files)) {
        Ok(files) => {
            if let Err(e) = ignore_runs() {
                eprintln!("warning: cannot add runs/ to .gitignore: {e}");
            }
            if let ([], Some(system)) = (compose.as_slice(), like) {
                print_next_steps(&toolchain, system, store.as_ref());
            } else {
                proposal.iter().for_each(print_proposal);
                files
                    .iter()
                    .for_each(|(path, _)| println!("Wrote {}", path.display()));
                println!(
                    "\nRead {SYSTEM_FILE}, fill in any TODO, and run the gate:\n\n    fencepost ci --sudo\n"
                );
                println!("Before you push, set FENCEPOST_TARBALL at the top of the workflow.");
            }
            ExitCode::SUCCESS
        }
        Err(e @ InitError::Write { .. }) => fail(exit::HARNESS, e),
        Err(e) => fail(exit::USAGE, e),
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

/// The path and text of each file to write.
fn project(
    toolchain: &Toolchain,
    system: &str,
    store: Option<&Store>,
) -> Result<Vec<(PathBuf, String)>, InitError> {
    let system = fencepost_systems::system::canonical(system);
    let built_in = fencepost_systems::system::all()
        .into_iter()
        .map(|(name, _)| name);
    let systems: Vec<String> = built_in
        .chain([fencepost_suite::NO_SYSTEM.into()])
        .collect();
    if system != SYSTEM_FILE && !systems.iter().any(|name| name == system) {
        return Err(InitError::UnknownSystem(system.into(), systems.join(", ")));
    }
    let worker = toolchain.source(system).or(toolchain.source("skeleton"));
    let mut kit = Vec::new();
    for folder in &toolchain.folders {
        kit.extend(templates_in(&folder.replace("@SYSTEM@", system)));
    }
    let sources = [vec![(&*toolchain.worker, worker.unwrap_or_default())], kit].concat();
    let mut files = Vec::new();
    for (name, text) in sources {
        let edits = toolchain.edits.iter().filter(|[file, ..]| file == name);
        let text = edits.fold(text.to_owned(), |text, [_, old, new]| {
            text.replacen(old, &new.replace("@MODULE@", &go_module()), 1)
        });
        // `cargo package` would leave out a folder that has a Cargo.toml.
        files.push((Path::new(FOLDER).join(name.trim_end_matches(".in")), text));
    }
    let step = |name: &str| template(&format!("steps/{name}.yml")).unwrap_or_default();
    let steps = String::from_iter(services(system, store).map(step)) + step(&toolchain.steps);
    let build = (toolchain.build.as_ref()).map(|command| format!("build = {command:?}\n"));
    for (name, path) in [
        ("gate.toml", GATE.into()),
        ("workflow.yml", WORKFLOW.into()),
        ("gitignore", Path::new(FOLDER).join(".gitignore")),
    ] {
        let text = (template(name).unwrap_or_default())
            .replace("@SYSTEM@", system)
            .replace("@WORKER@", &toolchain.run)
            .replace("@BUILD@\n", build.as_deref().unwrap_or_default())
            .replace("@STEPS@\n", &steps)
            .replace("@VERSION@", env!("CARGO_PKG_VERSION"));
        files.push((path, text));
    }
    if let Some(store) = store {
        store.add_to(&mut files, toolchain, system);
    }
    Ok(files)
}

/// The systems whose servers the gate starts.
fn services<'a>(system: &'a str, store: Option<&'a Store>) -> impl Iterator<Item = &'a str> {
    let second = store.filter(|store| store.system != system);
    std::iter::once(system).chain(second.map(|store| &*store.system))
}

/// The files that test the servers of a Compose file, with the client of `like` or a new worker.
fn compose_project(
    toolchain: &Toolchain,
    compose: &[PathBuf],
    like: Option<&str>,
    proposal: Option<&Proposal>,
) -> Result<Vec<(PathBuf, String)>, InitError> {
    let named = match compose {
        [only] => toml::Value::from(only.display().to_string()),
        several => Vec::from_iter(several.iter().map(|file| file.display().to_string())).into(),
    };
    let mut keys = template("compose-services.toml")
        .unwrap_or_default()
        .to_owned();
    if let Some(proposal) = proposal {
        let questions = proposal
            .questions
            .iter()
            .map(|question| format!("\n# TODO: {question}\n"));
        keys = String::from_iter(questions) + &proposal.keys;
    }

    let mut files = project(toolchain, like.unwrap_or(SYSTEM_FILE), None)?;
    files.retain(|(path, _)| like.is_none() || !path.starts_with(FOLDER));
    let build = toolchain.build.as_ref().filter(|_| like.is_none());
    let fill = |name: &str| {
        (template(name).unwrap_or_default())
            .replace("@SYSTEM@", like.unwrap_or_default())
            .replace("@WORKER@", &toolchain.run)
            .replace(
                "@BUILD@\n",
                &build
                    .map(|command| format!("build = {command:?}\n"))
                    .unwrap_or_default(),
            )
            .replace("@FILE@", &named.to_string())
            .replace("@KEYS@\n", &keys)
    };
    for (path, text) in &mut files {
        if path == Path::new(GATE) {
            *text = fill("compose-gate.toml");
        } else if path == Path::new(WORKFLOW) {
            *text = text
                .replace("ci --format", "ci --sudo --format")
                .replace("timeout-minutes: 20", "timeout-minutes: 45");
        }
    }
    let system = fill(if like.is_some() {
        "compose-like.toml"
    } else {
        "compose-worker.toml"
    });
    files.push((SYSTEM_FILE.into(), system));
    Ok(files)
}

/// The path of the Go module in the current folder.
fn go_module() -> String {
    let text = fs::read_to_string("go.mod").unwrap_or_default();
    let code = text.lines().filter_map(|line| line.split("//").next());
    let words = code
        .flat_map(str::split_whitespace)
        .filter(|word| *word != "(");
    let path = words.skip_while(|word| *word != "module").nth(1);
    path.unwrap_or_default().trim_matches(['"', '`']).into()
}

/// Appends `runs/` to `.gitignore`, unless the file already lists it.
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

/// Returns the path that prevents creating `file`: the file itself, or a non-directory in place of
/// one of its folders. A dangling symlink counts.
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

fn print_next_steps(toolchain: &Toolchain, system: &str, store: Option<&Store>) {
    let worker = format!("{FOLDER}/{}", toolchain.worker);
    println!(
        "Wrote {worker} and its kit, {GATE} and {WORKFLOW}.\n{}",
        toolchain.note
    );
    if let Some(store) = store {
        println!("{}", store.note(toolchain, system));
    }
    let mut packages = BTreeSet::new();
    for missing in services(system, store).flat_map(super::packages::missing_for_system) {
        if missing.packages.is_empty() {
            println!(
                "{} is not on PATH: {}\n",
                missing.program,
                missing.instructions()
            );
        }
        packages.extend(missing.packages);
    }
    let is_skeleton = toolchain.source(system).is_none();
    if is_skeleton {
        println!("The worker is a skeleton. Fill in the places that are marked TODO first.\n");
    }
    println!("Run the gate:\n");
    if !packages.is_empty() {
        let packages = Vec::from_iter(packages).join(" ");
        println!("    sudo apt-get install {packages}");
    }
    println!("    fencepost ci\n");
    if !is_skeleton {
        println!("Then call your own lock from {worker}.");
    }
    if let Some(build) = &toolchain.build {
        println!("Only the gate builds the worker. Before a `Repeat:` command, run: {build}");
    }
    println!("Before you push, set FENCEPOST_TARBALL at the top of the workflow.");
}
