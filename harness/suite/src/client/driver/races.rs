//! Implements the actions in which clients race, such as a timeout against a release. The server
//! decides who wins, so each race is repeated many times. A race counts as tested only if it had
//! more than one outcome.
//!
//! A is the client under test, and B and C are its rivals. A *round* is one repetition of a race.
//! It is unrelated to [`Round`], which gives the conditions under which a whole case is retried. A
//! *handoff* is the passing of a released lock to a waiter.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_proxy::StopAt;
use fencepost_reports::suite::ProofKind;

use super::case::ClientCase;
use super::last_response::LastResponse;
use super::{acquires, calls, cleanup, operation, releases};
use crate::lock::Actor::{A, B, C};
use crate::lock::{Actor, Operation, Race, Target, Terms};
use crate::workers::now;
use crate::workers::proof::{Proved, Round, Stop};
use crate::workers::recorder::{Call, Request};

/// The minimum time for which a race is repeated.
const RACING: Duration = Duration::from_millis(1500);
/// The time after which a race ends although it has too few rounds or only one outcome.
const LONGEST_RACING: Duration = Duration::from_secs(15);

/// The target number of rounds for a race between a release and the end of a wait.
const HANDOFFS: u32 = 200;
/// The target number of rounds for a race for a free lock.
const CONTENTIONS: u32 = 20;

/// A race has at least this many rounds, however slow the client is.
const FEWEST_ROUNDS: u32 = 5;

/// The number of rounds in which an [`Aim`] covers its whole range. If all had the same outcome,
/// the race stops.
const AIMING_ROUNDS: u32 = 14;

/// The maximum number of requests in one call that the proxy synchronises with a rival's.
const ALIGNED_REQUESTS: usize = 8;

/// How long the proxy holds a request while it waits for the rival's, besides the latency.
const ALIGNING: Duration = Duration::from_millis(20);

/// How long a client waits in a race at a handoff.
const WAIT: Duration = Duration::from_millis(5);

/// A first guess of how long a client takes to act on a response.
const REACTION: Duration = Duration::from_micros(200);

/// Searches for the offset between two events, in seconds, at which a race can go either way. A
/// negative offset puts the second event first. The step doubles until the outcome first changes,
/// and then halves at every change.
struct Aim {
    offset: f64,
    step: f64,
    /// The smallest step.
    finest: f64,
    /// The largest step, and the largest offset in either direction.
    limit: f64,
    /// Whether the last step increased the offset, or `None` before the first step.
    rising: Option<bool>,
    /// Whether the direction has ever changed.
    has_turned: bool,
}

impl Aim {
    /// The smallest step, in seconds, unless the first offset is less than ten of them.
    const FINEST: f64 = 0.0001;

    fn new(offset: Duration, limit: Duration) -> Aim {
        Aim {
            offset: offset.as_secs_f64(),
            step: offset.as_secs_f64() / 2.0,
            finest: Aim::FINEST.min(offset.as_secs_f64() / 10.0),
            limit: limit.as_secs_f64(),
            rising: None,
            has_turned: false,
        }
    }

    /// Moves the offset by one step, which is forwards if `later` is true.
    fn adjust(&mut self, later: bool) {
        if self.rising.replace(later) == Some(!later) {
            self.step = (self.step / 2.0).max(self.finest);
            self.has_turned = true;
        } else if !self.has_turned {
            self.step = (self.step * 2.0).min(self.limit);
        }

        let step = if later { self.step } else { -self.step };
        self.offset = (self.offset + step).clamp(-self.limit, self.limit);
    }
}

/// Sleeps for `seconds`, if positive. It uses a thread, because tokio's timers are too coarse.
async fn delay(seconds: f64) {
    if let Ok(time) = Duration::try_from_secs_f64(seconds) {
        let _ = tokio::task::spawn_blocking(move || std::thread::sleep(time)).await;
    }
}

/// How often a race has had each outcome.
struct Score {
    started: Instant,
    rounds: u32,
    outcomes: BTreeMap<String, u32>,
}

