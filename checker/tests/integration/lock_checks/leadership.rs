//! Tests the measurement of how long a lock had two leaders, or none.

use fencepost_checker::judge::{judge, judge_events};
use fencepost_checker::verdict::{Interval, Leadership, Periods, TimeBounds};
use fencepost_history::Writer;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::script::{Script, script, with};

const MS: i64 = 1_000_000;
const SELF_RENEWING: &str = r#"{"system":{"lease":true,"self_renewing":true}}"#;

/// Checks the script as a run folder whose scenario holds an election for its lock.
fn election(s: &Script) -> Leadership {
    let dir = tempfile::tempdir().unwrap();
    let mut run = serde_json::to_value(&s.facts).unwrap();
    run["rules"]["election"] = "L0".into();
    std::fs::write(dir.path().join("run.json"), run.to_string()).unwrap();
    let mut history = Writer::new(Vec::new());
    history.write_all(&s.events).unwrap();
    std::fs::write(dir.path().join("history.jsonl"), history.into_inner()).unwrap();
    judge(dir.path()).unwrap().leadership()[0].clone()
}

fn drain(s: Script, ms: i64) -> Script {
    s.t(ms).named("controller", "phase", r#"{"phase":"drain"}"#)
}

/// Records an unrelated event, from which a worker can date a claim or a loss.
fn tick(s: Script, ms: i64) -> Script {
    s.t(ms).named("w9", "claims", r#"{"grants":[]}"#)
}

/// Worker `w` claims the grant of [`elect`] at this time.
fn claim(s: Script, w: u64, ms: i64) -> Script {
    tick(s, ms).claims(w, &format!("w{w}"), w + 1, ms)
}

fn elect(s: Script, w: u64, ms: i64) -> Script {
    s.t(ms).acq(w).got(w, &format!("w{w}"), w + 1)
}

/// Events of one millisecond are nanoseconds apart, which rounding removes.
fn in_ms(intervals: &[Interval]) -> Vec<(i64, i64)> {
    let all = intervals.iter().map(|i| (i.from / MS, i.to / MS));
    all.filter(|(from, to)| from < to).collect()
}

fn bounds(time: &TimeBounds) -> [Vec<(i64, i64)>; 2] {
    [&time.at_least, &time.at_most].map(|periods| in_ms(&periods.intervals))
}

fn no_leader(leadership: &Leadership) -> [Vec<(i64, i64)>; 2] {
    bounds(leadership.no_leader.as_ref().unwrap())
}

/// Worker 1 is elected at 3 s, and worker 0 steps down between 5 s and 5.2 s.
fn overlapping(s: Script) -> Script {
    let s = claim(elect(elect(s, 0, 1000), 1, 3000), 0, 4900);
    let s = tick(s, 5000).t(5200).lost(0, "w0", 1, 5000);
    claim(drain(s, 6000), 1, 6001)
}

#[test]
fn two_leaders_last_until_the_old_one_steps_down_and_the_start_is_no_outage() {
    let found = election(&overlapping(script()));
    assert_eq!(bounds(&found.two_leaders), [[(3000, 5000)], [(3000, 5200)]]);
    assert_eq!(no_leader(&found), [[], []]);
}

#[test]
fn a_killed_leader_stops_between_its_last_claim_and_its_exit() {
    let s = claim(elect(script(), 0, 0), 0, 900).t(1000);
    let s = elect(s.named("w0", "exit", "{}"), 1, 2000);
    let found = election(&claim(drain(s, 3000), 1, 3001));
    assert_eq!(no_leader(&found), [[(1000, 2000)], [(900, 2000)]]);
    assert_eq!(found.two_leaders.at_most.total, 0);
}

#[test]
fn a_paused_leader_leads_again_only_when_it_resumes() {
    let s = elect(script(), 0, 0).t(500).fault_on("pause", "worker:0");
    let s = elect(s, 1, 2000).t(4000).fault_off("pause", "worker:0");
    let s = claim(s, 0, 4100).t(4300).lost(0, "w0", 1, 4100);
    let found = election(&claim(drain(s, 5000), 1, 5001));
    assert_eq!(no_leader(&found), [[(500, 2000)], [(500, 2000)]]);
    assert_eq!(bounds(&found.two_leaders), [[(4000, 4100)], [(4000, 4300)]]);
}

#[test]
fn a_leader_that_resigns_after_the_load_led_to_its_end() {
    let s = drain(elect(script(), 0, 0), 900).t(950).rel(0, "w0", 1);
    let found = election(&elect(s.held(0, true), 1, 2000));
    assert_eq!(no_leader(&found), [[], []]);
    assert_eq!(found.terms.len(), 1);
}

#[test]
fn terms_that_the_fold_has_archived_still_count() {
    let term = |s: Script, n: u64| {
        let s = s.t(n as i64 * 10).acq(0).got(0, "a", n);
        s.t(n as i64 * 10 + 7).rel(0, "a", n).held(0, true)
    };
    let found = election(&drain((0..200).fold(script(), term), 2000));
    assert_eq!(no_leader(&found)[0].len(), 200);
}

#[test]
fn without_an_election_only_two_self_renewing_leaders_are_reported() {
    let found = |s: Script| judge_events(&s.facts, &s.events).leadership().to_vec();
    assert_eq!(found(overlapping(script())), []);
    assert_eq!(found(drain(elect(with(SELF_RENEWING), 0, 0), 900)), []);
    let two = &found(overlapping(with(SELF_RENEWING)))[0];
    assert_eq!(bounds(&two.two_leaders)[0], [(3000, 5000)]);
    assert_eq!(two.no_leader, None);
}

/// A simulated worker, which knows its true state.
#[derive(Clone, Copy, Default)]
struct Candidate {
    fence: Option<u64>,
    /// It stopped believing at this millisecond, but has not reported that yet.
    stopped: Option<i64>,
    paused: bool,
}

/// Plays one step in each millisecond. Returns the history, and the true number of leaders in each.
fn simulate(steps: &[(u64, u8)], reports_at_once: bool) -> (Script, Vec<usize>) {
    let (mut s, mut leaders) = (script(), Vec::new());
    let mut all = [Candidate::default(); 3];
    for (ms, &(w, action)) in (0..).zip([(0, 0)].iter().chain(steps)) {
        let (c, owner, next) = (&mut all[w as usize], format!("w{w}"), tick(s, ms));
        let pause = |s: Script, action, done| {
            let (id, target) = (format!("p{w}"), format!("worker:{w}"));
            s.fault_event(&id, "pause", action, "started", &target)
                .fault_event(&id, "pause", action, done, &target)
        };
        s = match (action, c.fence) {
            (4, _) => {
                c.paused = !c.paused;
                if c.paused {
                    pause(next, "install", "installed")
                } else {
                    pause(next, "heal", "healed")
                }
            }
            _ if c.paused => next,
            (0, None) => {
                c.fence = Some(ms as u64);
                next.acq(w).got(w, &owner, ms as u64)
            }
            (1, Some(fence)) if c.stopped.is_none() => next.claims(w, &owner, fence, ms),
            (2, Some(_)) if !reports_at_once => {
                c.stopped.get_or_insert(ms);
                next
            }
            (3, Some(fence)) => {
                let noticed = std::mem::take(c).stopped.unwrap_or(ms);
                next.lost(w, &owner, fence, noticed)
            }
            _ => next,
        };
        let leads = |c: &&Candidate| c.fence.is_some() && c.stopped.is_none() && !c.paused;
        leaders.push(all.iter().filter(leads).count());
    }
    let end = leaders.len() as i64;
    s = drain(s, end);
    for (w, c) in (0..).zip(all) {
        if let Some(fence) = c.fence.filter(|_| c.stopped.is_none()) {
            s = s.claims(w, &format!("w{w}"), fence, end);
        }
    }
    (s, leaders)
}

/// Whether `periods` covers the middle of each of the first `n` milliseconds.
fn sampled(periods: &Periods, n: usize) -> Vec<bool> {
    let covers = |time| (periods.intervals.iter()).any(|i| (i.from..i.to).contains(&time));
    (0..n as i64).map(|ms| covers(ms * MS + MS / 2)).collect()
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(46),
        ..ProptestConfig::with_cases(fencepost_testkit::proptest_cases(50))
    })]

    #[test]
    fn the_bounds_enclose_the_truth_and_meet_if_losses_are_reported_at_once(
        steps in prop::collection::vec((0..3u64, 0..5u8), 1..120),
        reports_at_once: bool,
    ) {
        let (s, leaders) = simulate(&steps, reports_at_once);
        let found = election(&s);
        let none = found.no_leader.as_ref().unwrap();
        for (time, wanted) in [(&found.two_leaders, 2..4), (none, 0..1)] {
            let truth: Vec<bool> = leaders.iter().map(|n| wanted.contains(n)).collect();
            let [least, most] = [&time.at_least, &time.at_most].map(|p| sampled(p, truth.len()));
            for ms in 0..truth.len() {
                prop_assert!(least[ms] <= truth[ms] && truth[ms] <= most[ms], "at {ms} ms");
            }
            if reports_at_once {
                prop_assert_eq!((&least, &most), (&truth, &truth));
                let stretches = || truth.split(|holds| !holds).map(|part| part.len() as i64);
                let rounded = |ns: i64| (ns + MS / 2) / MS;
                prop_assert_eq!(rounded(time.at_least.total), stretches().sum::<i64>());
                prop_assert_eq!(Some(rounded(time.at_most.longest)), stretches().max());
            }
        }
    }
}
