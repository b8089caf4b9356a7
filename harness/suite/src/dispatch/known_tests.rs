#![allow(clippy::unwrap_used)]
use fencepost_checker::exit;
use fencepost_findings::known::*;
use fencepost_findings::*;
use fencepost_history::run::Facts;
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use super::known_file;

const FILE: &str =
    "[[finding]]\nsymptom = 'two-holders'\nsystem = 'redis'\ncases = ['release/N/outage']";

fn exit_code(system: &str, id: &str, check: Option<&str>, is_strict: bool) -> u8 {
    let mut case = CaseResult::new(id, String::new(), "release");
    case.failure = check.map(|check| Failure::new(check, "release", String::new(), 0));
    case.status = check.map_or(CaseStatus::Passed, |_| CaseStatus::Failed);
    let mut results = Results::new(Vec::new(), Facts::leased(system));
    results.cases.push(case);
    let known = KnownFindings {
        is_strict,
        ..known_file::parse("k.toml", FILE).unwrap()
    };
    known.apply(&mut results);
    results.exit_code()
}

#[test]
fn an_entry_covers_its_symptom_in_its_cases_at_any_request() {
    let (twice, leak) = (Some("double-holder.service"), Some("freed-in-time.leak"));
    assert_eq!(
        exit_code("redis", "release/7/outage", twice, true),
        exit::OK
    );
    assert_eq!(
        exit_code("redis", "renew/1/outage", twice, false),
        exit::VIOLATED
    );
    assert_eq!(
        exit_code("redis", "release/1/outage", leak, false),
        exit::VIOLATED
    );
    assert_eq!(
        exit_code("etcd", "release/1/outage", twice, false),
        exit::VIOLATED
    );
}

#[test]
fn a_new_finding_that_resembles_a_known_one_says_how_to_accept_it() {
    let text = |method: &str, check: &str| {
        let command = ["test", "--known", "k.toml", "--", "worker"].map(String::from);
        let mut results = Results::new(command.into(), Facts::leased("redis"));
        let known = ("release/1/outage", "release", "double-holder.service");
        for (id, method, check) in [known, ("two-callers", method, check)] {
            let mut case = CaseResult::new(id, String::new(), method);
            case.failure = Some(Failure::new(check, method, String::new(), 0));
            case.status = CaseStatus::Failed;
            results.cases.push(case);
        }
        let known = known_file::parse("k.toml", FILE).unwrap();
        known.apply(&mut results);
        fencepost_reports::suite::text("my out".as_ref(), &results)
    };
    let accept = "fencepost accept 'my out' --known k.toml\n";
    assert!(text("release", "double-holder.service").contains(accept));
    assert!(!text("renew", "double-holder.service").contains("accept"));
    assert!(!text("release", "freed-in-time.leak").contains("accept"));
}

#[test]
fn a_case_that_is_known_by_chance_says_so_and_vouches_for_no_other() {
    let known = known_file::parse("k.toml", FILE).unwrap();
    let mut results = Results::new(Vec::new(), Facts::leased("redis"));
    for (id, by_chance) in [("stale-release", true), ("release-twice", false)] {
        let mut case = CaseResult::new(id, String::new(), "release");
        let mut failure = Failure::new("double-holder.service", "release", String::new(), 0);
        failure.chance = by_chance.then_some(Trigger::Fault);
        (case.status, case.failure) = (CaseStatus::Failed, Some(failure));
        case.known = known.of("redis", &case);
        results.cases.push(case);
    }
    let text = fencepost_reports::suite::text("".as_ref(), &results);
    assert!(text.contains("does not list this case"), "{text}");
    assert!(!text.contains("accept"), "{text}");
}

#[test]
fn one_pass_is_not_taken_for_proof_of_a_fix() {
    let mut results = Results::new(Vec::new(), Facts::leased("redis"));
    let mut case = CaseResult::new("release/1/outage", String::new(), "release");
    case.status = CaseStatus::Passed;
    results.cases.push(case);
    let known = known_file::parse("k.toml", FILE).unwrap();
    known.apply(&mut results);
    let text = fencepost_reports::suite::text("".as_ref(), &results);
    let text = text.replace('\n', " ");
    assert!(text.contains("unless the bug depends on timing"), "{text}");
}

#[test]
fn a_misspelt_system_is_reported() {
    let text = |named: &str, tested: &str| {
        let mut results = Results::new(Vec::new(), Facts::leased(tested));
        let known = known_file::parse("k.toml", &FILE.replace("redis", named));
        known.unwrap().apply(&mut results);
        fencepost_reports::suite::text("".as_ref(), &results)
    };
    assert!(text("rediss", "redis").contains("system \"rediss\" were ignored"));
    for (named, tested) in [("redis", "etcd"), ("none", "etcd"), ("shop", "shop")] {
        assert!(!text(named, tested).contains("ignored"), "{named}");
    }
}

