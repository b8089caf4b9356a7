//! Describes each action of a test case in an English sentence. A case saves these sentences with
//! its evidence, so that a user can see which steps took place.

use std::fmt;
use std::time::Duration;

use fencepost_history::Mode;
use fencepost_proxy::StopAt;
use fencepost_systems::system::Intervention;

use crate::lock::{Action, Errors, Name, Passage, Race, Target, Trap};

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sentence = of_client(self).or_else(|| of_proxy(self));
        f.write_str(&sentence.unwrap_or_else(|| of_rest(self)))
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Name::Lock => "the lock",
            Name::Other => "a second lock",
        })
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.name)?;
        if let Some(mode) = self.terms.mode.filter(|mode| *mode != Mode::Exclusive) {
            write!(f, " in {mode} mode")?;
        }
        if self.terms.is_long {
            f.write_str(" with a long lease")?;
        }
        if self.terms.skips_release {
            f.write_str(" without releasing the grant that it has lost")?;
        }
        Ok(())
    }
}

impl fmt::Display for Trap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.stop_at == StopAt::Response {
            f.write_str("the response to ")?;
        }
        match &self.request {
            Some((number, request)) => write!(f, "request {number} ({})", request.command),
            None => f.write_str("the next request"),
        }
    }
}

fn seconds(time: &Duration) -> String {
    format!("{:.1} s", time.as_secs_f64())
}

/// The sentence for an action that a client performs, or `None` for any other action.
fn of_client(action: &Action) -> Option<String> {
    Some(match action {
        Action::Acquire(actor, target) => format!("{actor} acquires {target}"),
        Action::Obtain(actor) => format!("{actor} acquires the free lock"),
        Action::ObtainOthers(actor) => format!("{actor} acquires each of A's other locks"),
        Action::Regain => "A acquires the lock, unless it holds it".into(),
        Action::Try(actor, target) => format!("{actor} tries {target}"),
        Action::TryFor(actor, target, wait) => {
            format!("{actor} tries {target} for {}", seconds(wait))
        }
        Action::Inspect(actor) => format!("{actor} tries the dead holder's lock"),
        Action::Wait(actors, target, _) => match &actors[..] {
            [actor] => format!("{actor} waits for {target}"),
            _ => format!("{} clients wait for {target}", actors.len()),
        },
        Action::StillWaits(actor) => format!("{actor} goes on waiting"),
        Action::TimesOut(actor) => format!("{actor}'s wait ends without the lock"),
        Action::Served => "A waiter is granted the lock".into(),
        Action::Granted(actor) => format!("{actor} is granted the lock"),
        Action::Release(actor, name) => format!("{actor} releases {name}"),
        Action::ReleaseAgain(actor) => format!("{actor} releases the lock a second time"),
        Action::Nest => "A tries the lock that it holds, and releases any inner hold".into(),
        Action::Unnest => "A releases its outer hold, if it had an inner one".into(),
        Action::Throw => "A's work throws an exception".into(),
        Action::Free => "All clients release the lock".into(),
        Action::ReleaseAll => "All clients release their locks".into(),
        Action::Renew => "A may renew its last grant".into(),
        Action::Renews => "A renews its lease".into(),
        Action::Holds(actor, name) => format!("{actor} still holds {name}"),
        Action::SkipUnlessHolds(actor, _) | Action::ExpectsHolder(actor, _) => {
            format!("{actor} holds the lock")
        }
        Action::NoteUnlessHeld(_) => "A holds the lock, or the case gets a note".into(),
        Action::Disconnect(reach) => format!("A can reach {}", reach.describe()),
        Action::Start(operation) => operation.describe().into(),
        Action::HandOff => "B releases the lock once A waits for it".into(),
        Action::Reconnect => "A tries until it has a new connection".into(),
        Action::GiveUp(time) => format!("A gives the request up, or {} pass", seconds(time)),
        Action::FailCalls => "A makes calls that fail".into(),
        Action::Finish => "A's operation ends".into(),
        Action::FinishWithin { limit: time, .. } => {
            format!("A's operation ends, or {} pass", seconds(time))
        }
        Action::ReleaseOrTry => "B releases the lock, or else C tries it".into(),
        _ => return None,
    })
}

