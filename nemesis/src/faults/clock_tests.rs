#![allow(clippy::unwrap_used)]
use fencepost_history::body::FaultStatus;
use fencepost_testkit::needs::require;

use super::*;
use crate::testing::{Started, TestEnv, block_on, order};
use crate::vdso::image::Image;

pub(super) const N: ProcId = ProcId::Node(0);

pub(super) fn require_clock_faults() {
    let s = Started::shell("sleep 600");
    let able = patch::supported().and_then(|()| s.clocks());
    able.expect("this test needs clock faults");
}

pub(super) async fn install(env: &TestEnv, p: &Proc, params: Value) -> Installed {
    let fault: Clock = serde_json::from_value(params).unwrap();
    let o = order("clock", "node:0", json!({}));
    let targets = std::slice::from_ref(p);
    fault.available(env, &o, targets).unwrap();
    fault.install(env, &o, targets).await
}

/// Starts processes that read the clock constantly, so that they are often stopped in the vDSO.
fn busy() -> Started {
    let reads = "perl -MTime::HiRes=time -e 'while (1) { time }'";
    require(&["perl"]);
    Started::shell(&format!("{reads} & {reads} & wait"))
}

fn every_shape() -> [Value; 6] {
    [
        json!({"jump_s": 3600}),
        json!({"jump_s": -86400, "clock": "both"}),
        json!({"jump_s": 5, "clock": "monotonic"}),
        json!({"rate": 1.5, "clock": "both"}),
        json!({"rate": 0.5}),
        json!({"jump_s": 10, "strobe_ms": 50}),
    ]
}

#[test]
#[ignore = "needs ptrace"]
fn a_kept_jump_outlives_its_healing_but_not_the_nemesis() {
    require_clock_faults();
    let s = Started::shell("sleep 600");
    let p = s.proc(N);
    let mut nemesis = crate::Nemesis::new(TestEnv::of([p.clone()]).shared());
    block_on(async {
        let jump = json!({"jump_s": 60, "clock": "monotonic", "keep": true});
        let prepared = nemesis.prepare(order("clock", "node:0", jump)).await;
        assert!(nemesis.install(prepared.ok().unwrap()).await.took_hold());
        let healed = nemesis.heal("f1").await.unwrap();
        assert_eq!(healed.status, FaultStatus::Healed);
    });
    assert!(true_before(p.root).is_err());
    drop(nemesis);
    true_before(p.root).unwrap();
}

#[test]
#[ignore = "needs ptrace and perl"]
fn every_shape_shows_and_heals_to_the_same_bytes() {
    require_clock_faults();
    let s = busy();
    std::thread::sleep(Duration::from_millis(100));
    let p = s.proc(N);
    let env = TestEnv::of([p.clone()]);
    let pids = p.pids().unwrap();
    let before: Vec<Image> = pids.iter().map(|pid| Image::of(*pid).unwrap()).collect();
    block_on(async {
        for params in every_shape() {
            let host = (bend::wall_now(), std::time::Instant::now());
            let mut done = install(&env, &p, params.clone()).await;
            assert_eq!(
                done.receipt.status,
                FaultStatus::Installed,
                "{params} {:?}",
                done.receipt
            );
            let again = install(&env, &p, params.clone()).await;
            assert_eq!(
                again.receipt.status,
                FaultStatus::Indeterminate,
                "already skewed"
            );
            let neighbour = Started::shell("sleep 600");
            std::thread::sleep(Duration::from_millis(30));
            true_before(neighbour.pid()).unwrap();
            let passed = bend::wall_now() - host.0 - host.1.elapsed().as_nanos() as i64;
            assert!(passed.abs() < 50_000_000, "the host keeps its time");
            let healed = done.handle.as_mut().unwrap().heal(&env).await;
            assert_eq!(healed.status, FaultStatus::Healed, "{params} {healed:?}");
            for (pid, was) in pids.iter().zip(&before) {
                assert_eq!(Image::of(*pid).unwrap(), *was, "{params}");
            }
        }
    });
    assert_eq!(p.pids().unwrap(), pids, "nobody crashed");
}

