//! Tests the readers of Jepsen's EDN and text histories, and the matching of invocations with
//! completions.

use fencepost_history::pairs::Pairs;
use fencepost_history::{Event, EventType, History, Process, Value, read_bytes};
use proptest::prelude::*;

#[test]
fn edn_in_all_its_dresses_reads_the_same() {
    let maps = [
        "{:type :invoke, :f :write, :value 3, :process 1, :time 5, :index 0}",
        "{:type :info, :f :start, :process :nemesis, :time 6, :index 1}",
        "{:type :info, :f :write, :value 3, :process 1, :time 7, :error [:x nil], :index 2}",
    ];
    let ops: Vec<String> = maps
        .iter()
        .map(|m| format!("#jepsen.history.Op{m}"))
        .collect();
    let strings: Vec<String> = maps
        .iter()
        .map(|m| {
            m.replace(":type :", "\"type\" \"")
                .replace("invoke,", "invoke\",")
                .replace("info,", "info\",")
        })
        .collect();
    let want = read_bytes(maps.join("\n")).unwrap().events;
    assert_eq!(want.len(), 3);
    assert_eq!(want[1].process, Process::Named("nemesis".into()));
    assert_eq!(want[2].kind, EventType::Info);
    assert_eq!(want[2].error.as_deref(), Some(r#"["x",null]"#));
    for text in [
        format!("[{}]", maps.join("\n")),
        format!("({})\n", maps.join(" ")),
        format!("; a comment\n[{}\n; end\n]", maps.join(",\n")),
        ops.join("\n"),
        format!("[{}]", ops.join("\n")),
        strings.join("\n"),
    ] {
        assert_eq!(read_bytes(text.clone()).unwrap().events, want, "{text}");
    }
}

#[test]
fn edn_errors_name_the_line_and_torn_ends_are_tolerated() {
    let one = "{:type :invoke, :f :write, :value 3, :process 1}";
    let e = read_bytes(format!("[{one}\n{{:type :what, :f :write, :process 2}}]")).unwrap_err();
    assert_eq!(e.line(), Some(2), "{e}");
    let e = read_bytes(format!("[{one}\n7]")).unwrap_err();
    assert_eq!(e.line(), Some(2), "{e}");
    let h = read_bytes(format!("[{one}\n{{:type :ok, :f")).unwrap();
    assert_eq!(h.events.len(), 1);
    assert!(h.warnings[0].what.contains("torn"));
    assert!(read_bytes(format!("[{one}] 7")).is_err());
}

#[test]
fn edn_that_is_no_text_is_malformed_by_line() {
    let mut bytes = b"{:process 0, :type :invoke, :f :read}\n{:type :ok, :f \"".to_vec();
    bytes.push(0xff);
    let e = read_bytes(bytes).unwrap_err();
    assert_eq!(e.line(), Some(2), "{e}");
}

#[test]
fn a_json_array_reads_too() {
    let h = read_bytes(
        r#"[{"index":0,"process":0,"type":"invoke","f":"read","value":null},
            {"index":1,"process":0,"type":"ok","f":"read","value":"null"}]"#,
    )
    .unwrap();
    assert_eq!(h.events[0].value, Value::Null);
    assert_eq!(h.events[1].value, Value::Str("null".into()));
    assert_eq!(h.lines, [1, 2]);
}

#[test]
fn text_logs() {
    let log = "INFO  jepsen.core - hello\nINFO  jepsen.util - 0\t:invoke\t:cas\t[3 0]\n\
               INFO  jepsen.util - 0\t:info\t:cas\t:timed-out\n";
    let h = read_bytes(log).unwrap();
    assert_eq!(h.events.len(), 2);
    assert_eq!(h.lines, [2, 3]);
    assert!(h.rank(0) < h.rank(1));
    assert!(read_bytes("just some text\n").is_err());
    assert!(read_bytes("").unwrap().events.is_empty());
}

#[test]
fn a_log_line_without_a_value_causes_a_warning() {
    let warnings = |value: &str| {
        let log = format!("0\t:invoke\t:read\tnil\n0\t:ok\t:read{value}\n");
        let history = read_bytes(log).unwrap();
        assert_eq!(history.events.len(), 2);
        history.warnings
    };

    assert!(warnings("\tnil").is_empty());
    for missing in ["", "\t"] {
        let warnings = warnings(missing);
        assert_eq!((warnings.len(), warnings[0].line), (1, 2));
        assert!(warnings[0].what.contains("no value"), "{warnings:?}");
    }
}

fn event(p: u32, kind: &str, f: &str) -> String {
    format!("{{\"process\":{p},\"type\":\"{kind}\",\"f\":\"{f}\"}}\n")
}

/// The number of operations, or the line of the first event that cannot be paired.
fn operations(h: &History) -> Result<usize, u64> {
    let mut pairs = Pairs::default();
    for (e, line) in h.events.iter().zip(&h.lines) {
        let paired = match (&e.process, e.kind) {
            (Process::Named(_), _) => Ok(()),
            (Process::Client(p), EventType::Invoke) => pairs.invoke(*p, &e.f, e.index, ()),
            (Process::Client(p), kind) => pairs.complete(*p, &e.f, kind).map(drop),
        };
        paired.map_err(|_| *line)?;
    }
    let returned =
        |e: &&Event| matches!(e.process, Process::Client(_)) && e.kind != EventType::Invoke;
    Ok(h.events.iter().filter(returned).count() + pairs.finish().len())
}

fn pair(text: &str) -> Result<usize, u64> {
    operations(&read_bytes(text).unwrap())
}

#[test]
fn pairing_refuses_what_no_sequential_client_does() {
    let nemesis = "{\"process\":\"nemesis\",\"type\":\"info\",\"f\":\"kill\"}\n";
    let invoke = event(0, "invoke", "read");
    assert_eq!(
        pair(&[&*invoke, nemesis, &event(0, "ok", "read"), &invoke].concat()),
        Ok(2)
    );
    for (text, line) in [
        (event(0, "ok", "read"), 1),
        ([&*invoke, &*invoke].concat(), 2),
        ([&*invoke, &event(0, "info", "read"), &invoke].concat(), 3),
        ([&*invoke, &event(0, "ok", "write")].concat(), 2),
        (
            [&*invoke, &event(0, "info", "read"), &event(0, "ok", "read")].concat(),
            3,
        ),
    ] {
        assert_eq!(pair(&text), Err(line), "{text}");
    }
}

#[test]
fn an_ok_with_an_error_keeps_both() {
    let h = read_bytes(
        "{\"process\":0,\"type\":\"ok\",\"f\":\"read\",\"value\":3,\"error\":\"late\"}\n",
    )
    .unwrap();
    assert_eq!(h.events[0].value, Value::Int(3));
    assert_eq!(h.events[0].error.as_deref(), Some("late"));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(fencepost_testkit::proptest_cases(256)))]

    #[test]
    fn edn_and_text_bytes_never_panic(s in "[\\[\\](){}:;#_^\"\\\\a-z0-9 ,\t\n\u{e9}]{0,120}") {
        for head in ["[", "(", "#", "{:a ", "0\t:ok\t"] {
            let _ = read_bytes(format!("{head}{s}"));
        }
    }
}

#[test]
fn json_and_edn_have_one_limit_on_nesting() {
    for (levels, is_read) in [(128, true), (129, false)] {
        // The event is the first level.
        let value = "[".repeat(levels - 1) + &"]".repeat(levels - 1);
        let json = format!(r#"{{"process":0,"type":"invoke","f":"write","value":{value}}}"#);
        let edn = format!("{{:process 0, :type :invoke, :f :write, :value {value}}}");

        for text in [format!("[{json}]"), json, edn] {
            assert_eq!(read_bytes(text).is_ok(), is_read, "{levels}");
        }
    }
}
