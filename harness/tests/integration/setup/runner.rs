//! Test helpers that imitate a GitHub Actions runner. They extract the shell steps of a workflow or
//! action, and run them locally.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

/// The script of each `run: |` block.
pub fn scripts(yaml: &str) -> Vec<String> {
    let script = |block: &str| {
        let indent = &block[..block.len() - block.trim_start().len()];
        let lines = block.lines().map_while(|line| line.strip_prefix(indent));
        lines.collect::<Vec<_>>().join("\n")
    };
    yaml.split(" run: |\n").skip(1).map(script).collect()
}

/// A step in the workspace `dir`. Its `PATH` starts with what earlier steps added, then `dir/bin`.
pub fn step(dir: &Path, script: &str) -> Command {
    let added = fs::read_to_string(dir.join("path")).unwrap_or_default();
    let path = format!(
        "{}{}/bin:{}",
        added.replace('\n', ":"),
        dir.display(),
        std::env::var("PATH").unwrap()
    );
    fs::create_dir_all(dir.join("temp")).unwrap();
    let mut bash = Command::new("bash");
    bash.args(["--noprofile", "--norc", "-eo", "pipefail", "-c", script])
        .current_dir(dir)
        .env("PATH", path)
        .env("RUNNER_TEMP", dir.join("temp"))
        .env("GITHUB_PATH", dir.join("path"))
        .env("GITHUB_OUTPUT", dir.join("output"))
        .env("GITHUB_STEP_SUMMARY", dir.join("summary"));
    bash
}

/// Puts a shell script on the steps' `PATH`.
pub fn tool(dir: &Path, name: &str, script: &str) {
    let path = dir.join("bin").join(name);
    fs::create_dir_all(dir.join("bin")).unwrap();
    fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
}

/// Writes `dir/fencepost.tar.gz` with the layout of a release. Its program is a script that starts
/// `program`, because a debug build takes long to compress.
pub fn tarball(dir: &Path, program: &str) {
    const TOP: &str = "fencepost-0.0.0-x86_64-linux";
    let source = tempfile::tempdir().unwrap();
    let script = format!("exec '{program}' \"$@\"");
    tool(&source.path().join(TOP), "fencepost", &script);
    let mut tar = Command::new("tar");
    tar.arg("-czf").arg(dir.join("fencepost.tar.gz")).arg(TOP);
    assert!(tar.current_dir(&source).status().unwrap().success());
}
