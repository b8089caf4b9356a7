//! The `clock` fault, which skews a process's wall clock, its monotonic clock or both. A clock can
//! jump, run at a different rate, or jump back and forth repeatedly (a strobe).
//!
//! The fault rewrites each process's vDSO, the kernel-provided code that reads the time
//! ([`crate::vdso`]), and healing restores the original bytes. It is verified by making each
//! process read its own clock. If the service can report its server's time, that is checked too.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use fencepost_history::{FaultKind, FaultName};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::env::Env;
use crate::fault::{Fault, Handle, Installed, Preset};
use crate::order::Order;
use crate::process::{Proc, ProcId, Stat};
use crate::receipt::{Reason, Receipt, STALLED_MS};
use crate::vdso::bend::{self, Bend, Bends};
use crate::vdso::patch::{self, Patched};
use crate::vdso::readback;

pub(crate) const ABOUT: &str = "skew a process's clocks with a jump, a drift or a strobe";

/// The tolerance for a clock reading, in nanoseconds.
const SLACK: i64 = 2_000_000;
const WAIT: Duration = Duration::from_secs(3);
/// Patching or reading a process stops it. If that takes longer than this, the receipt says so.
const NOTABLE_STALL: Duration = Duration::from_millis(250);

#[derive(Clone, Debug, Default, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Clock {
    /// The clock to skew: `wall` (default), `monotonic` or `both`.
    #[schemars(with = "serde_json::Value")]
    clock: Which,
    /// The offset in seconds. A negative offset sets the clock back, but the clock never reads
    /// less than zero.
    jump_s: f64,
    /// The clock's speed. With 1.5, it runs 50% too fast. The default, 0, means 1.
    rate: f64,
    /// If set, the clock alternates between the true time and the time with the offset `jump_s`.
    /// It switches every `strobe_ms` milliseconds.
    strobe_ms: f64,
    /// If true, healing does not undo the jump, so the offset stays until the run ends. A real
    /// monotonic clock never goes back.
    keep: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Which {
    #[default]
    Wall,
    Monotonic,
    Both,
}

impl Clock {
    fn check(&self) -> Result<(), Reason> {
        let wrong = |text: &str| Err(Reason::new(text));
        if !(-1e9..=1e9).contains(&self.jump_s) {
            return wrong("jump_s is out of range: write seconds, at most 1e9 either way");
        }
        if self.rate != 0.0 && !(0.01..=1000.0).contains(&self.rate) {
            return wrong("rate is out of range: write 0.01 to 1000");
        }
        if self.strobe_ms != 0.0 && !(1.0..=1e7).contains(&self.strobe_ms) {
            return wrong("strobe_ms is out of range: write 1 to 1e7");
        }
        if self.strobe_ms != 0.0 && self.jump_s == 0.0 {
            return wrong("strobe_ms needs jump_s, the size of the jump");
        }
        if self.keep && (self.strobe_ms != 0.0 || (self.rate != 0.0 && self.rate != 1.0)) {
            return wrong("keep is only for a single jump: remove rate and strobe_ms");
        }
        if self.jump_s == 0.0 && (self.rate == 0.0 || self.rate == 1.0) {
            return wrong("nothing to do: set jump_s or rate");
        }
        Ok(())
    }

    fn bends(&self) -> Bends {
        let from = |since| Bend {
            offset: (self.jump_s * 1e9) as i64,
            since,
            rate: if self.rate == 0.0 {
                0
            } else {
                ((self.rate - 1.0) * 2f64.powi(32)) as i64
            },
            period: (self.strobe_ms * 1e6) as i64,
        };
        let mut bends = Bends::default();
        if self.clock != Which::Monotonic {
            bends.wall = from(bend::wall_now());
        }
        if self.clock != Which::Wall {
            bends.monotonic = from(bend::monotonic_now());
        }
        bends
    }
}

/// Moves the targets' wall clock by `seconds`, which may be negative.
pub fn jump_wall_clock(seconds: f64) -> Preset {
    jump(Which::Wall, seconds)
}

/// Moves the targets' wall clock and monotonic clock by `seconds`.
pub fn jump_both_clocks(seconds: f64) -> Preset {
    jump(Which::Both, seconds)
}

