//! Embeds data files in the binary: the scenarios, the system files, the files of the self-test,
//! the Python kit, the mappings that import application logs, and the templates of `fencepost
//! init`. A file that is added to one of these folders needs no registration.
//!
//! Files from outside this package are read through the symlinks in `embedded/`, which
//! `cargo package` follows. `systems/build.rs` is a symlink to this file.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs};

/// The name under which a file is embedded, and its path.
type File = (String, PathBuf);

fn main() {
    if env::var("CARGO_CFG_TARGET_OS").as_deref() != Ok("linux") {
        println!(
            "cargo::error=Fencepost runs only on Linux; on this system, use the container image (see the Dockerfile)."
        );
        return;
    }
    let by_stem = |(name, path): File| Some((name.strip_suffix(".toml")?.to_owned(), path));
    let python_kit = files("embedded/kits/python/fencepost_worker", "fencepost_worker/");
    let modules = python_kit.iter().filter(|(name, _)| name.ends_with(".py"));
    let tomls = |dir| files(dir, "").into_iter().filter_map(by_stem);
    let with_kit = |dir| files(dir, "").into_iter().chain(modules.clone().cloned());
    if env!("CARGO_PKG_NAME") == "fencepost-systems" {
        write("scenarios.rs", tomls("embedded/scenarios"));
        write("systems.rs", with_kit("embedded/scenarios/systems"));
    } else {
        write("mappings.rs", tomls("mappings"));
        write("selftest.rs", selftest_files());
        write("python_kit.rs", modules.cloned());
        write("templates.rs", tree("templates/init", ""));
    }
}

/// The programs, system files and scenarios that the commands in `bugs.toml` refer to.
fn selftest_files() -> Vec<File> {
    let mut all = files("embedded/scenarios/controls", "controls/");
    all.extend(files("embedded/kits/python", "kits/"));
    for folder in [
        "track_record",
        "track_record/raft_service",
        "track_record/reported",
    ] {
        all.extend(files(&format!("embedded/{folder}"), &format!("{folder}/")));
    }
    all.retain(|(name, _)| {
        [".py", ".toml", ".txt"]
            .iter()
            .any(|end| name.ends_with(end))
    });
    all
}

/// The entries of a folder of this package, sorted, with `prefix` before each name.
fn entries(dir: &str, prefix: &str) -> Vec<File> {
    let root = env::var("CARGO_MANIFEST_DIR").expect("cargo sets CARGO_MANIFEST_DIR");
    let dir = Path::new(&root).join(dir);
    println!("cargo:rerun-if-changed={}", dir.display());
    let listed = fs::read_dir(&dir).unwrap_or_else(|e| panic!("{}: {e}", dir.display()));
    let mut entries: Vec<File> = listed
        .map(|entry| entry.unwrap_or_else(|e| panic!("{}: {e}", dir.display())))
        .filter(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."))
        .filter(|entry| entry.file_name() != "__pycache__")
        .map(|entry| {
            (
                format!("{prefix}{}", entry.file_name().display()),
                entry.path(),
            )
        })
        .collect();
    entries.sort();
    entries
}

/// The files of a folder, without those of its subfolders.
fn files(dir: &str, prefix: &str) -> Vec<File> {
    let mut files = entries(dir, prefix);
    files.retain(|(_, path)| path.is_file());
    files
}

/// The files of a folder and of all its subfolders.
fn tree(dir: &str, prefix: &str) -> Vec<File> {
    let expand = |(name, path): File| {
        if path.is_dir() {
            tree(&format!("{dir}/{name}"), &format!("{prefix}{name}/"))
        } else {
            vec![(format!("{prefix}{name}"), path)]
        }
    };
    entries(dir, "").into_iter().flat_map(expand).collect()
}

/// Writes an expression of type `&[(&str, &str)]` with the name and text of each file.
fn write(list: &str, files: impl IntoIterator<Item = File>) {
    let mut lines = String::new();
    for (name, path) in files {
        writeln!(lines, "    ({name:?}, include_str!({path:?})),").expect("writing to a string");
    }
    let target = Path::new(&env::var("OUT_DIR").expect("cargo sets OUT_DIR")).join(list);
    fs::write(target, format!("&[\n{lines}]\n")).expect("OUT_DIR is writable");
}
