//! Writes the manual's tables from the code. A page asks for a table with one of these lines, and
//! the table stands between that line and [`END`]:
//!
//! - `<!-- keys: gate::Gate, gate::Runs as runs -->` lists TOML keys, with the doc comments of the
//!   structs that parse them. Each item names a struct of `structs.rs`, and may name the table that
//!   the struct stands for.
//! - `<!-- fields: results::Results -->` lists JSON fields in the same way. A field may lack a doc
//!   comment if its name or the page explains it.
//! - `<!-- cases: written -->` lists the `operations`, `disturbances` or `written` cases of
//!   `fencepost test`.

use fencepost_suite::Selection;
use fencepost_systems::scenario::Scenario;
use serde_json::{Value, json};

use super::structs::{self, Field, Format};
use crate::cli::manual::{self, PAGES};

const END: &str = "<!-- end of the generated table -->";

/// A line that asks for a table, with the text after its colon.
enum Request<'a> {
    Keys(&'a str),
    Fields(&'a str),
    Cases(&'a str),
}

impl Request<'_> {
    fn parse(line: &str) -> Option<Request<'_>> {
        let comment = line.strip_prefix("<!-- ")?.strip_suffix(" -->")?;
        match comment.split_once(": ")? {
            ("keys", items) => Some(Request::Keys(items)),
            ("fields", items) => Some(Request::Fields(items)),
            ("cases", kind) => Some(Request::Cases(kind)),
            _ => None,
        }
    }

    fn table(&self) -> String {
        match self {
            Request::Keys(items) => table_of_meanings("key", &fields_in(items, Format::Toml)),
            Request::Fields(items) => table_of_fields(&fields_in(items, Format::Json)),
            Request::Cases(kind) => table_of_cases(kind),
        }
    }
}

/// The page with the current table after each line that asks for one.
pub(super) fn update(page: &str) -> String {
    let mut out = String::new();
    let mut lines = page.split_inclusive('\n');
    while let Some(line) = lines.next() {
        out += line;
        let Some(request) = Request::parse(line.trim_end()) else {
            continue;
        };

        // A new request has no table yet, so the next comment is not its end.
        let mut after_table = lines.clone();
        let next_comment = after_table.find(|line| line.starts_with("<!--"));
        if next_comment.is_some_and(|comment| comment.trim_end() == END) {
            lines = after_table;
        }
        out += &format!("\n{}\n{END}\n", request.table());
    }
    out
}

fn fields_in(items: &str, format: Format) -> Vec<Field> {
    let mut fields: Vec<Field> = Vec::new();
    for item in items.split(", ") {
        let (name, prefix) = match item.split_once(" as ") {
            Some((name, table)) => (name, format!("{table}.")),
            None => (item, String::new()),
        };
        for mut field in structs::fields(name, format) {
            field.name.insert_str(0, &prefix);
            // If a page names a flattened struct too, its fields stand together in that place.
            fields.retain(|earlier| earlier.name != field.name);
            fields.push(field);
        }
    }
    fields
}

fn row(name: &str, cells: &[&str]) -> String {
    let cells = Vec::from_iter(cells.iter().map(|cell| cell.replace('|', "\\|")));
    format!("| `{name}` | {} |\n", cells.join(" | "))
}

fn table_of_meanings(heading: &str, fields: &[Field]) -> String {
    let mut out = format!("| {heading} | meaning |\n|---|---|\n");
    for field in fields.iter().filter(|field| !field.meaning.is_empty()) {
        out += &row(&field.name, &[&field.meaning]);
    }
    out
}

fn table_of_fields(fields: &[Field]) -> String {
    let mut out = table_of_meanings("field", fields);
    let plain = fields.iter().filter(|field| field.meaning.is_empty());
    let plain = Vec::from_iter(plain.map(|field| field.name.as_str()));
    if !plain.is_empty() {
        out += &format!("\nOther fields: `{}`.\n", plain.join("`, `"));
    }
    out
}

fn table_of_cases(kind: &str) -> String {
    let catalog = Selection::catalog();
    let (heading, entries) = match kind {
        "operations" => ("operation", catalog.operations),
        "disturbances" => ("disturbance", catalog.disturbances),
        "written" => ("case", catalog.written),
        _ => panic!("a page asks for `{kind}`, which is not a kind of case"),
    };

    let mut out = format!("| {heading} | what happens | needs |\n|---|---|---|\n");
    for entry in entries {
        out += &row(entry.name, &[&entry.description, &entry.needs.join(", ")]);
    }
    out
}

fn keys_of(page: &str) -> Vec<Field> {
    let mut keys = Vec::new();
    for line in page.lines() {
        if let Some(Request::Keys(items)) = Request::parse(line) {
            keys.extend(fields_in(items, Format::Toml));
        }
    }
    keys
}

#[test]
fn an_update_replaces_only_the_tables() {
    let request = "<!-- keys: scenario::Lease as lease -->\n";
    let updated = update(&format!("a\n{request}b\n{request}| old |\n{END}\nc"));

    let table = format!(
        "{request}\n{}\n{END}\n",
        Request::Keys("scenario::Lease as lease").table()
    );
    assert!(table.contains("\n| `lease.ttl` | The requested lease;"));
    assert_eq!(updated, format!("a\n{table}b\n{table}c"));
    assert_eq!(update(&updated), updated);
}

#[test]
fn every_key_has_a_doc_comment() {
    for (_, page) in PAGES {
        let keys = keys_of(page);
        for key in keys.iter().filter(|key| key.meaning.is_empty()) {
            let prefix = format!("{}.", key.name);
            let is_table = keys.iter().any(|inner| inner.name.starts_with(&prefix));
            assert!(is_table, "`{}` needs a doc comment", key.name);
        }
    }
}

#[test]
fn documented_scenario_defaults_are_real() {
    let has_own_default = |key: &Field| {
        let elsewhere = ["faults.", "load.mix.", "placement"];
        !key.meaning.is_empty() && !elsewhere.iter().any(|p| key.name.starts_with(p))
    };

    let keys = keys_of(manual::page("scenario").unwrap());
    for key in keys.into_iter().filter(has_own_default) {
        let (_, default) = key.meaning.split_once("Default: `").expect(&key.name);
        let mut file: Value = serde_json::from_str(default.trim_end_matches("`.")).unwrap();
        for table in key.name.rsplit('.') {
            file = json!({ table: file });
        }
        let scenario: Scenario = serde_json::from_value(file).expect(&key.name);
        assert!(scenario == Scenario::default(), "{}", key.name);
    }
}
