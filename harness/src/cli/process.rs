//! Helpers that all commands share: parsing arguments, running a future, and exiting with an error.

use std::process::ExitCode;

use fencepost_checker::exit;
use tokio::runtime::Builder;

/// Prints the first line of the error, and returns `code` as the exit code.
pub(crate) fn fail(code: u8, error: impl std::fmt::Display) -> ExitCode {
    let text = presentable(&error.to_string());
    eprintln!("error: {}", text.lines().next().unwrap_or("unknown"));
    ExitCode::from(code)
}

/// How a command ends. `Err` is the exit code of an error that has already been printed.
pub(crate) type Exit = Result<ExitCode, ExitCode>;

pub(crate) trait OrFail<T> {
    /// Reports an error with [`fail`], so that `?` can end the command with `code`.
    fn or_fail(self, code: u8) -> Result<T, ExitCode>;
}

impl<T, E: std::fmt::Display> OrFail<T> for Result<T, E> {
    fn or_fail(self, code: u8) -> Result<T, ExitCode> {
        self.map_err(|e| fail(code, e))
    }
}

/// Masks the secrets in an error message, and shortens it if it quotes a very long input.
pub(super) fn presentable(error: &str) -> String {
    let masked = fencepost_secrets::passwords::mask_error(error);
    let words = masked.split(' ').map(|word| without_middle(word, 400));
    without_middle(&Vec::from_iter(words).join(" "), 3000)
}

fn without_middle(text: &str, most: usize) -> String {
    if text.len() <= most {
        return text.into();
    }
    let start = &text[..text.floor_char_boundary(most / 2)];
    let end = &text[text.ceil_char_boundary(text.len() - most / 2)..];
    format!("{start}…{end}")
}

/// Runs a future to completion on a new runtime.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> Result<T, ExitCode> {
    run_on(Builder::new_multi_thread().worker_threads(2), future)
}

/// Like [`block_on`], but the tasks that the future spawns run on this thread too.
pub(super) fn block_on_one_thread<T>(future: impl Future<Output = T>) -> Result<T, ExitCode> {
    run_on(&mut Builder::new_current_thread(), future)
}

fn run_on<T>(builder: &mut Builder, future: impl Future<Output = T>) -> Result<T, ExitCode> {
    let runtime = builder
        .enable_all()
        .build()
        .map_err(|e| fail(exit::HARNESS, format!("cannot start the runtime: {e}")))?;
    let out = runtime.block_on(future);
    runtime.shutdown_background();
    Ok(out)
}

/// Parses the arguments of a subcommand. `command` begins with its name.
pub(crate) fn parse<T: clap::Args>(command: &[String]) -> Result<T, String> {
    let matches = T::augment_args(clap::Command::new("fencepost")).try_get_matches_from(command);
    let parsed = matches.and_then(|matches| T::from_arg_matches(&matches));
    parsed.map_err(|e| {
        let text = e.to_string();
        let line = text.lines().next().unwrap_or_default();
        line.trim_start_matches("error: ").to_owned()
    })
}
