//! Tests moving locks between Raft groups (`raftlock bucket`) while clients hold, await and acquire
//! them. It also tests rolling upgrades.

use std::process::{Command, Output};
use std::time::Duration;

use raftlock::format::FORMAT;
use raftlock_client::{Api, Client, ClientOptions, Mode};
use serde_json::Value;

use crate::common::load::Load;
use crate::common::replicas::get;
use crate::common::{Server, eventually, free_addr, peers_argument, scratch};

const WAIT: Duration = Duration::from_secs(60);

/// A `raftlock` command that behaves like the release with this format.
fn release(format: u32) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_raftlock"));
    command.env("RAFTLOCK_TEST_FORMAT", format.to_string());
    command
}

fn said(done: &Output) -> String {
    String::from_utf8_lossy(&[&done.stdout[..], &done.stderr].concat()).into_owned()
}

fn is_refused(command: &mut Command, why: &str) {
    let done = command.output().unwrap();
    assert!(
        !done.status.success() && said(&done).contains(why),
        "{}",
        said(&done)
    );
}

struct Cluster {
    nodes: Vec<Option<Server>>,
    endpoints: Vec<String>,
    peers: String,
    dir: tempfile::TempDir,
}

impl Cluster {
    async fn start(net: u8, count: usize) -> Self {
        let mut cluster = Cluster {
            nodes: (0..count).map(|_| None).collect(),
            endpoints: (0..count).map(|_| free_addr(net).to_string()).collect(),
            peers: peers_argument(net, count as u64),
            dir: scratch(),
        };
        (0..count).for_each(|at| cluster.restart(at, FORMAT));
        cluster.is_at(FORMAT).await;
        cluster
    }

    fn serve(&self, at: usize, format: u32) -> Command {
        let mut command = release(format);
        command.args(["serve", "--groups=3", "--peers", &self.peers]);
        command.args(["--listen", &self.endpoints[at], &format!("--id={}", at + 1)]);
        command
            .arg("--data")
            .arg(self.dir.path().join(at.to_string()));
        command
    }

    /// Restarts a replica, and first kills it with SIGKILL if it is running.
    fn restart(&mut self, at: usize, format: u32) {
        self.nodes[at] = None;
        self.nodes[at] = Some(Server::run(&mut self.serve(at, format)));
    }

    /// Waits until all replicas are ready, and this format is active.
    async fn is_at(&self, format: u32) {
        for node in &self.endpoints {
            let read = async |path| {
                get(format!("http://{node}{path}"))
                    .send()
                    .await
                    .ok()?
                    .json::<Value>()
                    .await
                    .ok()
            };
            eventually(&format!("{node} serves in format {format}"), async || {
                let ready = read("/readyz").await?["ready"] == true;
                (ready && read("/v1/status").await?["format"]["in_force"] == format).then_some(())
            })
            .await;
        }
    }

    /// Repeats a command until it prints `what`, because an election may intervene.
    async fn says(&self, args: &str, what: &str) {
        let mut command = release(FORMAT);
        command
            .args(args.split(' '))
            .args(["--endpoints", &self.endpoints.join(",")]);
        eventually(&format!("{args} says {what}"), async || {
            let text = said(&command.output().unwrap());
            println!("{args}: {text}");
            text.contains(what).then_some(())
        })
        .await;
    }

