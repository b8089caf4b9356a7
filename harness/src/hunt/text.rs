//! Writes a scenario as a readable TOML file.

use fencepost_systems::scenario::Scenario;
use fencepost_systems::system::{Definition, Which};
use toml::{Table, Value};

/// The text of a scenario file, without the settings that have their default. The file can be
/// saved in any folder.
///
/// # Errors
/// If a parameter has a value that TOML cannot express, such as null.
pub(crate) fn to_toml(s: &Scenario) -> Result<String, String> {
    let unwritable = |e: toml::ser::Error| {
        format!(
            "cannot write scenario {:?} as TOML: {e}; check the values of --param",
            s.name
        )
    };
    let named = Scenario {
        system: s.system.name().into(),
        ..s.clone()
    };
    let mut own = Table::try_from(named).map_err(unwritable)?;
    let default = Table::try_from(Scenario::default()).map_err(unwritable)?;
    trim(&mut own, &default);
    if let Which::Described(system) = &s.system {
        let system = Value::try_from(system_key(system)).map_err(unwritable)?;
        own.insert("system".into(), system);
    }
    let text = toml::to_string(&own).map_err(unwritable)?;
    Ok(fencepost_secrets::passwords::refer(&text))
}

/// The path of the system's file, whose contents must not be copied into a results folder. A system
/// without a file is written as a table.
fn system_key(system: &Definition) -> serde_json::Value {
    let origin = system
        .origin
        .as_ref()
        .filter(|origin| origin.sha256.is_some());
    if let Some(Ok(path)) = origin.map(|origin| std::path::absolute(&origin.path)) {
        return path.display().to_string().into();
    }
    let mut table = system.said();
    drop_nulls(&mut table);
    if !system.here.as_os_str().is_empty() {
        table["here"] = system.here.display().to_string().into();
    }
    table
}

/// Removes the null fields from a system's table. TOML has no null, and omission means the same.
fn drop_nulls(value: &mut serde_json::Value) {
    if let Some(fields) = value.as_object_mut() {
        fields.retain(|_, field| !field.is_null());
        fields.values_mut().for_each(drop_nulls);
    }
}

fn trim(own: &mut Table, default: &Table) {
    for (key, default) in default {
        if let (Some(Value::Table(own)), Value::Table(default)) = (own.get_mut(key), default) {
            trim(own, default);
        }
        if own
            .get(key)
            .is_some_and(|own| own == default || own.as_table().is_some_and(Table::is_empty))
        {
            own.remove(key);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_systems::scenario::{builtins, parse};

    use super::*;

    #[test]
    fn every_scenario_reads_back_as_itself() {
        for (name, text) in builtins() {
            let s = parse(name, text).unwrap();
            let written = to_toml(&s).unwrap();
            assert_eq!(parse(name, &written).unwrap(), s, "{written}");
            assert!(
                !written.contains("start_timeout"),
                "defaults are left out: {written}"
            );
        }
    }

    #[test]
    fn a_scenario_with_a_system_file_can_be_saved_in_another_folder() {
        let dir = tempfile::tempdir().unwrap();
        let system =
            "like = 'redis'\nworker = 'python3 {here}/lock.py'\n[hooks]\nclock = ['date']\n";
        std::fs::write(dir.path().join("own.toml"), system).unwrap();
        let path = dir.path().join("s.toml").display().to_string();
        let s = parse(&path, "system = 'own.toml'").unwrap();
        let again = parse("elsewhere/s.toml", &to_toml(&s).unwrap()).unwrap();
        assert_eq!(again.system, s.system);
    }

    #[test]
    fn a_system_table_is_referred_to_and_not_copied() {
        let dir = tempfile::tempdir().unwrap();
        let text = "[system]\nlike = 'redis'\nargs = ['sesame']\n";
        let path = dir.path().join("s.toml").display().to_string();
        std::fs::write(&path, text).unwrap();
        let s = parse(&path, text).unwrap();
        let written = to_toml(&s).unwrap();
        assert!(!written.contains("sesame"), "{written}");
        assert_eq!(parse("elsewhere/s.toml", &written).unwrap(), s);
    }

    #[test]
    fn a_value_that_toml_lacks_is_an_error() {
        let mut s = Scenario::default();
        s.params.insert("aof".into(), serde_json::Value::Null);
        assert!(to_toml(&s).unwrap_err().contains("--param"));
    }
}
