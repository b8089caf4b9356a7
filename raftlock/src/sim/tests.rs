#![cfg(test)]
#![allow(clippy::unwrap_used)]

use super::*;

fn number(name: &str, default: u64) -> u64 {
    std::env::var(name)
        .ok()
        .and_then(|text| text.parse().ok())
        .unwrap_or(default)
}

/// Runs the seeds on all cores. Returns the summary of those that pass, and those that fail.
fn seeds(first: u64, count: u64) -> (Summary, Vec<u64>) {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let (mut total, mut failed) = (Summary::default(), Vec::new());
    std::thread::scope(|scope| {
        let start = |core| {
            let share = (first..first + count).skip(core).step_by(cores);
            scope.spawn(|| run_seeds(share))
        };
        for thread in (0..cores).map(start).collect::<Vec<_>>() {
            let (summary, own) = thread.join().unwrap();
            total.add(&summary);
            failed.extend(own);
        }
    });
    (total, failed)
}

fn run_seeds(seeds: impl Iterator<Item = u64>) -> (Summary, Vec<u64>) {
    let (mut total, mut failed) = (Summary::default(), Vec::new());
    for seed in seeds {
        let run = Run::of(seed, None);
        if let Some(file) = std::env::var_os("FENCEPOST_HISTORY") {
            std::fs::write(file, record::text(&run.events)).unwrap();
        }
        match run.judge() {
            Ok(summary) => total.add(&summary),
            Err(broken) => {
                println!(
                    "seed {seed}: {broken}\nrepeat: FENCEPOST_FIRST_SEED={seed} FENCEPOST_SEEDS=1 cargo test -p raftlock --lib sim::tests::seeds_hold -- --nocapture"
                );
                failed.push(seed);
            }
        }
    }
    (total, failed)
}

/// raftlock/docs/internals.md says how to run more.
#[test]
fn seeds_hold() {
    let begun = std::time::Instant::now();
    let (first, count) = (
        number("FENCEPOST_FIRST_SEED", 1),
        number("FENCEPOST_SEEDS", fencepost_testkit::cases(10)),
    );
    let (total, failed) = seeds(first, count);
    println!("{count} seeds in {:?}: {total:?}", begun.elapsed());
    assert!(failed.is_empty(), "these do not hold: {failed:?}");
    for check in [
        "double-holder.service",
        "fence-monotonic",
        "owner-only",
        "fair",
        "freed-in-time",
        "linearizable",
        "available",
    ] {
        let exercised = total.exercised[check];
        assert!(
            count < 10 || exercised > count / 2,
            "{check} had little to look at: {exercised} in {count} seeds"
        );
    }
    for what in [
        "moves", "replaced", "grown", "shrunk", "upgraded", "restored",
    ] {
        assert!(
            count < 100 || total.exercised.contains_key(what),
            "nothing of {what} in {count} seeds"
        );
    }
}

#[test]
fn a_seed_gives_the_same_history() {
    for seed in [7, 18, 1_000_003] {
        let first = record::text(&Run::of(seed, None).events);
        let second = record::text(&Run::of(seed, None).events);
        let same = first
            .iter()
            .zip(&second)
            .take_while(|(left, right)| left == right);
        let lines = same.filter(|(left, _)| **left == b'\n').count();
        assert!(
            first == second,
            "seed {seed}: they differ after {lines} lines"
        );
    }
}

/// A seeded bug must be detected within this many seeds.
const FLAW_SEEDS: u64 = 300;

/// Asserts that `look` detects the bug in some seed's run, and prints the first such seed.
fn is_found(flaw: Flaw, look: fn(&Run) -> Option<String>) {
    let found = (1..=number("FENCEPOST_FLAW_SEEDS", FLAW_SEEDS))
        .find_map(|seed| Some((seed, look(&Run::of(seed, Some(flaw)))?)));
    match found {
        Some((seed, broken)) => println!("{flaw:?}: seed {seed}: {broken}"),
        None => panic!("{flaw:?} was not found: the simulation does not look there"),
    }
}

macro_rules! found {
    ($($test:ident: $flaw:ident,)*) => {
        $(#[test] #[ignore = "slow"] fn $test() { is_found(Flaw::$flaw, |run| run.judge().err()); })*
    };
}

found! {
    flaw_skip_sync: SkipSync,
    flaw_no_extension: NoExtension,
    flaw_token_from_memory: TokenFromMemory,
    flaw_release_by_anyone: ReleaseByAnyone,
    flaw_grant_to_dead: GrantToDead,
    flaw_clock_in_apply: ClockInApply,
    flaw_no_dedup: NoDedup,
    flaw_snapshot_without_sessions: SnapshotWithoutSessions,
    flaw_keep_old_segments: KeepOldSegments,
    flaw_leave_at_once: LeaveAtOnce,
    flaw_move_without_freeze: MoveWithoutFreeze,
    flaw_move_without_tokens: MoveWithoutTokens,
    flaw_move_without_grants: MoveWithoutGrants,
    flaw_guests_stay: GuestsStay,
    flaw_upgrade_without_all: UpgradeWithoutAll,
    flaw_restore_without_epoch: RestoreWithoutEpoch,
}

/// The bug must be detected through its effect on leases and reads, not through some other failure.
#[test]
#[ignore = "slow"]
fn flaw_keepalive_without_quorum() {
    is_found(Flaw::KeepaliveWithoutQuorum, |run| {
        let fits = |why: &&String| {
            ["prolonged a lease", "before its lease", "a read after"]
                .iter()
                .any(|what| why.contains(what))
        };
        run.broken.iter().find(fits).cloned()
    });
}

/// Detects the bug from the votes themselves. A replica that stops because of its log does not
/// count.
fn forgotten_vote(run: &Run) -> Option<String> {
    let of_votes = |broken: &&String| broken.contains(votes::BROKEN);
    run.broken.iter().find(of_votes).cloned()
}

#[test]
#[ignore = "slow"]
fn flaw_forget_vote() {
    is_found(Flaw::ForgetVote, forgotten_vote);
}

#[test]
#[ignore = "slow"]
fn flaw_admit_wiped() {
    is_found(Flaw::AdmitWiped, forgotten_vote);
}
