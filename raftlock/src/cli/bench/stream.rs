//! Creates the clients of `raftlock bench`, which send their requests over WebSockets or plain
//! HTTP. Depending on the benchmark, several clients may share a connection, a session or a lock.

use std::collections::HashMap;
use std::time::Duration;

use raftlock::buckets::BucketMap;
use raftlock_client::{AcquireOptions, Api, Stream};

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

/// A connection to one node.
#[derive(Clone)]
enum Link {
    Stream(Stream),
    Http(Api),
}

impl Link {
    async fn open(url: &str, http: bool) -> anyhow::Result<Link> {
        if http {
            let api = Api::new(&[url.to_owned()], Duration::from_secs(10))?;
            return Ok(Link::Http(api));
        }
        let (stream, mut events) = Stream::connect(url).await?;
        tokio::spawn(async move { while events.recv().await.is_some() {} });
        Ok(Link::Stream(stream))
    }

    async fn create_session(&self, lock: &str) -> anyhow::Result<String> {
        let opened = match self {
            Link::Stream(stream) => stream.create_session(60_000, "bench", lock).await,
            Link::Http(api) => api.create_session(60_000, "bench", Some(lock)).await,
        };
        Ok(opened.result()?.session)
    }
}

/// One client and its lock.
pub struct Caller {
    link: Link,
    session: String,
    lock: String,
    options: AcquireOptions,
    token: u64,
}

/// The name of the lock that a client uses.
fn lock_name(work: Work, number: usize) -> String {
    match work {
        Work::Contended => "bench/one".to_owned(),
        Work::Mix | Work::Cycles => format!("bench/{number}"),
    }
}

/// Finds a lock name in this group by appending a number to `stem`.
pub fn name_in(map: &BucketMap, group: u32, stem: &str) -> String {
    (0..)
        .map(|n| format!("{stem}-{n}"))
        .find(|name| map.group_of(name) == group)
        .unwrap_or_default()
}

/// Opens the connections and sessions for `clients` clients. Each connects to the leader of its
/// lock's group, which is one of the first `busy` groups. They share `connections` connections per
/// node.
pub async fn callers(
    leaders: &[String],
    busy: u32,
    clients: usize,
    connections: usize,
    http: bool,
    work: Work,
) -> anyhow::Result<Vec<Caller>> {
    let map = BucketMap::even(leaders.len() as u32);
    let mut links: HashMap<(String, usize), Link> = HashMap::new();
    let mut sessions: HashMap<(u32, usize), String> = HashMap::new();
    // A client that contends for a lock, or has its own connection, also gets its own session.
    let is_own = work == Work::Contended || connections >= clients;
    let shared = if is_own { 1 } else { 16 };
    let mut out = Vec::new();
    // A single contended lock is in one group anyway.
    let of_busy = |lock: &String| work == Work::Contended || map.group_of(lock) < busy;
    let locks = (0..).map(|number| lock_name(work, number)).filter(of_busy);
    for (number, lock) in locks.take(clients).enumerate() {
        let group = map.group_of(&lock);
        let key = (leaders[group as usize].clone(), number % connections);
        if !links.contains_key(&key) {
            links.insert(key.clone(), Link::open(&key.0, http).await?);
        }
        let link = links[&key].clone();
        let slot = (group, number / shared);
        let session = match sessions.get(&slot) {
            Some(session) => session.clone(),
            None => {
                let session = link.create_session(&lock).await?;
                sessions.insert(slot, session.clone());
                session
            }
        };
        out.push(Caller {
            link,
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
    /// Acquires the lock, waiting if it is contended.
    pub async fn acquire(&mut self) -> anyhow::Result<()> {
        let (lock, session) = (&self.lock, &self.session);
        let taken = match &self.link {
            Link::Stream(stream) => stream.acquire(lock, session, &self.options).await,
            Link::Http(api) => api.acquire(lock, session, &self.options).await,
        };
        self.token = taken.result()?.token;
        Ok(())
    }

    /// Releases the lock.
    pub async fn release(&mut self) -> anyhow::Result<()> {
        let (lock, session) = (&self.lock, &self.session);
        let released = match &self.link {
            Link::Stream(stream) => stream.release(lock, session, self.token, None).await,
            Link::Http(api) => api.release(lock, session, self.token, None).await,
        };
        released.result()?;
        Ok(())
    }

    /// Keeps the session alive.
    pub async fn keepalive(&mut self) -> anyhow::Result<()> {
        let alive = match &self.link {
            Link::Stream(stream) => stream.keepalive(&self.session).await,
            Link::Http(api) => api.keepalive(&self.session).await,
        };
        alive.result()?;
        Ok(())
    }

    /// Reads the lock's state linearizably.
    pub async fn read(&mut self) -> anyhow::Result<()> {
        let shown = match &self.link {
            Link::Stream(stream) => stream.show(&self.lock).await.result().map(drop),
            Link::Http(api) => api.show(&self.lock).await.result().map(drop),
        };
        Ok(shown?)
    }
}
