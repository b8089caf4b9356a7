//! Adds, removes and replaces replicas while the cluster serves. No grant may be lost, and a
//! removed or wiped replica must be rejected with a reason.

use std::net::SocketAddr;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use raftlock_client::{AcquireOptions, Api};
use serde_json::Value;

use crate::common::load::Load;
use crate::common::replicas::get;
use crate::common::{Server, eventually, free_addr, scratch};

/// The shortest lease that must survive a change of replicas on an idle machine.
const SHORTEST_TTL: Duration = Duration::from_secs(3);

/// The lease in tests that share the machine. A busy disk can stall every commit for seconds, and a
/// leadership transfer adds to that.
const TTL: Duration = Duration::from_secs(20);

/// Replicas by their numbers, each with a directory and addresses of its own.
struct Cluster {
    net: u8,
    dir: tempfile::TempDir,
    addrs: Vec<(SocketAddr, SocketAddr)>,
    nodes: Vec<Option<Server>>,
    /// The number of replicas that formed the cluster.
    founding: usize,
}

impl Cluster {
    fn start(net: u8, founding: usize) -> Self {
        let mut cluster = Cluster {
            net,
            dir: scratch(),
            addrs: Vec::new(),
            nodes: Vec::new(),
            founding,
        };
        for _ in 0..founding {
            cluster.place();
        }
        (1..=founding).for_each(|id| cluster.run(id));
        cluster
    }

    fn place(&mut self) -> usize {
        self.addrs.push((free_addr(self.net), free_addr(self.net)));
        self.nodes.push(None);
        self.addrs.len()
    }

    fn peer(&self, id: usize) -> String {
        format!("{id}={}", self.addrs[id - 1].1)
    }

    /// A replica's original arguments, which are never updated.
    fn arguments(&self, id: usize) -> Vec<String> {
        let joins = id > self.founding;
        let named = if joins { id..=id } else { 1..=self.founding };
        let peers: Vec<String> = named.map(|id| self.peer(id)).collect();
        let mut args = vec![
            format!("--listen={}", self.addrs[id - 1].0),
            format!("--data={}", self.data(id).display()),
            format!("--id={id}"),
            format!("--peers={}", peers.join(",")),
            "--groups=3".to_owned(),
        ];
        args.extend(joins.then(|| "--join".to_owned()));
        args
    }

    fn run(&mut self, id: usize) {
        let args = self.arguments(id);
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        self.nodes[id - 1] = Some(Server::start(&args));
    }

    /// Starts a replica that waits to be added, and returns its argument for `raftlock member`.
    fn joining(&mut self) -> String {
        let id = self.place();
        self.waiting(id)
    }

    fn waiting(&mut self, id: usize) -> String {
        self.run(id);
        self.peer(id)
    }

    fn data(&self, id: usize) -> std::path::PathBuf {
        self.dir.path().join(id.to_string())
    }

    fn node(&mut self, id: usize) -> &mut Server {
        self.nodes[id - 1].as_mut().unwrap()
    }

    fn kill(&mut self, id: usize) {
        self.node(id).signal("KILL");
        self.nodes[id - 1] = None;
    }

    fn endpoints(&self, ids: &[usize]) -> Vec<String> {
        let one = |id: &usize| self.addrs[id - 1].0.to_string();
        ids.iter().map(one).collect()
    }

    /// Runs `raftlock member` against the replicas `at`.
    fn member(&self, at: &[usize], args: &[&str]) -> Output {
        self.command(at, "member", args)
    }

