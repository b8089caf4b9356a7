//! Implements the actions in which clients race, such as a timeout against a release. The proxy
//! cannot force the order of such events, so each race is repeated many times, and reports how
//! often each side won.

use std::time::Duration;

use fencepost_reports::suite::ProofKind;
use fencepost_workloads::protocol::Op;

use super::core::{Driver, Proved, Stop};
use super::process::{Call, now};
use super::state::Grant;
use crate::suite::cases::Actor::{self, A, B, C};
use crate::suite::cases::{Race, Target, Terms};

/// How long a race is repeated.
const RACING: Duration = Duration::from_secs(3);

/// A race at a handoff is repeated for longer if it has had fewer rounds, up to `LONGEST_RACING`.
const WANTED_ROUNDS: u32 = 200;
const LONGEST_RACING: Duration = Duration::from_secs(15);

/// A race with fewer rounds has not happened, however slow the client is.
const FEWEST_ROUNDS: u32 = 5;

/// A delay that converges on the moment of a race. Its step halves whenever it changes direction.
struct Aim {
    delay: Duration,
    step: Duration,
    longest: Duration,
    rising: Option<bool>,
}

impl Aim {
    const FINEST: Duration = Duration::from_micros(100);

    fn new(delay: Duration, longest: Duration) -> Aim {
        Aim {
            delay,
            step: delay / 2,
            longest,
            rising: None,
        }
    }

    fn adjust(&mut self, later: bool) {
        if self.rising.replace(later) == Some(!later) {
            self.step = (self.step / 2).max(Aim::FINEST);
        }
        self.delay = if later {
            (self.delay + self.step).min(self.longest)
        } else {
            self.delay.saturating_sub(self.step)
        };
    }
}

/// `A 12 times, B 9 times`.
fn winners(wins: &[u32; Actor::ALL.len()]) -> String {
    let wins = Actor::ALL.iter().zip(wins).filter(|(_, wins)| **wins > 0);
    let texts: Vec<String> = wins.map(|(actor, n)| format!("{actor} won {n}")).collect();
    texts.join(", ")
}

impl Driver {
    pub(super) async fn race(&mut self, race: Race) -> Result<Proved, Stop> {
        let (rounds, outcomes) = match race {
            Race::TimeoutAtHandoff => self.race_at_handoff(false).await?,
            Race::CancelAtHandoff => self.race_at_handoff(true).await?,
            Race::Contention => self.contend().await?,
            Race::StaleLocks => self.race_for_stale_locks().await?,
        };
        if rounds < FEWEST_ROUNDS {
            return Err(Stop::Missing(format!("the race had only {rounds} rounds")));
        }
        let text = format!("{rounds} rounds: {outcomes}");
        Ok(Proved(ProofKind::Rounds, text))
    }

    /// Repeats a wait that ends just as the lock is handed over. A timeout is fixed, so the release
    /// is aimed at it. A cancellation is aimed at the grant, which for a polling client is its next
    /// attempt.
    async fn race_at_handoff(&mut self, cancels: bool) -> Result<(u32, String), Stop> {
        const WAIT: Duration = Duration::from_millis(5);
        // The runtime's timers are too coarse for this.
        let delay = |time| tokio::task::spawn_blocking(move || std::thread::sleep(time));
        let (key, started, lease) = (self.name.clone(), now(), self.lock.lease);
        let mut aim = Aim::new(WAIT, if cancels { lease / 4 } else { 4 * WAIT });
        let (mut rounds, mut grants) = (0, 0);
        loop {
            let time = match rounds {
                ..FEWEST_ROUNDS => Duration::MAX,
                FEWEST_ROUNDS..WANTED_ROUNDS => LONGEST_RACING,
                WANTED_ROUNDS.. => RACING,
            };
            if now() - started >= time {
                let missed = rounds - grants;
                let text = format!("A was granted the lock in {grants}, and gave up in {missed}");
                return Ok((rounds, text));
            }
            self.take(B, Target::LOCK).await?;
            let wait = if cancels { lease } else { WAIT };
            let acquire = self.acquiring(A, &key, Terms::USUAL, wait).await?;
            let _ = delay(if cancels { WAIT } else { aim.delay }).await;
            let release = self.start_under_grant(B, &key, Op::Release)?;
            if cancels {
                let _ = delay(aim.delay).await;
                self.victim().cancel(self.state[acquire].id);
            }
            self.response(release).await?;
            self.response(acquire).await?;
            let is_granted = self.state.is_granted(acquire);
            aim.adjust(is_granted != cancels);
            self.release_fully(A, &key).await?;
            rounds += 1;
            grants += u32::from(is_granted);
        }
    }

    async fn contend(&mut self) -> Result<(u32, String), Stop> {
        let (key, started) = (self.name.clone(), now());
        let longest = LONGEST_RACING + self.lock.lease * FEWEST_ROUNDS;
        let mut wins = [0; Actor::ALL.len()];
        loop {
            let rounds = wins.iter().sum();
            let time = if rounds < FEWEST_ROUNDS {
                longest
            } else {
                RACING / 2
            };
            if now() - started >= time {
                self.release_all(None).await?;
                return Ok((rounds, winners(&wins)));
            }
            for actor in [A, B, C] {
                if !self.is_idle(actor) {
                    continue;
                }
                // A response arrives only between these steps, so the client stays idle.
                let grant = self.state.grant(actor, &key);
                if grant.is_some_and(Grant::owes_release) {
                    wins[actor.slot()] += u32::from(grant.is_some_and(|g| !g.is_released));
                    self.start_under_grant(actor, &key, Op::Release)?;
                } else {
                    self.start_acquire(actor, &key, Terms::USUAL, self.lock.lease / 4)?;
                }
            }
            let pause = Duration::from_millis(rand::random_range(1..8));
            self.sleep_until(now() + pause).await?;
        }
    }

    /// Only repetition can hit the moment between a waiter's check of a stale lock and its removal
    /// of that lock.
    async fn race_for_stale_locks(&mut self) -> Result<(u32, String), Stop> {
        let (mut rounds, mut wins) = (0, [0; Actor::ALL.len()]);
        for key in self.other_keys() {
            let mut calls = Vec::new();
            for rival in self.rivals() {
                if self.is_idle(*rival) {
                    calls.push(self.start_acquire(*rival, &key, Terms::USUAL, Duration::ZERO)?);
                }
            }
            let winner = |d: &Driver| calls.iter().copied().find(|call| d.state.is_granted(*call));
            let have_returned = |d: &Driver| d.state.open_calls().next().is_none();
            let deadline = calls.first().map_or_else(now, |call| self.deadline(*call));
            let is_decided = |d: &Driver| (have_returned(d) || winner(d).is_some()).then_some(());
            self.wait(deadline, "a rival's attempt ends", is_decided)
                .await?;
            // A client that blocks has this long to become a second holder.
            let end = now() + self.lock.lease / 10;
            self.observe(end, have_returned).await?;
            let winner: Option<Call> = winner(self);
            if let Some(call) = winner {
                wins[self.state[call].actor.slot()] += 1;
                rounds += 1;
            }
            self.release_all(Some(key)).await?;
        }
        Ok((rounds, winners(&wins)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_aim_converges_on_the_moment_of_a_race() {
        for micros in [300, 4_000, 15_750, 90_000] {
            let race = Duration::from_micros(micros);
            let mut aim = Aim::new(Duration::from_millis(5), Duration::from_millis(250));
            for _ in 0..60 {
                aim.adjust(aim.delay < race);
            }
            assert!(aim.delay.abs_diff(race) <= 2 * Aim::FINEST, "{race:?}");
        }
    }
}
