//! Tests which diagnoses get which fix.

use fencepost_reports::suite::Failure;

use super::*;

fn diagnosis(check: &str, method: &str, fault: Option<&str>) -> Diagnosis {
    Diagnosis {
        failure: Failure::new(check, method, String::new(), 0),
        fault: fault.map(Into::into),
        ..Diagnosis::default()
    }
}

fn fix(diagnosis: &Diagnosis) -> Option<&'static str> {
    choose(diagnosis).map(|fix| fix.name)
}

#[test]
fn a_killed_holder_whose_lease_had_ended_needs_no_promise() {
    let mut killed = diagnosis(checks::DOUBLE_HOLDER_SERVICE, "acquire", Some("kill"));
    killed.failure.holder_was_killed = true;
    assert_eq!(fix(&killed), Some("promise-ends-with-connection"));
    killed.counts_from_response = true;
    assert_eq!(fix(&killed), Some("count-from-request"));
}

#[test]
fn a_leak_in_the_race_of_cancellations_is_not_blamed_on_a_refusal() {
    let mut leak = diagnosis(checks::FREED_IN_TIME, "acquire", None);
    leak.follows_refusal = true;
    assert_eq!(fix(&leak), Some("undo-refused"));
    leak.has_cancellation = true;
    assert_eq!(fix(&leak), Some("undo-cancelled"));
}

#[test]
fn a_fix_needs_its_symptom_its_operation_and_its_fault() {
    let of = |check, method, fault| fix(&diagnosis(check, method, fault));
    let (grant, taken) = (checks::DOUBLE_HOLDER_SERVICE, checks::FREED_IN_TIME);
    assert_eq!(
        of(grant, "acquire", Some("interleave")),
        Some("atomic-acquire")
    );
    assert_eq!(of(grant, "acquire", None), None);
    assert_eq!(of(grant, "release", Some("interleave")), None);
    assert_eq!(of(taken, "acquire", Some("interleave")), None);
}

/// Each row has a fix, the facts of a case that gets it, and one further fact that rules it out.
const ROWS: &str = "
atomic-renewal | granted renew stale-renewal | renews-atomically
stop-old-renewals | taken renew extends-dead-holder | no-lease
ask-the-server | granted silent-grant fault=pause | fault=kill
keep-session | granted fault=aged-client | fault=pause
promise-ends-with-connection | granted killed | counts-from-response
refuse-or-count-nesting | granted nested | fault=kill
check-lock-at-renewal | claimed renew fault=operator | fault=outage
release-after-exception | taken release thrown | releases
release-on-server | taken release refusal silent-release | no-lease
owner-per-caller | granted within-process | varies-token
promise-fifo | unfair | fault=drop-request
wait-until-timeout | early-timeout | lost
keep-longer-lease | granted cut-short | release
keep-counter | token-order fault=next-day | fault=restart
token-with-grant | token-order fault=interleave | fault=restart
token-with-grant | token-order fault=interleave | no-tokens
server-clock | granted wall-clock | fault=pause
majority-of-all | granted quorum fault=minority | no-quorum
error-is-one-vote | taken quorum fault=majority | no-quorum
token-per-hold | granted release fault=late-request | varies-token
report-release | not-owner release | renew
atomic-release | granted release stale-release | shares-token
count-from-request | granted fault=delay-response | stale-renewal
count-from-request | claimed fault=delay-response | self-renewing
own-deadline | claimed fault=outage | counts-from-response
own-deadline | claimed fault=outage | no-lease
renew-every-hold | lost renew later-hold silent | not-silent
retry-renewal | lost renew fault=error-reply | retries
error-is-no-renewal | granted renew fault=error-reply | quorum
atomic-acquire | granted fault=interleave | one-request
error-is-no-grant | granted in-acquire fault=drop-request | after-acquire
error-is-no-grant | granted in-acquire fault=drop-request | later-hold
check-own-entry | granted in-acquire fault=pause | after-acquire
look-at-queue-again | granted outlived-waiter | fault=pause
expiry-with-grant | taken in-acquire cut-off fault=kill | sets-expiry
expire-or-promise-delay | taken in-acquire sets-expiry fault=kill | cut-off
find-own-write | taken fault=silent-response | late-grant
retry-clean-up | taken release fault=silent-request | retries
undo-cancelled | taken fault=cancel | late-grant
undo-refused | taken refusal | fault=kill
restore-server-state | taken release error fault=restart | late-grant
look-again | missed-wakeup fault=interleave | fault=outage";