fn jump(clock: Which, jump_s: f64) -> Preset {
    let fault = Clock {
        clock,
        jump_s,
        ..Clock::default()
    };
    Preset::new(FaultName::Clock, fault)
}

#[async_trait]
impl Fault for Clock {
    fn kind(&self) -> FaultKind {
        FaultKind::Clock
    }

    fn takes(&self) -> &'static [&'static str] {
        &["ptrace"]
    }

    fn available(&self, _env: &dyn Env, _order: &Order, targets: &[Proc]) -> Result<(), Reason> {
        self.check()?;
        patch::supported()?;
        for p in targets {
            for pid in p.pids()? {
                if Stat::of(pid).is_some_and(|s| s.is_stopped()) {
                    let text = "is stopped: its clock cannot be read back before it continues";
                    return Err(Reason(format!("{} {text}", p.id)));
                }
            }
        }
        Ok(())
    }

    async fn install(&self, env: &dyn Env, _order: &Order, targets: &[Proc]) -> Installed {
        let mut installed = bend(env, targets, self.bends(), patch::install).await;
        if self.keep {
            let kept = |_skew| Box::new(Kept { _skew }) as Box<dyn Handle>;
            installed.handle = installed.handle.map(kept);
        }
        installed
    }
}

/// A jump that stays until the run ends.
struct Kept {
    _skew: Box<dyn Handle>,
}

#[async_trait]
impl Handle for Kept {
    async fn heal(&mut self, _env: &dyn Env) -> Receipt {
        Receipt::healed().proof("kept", true)
    }

    fn outlives_healing(&self) -> bool {
        true
    }
}

type Install = fn(i32, &Bends) -> Result<Patched, Reason>;

async fn bend(env: &dyn Env, targets: &[Proc], bends: Bends, install: Install) -> Installed {
    let procs = targets.to_vec();
    let work = move || {
        let mut bent = Bent {
            procs,
            patched: Vec::new(),
            bends,
            stalls: Stalls::default(),
        };
        match bent.put_in(install) {
            Ok(evidence) => (bent, Ok(evidence)),
            Err(r) => (bent, Err(r)),
        }
    };
    // Tracing and stopping a process are blocking calls that must stay on one thread.
    let Ok((bent, seen)) = tokio::task::spawn_blocking(work).await else {
        return Installed::nothing(Receipt::indeterminate(Reason::new(
            "the patching thread panicked",
        )));
    };
    let servers = server_offsets(env, targets).await;
    let receipt = match seen {
        Ok(evidence) => {
            let mut receipt = Receipt::installed();
            for (id, offset) in &servers {
                if !bent.agrees(*offset) {
                    let r = Reason(format!("the server {id} does not report the expected time"));
                    receipt = Receipt::indeterminate(r);
                }
            }
            receipt.evidence(evidence)
        }
        Err(r) => Receipt::indeterminate(r),
    };
    let said: Map<String, Value> = servers
        .iter()
        .map(|(id, o)| (id.to_string(), json!(millis(*o))))
        .collect();
    let receipt = if said.is_empty() {
        receipt
    } else {
        receipt.proof("server_offset_ms", said)
    };
    let receipt = bent.stalls.add_to(receipt);
    if bent.patched.is_empty() {
        return Installed::nothing(receipt);
    }
    Installed::new(receipt, bent)
}

/// Asks each server for its time, and returns its offset from our clock in nanoseconds. Servers
/// that do not report a time are omitted.
async fn server_offsets(env: &dyn Env, targets: &[Proc]) -> Vec<(ProcId, i64)> {
    let mut all = Vec::new();
    let Some(clock) = env.server_clock() else {
        return all;
    };
    for p in targets.iter().filter(|p| matches!(p.id, ProcId::Node(_))) {
        let before = bend::wall_now();
        if let Ok(Ok(t)) = tokio::time::timeout(WAIT, clock.server_time(p.id)).await {
            let ours = before + (bend::wall_now() - before) / 2;
            all.push((p.id, i64::try_from(t.as_nanos()).unwrap_or(i64::MAX) - ours));
        }
    }
    all
}

fn millis(nanos: i64) -> f64 {
    (nanos as f64 / 1e4).round() / 100.0
}

