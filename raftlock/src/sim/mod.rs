//! A deterministic simulation of the whole service on one thread. Raft, the log, the state machine,
//! the timers and the client protocol are the real code. The network, disks, clocks and randomness
//! are simulated. Time is tokio's paused clock, which jumps to the next timer.
//!
//! A run starts with three replicas and a few clients that acquire and release locks. Replicas are
//! killed, stopped and paused, and lose unsynced writes or whole disks. Links are cut and slowed,
//! and clocks drift and jump. An operator changes members, moves locks between Raft groups,
//! upgrades the data format and restores backups. All faults are then healed, and the service must
//! recover. The harness's checks verify the history. The same seed always gives the same history,
//! byte for byte.
//!
//! raftlock/docs/internals.md has the commands.

mod client;
mod disk;
mod judge;
mod leads;
mod maps;
mod nemesis;
mod net;
mod node;
mod operator;
pub(crate) mod process;
mod record;
mod session;
mod shape;
mod tests;
mod votes;
mod wire;
mod world;

use std::collections::BTreeMap;
use std::time::Duration;

use fencepost_history::Event;
use fencepost_history::body::Phase;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use tokio::time::sleep;

use self::judge::Summary;
use self::nemesis::{Nemesis, phase};
use self::shape::Shape;
use self::world::World;
use crate::chance;
use crate::flaw::{self, Flaw};

/// The same allocator as the real program. It makes runs faster.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The simulated length of the period with faults, and of the fault-free period after it.
const FAULTS: Duration = Duration::from_secs(8);
const CALM: Duration = Duration::from_secs(6);

/// One run, with its history and the violations that clients observed.
struct Run {
    shape: Shape,
    events: Vec<Event>,
    broken: Vec<String>,
    done: BTreeMap<String, u64>,
}

impl Run {
    fn of(seed: u64, flaw: Option<Flaw>) -> Run {
        chance::seed(seed);
        flaw::seed(flaw);
        net::reset();
        client::reset();
        leads::reset();
        votes::reset();
        maps::reset();
        let mut rng = SmallRng::seed_from_u64(seed);
        let shape = Shape::draw(&mut rng);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .expect("invariant: a runtime without I/O needs nothing of the system");
        runtime.block_on(simulate(shape, &mut rng));
        drop(runtime);
        flaw::seed(None);
        let (events, broken, done) = record::end();
        Run {
            shape,
            events,
            broken,
            done,
        }
    }

    fn judge(&self) -> Result<Summary, String> {
        let mut summary = judge::judge(&self.shape, &self.events, &self.broken)?;
        summary.exercised.extend(self.done.clone());
        Ok(summary)
    }
}

async fn simulate(shape: Shape, rng: &mut SmallRng) {
    let start = tokio::time::Instant::now();
    record::begin(start);
    phase(Phase::Load);
    let mut world = World::new(shape, rng);
    let calm = world.calm.clone();
    let mut nemesis = Nemesis::new(&mut world, rng);
    nemesis.run(start + FAULTS).await;
    phase(Phase::FaultsEnd);
    let _ = calm.send_replace(true);
    sleep(CALM / 6).await;
    phase(Phase::Healed);
    nemesis.kill_client();
    sleep(CALM / 6).await;
    nemesis.kill_client();
    sleep(CALM * 2 / 3).await;
    phase(Phase::End);
    world.end().await;
}
