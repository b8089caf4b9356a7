//! Lets a day pass, on the servers' wall clocks while the lock is unused, or on the clocks of its
//! holder. This exposes state that expires, such as a counter of fencing tokens or a pooled
//! connection.

use std::time::Duration;

use fencepost_history::names;
use fencepost_nemesis::Env;

use super::calls::proved;
use super::case::ClientCase;
use super::{acquires, faults, releases};
use crate::lock::Actor::A;
use crate::lock::Target;
use crate::workers::clocks::{Clocks, Jump};
use crate::workers::proof::{Proved, Stop};

/// It is longer than a day, which is a common time to keep a key.
const AGE: Duration = Duration::from_secs(25 * 3600);

/// Has client A acquire and release the lock while the servers' clocks are ahead.
pub(super) async fn return_next_day(case: &mut ClientCase) -> Result<Proved, Stop> {
    let env = (case.servers.as_ref()).and_then(|cluster| cluster.env.clone());
    let env = env.ok_or_else(|| Stop::NotApplicable("there are no servers".into()))?;
    let jump = Jump::prepare(
        &*env,
        env.procs(),
        "the servers'",
        Clocks::Wall,
        AGE.as_secs_f64(),
    )?;

    let fault = case.begin_fault(names::NEXT_DAY.into(), jump.kind(), jump.targets());
    let (handle, effect) = jump.inject().await;
    let evidence = effect.map(|()| "the servers read the later time".into());
    let mut result = case.recorder.confirm_fault(Some(fault), evidence);
    if result.is_ok() {
        result = take_turn(case).await;
    }

    if let Some(mut handle) = handle {
        handle.heal(&*env).await;
    }
    case.recorder.heal_fault(Some(fault), || {});
    result
}

async fn take_turn(case: &mut ClientCase) -> Result<Proved, Stop> {
    let outcome = acquires::try_once(case, A, Target::LOCK, Duration::ZERO).await?;
    if !outcome.is_grant() {
        // A signature or a certificate may be valid only at the true time.
        let why = format!("A {outcome} while the servers' clocks were ahead");
        return Err(Stop::NotApplicable(why));
    }

    releases::release_fully(case, A, &case.name.clone()).await?;
    Ok(proved(A, &outcome))
}

/// Lets a day pass for client A. Its new connections are held, so a client that replaces the
/// connection of its lock cannot find out in time that it has ended its own hold.
pub(super) async fn age_client(case: &mut ClientCase) -> Result<Proved, Stop> {
    case.process_of_a().proxy().hold_new_connections();
    faults::jump(case, names::AGED_CLIENT, Clocks::Both, AGE.as_secs_f64()).await
}
