//! Makes the clocks of processes jump, for a case that needs a wrong clock or much time.

use fencepost_history::FaultKind;
use fencepost_history::body::FaultStatus;
use fencepost_nemesis::presets::{self, Preset};
use fencepost_nemesis::{Env, Fault, Handle, Order, Proc, ProcId};

use super::proof::Stop;

#[derive(Clone, Copy)]
pub(crate) enum Clocks {
    Wall,
    /// The wall clock and the monotonic clock.
    Both,
}

/// A jump of a clock that this machine can inject.
pub(crate) struct Jump<'a> {
    fault: Box<dyn Fault>,
    env: &'a dyn Env,
    targets: Vec<Proc>,
    /// Whose clock it is, such as "the worker's".
    whose: &'static str,
}

fn impossible(whose: &str, why: impl std::fmt::Display) -> Stop {
    Stop::Unsupported(format!("this machine cannot skew {whose} clock: {why}"))
}

impl<'a> Jump<'a> {
    pub(crate) fn prepare(
        env: &'a dyn Env,
        targets: Vec<Proc>,
        whose: &'static str,
        clocks: Clocks,
        seconds: f64,
    ) -> Result<Jump<'a>, Stop> {
        let Preset { fault, .. } = match clocks {
            Clocks::Wall => presets::jump_wall_clock(seconds),
            Clocks::Both => presets::jump_both_clocks(seconds),
        };
        let available = fault.available(env, &Order::default(), &targets);
        available.map_err(|why| impossible(whose, why))?;

        Ok(Jump {
            fault,
            env,
            targets,
            whose,
        })
    }

    pub(crate) fn kind(&self) -> FaultKind {
        self.fault.kind()
    }

    pub(crate) fn targets(&self) -> Vec<ProcId> {
        Proc::ids(&self.targets)
    }

    /// Returns the handle that undoes the jump, and whether the jump has provably taken effect.
    pub(crate) async fn inject(&self) -> (Option<Box<dyn Handle>>, Result<(), Stop>) {
        let order = Order::default();
        let installed = self.fault.install(self.env, &order, &self.targets).await;

        let effect = match (installed.receipt.status, installed.receipt.reason) {
            (FaultStatus::Installed, _) => Ok(()),
            (_, Some(why)) => Err(impossible(self.whose, why)),
            (_, None) => Err(Stop::Missing(format!("{} clock did not jump", self.whose))),
        };
        (installed.handle, effect)
    }
}