impl Score {
    fn add(&mut self, outcome: String) {
        self.rounds += 1;
        *self.outcomes.entry(outcome).or_default() += 1;
    }

    /// Counts a round. A round without a winner adds no outcome.
    fn add_winner(&mut self, winner: Option<Actor>) {
        match winner {
            Some(winner) => self.add(format!("{winner} won")),
            None => self.rounds += 1,
        }
    }

    fn is_one_sided(&self) -> bool {
        self.outcomes.len() < 2
    }

    /// Whether the race should stop. It lasts for `least` if it has the wanted rounds and more than
    /// one outcome, and otherwise for [`LONGEST_RACING`].
    fn is_over(&self, wanted_rounds: u32, least: Duration) -> bool {
        let has_enough = self.rounds >= wanted_rounds && !self.is_one_sided();
        let time = if has_enough { least } else { LONGEST_RACING };
        self.rounds >= FEWEST_ROUNDS && now() - self.started >= time
    }
}

/// Repeats a race, and requires that it had more than one outcome.
pub(super) async fn race(case: &mut ClientCase, race: Race) -> Result<Proved, Stop> {
    let mut score = Score {
        started: now(),
        rounds: 0,
        outcomes: BTreeMap::new(),
    };
    match race {
        Race::TimeoutAtHandoff => race_at_handoff(case, false, &mut score).await?,
        Race::CancelAtHandoff => race_at_handoff(case, true, &mut score).await?,
        Race::Contention => contend(case, &mut score).await?,
        Race::StaleLocks => race_for_stale_locks(case, &mut score).await?,
    }

    let outcomes = score.outcomes.iter();
    let outcomes: Vec<_> = outcomes
        .map(|(text, count)| format!("{text} {count}"))
        .collect();
    let text = format!("{} rounds: {}", score.rounds, outcomes.join(", "));

    if score.is_one_sided() {
        let why = format!("the race had only one outcome in {text}");
        return Err(Stop::Suspect(why));
    }

    // A race of any kind with so few rounds is retried once on a quieter machine.
    if score.rounds < CONTENTIONS {
        case.doubt(Round::Quiet, format!("the race had only {text}"))?;
    }
    Ok(Proved(ProofKind::Rounds, text))
}

/// Repeats a wait that ends just as the lock is handed over: by a cancellation if `cancels` is
/// true, and otherwise by its timeout. A timeout cannot be moved, so the release is timed to meet
/// it. A cancellation is timed to meet the grant, which for a polling client comes at its next
/// attempt.
///
/// The time from a release to the grant varies by more than the few steps that a client takes
/// after its last response. Every other cancellation is therefore timed to meet that response.
async fn race_at_handoff(
    case: &mut ClientCase,
    cancels: bool,
    score: &mut Score,
) -> Result<(), Stop> {
    let mut at_release = Aim::new(WAIT, case.lock.lease / 3);
    let mut at_response = Aim::new(REACTION, ALIGNING);
    let mut last_response = LastResponse::default();
    let aims = if cancels && case.lock.endpoints > 0 {
        2
    } else {
        1
    };

    while !score.is_over(HANDOFFS, 2 * RACING) {
        if score.rounds >= aims * AIMING_ROUNDS && score.is_one_sided() {
            break;
        }
        if !case.holds(B) {
            acquires::take(case, B, Target::LOCK).await?;
        }

        let meets_response = score.rounds % aims == 1;
        let aim = if meets_response {
            &mut at_response
        } else {
            &mut at_release
        };
        let (acquire, release) = if meets_response {
            last_response.cancel_at(case, aim.offset).await?
        } else if cancels {
            cancel_at_release(case, aim.offset).await?
        } else {
            time_out_at_release(case, aim.offset).await?
        };
        calls::response(case, release).await?;
        calls::response(case, acquire).await?;

        // A larger offset delays the release, which makes A lose, or the cancellation, which lets A
        // win.
        let is_granted = case.recorder.calls.is_granted(acquire);
        aim.adjust(is_granted != cancels);
        if is_granted {
            probe_and_release(case).await?;
        }
        score.add(if is_granted { "A won" } else { "A lost" }.into());
    }
    Ok(())
}

