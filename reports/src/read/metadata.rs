//! Reads a run's description from `run.json`, and formats it for display.

use fencepost_history::RunFile;
use serde_json::Value;

use super::run::Run;
use crate::words::clip;

/// The longest string from `run.json` that is shown.
const MAX_TEXT: usize = 4_000;

/// Truncates overlong strings, and marks where they were cut.
fn bound(value: &mut Value) {
    match value {
        Value::String(text) if text.len() > MAX_TEXT => *text = clip(text, MAX_TEXT),
        Value::Array(items) => items.iter_mut().for_each(bound),
        Value::Object(members) => members.values_mut().for_each(bound),
        _ => {}
    }
}

impl Run {
    /// Stores the readable parts of `run.json`.
    pub(super) fn describe(&mut self, mut json: Value) {
        bound(&mut json);
        self.facts = RunFile::salvage(&json).0;
        self.scenario = json["scenario"].clone();
    }

    /// The scenario's name, or a placeholder.
    pub fn name(&self) -> &str {
        match self.facts.name.as_str() {
            "" => "unnamed run",
            name => name,
        }
    }

    /// System and version, such as `redis 8.0.2`.
    pub fn system(&self) -> Option<String> {
        let it = &self.facts.system;
        (!it.name.is_empty()).then(|| format!("{} {}", it.name, it.version).trim_end().into())
    }

    /// `None` without a `run.json`.
    pub fn seed(&self) -> Option<String> {
        (self.facts.format > 0).then(|| self.facts.seed.to_string())
    }

    /// The values that identify this run, each with its path in `run.json`. Empty ones are omitted.
    pub fn properties(&self) -> impl Iterator<Item = (&'static str, String)> {
        let it = &self.facts;
        let all = [
            ("system.name", it.system.name.clone()),
            ("system.version", it.system.version.clone()),
            ("host", it.host.map_or("", |host| host.name()).into()),
            ("store.kind", it.store.kind.clone()),
            ("seed", self.seed().unwrap_or_default()),
            ("run_id", it.run_id.clone()),
            ("fencepost", it.fencepost.clone()),
        ];
        all.into_iter().filter(|(_, value)| !value.is_empty())
    }

    /// The value of an option, such as `--system`, in the run's command line.
    pub(crate) fn option(&self, name: &str) -> Option<&str> {
        let mut words = self.facts.command.iter().map(String::as_str);
        words
            .find_map(|word| match word.strip_prefix(name)? {
                "" => Some(None),
                rest => rest.strip_prefix('=').map(Some),
            })?
            .or_else(|| words.next())
    }

    /// The command of the worker under test, unless the built-in client was used.
    pub(crate) fn worker(&self) -> Option<String> {
        let given = self.option("--worker").map(String::from);
        given.or_else(|| worker_command(&self.facts.command))
    }

    /// The command line that made the run, ready for a POSIX shell.
    pub fn command(&self) -> Option<String> {
        Some(shell_line(&self.facts.command)).filter(|line| !line.is_empty())
    }
}

/// A command, ready for a POSIX shell.
pub(crate) fn shell_line(words: &[String]) -> String {
    let words: Vec<String> = words.iter().map(|word| quote(word)).collect();
    words.join(" ")
}

/// What follows `--` in a command line of Fencepost.
pub fn worker_command(command: &[String]) -> Option<String> {
    let start = command.iter().position(|word| word == "--")? + 1;
    Some(shell_line(&command[start..])).filter(|line| !line.is_empty())
}

/// Quotes `word` for a POSIX shell.
pub(crate) fn quote(word: &str) -> String {
    let quoted = shlex::Quoter::new().allow_nul(true).quote(word);
    quoted
        .expect("invariant: only a zero byte can be refused")
        .into()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn described(json: Value) -> Run {
        let mut run = Run::default();
        run.describe(json);
        run
    }

    #[test]
    fn members_of_the_wrong_kind_are_absent() {
        let run = described(json!({"name": 7, "system": {"name": "redis", "version": null}}));
        assert_eq!(run.name(), "unnamed run");
        assert_eq!(run.system().as_deref(), Some("redis"));
    }

    #[test]
    fn options_are_found_in_either_form() {
        let run = described(
            json!({"command": ["fencepost", "run", "x", "--systems", "a", "--system", "b.toml", "--seed=7"]}),
        );
        assert_eq!(run.option("--system"), Some("b.toml"));
        assert_eq!(run.option("--seed"), Some("7"));
        assert_eq!(run.option("--worker"), None);
    }

    #[test]
    fn commands_can_be_pasted() {
        let run =
            described(json!({"command": ["fencepost", "run", "x", "--worker", "python3 it's.py"]}));
        assert_eq!(
            run.command().as_deref(),
            Some(r#"fencepost run x --worker "python3 it's.py""#)
        );
    }
}
