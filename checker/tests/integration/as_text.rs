//! Tests that a verdict does not depend on how a history is written. It writes random histories in
//! every format and notation, including Jepsen's store file, and damages the files in many ways.
//! Either the verdict stays the same, or the reader reports the damage with a line number.

#[path = "store/packed.rs"]
mod packed;

use fencepost_checker::models::locks::FencedMutex;
use fencepost_checker::models::register::Register;
use fencepost_checker::{CheckError, Options, Outcome, check_events, check_history};
use fencepost_history::{Event, EventType, Process, ReadError, Value, json, read_bytes};
use fencepost_testkit::events::{of_lock, of_register};
use fencepost_testkit::locks::{self, Habits, LockClients};
use fencepost_testkit::registers::{self, Mix, RegClients};
use fencepost_testkit::{Rng, Shape, cases, history};

use crate::store;
use crate::store::Term;

const SHAPE: Shape = Shape {
    clients: 3,
    operations: 12,
    unknown: 8,
    lag: 40,
};

const HABITS: Habits = Habits {
    fences: true,
    named_release: true,
    tries: 30,
    ..Habits::owned()
};

const MIX: Mix = Mix {
    reads: 50,
    cas: 0,
    values: 0,
    fences: false,
    stale: 0,
    newer: 0,
    raise: false,
};

struct Case {
    events: Vec<Event>,
    model: &'static str,
    initial: Option<Value>,
}

fn case(rng: &mut Rng) -> Case {
    let broken = rng.percent(50);
    if rng.percent(50) {
        let mut clients = LockClients::new(FencedMutex { leased: false }, HABITS, SHAPE.clients);
        let mut ops = history(&mut clients, SHAPE, rng);
        if broken {
            locks::perturb(&mut ops, &HABITS, rng);
        }
        return Case {
            events: of_lock(&ops).collect(),
            model: "fenced-mutex",
            initial: None,
        };
    }
    let mut clients = RegClients::new(Register { initial: 0 }, MIX);
    let mut ops = history(&mut clients, SHAPE, rng);
    if broken {
        registers::perturb(&mut ops, &MIX, rng);
    }
    Case {
        events: of_register(&ops).collect(),
        model: "register",
        initial: Some(Value::Int(0)),
    }
}

fn word(outcome: &Outcome) -> &'static str {
    match outcome {
        Outcome::Linearizable => "linearizable",
        Outcome::Violated(_) => "violated",
        Outcome::Unknown(_) => "unknown",
    }
}

/// The verdict on a file, or the error that locates why it is malformed.
fn read(c: &Case, text: Vec<u8>) -> Result<&'static str, String> {
    let history = match read_bytes(text) {
        Ok(h) => h,
        Err(e @ ReadError::Malformed { .. }) => return Err(e.to_string()),
        Err(e) => panic!("{e}"),
    };
    // A log line that is cut before its value is still an event, so the reader only warns.
    let mut warnings = history.warnings.iter();
    if let Some(warning) = warnings.find(|warning| warning.what.contains("no value")) {
        return Err(warning.to_string());
    }
    match check_history(&history, c.model, c.initial.as_ref(), &Options::default()) {
        Ok(report) => Ok(word(&report.outcome)),
        Err(e @ CheckError::Malformed { .. }) => Err(e.to_string()),
        Err(e) => panic!("{e}"),
    }
}

/// How values and fields are written.
#[derive(Clone, Copy, Default)]
struct Style {
    floats: bool,
    fence_text: bool,
    process: Names,
    shuffled: bool,
    extra: bool,
    blanks: bool,
    no_time: bool,
    no_index: bool,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Names {
    #[default]
    Number,
    Decimal,
    Text,
}

fn style(rng: &mut Rng) -> Style {
    let mut often = || rng.percent(40);
    Style {
        floats: often(),
        fence_text: often(),
        shuffled: often(),
        extra: often(),
        blanks: often(),
        no_time: often(),
        no_index: often(),
        process: match rng.below(3) {
            0 => Names::Number,
            1 => Names::Decimal,
            _ => Names::Text,
        },
    }
}

fn to_json(v: &Value) -> String {
    let mut out = Vec::new();
    json::write_value(&mut out, v);
    String::from_utf8(out).unwrap()
}

fn styled(v: &Value, s: Style, c: &Case) -> Value {
    match v {
        Value::Int(i) if s.floats && c.model == "register" => Value::Float(*i as f64),
        Value::Map(m) if s.fence_text => Value::Map(
            m.iter()
                .map(|(k, v)| match (&**k, v) {
                    ("fence", Value::Int(i)) => (k.clone(), Value::Str(i.to_string().into())),
                    _ => (k.clone(), v.clone()),
                })
                .collect(),
        ),
        other => other.clone(),
    }
}

fn process(e: &Event, s: Style) -> Value {
    let Process::Client(p) = e.process else {
        panic!("clients only");
    };
    match s.process {
        Names::Number => Value::Int(p.into()),
        Names::Decimal => Value::Str(p.to_string().into()),
        Names::Text => Value::Str(format!("client-{p}").into()),
    }
}

fn kind(e: &Event) -> &'static str {
    match e.kind {
        EventType::Invoke => "invoke",
        EventType::Ok => "ok",
        EventType::Fail => "fail",
        EventType::Info => "info",
    }
}