    fn command(&self, at: &[usize], name: &str, args: &[&str]) -> Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_raftlock"));
        let endpoints = self.endpoints(at).join(",");
        command.arg(name).args(args);
        command.args(["--endpoints", &endpoints]).output().unwrap()
    }

    fn changes(&self, at: &[usize], args: &[&str]) {
        let done = self.member(at, args);
        let said = String::from_utf8_lossy(&done.stderr);
        assert!(done.status.success(), "{args:?}: {said}");
    }

    fn is_refused(&self, at: &[usize], args: &[&str], why: &str) {
        let done = self.member(at, args);
        let said = String::from_utf8_lossy(&done.stderr);
        assert!(!done.status.success() && said.contains(why), "{said}");
        assert_eq!(said.lines().count(), 1, "{said}");
    }

    async fn status(&self, id: usize) -> Option<Value> {
        let url = format!("http://{}/v1/status", self.addrs[id - 1].0);
        get(url).send().await.ok()?.json().await.ok()
    }

    async fn is_ready(&self, id: usize) {
        eventually(&format!("replica {id} is ready"), async || {
            let url = format!("http://{}/readyz", self.addrs[id - 1].0);
            let answer = get(url).send().await.ok()?;
            (answer.status().as_u16() == 200).then_some(())
        })
        .await;
    }

    /// Asserts that a replica exits by itself, and logs `why`.
    async fn ends(&mut self, id: usize, why: &str) {
        let node = self.node(id);
        eventually("it ends", async || node.has_ended().then_some(())).await;
        eventually(why, async || node.said().contains(why).then_some(())).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_becomes_three_and_five_and_one_again_under_load() {
    grow_and_shrink(TTL).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs an idle machine"]
async fn growing_and_shrinking_keeps_the_shortest_lease() {
    grow_and_shrink(SHORTEST_TTL).await;
}

async fn grow_and_shrink(ttl: Duration) {
    let mut cluster = Cluster::start(92, 1);
    // Clients get the addresses of nodes that do not exist yet, as an operator would arrange.
    for _ in 2..=5 {
        cluster.place();
    }
    let load = Load::begin(&cluster.endpoints(&[1, 2, 3, 4, 5]), ttl).await;
    let (two, three) = (cluster.waiting(2), cluster.waiting(3));
    cluster.is_refused(
        &[1],
        &["add", &two],
        "2 replicas tolerate no more failures than 1",
    );
    cluster.changes(&[1], &["add", &two, &three]);
    let (four, five) = (cluster.waiting(4), cluster.waiting(5));
    cluster.changes(&[2, 1], &["add", &four, &five]);
    for id in 1..=5 {
        cluster.is_ready(id).await;
        assert_eq!(cluster.status(id).await.unwrap()["replicas"], 5);
    }
    // Founding members and leaders can be removed like any other replica.
    cluster.changes(&[3], &["remove", "1", "4"]);
    for id in [1, 4] {
        let why = format!("replica {id} was removed from this cluster");
        cluster.ends(id, &why).await;
    }
    cluster.changes(&[3], &["remove", "2", "3"]);
    load.ends_whole(&cluster.endpoints(&[5])).await;
    let spent = cluster.peer(4);
    cluster.is_refused(&[5], &["add", &spent], "number 4 cannot be reused: use 6");
    cluster.node(5).assert_sound();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_replica_is_kept_out_and_another_takes_its_place() {
    let mut cluster = Cluster::start(93, 3);
    for id in 1..=3 {
        cluster.is_ready(id).await;
    }
    let load = Load::begin(&cluster.endpoints(&[1, 2, 3]), TTL).await;
    cluster.kill(2);
    std::fs::remove_dir_all(cluster.data(2)).unwrap();
    cluster.run(2);
    cluster.ends(2, "replica 2 has a new data directory").await;
    assert!(cluster.node(2).said().contains("raftlock member replace"));
    let old = cluster.peer(2);
    cluster.is_refused(&[1], &["replace", "2", &old], "number 2 cannot be reused");
    let absent = format!("4={}", free_addr(93));
    cluster.is_refused(
        &[1],
        &["replace", "2", &absent],
        "start it with --join first",
    );
    let four = cluster.joining();
    cluster.changes(&[1, 3], &["replace", "2", &four]);
    eventually("status shows the new member", async || {
        let shown = String::from_utf8(cluster.command(&[3], "status", &[]).stdout).ok()?;
        shown
            .contains("\n  members 1 voter, 3 voter, 4 voter\n")
            .then_some(())
    })
    .await;
    load.ends_whole(&cluster.endpoints(&[1, 3, 4])).await;
    // Kill all and restart them with their original arguments, which list 2. Only 4 knows of 4.
    let api = Api::new(&cluster.endpoints(&[1, 3, 4]), Duration::from_secs(2)).unwrap();
    let opened = async || api.create_session(60_000, "test", Some("kept")).await.ok();
    let session = eventually("a session", opened).await.session;
    let options = AcquireOptions {
        request_id: Some(1),
        ..AcquireOptions::default()
    };
    let grant = async || api.acquire("kept", &session, &options).await.ok();
    let token = eventually("a grant", grant).await.token;
    [1, 3, 4].into_iter().for_each(|id| cluster.kill(id));
    // Two replicas are a majority, even if one of them is new.
    [3, 4].into_iter().for_each(|id| cluster.run(id));
    cluster.is_ready(4).await;
    assert!(eventually("a look", async || api.check("kept", token).await.ok()).await);
    cluster.run(1);
    std::fs::remove_dir_all(cluster.data(2)).unwrap();
    cluster.run(2);
    cluster.is_ready(1).await;
    cluster
        .ends(2, "replica 2 was removed from this cluster")
        .await;
    for id in [1, 3, 4] {
        cluster.node(id).assert_sound();
    }
}

/// The founder's configuration still describes a cluster of one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_wiped_founder_of_a_grown_cluster_does_not_go_on_as_a_second_one() {
    let mut cluster = Cluster::start(98, 1);
    let (two, three) = (cluster.joining(), cluster.joining());
    cluster.changes(&[1], &["add", &two, &three]);
    cluster.kill(1);
    std::fs::remove_dir_all(cluster.data(1)).unwrap();
    cluster.run(1);
    cluster.ends(1, "replica 1 has a new data directory").await;
}

/// Until a new leader is elected, the survivors redirect clients to the dead one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_is_replaced_the_moment_that_it_is_dead() {
    let mut cluster = Cluster::start(97, 3);
    for id in 1..=3 {
        cluster.is_ready(id).await;
    }
    let four = cluster.joining();
    let leads = async || cluster.status(1).await?["map"]["leader"].as_u64();
    let leader = eventually("a leader of the map", leads).await as usize;
    cluster.kill(leader);
    cluster.changes(&[leader % 3 + 1], &["replace", &leader.to_string(), &four]);
}

impl Cluster {
    /// The members' numbers once every group has them, according to the first of `at` that
    /// responds.
    async fn settled(&self, at: &[usize]) -> Option<Vec<usize>> {
        for id in at {
            let url = format!("http://{}/v1/members", self.addrs[id - 1].0);
            let Ok(answer) = get(url).send().await else {
                continue;
            };
            let known: Value = answer.json().await.ok()?;
            let all = known["members"].as_array()?.iter();
            let all = all.filter_map(|member| member["node"].as_u64());
            return (known["settled"] == true).then(|| all.map(|id| id as usize).collect());
        }
        None
    }

    /// Replaces one of `members`, kills all replicas at a random moment, and retries until it is
    /// done.
    async fn replaces_through_a_crash(&mut self, members: &[usize], old: usize) -> Vec<usize> {
        let new = self.joining();
        let id = self.addrs.len();
        let all: Vec<usize> = members.iter().copied().chain([id]).collect();
        let (endpoints, number) = (self.endpoints(members).join(","), old.to_string());
        let mut asking = Command::new(env!("CARGO_BIN_EXE_raftlock"))
            .args(["member", "replace", &number, &new, "--wait=0"])
            .args(["--endpoints", &endpoints])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        tokio::time::sleep(Duration::from_millis(rand::random_range(0..1500))).await;
        all.iter().for_each(|id| self.node(*id).signal("KILL"));
        asking.wait().unwrap();
        all.iter().for_each(|id| self.kill(*id));
        let at: Vec<usize> = all.into_iter().filter(|id| *id != old).collect();
        at.iter().for_each(|id| self.run(*id));
        let until = Instant::now() + Duration::from_secs(90);
        let members = loop {
            assert!(Instant::now() < until, "{old} was not replaced by {id}");
            match self.settled(&at).await {
                Some(known) if known.contains(&id) && !known.contains(&old) => break known,
                Some(known) if !known.contains(&id) => {
                    self.member(&at, &["replace", &number, &new, "--wait=0"]);
                }
                _ => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        };
        // The old replica may already have learned of its removal.
        let mut again = Command::new(env!("CARGO_BIN_EXE_raftlock"));
        let again = again
            .arg("serve")
            .args(self.arguments(old))
            .output()
            .unwrap();
        let said = String::from_utf8_lossy(&again.stderr);
        assert!(said.contains("was removed from this cluster"), "{said}");
        members
    }
}

async fn crashes(net: u8, rounds: usize) {
    let mut cluster = Cluster::start(net, 3);
    let mut members = vec![1, 2, 3];
    for id in 1..=3 {
        cluster.is_ready(id).await;
    }
    let api = |cluster: &Cluster, members: &[usize]| {
        Api::new(&cluster.endpoints(members), Duration::from_secs(2)).unwrap()
    };
    let asked = api(&cluster, &members);
    let opened = async || {
        asked
            .create_session(60_000, "test", Some("kept/0"))
            .await
            .ok()
    };
    let opened = eventually("a session", opened).await;
    let session = opened.session;
    let map = eventually("the map", async || asked.map().await.ok()).await;
    // A session belongs to one group, and can only hold that group's locks.
    let names = (0..).map(|number| format!("kept/{number}"));
    let mut names = names.filter(|name| map.group_of(name) == Some(opened.group));
    let mut held: Vec<(String, u64)> = Vec::new();
    for round in 0..rounds {
        let asked = api(&cluster, &members);
        let name = names.next().unwrap();
        let options = AcquireOptions {
            request_id: Some(round as u64),
            ..AcquireOptions::default()
        };
        let grant = async || asked.acquire(&name, &session, &options).await.ok();
        let token = eventually("a grant", grant).await.token;
        assert!(held.last().is_none_or(|(_, last)| token > *last), "{token}");
        held.push((name, token));
        let old = members[rand::random_range(0..members.len())];
        members = cluster.replaces_through_a_crash(&members, old).await;
        assert_eq!(members.len(), 3, "{members:?}");
        let asked = api(&cluster, &members);
        eventually("a keepalive", async || asked.keepalive(&session).await.ok()).await;
        for (name, token) in &held {
            let current = async || asked.check(name, *token).await.ok();
            assert!(eventually("a look", current).await, "{name} is lost");
        }
    }
    println!("{rounds} replicas replaced, all killed meanwhile each time; no grant lost");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kill_nine_of_all_while_one_is_replaced_loses_nothing() {
    crashes(95, 2).await;
}

/// `cargo test --release -p raftlock --test service members:: -- --ignored --nocapture`
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes some ten minutes"]
async fn kill_nine_of_all_while_one_is_replaced_a_hundred_times() {
    crashes(96, 100).await;
}
