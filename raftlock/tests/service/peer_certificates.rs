//! Tests that a replica with a wrong certificate is rejected, that both sides log why, and that the
//! others keep serving.

use std::path::{Path, PathBuf};
use std::time::Duration;

use raftlock_client::{Client, ClientOptions, Mode};

use crate::common::{Authority, PATIENCE, Server, eventually, peers, scratch};

/// The replicas' address.
const HOST: &str = "127.0.64.1";

fn node(
    dir: &Path,
    id: u64,
    peers: &std::collections::BTreeMap<u64, String>,
    (cert, key, ca): (&PathBuf, &PathBuf, &PathBuf),
) -> Server {
    let own = dir.join(id.to_string());
    std::fs::create_dir_all(&own).unwrap();
    let file = own.join("node.toml");
    let peers: String = peers
        .iter()
        .map(|(id, addr)| format!("{id} = {addr:?}\n"))
        .collect();
    let text = format!(
        "listen = \"127.0.0.1:0\"\nid = {id}\ndata = {:?}\n[peers]\n{peers}\
         [peer_tls]\ncert = {cert:?}\nkey = {key:?}\nca = {ca:?}\n",
        own.join("data")
    );
    std::fs::write(&file, text).unwrap();
    Server::start_logging(&["--config", file.to_str().unwrap()])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_certificate_keeps_its_replica_out_and_is_told() {
    let dir = scratch();
    let (ours, theirs) = (
        Authority::new(dir.path(), "ours"),
        Authority::new(dir.path(), "theirs"),
    );
    let ca = ours.file("ca");
    let (cert, key) = ours.sign("cert", HOST, false);
    let (strange, strange_key) = theirs.sign("cert", HOST, false);
    let (elsewhere, elsewhere_key) = ours.sign("elsewhere", "127.0.65.1", false);
    let (old, old_key) = ours.sign("old", HOST, true);
    let peers = peers(64, 3);
    let mut good: Vec<Server> = (1..=2)
        .map(|id| node(dir.path(), id, &peers, (&cert, &key, &ca)))
        .collect();
    let endpoints: Vec<String> = good.iter().map(Server::url).collect();
    let options = ClientOptions {
        ttl: Duration::from_secs(60),
        timeout: PATIENCE,
        ..ClientOptions::default()
    };
    let client = Client::new(&endpoints, options).unwrap();
    let lock = async || {
        client
            .lock("a", Mode::Exclusive, Duration::from_secs(5))
            .await
            .ok()
    };
    let mut last = eventually("a lock of two", lock).await;
    // What the valid nodes log when they dial the third, and when it dials them. A certificate for
    // another host is accepted from a peer that dials.
    for (cert, key, dialled, dials) in [
        (
            &strange,
            &strange_key,
            "invalid peer certificate: ",
            Some("invalid peer certificate: "),
        ),
        (&elsewhere, &elsewhere_key, "not valid for name", None),
        (
            &old,
            &old_key,
            "certificate expired",
            Some("certificate expired"),
        ),
    ] {
        let before: Vec<usize> = good.iter().map(|node| node.said().len()).collect();
        let mut third = node(dir.path(), 3, &peers, (cert, key, &ca));
        for (good, before) in good.iter().zip(before) {
            let told = |what: &str, why: &str| {
                let (said, what, why) = (good.said(), what.to_owned(), why.to_owned());
                said[before..]
                    .lines()
                    .any(|line| line.contains(&what) && line.contains(&why))
            };
            eventually("the dialler says why", async || {
                told("no connection", dialled).then_some(())
            })
            .await;
            if let Some(why) = dials {
                eventually("the listener says why", async || {
                    told("refused a peer's TLS connection", why).then_some(())
                })
                .await;
            }
        }
        let ready = crate::common::replicas::get(format!("{}/readyz", third.url()))
            .send()
            .await
            .unwrap();
        if dials.is_some() {
            assert_eq!(ready.status().as_u16(), 503, "it follows a leader");
            eventually("the third says why", async || {
                third
                    .said()
                    .contains("no connection; trying again")
                    .then_some(())
            })
            .await;
        }
        assert!(last.is_valid());
        last.release().await.unwrap();
        last = eventually("a lock of two", lock).await;
        third.signal("TERM");
        third.ended();
    }
    // With a valid certificate, the third node is accepted.
    let third = node(dir.path(), 3, &peers, (&cert, &key, &ca));
    eventually("three", async || {
        let ready = crate::common::replicas::get(format!("{}/readyz", third.url())).send();
        (ready.await.ok()?.status().as_u16() == 200).then_some(())
    })
    .await;
    client.close().await;
    good.iter_mut().for_each(Server::assert_sound);
}