/// Has B try for the lock that A was granted, and A release it. A does not wait for a slow refusal,
/// because B would have got a free lock sooner.
async fn probe_and_release(case: &mut ClientCase) -> Result<(), Stop> {
    let key = case.name.clone();
    let probe = acquires::acquiring(case, B, &key, Terms::USUAL, Duration::ZERO).await?;
    let has_returned = |case: &ClientCase| case.recorder.calls.answer(probe).is_some();
    case.observe(now() + ALIGNING + 2 * case.lock.latency, has_returned)
        .await?;

    // The history shows two holders only if A still claims the lock after B's grant.
    if case.recorder.calls.is_granted(probe) {
        calls::synchronise(case, A, now()).await?;
    }
    releases::release_fully(case, A, &key).await?;
    calls::response(case, probe).await.map(drop)
}

/// Has rival B release `offset` seconds after A starts a short wait. Returns both calls.
async fn time_out_at_release(case: &mut ClientCase, offset: f64) -> Result<(Call, Call), Stop> {
    let key = case.name.clone();
    let mut early_release = None;
    if offset < 0.0 {
        early_release = Some(case.recorder.send(B, &key, Request::Release)?);
        delay(-offset).await;
    }

    let acquire = acquires::acquiring(case, A, &key, Terms::USUAL, WAIT).await?;
    delay(offset).await;

    match early_release {
        Some(release) => Ok((acquire, release)),
        None => Ok((acquire, case.recorder.send(B, &key, Request::Release)?)),
    }
}

/// Cancels A's wait `offset` seconds after rival B starts to release. Returns both calls.
async fn cancel_at_release(case: &mut ClientCase, offset: f64) -> Result<(Call, Call), Stop> {
    let key = case.name.clone();
    let lease = case.lock.lease;
    let acquire = acquires::acquiring(case, A, &key, Terms::USUAL, lease).await?;
    delay(WAIT.as_secs_f64()).await;

    if offset < 0.0 {
        case.cancel(acquire);
        delay(-offset).await;
    }
    let release = case.recorder.send(B, &key, Request::Release)?;
    if offset >= 0.0 {
        delay(offset).await;
        case.cancel(acquire);
    }

    Ok((acquire, release))
}

/// Alternates between two races: all clients try for the free lock, and then the winner
/// releases it while the others try again. A winner keeps the lock until all have a response.
async fn contend(case: &mut ClientCase, score: &mut Score) -> Result<(), Stop> {
    let mut racers = [A, B, C];
    // The last winner, and how many times in a row it has won again.
    let mut streak = None;

    while !score.is_over(CONTENTIONS, RACING) {
        racers.rotate_left(1);
        // C has no proxy of its own to hold it back, so it would always reach a server first.
        let are_even = |racer: &Actor| *racer != C || case.lock.endpoints == 0;
        let even: Vec<Actor> = racers.into_iter().filter(are_even).collect();
        act_together(case, &even, streak).await?;

        let winner = case
            .recorder
            .grants
            .holders(&case.name)
            .next()
            .map(|grant| grant.actor);
        score.add_winner(winner);

        // A client that keeps winning is held back for one more request each time. The loser may
        // need more requests than the winner, for example for a new session.
        streak = match streak {
            Some((last, wins)) if Some(last) == winner => Some((last, wins + 1)),
            _ => winner.map(|winner| (winner, 0)),
        };

        act_together(case, &racers, None).await?;
        cleanup::release_all(case, None).await?;
    }
    Ok(())
}

