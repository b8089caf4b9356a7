//! Tests `fencepost run` with its servers in Docker containers. Tests that need a real Docker
//! engine are marked `#[ignore]`, so they run only on request.

mod compose;
mod engines;
mod layouts;
mod mock;
mod registry;

use crate::common::*;

fn as_expected(line: &str) {
    let dir = tempfile::tempdir().unwrap();
    let out = fencepost(dir.path(), &format!("run {line} --on docker --out run"));
    assert_eq!(code(&out), 0, "{line}: {}", told(&out));
    nothing_left(&dir.path().join("run"));
}

#[test]
#[ignore = "needs root and Docker"]
fn the_kleppmann_pause_on_a_real_redis() {
    as_expected("kleppmann-pause --system redis --seed 1");
}

#[test]
#[ignore = "needs root and Docker"]
fn the_fenced_variant_on_a_real_redis() {
    as_expected("kleppmann-pause-fenced --system redis --seed 1");
}

#[test]
#[ignore = "needs root and Docker"]
fn a_healthy_redis() {
    as_expected("healthy --system redis --seed 1");
}

#[test]
#[ignore = "needs root and Docker"]
fn the_fenced_variant_on_a_real_zookeeper() {
    as_expected("kleppmann-pause-fenced --system zookeeper --seed 1");
}

#[test]
#[ignore = "needs root and Docker"]
fn etcd_gives_no_lock_twice_when_its_leader_is_killed() {
    as_expected("leader-kill --seed 1");
}

#[test]
#[ignore = "needs root and Docker"]
fn a_postgres_lock_ends_with_its_connection() {
    as_expected("postgres-connection-lost --seed 1");
}

#[test]
#[ignore = "needs root and Docker"]
fn redlock_breaks_when_a_clock_jumps() {
    as_expected("redlock-clock-jump --seed 1");
}

#[test]
#[ignore = "needs root and Docker"]
fn fifty_waiters_are_woken_one_by_one() {
    as_expected("fifo-waiters --system zookeeper --seed 1");
}

#[test]
#[ignore = "needs root and Docker"]
fn systems_that_a_file_describes_give_no_lock_twice() {
    for system in ["valkey", "mariadb", "nats", "skip-locked"] {
        as_expected(&format!("holder-cut-off --system {system} --seed 1"));
    }
}

#[test]
#[ignore = "needs root and Docker"]
fn a_server_that_exits_at_startup_is_reported_with_its_log() {
    let dir = tempfile::tempdir().unwrap();
    let at_once = "like = 'redis'\nargs = ['--protected-mod', 'no']".to_string();
    let image = fencepost_systems::images::recipe_of("redis").unwrap().tag();
    let later = format!(
        "client = 'redis'\nimage = '{image}'\nport = 6379\nprogram = 'sh'\n\
         args = ['-c', 'sleep 1; echo no licence; exit 7']\n[promises]\nlease = true"
    );
    for (system, quoted) in [(at_once, "protected-mod"), (later, "no licence")] {
        std::fs::write(dir.path().join("typo.toml"), system).unwrap();
        let out = fencepost(dir.path(), "run healthy --system typo.toml --on docker");
        assert_eq!(code(&out), 3, "{}", told(&out));
        assert!(told(&out).contains("exited at startup"), "{}", told(&out));
        assert!(told(&out).contains(quoted), "{}", told(&out));
    }
}
