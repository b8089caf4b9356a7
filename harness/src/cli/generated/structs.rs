//! The structs whose fields the manual lists, with the names and doc comments of those fields.

use fencepost_checker::verdict;
use fencepost_findings as findings;
use fencepost_history::run;
use fencepost_nemesis::{fault_params, schedule};
use fencepost_systems::{scenario, system};
use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde::de::{self, DeserializeOwned, Visitor};
use serde::{Deserialize, Deserializer, Serialize, forward_to_deserialize_any};
use serde_json::Value;

use crate::cli::ci::file::{Gate, Runs};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    /// A file that the user writes.
    Toml,
    /// A file that Fencepost writes.
    Json,
}

pub(super) struct Field {
    pub name: String,
    /// The doc comment, on one line. It is empty if the field has none.
    pub meaning: String,
}

/// The fields of the struct that a page calls by this name.
pub(super) fn fields(name: &str, format: Format) -> Vec<Field> {
    let fields_of = match name {
        "gate::Gate" => of::<Gate>,
        "gate::Runs" => of::<Runs>,

        "scenario::Scenario" => of::<scenario::Scenario>,
        "scenario::Allow" => of::<scenario::Allow>,
        "scenario::Kind" => of::<scenario::Kind>,
        "scenario::Lease" => of::<scenario::Lease>,
        "scenario::Load" => of::<scenario::Load>,
        "scenario::Store" => of::<scenario::Store>,
        "scenario::StoryTable" => of::<scenario::StoryTable>,
        "plan::Plan" => of::<schedule::Plan>,
        "plan::On" => of::<schedule::On>,

        "system::Definition" => of::<system::Definition>,
        "system::Hooks" => of::<system::Hooks>,
        "system::Node" => of::<system::Node>,
        "promises::Promises" => of::<system::Promises>,

        "clock::Clock" => of::<fault_params::Clock>,
        "connection_close::Params" => of::<fault_params::ConnectionClose>,
        "kill::Kill" => of::<fault_params::Kill>,
        "packets::Packets" => of::<fault_params::Packets>,
        "partition::Partition" => of::<fault_params::Partition>,
        "shape::Shape" => of::<fault_params::Shape>,

        "run::RunFile" => of::<run::RunFile>,
        "run::MachineFacts" => of::<run::MachineFacts>,
        "run::Served" => of::<run::Served>,
        "rules::Rules" => of::<run::Rules>,

        "details::Details" => of::<verdict::Details>,
        "details::Culprit" => of::<verdict::Culprit>,
        "details::Excused" => of::<verdict::Excused>,
        "details::FaultRecord" => of::<verdict::FaultRecord>,
        "details::GrantRecord" => of::<verdict::GrantRecord>,
        "details::Moment" => of::<verdict::Moment>,
        "details::Untested" => of::<verdict::Untested>,

        "results::Results" => of::<findings::Results>,
        "results::CaseResult" => of::<findings::CaseResult>,
        "results::RunSummary" => of::<findings::RunSummary>,
        "results::ServerSummary" => of::<findings::ServerSummary>,
        "failure::Failure" => of::<findings::Failure>,
        "failure::ServerCause" => of::<findings::ServerCause>,
        "incident::Incident" => of::<findings::incident::Incident>,
        "incident::Suspect" => of::<findings::incident::Suspect>,
        "source::Hang" => of::<findings::Hang>,
        "app::AppFailure" => of::<findings::app::AppFailure>,
        "app::AppRequest" => of::<findings::app::AppRequest>,
        "app::AppSummary" => of::<findings::app::AppSummary>,
        "known::Entry" => of::<findings::known::Entry>,

        "evidence::Evidence" => of::<findings::Evidence>,
        "evidence::Link" => of::<findings::Link>,
        "evidence::Step" => of::<findings::Step>,
        "noise::Noise" => of::<findings::Noise>,
        "crash_points::CrashPoint" => of::<findings::CrashPoint>,
        "crash_points::Reached" => of::<findings::Reached>,
        "trace::TraceLine" => of::<fencepost_reports::suite::TraceLine>,

        _ => panic!(
            "a page asks for the table of `{name}`; add that struct to {}",
            file!()
        ),
    };
    fields_of(format)
}

fn of<T: JsonSchema + DeserializeOwned>(format: Format) -> Vec<Field> {
    let settings = match format {
        Format::Toml => SchemaSettings::default().for_deserialize(),
        Format::Json => SchemaSettings::default().for_serialize(),
    };
    let schema = T::json_schema(&mut settings.into_generator());

    let mut declared = FieldNames::default();
    // The result is always an error, because `FieldNames` has no values.
    let _ = T::deserialize(&mut declared);
    in_order(schema.as_value(), declared.0, format)
}

/// The properties of a schema. A schema sorts them by name, but a reader expects related fields
/// side by side, as they are `declared`.
fn in_order(schema: &Value, declared: &[&str], format: Format) -> Vec<Field> {
    let required = schema["required"].as_array().into_iter().flatten();
    let required = Vec::from_iter(required.filter_map(Value::as_str));

    let mut fields = Vec::new();
    for (name, property) in schema["properties"].as_object().unwrap() {
        let is_always_written = format == Format::Json && required.contains(&name.as_str());
        let none = if is_always_written { "null" } else { "absent" };
        let comment = property["description"].as_str().unwrap_or_default();
        fields.push(Field {
            name: name.clone(),
            meaning: comment.replace('\n', " ").replace("`None`", none),
        });
    }

    // serde declares no fields for a struct with a flattened one. Its required fields come first.
    let order = [declared, &required[..]].concat();
    fields.sort_by_key(|field| {
        let position = order.iter().position(|name| *name == field.name);
        position.unwrap_or(order.len())
    });
    fields
}

/// A deserializer that records which fields a struct asks for.
#[derive(Default)]
struct FieldNames(&'static [&'static str]);

impl<'de> Deserializer<'de> for &mut FieldNames {
    type Error = de::value::Error;

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        self.0 = fields;
        self.deserialize_any(visitor)
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Self::Error> {
        Err(de::Error::custom("only the names of fields are recorded"))
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit
        unit_struct newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

#[test]
fn fields_are_described_in_terms_of_json() {
    #[derive(Serialize, Deserialize, JsonSchema)]
    struct Example {
        /// `None` at
        /// first.
        #[serde(rename = "for", skip_serializing_if = "Option::is_none")]
        hold: Option<u8>,
        /// `None` at last.
        end: Option<u8>,
        bare: u8,
    }

    let fields = of::<Example>(Format::Json);
    let fields = Vec::from_iter(fields.iter().map(|field| (&*field.name, &*field.meaning)));
    assert_eq!(
        fields,
        [
            ("for", "absent at first."),
            ("end", "null at last."),
            ("bare", "")
        ]
    );
}