/// Has the racers acquire or release at once. The proxies of clients A and B forward their
/// requests in pairs. Client C shares its proxy with other cases, so it starts with the first
/// pair. `handicap` names a client to hold back for that many of its rival's requests.
async fn act_together(
    case: &mut ClientCase,
    racers: &[Actor],
    handicap: Option<(Actor, usize)>,
) -> Result<(), Stop> {
    let (aligned, others): (Vec<Actor>, Vec<Actor>) =
        (racers.iter()).partition(|racer| **racer != C && case.lock.endpoints > 0);
    let processes = aligned
        .iter()
        .filter_map(|actor| case.recorder.process(*actor));
    let processes: Vec<_> = processes.cloned().collect();

    for process in &processes {
        process.proxy().capture().scope = operation::scope(case, Operation::Acquire);
        process.proxy().trap_next(StopAt::Request);
    }

    let is_held = |index: usize| processes[index].proxy().capture().trapped.is_some();
    // The steps are in a block of their own, so that the traps are removed even after an error.
    let stepping = async {
        acquire_or_release(case, &aligned)?;
        for step in 0..ALIGNED_REQUESTS {
            let are_ready = |case: &ClientCase| {
                (0..aligned.len())
                    .all(|index| is_held(index) || case.recorder.is_idle(aligned[index]))
            };
            case.observe(now() + ALIGNING + case.lock.latency, are_ready)
                .await?;

            if step == 0 {
                acquire_or_release(case, &others)?;
            }
            if !(0..aligned.len()).any(is_held) {
                break;
            }

            for (racer, process) in aligned.iter().zip(&processes) {
                if handicap.is_none_or(|(held, steps)| held != *racer || step >= steps) {
                    process.proxy().trap_next(StopAt::Request);
                    process.proxy().resume();
                }
            }
        }
        Ok(())
    };
    let stepped: Result<(), Stop> = stepping.await;

    for process in &processes {
        process.proxy().set_trap(None);
        process.proxy().resume();
    }

    stepped?;
    calls::settle(case).await
}

/// Has each idle racer release the lock if it owes a release, and otherwise try to acquire it.
fn acquire_or_release(case: &mut ClientCase, racers: &[Actor]) -> Result<(), Stop> {
    let key: Arc<str> = case.name.clone();
    for racer in racers.iter().copied() {
        case.recorder.absorb();
        if case.recorder.is_idle(racer) && case.recorder.grants.owes_release(racer, &key) {
            case.recorder.send(racer, &key, Request::Release)?;
        } else if case.recorder.is_idle(racer) {
            calls::start_acquire(case, racer, &key, Terms::USUAL, Duration::ZERO)?;
        }
    }
    Ok(())
}

/// Has the rivals race for each lock of a killed holder. Many rounds are needed to hit the
/// moment between a waiter's check of a stale lock and its removal of that lock.
async fn race_for_stale_locks(case: &mut ClientCase, score: &mut Score) -> Result<(), Stop> {
    let mut rivals = case.rivals().to_vec();
    for key in acquires::other_keys(case) {
        let mut calls = Vec::new();
        rivals.rotate_left(1);
        for rival in &rivals {
            if case.recorder.is_idle(*rival) {
                let call = calls::start_acquire(case, *rival, &key, Terms::USUAL, Duration::ZERO)?;
                calls.push(call);
            }
        }

        let winner = |case: &ClientCase| {
            calls
                .iter()
                .copied()
                .find(|call| case.recorder.calls.is_granted(*call))
        };
        let have_returned = |case: &ClientCase| case.recorder.calls.open().next().is_none();
        let deadline = calls
            .first()
            .map_or_else(now, |call| calls::deadline(case, *call));
        let is_decided =
            |case: &ClientCase| (have_returned(case) || winner(case).is_some()).then_some(());
        case.wait(deadline, "a rival's attempt ends", is_decided)
            .await?;

        // A client that blocks has this long to become a second holder.
        let end = now() + case.lock.lease / 10;
        case.observe(end, have_returned).await?;

        score.add_winner(winner(case).map(|call| case.recorder.calls[call].actor));
        cleanup::release_all(case, Some(key)).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_aim_converges_on_the_moment_of_a_race() {
        for race in [-0.2, -0.0003, 0.0003, 0.004, 0.01575, 0.09] {
            let mut aim = Aim::new(WAIT, Duration::from_millis(333));
            for round in 0..80 {
                assert!(aim.has_turned || round < AIMING_ROUNDS, "{race}");
                aim.adjust(aim.offset < race);
            }
            assert!((aim.offset - race).abs() <= 2.0 * Aim::FINEST, "{race}");
        }
    }
}