fn add_fact(d: &mut Diagnosis, fact: &str) {
    use fencepost_checker::verdict::Symptom;
    match fact {
        "acquire" | "renew" | "release" => d.failure.method = fact.into(),
        "granted" => d.failure.check = checks::DOUBLE_HOLDER_SERVICE.into(),
        "claimed" => d.failure.check = checks::DOUBLE_HOLDER_CLIENT.into(),
        "taken" => d.failure.check = checks::FREED_IN_TIME.into(),
        "unfair" => d.failure.check = checks::FAIR.into(),
        "token-order" => d.failure.check = checks::FENCE_MONOTONIC.into(),
        "not-owner" => d.failure.check = checks::OWNER_ONLY.into(),
        "lost" => d.failure.symptom = Some(Symptom::Lost),
        "early-timeout" => d.failure.symptom = Some(Symptom::EarlyTimeout),
        "missed-wakeup" => d.failure.symptom = Some(Symptom::Wakeup),
        "killed" => d.failure.holder_was_killed = true,
        "wall-clock" => d.fault = Some(names::WALL_CLOCK.into()),
        "stale-renewal" => d.role = Some(Role::StaleRenewal),
        "stale-release" => d.role = Some(Role::StaleRelease),
        "quorum" | "no-quorum" => d.uses_quorum = fact == "quorum",
        "silent" | "not-silent" => d.was_silent = fact == "silent",
        "in-acquire" | "after-acquire" => d.hit_acquire = fact == "in-acquire",
        "counts-from-response" => d.counts_from_response = true,
        "self-renewing" => d.is_self_renewing = true,
        "within-process" => d.is_within_process = true,
        "cut-short" => d.was_cut_short = true,
        "cut-off" => d.was_cut_off = true,
        "shares-token" => d.shares_token = true,
        "later-hold" => d.is_later_hold = true,
        "outlived-waiter" => d.outlived_waiter = true,
        "late-grant" => d.ends_in_late_grant = true,
        "refusal" => d.follows_refusal = true,
        "nested" => d.has_nested_acquire = true,
        "thrown" => d.has_thrown = true,
        "extends-dead-holder" => d.extends_dead_holder = true,
        "silent-grant" => d.is_silent_grant = true,
        "silent-release" => d.is_silent_release = true,
        "no-lease" => d.lacking.lease = true,
        "no-tokens" => d.lacking.tokens = true,
        "error" => d.has_error = true,
        "renews-atomically" => d.precautions.renews_atomically = true,
        "releases" => d.precautions.releases = true,
        "varies-token" => d.precautions.varies_token = true,
        "retries" => d.precautions.retries = true,
        "one-request" => d.precautions.acquires_in_one_request = true,
        "sets-expiry" => d.precautions.sets_expiry = true,
        _ => match fact.split_once('=') {
            Some(("fault", name)) => d.fault = Some(name.into()),
            _ => panic!("unknown fact {fact}"),
        },
    }
}

#[test]
fn every_fix_has_a_case_that_gets_it_and_a_similar_one_that_does_not() {
    for row in ROWS.trim().lines() {
        let cells = Vec::from_iter(row.split(" | "));
        let mut case = diagnosis("", "acquire", None);
        cells[1]
            .split(' ')
            .for_each(|fact| add_fact(&mut case, fact));
        assert_eq!(fix(&case), Some(cells[0]), "{row}");
        add_fact(&mut case, cells[2]);
        assert_ne!(fix(&case), Some(cells[0]), "{row}");
    }
    for name in FIXES.iter().map(|fix| fix.advice.name) {
        assert!(ROWS.contains(&format!("\n{name} |")), "{name}");
    }
}
