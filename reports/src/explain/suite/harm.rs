//! Finds the line of a failed case's trace that did the damage, and says what it did.

use fencepost_checker::checks::OWNER_ONLY;
use fencepost_checker::verdict::{Culprit, Details, Role};
use fencepost_findings::STORE;

use super::aliases::with_lock_alias;
use super::excerpt::is_refused;
use crate::read::Run;
use crate::read::suite::{Effect, Failure, LineKind, TraceLine};

/// Commands that can follow the decisive request of an operation, and never change a lock.
const HARMLESS: [&str; 6] = ["GET", "EXISTS", "PTTL", "PUBLISH", "UNWATCH", "PING"];

pub(crate) struct Harm {
    /// The position of the line.
    pub position: usize,
    pub text: String,
}

/// The harmful one of `lines`, if the checker's evidence points to one.
pub(crate) fn harm(lines: &[&TraceLine], failure: &Failure, run: &Run) -> Option<Harm> {
    let checks = run.verdicts.as_ref()?.violated();
    // A diagnosis can rename the check, but it keeps the time.
    let simultaneous = checks.filter(|check| check.time() == Some(failure.time));
    let check = simultaneous.min_by_key(|check| check.name != failure.check)?;
    let details = &check.result.details;
    of_culprit(lines, failure, details).or_else(|| of_command(lines, failure, details))
}

fn of_culprit(lines: &[&TraceLine], failure: &Failure, details: &Details) -> Option<Harm> {
    let culprit = details.operation.as_ref()?;
    let actor = culprit.who.actor()?;
    let mut holders = details.grants.iter().filter_map(|grant| grant.who.actor());
    let text = match (culprit.role, holders.find(|holder| *holder != actor)) {
        // In a race, a stale release follows the double grant and does not cause it.
        (Role::StaleRelease, _) if failure.since.is_some() => return None,
        (Role::StaleRelease, Some(holder)) if failure.check != OWNER_ONLY => {
            format!("{actor}'s release removes {holder}'s lock")
        }
        (Role::StaleRelease, _) => format!("{actor} releases a lock that it does not hold"),
        (Role::StaleRenewal, _) => format!("{actor} renews a lock that it does not hold"),
        (Role::IgnoredRenewal, _) => {
            format!("{actor}'s renewal succeeds, but the lock is not kept")
        }
        // Only the worker's own store has its requests in the trace.
        (Role::LateWrite, _) if failure.method == STORE => {
            format!("{actor}'s late write is accepted")
        }
        _ => return None,
    };
    let is_result = |line: &&TraceLine| culprit.completion.is_some_and(|at| at.time == line.time);
    let position = last_request(lines, culprit, &actor).or(lines.iter().position(is_result))?;
    Some(Harm { position, text })
}

/// The last request of the operation that may have changed the lock.
fn last_request(lines: &[&TraceLine], culprit: &Culprit, actor: &str) -> Option<usize> {
    let during = culprit.invoke.time..=culprit.completion.map_or(i64::MAX, |at| at.time);
    // A delayed request can arrive after its call has timed out.
    let delayed = lines
        .iter()
        .find(|line| line.effect == Some(Effect::Delays) && during.contains(&line.time));
    lines.iter().rposition(|line| {
        let is_late = delayed.is_some_and(|sent| sent.text == line.text && sent.time < line.time);
        let is_own = actor.starts_with(&line.actor) && (during.contains(&line.time) || is_late);
        is_own && may_have_changed(line)
    })
}

/// Another client's command that changed the holder's key, such as a cleanup after a failed
/// acquire. The checker sees only calls, so it cannot name this cause.
fn of_command(lines: &[&TraceLine], failure: &Failure, details: &Details) -> Option<Harm> {
    let grant = details.grants.first().filter(|_| failure.is_loss())?;
    let (holder, rival) = (grant.who.actor()?, details.grants.last()?.who.actor()?);
    let held = grant.granted.time..grant.lease?.earliest_expiry.time;
    let key = with_lock_alias(&grant.lock);
    lines.iter().enumerate().find_map(|(position, line)| {
        let mut words = line.text.split(' ');
        let verb = match words.next()? {
            "DEL" | "UNLINK" => "removes",
            // The second holder sets the expiry of its own grant.
            "EXPIRE" | "PEXPIRE" if !rival.starts_with(&line.actor) => "changes the expiry of",
            _ => return None,
        };
        let is_foreign = held.contains(&line.time) && !holder.starts_with(&line.actor);
        let is_harmful = is_foreign && words.any(|word| word == key) && may_have_changed(line);
        let text = format!("{} {verb} {holder}'s lock", line.actor);
        is_harmful.then_some(Harm { position, text })
    })
}

fn may_have_changed(line: &TraceLine) -> bool {
    let command = line.text.split(' ').next().unwrap_or_default();
    let was_accepted = line.response.is_some() && !is_refused(line);
    line.kind == LineKind::Request && was_accepted && !HARMLESS.contains(&command)
}
