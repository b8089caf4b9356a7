//! Fills in the templates of a project that tests a lock client.

use std::fs;
use std::path::{Path, PathBuf};

use super::error::InitError;
use super::store::Store;
use super::templates::{FOLDER, Files, GATE, SYSTEM_FILE, WORKFLOW, template, templates_in};
use super::toolchain::Toolchain;
use crate::cli::schema::FileKind;

/// The worker and its kit, and a gate and a workflow that test it on `system`.
pub(super) fn project(
    toolchain: &Toolchain,
    system: &str,
    store: Option<&Store>,
) -> Result<Files, InitError> {
    let system = fencepost_systems::system::canonical(system);
    let built_in = fencepost_systems::system::all()
        .into_iter()
        .map(|(name, _)| name);
    let systems: Vec<String> = built_in
        .chain([fencepost_suite::NO_SYSTEM.into()])
        .collect();
    if system != SYSTEM_FILE && !systems.iter().any(|name| name == system) {
        return Err(InitError::UnknownSystem(system.into(), systems.join(", ")));
    }

    let worker = toolchain.source(system).or(toolchain.source("skeleton"));
    let mut kit = Vec::new();
    for folder in &toolchain.folders {
        kit.extend(templates_in(&folder.replace("@SYSTEM@", system)));
    }
    let sources = [vec![(&*toolchain.worker, worker.unwrap_or_default())], kit].concat();
    let mut files = Vec::new();
    for (name, text) in sources {
        let edits = toolchain.edits.iter().filter(|[file, ..]| file == name);
        let text = edits.fold(text.to_owned(), |text, [_, old, new]| {
            text.replacen(old, &new.replace("@MODULE@", &go_module()), 1)
        });
        // `cargo package` would leave out a folder that has a Cargo.toml.
        files.push((Path::new(FOLDER).join(name.trim_end_matches(".in")), text));
    }

    let steps = workflow_steps(toolchain, system, store);
    for (name, path) in [
        ("gate.toml", GATE.into()),
        ("workflow.yml", WORKFLOW.into()),
        ("gitignore", Path::new(FOLDER).join(".gitignore")),
    ] {
        let text = (template(name).unwrap_or_default())
            .replace("@SYSTEM@", system)
            .replace("@WORKER@", &toolchain.run)
            .replace("@BUILD@\n", &toolchain.build_line())
            .replace("@STEPS@\n", &steps)
            .replace("@VERSION@", env!("CARGO_PKG_VERSION"));
        files.push((path, text));
    }
    files.push(schema_of(FileKind::Gate));

    if let Some(store) = store {
        store.add_to(&mut files, toolchain, system);
    }
    Ok(files)
}

/// The schema to which the first line of a template points an editor.
pub(super) fn schema_of(kind: FileKind) -> (PathBuf, String) {
    (kind.schema_file().into(), kind.schema())
}

/// The steps that install the servers, the language, the project's dependencies and the store's
/// driver. Most systems need no step of their own.
fn workflow_steps(toolchain: &Toolchain, system: &str, store: Option<&Store>) -> String {
    let mut names = Vec::from_iter(services(system, store));
    names.extend(toolchain.steps.iter().map(String::as_str));
    names.extend(store.map(|_| "store-driver"));

    let steps = names
        .iter()
        .filter_map(|name| template(&format!("steps/{name}.yml")));
    steps.collect()
}

/// The systems whose servers the gate starts.
pub(super) fn services<'a>(
    system: &'a str,
    store: Option<&'a Store>,
) -> impl Iterator<Item = &'a str> {
    let second = store.filter(|store| store.system != system);
    std::iter::once(system).chain(second.map(|store| &*store.system))
}

/// The path of the Go module in the current folder.
fn go_module() -> String {
    let text = fs::read_to_string("go.mod").unwrap_or_default();
    let code = text.lines().filter_map(|line| line.split("//").next());
    let words = code
        .flat_map(str::split_whitespace)
        .filter(|word| *word != "(");
    let path = words.skip_while(|word| *word != "module").nth(1);
    path.unwrap_or_default().trim_matches(['"', '`']).into()
}
