#![allow(clippy::unwrap_used)]
//! Tests `fencepost serve` with raw HTTP requests. It must list and serve saved runs, and refuse
//! paths that leave the runs folder, foreign `Host` headers and requests that would change a file.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::symlink;

use super::*;

/// Creates a folder with one run, a secret file outside it, and symlinks to the secret.
fn store() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let run = dir.path().join("runs/gate/redis-1");
    std::fs::create_dir_all(run.join("logs")).unwrap();
    let put = |path: &str, text: &str| std::fs::write(dir.path().join(path), text).unwrap();
    put("secret", "the secret");
    put("runs/.hidden", "the secret");
    put(
        "runs/gate/redis-1/run.json",
        r#"{"name":"healthy","seed":3,"system":{"name":"redis","version":"8"},"started":"2026-01-01T00:00:00Z","scenario":{},"command":[]}"#,
    );
    put(
        "runs/gate/redis-1/verdict.json",
        r#"{"format":1,"outcome":"as-expected","exit_code":0,"reason":"","events":0,"checks":{}}"#,
    );
    put("runs/gate/redis-1/latency.json", "{}");
    put("runs/gate/redis-1/history.jsonl", "");
    put(
        "runs/gate/redis-1/report.html",
        "<p class=\"brand\">the report</p>",
    );
    put("runs/gate/review.html", "<p>the review</p>");
    put("runs/gate/redis-1/evil.html", "<script>1</script>");
    put(
        "runs/gate/redis-1/summary.md",
        "## The lock kept its clients apart\n",
    );
    put("runs/gate/redis-1/logs/a b.log", "a line");
    let out = |name: &str, to: &str| {
        symlink(dir.path().join(to), dir.path().join("runs").join(name)).unwrap()
    };
    out("link", "secret");
    out("up", "");
    out("latest", "runs/gate/redis-1");
    dir
}

/// Sends one request, and returns the response's status, headers and body.
fn ask(addr: SocketAddr, path: &str, host: &str) -> (u16, String, Vec<u8>) {
    let mut to = TcpStream::connect(addr).unwrap();
    write!(
        to,
        "GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n"
    )
    .unwrap();
    let mut answer = Vec::new();
    to.read_to_end(&mut answer).unwrap();
    let end = answer.windows(4).position(|w| w == b"\r\n\r\n").unwrap();
    let head = String::from_utf8(answer[..end].to_vec()).unwrap();
    let code = head.split(' ').nth(1).unwrap().parse().unwrap();
    (code, head.to_lowercase(), answer[end + 4..].to_vec())
}

