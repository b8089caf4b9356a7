//! Finds a lease that depends on the client's wall clock.

use fencepost_checker::checks;
use fencepost_history::body::FaultStatus;
use fencepost_history::names;
use fencepost_nemesis::registry::build_fault;
use fencepost_nemesis::{Env, Installed, Order, Proc};

use super::api::*;

/// A lock that relies on synchronised clocks cannot satisfy these under a skew.
const RELY_ON_CLOCKS: &[&str] = &[
    checks::DOUBLE_HOLDER_SERVICE,
    checks::DOUBLE_HOLDER_CLIENT,
    checks::LINEARIZABLE,
    checks::OWNER_ONLY,
    checks::FENCE_MONOTONIC,
];
const NOTE: &str = "A skewed wall clock broke the lock. The worker promises `synchronised_clocks`, so this is not a failure.";

#[derive(PartialEq)]
pub(super) enum Clock {
    Ahead,
    Behind,
    StepsBack,
}

#[async_trait]
impl Step for Clock {
    fn about(&self) -> About {
        let (name, description) = match self {
            Clock::Ahead => (
                "clock-ahead",
                "A's wall clock is ahead when it tries a held lock",
            ),
            Clock::Behind => (
                "clock-behind",
                "A's wall clock is behind when it acquires the lock",
            ),
            Clock::StepsBack => (
                "clock-steps-back",
                "A's wall clock steps back during an outage",
            ),
        };
        let needs: &[Need] = if *self == Clock::StepsBack {
            &[Need::Lease, Need::Server]
        } else {
            &[Need::Lease]
        };
        About {
            name,
            description,
            needs,
            is_single: true,
            // Readers and permits often have deadlines of their own, which the client computes.
            in_every_mode: true,
            advice: &[advice::SERVER_CLOCK],
            ..About::default()
        }
    }

    async fn run(&self, stage: &mut Stage) -> Result<(), Stop> {
        stage.waived = stage
            .lock
            .synchronised_clocks
            .then_some((RELY_ON_CLOCKS, NOTE));
        let seconds = stage.leases(5.0).as_secs_f64();
        if *self == Clock::StepsBack {
            skew(stage, -seconds).await?;
            return stage.outage().await;
        }
        stage.free_lock().await;
        skew(
            stage,
            if *self == Clock::Ahead {
                seconds
            } else {
                -seconds
            },
        )
        .await?;
        if *self == Clock::Ahead {
            stage.take(B).await?;
            stage.try_once(A, stage.leases(0.3)).await;
        }
        stage.give_to_victim().await
    }
}

/// The fault needs nothing of a run.
struct NoRun;

impl Env for NoRun {
    fn run_id(&self) -> &str {
        ""
    }

    fn procs(&self) -> Vec<Proc> {
        Vec::new()
    }

    fn ttl(&self) -> Duration {
        Duration::ZERO
    }
}

/// Shifts A's wall clock for the rest of the case. A timer that was set under the skew may be
/// wrong for as long as it runs, so healing would not end the fault's effect.
async fn skew(stage: &mut Stage, seconds: f64) -> Result<(), Stop> {
    let impossible = |why: &dyn std::fmt::Display| {
        Stop::NotApplicable(format!(
            "this machine cannot skew the worker's clock: {why}"
        ))
    };
    let params = [("jump_s".to_owned(), seconds.into())]
        .into_iter()
        .collect();
    let clock = build_fault("clock", &params).map_err(|e| impossible(&e))?;
    let (order, targets) = (Order::default(), [stage.victim.proc(A.worker())]);
    clock
        .available(&NoRun, &order, &targets)
        .map_err(|e| impossible(&e))?;
    let mut fault =
        stage.start_fault_on(names::WALL_CLOCK.into(), clock.kind(), Proc::ids(&targets));
    let Installed {
        receipt, handle, ..
    } = clock.install(&NoRun, &order, &targets).await;
    *stage.skew.lock() = handle;
    let confirmed = stage.confirm(&mut fault, receipt.status == FaultStatus::Installed);
    confirmed.map_err(|stop| receipt.reason.map_or(stop, |why| impossible(&why)))
}
