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
    /// `deadline_check`: refuse to write after the worker's own deadline. Default true.
    pub deadline_check: bool,
    /// `margin_ms`: see [`Margin`].
    pub margin: Margin,
    /// `grace_ms`: how long past its deadline a grant is in jeopardy before it is lost. Default 0.
    pub grace: Duration,
    /// Whether the worker's own deadline ends a grant. The seeded bugs `dead-watchdog`,
    /// `hung-renewal` and `told-losses` turn it off.
    pub own_deadline: bool,
    /// The watchdog stops silently after this many renewals (`dead-watchdog`).
    pub renewals: Option<u32>,
    /// A write is acknowledged immediately but sent after the release (`early-release`).
    pub works_on: bool,
    /// The watchdog hangs forever if a renewal gets no response (`hung-renewal`).
    pub hangs: bool,
    /// The response to a successful renewal is treated as lost, and the lease is abandoned
    /// immediately (`gives-up`).
    pub gives_up: bool,
}

impl Behaviour {
    /// # Errors
    /// Fails if a parameter has the wrong type.
    pub(crate) fn from(params: &Params, mistake: Option<&Mistake>) -> Result<Self, ConfError> {
        let margin: Option<i64> = param(params, "margin_ms", None)?;
        let errs = |name| mistake.is_some_and(|m| m.name == name);
        let (dead, hangs) = (errs("dead-watchdog"), errs("hung-renewal"));
        Ok(Behaviour {
            watchdog: param(params, "watchdog", true)?,
            deadline_check: param(params, "deadline_check", true)?,
            margin: Margin(margin),
            grace: Duration::from_millis(param::<u32>(params, "grace_ms", 0)?.into()),
            own_deadline: !(dead || hangs || errs("told-losses")),
            renewals: dead.then_some(1),
            works_on: errs("early-release"),
            hangs,
            gives_up: errs("gives-up"),
        })
    }
}
