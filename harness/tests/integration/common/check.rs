//! Helpers that run `fencepost check` on histories from other tools.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Output, Stdio};

pub fn program() -> Command {
    Command::new(super::PROGRAM)
}

pub fn said(out: &Output) -> String {
    let text = [&out.stdout[..], &out.stderr[..]].concat();
    String::from_utf8_lossy(&text).into_owned()
}

/// Runs `check` on a text through standard input.
pub fn through_pipe(text: &[u8], args: &[&str]) -> (i32, String) {
    let mut child = program()
        .args(["check", "-"])
        .args(args)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // The command may reject the input before it has read all of it.
    let _ = child.stdin.take().unwrap().write_all(text);
    let out = child.wait_with_output().unwrap();
    (out.status.code().unwrap(), said(&out))
}

pub fn of_file(path: &Path, args: &[&str]) -> (i32, String) {
    let out = program()
        .arg("check")
        .arg(path)
        .args(args)
        .output()
        .unwrap();
    (out.status.code().unwrap(), said(&out))
}
