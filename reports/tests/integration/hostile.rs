//! Puts malicious text in every part of a run folder. It must not run as a script, reverse the
//! direction of other text, or break the layout.

use serde_json::{Value, json};

use crate::example::Example;

const MARKUP: &str =
    "</script><script>alert(1)</script><img src=x onerror=alert(1)>\"'`|[x](javascript:alert(1))";
const TURNED: &str = "a\u{202e}b\u{200b}c\u{1b}[2Jd\u{0}e\u{fffe}";

/// Prefixes `text` to every string that the reader does not interpret.
fn poison(value: &mut Value, text: &str, keep: &[&str]) {
    match value {
        Value::String(s) if !keep.contains(&s.as_str()) => *s = format!("{text}{s}"),
        Value::Array(items) => items.iter_mut().for_each(|v| poison(v, text, keep)),
        Value::Object(members) => {
            for (name, v) in members.iter_mut() {
                if !matches!(
                    name.as_str(),
                    "type"
                        | "f"
                        | "process"
                        | "verdict"
                        | "expected"
                        | "kind"
                        | "status"
                        | "action"
                ) {
                    poison(v, text, keep);
                }
            }
        }
        _ => {}
    }
}

fn poisoned(text: &str) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let mut run = Example::kleppmann("L0");
    let (mut meta, mut verdict) = (run.meta(), run.verdict());
    let keep = ["violated", "holds", "any", "load", "drain", "worker:0"];
    for (_, event) in run.events.iter_mut().chain(&mut run.store) {
        poison(event, text, &keep);
    }
    poison(&mut meta, text, &keep);
    poison(&mut verdict, text, &keep);
    verdict["checks"][text] = verdict["checks"]["lost-update"].clone();
    verdict["warnings"] = json!([text, text]);
    run.write(folder.path());
    std::fs::write(folder.path().join("run.json"), meta.to_string()).unwrap();
    std::fs::write(folder.path().join("verdict.json"), verdict.to_string()).unwrap();
    fencepost_reports::render(folder.path()).unwrap();
    folder
}

fn read(folder: &tempfile::TempDir, name: &str) -> String {
    std::fs::read_to_string(folder.path().join(name)).unwrap()
}

#[test]
fn markup_stays_text() {
    let folder = poisoned(MARKUP);
    let html = read(&folder, "report.html");
    assert_eq!(html.matches("<script").count(), 1, "only the page's own");
    assert!(!html.contains("<img") && !html.contains("javascript:alert(1)\""));
    // Indented lines are code, in which markup has no effect.
    let summary = read(&folder, "summary.md");
    let mut acting = summary.lines().filter(|l| !l.starts_with("    "));
    assert!(acting.all(|l| !l.contains("<img") && !l.contains("[x](")));
}

#[test]
fn nothing_hides_or_turns_text_around() {
    let folder = poisoned(TURNED);
    for name in ["report.html", "summary.md", "junit.xml"] {
        let text = read(&folder, name);
        let found = text
            .chars()
            .find(|c| *c != '\n' && fencepost_history::hostile(*c));
        assert_eq!(found, None, "{name}");
    }
}

/// A string of any length in the run folder must be truncated on the page.
#[test]
fn long_texts_are_cut_with_a_mark() {
    let folder = tempfile::tempdir().unwrap();
    let mut run = Example::kleppmann("L0");
    let long = "long ".repeat(40_000);
    let (mut meta, mut verdict) = (run.meta(), run.verdict());
    poison(&mut meta, &long, &[]);
    poison(&mut verdict, &long, &["violated", "holds", "any"]);
    verdict["checks"][&long] = verdict["checks"]["lost-update"].clone();
    verdict["warnings"] = json!([long, long]);
    let faults = run.events.iter_mut().filter(|(_, e)| e["f"] == "fault");
    faults.for_each(|(_, e)| poison(e, &long, &["worker:0"]));
    run.named(
        1,
        "w0",
        "exit",
        Some(&long),
        json!({"reason": long, "expected": true}),
    );
    run.write(folder.path());
    std::fs::write(folder.path().join("run.json"), meta.to_string()).unwrap();
    std::fs::write(folder.path().join("verdict.json"), verdict.to_string()).unwrap();
    fencepost_reports::render(folder.path()).unwrap();
    for (name, most) in [
        ("report.html", 600_000),
        ("summary.md", 40_000),
        ("junit.xml", 400_000),
    ] {
        let size = read(&folder, name).len();
        assert!(size < most, "{name}: {size} bytes");
    }
}
