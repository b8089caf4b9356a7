//! Generates the manual's tables from the code. A page asks for a table with one of these lines:
//!
//! - `<!-- keys: gate::Gate, gate::Runs as runs -->` lists TOML keys, with the doc comments of the
//!   structs that parse them. Each item names a file of [`SOURCES`] and a struct in it, and may
//!   name the table that the struct stands for.
//! - `<!-- fields: results::Results -->` lists JSON fields in the same way. A field may lack a doc
//!   comment if its name or the page explains it.
//! - `<!-- cases: written -->` lists the `operations`, `disturbances` or `written` cases of
//!   `fencepost test`.

use std::fmt::Write as _;

use fencepost_suite::Selection;

macro_rules! sources {
    ($($name:literal => $path:literal,)*) => {
        /// The source files. Those of other crates are reached through symbolic links, so that the
        /// packaged crate contains them.
        const SOURCES: &[(&str, &str)] = &[
            ("gate", include_str!("ci/file.rs")),
            $(($name, include_str!(concat!("../../embedded/keys/", $path))),)*
        ];
    };
}

sources! {
    "plan" => "plan.txt",
    "promises" => "promises.txt",
    "scenario" => "scenario.txt",
    "system" => "system.txt",
    "crash_points" => "crash_points.txt",
    "details" => "details.txt",
    "evidence" => "evidence.txt",
    "failure" => "failure.txt",
    "incident" => "incident.txt",
    "known" => "known.txt",
    "noise" => "noise.txt",
    "results" => "results.txt",
    "rules" => "rules.txt",
    "run" => "run.txt",
    "source" => "source.txt",
    "trace" => "trace.txt",
    "clock" => "faults/clock.rs",
    "connection_close" => "faults/connection_close.rs",
    "kill" => "faults/kill.rs",
    "packets" => "faults/packets.rs",
    "partition" => "faults/partition.rs",
    "shape" => "faults/shape.rs",
}

struct Key {
    name: String,
    /// The doc comment. It is empty for a table whose own keys are listed instead.
    meaning: String,
}

/// Replaces each line that asks for a table with that table.
pub(super) fn expand(markdown: &str) -> String {
    let mut out = String::new();
    for line in markdown.lines() {
        out += &table(line).unwrap_or_else(|| format!("{line}\n"));
    }
    out
}

/// The table that this line asks for. A test checks that every such line of the manual resolves.
fn table(line: &str) -> Option<String> {
    match request(line)? {
        ("keys", items) => Some(table_of_keys("key", &keys_in(items)?)),
        ("fields", items) => Some(table_of_fields(&keys_in(items)?)),
        ("cases", kind) => table_of_cases(kind),
        _ => None,
    }
}

/// The kind of table that a line asks for, and its items.
fn request(line: &str) -> Option<(&str, &str)> {
    let comment = line.strip_prefix("<!-- ")?.strip_suffix(" -->")?;
    comment.split_once(": ")
}

fn table_of_keys(heading: &str, keys: &[Key]) -> String {
    let mut out = format!("| {heading} | meaning |\n|---|---|\n");
    for key in keys.iter().filter(|key| !key.meaning.is_empty()) {
        let _ = writeln!(out, "| `{}` | {} |", key.name, key.meaning);
    }
    out
}

fn table_of_fields(fields: &[Key]) -> String {
    let mut out = table_of_keys("field", fields);
    let plain = fields.iter().filter(|field| field.meaning.is_empty());
    let plain = Vec::from_iter(plain.map(|field| field.name.as_str()));
    if !plain.is_empty() {
        let _ = writeln!(out, "\nOther fields: `{}`.", plain.join("`, `"));
    }
    out
}

fn table_of_cases(kind: &str) -> Option<String> {
    let catalog = Selection::catalog();
    let (heading, entries) = match kind {
        "operations" => ("operation", catalog.operations),
        "disturbances" => ("disturbance", catalog.disturbances),
        "written" => ("case", catalog.written),
        _ => return None,
    };

    let mut out = format!("| {heading} | what happens | needs |\n|---|---|---|\n");
    for entry in entries {
        let needs = entry.needs.join(", ");
        let _ = writeln!(
            out,
            "| `{}` | {} | {needs} |",
            entry.name, entry.description
        );
    }
    Some(out)
}

/// The meaning of each key with this name, with the page that lists it.
pub(super) fn describe(name: &str, pages: &[(&str, &str)]) -> Option<String> {
    let mut found = Vec::new();
    for (page, markdown) in pages {
        let keys = markdown.lines().filter_map(requested_keys).flatten();
        for key in keys.filter(|key| key.name == name && !key.meaning.is_empty()) {
            let meaning = key.meaning;
            found.push(format!(
                "{name} (see `fencepost explain {page}`): {meaning}"
            ));
        }
    }
    (!found.is_empty()).then(|| found.join("\n\n"))
}

