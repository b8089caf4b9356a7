//! Finds a scenario by name or path, and parses and validates it.

use std::path::Path;
use std::time::Duration;

use fencepost_checker::checks::result_names;
use fencepost_nemesis::Targets;
use fencepost_nemesis::registry::build_fault;
use fencepost_nemesis::schedule::Plan;
use fencepost_workloads::protocol::Promiser;

use super::situation::{Feature, Step};
use super::types::{Scenario, longest, shortest};
use super::{Mode, builtin, builtins, mix, scripts, times};
use crate::quantities;
use crate::refusal::{self, Refusal, nearest};
use crate::system::FileError;

/// An error in a scenario. Each message is one line, with the location and a hint.
#[derive(Debug, thiserror::Error)]
pub enum ScenarioError {
    #[error("unknown scenario `{name}`; {hint}")]
    NotFound { name: String, hint: String },
    #[error("cannot read scenario {path}: {cause}")]
    Unreadable { path: String, cause: std::io::Error },
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    System(#[from] FileError),
    #[error("{path}: {what}")]
    Value { path: String, what: String },
}

/// Reads a built-in scenario by name, or a file if `word` looks like a path.
///
/// # Errors
/// If the name is unknown, the file cannot be read, or the scenario is invalid.
pub fn find(word: &str) -> Result<Scenario, ScenarioError> {
    if !refusal::is_path(word) {
        return match builtin(word) {
            Some(text) => parse(&format!("scenarios/{word}.toml"), text),
            None => Err(ScenarioError::NotFound {
                name: word.into(),
                hint: suggestion(word),
            }),
        };
    }
    let text = refusal::load_settings(word).map_err(|cause| ScenarioError::Unreadable {
        path: word.into(),
        cause,
    })?;
    if toml::from_str::<toml::Table>(&text).is_ok_and(|keys| keys.is_empty()) {
        return Err(ScenarioError::Value {
            path: word.into(),
            what: "the scenario is empty; `fencepost explain healthy` prints one to start from"
                .into(),
        });
    }
    parse(word, &text)
}

fn suggestion(word: &str) -> String {
    let names = || builtins().map(|(name, _)| name);
    // The word may be only the start of a name, such as `kleppman`.
    let by_first_word = || {
        let start = nearest(word, names().filter_map(|name| name.split('-').next()))?;
        let longer = names().filter(|name| name.starts_with(start));
        longer.min_by_key(|name| name.len())
    };
    match nearest(word, names()).or_else(by_first_word) {
        Some(near) => format!("did you mean `{near}`?"),
        None => "see `fencepost list scenarios`, or give a path that ends in .toml".into(),
    }
}

/// Parses a scenario. `path` appears in messages, and gives the default name.
///
/// # Errors
/// The first problem found, with its location.
pub fn parse(path: &str, text: &str) -> Result<Scenario, ScenarioError> {
    let mut s: Scenario = refusal::read(path, text)?;
    s.system.settle(path, text)?;
    if let Some(store) = &mut s.store.system {
        store.settle(path, text)?;
    }
    // Nobody asked for the default rate.
    let written: toml::Table = refusal::read(path, text)?;
    s.load.best_effort |= written
        .get("load")
        .and_then(|load| load.get("rate"))
        .is_none();
    if s.name.is_empty() {
        s.name = Path::new(path)
            .file_stem()
            .map(|n| n.to_string_lossy().into_owned())
            .unwrap_or_default();
    }
    fencepost_secrets::passwords::publish(path);
    fencepost_secrets::passwords::publish(&s.name);
    convert_quantities(&mut s);
    validate(&s).map_err(|what| ScenarioError::Value {
        path: path.into(),
        what,
    })?;
    Ok(s)
}

/// Turns durations and sizes in the parameters of faults into numbers, which `run.json` records.
fn convert_quantities(s: &mut Scenario) {
    let of_plans = s.faults.iter_mut().flat_map(|plan| {
        let mix = plan.mix.iter_mut().map(|choice| &mut choice.params);
        let with = plan.with.iter_mut().map(|piece| &mut piece.params);
        mix.chain(with).chain([&mut plan.params])
    });
    let steps = s.situations.iter_mut().flat_map(|each| &mut each.steps);
    let of_situations = steps.filter_map(|step| match step {
        Step::Inject { params, .. } => Some(params),
        _ => None,
    });

    for params in of_plans.chain(of_situations) {
        quantities::convert(params);
        let tables = params.values_mut().filter_map(|v| v.as_object_mut());
        tables.for_each(quantities::convert);
    }
}

/// Checks the limits that the types do not enforce.
///
/// # Errors
/// A one-line message that names the key.
pub fn validate(s: &Scenario) -> Result<(), String> {
    if s.name.contains(char::is_control) {
        return Err(format!(
            "`name` is {:?}; it must be one line without control characters",
            s.name
        ));
    }
    let promises = s.promises.check(Promiser::Scenario);
    promises.map_err(|misplaced| misplaced.to_string())?;
    times::validate(s)?;
    let ttl = s.ttl();
    let at_most = |what: &str, n: u64, most: u64| {
        if n == 0 || n > most {
            Err(format!("`{what}` is {n}; it must be from 1 to {most}"))
        } else {
            Ok(())
        }
    };
    at_most("workers", s.workers.into(), 256)?;
    at_most("clients", s.clients.into(), 1024)?;
    at_most("permits", s.permits.into(), 1_000_000)?;
    at_most("load.locks", s.load.locks.into(), 100_000)?;
    at_most("load.long_names", s.load.long_names.max(1).into(), 1024)?;
    if s.load.rate != 0.0 && !(0.001..=1e6).contains(&s.load.rate) {
        return Err(format!(
            "`load.rate` is {}; it must be 0, or from 0.001 to 1000000 cycles per second",
            s.load.rate
        ));
    }
    if ttl < Duration::from_millis(20) || ttl > Duration::from_secs(3600) {
        return Err(format!(
            "`lease.ttl` is {}; it must be from 20ms to 1h",
            s.lease.ttl
        ));
    }
    if s.timeout().is_zero() {
        return Err("`timeout` is zero; it must be at least 1ms".into());
    }
    if longest(&s.load.duration, ttl) > Duration::from_secs(24 * 3600) {
        return Err(format!(
            "`load.duration` is {}; it must be at most 24h",
            s.load.duration
        ));
    }
    if s.permits > 1 && s.mode != Mode::Semaphore && s.locks_for(&[Feature::Semaphore]).is_empty() {
        return Err(format!(
            "`permits` is {} but `mode` is not semaphore; set mode = \"semaphore\"",
            s.permits
        ));
    }
    mix::validate(s)?;
    validate_election(s)?;
    scripts::validate(s)?;
    if s.load.held && s.mode != Mode::Exclusive {
        return Err("`load.held` needs an exclusive lock; remove `mode`".into());
    }
    for (at, plan) in s.faults.iter().enumerate() {
        validate_entries(plan).map_err(|what| format!("faults[{at}].{what}"))?;
        plan.check(at).map_err(|e| e.to_string())?;
    }
    for check in s.expect.keys() {
        known_check(check)?;
    }
    if s.allow.freed_factor.is_nan() || s.allow.freed_factor < 1.0 {
        return Err(format!(
            "`allow.freed_factor` is {}; it must be at least 1",
            s.allow.freed_factor
        ));
    }
    Ok(())
}

/// Checks the entries of `mix` and `with`, so that an error can name its entry.
fn validate_entries(plan: &Plan) -> Result<(), String> {
    let check = |fault: &str, target: &Targets, params| {
        build_fault(fault, params).map_err(|e| e.to_string())?;
        if target.0.is_empty() {
            return Err(format!("fault `{fault}` needs a `target`"));
        }
        Ok(())
    };
    for (n, entry) in plan.mix.iter().enumerate() {
        check(&entry.fault, &entry.target, &entry.params).map_err(|e| format!("mix[{n}]: {e}"))?;
    }
    for (n, entry) in plan.with.iter().enumerate() {
        check(&entry.fault, &entry.target, &entry.params).map_err(|e| format!("with[{n}]: {e}"))?;
    }
    Ok(())
}

fn validate_election(s: &Scenario) -> Result<(), String> {
    let needs = |what: &str| Err(format!("`story.election` needs {what}"));
    if !s.story.election {
        Ok(())
    } else if s.story.lock.is_empty() {
        needs("a lock; set `story.lock`")
    } else if s.mode != Mode::Exclusive {
        needs("an exclusive lock; remove `mode`")
    } else if shortest(&s.story.work, s.ttl()) < Duration::from_millis(1) {
        needs("a `story.work` of at least 1ms")
    } else {
        Ok(())
    }
}

/// Rejects an unknown check, because an expectation on it could never fail.
fn known_check(name: &str) -> Result<(), String> {
    if result_names().any(|known| known == name) {
        return Ok(());
    }
    let hint = match nearest(name, result_names()) {
        Some(near) => format!("did you mean `{near}`?"),
        None => format!(
            "the checks are {}",
            result_names().collect::<Vec<_>>().join(", ")
        ),
    };
    Err(format!("`expect.{name}` is not a check; {hint}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_checker::verdict::Expected;

    use super::*;

    fn refused(text: &str) -> String {
        parse("own.toml", text).unwrap_err().to_string()
    }

    #[test]
    fn a_typo_is_refused_at_its_line_with_the_key_that_was_meant() {
        assert_eq!(
            refused("about = \"x\"\nworker = 3\n"),
            "own.toml:2:1: unknown key `worker`; did you mean `workers`?"
        );
        let nested = refused("[load]\nrate = 5\nduratoin = \"3s\"\n");
        assert_eq!(
            nested,
            "own.toml:3:1: unknown key `duratoin`; did you mean `duration`?"
        );
        assert!(refused("workers = \"three\"").starts_with("own.toml:1:11: invalid type"));
        let length = refused("[load]\nwait = \"5 fortnights\"\n");
        assert!(
            length.starts_with("own.toml:2:8: \"5 fortnights\" is not a duration"),
            "{length}"
        );
        assert!(refused("= 3").starts_with("own.toml:1:1: "));
    }

    #[test]
    fn a_file_without_settings_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for text in ["", " \r\n", "\u{feff}# rate = 5\n"] {
            std::fs::write(&file, text).unwrap();
            let error = find(file.path().to_str().unwrap()).unwrap_err();
            assert!(error.to_string().contains("is empty"), "{error}");
        }
    }

    #[test]
    fn an_error_in_a_list_of_faults_names_its_entry() {
        let (plan, fine) = (
            "[[faults]]\nat = '1s'",
            "{ fault = 'kill', target = 'one' }",
        );
        for wrong in ["{ fault = 'failover' }", "{ fault = 'x', target = 'one' }"] {
            let mix = refused(&format!("{plan}\nmix = [{fine}, {wrong}]"));
            assert!(mix.contains("faults[0].mix[1]: "), "{mix}");
            let with = refused(&format!("{plan}\nmix = [{fine}]\nwith = [{wrong}]"));
            assert!(with.contains("faults[0].with[0]: "), "{with}");
        }
    }

    #[test]
    fn values_out_of_range_are_refused() {
        for text in [
            "workers = 0",
            "[lease]\nttl = \"1ms\"",
            "[load]\nrate = -1.0",
            "permits = 3",
            "story = { election = true }",
            "story = { election = true, lock = \"L\", work = \"0s..1s\" }",
            "mode = \"shared\"\nstory = { election = true, lock = \"L\" }",
            "[allow]\nfreed_factor = nan",
        ] {
            assert!(refused(text).starts_with("own.toml: `"), "{text}");
        }
    }

    #[test]
    fn an_expectation_about_no_check_is_refused_with_the_nearest() {
        assert_eq!(
            refused("[expect]\ndouble-holder.servce = \"holds\"\n"),
            "own.toml: `expect.double-holder.servce` is not a check; did you mean `double-holder.service`?"
        );
        let far = refused("[expect]\nsafety = \"holds\"\n");
        assert!(far.contains("the checks are double-holder, "), "{far}");
    }

    #[test]
    fn expectations_may_name_a_class() {
        let s = parse(
            "own.toml",
            "[expect]\ndouble-holder.limit = \"violated\"\n\"double-holder.service\" = \"holds\"\nlost-update = \"any\"\n",
        );
        // TOML allows this, because the quoted key is distinct from the table.
        let s = s.unwrap();
        assert_eq!(s.expect["double-holder.limit"], Expected::Violated);
        assert_eq!(s.expect["double-holder.service"], Expected::Holds);
        assert_eq!(s.expect["lost-update"], Expected::Any);
        assert!(refused("[expect]\nlost-update = \"broken\"\n").contains("expect.lost-update"));
    }

    #[test]
    fn a_missing_name_is_answered_with_the_nearest() {
        let e = find("kleppman-pause").unwrap_err().to_string();
        assert!(e.contains("did you mean `kleppmann-pause`?"), "{e}");
        assert!(suggestion("kleppman").contains("`kleppmann-pause`"));
        assert!(
            find("no/such.toml")
                .unwrap_err()
                .to_string()
                .starts_with("cannot read scenario no/such.toml")
        );
    }

    #[test]
    fn a_resolved_scenario_reads_back_as_itself() {
        for (name, text) in builtins() {
            let s = parse(name, text).unwrap();
            let json = serde_json::to_string(&s).unwrap();
            assert_eq!(
                serde_json::from_str::<Scenario>(&json).unwrap(),
                s,
                "{name}"
            );
        }
    }
}
