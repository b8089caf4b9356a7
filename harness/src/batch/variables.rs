//! Sets environment variables in the command line of a worker.

use fencepost_systems::quoting::shell;
use fencepost_testbed::worker::launch;

/// Prefixes a worker's words with `NAME=VALUE` assignments. They replace the worker's own
/// assignments to the same variables, which would otherwise come later and win.
pub(crate) fn words_with_variables(assignments: &[String], words: &[String]) -> Vec<String> {
    let is_replaced = |word: &String| {
        let prefix = word.split_inclusive('=').next().unwrap_or_default();
        assignments.iter().any(|given| given.starts_with(prefix))
    };
    let leading = words
        .iter()
        .take_while(|word| launch::assignment(word).is_ok());
    let (own, command) = words.split_at(leading.count());

    let kept = own.iter().filter(|word| !is_replaced(word));
    assignments
        .iter()
        .chain(kept)
        .chain(command)
        .cloned()
        .collect()
}

/// Like [`words_with_variables`], for a command line. It keeps the user's quoting if it can.
pub(crate) fn with_variables(assignments: &[String], line: &str) -> String {
    if assignments.is_empty() {
        return line.into();
    }

    // A line with an unclosed quote is refused later.
    let words = shlex::split(line).unwrap_or_default();
    let merged = words_with_variables(assignments, &words);
    if merged.len() < assignments.len() + words.len() {
        shell(&merged)
    } else {
        format!("{} {line}", shell(assignments))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_given_variable_replaces_the_workers_own() {
        let given = ["PATH_A=lib".to_owned()];
        for (line, wanted) in [
            (
                "PATH_A=.:src PATH=x w PATH_A=1",
                "PATH_A=lib PATH=x w PATH_A=1",
            ),
            ("PATH_AB=1 w", "PATH_A=lib PATH_AB=1 w"),
        ] {
            assert_eq!(
                shlex::split(&with_variables(&given, line)),
                shlex::split(wanted)
            );
        }
    }
}
