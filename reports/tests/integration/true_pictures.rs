//! Tests that a run's page shows only what happened, over generated histories in which a service
//! sometimes grants a held lock.

use std::collections::BTreeMap;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use regex_lite::Regex;
use serde_json::{Value, json};

use crate::history::{History, owner};

const LOCKS: [&str; 2] = ["L", "M"];
const WORKERS: usize = 3;

/// A history, and the first and the last millisecond of the hold of each token.
#[derive(Default)]
pub struct Generated {
    history: History,
    holds: BTreeMap<u64, (u64, u64)>,
    /// The lock and the token that each worker holds.
    holding: [Option<(&'static str, u64)>; WORKERS],
    pub double_grants: usize,
    /// What the scenario expects of some checks.
    expect: BTreeMap<&'static str, &'static str>,
}

impl Generated {
    pub fn new(seed: u64) -> Generated {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut generated = Generated::default();
        for _ in 0..30 {
            generated.history.ms += rng.random_range(0..200);
            let worker = rng.random_range(0..WORKERS);
            let lock = LOCKS[rng.random_range(0..LOCKS.len())];
            let is_held = (generated.holding.iter().flatten()).any(|(held, _)| *held == lock);

            match generated.holding[worker] {
                Some(hold) if rng.random_bool(0.5) => generated.renew(worker, hold),
                Some(hold) => generated.release(worker, hold),
                None if is_held && rng.random_bool(0.7) => {}
                None => {
                    generated.double_grants += usize::from(is_held);
                    generated.acquire(worker, lock);
                }
            }
        }
        generated
    }

    /// One lock is granted twice, and the tokens of another go down much later.
    pub fn with_two_bugs() -> Generated {
        let mut generated = Generated::default();
        generated.acquire(0, "L");
        generated.acquire(1, "L");
        generated.release(0, ("L", 1));
        generated.release(1, ("L", 2));

        generated.history.ms += 20_000;
        generated.acquire(2, "M");
        generated.release(2, ("M", 3));
        let request = json!({"worker": 2, "ttl_ms": 10_000});
        generated.push(json!(2), ("invoke", "acquire"), "M", request);
        generated.push(json!(2), ("ok", "acquire"), "M", grant(2, 2));
        generated
    }

    fn push(&mut self, process: Value, (kind, f): (&str, &str), lock: &str, value: Value) {
        let event = json!({"process": process, "type": kind, "f": f, "key": lock, "value": value});
        self.history = std::mem::take(&mut self.history).push(event);
    }

    fn acquire(&mut self, worker: usize, lock: &'static str) {
        let token = self.holds.len() as u64 + 1;
        let request = json!({"worker": worker, "ttl_ms": 10_000});
        self.push(json!(worker), ("invoke", "acquire"), lock, request);
        self.push(json!(worker), ("ok", "acquire"), lock, grant(worker, token));

        self.holds.insert(token, (self.history.ms, u64::MAX));
        self.holding[worker] = Some((lock, token));
    }

    /// The worker dates its renewal by the last event, which can be that of any lock.
    fn renew(&mut self, worker: usize, (lock, token): (&str, u64)) {
        let last = self.history.events.last().unwrap();
        let mut value = grant(worker, token);
        value["after"] = json!({"index": last["index"], "time": last["time"]});
        value["ok"] = json!(true);
        self.push(json!(format!("w{worker}")), ("info", "renew"), lock, value);
    }

    fn release(&mut self, worker: usize, (lock, token): (&str, u64)) {
        let request = grant(worker, token);
        self.push(json!(worker), ("invoke", "release"), lock, request);
        self.holds.get_mut(&token).unwrap().1 = self.history.ms;

        self.push(
            json!(worker),
            ("ok", "release"),
            lock,
            json!({"held": true}),
        );
        self.holding[worker] = None;
    }

    fn write(&mut self, worker: usize) {
        let (lock, token) = self.holding[worker].unwrap();
        let mut request = grant(worker, token);
        request["value"] = json!(self.history.events.len());
        self.push(json!(worker), ("invoke", "write"), lock, request);
        self.push(json!(worker), ("ok", "write"), lock, Value::Null);
    }

    fn has_tokens(&self) -> bool {
        let mut events = self.history.events.iter();
        events.any(|event| event["value"]["fence"].is_u64())
    }

    /// A checked folder with its `report.html`.
    pub fn reported(&self) -> tempfile::TempDir {
        let folder = tempfile::tempdir().unwrap();
        let run = json!({"format": 1, "status": "complete", "lease": {"ttl_ms": 10_000},
            "expect": self.expect,
            "system": {"name": "redis", "lease": true, "fence": self.has_tokens()}});
        let events = self.history.events.iter();
        let history: String = events.map(|event| format!("{event}\n")).collect();
        std::fs::write(folder.path().join("run.json"), run.to_string()).unwrap();
        std::fs::write(folder.path().join("history.jsonl"), history).unwrap();

        let verdict = fencepost_checker::judge::judge(folder.path()).unwrap();
        std::fs::write(folder.path().join("verdict.json"), verdict.to_json()).unwrap();
        fencepost_reports::render(folder.path()).unwrap();
        folder
    }
}

fn grant(worker: usize, token: u64) -> Value {
    json!({"worker": worker, "owner": format!("o{token}"), "fence": token, "ttl_ms": 10_000})
}

/// The numbers that each match of `pattern` captures.
fn numbers<const N: usize>(pattern: &str, text: &str) -> Vec<[f64; N]> {
    let pattern = Regex::new(pattern).unwrap();
    let matches = pattern.captures_iter(text);
    Vec::from_iter(matches.map(|found| found.extract::<N>().1.map(|n| n.parse().unwrap())))
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    let (_, rest) = text.split_once(start).unwrap();
    rest.split_once(end).unwrap().0
}

fn assert_bars_lie_within_holds(generated: &Generated, diagram: &str) {
    let rows = numbers(r#"class="time" x="28" y="([\d.]+)">([\d.]+) s"#, diagram);
    let bars = numbers(
        r#"class="held"[^>]* y="([\d.]+)"[^>]* height="([\d.]+)"[^>]*><title>[a-z ]+ (\d+)"#,
        diagram,
    );
    assert!(bars.len() >= 2 && !rows.is_empty(), "{diagram}");

    for [top, height, token] in bars {
        let (from, to) = generated.holds[&(token as u64)];
        for [y, seconds] in &rows {
            let is_covered = (top - 0.2..top + height + 0.2).contains(y);
            let ms = (seconds * 1e3).round() as u64;
            assert!(
                !is_covered || (from..=to).contains(&ms),
                "token {token} at {ms} ms"
            );
        }
    }
}

fn assert_links_stay_on_the_lock(generated: &Generated, article: &str) {
    let lock = between(article, "acquires lock &#34;", "&#34;");
    let links = numbers(r##"href="#e(\d+)""##, article);
    assert!(links.len() >= 2, "{article}");

    for [index] in links {
        assert_eq!(generated.history.events[index as usize]["key"], lock);
    }
}

#[test]
fn bars_links_and_marks_match_the_history() {
    let mut checked = 0;
    for seed in 0..60 {
        println!("seed {seed}");
        let generated = Generated::new(seed);
        if generated.double_grants == 0 {
            continue;
        }
        let folder = generated.reported();
        let html = std::fs::read_to_string(folder.path().join("report.html")).unwrap();

        let article = between(&html, "<article id=\"finding-1\">", "</article>");
        assert_bars_lie_within_holds(&generated, between(article, "<svg", "</svg>"));
        assert_links_stay_on_the_lock(&generated, article);
        assert!(
            article.contains("class=\"both\""),
            "the overlap is not shaded"
        );
        assert_eq!(
            html.matches("class=\"harm\"").count(),
            generated.double_grants
        );
        checked += 1;
    }
    assert!(checked > 40, "only {checked} histories have a violation");
}

#[test]
fn every_step_of_a_lost_update_has_a_row() {
    let write = |worker: u64| {
        let mut value = owner(worker);
        (value["value"], value["prev"]) = (json!(worker), Value::Null);
        value
    };
    let history = History::default()
        .acquire(0)
        .event(0, "invoke", "write", write(0))
        .inject("pause", &["worker:0"], json!({}))
        .wait(11_000)
        .acquire(1)
        .event(1, "invoke", "write", write(1))
        .event(1, "ok", "write", Value::Null)
        .fault_event("pause", &["worker:0"], ("heal", "started"), json!({}))
        .event(0, "ok", "write", Value::Null)
        .fault_event("pause", &["worker:0"], ("heal", "healed"), json!({}))
        .tokenless();
    let generated = Generated {
        history,
        ..Generated::default()
    };

    let folder = generated.reported();

    let html = std::fs::read_to_string(folder.path().join("report.html")).unwrap();
    assert!(html.contains("the first write is acknowledged"), "{html}");
    let article = between(&html, "<article id=\"finding-1\">", "</article>");
    assert_every_step_has_a_row(article, 6);
}

#[test]
fn a_release_that_finds_the_lock_gone_has_a_row() {
    let history = History::default()
        .acquire(0)
        .acquire(1)
        .event(0, "invoke", "release", owner(0))
        .wait(5)
        .event(0, "ok", "release", json!({"held": false}));
    // The trace of an expected violation also has the steps of the other checks.
    let mut expect = BTreeMap::from([("double-holder.service", "violated")]);
    expect.extend(["linearizable", "revoked-early", "usable"].map(|check| (check, "any")));
    let generated = Generated {
        history,
        expect,
        ..Generated::default()
    };

    let folder = generated.reported();

    let html = std::fs::read_to_string(folder.path().join("report.html")).unwrap();
    let article = between(&html, "<article id=\"finding-1\">", "</article>");
    assert!(article.contains("finds the lock not held"), "{article}");
    assert_every_step_has_a_row(article, 4);
}

fn assert_every_step_has_a_row(article: &str, least_steps: usize) {
    let steps = numbers::<1>(r#"id="step-(\d+)""#, article);
    let diagram = between(article, "<svg", "</svg>");
    assert!(steps.len() >= least_steps, "{article}");
    assert_eq!(numbers(r#"class="n"[^>]*>(\d+)<"#, diagram), steps);
}

fn page_of(folder: &tempfile::TempDir) -> String {
    std::fs::read_to_string(folder.path().join("report.html")).unwrap()
}

#[test]
fn step_links_to_one_event_and_conflict_names_one_lock() {
    let histories = (0..).map(Generated::new);
    for generated in histories.filter(|it| it.double_grants > 0).take(12) {
        let page = page_of(&generated.reported());
        let finding = between(&page, "<article id=\"finding-1\">", "</article>");

        let in_list = numbers(r##"id="step-(\d+)".*class="ev" href="#e(\d+)""##, finding);
        let row = r##"<a href="#e(\d+)"[^>]*><title>[^<]*</title><circle class="dot"[^>]*><text[^>]*>(\d+)<"##;
        let in_diagram = numbers(row, finding);
        assert!(!in_diagram.is_empty(), "{finding}");
        for [event, step] in in_diagram {
            assert!(in_list.contains(&[step, event]), "step {step}: {in_list:?}");
        }

        let conflict = between(&page, "<section id=\"order\">", "</section>");
        let named = LOCKS.map(|lock| conflict.contains(&format!("lock &#34;{lock}&#34;")));
        assert!(named[0] != named[1], "{conflict}");
    }
}

#[test]
fn case_with_a_double_grant_marks_the_late_write() {
    let mut generated = Generated::default();
    generated.acquire(0, "L");
    generated.acquire(1, "L");
    generated.write(1);
    generated.write(0);
    let folder = generated.reported();

    // A case has a trace, and no findings.
    let line = json!({"time": 1, "actor": "A", "kind": "request", "text": "SET"});
    std::fs::write(folder.path().join("trace.jsonl"), line.to_string()).unwrap();
    fencepost_reports::render(folder.path()).unwrap();

    let page = page_of(&folder);
    assert!(page.contains("client A overwrites that"), "{page}");
    let marked = Vec::from_iter(page.split("class=\"bad\">").skip(1));
    assert!(
        marked
            .iter()
            .any(|row| between(row, "<title>", "</a>").contains("(late"))
    );
}
