//! A scenario as a file that people read.

use toml::{Table, Value};

use crate::scenario::Scenario;

/// The file of a scenario: what is not as by default.
pub(crate) fn to_toml(s: &Scenario) -> String {
    let table =
        |s: &Scenario| Table::try_from(s).expect("invariant: a scenario was read from TOML");
    let mut own = table(s);
    trim(&mut own, &table(&Scenario::default()));
    toml::to_string(&own).expect("invariant: a table is TOML")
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
    use super::*;
    use crate::scenario::{builtins, parse};

    #[test]
    fn every_scenario_reads_back_as_itself() {
        for (name, text) in builtins() {
            let s = parse(name, text).unwrap();
            let written = to_toml(&s);
            assert_eq!(parse(name, &written).unwrap(), s, "{written}");
            assert!(
                !written.contains("start_timeout"),
                "defaults are left out: {written}"
            );
        }
    }
}
