//! Tests that raftlock reports who holds a lock when a caller reads the lock, lists locks or is
//! refused an acquire. A caller from another namespace must not see the holder. Another test checks
//! that `/metrics` counts refusals by namespace and error code.

use std::process::Command;

use raftlock_client::{AcquireOptions, Api, CallError, Outcome, Security, Stream};
use serde_json::{Value, json};

use crate::common::{PATIENCE, Server, eventually, scratch, wait};

const JOBS: &str = "a-token-for-the-jobs-1";
const OTHER: &str = "a-token-for-others-01";

fn server(dir: &std::path::Path, ops_per_s: u32) -> Server {
    let text = format!(
        "[namespaces.jobs]\ntokens = [{JOBS:?}]\nops_per_s = {ops_per_s}\n[namespaces.other]\ntokens = [{OTHER:?}]\n"
    );
    Server::configured(dir, &text)
}

fn security(token: &str) -> Security {
    Security {
        token: Some(token.to_owned()),
        ca: None,
    }
}

async fn get(server: &Server, token: &str, path: &str) -> (u16, Value) {
    let http = security(token).http(Some(PATIENCE)).unwrap();
    let url = format!("{}{path}", server.url());
    let answer = http.get(url).send().await.unwrap();
    (answer.status().as_u16(), answer.json().await.unwrap())
}

fn holder_of(error: &CallError) -> &Value {
    error.taken.as_ref().unwrap().holder.as_ref().unwrap()
}

