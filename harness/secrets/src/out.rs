//! Safe output to terminals and pipes.
//!
//! `fencepost check … | head` closes the pipe early, and the standard print macros would then
//! panic. The harness replaces them with macros that discard the rest of the output, so the exit
//! code is still the verdict's. The replacements also escape terminal control codes, because a name
//! that comes from outside Fencepost may contain them.

use std::fmt::Arguments;
use std::io::{self, Write};
use std::sync::OnceLock;

use fencepost_history::printable;

use crate::passwords::{mask_json, mask_known};

static LOST_OUTPUT: OnceLock<io::Error> = OnceLock::new();

/// The first error that kept a result from reaching standard output, such as a full disk.
pub fn lost_output() -> Option<&'static io::Error> {
    LOST_OUTPUT.get()
}

fn note_loss(written: io::Result<()>) {
    // A pipe or a terminal that was closed has no reader who could miss the output.
    if let Err(e) = written
        && e.kind() != io::ErrorKind::BrokenPipe
        && e.raw_os_error() != Some(libc::EIO)
    {
        LOST_OUTPUT.get_or_init(|| e);
    }
}

/// Prints human-readable text on standard output.
pub fn told(text: Arguments<'_>) {
    note_loss(write(&mut io::stdout(), &text.to_string()));
}

/// Prints warnings and errors on standard error.
pub fn warned(text: Arguments<'_>) {
    let _ = write(&mut io::stderr(), &text.to_string());
}

/// Prints machine-readable output on standard output, without escaping.
pub fn raw(text: impl std::fmt::Display) {
    let text = text.to_string();
    let is_json = text.starts_with(['{', '[']);
    let mask = if is_json { mask_json } else { mask_known };
    note_loss(writeln!(io::stdout(), "{}", mask(&text)));
}

/// Writes text with all control characters escaped except newlines.
fn write(to: &mut dyn Write, text: &str) -> io::Result<()> {
    for line in mask_known(text).split_inclusive('\n') {
        let (line, end) = match line.strip_suffix('\n') {
            Some(line) => (line, "\n"),
            None => (line, ""),
        };
        to.write_all(without_commands(&printable(line)).as_bytes())?;
        to.write_all(end.as_bytes())?;
    }
    to.flush()
}

/// Escapes GitHub Actions commands: `::name::` at the start of a line, and `##[name]` anywhere.
/// Names and messages from users can end up at the start of a wrapped line.
fn without_commands(line: &str) -> String {
    let line = line.replace("##[", "##\\[");
    let rest = line.trim_start().strip_prefix("::");
    if rest.is_some_and(|rest| rest.contains("::")) {
        return line.replacen("::", "\\::", 1);
    }
    line
}

#[macro_export]
macro_rules! println {
    () => { $crate::out::told(format_args!("\n")) };
    ($($t:tt)*) => { $crate::out::told(format_args!("{}\n", format_args!($($t)*))) };
}

#[macro_export]
macro_rules! eprintln {
    ($($t:tt)*) => { $crate::out::warned(format_args!("{}\n", format_args!($($t)*))) };
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    #[test]
    fn only_newlines_move_the_cursor() {
        let mut to = Vec::new();
        super::write(&mut to, "a\u{1b}[2J\nb\n").unwrap();
        assert_eq!(to, b"a\\u{1b}[2J\nb\n");
    }
}