/// The TOML keys that this line asks for.
fn requested_keys(line: &str) -> Option<Vec<Key>> {
    let (_, items) = request(line).filter(|(kind, _)| *kind == "keys")?;
    keys_in(items)
}

fn keys_in(items: &str) -> Option<Vec<Key>> {
    let mut keys = Vec::new();
    for item in items.split(", ") {
        let (path, prefix) = match item.split_once(" as ") {
            Some((path, table)) => (path, format!("{table}.")),
            None => (item, String::new()),
        };
        let (file, name) = path.split_once("::")?;
        let (_, source) = SOURCES.iter().find(|(known, _)| *known == file)?;
        let (_, rest) = source.split_once(&format!("struct {name} {{\n"))?;
        let (body, _) = rest.split_once("\n}")?;
        keys.extend(fields(body, &prefix));
    }
    Some(keys)
}

/// The fields that serde reads, from the body of a struct as rustfmt lays it out.
fn fields(body: &str, prefix: &str) -> Vec<Key> {
    let mut keys = Vec::new();
    let mut comment = Vec::new();
    let mut attributes = String::new();
    for line in body.lines().map(str::trim) {
        if let Some(text) = line.strip_prefix("///") {
            comment.push(text.trim());
            continue;
        }
        let Some(field) = field_name(line) else {
            attributes += line;
            continue;
        };

        // The page lists the fields of a flattened struct by asking for that struct too.
        if !attributes.contains("serde(skip)") && !attributes.contains("serde(flatten)") {
            let renamed = attributes.split_once("rename = \"");
            let renamed = renamed.and_then(|(_, rest)| rest.split('"').next());
            keys.push(Key {
                name: format!("{prefix}{}", renamed.unwrap_or(field)),
                meaning: without_rust(&comment.join(" "), &attributes),
            });
        }
        comment.clear();
        attributes.clear();
    }
    keys
}

/// Words a doc comment for a reader of the file, in which `None` is null or an absent field.
fn without_rust(comment: &str, attributes: &str) -> String {
    let is_omitted = attributes.contains("skip_serializing_if");
    comment.replace("`None`", if is_omitted { "absent" } else { "null" })
}

fn field_name(line: &str) -> Option<&str> {
    let (declaration, _) = line.split_once(": ")?;
    declaration.rsplit(' ').next()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_systems::scenario::Scenario;
    use serde_json::{Value, json};

    use super::super::manual::PAGES;
    use super::*;

    fn keys_of(page: &str) -> Vec<Key> {
        let lines = page.lines().filter(|line| line.starts_with("<!-- keys"));
        let resolve = |line| requested_keys(line).unwrap_or_else(|| panic!("unknown: {line}"));
        lines.flat_map(resolve).collect()
    }

    #[test]
    fn fields_are_named_as_serde_reads_them() {
        let body = "/// Two: or\n/// more.\n#[serde(rename = \"for\")]\npub(crate) hold: a::B,\n\
                    #[serde(skip)]\nhidden: u8,\nplain: u8,";
        let keys = fields(body, "t.");
        let keys = Vec::from_iter(keys.iter().map(|k| (&*k.name, &*k.meaning)));
        assert_eq!(keys, [("t.for", "Two: or more."), ("t.plain", "")]);
    }

    #[test]
    fn a_table_of_fields_names_every_field_in_terms_of_json() {
        let body = "/// `None` at first.\n#[serde(skip_serializing_if = \"f\")]\na: u8,\n\
                    /// `None` at last.\nb: u8,\nc: u8,\nd: u8,";
        assert_eq!(
            table_of_fields(&fields(body, "")),
            "| field | meaning |\n|---|---|\n| `a` | absent at first. |\n| `b` | null at last. |\n\n\
             Other fields: `c`, `d`.\n"
        );
    }

    #[test]
    fn every_requested_table_is_generated() {
        let lines = PAGES.iter().flat_map(|(_, page)| page.lines());
        for line in
            lines.filter(|line| matches!(request(line), Some(("keys" | "fields" | "cases", _))))
        {
            let table = table(line).unwrap_or_else(|| panic!("unknown: {line}"));
            assert!(table.contains("\n| `"), "{line} is empty");
        }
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
        let (_, page) = PAGES.iter().find(|(name, _)| *name == "scenario").unwrap();
        let has_own_default = |key: &Key| {
            let elsewhere = ["faults.", "load.mix.", "placement"];
            !key.meaning.is_empty() && !elsewhere.iter().any(|p| key.name.starts_with(p))
        };

        for key in keys_of(page).into_iter().filter(has_own_default) {
            let (_, default) = key.meaning.split_once("Default: `").expect(&key.name);
            let mut file: Value = serde_json::from_str(default.trim_end_matches("`.")).unwrap();
            for table in key.name.rsplit('.') {
                file = json!({ table: file });
            }
            let scenario: Scenario = serde_json::from_value(file).expect(&key.name);
            assert!(scenario == Scenario::default(), "{}", key.name);
        }
    }
}
