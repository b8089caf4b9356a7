use super::*;

fn requests(commands: &[&str]) -> Path {
    Path::of(commands)
}

fn recording(of: (Mode, Operation)) -> Case {
    Case::of_operation(of, Vec::new())
}

fn ids(cases: &[Case]) -> Vec<String> {
    cases.iter().map(Case::id).collect()
}

fn applicable(of: (Mode, Operation), path: &Path, known: &[&Path]) -> Vec<Case> {
    let cases = disturbed(&recording(of), path, known);
    [cases.distinct, cases.duplicates].concat()
}

#[test]
fn a_case_that_leaves_the_same_state_as_another_is_a_duplicate() {
    let duplicates = |operation, commands: &[&str]| {
        ids(&disturbed(
            &recording((Mode::Exclusive, operation)),
            &requests(commands),
            &[],
        )
        .duplicates)
        .join(" ")
    };
    assert_eq!(
        duplicates(Operation::Release, &["GET", "DEL"]),
        "release/1/kill-before release/1/drop-response release/2/kill-before"
    );
    assert_eq!(
        duplicates(Operation::Acquire, &["create", "getChildren"]),
        "acquire/2/kill-after acquire/2/drop-response acquire/2/applied/retry"
    );
    assert_eq!(duplicates(Operation::Acquire, &["SETNX", "PEXPIRE"]), "");
    assert_eq!(duplicates(Operation::Acquire, &["SELECT", "GET /lock"]), "");
    assert_eq!(
        duplicates(Operation::Wait, &["exists", "create"]),
        "wait/1/drop-response"
    );
}

#[test]
fn the_request_that_acts_on_a_check_is_disturbed_before_the_check() {
    let release = requests(&["WATCH", "GET", "DEL", "UNWATCH"]);
    let mut cases = disturbed(
        &recording((Mode::Exclusive, Operation::Release)),
        &release,
        &[],
    )
    .distinct;
    cases.retain(|case| case.id().ends_with("/delay-past-lease"));
    cases.sort_by_key(|case| case.priority(case.ends_process(&Lock::default())));
    assert_eq!(cases[0].id(), "release/3/delay-past-lease");
}

#[test]
fn every_request_gets_every_disturbance_that_differs_from_another() {
    let cases = ids(&applicable(
        (Mode::Exclusive, Operation::Release),
        &requests(&["GET", "DEL"]),
        &[],
    ));
    assert_eq!(cases.len(), 19);
    assert!(cases.contains(&"release/2/delay-past-lease".into()));
    assert!(!cases.contains(&"release/1/kill-after".into()));
    assert!(!cases.contains(&"release/2/outage".into()));
}

#[test]
fn requests_that_a_simpler_operation_covers_are_not_disturbed_again() {
    let (set, takeover) = (requests(&["SETNX"]), requests(&["SETNX", "GETSET"]));
    assert!(applicable((Mode::Exclusive, Operation::Takeover), &set, &[&set]).is_empty());
    let cases = ids(&applicable(
        (Mode::Exclusive, Operation::Takeover),
        &takeover,
        &[&set],
    ));
    assert!(cases.iter().all(|id| id.starts_with("takeover/2/")));
    assert!(cases.contains(&"takeover/2/interleave".into()));
}

#[test]
fn the_names_of_cases_do_not_depend_on_how_often_a_waiter_polled() {
    let of = |commands: &[&str]| {
        let wait = (Mode::Exclusive, Operation::Wait);
        ids(&applicable(wait, &requests(commands), &[]))
    };
    for round in [&["SETNX"][..], &["grant", "txn", "revoke"]] {
        let polled = |rounds| of(&[&round.repeat(rounds)[..], &["PEXPIRE"]].concat());
        for rounds in [4, 5, 100] {
            assert_eq!(polled(3), polled(rounds));
        }
        assert!(polled(3).contains(&format!("wait/{}/kill-before", round.len() + 1)));
    }
    assert!(of(&["SET", "SUBSCRIBE", "SET", "SET"]).contains(&"wait/4/interleave".into()));
}

