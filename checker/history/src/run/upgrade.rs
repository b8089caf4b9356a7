//! Brings the `run.json` of an older release up to date as it is read. No other code needs to know
//! the older layout.

use serde_json::{Value, json};

use super::rules::{CaseKind, Excuse};

/// The rules that older releases applied to every case, without saving them.
const OF_EVERY_CASE: [&str; 3] = [
    "requires_baseline",
    "tolerates_open_deadlines",
    "names_clients_by_letter",
];
/// The further rules that they applied to a server case.
const OF_A_SERVER_CASE: [&str; 4] = [
    "requires_lasting_releases",
    "tolerates_renewal_races",
    "tolerates_outdated_versions",
    "blames_service",
];
/// The checks that a late write violates.
const OF_LATE_WRITES: [&str; 2] = ["lost-update", "stale-fence-accepted"];

pub(super) fn upgrade(run: &mut Value) {
    if !run.is_object() {
        return;
    }

    if run.get("rules").is_none() {
        derive_rules(run);
    }
    add_rules_of_case(&mut run["rules"]);
    narrow_late_writes(run);
}

/// Older cases allowed every bad write in `expect`, and the test then failed those that no expiry
/// explained. Their other entries in `expect` still mean what they did.
fn narrow_late_writes(run: &mut Value) {
    let is_allowed = |check: &&str| run["expect"][*check] == "any";
    if run["rules"]["case"].is_null() || !OF_LATE_WRITES.iter().all(is_allowed) {
        return;
    }

    if let Some(expect) = run["expect"].as_object_mut() {
        expect.retain(|check, _| !OF_LATE_WRITES.contains(&check.as_str()));
    }
    run["rules"]["tolerates_late_writes"] = true.into();
}

/// Adds the rules that `case` stood for, if the file has none of them.
fn add_rules_of_case(rules: &mut Value) {
    let Some(kind) = rules["case"].as_str().and_then(CaseKind::of) else {
        return;
    };
    let mut names = OF_EVERY_CASE.iter().chain(&OF_A_SERVER_CASE);
    if names.any(|name| rules.get(name).is_some()) {
        return;
    }

    for name in OF_EVERY_CASE {
        rules[name] = true.into();
    }
    for name in OF_A_SERVER_CASE {
        rules[name] = (kind == CaseKind::Server).into();
    }
}

/// Derives `rules` from the scenario and the command line.
fn derive_rules(run: &mut Value) {
    let scenario = &run["scenario"];
    let story = &scenario["story"];
    let listed = scenario["allow"]["excuses"]
        .as_array()
        .into_iter()
        .flatten();
    // A run under faults listed the excuses of its declared weaknesses in its scenario.
    let is_weakness = |excuse: &&Value| match excuse.as_str().and_then(Excuse::of) {
        Some(Excuse::Crash | Excuse::Failover) => scenario["audited"] == true,
        excuse => excuse == Some(Excuse::HealthCheck),
    };
    let (weaknesses, excuses): (Vec<_>, Vec<_>) = listed.partition(is_weakness);
    let case = case_kind(&run["command"]);
    let has_declared_fence =
        scenario["system"]["promises"]["fence"] == true && run["system"]["fence"] == true;

    run["rules"] = json!({
        "excuses": excuses,
        "weaknesses": weaknesses,
        "required_faults": run["required_faults"],
        "ignores_deadlines": scenario["params"]["deadline_check"] == false,
        "election": (story["election"] == true).then_some(&story["lock"]),
        "case": case,
    });
    if has_declared_fence {
        run["fence_declared"] = true.into();
    }
    // A client case reports an early revocation through the check `usable`.
    if case == Some(CaseKind::Client)
        && let Some(expect) = run.get_mut("expect").and_then(Value::as_object_mut)
    {
        expect.entry("revoked-early").or_insert("any".into());
    }
}

fn case_kind(command: &Value) -> Option<CaseKind> {
    if command[1] != "test" {
        return None;
    }

    let mut options = command.as_array()?.iter().take_while(|word| *word != "--");
    if options.any(|word| word == "--servers") {
        Some(CaseKind::Server)
    } else {
        Some(CaseKind::Client)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::run::Rules;
    use crate::{Expected, RunFile};

    fn read(run: Value) -> RunFile {
        RunFile::parse(&run.to_string()).unwrap()
    }

    #[test]
    fn an_old_case_is_known_by_its_command() {
        let case =
            |line: &str| read(json!({"command": Vec::from_iter(line.split(' ')), "expect": {}}));

        let client = case("fencepost test -- worker --servers");
        assert_eq!(client.rules.case, Some(CaseKind::Client));
        assert_eq!(client.expect["revoked-early"], Expected::Any);
        let server = case("fencepost test --servers");
        assert_eq!(server.rules.case, Some(CaseKind::Server));
        assert!(server.rules.blames_service && !client.rules.blames_service);
        assert_eq!(case("fencepost run test").rules.case, None);
    }

    #[test]
    fn an_old_case_gets_the_rules_of_a_new_one() {
        for kind in CaseKind::ALL {
            let mut wanted = Rules::default();
            wanted.set_case(*kind);

            let old = json!({"rules": {"case": kind}});
            assert_eq!(RunFile::salvage(&old).0.rules, wanted);
            assert_eq!(read(old).rules, wanted);
            assert_eq!(read(json!({"rules": wanted})).rules, wanted);
        }
    }

    #[test]
    fn an_old_case_tolerates_only_late_writes() {
        let expect = json!({"lost-update": "any", "stale-fence-accepted": "any", "herd": "any"});

        let case = read(json!({"rules": {"case": "client"}, "expect": expect}));
        let scenario = read(json!({"rules": {}, "expect": expect}));

        assert!(case.rules.tolerates_late_writes);
        assert_eq!(Vec::from_iter(case.expect.keys()), ["herd"]);
        assert!(!scenario.rules.tolerates_late_writes && scenario.expect.len() == 3);
    }

    #[test]
    fn saved_rules_win_over_the_kind_of_case() {
        let run = read(json!({"rules": {"case": "server", "requires_baseline": true}}));

        assert!(run.rules.requires_baseline && !run.rules.blames_service);
    }

    #[test]
    fn old_excuses_keep_their_source() {
        let rules = |audited: bool| {
            let allow = json!({"excuses": ["crash", "clock"]});
            read(json!({"scenario": {"audited": audited, "allow": allow}})).rules
        };

        assert_eq!(rules(true).weaknesses, [Excuse::Crash]);
        assert_eq!(rules(false).excuses, [Excuse::Crash, Excuse::Clock]);
    }

    #[test]
    fn saved_rules_win_over_the_command() {
        let run = read(json!({"command": ["fencepost", "test"], "rules": {}}));

        assert!(!run.is_test_case());
    }
}
