//! Tests how the linearizability checkers treat lease renewals. A renewal may succeed only while
//! its client holds the lock: after its grant, and before its release or the next grant.

use fencepost_checker::{Engine, Outcome};
use fencepost_testkit::Rng;

use super::notation::{cites, declined, fast, legal, report};

const LEASED: &str = "fenced-mutex-leased";
const OUTSIDE: &str = "renewed-after-its-end";

fn granted(then: &str) -> String {
    format!("0-1 granted a fence=1, {then}")
}

#[test]
fn a_lease_is_renewed_until_its_release_or_the_next_grant() {
    for end in ["released a fence=1", "granted b fence=2"] {
        legal(
            LEASED,
            &granted(&format!("2-4 {end}, 3-5 renewed a fence=1")),
        );
        let late = granted(&format!("2-3 {end}, 4-5 renewed a fence=1"));
        let why = cites(LEASED, &late, OUTSIDE, &[2, 4]);
        assert!(why.summary.contains("after its hold was over"), "{why:?}");
    }
}

#[test]
fn a_late_release_that_reports_success_is_blamed_and_not_the_grants() {
    let history = granted("2-3 granted b fence=2, 4-5 released a fence=1");
    let why = cites(LEASED, &history, "overlapping-holds", &[0, 2, 4]);
    assert_eq!(
        why.summary,
        "the release of token 1 reported that the lock was still held, although token 2 had already been granted"
    );
}

#[test]
fn a_lease_is_not_renewed_before_it_is_asked_for() {
    legal(LEASED, "0-2 renewed a fence=1, 1-3 granted a fence=1");
    let why = cites(
        LEASED,
        "0-1 renewed a fence=1, 2-3 granted a fence=1",
        OUTSIDE,
        &[0, 2],
    );
    assert!(why.summary.contains("does not explain"), "{why:?}");
}

#[test]
fn a_lease_that_was_not_held_at_its_release_is_not_renewed_afterwards() {
    legal(
        LEASED,
        &granted("2-4 denied a fence=1, 3-5 renewed a fence=1"),
    );
    legal(
        LEASED,
        &granted("2-3 denied a fence=9, 4-5 renewed a fence=1"),
    );
    for release in ["denied a fence=1", "denied a"] {
        let history = granted(&format!("2-3 {release}, 4-5 renewed a fence=1"));
        let said = report(Engine::Auto, LEASED, &history).outcome;
        assert!(matches!(said, Outcome::Violated(_)), "{history}: {said:?}");
    }
}

#[test]
fn a_renewal_without_an_answer_says_nothing() {
    legal(
        LEASED,
        &granted("2-3 renewed a fence=1, 4-5 granted b fence=2, 6- renew a fence=1"),
    );
}

#[test]
fn refused_renewals_and_those_of_another_owner_are_for_the_search() {
    declined(LEASED, &granted("2-3 renewed b fence=1"));
    let said = fast(LEASED, &granted("2-3 expired a fence=1"));
    assert!(matches!(said, Outcome::Unknown(s) if s.reason.contains("refused")));
}

#[test]
fn evidence_against_grants_leaves_the_renewals_between_them_out() {
    let history = granted("2-3 renewed a fence=1, 4-5 granted b fence=1");
    cites(LEASED, &history, "same-fence", &[0, 4]);
}

#[test]
fn the_engines_agree_on_renewals_however_the_calls_overlap() {
    let (mut rng, mut decided) = (Rng(1), [0, 0]);
    for _ in 0..2000 {
        let (mut ops, spread) = (Vec::new(), 2 + rng.below(6));
        for n in 0..8 {
            let word = match n % 4 {
                0 => "granted",
                1 => "renewed",
                2 => ["renewed", "denied"][rng.below(2) as usize],
                _ => ["renewed", "denied", "released"][rng.below(3) as usize],
            };
            let call = 16 * (n + rng.below(spread)) + 2 * n;
            let ret = call + 16 * rng.below(spread) + 1;
            ops.push(format!("{call}-{ret} {word} o{0} fence={0}", n / 4));
        }
        match fast(LEASED, &ops.join(",")) {
            Outcome::Linearizable => decided[0] += 1,
            Outcome::Violated(_) => decided[1] += 1,
            Outcome::Unknown(_) => {}
        }
    }
    assert!(decided.iter().all(|&n| n > 100), "{decided:?}");
}