/// The sentence for an action that disturbs or restores client A's traffic, or `None` for any other
/// action.
fn of_proxy(action: &Action) -> Option<String> {
    let sentence = match action {
        Action::Hold(trap) => return Some(format!("The proxy holds {trap}")),
        Action::Admit(Passage::Slowly(delay)) => {
            return Some(format!("Each response is delayed by {}", seconds(delay)));
        }
        Action::Admit(Passage::OtherConnections) => "A's other connections go on",
        Action::Admit(Passage::OtherConnectionsAfterReset) => {
            "A's connection is reset, and the request stays under way"
        }
        Action::Admit(Passage::AllButResponse) => "All other traffic of A goes on",
        Action::Admit(Passage::Responses) => "A gets its responses, and its requests are held",
        Action::Deliver => "The proxy delivers what it held",
        Action::Discard => "The proxy discards what it held, and resets A's connections",
        Action::ReplyWithError(Errors::Once) => "The request gets an error reply",
        Action::ReplyWithError(Errors::OfKind) => "Every request of its kind gets an error reply",
        Action::ReplyWithError(Errors::OfWrites) => "Every write gets an error reply",
        Action::ReplyWithError(Errors::OfAll) => "Every request gets an error reply",
        Action::Fail => "The request fails",
        Action::Cancel => "A's acquire is cancelled",
        Action::Heal => "A's traffic passes again",
        _ => return None,
    };
    Some(sentence.into())
}

/// The sentence for an action that neither `of_client` nor `of_proxy` describes. An action without
/// a sentence is printed in its debug form.
fn of_rest(action: &Action) -> String {
    match action {
        Action::Probe => "A rival probes the lock".into(),
        Action::Contest(time) => format!("B keeps trying for the lock for {}", seconds(time)),
        Action::TakeOver(actor) => format!("{actor} tries until it holds the lock"),
        Action::Notice => "A has time to notice a loss".into(),
        Action::Keep => "A keeps what it holds for more than a lease".into(),
        Action::Sleep(time) => format!("{} pass", seconds(time)),
        Action::Outlast => "Every earlier lease runs out".into(),
        Action::Expire => "The dead holder's lease runs out".into(),
        Action::Recover => "A lease passes since the last fault".into(),
        Action::Kill(actor) => format!("{actor} is killed"),
        Action::Respawn => "A starts again under its old identity".into(),
        Action::Pause => "A is paused".into(),
        Action::Resume => "A is resumed".into(),
        Action::Skew(jump) => format!("A's wall clock jumps by {jump:+.1} s"),
        Action::ReturnNextDay => "A uses the lock a day later by the servers' clocks".into(),
        Action::AgeClient => "A day passes on A's clocks".into(),
        Action::Restart => "All servers are killed and restarted".into(),
        Action::Intervene(Intervention::Delete) => "An operator deletes A's lock".into(),
        Action::Intervene(_) => "An operator ends A's session".into(),
        Action::DeleteAgain => "If A still has the lock, the operator deletes it again".into(),
        Action::AwaitRenewal => "A reports the loss, or has a lease in which to renew".into(),
        Action::Maintain => "The servers run their maintenance tasks".into(),
        Action::BeginWrite => "A begins a write, and stops just before the store".into(),
        Action::Write(actor) => format!("{actor} writes to the store"),
        Action::FinishWrite => "A's write goes on to the store".into(),
        Action::RepeatCalls => "A and B take turns many times".into(),
        Action::AcquireMany(count) => format!("A acquires {count} other locks"),
        Action::Race(Race::TimeoutAtHandoff) => "A's timeout races with B's release".into(),
        Action::Race(Race::CancelAtHandoff) => "A's cancellation races with its grant".into(),
        Action::Race(Race::Contention) => "A, B and C race for the lock".into(),
        Action::Race(Race::StaleLocks) => "The rivals race for each of A's locks".into(),
        Action::Rename => "The case goes on with a new lock".into(),
        other => format!("{other:?}"),
    }
}
