//! Recomputes every figure of a report from the run folder, with independent code.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;

use serde_json::Value;

use crate::example;
use crate::example::Example;

#[derive(Default)]
struct Count {
    ok: Vec<f64>,
    failed: u64,
    unknown: u64,
}

/// The counts of each operation in a `history.jsonl`, and its number of events.
fn recount(folder: &Path) -> (BTreeMap<String, Count>, u64) {
    let text = std::fs::read_to_string(folder.join("history.jsonl")).unwrap();
    let mut open: HashMap<u64, (String, f64)> = HashMap::new();
    let mut counts: BTreeMap<String, Count> = BTreeMap::new();
    let mut events = 0;
    for line in text.lines() {
        events += 1;
        let e: Value = serde_json::from_str(line).unwrap();
        let Some(process) = e["process"].as_u64() else {
            continue;
        };
        let (f, time) = (e["f"].as_str().unwrap(), e["time"].as_f64().unwrap());
        if e["type"] == "invoke" {
            let due = e["value"]["due"].as_f64();
            open.insert(process, (f.to_owned(), due.unwrap_or(time)));
            continue;
        }
        let (f, start) = open.remove(&process).unwrap();
        let count = counts.entry(f).or_default();
        match e["type"].as_str().unwrap() {
            "ok" => count.ok.push((time - start) / 1e6),
            "fail" => count.failed += 1,
            _ => count.unknown += 1,
        }
    }
    for (f, _) in open.into_values() {
        counts.entry(f).or_default().unknown += 1;
    }
    for count in counts.values_mut() {
        count.ok.sort_by(f64::total_cmp);
    }
    (counts, events)
}

/// Cells of the table row that begins like this, without their markup.
fn cells(html: &str, begin: &str) -> Vec<String> {
    let row = html
        .split(begin)
        .nth(1)
        .unwrap_or_else(|| panic!("no row {begin}"));
    let row = row.split("</tr>").next().unwrap();
    let cells = row.split("<td").skip(1);
    let text = |cell: &str| {
        let mut out = String::new();
        let mut inside = true;
        for c in cell.chars() {
            match c {
                '<' => inside = true,
                '>' => inside = false,
                c if !inside => out.push(c),
                _ => {}
            }
        }
        out.trim().to_owned()
    };
    cells.map(text).collect()
}

fn number(text: &str) -> f64 {
    let digits: String = text
        .chars()
        .filter(|c| c.is_ascii_digit() || *c == '.')
        .collect();
    digits
        .parse()
        .unwrap_or_else(|_| panic!("{text} is no number"))
}

/// Asserts equality within the report's rounding: two decimals below 1 ms, and one below 100.
fn same(shown: &str, exact: f64) {
    let room = if exact < 1.0 { 0.0051 } else { 0.051 } + exact * 0.002;
    let shown = number(shown);
    assert!((shown - exact).abs() <= room, "{shown} is not {exact}");
}

fn check(folder: &Path) {
    let html = std::fs::read_to_string(folder.join("report.html")).unwrap();
    let (counts, events) = recount(folder);
    assert!(html.contains(&format!("<dt>events</dt><dd>{}</dd>", commas(events))));
    let grants = counts["acquire"].ok.len() as u64;
    assert!(html.contains(&format!("<dt>grants</dt><dd>{}</dd>", commas(grants))));
    for (f, count) in &counts {
        let row = cells(&html, &format!("<tr id=\"op-{f}\">"));
        let shown: Vec<f64> = row[..3].iter().map(|c| number(c)).collect();
        let counted = [count.ok.len() as u64, count.failed, count.unknown].map(|n| n as f64);
        assert_eq!(shown, counted, "{f}");
        for (cell, q) in row[3..].iter().zip([0.5, 0.9, 0.99, 0.999, 1.0]) {
            let rank = ((count.ok.len() as f64 * q).ceil() as usize).max(1);
            match count.ok.get(rank - 1) {
                Some(exact) => same(cell, *exact),
                None => assert_eq!(cell, "–"),
            }
        }
    }
    verdicts(folder, &html);
}

/// Asserts that each check's verdict and counts match `verdict.json`.
fn verdicts(folder: &Path, html: &str) {
    let file = std::fs::read_to_string(folder.join("verdict.json")).unwrap();
    let file: Value = serde_json::from_str(&file).unwrap();
    for (name, check) in file["checks"].as_object().unwrap() {
        let row = cells(html, &format!("<tr id=\"check-{name}\""));
        assert!(
            row[0].ends_with(check["verdict"].as_str().unwrap()),
            "{name}: {row:?}"
        );
        let shown = [&row[3], &row[4]].map(|c| number(c));
        let wanted = ["count", "exercised"].map(|m| check[m].as_f64().unwrap());
        assert_eq!(shown, wanted, "{name}");
        for index in check["evidence"].as_array().unwrap().iter().take(24) {
            assert!(row[2].contains(&index.to_string()), "{name}: {index}");
        }
    }
}

fn commas(n: u64) -> String {
    let digits: Vec<char> = n.to_string().chars().rev().collect();
    let groups: Vec<String> = digits.chunks(3).map(|g| g.iter().collect()).collect();
    groups.join(",").chars().rev().collect()
}

#[test]
fn a_report_says_what_the_files_say() {
    let folder = tempfile::tempdir().unwrap();
    Example::kleppmann("L0").write(folder.path());
    fencepost_reports::render(folder.path()).unwrap();
    check(folder.path());
}

/// The acquires before, during and after the pause add up to those of the whole load.
#[test]
fn the_parts_of_the_load_add_up() {
    let folder = tempfile::tempdir().unwrap();
    let run = Example::kleppmann("L0");
    run.write(folder.path());
    fencepost_reports::render(folder.path()).unwrap();
    let html = std::fs::read_to_string(folder.path().join("report.html")).unwrap();
    let table = html.split("<section id=\"parts\">").nth(1).unwrap();
    let table = table.split("</section>").next().unwrap();
    let rows: Vec<Vec<String>> = table
        .split("<tr><th scope=\"row\">")
        .skip(1)
        .map(|row| cells(&format!("<tr>{row}"), "<tr>"))
        .collect();
    assert_eq!(rows.len(), 3, "before, during, after: {rows:?}");
    let asked = |from: i64, to: i64| {
        let acquires = run.events.iter().filter(|(t, e)| {
            (from..to).contains(t) && e["f"] == "acquire" && e["type"] == "invoke"
        });
        acquires.count() as f64
    };
    let ms = example::MS;
    // The fault is active from its receipt until its healing begins. The load ends with the drain.
    let parts = [(400, 6_255), (6_255, 8_740), (8_740, 12_000)];
    for (row, (from, to)) in rows.iter().zip(parts) {
        assert_eq!(number(&row[1]), asked(from * ms, to * ms), "{row:?}");
    }
}
