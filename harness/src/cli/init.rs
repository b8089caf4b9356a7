//! `fencepost init`: sets up lock testing in a user's project. It writes a working example worker,
//! the library that the worker needs (its kit), a `gate.toml` for `fencepost ci`, and a GitHub
//! workflow. With `--app`, it writes only the last two.
//!
//! The files come from `templates/init/`, where `LANG/SYSTEM.EXT`, such as `python/redis.py`, is
//! the worker for one lock service, and `LANG/skeleton.EXT` is that for all others.
//! `toolchains.toml` says how each kind of project is recognised and built.

mod app;
mod compose;
mod error;
mod project;
mod store;
mod templates;
mod toolchain;
mod write;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;

use fencepost_checker::exit;
use fencepost_reports::row::PlannedApp;
use fencepost_systems::system::canonical;
use fencepost_testbed::worker::launch;

use self::app::Application;
use self::compose::Compose;
use self::error::InitError;
use self::project::{project, services};
use self::store::Store;
use self::templates::{FOLDER, Files, SYSTEM_FILE};
use self::toolchain::{Language, Toolchain};
use super::app::AppArgs;
use super::process::fail;

/// Write a worker, a gate file and a CI workflow to start from
///
/// This writes a lock client and its kit into lock-test/, the gate file gate.toml, and the GitHub
/// workflow .github/workflows/fencepost.yml. It also adds runs/ to .gitignore. Replace the worker's
/// acquire, renew and release with calls to your own lock. In a Python, Maven, Gradle, Go or Node
/// project, the worker can import your code.
///
/// The gate file and the system file name a JSON Schema, which this writes beside them for your
/// editor.
///
/// A second call adds what is missing, and never replaces a file that you have changed.
///
/// With --app, this writes only the gate and the workflow, which test the program after -- as it
/// is. Add further settings, such as `on` or `cases`, to the gate afterwards.
///
/// With --store, this also writes lock-test/fenced_store.py, a store that rejects old fencing
/// tokens, and lock-test/requirements.txt, which names its driver. Replace its read and write with
/// calls to your own store.
///
/// For a Compose file, this also writes the system file service.toml, and the gate tests the
/// servers. If they are Redis, Sentinel, etcd, ZooKeeper, Consul or PostgreSQL, it finds their
/// roles and settings, and tests them with a built-in client. The worker is then left out if this
/// folder has no project and --lang is not given.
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
    /// mongodb, redis or valkey. Without --system, it is the lock service too. With --app, it is
    /// the service of the program's data
    #[arg(long, value_name = "SYSTEM")]
    store: Option<String>,
    /// Test the service in this Compose file, with the built-in client of --system if that is
    /// given. Repeat it to merge several files
    #[arg(long, value_name = "FILE")]
    compose_file: Vec<PathBuf>,
    /// With --app, a variable for the program, such as BANK_URL=http://{calls_addr}; may be
    /// repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = launch::assignment)]
    env: Vec<String>,
    /// With --app, your program's command line
    #[arg(last = true, value_name = "COMMAND")]
    program: Vec<String>,
    #[command(flatten)]
    application: AppArgs,
}

pub(crate) fn main(args: &Args) -> ExitCode {
    match set_up(args) {
        Ok(()) => {
            println!("Before you push, set FENCEPOST_TARBALL at the top of the workflow.");
            ExitCode::SUCCESS
        }
        Err(e @ InitError::Write { .. }) => fail(exit::HARNESS, e),
        Err(e) => fail(exit::USAGE, e),
    }
}

