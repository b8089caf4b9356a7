//! Recomputes every point of every plot from `history.jsonl`, with independent code.

use std::collections::HashMap;

use serde_json::{Value, json};

use crate::example::{Example, MS};

/// One call: its name, lock, scheduled start, invocation, response and outcome.
struct Call {
    f: String,
    key: String,
    due: f64,
    asked: f64,
    answered: f64,
    kind: String,
    fence: Option<u64>,
}

struct Read {
    html: String,
    calls: Vec<Call>,
}

fn read() -> Read {
    let folder = tempfile::tempdir().unwrap();
    let mut run = Example::kleppmann("L0");
    let acquires = run.events.iter_mut();
    for (at, e) in acquires.filter(|(_, e)| e["f"] == "acquire" && e["type"] == "invoke") {
        e["value"]["due"] = json!(*at - 150_000);
    }
    let led = [
        (401, json!("node:0")),
        (7_000, Value::Null),
        (7_150, json!("node:1")),
    ];
    for (at, node) in led {
        let value = json!({"node": node});
        run.named(at * MS, "controller", "leader", None, value);
    }
    run.events.sort_by_key(|(at, _)| *at);
    run.write(folder.path());
    fencepost_reports::render(folder.path()).unwrap();
    let text = |name: &str| std::fs::read_to_string(folder.path().join(name)).unwrap();
    let mut open: HashMap<u64, Value> = HashMap::new();
    let mut calls = Vec::new();
    for line in text("history.jsonl").lines() {
        let e: Value = serde_json::from_str(line).unwrap();
        let Some(process) = e["process"].as_u64() else {
            continue;
        };
        if e["type"] == "invoke" {
            open.insert(process, e);
            continue;
        }
        let asked = open.remove(&process).unwrap();
        let s = |v: &Value| v.as_f64().unwrap() / 1e9;
        calls.push(Call {
            f: e["f"].as_str().unwrap().into(),
            key: e["key"].as_str().unwrap().into(),
            due: asked["value"]["due"]
                .as_f64()
                .map_or(s(&asked["time"]), |t| t / 1e9),
            asked: s(&asked["time"]),
            answered: s(&e["time"]),
            kind: e["type"].as_str().unwrap().into(),
            fence: e["value"]["fence"].as_u64(),
        });
    }
    assert!(open.is_empty());
    Read {
        html: text("report.html"),
        calls,
    }
}

#[test]
fn the_figure_tells_who_took_the_lead() {
    let html = read().html;
    // Once in the wide diagram, and once in the narrow one.
    assert_eq!(html.matches("server 1 leads from now on").count(), 2);
    assert!(
        !html.contains("server 0 leads from now on"),
        "it did before"
    );
}

impl Read {
    /// The times of a plot's points, and the tooltip of each.
    fn points(&self, title: &str) -> Vec<(f64, String)> {
        let plot = self.html.split(&format!("<strong>{title}</strong>")).nth(1);
        let plot = plot.unwrap_or_else(|| panic!("no plot {title}"));
        let told = plot
            .split("data-points=\"")
            .nth(1)
            .unwrap()
            .split('"')
            .next()
            .unwrap();
        let point = |p: &str| {
            let (x, text) = p.split_once(' ').unwrap();
            (x.parse().unwrap(), text.to_owned())
        };
        told.split('|').map(point).collect()
    }

    fn note(&self, title: &str) -> &str {
        let note = self
            .html
            .split(&format!("<strong>{title}</strong>"))
            .nth(1)
            .unwrap();
        note.split("</figcaption>").next().unwrap().trim()
    }
}

/// The number after a name: `p50 0.95 ms, p99 1,020 ms`.
fn value(text: &str, name: &str) -> Option<f64> {
    let rest = text.split(", ").find_map(|part| part.strip_prefix(name))?;
    let digits: String = rest
        .trim()
        .chars()
        .take_while(|c| c.is_ascii_digit() || *c == '.' || *c == ',')
        .collect();
    digits.replace(',', "").parse().ok()
}