/// The event's fields with their JSON values, in the order in which they are written.
fn members(c: &Case, e: &Event, s: Style, rng: &mut Rng) -> Vec<(String, String)> {
    let mut all = vec![
        ("process".to_owned(), to_json(&process(e, s))),
        ("type".to_owned(), format!("{:?}", kind(e))),
        ("f".to_owned(), format!("{:?}", &*e.f)),
        ("value".to_owned(), to_json(&styled(&e.value, s, c))),
    ];
    if !s.no_index {
        all.push(("index".to_owned(), e.index.to_string()));
    }
    if !s.no_time {
        all.push(("time".to_owned(), (e.time * 10).to_string()));
    }
    if let Some(error) = &e.error {
        all.push(("error".to_owned(), format!("{:?}", &**error)));
    }
    if s.extra {
        all.push(("node".to_owned(), "\"n1\"".to_owned()));
    }
    if s.shuffled {
        for i in (1..all.len()).rev() {
            all.swap(i, rng.below(i as u64 + 1) as usize);
        }
    }
    all
}

fn json_line(c: &Case, e: &Event, s: Style, rng: &mut Rng) -> String {
    let blank = if s.blanks { " " } else { "" };
    let all: Vec<String> = members(c, e, s, rng)
        .into_iter()
        .map(|(k, v)| format!("{blank}\"{k}\"{blank}:{blank}{v}"))
        .collect();
    format!("{{{}}}", all.join(","))
}

fn to_edn(v: &Value) -> String {
    match v {
        Value::Null => "nil".into(),
        Value::List(l) => format!("[{}]", l.iter().map(to_edn).collect::<Vec<_>>().join(" ")),
        Value::Map(m) => {
            let all: Vec<String> = m
                .iter()
                .map(|(k, v)| format!(":{k} {}", to_edn(v)))
                .collect();
            format!("{{{}}}", all.join(", "))
        }
        other => to_json(other),
    }
}

fn edn_map(c: &Case, e: &Event, s: Style, tag: bool) -> String {
    let mut all = vec![
        format!(":process {}", to_edn(&process(e, s))),
        format!(":type :{}, :f :{}", kind(e), e.f),
        format!(":value {}", to_edn(&styled(&e.value, s, c))),
    ];
    all.extend((!s.no_index).then(|| format!(":index {}", e.index)));
    all.extend(e.error.as_ref().map(|x| format!(":error :{x}")));
    let tag = if tag { "#jepsen.history.Op" } else { "" };
    format!("{tag}{{{}}}", all.join(", "))
}

fn log_line(c: &Case, e: &Event, s: Style, gap: &str) -> String {
    let Process::Client(p) = e.process else {
        panic!("clients only");
    };
    let value = to_edn(&styled(&e.value, s, c));
    let error = match &e.error {
        Some(x) => format!("{gap}:{x}"),
        None => String::new(),
    };
    format!(
        "INFO  jepsen.util - {p}{gap}:{}{gap}:{}{gap}{value}{error}",
        kind(e),
        e.f
    )
}

