//! Parses the parameters that control how the built-in worker treats its leases, with any lock
//! client. For example, `watchdog` renews leases in the background, and `deadline_check` refuses a
//! write once the worker considers its lease expired. Some seeded bugs are switched on here too.

use std::time::Duration;

use super::grants::Margin;
use crate::locks::client::{ConfError, Mistake, param};
use crate::protocol::Params;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Behaviour {
    /// `watchdog`: renew at a third of the TTL. Default true.
    pub watchdog: bool,
    /// `deadline_check`: refuse to write past the own deadline. Default true.
    pub deadline_check: bool,
    /// `margin_ms`: see [`Margin`].
    pub margin: Margin,
    /// `grace_ms`: how long past its deadline a grant is in jeopardy before it is lost. Default 0.
    pub grace: Duration,
    /// Whether the own deadline ends a grant. Off in `dead-watchdog`, `hung-renewal`,
    /// `told-losses`.
    pub own_deadline: bool,
    /// The watchdog ends silently after so many renewals (`dead-watchdog`).
    pub renewals: Option<u32>,
    /// A write is answered at once and goes out after the release (`early-release`).
    pub works_on: bool,
    /// The watchdog hangs for ever in a renewal without an answer (`hung-renewal`).
    pub hangs: bool,
    /// The answer to a renewal that was applied is lost, and the lease given up at once
    /// (`gives-up`).
    pub gives_up: bool,
}

impl Behaviour {
    /// # Errors
    /// A parameter of the wrong kind.
    pub(crate) fn from(params: &Params, mistake: Option<&Mistake>) -> Result<Self, ConfError> {
        let margin: Option<u64> = param(params, "margin_ms", None)?;
        let errs = |name| mistake.is_some_and(|m| m.name == name);
        let (dead, hangs) = (errs("dead-watchdog"), errs("hung-renewal"));
        Ok(Behaviour {
            watchdog: param(params, "watchdog", true)?,
            deadline_check: param(params, "deadline_check", true)?,
            margin: Margin(margin.map(Duration::from_millis)),
            grace: Duration::from_millis(param::<u32>(params, "grace_ms", 0)?.into()),
            own_deadline: !(dead || hangs || errs("told-losses")),
            renewals: dead.then_some(1),
            works_on: errs("early-release"),
            hangs,
            gives_up: errs("gives-up"),
        })
    }
}