async fn served(test: impl FnOnce(SocketAddr) + Send + 'static) {
    let dir = store();
    let serving = Serving::open(&dir.path().join("runs"), "127.0.0.1:0".parse().unwrap())
        .await
        .unwrap();
    let addr = serving.addr().unwrap();
    let (end, ended) = tokio::sync::oneshot::channel::<()>();
    let server = tokio::spawn(serving.until(async { drop(ended.await) }));
    tokio::task::spawn_blocking(move || test(addr))
        .await
        .unwrap();
    drop(end);
    server.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_are_listed_found_and_read() {
    served(|addr| {
        let text = |path: &str| {
            let (code, head, body) = ask(addr, path, "localhost");
            (code, head, String::from_utf8_lossy(&body).into_owned())
        };
        let (code, _, page) = text("/");
        assert_eq!(code, 200);
        assert!(
            page.contains("The lock kept its clients apart")
                && page.contains("/runs/gate/redis-1/report.html")
        );
        assert_eq!(
            page.matches("href=\"/zip/").count(),
            1,
            "links are no runs of their own"
        );
        assert!(page.contains("/runs/gate/review.html"));
        assert!(text("/runs/gate/review.html").1.contains("text/html"));
        assert!(text("/?q=redis+SEED%203").2.contains("gate/redis-1"));
        assert!(text("/?q=etcd").2.contains("No run matches"));
        let (code, head, page) = text("/runs/gate/redis-1/report.html");
        assert!(code == 200 && head.contains("text/html") && page.contains("the report"));
        assert!(page.contains("<a href=\"/\">"), "{page}");
        assert!(text("/compare").2.contains("select 2 to 8 of them"));
        assert!(
            text("/runs/gate/redis-1/logs/a%20b.log")
                .2
                .contains("a line")
        );
        assert!(
            text("/runs/gate/redis-1/evil.html")
                .1
                .contains("text/plain")
        );
        assert_eq!(text("/compare?run=gate/redis-1").0, 400);
        assert_eq!(text("/compare?run=gate/redis-1&run=..").0, 404);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_path_leads_out() {
    served(|addr| {
        let ways = [
            "../secret",
            "%2e%2e/secret",
            "..%2fsecret",
            "%2e%2e%2fsecret",
            "gate/../../secret",
            "gate/%2e%2e/%2e%2e/secret",
            "/../secret",
            "//etc/passwd",
            "%2fetc%2fpasswd",
            "link",
            "up/secret",
            "up/runs/link",
            ".hidden",
            "..%5csecret",
            "gate/redis-1/%00",
            "gate/redis-1/report.html%00",
            "%ff%fe",
            "",
            ".",
            "gate",
            "gate/redis-1/",
        ];
        for way in ways {
            for door in ["/runs/", "/zip/", "/compare?run=gate/redis-1&run=", "/"] {
                let (code, _, body) = ask(addr, &format!("{door}{way}"), "127.0.0.1");
                let body = String::from_utf8_lossy(&body);
                assert!(
                    !body.contains("the secret") && !body.contains("root:"),
                    "{door}{way}: {body}"
                );
                assert!(
                    code != 500 && (code >= 400 || !door.starts_with("/runs")),
                    "{door}{way}: {code}"
                );
            }
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_comes_as_a_zip_that_unpacks_to_itself() {
    served(|addr| {
        let (code, head, body) = ask(addr, "/zip/gate/redis-1", "[::1]:80");
        assert!(code == 200 && head.contains("gate-redis-1.zip"), "{head}");
        // The body is chunked, so a length precedes the data.
        let begin = body.windows(2).position(|w| w == b"PK").unwrap();
        assert!(begin < 8);
        let names = ["redis-1/run.json", "redis-1/logs/a b.log"];
        for name in names {
            assert!(
                body.windows(name.len()).any(|w| w == name.as_bytes()),
                "{name}"
            );
        }
    })
    .await;
    let dir = store();
    let packed = pack::folder(&dir.path().join("runs/gate/redis-1")).unwrap();
    let mut zip = zip::ZipArchive::new(packed).unwrap();
    let mut text = String::new();
    zip.by_name("redis-1/report.html")
        .unwrap()
        .read_to_string(&mut text)
        .unwrap();
    assert_eq!(text, "<p class=\"brand\">the report</p>");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_that_leads_here_is_no_way_in_and_nothing_can_be_written() {
    served(|addr| {
        for host in ["evil.example", "127.0.0.1.evil.example", "localhost.evil.example:80", ""] {
            assert_eq!(ask(addr, "/", host).0, 403, "{host}");
        }
        let mut to = TcpStream::connect(addr).unwrap();
        write!(to, "DELETE /runs/gate/redis-1/run.json HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").unwrap();
        let mut answer = String::new();
        to.read_to_string(&mut answer).unwrap();
        assert!(answer.starts_with("HTTP/1.1 405"), "{answer}");
    })
    .await;
}

#[test]
fn the_list_has_the_outcome_of_a_test_and_of_a_run_with_known_findings() {
    use fencepost_findings::{CaseResult, CaseStatus, Known, Results};

    let dir = store();
    let runs = dir.path().join("runs");
    let list = |words| {
        shelf::Shelf::open(&runs)
            .unwrap()
            .list(words, None)
            .unwrap()
    };
    let mut results = Results::default();
    let case = CaseResult::new("release", String::new(), "release");
    results.cases.push_mut(case).status = CaseStatus::Failed;

    std::fs::create_dir(runs.join("my-test")).unwrap();
    fencepost_findings::json::write(&runs.join("my-test/test.json"), &results).unwrap();
    results.cases[0].known = Some(Known::default());
    results.write_run(&runs.join("gate/redis-1")).unwrap();
    let verdict = r#"{"outcome":"violated"}"#;
    std::fs::write(runs.join("gate/redis-1/verdict.json"), verdict).unwrap();

    let (failed, passed) = (list("violated"), list("as-expected"));
    assert!(failed.contains("my-test") && !failed.contains("redis-1"));
    assert!(passed.contains("redis-1") && !passed.contains("my-test"));
}

#[test]
fn a_run_that_missed_a_threshold_is_not_listed_as_passed() {
    let dir = store();
    let missed = r#"{"measured": [{"limit": "p99.acquire < 1ms", "value": 5.0, "within": false}]}"#;
    let run = dir.path().join("runs/gate/redis-1");
    std::fs::write(run.join("thresholds.json"), missed).unwrap();

    for served in ["runs", "runs/gate", "runs/gate/redis-1"] {
        let page = Shelf::open(&dir.path().join(served))
            .unwrap()
            .list("", None);
        assert!(page.unwrap().contains("Missed a threshold"), "{served}");
    }
}

#[test]
fn inner_runs_of_a_review_come_last() {
    let dir = store();
    let own = dir.path().join("runs/older");
    std::fs::create_dir(&own).unwrap();
    std::fs::write(
        own.join("run.json"),
        r#"{"started":"2025-01-01T00:00:00Z"}"#,
    )
    .unwrap();

    let page = Shelf::open(&dir.path().join("runs"))
        .unwrap()
        .list("", None)
        .unwrap();

    assert!(page.find("\"older\"").unwrap() < page.find("\"gate/redis-1\"").unwrap());
}
