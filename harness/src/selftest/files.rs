//! Writes the clients, services and scenarios of the self-test, which the binary embeds, into a
//! folder.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use fencepost_systems::outputs::write_new;
use fencepost_systems::scenario::builtin;

use super::error::SelftestError;
use super::manifest::Edit;

/// The path and text of each file. A path begins with one of [`FOLDERS`].
const FILES: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/selftest.rs"));
/// The path and text of each module of the Python kit.
const KIT: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/python_kit.rs"));

/// The manifest refers to each of these folders with a placeholder, such as `{controls}`.
pub(super) const FOLDERS: [&str; 3] = ["controls", "track_record", "kits"];

/// Writes the files into `dir`. Each folder with a Python program gets a copy of the kit, so that
/// the program needs no installation.
///
/// # Errors
/// If a file cannot be written, or would replace another.
pub(crate) fn write_files(dir: &Path, edits: &[Edit]) -> Result<(), SelftestError> {
    for (name, text) in FILES {
        write(&dir.join(name), text)?;
    }

    let programs = FILES.iter().filter(|(name, _)| name.ends_with(".py"));
    let folders = BTreeSet::from_iter(programs.filter_map(|(name, _)| Path::new(name).parent()));
    for folder in folders {
        for (name, text) in KIT {
            write(&dir.join(folder).join(name), text)?;
        }
    }

    for edit in edits {
        let text = builtin(&edit.scenario)
            .filter(|text| text.contains(&edit.replace))
            .ok_or_else(|| SelftestError::invalid(&edit.scenario, "the edit changes nothing"))?;
        let path = dir.join(format!("controls/edited/{}.toml", edit.scenario));
        write(&path, &text.replace(&edit.replace, &edit.with))?;
    }
    Ok(())
}

fn write(path: &Path, text: &str) -> Result<(), SelftestError> {
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder).map_err(|cause| SelftestError::Folder {
            path: folder.into(),
            cause,
        })?;
    }
    Ok(write_new(path, text)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::selftest::manifest::tests::MANIFEST;

    /// The clients in `mistakes.py` are found by their `@mistake` decorators.
    #[test]
    fn every_client_in_mistakes_py_has_a_case() {
        let file = FILES
            .iter()
            .find(|(name, _)| *name == "controls/mistakes.py");
        let (_, text) = file.expect("mistakes.py is embedded");
        let decorated = text.split("@mistake(\"").skip(1);
        let mut clients = BTreeSet::from_iter(decorated.filter_map(|rest| rest.split('"').next()));
        clients.insert("right");

        let cases = MANIFEST.entries.iter().flat_map(|entry| &entry.cases);
        let commands = cases.flat_map(|case| case.buggy.iter().chain(&case.correct));
        let listed = commands.filter_map(|command| Some(command.split_once("--mistake ")?.1));

        assert_eq!(clients, BTreeSet::from_iter(listed));
    }
}