/// The longest time for which each target was stopped, if that was notable. A busy machine can
/// stretch a stop of a millisecond into a pause that the target's peers notice.
#[derive(Default)]
struct Stalls(BTreeMap<ProcId, Duration>);

impl Stalls {
    /// Runs `work`, which stops a process of `target`.
    fn measure<T>(&mut self, target: ProcId, work: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let result = work();

        if began.elapsed() > NOTABLE_STALL {
            let longest = self.0.entry(target).or_default();
            *longest = began.elapsed().max(*longest);
        }
        result
    }

    fn add_to(&self, receipt: Receipt) -> Receipt {
        if self.0.is_empty() {
            return receipt;
        }
        let stalls = (self.0.iter()).map(|(id, time)| (id.to_string(), json!(time.as_millis())));
        receipt.proof(STALLED_MS, Map::from_iter(stalls))
    }
}

/// Processes whose clocks are skewed.
struct Bent {
    procs: Vec<Proc>,
    patched: Vec<Patched>,
    bends: Bends,
    stalls: Stalls,
}

impl Bent {
    fn put_in(&mut self, install: Install) -> Result<Map<String, Value>, Reason> {
        let mut evidence = Map::new();
        for p in self.procs.clone() {
            let mut seen = Map::new();
            for pid in p.pids()? {
                match self.put_into(p.id, pid, install) {
                    Ok(shown) => seen.insert(pid.to_string(), shown),
                    // Ignore a short-lived child that has exited in the meantime.
                    Err(_) if pid != p.root && Stat::of(pid).is_none_or(|s| !s.is_alive()) => None,
                    Err(r) => return Err(r),
                };
            }
            evidence.insert(p.id.to_string(), Value::Object(seen));
        }
        Ok(evidence)
    }

    fn put_into(&mut self, target: ProcId, pid: i32, install: Install) -> Result<Value, Reason> {
        self.stalls.measure(target, || true_before(pid))?;
        let patched = self.stalls.measure(target, || install(pid, &self.bends))?;
        self.patched.push(patched);
        self.shows(target, pid)
    }

