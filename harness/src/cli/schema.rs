//! `fencepost schema`: prints the JSON Schema of a kind of TOML file, for an editor.

use std::process::ExitCode;

use clap::ValueEnum;
use fencepost_secrets::out::raw;
use fencepost_systems::scenario::Scenario;
use fencepost_systems::system::Definition;
use schemars::Schema;
use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;

use super::ci::file::Gate;

/// Print the JSON Schema of a scenario, system or gate file
///
/// With a schema, an editor completes the keys of a TOML file, describes them, and marks those that
/// are wrong. Save it beside the file:
///
/// fencepost schema scenario > scenario.schema.json
///
/// Then start the file with this line: #:schema ./scenario.schema.json
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The kind of file
    kind: FileKind,
}

#[derive(Clone, Copy, ValueEnum)]
pub(super) enum FileKind {
    Scenario,
    System,
    Gate,
}

impl FileKind {
    /// The usual name of the schema's file.
    pub(super) fn schema_file(self) -> &'static str {
        match self {
            FileKind::Scenario => "scenario.schema.json",
            FileKind::System => "system.schema.json",
            FileKind::Gate => "gate.schema.json",
        }
    }

    /// The contents of the schema's file.
    pub(super) fn schema(self) -> String {
        // Editors support draft 7 more widely than its successors.
        let generator = SchemaSettings::draft07()
            .with_transform(RecursiveTransform(remove_unwritable_default))
            .into_generator();
        let (mut schema, page) = match self {
            FileKind::Scenario => (generator.into_root_schema_for::<Scenario>(), "scenario"),
            FileKind::System => (
                generator.into_root_schema_for::<Definition>(),
                "adding-a-system",
            ),
            FileKind::Gate => (generator.into_root_schema_for::<Gate>(), "ci"),
        };

        let description = format!("`fencepost explain {page}` describes this file.");
        schema.insert("description".into(), description.into());
        format!("{:#}\n", schema.as_value())
    }
}

/// An editor inserts a key's default, but TOML has no null. The default of a table may contain one
/// too, and the table's keys have their own defaults.
fn remove_unwritable_default(schema: &mut Schema) {
    if (schema.get("default")).is_some_and(|default| default.is_null() || default.is_object()) {
        schema.remove("default");
    }
}

pub(crate) fn main(args: &Args) -> ExitCode {
    raw(args.kind.schema().trim_end());
    ExitCode::SUCCESS
}
