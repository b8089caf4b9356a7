//! Enforces the rules of ARCHITECTURE.md and CONTRIBUTING.md that can be checked automatically.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use crate::tidy;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .unwrap()
        .to_path_buf()
}

/// Normal dependencies (dev and build ones left out) of each workspace package.
fn dependencies() -> BTreeMap<String, BTreeSet<String>> {
    let out = Command::new(env!("CARGO"))
        .args([
            "metadata",
            "--format-version",
            "1",
            "--no-deps",
            "--offline",
        ])
        .current_dir(root())
        .output()
        .unwrap();
    assert!(
        out.status.success(),
        "{}",
        String::from_utf8_lossy(&out.stderr)
    );
    let meta: serde_json::Value = serde_json::from_slice(&out.stdout).unwrap();
    let mut all = BTreeMap::new();
    for package in meta["packages"].as_array().unwrap() {
        let deps = package["dependencies"]
            .as_array()
            .unwrap()
            .iter()
            .filter(|d| d["kind"].is_null())
            .map(|d| d["name"].as_str().unwrap().to_owned())
            .collect();
        all.insert(package["name"].as_str().unwrap().to_owned(), deps);
    }
    all
}

/// Cargo forbids only cycles. This table also keeps siblings apart, such as the two drivers.
#[test]
fn crates_depend_only_in_the_allowed_direction() {
    let below_drivers =
        "history checker findings reports nemesis workloads secrets systems testbed";
    let all = dependencies();
    for (package, deps) in &all {
        let allowed = match package.trim_start_matches("fencepost-") {
            "history" | "raftlock-client" | "worker" => "",
            "checker" | "nemesis" | "secrets" => "history",
            "testkit" | "findings" => "history checker",
            "reports" => "history checker findings",
            "workloads" => "history raftlock-client",
            "raftlock" => "raftlock-client",
            "systems" => {
                "history checker findings reports nemesis workloads raftlock-client secrets"
            }
            "proxy" => "secrets systems",
            "sandbox" => "nemesis systems",
            "testbed" => &format!("{below_drivers} worker"),
            "run" => below_drivers,
            "suite" => &format!("{below_drivers} proxy sandbox"),
            "fencepost" => &format!("{below_drivers} proxy run suite raftlock"),
            _ => panic!("say in this test what {package} may depend on"),
        };
        for dep in deps.iter().filter(|d| all.contains_key(*d)) {
            let name = dep.trim_start_matches("fencepost-");
            let is_allowed = allowed.split(' ').any(|other| other == name);
            assert!(is_allowed, "{package} must not depend on {dep}");
        }
    }
}

#[test]
fn judging_knows_no_runtime_process_or_network() {
    let barred = [
        "tokio",
        "tokio-util",
        "nix",
        "libc",
        "reqwest",
        "axum",
        "bollard",
        "redis",
    ];
    let all = dependencies();
    for package in [
        "fencepost-history",
        "fencepost-checker",
        "fencepost-findings",
        "fencepost-reports",
    ] {
        for dep in &all[package] {
            assert!(
                !barred.contains(&dep.as_str()),
                "{package} must not depend on {dep}"
            );
        }
    }
}

fn rust_files(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if path.is_dir() {
            if name != "target" && name != "runs" && !name.starts_with('.') {
                rust_files(&path, found);
            }
        } else if name.ends_with(".rs") {
            found.push(path);
        }
    }
}

pub(crate) const CRATES: [&str; 17] = [
    "workloads/kits/rust",
    "checker/findings",
    "checker/history",
    "checker",
    "nemesis",
    "workloads",
    "harness",
    "harness/secrets",
    "harness/systems",
    "harness/proxy",
    "harness/sandbox",
    "harness/testbed",
    "harness/run",
    "harness/suite",
    "reports",
    "raftlock",
    "raftlock/client",
];

fn sources(of: &str) -> (PathBuf, Vec<PathBuf>) {
    let src = root().join(of).join("src");
    let mut files = Vec::new();
    rust_files(&src, &mut files);
    (src, files)
}

/// Parsing takes seconds, so the tests share it.
static MODULES: LazyLock<BTreeMap<&str, tidy::modules::Modules>> = LazyLock::new(|| {
    let read = |package| {
        let (src, files) = sources(package);
        (package, tidy::modules::Modules::read(&src, &files))
    };
    CRATES.map(read).into()
});

#[test]
fn modules_form_no_circles() {
    for package in CRATES {
        let circles = MODULES[package].circles();
        assert!(
            circles.is_empty(),
            "{package}: what two need goes into a file of its own: {circles:#?}"
        );
    }
}

/// Groups of sibling modules that still import each other. A group may shrink, but not grow.
const KNOWN_FOLDER_CYCLES: &[(&str, &str)] = &[
    ("checker/history", "json raw"),
    ("checker", "error intake models pair vocabulary"),
    ("checker", "search::expand search::toy"),
    (
        "nemesis",
        "env far fault faults fuse_disk net order process registry resolve runner target testing vdso",
    ),
    ("workloads", "locks stores testing wire"),
    ("harness/systems", "scenario system"),
    (
        "harness/systems",
        "system::described system::files system::registry",
    ),
];

