//! The reasons for which `fencepost init` writes nothing.

use std::io;
use std::path::PathBuf;

use super::templates::GATE;
use crate::cli::app::NeedsApp;

#[derive(Debug, thiserror::Error)]
pub(super) enum InitError {
    #[error(
        "name your lock service with --system (see `fencepost list systems`), or its Compose file with --compose-file"
    )]
    NoSystem,
    #[error("cannot find the Compose file {0}; check --compose-file")]
    NoComposeFile(String),
    #[error(
        "`{0}` is not a built-in system; use one of {1}, or start from one of them and change the system in {GATE}"
    )]
    UnknownSystem(String, String),
    #[error(
        "there is no example store for `{0}`; use one of {1}, or leave out --store and write the store yourself (see `fencepost explain testing-a-store`)"
    )]
    UnknownStore(String, String),
    #[error(
        "--store writes its example only in Python; pass --lang python, or leave out --store and add a store to the worker yourself (see `fencepost explain testing-a-store`)"
    )]
    StoreLanguage,
    #[error(
        "--store tests a client's store, but --compose-file tests servers; leave out one of them"
    )]
    StoreWithCompose,
    #[error(
        "--system none has no servers, but --compose-file tests servers; leave out one of them"
    )]
    NoneWithCompose,
    #[error(transparent)]
    NeedsApp(#[from] NeedsApp),
    #[error("--env and the words after -- describe an application; add --app, or remove them")]
    ProgramWithoutApp,
    #[error("--app needs your program's command line after --")]
    AppWithoutProgram,
    #[error("--app needs --system, which names the service that holds the program's lock")]
    AppWithoutSystem,
    #[error("--app tests a program, but --compose-file tests servers; leave out one of them")]
    AppWithCompose,
    /// The message with which `fencepost ci` would refuse the gate.
    #[error("{0}")]
    Gate(String),
    #[error(
        "{} already exists and is in the way, so nothing was written; move it away, or run this in another folder",
        .0.display()
    )]
    Exists(PathBuf),
    #[error("cannot write {}: {cause}; nothing was written", path.display())]
    Write { path: PathBuf, cause: io::Error },
}