fn operations(c: &Case, s: Style) -> Vec<String> {
    let mut out = Vec::new();
    for e in c.events.iter().filter(|e| e.kind == EventType::Invoke) {
        let after = |d: &&Event| d.process == e.process && d.index > e.index;
        let done = c.events.iter().find(after);
        let (ret, kind, output, error) = match done {
            Some(d) => (
                (d.time * 10).to_string(),
                kind(d),
                d.value.clone(),
                d.error.as_deref(),
            ),
            None => ("null".into(), "info", Value::Null, None),
        };
        let error = error.map_or("null".into(), |x| format!("{x:?}"));
        let Process::Client(p) = e.process else {
            panic!("clients only");
        };
        out.push(format!(
            "{{\"ClientId\":{p},\"Input\":{{\"op\":{:?},\"value\":{}}},\"Call\":{},\"Output\":{},\"Return\":{ret},\
             \"type\":{kind:?},\"error\":{error}}}",
            &*e.f,
            to_json(&styled(&e.value, s, c)),
            e.time * 10,
            to_json(&styled(&output, s, c)),
        ));
    }
    out
}

/// The bytes of Jepsen's store file.
fn stored(c: &Case, rng: &mut Rng) -> Vec<u8> {
    let s = style(rng);
    let version = rng.below(2);
    // In version 1, every operation has a time.
    let timed = !s.no_time || version == 1;
    let one = |e: &Event| {
        let number = |i: i128| Term::Plain(Value::Int(i));
        let word = |w: &str| Term::Keyword(w.to_owned());
        let all = [
            ("process", Some(Term::Plain(process(e, s)))),
            ("type", Some(word(kind(e)))),
            ("f", Some(word(&e.f))),
            ("value", Some(Term::Plain(styled(&e.value, s, c)))),
            ("index", (!s.no_index).then(|| number(e.index.into()))),
            ("time", timed.then(|| number((e.time * 1_000_003).into()))),
            ("error", e.error.as_deref().map(word)),
            ("node", s.extra.then(|| word("n1"))),
        ];
        let all = all.into_iter();
        all.filter_map(|(k, v)| Some((k.to_owned(), v?))).collect()
    };
    let events: Vec<Vec<_>> = c.events.iter().map(one).collect();
    let dice = &mut |n| rng.below(n);
    match version {
        0 => store::version_0(&events, dice).out,
        _ => store::version_1(&events, dice).out,
    }
}

/// Writes the history in a random text format. Returns the format's name and the lines.
fn written(c: &Case, rng: &mut Rng) -> (String, Vec<String>) {
    let mut s = style(rng);
    let format = rng.below(7);
    let mut lines: Vec<String> = match format {
        0 | 1 => c.events.iter().map(|e| json_line(c, e, s, rng)).collect(),
        2 | 3 => c
            .events
            .iter()
            .map(|e| edn_map(c, e, s, format == 2))
            .collect(),
        4 => c.events.iter().map(|e| log_line(c, e, s, "\t")).collect(),
        5 => c.events.iter().map(|e| log_line(c, e, s, "  ")).collect(),
        _ => operations(c, s),
    };
    s.shuffled &= format < 2 && !s.no_index;
    if s.shuffled && rng.percent(50) {
        for i in (1..lines.len()).rev() {
            lines.swap(i, rng.below(i as u64 + 1) as usize);
        }
    }
    (format!("format {format}"), lines)
}

fn joined(lines: &[String], format: &str, rng: &mut Rng) -> Vec<u8> {
    let maps = !matches!(format, "format 4" | "format 5");
    if maps && rng.percent(30) {
        let between = if rng.percent(50) { ",\n" } else { ", " };
        return format!("[{}]\n", lines.join(between)).into_bytes();
    }
    let end = if rng.percent(20) { "\r\n" } else { "\n" };
    let mut text = lines.join(end);
    text.push_str(end);
    text.into_bytes()
}

