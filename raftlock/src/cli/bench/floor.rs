//! The `floor` scenario of `raftlock bench`. It measures the least time in which a replicated lock
//! could pass to its next holder on this machine: one request, a disk sync by two of three
//! replicas, and one response.
//!
//! It uses only blocking threads, so comparing a lock service with it shows the service's overhead.
//! The three replicas' log files are on one disk, as in the other benchmarks.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use raftlock::wal::{Dir, LogFile, RealDir};
use serde_json::{Value, json};

use super::load::{WARM, histogram, round};

const ROUNDS: u64 = 3_000;
/// The size in bytes of a log frame with one release and one acquire.
const FRAME: usize = 320;
/// The sizes in bytes of a request and a response.
const REQUEST: usize = 128;
const ANSWER: usize = 64;
const FILE: u64 = 16 << 20;

/// A preallocated log file, like raftlock's own.
struct Log {
    file: Box<dyn LogFile>,
    at: u64,
}

impl Log {
    fn create(dir: &Path, name: &str) -> io::Result<Self> {
        let file = RealDir::open(&dir.join(name))?.open("log", FILE)?;
        Ok(Log { file, at: 0 })
    }

    fn append(&mut self) -> io::Result<()> {
        self.file.write_at(self.at, &[7; FRAME])?;
        self.at = (self.at + FRAME as u64) % (FILE - FRAME as u64);
        self.file.sync()
    }
}

fn pair() -> io::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let one = TcpStream::connect(listener.local_addr()?)?;
    let (other, _) = listener.accept()?;
    one.set_nodelay(true)?;
    other.set_nodelay(true)?;
    Ok((one, other))
}

/// Runs a follower until the leader disconnects.
fn follow(mut from: TcpStream, mut acks: TcpStream, mut log: Log) -> io::Result<()> {
    let mut frame = [0; FRAME];
    let mut round: u64 = 0;
    while from.read_exact(&mut frame).is_ok() {
        log.append()?;
        round += 1;
        // At the end, the leader may disconnect before the slower follower has acknowledged.
        if acks.write_all(&round.to_le_bytes()).is_err() {
            break;
        }
    }
    Ok(())
}

/// Runs the leader until the client disconnects.
fn lead(
    mut client: TcpStream,
    mut followers: [TcpStream; 2],
    mut acks: TcpStream,
    mut log: Log,
) -> io::Result<()> {
    let (mut request, mut ack) = ([0; REQUEST], [0; 8]);
    let mut round: u64 = 0;
    while client.read_exact(&mut request).is_ok() {
        round += 1;
        for follower in &mut followers {
            follower.write_all(&[7; FRAME])?;
        }
        log.append()?;
        // The first follower to acknowledge this round completes the majority.
        while u64::from_le_bytes(ack) < round {
            acks.read_exact(&mut ack)?;
        }
        client.write_all(&[0; ANSWER])?;
    }
    Ok(())
}

fn timed(mut step: impl FnMut() -> io::Result<()>) -> io::Result<(Histogram<u64>, Duration)> {
    // Warm up as the other benchmarks do. At first the logs preallocate their next segments, which
    // slows down syncs.
    let warm = Instant::now() + WARM;
    while Instant::now() < warm {
        step()?;
    }
    let mut times = histogram();
    let begun = Instant::now();
    for _ in 0..ROUNDS {
        let sent = Instant::now();
        step()?;
        let _ = times.record(sent.elapsed().as_micros() as u64);
    }
    Ok((times, begun.elapsed()))
}

/// Measures one disk sync under `dir`, one round trip, and the whole handoff.
pub fn floor(dir: &Path) -> anyhow::Result<Value> {
    let mut log = Log::create(dir, "floor-0")?;
    let (syncs, _) = timed(|| log.append())?;

    let (mut near, mut far) = pair()?;
    let echo = thread::spawn(move || {
        let mut bytes = [0; ANSWER];
        while far.read_exact(&mut bytes).is_ok() && far.write_all(&bytes).is_ok() {}
    });
    let mut bytes = [0; ANSWER];
    let (messages, _) = timed(|| {
        near.write_all(&bytes)?;
        near.read_exact(&mut bytes)
    })?;
    drop(near);
    let _ = echo.join();

    let (mut client, from_client) = pair()?;
    let (one, to_one) = pair()?;
    let (two, to_two) = pair()?;
    let (acks, told) = pair()?;
    let (acks_too, logs) = (
        acks.try_clone()?,
        [Log::create(dir, "floor-1")?, Log::create(dir, "floor-2")?],
    );
    let [log_one, log_two] = logs;
    let threads = [
        thread::spawn(move || follow(one, acks, log_one)),
        thread::spawn(move || follow(two, acks_too, log_two)),
        thread::spawn(move || lead(from_client, [to_one, to_two], told, log)),
    ];
    let mut answer = [0; ANSWER];
    let (chain, elapsed) = timed(|| {
        client.write_all(&[1; REQUEST])?;
        client.read_exact(&mut answer)
    })?;
    drop(client);
    for thread in threads {
        thread
            .join()
            .map_err(|_| anyhow::anyhow!("a benchmark thread panicked"))??;
    }
    let ms = |times: &Histogram<u64>, q| round(times.value_at_quantile(q) as f64 / 1000.0);
    Ok(json!({
        "sync_p50_ms": ms(&syncs, 0.5),
        "sync_p99_ms": ms(&syncs, 0.99),
        "message_and_answer_p50_ms": ms(&messages, 0.5),
        "handover_p50_ms": ms(&chain, 0.5),
        "handover_p99_ms": ms(&chain, 0.99),
        "handovers_per_s": round(ROUNDS as f64 / elapsed.as_secs_f64()),
    }))
}