    fn client(&self) -> Client {
        Client::new(&self.endpoints, ClientOptions::default()).unwrap()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn buckets_are_gathered_and_spread_under_load_and_through_a_kill_of_all() {
    let mut cluster = Cluster::start(131, 3).await;
    let load = Load::begin(&cluster.endpoints, WAIT).await;
    cluster
        .says("bucket move 0-4095 --to 2 --wait 0", "buckets to move")
        .await;
    let api = Api::new(&cluster.endpoints, WAIT).unwrap();
    eventually("the first have arrived", async || {
        api.buckets().await.ok().filter(|seen| seen.version > 3)
    })
    .await;
    cluster.nodes.fill_with(|| None);
    (0..3).for_each(|at| cluster.restart(at, FORMAT));
    let mut left = u32::MAX;
    while left > 0 {
        let fewer = async || api.buckets().await.ok().filter(|seen| seen.moving < left);
        left = eventually("it goes on by itself", fewer).await.moving;
    }
    cluster.says("bucket list --json", "[0,0,4096]").await;
    cluster
        .says("bucket spread", "group  2  1366 buckets")
        .await;
    load.goes_on().await;
    load.ends_whole(&cluster.endpoints).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lock_that_moved_is_entered_again_broken_and_freed_with_its_session() {
    let cluster = Cluster::start(132, 1).await;
    let (holder, other) = (cluster.client(), cluster.client());
    cluster
        .says("bucket move --lock a --lock b --to 0", ", 0 buckets")
        .await;
    let first = holder
        .lock_as("me", "a", Mode::Exclusive, WAIT)
        .await
        .unwrap();
    let broken = holder.lock("b", Mode::Exclusive, WAIT).await.unwrap();
    let waiter = tokio::spawn(async move { other.lock("a", Mode::Exclusive, WAIT).await });
    let waits_in = async |group| {
        let seen = async || {
            holder
                .api()
                .show("a")
                .await
                .ok()
                .filter(|lock| (lock.group, lock.waiters) == (group, 1))
        };
        eventually("the other waits", seen).await;
    };
    waits_in(0).await;
    cluster
        .says("bucket move --lock a --lock b --to 1", ", 0 buckets")
        .await;
    waits_in(1).await;
    // This request makes the client learn of the move.
    let busy = holder
        .lock_as("you", "a", Mode::Exclusive, Duration::ZERO)
        .await;
    assert_eq!(busy.unwrap_err().code, "busy");
    let second = holder
        .lock_as("me", "a", Mode::Exclusive, Duration::ZERO)
        .await
        .unwrap();
    assert_eq!(second.fence(), first.fence());
    assert_eq!(
        holder.api().break_lock("b", None, "ann").await.ok(),
        Some(1)
    );
    eventually("the holder hears of it", async || {
        broken.is_broken().then_some(())
    })
    .await;
    assert!(first.is_valid() && !waiter.is_finished());
    holder.close().await;
    assert!(waiter.await.unwrap().unwrap().fence() > first.fence());
    cluster
        .says("bucket move 1 --to 3", "has groups 0 to 2")
        .await;
    cluster
        .says("bucket move 4096 --to 1", "from 0 to 4095")
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn this_release_and_the_next_serve_together_under_load() {
    let mut cluster = Cluster::start(133, 3).await;
    let load = Load::begin(&cluster.endpoints, WAIT).await;
    let next = FORMAT + 1;
    // A downgrade is possible until the format is raised.
    for (at, format) in [(0, next), (1, next), (0, FORMAT), (2, next)] {
        cluster.restart(at, format);
        cluster.is_at(FORMAT).await;
        load.goes_on().await;
    }
    cluster
        .says("upgrade", "replica 1 has not reported that it supports")
        .await;
    cluster.restart(0, next);
    cluster
        .says("upgrade", &format!("format {next} is in force"))
        .await;
    cluster.is_at(next).await;
    load.goes_on().await;
    load.ends_whole(&cluster.endpoints).await;

    let (file, data) = (
        cluster.dir.path().join("backup"),
        cluster.dir.path().join("new"),
    );
    let fetch = ["snapshot", &cluster.endpoints[0], "--out"];
    assert!(
        release(next)
            .args(fetch)
            .arg(&file)
            .status()
            .unwrap()
            .success()
    );
    let too_new =
        format!("has format {next}, but this release only supports formats up to {FORMAT}");
    is_refused(
        release(FORMAT)
            .args(["restore", "--restore-epoch=1", "--data"])
            .args([data, file]),
        &too_new,
    );
    cluster.nodes[0] = None;
    is_refused(&mut cluster.serve(0, FORMAT), &too_new);

    // A much later release opens the directory, but does not talk to these peers.
    let later = Server::run(&mut cluster.serve(0, next + 2));
    eventually("the later release refuses its peers", async || {
        let said = later.said();
        said.contains("more than one format older").then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peers_and_clients_from_beyond_are_refused_in_words() {
    let cluster = Cluster::start(134, 1).await;
    let (dir, peer) = (scratch(), format!("2={}", free_addr(134)));
    let join = [
        "serve",
        "--listen=127.0.0.1:0",
        "--groups=3",
        "--id=2",
        "--join",
        "--peers",
        &peer,
        "--data",
    ];
    let later = Server::run(release(FORMAT + 2).args(join).arg(dir.path()));
    cluster
        .says(
            &format!("member replace 1 {peer}"),
            "too new for this release",
        )
        .await;
    eventually("the other side says why", async || {
        later
            .said()
            .contains("too old for the active format")
            .then_some(())
    })
    .await;
    let answer = get(format!("http://{}/v2/map", cluster.endpoints[0]))
        .timeout(WAIT)
        .send()
        .await
        .unwrap();
    assert!(
        answer
            .text()
            .await
            .unwrap()
            .contains("version 1 of the API, not 2")
    );
}
