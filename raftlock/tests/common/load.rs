//! A load that notices a grant that is lost and a token that goes back.

use std::time::Duration;

use raftlock_client::{Api, Client, ClientOptions, Mode};
use tokio::task::JoinSet;

use super::eventually;

/// Clients that take and give back locks, and some that hold one throughout.
pub struct Load {
    tasks: JoinSet<u64>,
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
            let guard = client.lock(&name, Mode::Exclusive, Duration::from_secs(10));
            held.push((client.clone(), guard.await.unwrap()));
        }
        let mut tasks = JoinSet::new();
        for number in 0..4 {
            let (client, over) = (client(), over.subscribe());
            tasks.spawn(async move {
                let (mut last, mut rounds) = (0, 0);
                while !*over.borrow() {
                    let name = format!("job/{}", number / 2);
                    let wait = ttl.max(Duration::from_secs(10));
                    let guard = client.lock(&name, Mode::Exclusive, wait).await.unwrap();
                    assert!(guard.fence() > last, "{} after {last}", guard.fence());
                    last = guard.fence();
                    guard.release().await.unwrap();
                    rounds += 1;
                }
                rounds
            });
        }
        Load { tasks, over, held }
    }

    /// No lease ended early: whatever was held is, by the client's own view and by the service's.
    pub async fn ends_whole(mut self, endpoints: &[String]) {
        self.over.send_replace(true);
        while let Some(rounds) = self.tasks.join_next().await {
            assert!(rounds.unwrap() > 10);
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
