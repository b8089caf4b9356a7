//! Tests the revocation of locks and sessions by an administrator: notifications, authorization and
//! audit events.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use raftlock_client::{Api, Client, ClientOptions, Event, Mode, Outcome, Security, Stream};
use serde_json::Value;
use tokio::time::timeout;

use crate::common::{Server, eventually, hold, open, scratch, wait};

/// This is shorter than the interval between keepalives, so only a notification arrives in time.
const SOON: Duration = Duration::from_secs(15);

fn serve(dir: &Path) -> Server {
    Server::start(&["--listen", "127.0.0.1:0", "--data", dir.to_str().unwrap()])
}

fn api(server: &Server) -> Api {
    Api::new(&[server.url()], SOON).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_holders_stream_is_told_and_the_next_has_a_higher_token() {
    let dir = scratch();
    let server = serve(dir.path());
    let (stream, mut told) = Stream::connect(&server.url()).await.unwrap();
    let (session, held) = hold(&stream, "x", 60_000).await;
    let (other, kept) = hold(&stream, "y", 60_000).await;
    let next = {
        let (stream, session) = (stream.clone(), open(&stream, "x", 60_000).await);
        tokio::spawn(async move { stream.acquire("x", &session, &wait(60_000)).await })
    };
    let queued = timeout(SOON, told.recv()).await.unwrap();
    assert!(matches!(queued, Some(Event::Queued { .. })), "{queued:?}");
    assert_eq!(
        api(&server).break_lock("x", None, "ann").await.ok(),
        Some(1)
    );
    let lost = |reason: &str, session: &str, lock: &str, token| Event::Lost {
        session: session.to_owned(),
        reason: reason.to_owned(),
        locks: vec![(lock.to_owned(), token)],
    };
    let first = timeout(SOON, told.recv()).await.unwrap();
    assert_eq!(first, Some(lost("lock_broken", &session, "x", held.token)));
    let next = timeout(SOON, next).await.unwrap().unwrap();
    assert!(next.result().unwrap().token > held.token);
    let given = stream.release("x", &session, held.token, None).await;
    assert!(matches!(given, Outcome::DefiniteFail(error) if error.code == "not_held"));
    assert!(
        stream.keepalive(&session).await.ok().is_some(),
        "it lives on"
    );

    assert_eq!(
        api(&server).break_session(&other, "ann").await.ok(),
        Some(1)
    );
    let second = timeout(SOON, told.recv()).await.unwrap();
    assert_eq!(second, Some(lost("broken", &other, "y", kept.token)));
    assert!(!stream.check("y", kept.token).await.result().unwrap());
    let again = api(&server).break_session(&other, "ann").await;
    assert!(matches!(again, Outcome::DefiniteFail(error) if error.code == "session_unknown"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_guard_hears_of_it_at_once_and_keeps_its_other_locks() {
    let dir = scratch();
    let server = serve(dir.path());
    let options = ClientOptions {
        ttl: Duration::from_secs(60),
        ..ClientOptions::default()
    };
    let client = Client::new(&[server.url()], options).unwrap();
    let lock = async |name: &str| client.lock(name, Mode::Exclusive, SOON).await.unwrap();
    let (one, two) = (lock("a").await, lock("b").await);
    assert_eq!(
        api(&server)
            .break_lock("a", Some(one.fence()), "")
            .await
            .ok(),
        Some(1)
    );
    timeout(SOON, one.lost()).await.unwrap();
    assert!(one.is_broken() && !one.is_valid() && two.is_valid());
    assert!(!one.release().await.unwrap(), "it was held no more");
    let again = lock("a").await;
    assert!(again.is_valid());
    client.close().await;
}

/// The node is unreachable during the break, so the client cannot be notified on a stream.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_break_that_no_stream_told_of_is_found_when_there_is_one_again() {
    let dir = scratch();
    let addr = crate::common::free_addr(61).to_string();
    let data = dir.path().to_str().unwrap();
    let args = ["--listen", &addr, "--data", data];
    let mut server = Server::start(&args);
    let options = ClientOptions {
        ttl: Duration::from_secs(60),
        ..ClientOptions::default()
    };
    let direct = server.url();
    // The client connects through a relay that can be closed.
    let relay = relay(&server.addr.to_string()).await;
    let client = Client::new(std::slice::from_ref(&relay.addr), options).unwrap();
    let guard = client.lock("a", Mode::Exclusive, SOON).await.unwrap();
    relay.open.send_replace(false);
    // The listener and each open connection hold a receiver, so wait until only one is left.
    while relay.open.receiver_count() > 1 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let direct = Api::new(&[direct], SOON).unwrap();
    assert_eq!(direct.break_lock("a", None, "").await.ok(), Some(1));
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(guard.is_valid(), "nobody could tell it");
    relay.open.send_replace(true);
    timeout(SOON, guard.lost()).await.unwrap();
    assert!(guard.is_broken());
    server.signal("TERM");
    server.ended();
}

struct Relay {
    addr: String,
    open: tokio::sync::watch::Sender<bool>,
}

/// Forwards connections to `to` while it is open. Once closed, it drops them and rejects new ones.
async fn relay(to: &str) -> Relay {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let (open, state) = tokio::sync::watch::channel(true);
    let to = to.to_owned();
    tokio::spawn(async move {
        while let Ok((mut near, _)) = listener.accept().await {
            let (mut state, to) = (state.clone(), to.clone());
            tokio::spawn(async move {
                let carried = async {
                    let mut far = tokio::net::TcpStream::connect(to).await.unwrap();
                    let _ = tokio::io::copy_bidirectional(&mut near, &mut far).await;
                };
                // Check the state first, because a single poll can forward a request and its
                // response.
                tokio::select! {
                    biased;
                    _ = state.wait_for(|open| !open) => {}
                    () = carried => {}
                }
            });
        }
    });
    Relay { addr, open }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_is_killed_at_once_when_its_lock_is_broken() {
    let dir = scratch();
    let server = serve(dir.path());
    let at = server.addr.to_string();
    let program = || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_raftlock"));
        command
            .env("RAFTLOCK_ENDPOINTS", &at)
            .env("RUST_LOG", "error");
        command
            .stdin(Stdio::null())
            .stderr(Stdio::piped())
            .stdout(Stdio::piped());
        command
    };
    let look = api(&server);
    for by_session in [false, true] {
        let started = dir.path().join(format!("started-{by_session}"));
        let script = format!(": >{}; exec sleep 300", started.display());
        let args = [
            "lock", "job", "--ttl-ms", "60000", "--", "sh", "-c", &script,
        ];
        let running = program().args(args).spawn().unwrap();
        let held = eventually("held", async || {
            look.show("job").await.ok().filter(|lock| lock.held)
        });
        let session = held.await.holders[0]["session"]
            .as_str()
            .unwrap()
            .to_owned();
        eventually("the command runs", async || started.exists().then_some(())).await;
        let what = match by_session {
            true => ["--session", &session],
            false => ["job", "--by=ann"],
        };
        let broken = program().arg("break").args(what).output().unwrap();
        assert_eq!(broken.status.code(), Some(0), "{broken:?}");
        let ended = tokio::task::spawn_blocking(|| running.wait_with_output().unwrap());
        let ended = timeout(SOON, ended).await.unwrap().unwrap();
        assert_eq!(ended.status.code(), Some(76), "{ended:?}");
        let said = String::from_utf8(ended.stderr).unwrap();
        assert_eq!(
            said.contains("broken by an administrator"),
            !by_session,
            "{said}"
        );
    }
    let nothing = program().args(["break", "job"]).output().unwrap();
    let said = String::from_utf8(nothing.stderr).unwrap();
    assert!(
        nothing.status.code() == Some(1) && said.contains("nobody holds it"),
        "{said}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_an_administrator_may_and_the_events_say_who_did() {
    let dir = scratch();
    let text = "min_ttl_ms = 100\nadmin_tokens = [\"an-administrators-token\"]\n\
                [namespaces.jobs]\ntokens = [\"a-token-for-the-jobs-1\"]\n";
    let server = Server::configured(dir.path(), text);
    let as_one_with = |token: &str| {
        let security = Security {
            token: Some(token.to_owned()),
            ca: None,
        };
        (
            security.http(Some(SOON)).unwrap(),
            Api::secured(&[server.url()], SOON, security).unwrap(),
        )
    };
    let (http, admin) = as_one_with("an-administrators-token");
    let (_, jobs) = as_one_with("a-token-for-the-jobs-1");
    let url = format!("{}/v1/events", server.url());
    let mut events = http.get(url).send().await.unwrap();
    let opened = jobs
        .create_session(60_000, "cron on host-3", Some("jobs/a"))
        .await;
    let session = opened.result().unwrap().session;
    let owned = raftlock_client::AcquireOptions {
        owner: Some("nightly".to_owned()),
        ..wait(0)
    };
    for _ in 0..2 {
        let held = jobs
            .acquire("jobs/a", &session, &owned)
            .await
            .result()
            .unwrap();
        let refused = jobs.break_lock("jobs/a", None, "eve").await;
        assert!(matches!(refused, Outcome::DefiniteFail(error) if error.code == "forbidden"));
        assert!(jobs.check("jobs/a", held.token).await.result().unwrap());
        assert_eq!(admin.break_lock("jobs/a", None, "ann").await.ok(), Some(1));
    }
    assert_eq!(admin.break_session(&session, "bob").await.ok(), Some(0));
    let mut text = String::new();
    while text.lines().count() < 5 {
        let chunk = timeout(SOON, events.chunk()).await;
        let chunk = chunk.unwrap_or_else(|_| panic!("only {text}"));
        text.push_str(std::str::from_utf8(&chunk.unwrap().unwrap()).unwrap());
    }
    let lines = text
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap());
    let seen: Vec<Value> = lines.filter(|event| event["event"] == "broken").collect();
    let [first, _, last] = &seen[..] else {
        panic!("{text}");
    };
    assert_eq!(
        (&first["kind"], &first["lock"]),
        (&"lock".into(), &"jobs/a".into())
    );
    assert_eq!(
        (&first["client"], &first["owner"]),
        (&"cron on host-3".into(), &"nightly".into())
    );
    // This is the start of the token's SHA-256.
    assert_eq!(first["by"], "ann (token 5be3fc51…)", "{first}");
    assert_eq!(
        (&last["kind"], &last["session"]),
        (&"session".into(), &session.as_str().into())
    );
    assert!(
        last["by"].as_str().unwrap().starts_with("bob ") && last["lock"].is_null(),
        "{last}"
    );
}
