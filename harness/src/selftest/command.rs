//! The command line of one run of the self-test.

use std::path::Path;

use super::error::SelftestError;
use super::manifest::Part;

/// The arguments of `fencepost`: a subcommand, its options, and perhaps `--` and a worker.
#[derive(Clone, Debug)]
pub(super) struct CommandLine(Vec<String>);

impl CommandLine {
    /// Combines the command of a part with the `arguments` of a case.
    pub(super) fn new(part: &Part, arguments: &str) -> Result<CommandLine, SelftestError> {
        let mut line = CommandLine(split(&format!("{} {arguments}", part.command))?);
        line.add(split(&part.options)?);
        Ok(line)
    }

    pub(super) fn words(&self) -> &[String] {
        &self.0
    }

    /// The words before the worker's command line.
    fn own_words(&self) -> &[String] {
        self.0.split(|word| word == "--").next().unwrap_or_default()
    }

    pub(super) fn add(&mut self, options: impl IntoIterator<Item = String>) {
        let end = self.own_words().len();
        self.0.splice(end..end, options);
    }

    /// Replaces a placeholder, such as `{controls}`, in every word.
    pub(super) fn fill(&mut self, placeholder: &str, path: &Path) {
        for word in &mut self.0 {
            *word = word.replace(placeholder, &path.to_string_lossy());
        }
    }

    pub(super) fn has_flag(&self, flag: &str) -> bool {
        self.own_words().iter().any(|word| word == flag)
    }

    /// The value of an option, such as `--system`.
    pub(super) fn value_of(&self, option: &str) -> Option<&str> {
        let mut words = self.own_words().iter().skip_while(|word| *word != option);
        words.nth(1).map(String::as_str)
    }

    pub(super) fn is_run(&self) -> bool {
        self.0.first().is_some_and(|word| word == "run")
    }

    /// The name or path of the scenario, which follows `run` directly.
    pub(super) fn scenario(&self) -> Option<&str> {
        let word = self.0.get(1).filter(|word| !word.starts_with('-'));
        word.map(String::as_str)
    }
}

fn split(text: &str) -> Result<Vec<String>, SelftestError> {
    shlex::split(text).ok_or_else(|| SelftestError::invalid(text, "it has an unclosed quote"))
}