/// Damages one line. The reader must reject the result, or give it the same meaning.
fn damaged(c: &Case, format: &str, lines: &mut Vec<String>, rng: &mut Rng) -> &'static str {
    let n = rng.below(lines.len() as u64) as usize;
    let rename = |line: &str, from: &str, to: &str| line.replacen(from, to, 1);
    let json = matches!(format, "format 0" | "format 1");
    match rng.below(8) {
        0 => {
            // Drop an invocation. Dropping a completion would give a different, valid history.
            let invokes = |l: &&String| l.contains("invoke");
            let at: Vec<usize> = (0..lines.len()).filter(|&i| invokes(&&lines[i])).collect();
            let completed = |i: &usize| {
                let e = &c.events[*i];
                c.events[*i..]
                    .iter()
                    .any(|d| d.process == e.process && d.index > e.index)
            };
            let sorted = lines.len() == c.events.len() && !json;
            let at: Vec<usize> = at.into_iter().filter(|i| sorted && completed(i)).collect();
            if let Some(&i) = at.get(rng.below(at.len().max(1) as u64) as usize) {
                lines.remove(i);
            }
            "dropped"
        }
        1 => {
            let members = [
                "\"process\"",
                "\"type\"",
                "\"f\"",
                "\"value\"",
                "\"index\"",
                "\"owner\"",
                "\"fence\"",
                "\"held\"",
            ];
            let from = members[rng.below(8) as usize];
            lines[n] = rename(&lines[n], from, &format!("\"x{}", &from[1..]));
            "member renamed"
        }
        2 => {
            let members = [
                ":process", ":type", ":f ", ":value", ":index", ":owner", ":fence", ":held",
            ];
            let from = members[rng.below(8) as usize];
            lines[n] = rename(&lines[n], from, &format!(":x{}", &from[1..]));
            "keyword renamed"
        }
        3 => {
            let f = ["acquire", "release", "read", "write"][rng.below(4) as usize];
            lines[n] = rename(&lines[n], f, "swap");
            "function renamed"
        }
        4 => {
            let typed = [
                ("\"process\":", "\"process\":[]"),
                ("\"index\":", "\"index\":\"a\""),
                ("\"time\":", "\"time\":{}"),
                ("\"type\":\"", "\"type\":\"X"),
            ];
            let (from, to) = typed[rng.below(4) as usize];
            let to = to.strip_prefix(from).unwrap_or(to);
            lines[n] = rename(&lines[n], from, &format!("{from}{to}"));
            "retyped"
        }
        5 => {
            lines[n] = lines[n]
                .replace("\"fence\":", "\"fence\":0.5e-0")
                .replace(":fence ", ":fence -");
            "no fence"
        }
        6 => {
            let line = lines[n].clone();
            lines.insert(n, line);
            "twice"
        }
        _ => {
            if n + 1 < lines.len() {
                let half = lines[n].len() / 2;
                lines[n].truncate(half);
            }
            "cut"
        }
    }
}

#[test]
fn the_verdict_stays_or_the_file_is_refused() {
    let (mut same, mut refused, mut violated) = (0u64, 0u64, 0u64);
    let mut by_damage = std::collections::BTreeMap::<&str, (u64, u64)>::new();
    let seeds = cases(2_000);
    for seed in 0..seeds {
        let mut rng = Rng(seed);
        let c = case(&mut rng);
        let report = check_events(&c.events, c.model, c.initial.as_ref(), &Options::default());
        // Skip a history that no sequential client could produce.
        let Ok(report) = report else { continue };
        let want = word(&report.outcome);
        violated += u64::from(want == "violated");
        let damage = rng.percent(50);
        let (format, text, damage) = if rng.percent(15) {
            let mut bytes = stored(&c, &mut rng);
            let damage = damage.then(|| store::spoilt(&mut bytes, &mut |n| rng.below(n)));
            ("test.jepsen".to_owned(), bytes, damage)
        } else {
            let (format, mut lines) = written(&c, &mut rng);
            let damage =
                (damage && !lines.is_empty()).then(|| damaged(&c, &format, &mut lines, &mut rng));
            let text = joined(&lines, &format, &mut rng);
            (format, text, damage)
        };
        let got = read(&c, packed::packed(text.clone(), &mut |n| rng.below(n)));
        let shown = || String::from_utf8_lossy(&text);
        let told = || {
            format!(
                "seed {seed}, {format}, {damage:?}, {}:\n{}",
                c.model,
                shown()
            )
        };
        let counts = by_damage.entry(damage.unwrap_or("none")).or_default();
        match got {
            Ok(word) => {
                assert_eq!(word, want, "{}", told());
                same += 1;
                counts.0 += 1;
            }
            Err(why) => {
                assert!(damage.is_some(), "{why}: {}", told());
                assert!(why.contains("line ") || why.contains("index"), "{why}");
                refused += 1;
                counts.1 += 1;
            }
        }
    }
    println!("{same} the same, {refused} refused, {violated} of all violated: {by_damage:?}");
    assert!(same + refused >= seeds * 45 / 100, "{same}, {refused}");
    assert!(refused > seeds / 10 && violated > seeds / 20);
    let idle = |(name, (_, refused)): (&&str, &(u64, u64))| *name != "none" && *refused == 0;
    assert!(!by_damage.iter().any(idle), "{by_damage:?}");
}
