//! Tries a worker's own store out before its cases, to learn whether it needs the worker's lock,
//! and which requests it sends.
//!
//! Chosen tokens make a case fast, because no lease has to expire. They are used if the worker has
//! no lock, or if the store rejects a late write without that lock's help.

use std::time::Duration;

use fencepost_history::{F, Refusal};
use fencepost_testbed::RunError;
use fencepost_workloads::protocol::{Answer, DeclaredStore, Tokens};

use super::bench::{Bench, has_failed_release};
use crate::lock::Actor;
use crate::store::cases::{Access, Requests, WriteKind, rehearsal, trial};
use crate::store::driver::{Holders, StoreDriver, Surveyed};

/// The accesses are rehearsed twice, or up to this often if they may have met requests of the lock.
const MOST_REHEARSALS: usize = 6;

const NEEDS_LOCK: &str = "the store rejected every write, although each holder had a new and higher token. If it checks the lease itself, it needs the real lock: give the worker your lock too (see `fencepost explain testing-a-store`)";

const NEEDS_TOKENS: &str = "the store checks fencing tokens, but the worker's lock returns none. Make the lock return its token, or test the store without the lock (see `fencepost explain testing-a-store`)";

const NEVER_WORKED: &str = "Check that the store connects to the address in its setup, and name another service with --store if it needs one. If the call hangs, check that every read and write commits its transaction";

/// Records the store's requests in `bench`, and returns where the tokens of its cases come from.
pub(super) async fn survey(
    bench: &mut Bench<'_>,
    declared: &DeclaredStore,
) -> Result<Tokens, RunError> {
    let writes = WriteKind::all_of(declared).map_err(|why| RunError::Wrong(why.to_string()))?;
    bench.writes = Vec::from_iter(writes.into_iter().map(|write| Surveyed {
        write,
        requests: Requests::new(),
        begins: declared.begins,
        slowest_call: Duration::ZERO,
    }));

    let mut holders = bench
        .start_holders(Tokens::Chosen)
        .await
        .map_err(RunError::Setup)?;
    if needs_lock(bench, &holders).await? {
        holders = bench
            .start_holders(Tokens::Granted)
            .await
            .map_err(RunError::Setup)?;
    }

    for position in 0..bench.writes.len() {
        let regular = regular_requests(bench, &bench.writes[position], &mut holders).await?;
        let surveyed = &mut bench.writes[position];
        (surveyed.requests, surveyed.slowest_call) = (regular.requests, regular.slowest_call);
    }

    let tokens = holders.tokens;
    bench.put_back(holders);
    Ok(tokens)
}

/// Whether the cases must use the worker's lock. It is an error if they must and there is none.
async fn needs_lock(bench: &Bench<'_>, holders: &Holders) -> Result<bool, RunError> {
    let mut driver = bench.driver(holders, &bench.writes[0], None).undisturbed();
    driver.try_out(&trial()).await;
    let writes = driver.responses(F::Write);
    if writes.is_empty() {
        require_no_error(bench, &driver, holders)?;
    }

    if !bench.store.without_lock {
        let fences_alone = matches!(&writes[..], [_, Answer::Done, Answer::Fail(why), _] if Refusal::StaleFence.is(why));
        if fences_alone && !bench.lock.facts.fence {
            return Err(RunError::Wrong(NEEDS_TOKENS.into()));
        }
        return Ok(!fences_alone);
    }
    if writes.contains(&Answer::Done) {
        return Ok(false);
    }
    require_no_error(bench, &driver, holders)?;
    Err(RunError::Wrong(NEEDS_LOCK.into()))
}

struct Rehearsal {
    requests: Requests,
    slowest_call: Duration,
}

/// The requests that each access sends in every rehearsal. Only those can be stopped reliably. The
/// time is that of the last rehearsal, in which the clients are connected.
///
/// That also leaves out the lock's renewals and polls, which come during an access only by chance.
/// Their text would not do that, because the store may send the same, such as `COMMIT`.
async fn regular_requests(
    bench: &Bench<'_>,
    surveyed: &Surveyed,
    holders: &mut Holders,
) -> Result<Rehearsal, RunError> {
    let mut regular = rehearse(bench, surveyed, holders).await?;
    for _ in 1..MOST_REHEARSALS {
        let mut latest = rehearse(bench, surveyed, holders).await?;
        for (access, sent) in &mut latest.requests {
            let earlier = regular.requests.remove(access).unwrap_or_default();
            sent.retain(|request| earlier.contains(request));
        }
        regular = latest;

        let mut requests = regular.requests.values().flatten();
        let may_be_of_lock = holders.tokens == Tokens::Granted
            && requests.any(|request| bench.lock.sends_in_background(request));
        if !may_be_of_lock {
            break;
        }
    }
    Ok(regular)
}

/// Records the requests of each access. It replaces processes that a failed release may have
/// broken.
async fn rehearse(
    bench: &Bench<'_>,
    surveyed: &Surveyed,
    holders: &mut Holders,
) -> Result<Rehearsal, RunError> {
    let mut driver = bench.driver(holders, surveyed, None).undisturbed();
    driver.try_out(&rehearsal(&surveyed.write)).await;
    require_no_error(bench, &driver, holders)?;
    let is_broken = has_failed_release(&driver);
    let sent = std::mem::take(&mut driver.sent);
    let slowest_call = driver.slowest_call();
    drop(driver);

    if is_broken {
        let fresh = bench.start_holders(holders.tokens).await;
        *holders = fresh.map_err(RunError::Setup)?;
    }
    Ok(Rehearsal {
        requests: Access::REHEARSED.into_iter().zip(sent).collect(),
        slowest_call,
    })
}

/// A rejection may be a bug that the cases report, but after an error they could show nothing.
fn require_no_error(
    bench: &Bench<'_>,
    driver: &StoreDriver<'_>,
    holders: &Holders,
) -> Result<(), RunError> {
    if let Some(failure) = &driver.recorder.failure {
        return Err(RunError::Setup(failure.clone()));
    }
    let Some((call, why)) = driver.first_error() else {
        return Ok(());
    };
    let method = match &driver.surveyed.write.name {
        _ if !call.is_in_history => "begin",
        Some(name) if call.f == F::Write && call.actor == Actor::A => name,
        _ => call.f.name(),
    };
    let what = format!("got an error from {method}() although nothing disturbed it: {why}");
    let mut message = holders.of(call.actor).explain(&what);
    let mut calls = driver.recorder.calls.iter();
    if call.f == F::Read && calls.all(|call| !matches!(call.result, Some((_, Answer::Value(_))))) {
        let service = (bench.store.service.as_ref()).unwrap_or(&bench.lock.facts.name);
        message += &format!(". The store's service is {service}. {NEVER_WORKED}");
    }
    Err(RunError::Setup(message))
}