#[test]
fn a_client_that_polls_instead_of_being_refused_is_disturbed_in_one_poll() {
    let held = (Mode::Exclusive, Operation::AcquireHeld);
    let cases = ids(&applicable(held, &requests(&["SET"; 9]), &[]));
    assert!(cases.iter().all(|id| id.starts_with("acquire-held/1/")));
}

#[test]
fn the_clock_steps_run_in_each_promised_mode() {
    let cases = ids(&first_cases(&[Mode::Exclusive, Mode::Shared], false));
    for id in ["clock-behind", "shared/clock-behind", "second-reader"] {
        assert!(cases.contains(&id.into()), "{id}");
    }
    assert!(!cases.contains(&"semaphore/clock-behind".into()));
}

#[test]
fn only_the_cases_on_the_way_to_a_named_one_lead_to_it() {
    let mut cases = first_cases(Mode::ALL, true);
    cases.retain(|case| case.leads_to("wait/2/drop-request"));
    assert_eq!(ids(&cases), ["acquire-held", "wait"]);
}

#[test]
fn every_case_has_its_own_name_and_leads_to_itself() {
    let release = applicable(
        (Mode::Exclusive, Operation::Release),
        &requests(&["DEL"]),
        &[],
    );
    let mut cases = first_cases(Mode::ALL, true);
    cases.extend(
        release
            .iter()
            .flat_map(|case| after_steps(case, &Lock::default())),
    );
    let names: std::collections::BTreeSet<String> = ids(&cases).into_iter().collect();
    assert_eq!(names.len(), cases.len());
    cases.retain(|case| case.leads_to("long-wait/release/1/outage"));
    assert_eq!(ids(&cases), ["release", "long-wait/release/1/outage"]);
}

#[test]
fn a_one_time_request_is_not_disturbed_and_keeps_its_number() {
    let recorded = requests(&["SCRIPT LOAD", "EVALSHA"]);
    let cases = ids(&applicable(
        (Mode::Exclusive, Operation::Renew),
        &recorded,
        &[],
    ));
    assert!(
        cases.iter().all(|id| id.starts_with("renew/2/")),
        "{cases:?}"
    );
    assert!(cases.contains(&"renew/2/outage".into()));
}

#[test]
fn a_pattern_selects_plain_cases_and_the_recordings_that_reveal_them() {
    let needed = |words: &str| {
        let selection = Selection(words.split(' ').map(Into::into).collect());
        let cases = first_cases(&[Mode::Exclusive], true).into_iter();
        let ids = cases
            .filter(|case| selection.needs(case))
            .map(|case| case.id());
        ids.collect::<Vec<_>>().join(" ")
    };
    assert_eq!(needed("wait/*/outage idle"), "acquire-held wait idle");
    assert_eq!(needed("second-name*"), "second-name second-name-outlasts");
    assert_eq!(needed("*/outage").split(' ').count(), Operation::ALL.len());
    assert!(Selection::new(&["[".into()]).is_err());
}

#[test]
fn lasting_error_replies_begin_at_the_first_request_that_can_be_refused() {
    let renewal = requests(&[
        "BEGIN",
        "UPDATE -> refusable",
        "SELECT -> refusable",
        "COMMIT",
    ]);
    let mut cases = disturbed(
        &recording((Mode::Exclusive, Operation::Renew)),
        &renewal,
        &[],
    );
    cases.omitted.retain(|case| case.id().contains("error"));
    cases.distinct.retain(|case| case.id().contains("error"));
    assert_eq!(
        ids(&cases.distinct).join(" "),
        "renew/2/error-reply renew/2/error-replies renew/3/error-reply"
    );
    assert_eq!(
        ids(&cases.omitted).join(" "),
        "renew/1/error-reply renew/1/error-replies renew/4/error-reply"
    );
    assert!(cases.omitted.iter().all(|case| case.omission.is_some()));
}