fn ahead(error: &CallError) -> u64 {
    error.taken.as_ref().unwrap().ahead
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_holder_is_named_in_reads_lists_and_refusals() {
    let dir = scratch();
    let server = server(dir.path(), 1000);
    let api = Api::secured(&[server.url()], PATIENCE, security(JOBS)).unwrap();
    let open = async |label: &str| {
        let opened = api.create_session(30_000, label, Some("jobs/a")).await;
        opened.result().unwrap().session
    };
    let (holder, rival) = (open("cron on host-3").await, open("rival").await);
    let owned = AcquireOptions {
        owner: Some("nightly".to_owned()),
        ..wait(0)
    };
    let held = api
        .acquire("jobs/a", &holder, &owned)
        .await
        .result()
        .unwrap();
    let shown = api.show("jobs/a").await.result().unwrap();
    let named = |holder: &Value| {
        let of = |key: &str| holder[key].as_str().unwrap().to_owned();
        assert_eq!(of("client"), "cron on host-3", "{holder}");
        assert_eq!(of("owner"), "nightly", "{holder}");
        assert_eq!(holder["token"], held.token, "{holder}");
    };
    named(&shown.holders[0]);

    // A refusal over HTTP and over a stream, and then a wait that times out behind another waiter.
    let Outcome::DefiniteFail(busy) = api.acquire("jobs/a", &rival, &wait(0)).await else {
        panic!("it was granted");
    };
    named(holder_of(&busy));
    assert_eq!((busy.code.as_str(), ahead(&busy)), ("busy", 0));
    assert!(
        busy.message
            .contains("held by \"cron on host-3\" (owner \"nightly\") for "),
        "{}",
        busy.message
    );
    let (stream, _events) = Stream::connect_secured(&server.url(), &security(JOBS))
        .await
        .unwrap();
    let patient = {
        let (stream, rival) = (stream.clone(), rival.clone());
        tokio::spawn(async move { stream.acquire("jobs/a", &rival, &wait(60_000)).await })
    };
    eventually("a waiter", async || {
        (api.show("jobs/a").await.ok()?.waiters == 1).then_some(())
    })
    .await;
    let Outcome::DefiniteFail(busy) = stream.acquire("jobs/a", &rival, &wait(0)).await else {
        panic!("it was granted");
    };
    assert_eq!((busy.code.as_str(), ahead(&busy)), ("busy", 1));
    named(holder_of(&busy));

    let (status, session) = get(&server, JOBS, &format!("/v1/sessions/{rival}")).await;
    assert_eq!((status, &session["waits"]), (200, &json!(["jobs/a"])));
    let (status, session) = get(&server, JOBS, &format!("/v1/sessions/{holder}")).await;
    let expected = json!({
        "session": holder, "client": "cron on host-3", "namespace": "jobs", "group": 0, "ttl_ms": 30_000,
        "held": [{ "lock": "jobs/a", "token": held.token }], "held_count": 1, "waits": [], "wait_count": 0,
    });
    assert_eq!((status, session), (200, expected));
    let Outcome::DefiniteFail(late) = stream.acquire("jobs/a", &rival, &wait(50)).await else {
        panic!("it was granted");
    };
    assert_eq!(late.code, "wait_timeout");
    named(holder_of(&late));
    patient.abort();

    // Another namespace's token sees none of it.
    let (status, refused) = get(&server, OTHER, &format!("/v1/sessions/{holder}")).await;
    assert_eq!(
        (status, &refused["error"]["code"]),
        (403, &json!("forbidden"))
    );
    let (status, refused) = get(&server, OTHER, "/v1/locks/jobs/a").await;
    assert_eq!(
        (status, &refused["error"]["code"]),
        (403, &json!("forbidden"))
    );
    let (_, none) = get(&server, OTHER, "/v1/locks?prefix=").await;
    assert_eq!(none["locks"], json!([]));
    let listed = Command::new(env!("CARGO_BIN_EXE_raftlock"))
        .args(["locks", "--prefix", "jobs/", "--token", JOBS])
        .args(["--endpoints", &server.addr.to_string()])
        .output();
    let listed: Value = serde_json::from_slice(&listed.unwrap().stdout).unwrap();
    named(&listed["holders"][0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refusals_are_counted_by_namespace_and_code() {
    let dir = scratch();
    let server = server(dir.path(), 12);
    let api = |token: &str| Api::secured(&[server.url()], PATIENCE, security(token)).unwrap();
    let (jobs, strange) = (api(JOBS), api("a-token-of-nobody-01"));
    let opened = jobs.create_session(30_000, "", Some("jobs/a")).await;
    let session = opened.result().unwrap().session;
    let mut limited = 0;
    // On a busy machine, requests that take turns could stay below the rate.
    for _ in 0..20 {
        if limited > 20 {
            break;
        }
        for shown in futures_util::future::join_all((0..50).map(|_| jobs.show("jobs/a"))).await {
            limited += u32::from(
                matches!(shown, Outcome::DefiniteFail(error) if error.code == "rate_limited"),
            );
        }
    }
    assert!(limited > 20, "{limited}");
    for _ in 0..3 {
        assert!(jobs.show("other/a").await.ok().is_none());
        assert!(jobs.show("made-up/a").await.ok().is_none());
        assert!(strange.show("jobs/a").await.ok().is_none());
    }
    let (stream, _events) = Stream::connect_secured(&server.url(), &security(JOBS))
        .await
        .unwrap();
    assert!(
        stream
            .release("jobs/a", &session, 7, None)
            .await
            .ok()
            .is_none()
    );
    assert!(stream.create_session(1, "", "other/b").await.ok().is_none());
    let http = security(JOBS).http(Some(PATIENCE)).unwrap();
    let url = format!("{}/metrics", server.url());
    let metrics = http.get(url).send().await.unwrap().text().await.unwrap();
    for (namespace, code, count) in [
        ("jobs", "rate_limited", limited),
        ("jobs", "not_held", 1),
        ("other", "forbidden", 4),
        ("/other", "forbidden", 3),
        ("", "unauthenticated", 3),
    ] {
        let line = format!(
            "raftlock_refusals_total{{namespace=\"{namespace}\",code=\"{code}\"}} {count}\n"
        );
        assert!(metrics.contains(&line), "no {line} in {metrics}");
    }
}
