//! Runs lock clients in the background while a test disturbs the cluster. The test fails if a
//! client loses a lock that it holds, or if a client's fencing tokens do not increase.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use raftlock_client::{Api, Client, ClientOptions, Mode};
use tokio::task::JoinSet;

use super::eventually;

/// How long a client waits for its session and its lock. A busy disk can stall both for seconds.
const WAIT: Duration = Duration::from_secs(60);

/// Clients that keep acquiring and releasing locks, and others that hold one throughout.
pub struct Load {
    tasks: JoinSet<()>,
    rounds: Vec<Arc<AtomicU64>>,
    over: tokio::sync::watch::Sender<bool>,
    held: Vec<(Client, raftlock_client::Guard)>,
}

impl Load {
    pub async fn begin(endpoints: &[String], ttl: Duration) -> Self {
        let client = || {
            let options = ClientOptions {
                ttl,
                ..ClientOptions::default()
            };
            Client::new(endpoints, options).unwrap()
        };
        let (over, _) = tokio::sync::watch::channel(false);
        let mut held = Vec::new();
        for number in 0..12 {
            let client = client();
            let name = format!("held/{number}");
            let guard = client.lock(&name, Mode::Exclusive, WAIT);
            held.push((client.clone(), guard.await.unwrap()));
        }
        let mut tasks = JoinSet::new();
        let rounds: Vec<Arc<AtomicU64>> = (0..4).map(|_| Arc::default()).collect();
        for (number, rounds) in rounds.iter().cloned().enumerate() {
            let (client, over) = (client(), over.subscribe());
            tasks.spawn(async move {
                let mut last = 0;
                while !*over.borrow() {
                    let name = format!("job/{}", number / 2);
                    let guard = client.lock(&name, Mode::Exclusive, WAIT).await.unwrap();
                    assert!(guard.fence() > last, "{} after {last}", guard.fence());
                    last = guard.fence();
                    guard.release().await.unwrap();
                    rounds.fetch_add(1, Relaxed);
                }
            });
        }
        Load {
            tasks,
            rounds,
            over,
            held,
        }
    }

    /// Waits until every client has had its lock a dozen times more.
    pub async fn goes_on(&self) {
        for rounds in &self.rounds {
            let enough = rounds.load(Relaxed) + 12;
            eventually("the load goes on", async || {
                (rounds.load(Relaxed) >= enough).then_some(())
            })
            .await;
        }
    }

    /// Stops the load, and asserts that both the clients and the service consider every held lock
    /// valid.
    pub async fn ends_whole(mut self, endpoints: &[String]) {
        for rounds in &self.rounds {
            let enough = async || (rounds.load(Relaxed) > 10).then_some(());
            eventually("every client has had its lock ten times", enough).await;
        }
        self.over.send_replace(true);
        while let Some(ended) = self.tasks.join_next().await {
            ended.unwrap();
        }

        let api = Api::new(endpoints, Duration::from_secs(2)).unwrap();
        for (number, (_client, guard)) in self.held.into_iter().enumerate() {
            assert!(guard.is_valid(), "the lease of {number} ended");
            let name = format!("held/{number}");
            let token = guard.fence();
            let current = eventually("a look", async || api.check(&name, token).await.ok()).await;
            assert!(current, "{name} is lost");
            assert!(guard.release().await.unwrap());
        }
    }
}
