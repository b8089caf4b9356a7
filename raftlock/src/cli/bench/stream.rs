//! Clients of a benchmark: over shared streams, as by the proxies of a fleet.

use std::collections::HashMap;

use raftlock::buckets::BucketMap;
use raftlock_client::{AcquireOptions, Stream};

/// What the clients do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Work {
    /// Acquires, releases, keepalives and reads in the ratio 20:20:4:6; each client has its own
    /// lock
    Mix,
    /// Acquire and release; each client has its own lock
    Cycles,
    /// Acquire and release; all clients wait for the same lock
    Contended,
}

/// A client over a shared stream.
pub struct Caller {
    stream: Stream,
    session: String,
    lock: String,
    options: AcquireOptions,
    token: u64,
}

/// The lock of a client.
fn lock_name(work: Work, number: usize) -> String {
    match work {
        Work::Contended => "bench/one".to_owned(),
        Work::Mix | Work::Cycles => format!("bench/{number}"),
    }
}

/// A name that group `group` keeps: `stem`, made longer until it fits.
pub fn name_in(map: &BucketMap, group: u32, stem: &str) -> String {
    (0..)
        .map(|n| format!("{stem}-{n}"))
        .find(|name| map.group_of(name) == group)
        .unwrap_or_default()
}

/// Opens streams and sessions for `clients`, each at the leader of its lock's group, which is one
/// of the first `busy`. They share so many `connections` to each node.
pub async fn callers(
    leaders: &[String],
    busy: u32,
    clients: usize,
    connections: usize,
    work: Work,
) -> anyhow::Result<Vec<Caller>> {
    let map = BucketMap::even(leaders.len() as u32);
    let mut streams: HashMap<(String, usize), Stream> = HashMap::new();
    let mut sessions: HashMap<(u32, usize), String> = HashMap::new();
    // Who waits for a lock, or has a connection of its own, has a session of its own.
    let is_own = work == Work::Contended || connections >= clients;
    let shared = if is_own { 1 } else { 16 };
    let mut out = Vec::new();
    // One lock for all is of one group anyway.
    let of_busy = |lock: &String| work == Work::Contended || map.group_of(lock) < busy;
    let locks = (0..).map(|number| lock_name(work, number)).filter(of_busy);
    for (number, lock) in locks.take(clients).enumerate() {
        let group = map.group_of(&lock);
        let key = (leaders[group as usize].clone(), number % connections);
        if !streams.contains_key(&key) {
            let (stream, mut events) = Stream::connect(&key.0).await?;
            tokio::spawn(async move { while events.recv().await.is_some() {} });
            streams.insert(key.clone(), stream);
        }
        let stream = streams[&key].clone();
        let slot = (group, number / shared);
        let session = match sessions.get(&slot) {
            Some(session) => session.clone(),
            None => {
                let opened = stream.create_session(60_000, "bench", &lock).await;
                let session = opened.result()?.session;
                sessions.insert(slot, session.clone());
                session
            }
        };
        out.push(Caller {
            stream,
            session,
            lock,
            options: AcquireOptions {
                wait_ms: if work == Work::Contended { 30_000 } else { 0 },
                ..AcquireOptions::default()
            },
            token: 0,
        });
    }
    Ok(out)
}

impl Caller {
    /// Takes the lock, in turn with the others that want it.
    pub async fn acquire(&mut self) -> anyhow::Result<()> {
        let taken = self
            .stream
            .acquire(&self.lock, &self.session, &self.options)
            .await;
        self.token = taken.result()?.token;
        Ok(())
    }

    /// Gives it back.
    pub async fn release(&mut self) -> anyhow::Result<()> {
        let released = self
            .stream
            .release(&self.lock, &self.session, self.token, None)
            .await;
        released.result()?;
        Ok(())
    }

    /// Keeps the session alive.
    pub async fn keepalive(&mut self) -> anyhow::Result<()> {
        self.stream.keepalive(&self.session).await.result()?;
        Ok(())
    }

    /// Looks at the lock, linearizably.
    pub async fn read(&mut self) -> anyhow::Result<()> {
        self.stream.show(&self.lock).await.result()?;
        Ok(())
    }
}