#[test]
fn one_accept_covers_its_key_and_its_triggers_and_nothing_else() {
    let failed = |id: &str, check: &str, method: &str, trigger| {
        let mut case = CaseResult::new(id, String::new(), "release");
        let mut failure = Failure::new(check, method, String::new(), 0);
        failure.trigger = Some(trigger);
        (case.status, case.failure) = (CaseStatus::Failed, Some(failure));
        case
    };
    let (twice, expired) = ("double-holder.service", Trigger::ExpiredLease);
    let mut results = Results::new(Vec::new(), Facts::leased("redis"));
    results
        .cases
        .push(failed("stale-release", twice, "release", expired));
    let file = toml::to_string(&KnownFindings::of_test(&results)).unwrap();
    let known = known_file::parse("k.toml", &file).unwrap();
    let is_known = |case: CaseResult| known.cover("redis", &case) != Cover::New;
    assert!(is_known(failed(
        "release/2/delay-past-lease",
        twice,
        "release",
        expired
    )));
    assert!(is_known(failed(
        "two-callers",
        "owner-only",
        "release",
        expired
    )));
    assert!(!is_known(failed(
        "release/1/drop-response",
        twice,
        "release",
        Trigger::Fault
    )));
    assert!(!is_known(failed("stale-renew", twice, "renew", expired)));
    assert!(!is_known(failed(
        "stale-release",
        "freed-in-time",
        "release",
        expired
    )));
}

#[test]
fn a_race_within_the_lease_is_not_taken_for_a_bug_that_needs_an_expiry() {
    for (accepted, is_known) in [("expired-lease", false), ("fault", true)] {
        let file = format!("[[finding]]\nsymptom = 'two-holders'\ntriggers = ['{accepted}']");
        let known = known_file::parse("k.toml", &file).unwrap();
        let mut case = CaseResult::new("contention", String::new(), "acquire");
        let mut failure = Failure::new("double-holder.service", "acquire", String::new(), 0);
        failure.trigger = Some(Trigger::OrdinaryUse);
        (case.status, case.failure) = (CaseStatus::Failed, Some(failure));
        assert_eq!(known.of("redis", &case).is_some(), is_known);
    }
}

#[test]
fn accepting_a_power_cut_accepts_neither_a_partition_nor_a_bug_of_the_client() {
    let failed = |check: &str, fault: Option<&str>| {
        let mut case = CaseResult::new("power-cut.all", String::new(), "service");
        let mut failure = Failure::new(check, "service", String::new(), 0);
        failure.fault = fault.map(|fault| fault.parse().unwrap());
        (case.status, case.failure) = (CaseStatus::Failed, Some(failure));
        case
    };
    let twice = "double-holder.service";
    let known = KnownFindings {
        entries: Entry::accepting("redis", &[&failed(twice, Some("power-cut"))]),
        ..KnownFindings::default()
    };
    let known = known_file::parse("k.toml", &toml::to_string(&known).unwrap()).unwrap();
    let is_known = |check, fault| known.of("redis", &failed(check, fault)).is_some();
    assert!(
        is_known(twice, Some("power-cut")) && is_known("revoked-early", Some("pause+power-cut"))
    );
    assert!(!is_known(twice, Some("partition")) && !is_known(twice, None));
    assert!(!is_known("servers-run-on", Some("power-cut")));
}

#[test]
fn a_known_stale_claim_hides_no_faulty_release() {
    let file = "[[finding]]\nsymptom = 'double-holder.client'\ntriggers = ['expired-lease']";
    let known = known_file::parse("k.toml", file).unwrap();
    for (check, is_known) in [
        ("double-holder.client", true),
        ("double-holder.service", false),
    ] {
        let mut case = CaseResult::new("stale-release", String::new(), "release");
        let mut failure = Failure::new(check, "release", String::new(), 0);
        failure.trigger = Some(Trigger::ExpiredLease);
        (case.status, case.failure) = (CaseStatus::Failed, Some(failure));
        assert_eq!(known.of("redis", &case).is_some(), is_known);
    }
}

#[test]
fn a_case_that_is_never_reached_can_be_accepted_but_its_failure_is_not() {
    let mut case = CaseResult::new("wait/4/interleave", String::new(), "acquire");
    let entries = Entry::accepting("redis", &[&case]);
    let known = KnownFindings {
        entries,
        ..KnownFindings::default()
    };
    let known = known_file::parse("k.toml", &toml::to_string(&known).unwrap()).unwrap();
    assert!(known.of("redis", &case).is_some());
    case.status = CaseStatus::Failed;
    case.failure = Some(Failure::new("fair", "acquire", String::new(), 0));
    assert!(known.of("redis", &case).is_none());
}

#[test]
fn an_entry_is_stale_only_if_one_of_its_cases_ran() {
    assert_eq!(
        exit_code("redis", "release/1/outage", None, false),
        exit::OK
    );
    assert_eq!(
        exit_code("redis", "release/1/outage", None, true),
        exit::NOT_SEEN
    );
    assert_eq!(exit_code("redis", "renew/1/outage", None, true), exit::OK);
}

