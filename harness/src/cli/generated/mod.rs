//! Tests that the generated parts of `docs/` are current: the JSON Schemas, and the tables of keys,
//! fields and cases. With `FENCEPOST_UPDATE_DOCS=1`, the tests write them instead.
#![allow(clippy::unwrap_used)]

mod structs;
mod tables;

use std::fs;
use std::path::{Path, PathBuf};

use clap::ValueEnum;

use super::schema::FileKind;

const UPDATE: &str = "FENCEPOST_UPDATE_DOCS";

fn docs() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("embedded/docs")
}

fn assert_current(path: &Path, wanted: &str) {
    if fs::read_to_string(path).is_ok_and(|found| found == wanted) {
        return;
    }
    assert!(
        std::env::var_os(UPDATE).is_some(),
        "{} is outdated; run `{UPDATE}=1 cargo test --workspace --lib cli::generated`",
        path.display()
    );
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, wanted).unwrap();
}

#[test]
fn schemas_are_current() {
    for kind in FileKind::value_variants() {
        assert_current(
            &docs().join("schemas").join(kind.schema_file()),
            &kind.schema(),
        );
    }
}

#[test]
fn tables_are_current() {
    for entry in walkdir::WalkDir::new(docs()) {
        let path = entry.unwrap().into_path();
        if path.extension().is_some_and(|extension| extension == "md") {
            assert_current(&path, &tables::update(&fs::read_to_string(&path).unwrap()));
        }
    }
}
