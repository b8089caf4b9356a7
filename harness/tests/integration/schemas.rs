//! Tests that the schemas of `fencepost schema` accept the files that Fencepost accepts.

use std::fs;
use std::path::Path;

use fencepost_systems::scenario::Scenario;
use fencepost_systems::system::Definition;
use serde_json::Value;

use crate::common::*;

/// A JSON Schema. It validates only the keywords that the three schemas use, and panics at others.
struct Schema(Value);

impl Schema {
    fn of(kind: &str) -> Schema {
        let out = fencepost(
            tempfile::tempdir().unwrap().path(),
            &format!("schema {kind}"),
        );
        assert_eq!(code(&out), 0, "{}", told(&out));
        Schema(serde_json::from_slice(&out.stdout).unwrap())
    }

    fn accepts(&self, file: &str) -> bool {
        self.allows(&self.0, &toml::from_str(file).unwrap())
    }

    fn allows(&self, schema: &Value, value: &Value) -> bool {
        match schema.as_object() {
            Some(keywords) => keywords.keys().all(|key| self.meets(schema, key, value)),
            None => schema.as_bool().unwrap(),
        }
    }

    fn meets(&self, schema: &Value, keyword: &str, value: &Value) -> bool {
        let argument = &schema[keyword];
        let mut arguments = argument.as_array().into_iter().flatten();
        let mut fields = value.as_object().into_iter().flatten();

        match keyword {
            "$schema" | "definitions" | "title" | "description" | "default" | "format"
            | "writeOnly" => true,
            "$ref" => {
                let pointer = argument.as_str().unwrap().trim_start_matches('#');
                self.allows(self.0.pointer(pointer).unwrap(), value)
            }
            "allOf" => arguments.all(|part| self.allows(part, value)),
            "anyOf" => arguments.any(|part| self.allows(part, value)),
            "oneOf" => arguments.filter(|part| self.allows(part, value)).count() == 1,
            "type" if argument.is_array() => arguments.any(|name| has_type(value, name)),
            "type" => has_type(value, argument),
            "const" => value == argument,
            "enum" => arguments.any(|allowed| allowed == value),
            "minimum" => !value.is_number() || value.as_f64() >= argument.as_f64(),
            "maximum" => !value.is_number() || value.as_f64() <= argument.as_f64(),
            "items" => {
                let mut items = value.as_array().into_iter().flatten();
                items.all(|item| self.allows(argument, item))
            }
            "required" => {
                !value.is_object()
                    || arguments.all(|key| value.get(key.as_str().unwrap()).is_some())
            }
            "properties" => fields.all(|(key, field)| {
                argument
                    .get(key)
                    .is_none_or(|part| self.allows(part, field))
            }),
            "additionalProperties" => fields.all(|(key, field)| {
                schema["properties"].get(key).is_some() || self.allows(argument, field)
            }),
            _ => panic!("this test does not know the keyword `{keyword}`"),
        }
    }
}

fn has_type(value: &Value, name: &Value) -> bool {
    match value {
        Value::Null => name == "null",
        Value::Bool(_) => name == "boolean",
        Value::Number(number) => name == "number" || (name == "integer" && !number.is_f64()),
        Value::String(_) => name == "string",
        Value::Array(_) => name == "array",
        Value::Object(_) => name == "object",
    }
}

#[test]
fn the_files_of_the_repository_are_accepted() {
    let [scenario, system, gate] = ["scenario", "system", "gate"].map(Schema::of);
    let (mut scenarios, mut systems, mut gates) = (0, 0, 0);

    let folders = [
        "scenarios",
        "examples",
        "workloads/gallery",
        "workloads/track_record",
    ];
    for entry in folders
        .map(repo)
        .into_iter()
        .flat_map(walkdir::WalkDir::new)
    {
        let path = entry.unwrap().into_path();
        if path.extension().is_none_or(|extension| extension != "toml") {
            continue;
        }

        let text = fs::read_to_string(&path).unwrap();
        if toml::from_str::<Scenario>(&text).is_ok() {
            assert!(scenario.accepts(&text), "{}", path.display());
            scenarios += 1;
        }
        if toml::from_str::<Definition>(&text).is_ok() {
            assert!(system.accepts(&text), "{}", path.display());
            systems += 1;
        }
        if text.lines().any(|line| line == "[[runs]]") {
            assert!(gate.accepts(&text), "{}", path.display());
            gates += 1;
        }
    }
    assert!(scenarios > 50 && systems > 10 && gates > 0);
}

#[test]
fn the_command_prints_the_published_schemas() {
    for kind in ["scenario", "system", "gate"] {
        let published = fs::read(repo(&format!("docs/schemas/{kind}.schema.json"))).unwrap();
        let published: Value = serde_json::from_slice(&published).unwrap();
        assert!(Schema::of(kind).0 == published, "{kind}");
    }
}

#[test]
fn mistakes_are_refused() {
    for (kind, file) in [
        ("scenario", "[load]\nrat = 5"),
        ("scenario", "mode = 'sharde'"),
        ("scenario", "[lease]\nttl = 2"),
        ("scenario", "[expect]\ndouble-holder.limit = 'broken'"),
        ("system", "[hooks]\nleader = 'one word'"),
        ("system", "nodes = 'three'"),
        ("gate", "budget = '1m'"),
    ] {
        assert!(!Schema::of(kind).accepts(file), "{file}");
    }
}

/// Asserts that the file's first line names a schema beside it, which accepts the file.
fn assert_has_schema(path: &Path) {
    let text = fs::read_to_string(path).unwrap();
    let name = text.lines().next().unwrap().strip_prefix("#:schema ./");
    let schema = fs::read(path.with_file_name(name.unwrap())).unwrap();
    assert!(
        Schema(serde_json::from_slice(&schema).unwrap()).accepts(&text),
        "{text}"
    );
}

#[test]
fn init_points_editors_to_the_schemas() {
    let both = ["gate.toml", "service.toml"];
    for (options, written) in [
        ("--system redis --store postgres", &both[..1]),
        ("--system redlock --store redis", &both[..1]),
        ("--app --system redis --daemon --env A=1 -- job", &both[..1]),
        ("--compose-file compose.yaml --lang go", &both[..]),
        (
            "--compose-file compose.yaml --lang go --system etcd",
            &both[..],
        ),
    ] {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("compose.yaml"), "").unwrap();

        let out = fencepost(dir.path(), &format!("init {options}"));

        assert_eq!(code(&out), 0, "{options}: {}", told(&out));
        for name in written {
            assert_has_schema(&dir.path().join(name));
        }
    }
}