/// A folder counts as one module here, so two folders must not import each other even if no single
/// file is on a cycle.
#[test]
fn folders_form_no_new_cycles() {
    for package in CRATES {
        let mut cycles = MODULES[package].folder_cycles();
        for (_, known) in KNOWN_FOLDER_CYCLES.iter().filter(|(of, _)| *of == package) {
            cycles.retain(|cycle| !cycle.iter().all(|m| known.split(' ').any(|k| k == m)));
        }
        assert!(
            cycles.is_empty(),
            "{package}: these modules import each other: {cycles:#?}"
        );
    }
}

#[test]
fn the_workers_of_system_files_form_no_cycles() {
    let import = regex_lite::Regex::new(r"(?m)^\s*(?:from|import) (\w+)").unwrap();
    let mut imports: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for entry in std::fs::read_dir(root().join("scenarios/systems")).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "py") {
            let text = std::fs::read_to_string(&path).unwrap();
            let names = import.captures_iter(&text).map(|found| found[1].to_owned());
            let module = path.file_stem().unwrap().to_string_lossy().into_owned();
            imports.insert(module, names.collect());
        }
    }

    // A module that imports none of the remaining ones is on no cycle.
    for _ in 0..imports.len() {
        let remaining: BTreeSet<String> = imports.keys().cloned().collect();
        imports.retain(|_, names| !names.is_disjoint(&remaining));
    }

    assert!(imports.is_empty(), "import cycle in {:?}", imports.keys());
}

/// The folders of `harness/suite` that each hold one subject of `fencepost test`.
const SUBJECTS: [&str; 4] = ["app", "client", "servers", "store"];

/// The top-level modules of `harness/suite`, from the bottom up. A module may import only those of
/// lower layers, so the engine imports no subject, and no subject imports another.
const SUITE_LAYERS: [&[&str]; 7] = [
    &["lock"],
    &["selection"],
    &["options"],
    &["workers"],
    &["engine"],
    &SUBJECTS,
    &["dispatch"],
];

#[test]
fn the_suite_imports_only_from_lower_layers() {
    let top = |path: &str| path.split("::").next().unwrap().to_owned();
    let layer = |module: &str| {
        let found = SUITE_LAYERS
            .iter()
            .position(|layer| layer.contains(&module));
        found.unwrap_or_else(|| panic!("add the module {module:?} to SUITE_LAYERS"))
    };

    let mut breaches = BTreeSet::new();
    for (file, used) in MODULES["harness/suite"].edges() {
        let (from, to) = (top(&file), top(&used));
        // `lib.rs` has the empty path, and stands above every layer.
        if !from.is_empty() && from != to && layer(&from) <= layer(&to) {
            breaches.insert((file, to));
        }
    }

    assert_eq!(breaches, BTreeSet::new());
}

/// Each subject's cases run in the engine's queue, and not in a loop of its own.
#[test]
fn every_subject_runs_on_the_engine() {
    let modules = &MODULES["harness/suite"];
    for subject in SUBJECTS {
        for part in ["engine::queue", "engine::case"] {
            let schedule = format!("{subject}::schedule");
            assert!(modules.imports(&schedule, part), "{subject} lacks {part}");
        }
    }
}

/// Within a subject, the driver and the findings import only the cases, and the schedule all three.
#[test]
fn the_parts_of_a_subject_import_in_one_direction() {
    let modules = &MODULES["harness/suite"];
    let forbidden = [
        ("cases", "driver"),
        ("cases", "findings"),
        ("cases", "schedule"),
        ("driver", "findings"),
        ("driver", "schedule"),
        ("findings", "driver"),
        ("findings", "schedule"),
    ];
    for subject in SUBJECTS {
        let path = |part| format!("{subject}::{part}");
        assert!(modules.imports(&path("schedule"), &path("driver")));
        for (from, to) in forbidden.map(|(from, to)| (path(from), path(to))) {
            assert!(!modules.imports(&from, &to), "{from} must not import {to}");
        }
    }
}

fn doc(name: &str) -> String {
    std::fs::read_to_string(root().join("docs/reference").join(name)).unwrap()
}

#[test]
fn whatever_is_registered_has_its_row_in_the_docs() {
    let faults: Vec<_> = fencepost_nemesis::registry::FAULTS
        .iter()
        .map(|f| f.name)
        .collect();
    let locks: Vec<_> = fencepost_workloads::locks::LOCKS
        .iter()
        .map(|l| l.name)
        .collect();
    let stores: Vec<_> = fencepost_workloads::stores::STORES
        .iter()
        .map(|s| s.name)
        .collect();
    for (page, registered) in [
        ("faults.md", faults),
        ("lock-clients.md", locks),
        ("lock-clients.md", stores),
    ] {
        let text = doc(page);
        for name in registered {
            let row = format!("| `{name}` |");
            assert!(text.contains(&row), "{page} has no row {row}");
        }
    }
}

