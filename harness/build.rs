//! Embeds every `scenarios/*.toml`, and what is in `scenarios/systems/` and `scenarios/controls/`
//! with the Python kit that their workers use: adding one is adding that one file.

use std::fmt::Write as _;
use std::path::Path;
use std::{env, fs};

fn main() {
    write("scenarios.rs", &embedded("../scenarios", "", ".toml", ""));
    let kit = embedded(
        "../workloads/kits/python/fencepost_worker",
        "fencepost_worker/",
        ".py",
        ".py",
    );
    for (list, dir) in [
        ("systems.rs", "../scenarios/systems"),
        ("controls.rs", "../scenarios/controls"),
    ] {
        write(list, &(embedded(dir, "", "", "") + &kit));
    }
}

/// Lines with name and text of the files of a directory that end in `ending`; the name has `before`
/// instead of the directory, and `after` instead of the ending.
fn embedded(dir: &str, before: &str, ending: &str, after: &str) -> String {
    let root = env::var("CARGO_MANIFEST_DIR").expect("cargo sets CARGO_MANIFEST_DIR");
    let dir = Path::new(&root).join(dir);
    println!("cargo:rerun-if-changed={}", dir.display());
    let entries = fs::read_dir(&dir).expect("the directory is part of the repository");
    let mut files: Vec<_> = entries.filter_map(|e| e.ok().map(|e| e.path())).collect();
    files.retain(|p| p.is_file());
    files.sort();
    let mut lines = String::new();
    for path in &files {
        println!("cargo:rerun-if-changed={}", path.display());
        let file = path.file_name().unwrap_or_default().to_string_lossy();
        let Some(stem) = file.strip_suffix(ending) else {
            continue;
        };
        let full = fs::canonicalize(path).expect("a listed file exists");
        let name = format!("{before}{stem}{after}");
        writeln!(lines, "    ({name:?}, include_str!({full:?})),").expect("writing to a string");
    }
    lines
}

fn write(list: &str, lines: &str) {
    let target = Path::new(&env::var("OUT_DIR").expect("cargo sets OUT_DIR")).join(list);
    fs::write(target, format!("&[\n{lines}]\n")).expect("OUT_DIR is writable");
}