#[test]
#[ignore = "needs ptrace"]
fn a_patch_that_does_nothing_is_not_called_installed() {
    require_clock_faults();
    let s = Started::shell("sleep 600");
    let p = s.proc(N);
    let env = TestEnv::of([p.clone()]);
    // Wait for the exec. Until then the child has our vDSO, at another address.
    s.clocks().unwrap();
    let was = Image::of(s.pid()).unwrap();
    for params in every_shape() {
        let asked: Clock = serde_json::from_value(params.clone()).unwrap();
        let done = block_on(bend(
            &env,
            std::slice::from_ref(&p),
            asked.bends(),
            |pid, _| patch::install(pid, &Bends::default()),
        ));
        assert_eq!(
            done.receipt.status,
            FaultStatus::Indeterminate,
            "{params} {:?}",
            done.receipt
        );
        drop(done);
        true_before(s.pid()).unwrap();
        assert_eq!(Image::of(s.pid()).unwrap(), was, "{params}");
    }
}

/// Whether this is a shell with children, as opposed to a fork that is about to call exec.
fn is_shell(pid: &i32) -> bool {
    let children = std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"));
    children.is_ok_and(|c| !c.trim().is_empty())
}

#[test]
#[ignore = "needs ptrace"]
fn forks_inherit_and_are_healed_and_drop_heals() {
    require_clock_faults();
    // The subshell is forked after the fault and does not exec, so it inherits the patched vDSO.
    let s = Started::shell("sleep 1; (while :; do sleep 0.05; done) & wait");
    std::thread::sleep(Duration::from_millis(50));
    let p = s.proc(N);
    let env = TestEnv::of([p.clone()]);
    block_on(async {
        let done = install(&env, &p, json!({"jump_s": 3600})).await;
        assert_eq!(
            done.receipt.status,
            FaultStatus::Installed,
            "{:?}",
            done.receipt
        );
        let deadline = Instant::now() + Duration::from_secs(60);
        let bent = |pid: &i32| {
            let off = readback::clocks(*pid).map_or(0, |(wall, _)| wall - bend::wall_now());
            (off - 3_600_000_000_000).abs() < 10_000_000_000
        };
        let child = loop {
            let others = p.pids().unwrap().into_iter().filter(|pid| *pid != p.root);
            // `sleep` gets a fresh vDSO when it calls exec, so look for the subshell.
            if let Some(child) = others.filter(is_shell).find(bent) {
                break child;
            }
            assert!(Instant::now() < deadline, "no fork has inherited the bend");
            std::thread::sleep(Duration::from_millis(20));
        };
        drop(done);
        true_before(child).unwrap();
        true_before(p.root).unwrap();
    });
}

#[test]
#[ignore = "needs ptrace"]
fn killed_while_bent_heals_and_a_stopped_process_is_refused() {
    require_clock_faults();
    let s = Started::shell("sleep 600");
    s.clocks().unwrap();
    let p = s.proc(N);
    let env = TestEnv::of([p.clone()]);
    block_on(async {
        let mut done = install(&env, &p, json!({"jump_s": 3600})).await;
        assert_eq!(done.receipt.status, FaultStatus::Installed);
        drop(s);
        let healed = done.handle.as_mut().unwrap().heal(&env).await;
        assert_eq!(healed.status, FaultStatus::Healed, "{healed:?}");

        let s = Started::shell("sleep 600");
        let p = s.proc(N);
        let pid = nix::unistd::Pid::from_raw(p.root);
        nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGSTOP).unwrap();
        std::thread::sleep(Duration::from_millis(20));
        let fault: Clock = serde_json::from_value(json!({"jump_s": 1})).unwrap();
        let o = order("clock", "node:0", json!({}));
        assert!(fault.available(&env, &o, std::slice::from_ref(&p)).is_err());
    });
}

#[test]
fn what_is_refused() {
    for bad in [
        json!({}),
        json!({"rate": 1.0}),
        json!({"rate": -1.0}),
        json!({"strobe_ms": 100}),
        json!({"jump_s": 1e12}),
        json!({"jump_s": 1, "strobe_ms": 0.1}),
    ] {
        let fault: Clock = serde_json::from_value(bad.clone()).unwrap();
        assert!(fault.check().is_err(), "{bad}");
    }
    assert!(serde_json::from_value::<Clock>(json!({"jump": 1})).is_err());
}

#[test]
fn a_long_stop_of_a_target_is_in_the_receipt() {
    let mut stalls = Stalls::default();
    assert!(stalls.add_to(Receipt::installed()).evidence.is_empty());

    stalls.measure(ProcId::Node(1), || {
        std::thread::sleep(NOTABLE_STALL + Duration::from_millis(10))
    });
    let evidence = stalls.add_to(Receipt::installed()).evidence;

    assert!(evidence[STALLED_MS]["node:1"].as_u64().unwrap() >= 260);
}