/// A random violation or gap, and everything that identifies it apart from its case.
fn random_fact(rng: &mut StdRng) -> (CaseResult, String) {
    let mut pick = |words: &[&'static str]| *words.choose(rng).unwrap();
    let id = pick(&[
        "stale-release",
        "release/1/outage",
        "contention",
        "restart.all",
    ]);
    let mut case = CaseResult::new(id, String::new(), "release");
    if let Some(cause) = GapCause::of(pick(&["machine", "named", "", "", "", ""])) {
        (case.status, case.gap_cause) = (CaseStatus::NotApplicable, Some(cause));
        return (case, format!("{id} {cause}"));
    }
    let check = pick(&[
        "double-holder.service",
        "freed-in-time",
        "fence-monotonic",
        "returns-in-time",
        "servers-run-on",
    ]);
    let mut failure = Failure::new(check, pick(&["acquire", "release"]), String::new(), 0);
    failure.fingerprint = Some(pick(&["one", "another"]).into());
    if id == "restart.all" {
        failure.fault = Some(pick(&["kill", "partition"]).parse().unwrap());
    } else {
        failure.trigger = Trigger::of(pick(&["fault", "expired-lease"]));
        failure.chance = Trigger::of(pick(&["fault", ""]));
    }
    let identity = format!("{:?} {:?}", failure.key(), failure.fingerprint);
    (case.status, case.failure) = (CaseStatus::Failed, Some(failure));
    (case, identity)
}

#[test]
fn accepting_one_fact_changes_the_standing_of_no_fact_with_another_fingerprint() {
    for seed in 0..200 {
        let mut rng = StdRng::seed_from_u64(seed);
        let facts: Vec<_> = (0..30).map(|_| random_fact(&mut rng)).collect();
        let mut known = KnownFindings::default();
        for (accepted, identity) in &facts[..3] {
            let before = known.clone();
            known.entries.extend(Entry::accepting("redis", &[accepted]));
            known = known_file::parse("k.toml", &toml::to_string(&known).unwrap()).unwrap();
            assert!(known.of("redis", accepted).is_some(), "seed {seed}");
            for (other, _) in facts.iter().filter(|(_, other)| other != identity) {
                assert_eq!(
                    known.cover("redis", other),
                    before.cover("redis", other),
                    "seed {seed}"
                );
            }
        }
    }
}

fn server_failure(id: &str, check: &str, fault: Option<&str>) -> CaseResult {
    let mut case = CaseResult::new(id, String::new(), "service");
    let mut failure = Failure::new(check, "service", String::new(), 0);
    failure.fault = fault.map(|fault| fault.parse().unwrap());
    (case.status, case.failure) = (CaseStatus::Failed, Some(failure));
    case
}

#[test]
fn an_old_fault_name_covers_the_same_failures() {
    let file = "[[finding]]\nsymptom = 'two-holders'\nfault = 'lag+crash'";
    let known = known_file::parse("k.toml", file).unwrap();
    let is_known = |fault| {
        let case = server_failure("lag.leader+kill.same", "double-holder.service", Some(fault));
        known.of("etcd", &case).is_some()
    };

    assert!(is_known("packets+kill"));
    assert!(!is_known("kill") && !is_known("packets+pause"));
}

#[test]
fn a_known_server_bug_covers_the_run_under_all_faults_but_hides_nothing_in_it() {
    let known =
        known_file::parse("k.toml", "[[finding]]\nsymptom = 'lost'\nfault = 'pause'").unwrap();
    for (further, expected) in [
        ("owner-only", exit::OK),
        ("fence-monotonic", exit::VIOLATED),
    ] {
        let mut results = Results::new(Vec::new(), Facts::leased("etcd"));
        let run = results
            .cases
            .push_mut(server_failure(ALL_FAULTS, "revoked-early", None));
        run.further.push(server_failure(ALL_FAULTS, further, None));
        known.apply(&mut results);
        assert_eq!(results.exit_code(), expected, "{further}");
    }
}

#[test]
fn the_symptoms_of_a_damaged_replica_are_one_finding_if_one_case_shows_them_together() {
    let mut results = Results::new(Vec::new(), Facts::leased("etcd"));
    let failed = |id, check| server_failure(id, check, Some("kill"));
    results.cases = vec![
        failed("restart.all", "fence-monotonic"),
        failed("kill.leader", "freed-in-time"),
    ];
    assert_eq!(results.findings().len(), 2);
    results.cases[0]
        .further
        .push(failed("restart.all", "freed-in-time"));
    assert_eq!(results.findings().len(), 1);
    assert_eq!(KnownFindings::of_test(&results).entries.len(), 2);
    results.cases[1] = server_failure(ALL_FAULTS, "freed-in-time", None);
    assert_eq!(results.findings().len(), 1);
    results.cases[0]
        .further
        .push(failed("restart.all", "servers-run-on"));
    assert_eq!(results.findings().len(), 2);
}