#[test]
fn latencies_are_those_of_the_calls_that_were_due_then() {
    let read = read();
    for f in ["acquire", "read", "write", "release"] {
        let points = read.points(&format!("Latency of {f}"));
        // The points are evenly spaced unless one is missing, and each covers the interval around
        // it.
        let width = points
            .windows(2)
            .map(|w| w[1].0 - w[0].0)
            .fold(f64::INFINITY, f64::min);
        let mut counted = 0;
        for (x, text) in &points {
            let mine = read.calls.iter().filter(|c| c.f == f && c.kind == "ok");
            let mine = mine.filter(|c| (c.due / width).floor() == (x / width).floor());
            let mut ms: Vec<f64> = mine.map(|c| (c.answered - c.due) * 1e3).collect();
            ms.sort_by(f64::total_cmp);
            counted += ms.len();
            for (name, q) in [("p50", 0.5), ("p99", 0.99)] {
                let exact = ms[((ms.len() as f64 * q).ceil() as usize).max(1) - 1];
                let shown = value(text, name).unwrap();
                // Allow for the histogram's two significant digits, and for rounding in the report.
                assert!(
                    (shown - exact).abs()
                        <= 0.0051 + exact * 0.02 + 0.05 * f64::from(u8::from(exact >= 1.0)),
                    "{f} at {x}: {text}, not {exact}"
                );
            }
        }
        let all = read
            .calls
            .iter()
            .filter(|c| c.f == f && c.kind == "ok")
            .count();
        assert_eq!(counted, all, "every call is in one point");
    }
}

#[test]
fn fences_are_those_of_the_lock_in_their_order() {
    let read = read();
    let mut grants: Vec<(f64, u64)> = read
        .calls
        .iter()
        .filter(|c| c.key == "L0" && c.f == "acquire" && c.kind == "ok")
        .map(|c| (c.answered, c.fence.unwrap()))
        .collect();
    grants.sort_by(|a, b| a.0.total_cmp(&b.0));
    let points = read.points("Fencing tokens");
    assert_eq!(points.len(), grants.len());
    for ((x, text), (at, fence)) in points.iter().zip(grants) {
        assert!(
            (x - at).abs() < 1e-4 && *text == format!("token {fence}"),
            "{x} {text}: {at} {fence}"
        );
    }
}

#[test]
fn the_longest_queue_is_as_long_as_the_calls_that_were_open_at_once() {
    let read = read();
    let acquires = || read.calls.iter().filter(|c| c.f == "acquire");
    let at_once = |t: f64| {
        acquires()
            .filter(|c| c.asked <= t && t < c.answered)
            .count()
    };
    let most = acquires().map(|c| at_once(c.asked)).max().unwrap();
    assert_eq!(
        read.note("Waiting clients"),
        format!("at most {most} at once")
    );
    let shown = read.points("Waiting clients");
    let shown = shown.iter().filter_map(|(_, text)| value(text, "waiting:"));
    assert_eq!(shown.fold(0.0, f64::max), most as f64);
}

/// Worker 0 releases token 33 at 8.905 s. Worker 1 holds the lock from 8.1 to 8.65 s.
#[test]
fn an_overlap_lasts_while_both_use_the_lock() {
    let read = read();
    assert_eq!(
        read.points("Overlapping holders"),
        [(8.1, "overlap 550 ms".to_owned())]
    );
    assert!(
        read.note("Overlapping holders")
            .starts_with("1 after the first")
    );
}

#[test]
fn a_recovery_runs_from_the_healing_to_the_next_grant() {
    let read = read();
    let mut grants: Vec<f64> = read
        .calls
        .iter()
        .filter(|c| c.f == "acquire" && c.kind == "ok")
        .map(|c| c.answered)
        .collect();
    grants.sort_by(f64::total_cmp);
    // The fault is active from its receipt until its healing begins, which is proved at 8.76 s.
    let s = |ms: i64| (ms * MS) as f64 / 1e9;
    let next = grants.iter().find(|t| **t >= s(8_760)).unwrap();
    let gaps = grants
        .windows(2)
        .filter(|w| w[1] >= s(6_255) && w[0] <= s(8_760));
    let longest = gaps.map(|w| w[1] - w[0]).fold(0.0, f64::max);
    let points = read.points("Time to the next grant");
    assert_eq!(points.len(), 1);
    let (x, text) = &points[0];
    assert!((x - s(8_740)).abs() < 1e-4);
    let same = |name: &str, exact: f64| {
        let shown = value(text, name).unwrap();
        assert!(
            (shown - exact * 1e3).abs() <= 0.051 + exact,
            "{name} {shown}: {}",
            exact * 1e3
        );
    };
    same("next grant after", next - s(8_760));
    same("longest without a grant:", longest);
}

#[test]
fn who_leads_is_as_the_controller_saw_it() {
    let read = read();
    for bar in [
        "The leader is green, and changed 1 time; no single leader was observed for 150 ms.",
        "server 0 leads, 0.401 s to 7.000 s",
        "server 1 leads, 7.150 s to 12.400 s",
    ] {
        assert!(read.html.contains(bar), "{bar}");
    }
}
