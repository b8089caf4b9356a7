#![allow(clippy::unwrap_used)]
use std::collections::BTreeSet;

use fencepost_history::FaultKind;
use fencepost_nemesis::Target;
use fencepost_nemesis::schedule::Plan;
use rand::RngExt;

use super::*;
use crate::scenario::situation::Step;
use crate::scenario::validate;

fn made(list: &str, seed: u64, change: impl FnOnce(&mut Scenario)) -> Scenario {
    let list: FaultList = list.parse().unwrap();
    let (faults, _) = list.select(&Target::Leader, &|_| Ok(())).unwrap();
    let mut defaults = list.defaults();
    change(&mut defaults);
    generate(defaults, &faults, &Facts::leased("any"), 3, seed)
}

fn injected(plan: &Plan) -> &str {
    match plan.fault.as_deref().unwrap() {
        "disk-lost-fsync" => "power-cut",
        other => other,
    }
}

#[test]
fn any_list_rate_and_duration_give_a_valid_scenario_that_begins_with_each_fault() {
    for seed in 0..150 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut names: BTreeSet<&str> = FaultList::MAIN_NAMES.map(FaultName::name).into();
        names.retain(|_| rng.random());
        names.insert(FaultList::MAIN_NAMES[seed as usize % 7].name());
        let s = made(&Vec::from_iter(names.clone()).join(","), seed, |s| {
            s.load.rate = 10f64.powf(rng.random_range(-1.0..6.0));
            s.load.duration = Span::Fixed(Duration::from_millis(1 << rng.random_range(0..20)));
        });
        assert_eq!(validate(&s), Ok(()), "seed {seed}");
        let first_round: BTreeSet<&str> = s.faults[..names.len()].iter().map(injected).collect();
        assert_eq!(first_round, names, "seed {seed}");
        assert!(s.faults.iter().all(|plan| names.contains(injected(plan))));
        let mut steps = s.situations.iter().flat_map(|each| &each.steps);
        let has_late_write = steps.any(|step| matches!(step, Step::ResumeWrite { .. }));
        assert_eq!(has_late_write, names.contains("pause"), "seed {seed}");
    }
}

#[test]
fn a_client_fault_spares_the_servers() {
    for name in ["partition", "pause", "clock", "kill", "packets"] {
        for seed in 0..10 {
            let scenario = made(&format!("client-{name}"), seed, |_| ());
            assert_eq!(validate(&scenario), Ok(()), "{name}");
            assert!(!scenario.faults.is_empty(), "{name}");
            assert!(scenario.faults.iter().all(|plan| injected(plan) == name));

            let faults = scenario.faults.iter().flat_map(Plan::faults);
            let mut targets = faults.flat_map(|(_, targets)| &targets.0);
            assert!(!targets.any(Target::is_node), "{name}");
        }
    }
}

#[test]
fn a_fault_includes_its_client_forms() {
    let list: FaultList = "client-kill,client-pause,pause".parse().unwrap();
    assert_eq!(list.to_string(), "pause,client-kill");
}

#[test]
fn a_release_is_sent_before_the_pause_and_answered_during_it() {
    let scenario = made("pause,partition", 1, |_| ());
    let mut situations = scenario.situations.iter();
    let paused = situations.find(|own| own.name == "paused-holder").unwrap();

    let order = paused.steps.iter().filter_map(|step| match step {
        Step::Inject { fault, .. } => Some(fault.clone()),
        Step::StartRelease { .. } => Some("release".into()),
        Step::Heal { fault } => Some(format!("heal {}", fault.as_deref().unwrap_or("all"))),
        _ => None,
    });

    let wanted = [
        "partition",
        "release",
        "pause",
        "heal partition",
        "heal all",
    ];
    assert_eq!(Vec::from_iter(order), wanted);
}

#[test]
fn no_seed_or_duration_changes_the_situations() {
    let situations = |list, seed| {
        let duration = Span::Fixed(Duration::from_secs(seed));
        made(list, seed, |s| s.load.duration = duration).situations
    };

    for (list, wanted) in [
        ("none", "renewal late-renewal"),
        ("packets", "renewal late-renewal"),
        (
            "client-pause",
            "renewal late-renewal paused-holder paused-write",
        ),
        (
            "client-partition",
            "renewal late-renewal partitioned-holder",
        ),
        ("client-clock", "renewal late-renewal rival-clock-jump"),
        (
            "pause",
            "renewal late-renewal paused-holder paused-write paused-leader",
        ),
        (
            "partition",
            "renewal late-renewal partitioned-holder isolated-leader",
        ),
        (
            "failover,clock",
            "renewal late-renewal new-leader rival-clock-jump clock-jump",
        ),
        (
            "kill,power-cut",
            "renewal late-renewal dead-reader restart restart-in-silence power-cut power-cut-in-silence",
        ),
    ] {
        let first = situations(list, 1);
        let mut names: Vec<&str> = first.iter().map(|each| each.name.as_str()).collect();
        for always in ["handoff", "readers", "last-permit", "reentry"] {
            names.remove(names.iter().position(|name| *name == always).unwrap());
        }
        assert_eq!(names.join(" "), wanted);
        assert!((2..30).all(|seed| situations(list, seed) == first));
    }
}

