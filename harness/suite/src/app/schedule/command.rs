//! Validates the command line of an application, before anything starts.

use fencepost_secrets::passwords;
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
    if command.is_empty() {
        return Err(CommandError::Missing);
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