#[test]
fn known_findings_know_every_race() {
    let sequences = sequences::all();
    let races = sequences.filter(|sequence| sequence.is_race);
    let names = std::collections::BTreeSet::from_iter(races.map(|race| race.name));
    assert_eq!(names, fencepost_findings::known::RACES.into());
}

#[test]
fn an_action_is_found_in_every_case_that_has_its_sequence() {
    let having = |action: Action| {
        let names = sequences::all().map(|sequence| sequence.name);
        Vec::from_iter(names.filter(|name| performs(name, &action)))
    };

    assert_eq!(having(Action::Throw), ["work-throws"]);
    assert_eq!(having(Action::Nest), ["nested-acquire"]);
    assert!(performs("shared/long-wait+work-throws", &Action::Throw));
    assert!(performs(&format!("{KEPT}/nested-acquire"), &Action::Nest));
    assert!(!performs("release/1/outage", &Action::Throw));
}

#[test]
fn each_write_of_a_renewal_is_refused_while_its_reads_work() {
    let renewal = requests(&["GET /lock -> refusable", "PUT /lock -> refusable"]);
    let mut cases = ids(&applicable(
        (Mode::Exclusive, Operation::Renew),
        &renewal,
        &[],
    ));
    cases.retain(|id| id.ends_with("-refused"));

    assert_eq!(cases, ["renew/2/kind-refused", "renew/2/writes-refused"]);
}

fn after_release() -> Case {
    spelt_by("A.acquire+A.release/acquire/2/interleave", &Lock::default()).expect("a valid name")
}

#[test]
fn only_the_new_requests_after_a_history_get_cases() {
    let new_lock = requests(&["SET -> nil", "INCR"]);
    let cases =
        |path: &[&str]| ids(&disturbed(&after_release(), &requests(path), &[&new_lock]).distinct);

    assert!(cases(&["SET -> nil", "INCR -> 7"]).is_empty());
    assert_eq!(
        cases(&["SET -> \"released\"", "INCR"]),
        ["A.acquire+A.release/acquire/2/interleave"]
    );

    let second_step = cases(&["SET -> \"released\"", "SET"]);
    assert!(second_step.contains(&"A.acquire+A.release/acquire/2/kill-before".into()));
    assert!(second_step.iter().all(|id| id.contains("/acquire/2/")));
}

#[test]
fn search_after_new_paths_ends() {
    let mut recording = after_release();
    let mut rounds = 0;
    while let Some(longer) = extensions(&recording)
        .pop()
        .filter(|case| case.history != recording.history)
    {
        (recording, rounds) = (longer, rounds + 1);
    }

    assert!(rounds > 0 && is_search_limit(&recording));
}

#[test]
fn recording_after_a_history_is_no_basic_case() {
    let plain = recording((Mode::Exclusive, Operation::Acquire));

    assert!(!after_release().is_basic());
    assert!(after_release().contains(&plain) && !plain.contains(&after_release()));
    assert!(plain.leads_to("kept/A.acquire+A.release/acquire/2/interleave"));
}

#[test]
fn hold_of_a_history_is_never_replaced() {
    let lock = Lock::default();
    let regains = |name| {
        let case = spelt_by(name, &lock).expect("a valid name");
        case.actions(&lock).contains(&Action::Regain)
    };

    assert!(!regains("A.acquire/release"));
    assert!(regains("A.acquire+A.release/release"));
}

#[test]
fn lists_and_races_can_have_a_cancellation() {
    assert!(has_cancellation("kept/B.acquire+A.cancel+A.wait"));
    assert!(has_cancellation("cancel-at-handoff"));
    assert!(!has_cancellation("B.acquire+A.timeout"));
}

#[test]
fn each_mode_has_partitions() {
    let cases = first_cases(&[Mode::Exclusive, Mode::Shared], false);

    for name in ["acquire/minority", "shared/release/majority"] {
        let case = cases.iter().find(|case| case.id() == name).expect(name);
        assert!(case.records().is_none() && !case.is_basic(), "{name}");
        assert!(case.needs().contains(&Need::ThreeServers), "{name}");
    }
}
