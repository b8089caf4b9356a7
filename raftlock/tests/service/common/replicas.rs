//! Starts each replica as a separate process.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use raftlock_client::{Api, RequestBuilder, Security};
use serde_json::Value;

use super::{PATIENCE, Server, eventually, free_addr, peers_argument, scratch};

pub fn get(url: String) -> RequestBuilder {
    Security::default().http(Some(PATIENCE)).unwrap().get(url)
}

pub fn post(url: String) -> RequestBuilder {
    Security::default().http(None).unwrap().post(url)
}

pub struct Replicas {
    pub nodes: Vec<Option<Server>>,
    listen: Vec<SocketAddr>,
    peers: String,
    dir: tempfile::TempDir,
}

impl Replicas {
    /// Starts three replicas, and waits until they are ready.
    pub async fn start(net: u8) -> Self {
        Self::several(net, 3).await
    }

    /// Starts `count` replicas, and waits until they are ready.
    pub async fn several(net: u8, count: usize) -> Self {
        let mut replicas = Replicas {
            nodes: Vec::new(),
            listen: (0..count).map(|_| free_addr(net)).collect(),
            peers: peers_argument(net, count as u64),
            dir: scratch(),
        };
        replicas.nodes = (0..count).map(|at| Some(replicas.node(at))).collect();
        for at in 0..count {
            replicas.is_ready(at, true).await;
        }
        replicas
    }

    pub fn node(&self, at: usize) -> Server {
        let (listen, id) = (self.listen[at].to_string(), (at + 1).to_string());
        let data = self.data(at);
        let data = data.to_str().unwrap();
        Server::start(&[
            "--listen",
            &listen,
            "--data",
            data,
            "--id",
            &id,
            "--peers",
            &self.peers,
        ])
    }

    pub fn data(&self, at: usize) -> PathBuf {
        self.dir.path().join(at.to_string())
    }

    pub fn url(&self, at: usize) -> String {
        format!("http://{}", self.listen[at])
    }

    pub fn signal(&self, at: usize, name: &str) {
        self.nodes[at].as_ref().unwrap().signal(name);
    }

    pub async fn is_ready(&self, at: usize, ready: bool) {
        let what = format!("node {at} ready: {ready}");
        eventually(&what, async || {
            let answer = get(format!("{}/readyz", self.url(at))).send().await.ok()?;
            let code = if ready { 200 } else { 503 };
            (answer.status().as_u16() == code).then_some(())
        })
        .await;
    }

    pub async fn status(&self, at: usize) -> Value {
        let status = get(format!("{}/v1/status", self.url(at))).send();
        status.await.unwrap().json().await.unwrap()
    }

    /// The leader of the locks' group, according to the node `at`.
    pub async fn leader(&self, at: usize) -> Option<usize> {
        let leader = &self.status(at).await["groups"][0]["leader"];
        leader.as_u64().map(|id| id as usize - 1)
    }

    /// A client of all replicas.
    pub fn api(&self) -> Api {
        let all = 0..self.listen.len();
        let endpoints: Vec<String> = all.map(|at| self.url(at)).collect();
        Api::new(&endpoints, Duration::from_secs(2)).unwrap()
    }

    pub async fn session(&self) -> String {
        let api = self.api();
        let opened = async || api.create_session(60_000, "test", None).await.ok();
        eventually("a session", opened).await.session
    }
}