#[test]
fn a_seed_repeats_its_scenario_and_other_seeds_leave_out_other_things() {
    assert_eq!(made("kill,pause", 7, |_| ()), made("pause,kill", 7, |_| ()));
    let all: Vec<Scenario> = (0..20).map(|seed| made("kill", seed, |_| ())).collect();
    let kills_all = |s: &&Scenario| s.faults.iter().any(|plan| plan.target.0 == [Target::All]);
    let holds_several = |s: &&Scenario| s.load.mix.iter().any(|kind| kind.holds > 1);
    assert!((1..20).contains(&all.iter().filter(kills_all).count()));
    assert!((1..20).contains(&all.iter().filter(holds_several).count()));
}

#[test]
fn a_higher_rate_gets_more_clients_and_locks() {
    let [low, high] = [50.0, 2000.0].map(|rate| made("none", 1, |s| s.load.rate = rate));
    assert!(high.clients > 2 * low.clients && high.load.locks > 2 * low.load.locks);
}

#[test]
fn nothing_excuses_a_clock_jump_an_unfenced_store_or_a_run_without_faults() {
    let unfenced = made("all", 1, |s| s.store.fenced = false);
    assert_eq!(unfenced.allow.excuses, []);
    let none = made("none", 1, |_| ());
    assert!(none.allow.excuses.is_empty() && none.faults.is_empty());
    assert!(none.expect.values().all(|e| *e == Expected::Holds));
}

#[test]
fn an_impossible_fault_is_refused_if_it_is_named_and_listed_otherwise() {
    let leaderless = |form: &Plan| match form.target.0[..] {
        [Target::Leader] => Err("there is no leader".to_owned()),
        _ => Ok(()),
    };
    let (possible, left_out) = FaultList::All.select(&Target::Leader, &leaderless).unwrap();
    assert_eq!(
        (possible.len(), left_out[0].fault),
        (6, FaultName::Failover)
    );
    let named: FaultList = "pause,failover".parse().unwrap();
    assert_eq!(
        named
            .select(&Target::Leader, &leaderless)
            .unwrap_err()
            .to_string(),
        "`failover` cannot be injected, because there is no leader"
    );
}

#[test]
fn a_failover_restarts_the_leader_only_as_a_last_resort() {
    let list: FaultList = "failover".parse().unwrap();
    let kinds = |can_transfer: bool| -> Vec<FaultKind> {
        let check = |form: &Plan| {
            let is_possible = can_transfer || form.params.contains_key("how");
            is_possible.then_some(()).ok_or(String::new())
        };
        let (possible, _) = list.select(&Target::Leader, &check).unwrap();
        let faults = possible[0].forms.iter().flat_map(Plan::faults);
        faults.map(|(fault, _)| fault.kind()).collect()
    };
    assert_eq!(kinds(true), [FaultKind::Failover]);
    assert_eq!(kinds(false), [FaultKind::Kill]);
}

#[test]
fn a_failover_without_a_leader_restarts_its_stand_in() {
    let list: FaultList = "failover".parse().unwrap();
    let check = |form: &Plan| match form.target.0[..] {
        [Target::Leader] => Err("there is no leader".to_owned()),
        _ => Ok(()),
    };

    for stand_in in [Target::All, Target::Minority] {
        let (possible, _) = list.select(&stand_in, &check).unwrap();
        assert!(possible[0].is_leaderless_failover());

        let scenario = generate(list.defaults(), &possible, &Facts::leased("any"), 3, 1);
        assert_eq!(validate(&scenario), Ok(()));
        for plan in &scenario.faults {
            assert_eq!(injected(plan), "kill");
            assert_eq!(plan.target.0, std::slice::from_ref(&stand_in));
        }
        let last = scenario.situations.last().unwrap();
        assert_eq!(last.name, "leaderless-failover");
    }
}

#[test]
fn an_invalid_list_says_what_to_write() {
    for (text, wanted) in [
        ("partiton", "did you mean `partition`?"),
        ("flood", "use partition, pause, "),
        ("pause,", "name is missing"),
        ("none,kill", "write it alone"),
        ("cut", "use `client-partition`"),
        ("pause+down", "use `kill`"),
        ("leader", "use `failover`"),
        ("client-crash", "use `client-kill`"),
        ("client-failover", "unknown fault"),
        ("disk-slow", "unknown fault"),
    ] {
        let error = text.parse::<FaultList>().unwrap_err();
        assert!(error.contains(wanted), "{error}");
    }
}
