//! Validates the command line of an application, before anything starts.

use std::path::Path;

use fencepost_secrets::passwords;
use fencepost_systems::host::spawn::find_program;
use fencepost_systems::system::placeholders;
use fencepost_testbed::worker::launch;

/// The placeholders that the values of `--env` may have.
const PLACEHOLDERS: [&str; 6] = ["addr", "addrs", "host", "port", "store_addr", "calls_addr"];

#[derive(Debug, thiserror::Error)]
pub enum CommandError {
    #[error("--app needs your program's command line after --")]
    Missing,
    #[error(
        "{word:?} has the unknown placeholder {{{name}}}; the known ones are: {}; write {{{{{name}}}}} for the text itself",
        PLACEHOLDERS.join(", ")
    )]
    UnknownPlaceholder { word: String, name: String },
    #[error("the program {0:?} is not on PATH; write ./{0} for the file in this folder")]
    NotOnPath(String),
    /// A secret's variable is not set, or a file does not exist.
    #[error("{0}")]
    Incomplete(String),
}

/// Returns the words with their secrets. They are assignments, and then the command.
///
/// # Errors
/// If the command cannot be run.
pub fn check_command(words: &[String]) -> Result<Vec<String>, CommandError> {
    let resolved = words.iter().map(|word| passwords::resolve(word));
    let resolved = Result::<Vec<_>, _>::from_iter(resolved).map_err(CommandError::Incomplete)?;

    let (assignments, command) = launch::split(&resolved);
    let program = command.first().ok_or(CommandError::Missing)?;
    if !program.contains('/') && Path::new(program).is_file() && find_program(program).is_none() {
        return Err(CommandError::NotOnPath(program.clone()));
    }
    for word in assignments {
        if let Some(name) = placeholders(word).find(|name| !PLACEHOLDERS.contains(name)) {
            let (word, name) = (word.clone(), name.into());
            return Err(CommandError::UnknownPlaceholder { word, name });
        }
    }

    launch::require_files(&resolved).map_err(CommandError::Incomplete)?;
    Ok(resolved)
}