/// The files of these crates whose code, apart from tests, has this name as a string literal.
fn naming(crates: &[&str], name: &str) -> Vec<String> {
    let names = |file: &PathBuf| {
        let text = std::fs::read_to_string(file).unwrap();
        let code = text.split("mod tests {").next().unwrap();
        let mut lines = code.lines().filter(|l| !l.trim_start().starts_with("//"));
        lines.any(|line| line.contains(&format!("\"{name}\"")))
    };
    let files = crates.iter().flat_map(|of| sources(of).1).filter(names);
    files
        .map(|file| file.strip_prefix(root()).unwrap().display().to_string())
        .filter(|file| !file.ends_with("tests.rs") && !file.contains("/testing"))
        .collect()
}

/// The harness queries a fault's properties, so that a new fault needs no change in the harness.
#[test]
fn a_run_knows_no_fault_by_name() {
    let dirs = ["/run/src/", "/src/selftest/", "/src/batch/"];
    for fault in fencepost_nemesis::registry::FAULTS {
        let mut files = naming(&["harness", "harness/run"], fault.name);
        files.retain(|file| dirs.iter().any(|dir| file.contains(dir)));
        assert!(files.is_empty(), "{files:?} name {}", fault.name);
    }
}

/// The files that contain a product's name as a string, but are not named after the product.
fn naming_elsewhere(name: &str) -> Vec<String> {
    let excused = [
        // Images are a layer below systems, and are named after their contents.
        "harness/systems/src/host/images/recipe.rs",
        // A seeded bug names the client that has it.
        "workloads/src/locks/seeded/",
        // Advice on one product's settings. `run.json` identifies the product only by name.
        "reports/src/explain/headline/remedy.rs",
    ];
    let crates = CRATES.into_iter().filter(|of| !of.starts_with("raftlock"));
    let own = format!("/{}", name.replace('-', "_"));
    let mut files = naming(&crates.collect::<Vec<_>>(), name);
    assert!(files.iter().any(|file| file.contains(&own)), "{name}");
    files.retain(|file| !file.contains(&own) && !excused.iter().any(|e| file.starts_with(e)));
    files
}

/// Other code must query a service's capabilities. Only its servers, client and store may name it.
#[test]
fn the_name_of_a_system_is_written_in_its_own_files() {
    let systems = fencepost_systems::system::SYSTEMS.iter().map(|s| s.name);
    let clients = fencepost_workloads::locks::LOCKS.iter().map(|l| l.name);
    for name in systems.chain(clients).collect::<BTreeSet<_>>() {
        let files = naming_elsewhere(name);
        assert!(files.is_empty(), "{files:?} name {name}");
    }
}

/// Other code must query a store's needs. A store may share its name with a system's files.
#[test]
fn the_name_of_a_store_is_written_in_its_own_file() {
    use fencepost_workloads::stores::STORES;
    use fencepost_workloads::stores::store::Home;
    let excused = [
        // The reference store as a process: its subcommand, its unit and its log.
        "harness/systems/src/host/id.rs",
        "reports/src/pages/report.rs",
        // The kit implements the protocol without the crate that defines the name.
        "workloads/kits/rust/src/worker.rs",
        // A worker's `init`, in a test.
        "workloads/src/worker/bench.rs",
    ];
    // The word "none" has other uses too.
    for store in STORES.iter().filter(|store| store.home != Home::Nowhere) {
        let mut files = naming_elsewhere(store.name);
        files.retain(|file| !excused.contains(&file.as_str()));
        assert!(files.is_empty(), "{files:?} name {}", store.name);
    }
}

/// Other code must use a check's constant, so that a wrong name does not compile. One-word names
/// are skipped, because they have other meanings too.
#[test]
fn the_name_of_a_check_is_written_in_its_own_file() {
    let mut crates = CRATES.to_vec();
    crates.retain(|of| of.starts_with("harness") || *of == "reports");
    for name in fencepost_checker::checks::result_names().filter(|n| n.contains('-')) {
        let files = naming(&crates, name);
        assert!(files.is_empty(), "{files:?} name {name}");
    }
}

/// ARCHITECTURE.md follows one grant through the code. Each function must be in the stated file.
#[test]
fn the_walk_of_a_grant_is_there() {
    let text = std::fs::read_to_string(root().join("ARCHITECTURE.md")).unwrap();
    let steps: Vec<(&str, &str)> = text
        .lines()
        .filter_map(|line| {
            let rest = line.split_once(". `")?.1;
            let (file, rest) = rest.split_once("` `")?;
            Some((file, rest.split_once('`')?.0))
        })
        .collect();
    assert!((15..=25).contains(&steps.len()), "{} steps", steps.len());
    for (file, function) in steps {
        let code = std::fs::read_to_string(root().join(file)).unwrap_or_default();
        assert!(
            code.contains(&format!("fn {function}(")),
            "ARCHITECTURE.md: no `{function}` in {file}"
        );
    }
}