fn set_up(args: &Args) -> Result<(), InitError> {
    if let Some(settings) = args.application.settings()? {
        return set_up_application(args, settings);
    }
    if !args.program.is_empty() || !args.env.is_empty() {
        return Err(InitError::ProgramWithoutApp);
    }
    if args.store.is_some() && !args.compose_file.is_empty() {
        return Err(InitError::StoreWithCompose);
    }
    let (toolchain, usual) = (Toolchain::detect(args.lang), Toolchain::detect(None));

    let system = args.system.as_deref().or(args.store.as_deref());
    if let Some(system) = system.filter(|_| args.compose_file.is_empty()) {
        let store = (args.store.as_ref()).map(|system| Store::find(system, &toolchain));
        let store = store.transpose()?;
        let files = project(&toolchain, system, store.as_ref())?;
        write::add_missing(&files, &project(&usual, system, None)?)?;

        print_next_steps(&toolchain, system, store.as_ref());
        return Ok(());
    }

    let compose = Compose::read(&args.compose_file, system)?;
    let has_worker = args.lang.is_some() || toolchain.has_project() || compose.like.is_none();
    let files = compose.files(&toolchain, has_worker)?;
    write::add_missing(&files, &compose.files(&usual, compose.like.is_none())?)?;

    print_compose_steps(has_worker.then_some(&toolchain));
    Ok(())
}

fn set_up_application(args: &Args, settings: PlannedApp) -> Result<(), InitError> {
    if !args.compose_file.is_empty() {
        return Err(InitError::AppWithCompose);
    }
    if args.program.is_empty() {
        return Err(InitError::AppWithoutProgram);
    }
    let system = args.system.as_deref().ok_or(InitError::AppWithoutSystem)?;
    let application = Application {
        program: &args.program,
        variables: &args.env,
        system: canonical(system),
        store: args.store.as_deref().map(canonical),
        settings,
    };

    // Without a project, nothing shows which language the program needs.
    let toolchain = Toolchain::detect(args.lang);
    let is_known = args.lang.is_some() || toolchain.has_project();
    let files = application.files(is_known.then_some(&toolchain))?;
    write::add_missing(&files, &Files::new())?;
    application.print_missing_parts();

    let packages = missing_packages(application.services());
    print_gate_command(&packages, None);
    println!("If the program must be built first, set `build` in the gate.");
    Ok(())
}

fn print_compose_steps(toolchain: Option<&Toolchain>) {
    match toolchain {
        Some(Toolchain { worker, note, .. }) => {
            println!("Call your own lock from {FOLDER}/{worker}.\n{note}");
        }
        None => println!(
            "The gate tests your servers with Fencepost's own client, and does not run your lock client. To add that, run this again with --lang.\n"
        ),
    }
    println!(
        "Read {SYSTEM_FILE}, fill it in if it has a TODO, and run the gate, which needs Docker:\n\n    fencepost ci --sudo\n"
    );
}

fn print_next_steps(toolchain: &Toolchain, system: &str, store: Option<&Store>) {
    println!("{}", toolchain.note);
    if let Some(store) = store {
        println!("{}", store.note(toolchain, system));
    }

    let packages = missing_packages(services(system, store));
    let is_skeleton = toolchain.source(system).is_none();
    if is_skeleton {
        println!("The worker is a skeleton. Fill in the places that are marked TODO first.\n");
    }
    print_gate_command(&packages, store);

    if !is_skeleton {
        println!(
            "Then call your own lock from {FOLDER}/{}.",
            toolchain.worker
        );
    }
    if let Some(build) = &toolchain.build {
        println!("Only the gate builds the worker. Before a `Repeat:` command, run: {build}");
    }
}

/// The Debian packages that these systems need and this machine lacks. It prints how to get a
/// program that has no package.
fn missing_packages<'a>(systems: impl Iterator<Item = &'a str>) -> Vec<String> {
    let mut packages = BTreeSet::new();
    for missing in systems.flat_map(super::packages::missing_for_system) {
        if missing.packages.is_empty() {
            println!(
                "{} is not on PATH: {}\n",
                missing.program,
                missing.instructions()
            );
        }
        packages.extend(missing.packages);
    }
    Vec::from_iter(packages)
}

fn print_gate_command(packages: &[String], store: Option<&Store>) {
    println!("Run the gate:\n");
    if !packages.is_empty() {
        println!("    sudo apt-get install {}", packages.join(" "));
    }
    if store.is_some() {
        println!("    {}", Store::install_command());
    }
    println!("    fencepost ci\n");
}