    /// Reads a process's clocks until they show the requested skew, or the wait times out.
    fn shows(&mut self, target: ProcId, pid: i32) -> Result<Value, Reason> {
        let deadline = Instant::now() + WAIT;
        let asked = [self.bends.wall, self.bends.monotonic];
        // For each clock, whether it has been seen provably skewed, and provably unskewed.
        let mut seen = [(false, false); 2];
        loop {
            let readings = self.stalls.measure(target, || read_both(pid))?;
            let mut fits = true;
            for ((bend, r), seen) in asked.iter().zip(&readings).zip(&mut seen) {
                let (bent, straight) = r.could_be(bend);
                fits &= bent || straight && (bend.is_nothing() || bend.period != 0);
                seen.0 |= bent && !straight;
                seen.1 |= straight && !bent;
            }
            // A strobe must be seen in both of its states.
            let enough = asked.iter().zip(&seen).all(|(bend, (bent, straight))| {
                bend.is_nothing() || *bent && (*straight || bend.period == 0)
            });
            let [wall, mono] = readings.map(|r| millis(r.read - r.before.midpoint(r.after)));
            if fits && enough {
                return Ok(json!({ "wall_ms": wall, "monotonic_ms": mono }));
            }
            if Instant::now() > deadline {
                let off = format!("wall {wall} ms, monotonic {mono} ms off");
                return Err(Reason(format!(
                    "the clock of process {pid} does not show the requested time: {off}"
                )));
            }
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    /// Whether the offset that a server reports roughly matches the skew. The tolerance is wide
    /// because a server may cache its time briefly.
    fn agrees(&self, offset: i64) -> bool {
        let b = &self.bends.wall;
        let now = bend::wall_now();
        let asked = b.apply(now) - now;
        b.period != 0 || b.rate != 0 || (offset - asked).abs() < 1_000_000_000
    }

    /// Removes the patch, also from processes that were forked while the fault was active.
    fn take_out(&mut self) -> Result<Vec<i32>, Reason> {
        for p in &self.procs {
            for pid in p.pids().unwrap_or_default() {
                if self.patched.iter().any(|x| x.pid == pid) {
                    continue;
                }
                let parent = self.patched.iter().find(|x| x.is_in(pid));
                let child = parent.map(|x| x.in_child(pid));
                self.patched.extend(child);
            }
        }
        let mut failed = Ok(());
        let mut restored = Vec::new();
        self.patched.retain(|x| match x.restore() {
            Ok(()) => {
                restored.push(x.pid);
                false
            }
            Err(r) => {
                failed = Err(r);
                true
            }
        });
        failed.map(|()| restored)
    }

    fn heal_here(&mut self) -> Receipt {
        let restored = match self.take_out() {
            Ok(restored) => restored,
            Err(r) => return Receipt::indeterminate(r),
        };
        let mut seen = Map::new();
        for pid in restored {
            let Some(stat) = Stat::of(pid).filter(Stat::is_alive) else {
                continue;
            };
            let told = if stat.is_stopped() {
                // A stopped process cannot read its clock, but its original bytes are verified.
                json!({ "bytes_identical": true, "stopped": true })
            } else {
                let mut targets = self.procs.iter();
                let read = match targets.find(|p| p.pids().is_ok_and(|pids| pids.contains(&pid))) {
                    Some(target) => self.stalls.measure(target.id, || true_before(pid)),
                    None => true_before(pid),
                };
                if let Err(r) = read {
                    return Receipt::indeterminate(r);
                }
                json!({ "bytes_identical": true, "offset_ms": 0 })
            };
            seen.insert(pid.to_string(), told);
        }
        self.stalls.add_to(Receipt::healed().evidence(seen))
    }
}

/// A process's reading of one clock, and our own readings before and after it, in nanoseconds.
#[derive(Clone, Copy, Debug)]
struct Reading {
    before: i64,
    read: i64,
    after: i64,
}

impl Reading {
    /// Returns whether the reading is consistent with the skewed time, and whether it is consistent
    /// with the true time. On a busy machine both can be true.
    fn could_be(&self, b: &Bend) -> (bool, bool) {
        // A strobe may toggle between our readings, so compare as if the offset were constant.
        let held = Bend { period: 0, ..*b };
        (
            self.within(held.apply(self.before), held.apply(self.after)),
            self.is_true(),
        )
    }

    fn is_true(&self) -> bool {
        self.within(self.before, self.after)
    }

    fn within(&self, x: i64, y: i64) -> bool {
        (x.min(y) - SLACK..=x.max(y) + SLACK).contains(&self.read)
    }
}

/// Reads the wall clock and the monotonic clock of a process.
fn read_both(pid: i32) -> Result<[Reading; 2], Reason> {
    let before = [bend::wall_now(), bend::monotonic_now()];
    let (wall, mono) = readback::clocks(pid)?;
    let after = [bend::wall_now(), bend::monotonic_now()];
    let of = |i: usize, read| Reading {
        before: before[i],
        read,
        after: after[i],
    };
    Ok([of(0, wall), of(1, mono)])
}

fn true_before(pid: i32) -> Result<(), Reason> {
    if read_both(pid)?.iter().all(Reading::is_true) {
        return Ok(());
    }
    Err(Reason(format!(
        "the clock of process {pid} is still skewed, or was already different from the controller's"
    )))
}

#[async_trait]
impl Handle for Bent {
    async fn heal(&mut self, _env: &dyn Env) -> Receipt {
        let here = Bent {
            procs: std::mem::take(&mut self.procs),
            patched: std::mem::take(&mut self.patched),
            bends: self.bends,
            stalls: Stalls::default(),
        };
        let work = move || {
            let mut here = here;
            let receipt = here.heal_here();
            (here, receipt)
        };
        match tokio::task::spawn_blocking(work).await {
            Ok((mut here, receipt)) => {
                self.procs = std::mem::take(&mut here.procs);
                self.patched = std::mem::take(&mut here.patched);
                receipt
            }
            Err(_) => Receipt::indeterminate(Reason::new("the patching thread panicked")),
        }
    }
}

impl Drop for Bent {
    fn drop(&mut self) {
        if !self.patched.is_empty() {
            // A drop cannot report errors, and the patch disappears with the process anyway.
            let _ = self.take_out();
        }
    }
}

#[cfg(test)]
#[path = "clock_programs_tests.rs"]
mod program_tests;
#[cfg(test)]
#[path = "clock_tests.rs"]
mod tests;
