//! Tests how `fencepost check` reads application logs: their timestamps and clock skew, their field
//! names and messages, their file formats, and the merging of several files.

use super::{STALE, events, expect, resolved_by, with_handoff};
use crate::common::check::of_file;

const FENCED: &str = "--model fenced-mutex";
const OWNED: &str = "--model owner-mutex";

/// Host b acquires the lock 200 ms before host a releases it. The lines of a come first.
const OVERLAP: &str = "\
ts=2026-03-01T12:00:00.100Z host=a event=acquired lock=orders token=7
ts=2026-03-01T12:00:00.500Z host=a event=released lock=orders
ts=2026-03-01T12:00:00.300Z host=b event=acquired lock=orders token=8
";

const TABLE: &str = "\
Time,Host,Event,Lock,Token
2026-03-01 12:00:00.100+00,a,acquired,orders,7
2026-03-01 12:00:00.500+00,a,released,orders,
2026-03-01 14:00:00.300+02,b,acquired,orders,8
";

const LINE: &str = "host=HOST event=VERB lock=other token=TOKEN";

fn correct() -> String {
    OVERLAP.replace("00.300", "00.600")
}

#[test]
fn the_mapping_the_lines_and_the_assumption_about_clocks_are_printed() {
    let mapping = "read as logfmt with time=ts, process=host, f=event, key=lock, fence=token";
    let said = expect(OVERLAP, FENCED, 1, mapping);
    for words in [
        "b: acquire",
        "(standard input:3)",
        "synchronised",
        "--clock-skew",
    ] {
        assert!(said.contains(words), "{said}");
    }
    expect(OVERLAP, "", 2, "--model fenced-mutex fits");
}

#[test]
fn clock_skew_excuses_only_a_shorter_overlap() {
    expect(
        OVERLAP,
        "--model fenced-mutex --clock-skew 250ms",
        0,
        "250ms longer",
    );
    expect(OVERLAP, "--model fenced-mutex --clock-skew 150ms", 1, "");
    expect(correct(), "--model fenced-mutex --clock-skew 1h", 0, "");
}

#[test]
fn times_that_leave_the_order_open_are_refused() {
    resolved_by(
        &OVERLAP.replace("300Z", "300"),
        FENCED,
        "--time-zone UTC",
        1,
    );
    resolved_by(
        &OVERLAP.replace("ts=", "when="),
        FENCED,
        "--fields time=when",
        1,
    );
    let two = OVERLAP.replace("host=", "timestamp=2026-03-01T13:00:00Z host=");
    resolved_by(&two, FENCED, "--fields time=ts", 1);
    let numbered: String = (0..)
        .zip(OVERLAP.lines())
        .map(|(n, line)| format!("index={n} {line}\n"))
        .collect();
    resolved_by(&numbered, FENCED, "--fields index=-", 1);
    let relative = OVERLAP.replace("2026-03-01T12:00:00.", "").replace('Z', "");
    expect(&relative, FENCED, 1, "");
    resolved_by(
        &relative,
        "--model fenced-mutex --clock-skew 1ms",
        "--time-unit s",
        1,
    );
    expect(
        OVERLAP.replace("ts=2026-03-01T12:00:00.300Z", ""),
        FENCED,
        6,
        "line 3: this event has no time",
    );
    expect(
        correct().replace("00.500", "00.050"),
        FENCED,
        5,
        "step back",
    );
}

#[test]
fn ambiguous_and_partial_fields_are_refused() {
    let both = OVERLAP
        .replace("host=a", "host=a resource=x")
        .replace("host=b", "host=b resource=y");
    let both = with_handoff(both, &format!("resource=z {LINE}"));
    resolved_by(&both, FENCED, "--fields key=lock", 1);
    resolved_by(&both, FENCED, "--fields key=resource", 0);
    let partial = OVERLAP.replace("lock=orders token=8", "token=8");
    resolved_by(&partial, FENCED, "--fields key=-", 1);
    let named = OVERLAP
        .replace("lock=", "name=")
        .replace("orders token=8", "bills token=8");
    let named = with_handoff(named, &LINE.replace("lock=", "name="));
    resolved_by(&named, FENCED, "--fields key=name", 0);
    resolved_by(&named, FENCED, "--fields key=-", 1);
    let tokens = correct().replace("token=7", "token=7 fencing_token=9");
    resolved_by(&tokens, FENCED, "--fields fence=token", 0);
    let threads = correct()
        .replace("event=acquired", "thread=1 event=acquired")
        .replace("event=released", "thread=2 event=released");
    resolved_by(&threads, FENCED, "--fields process=host", 0);
    expect(
        OVERLAP.replace(" token=8", ""),
        FENCED,
        6,
        "line 3: a grant without a fence",
    );
}

#[test]
fn a_field_that_appears_late_in_a_history_is_not_missed() {
    let cycles = "0 invoke acquire\n0 ok acquire\n0 invoke release\n0 ok release\n".repeat(100);
    let two = "0 invoke acquire\n0 ok acquire\n1 invoke acquire\n1 ok acquire";
    expect(events(&format!("{cycles}{two} 0")), OWNED, 0, "");
    let unkeyed = events(&format!("{cycles}{two}")).replace(
        r#"1,"type":"invoke","f":"acquire","key":"L""#,
        r#"1,"type":"invoke","f":"acquire""#,
    );
    let unkeyed = unkeyed.replace(
        r#"1,"type":"ok","f":"acquire","key":"L""#,
        r#"1,"type":"ok","f":"acquire""#,
    );
    resolved_by(&unkeyed, OWNED, "--fields key=-", 1);
}

#[test]
fn an_acquire_that_is_answered_no_is_not_a_grant() {
    let tried = |answer: &str| {
        events(&format!(
            "0 invoke acquire\n0 ok acquire 1\n1 invoke acquire\n1 ok acquire {answer}"
        ))
    };
    for no in [
        "0",
        r#""0""#,
        r#""false""#,
        r#"{"acquired":0}"#,
        r#"{"Success":false}"#,
        r#"{"status":"busy"}"#,
    ] {
        expect(tried(no), OWNED, 0, "");
    }
    expect(tried("1"), OWNED, 1, "");
    let lock_zero = "0 invoke acquire 0\n0 ok acquire 0\n1 invoke acquire 0\n1 ok acquire 0";
    expect(events(lock_zero), OWNED, 1, "");
    let as_in_c = "0 invoke acquire\n0 ok acquire 0\n0 invoke release\n0 ok release 0";
    resolved_by(&events(as_in_c), OWNED, "--fields ok=0", 0);
}

#[test]
fn a_message_is_a_grant_only_if_all_its_words_say_so() {
    let with = |message: &str| {
        with_handoff(OVERLAP, LINE).replace("b event=acquired", &format!("b event=\"{message}\""))
    };
    for grant in [
        "Lock acquired.",
        "LockAcquired",
        "b acquired lock 'orders'",
        "successfully obtained the lock",
    ] {
        expect(with(grant), FENCED, 1, "");
    }
    for none in [
        "failed to acquire lock",
        "lock not acquired",
        "acquiring lock",
        "acquire timed out",
    ] {
        expect(with(none), FENCED, 0, "");
    }
    resolved_by(
        &with("lock already acquired"),
        FENCED,
        "--ignore 'lock already acquired'",
        0,
    );
    resolved_by(&with("won"), FENCED, "--map won=acquired", 1);
    let noisy = format!(
        "{OVERLAP}ts=2026-03-01T12:00:01Z msg=\"request served\" status=200\n\tat Main.run\nevent=shutdown\n"
    );
    expect(noisy, FENCED, 1, "3 lines that are not about an operation");
}

#[test]
fn prefixes_colours_and_nested_fields_of_logging_libraries() {
    for line in [
        "2026-03-01 12:00:00,300 +0000 b INFO app.lock: lock acquired lock=orders token=8",
        "[2026-03-01T12:00:00.3Z] b \u{1b}[32mINFO\u{1b}[0m acquired \u{1b}[3mlock\u{1b}[0m=orders token=8",
        "ts=1.7723664003e+09 host=b event=acquired lock=orders token=8.0",
        r#"{"@timestamp":1772366400.3,"host":{"name":"b"},"fields":{"message":"acquired","lock":"orders","token":8}}"#,
    ] {
        let (own, _) = OVERLAP.trim_end().rsplit_once('\n').unwrap();
        expect(format!("{own}\n{line}\n"), FENCED, 1, "b: acquire");
    }
    let cased = OVERLAP.replace("orders token=8", "Orders token=8");
    let composed = OVERLAP.replace("orders", "caf\u{e9}");
    let decomposed = composed.replace("\u{e9} token=8", "e\u{301} token=8");
    for text in [cased, decomposed] {
        expect(
            with_handoff(text, LINE),
            FENCED,
            0,
            "are checked separately",
        );
    }
}

#[test]
fn a_line_that_was_delivered_twice_is_one_grant() {
    expect(correct().repeat(2), FENCED, 0, "3 copies of other lines");
}

#[test]
fn a_log_may_begin_while_the_lock_is_held() {
    let later = correct().split_once('\n').unwrap().1.to_owned();
    expect(later, FENCED, 0, "1 lines that add nothing to a hold");
}

#[test]
fn words_for_types_are_recognised_or_named() {
    let history = events(STALE).replace("invoke", "start");
    expect(
        history.replace("\"ok\"", "\"success\""),
        "--model register",
        1,
        "read 1",
    );
    resolved_by(
        &history.replace("\"ok\"", "\"fine\""),
        "--model register",
        "--fields ok=fine",
        1,
    );
    let renamed = events(STALE)
        .replace("invoke", "go")
        .replace("\"ok\"", "\"fine\"");
    expect(
        renamed,
        "--model register --fields invoke=go,ok=fine",
        1,
        "read 1",
    );
}

#[test]
fn tables_as_spreadsheets_save_them() {
    for table in [
        TABLE.replace(',', ";").replace('.', ","),
        TABLE.replace(',', "\t").replace('\n', "\r\n"),
        TABLE.replace('\n', "\r"),
        format!("\u{feff}# Locks, March\n,,,,\n\n{TABLE}\n(3 rows)\n"),
        TABLE.replace(
            "2026-03-01 14",
            "\u{feff}Time,Host,Event,Lock,Token\n2026-03-01 14",
        ),
        TABLE.replace("orders", "\"orders, \"\"new\"\"\""),
    ] {
        expect(table, FENCED, 1, "SV with time=Time");
    }
    expect(TABLE.replace(",8", ",8,9"), FENCED, 6, "line 4");
    expect(
        TABLE.replace("released,", "released,\""),
        FENCED,
        6,
        "check its quotes",
    );
    expect(
        TABLE.replace(",8", ",1.2E+15"),
        FENCED,
        6,
        "is not a valid fencing token",
    );
    let operations = "who,op,value,from,to\na,write,1,1,2\na,write,2,3,4\nb,read,1,5,6\n";
    expect(
        operations,
        "--model register --fields process=who,call=from,return=to",
        1,
        "read 1",
    );
}

#[test]
fn byte_order_marks_between_concatenated_files() {
    let edn =
        "{:process 0 :type :invoke :f :read}\n\u{feff}{:process 0 :type :ok :f :read :value 1}\n";
    let text = "0\t:invoke\t:read\tnil\n\u{feff}0\t:ok\t:read\t1\n";
    for history in [edn, text, &events(STALE).replace("\n{", "\n\u{feff}{")] {
        expect(history, "--model register", 1, "read 1");
    }
}

#[test]
fn several_files_are_merged_by_time_and_may_stand_for_their_hosts() {
    let dir = tempfile::tempdir().unwrap();
    let (a, b) = (dir.path().join("a.log"), dir.path().join("b.csv"));
    let own: Vec<&str> = OVERLAP.lines().take(2).collect();
    std::fs::write(&a, own.join("\n").replace("host=a", "") + "\n").unwrap();
    let args = [b.to_str().unwrap(), "--model", "fenced-mutex"];
    for (time, exit, says) in [
        ("1772366400300", 1, "b.csv:2"),
        ("1772366400.6", 0, "logfmt and CSV"),
        ("soon", 6, "b.csv: line 2"),
    ] {
        std::fs::write(
            &b,
            format!("ts,event,resource,fence\n{time},acquired,orders,8\n"),
        )
        .unwrap();
        let (code, said) = of_file(&a, &args);
        assert!(code == exit && said.contains(says), "{said}");
    }
    let (code, said) = of_file(&b, &args);
    assert!(code == 2 && said.contains("given twice"), "{said}");
}

#[test]
fn the_page_replaces_only_an_earlier_page() {
    let dir = tempfile::tempdir().unwrap();
    let [log, notes, page] = ["a.log", "notes.html", "page.html"].map(|name| dir.path().join(name));
    std::fs::write(&log, OVERLAP).unwrap();
    std::fs::write(&notes, "mine").unwrap();
    for (to, exit) in [(&log, 2), (&notes, 2), (&page, 1), (&page, 1)] {
        let args = ["--model", "fenced-mutex", "--html", to.to_str().unwrap()];
        let (code, said) = of_file(&log, &args);
        assert_eq!(code, exit, "{said}");
    }
    assert_eq!(std::fs::read_to_string(log).unwrap(), OVERLAP);
    assert_eq!(std::fs::read_to_string(notes).unwrap(), "mine");
}

#[test]
fn ignoring_a_write_never_gives_a_violation() {
    let history = |f: &str, end: &str| {
        events(&format!(
            "0 invoke {f} 1\n0 {end} {f} 1\n1 invoke read\n1 ok read 1"
        ))
    };
    for (f, end, exit) in [
        ("swap", "ok", 5),
        ("get-and-set", "info", 5),
        ("swap", "fail", 1),
        ("ping", "ok", 1),
    ] {
        expect(
            history(f, end),
            &format!("--model register --ignore {f}"),
            exit,
            "as asked",
        );
    }
    expect(
        correct(),
        "--model fenced-mutex --ignore released",
        5,
        "may write",
    );
}

#[test]
fn compare_and_set_with_a_key_and_clojure_vars() {
    let history = |read: u8| {
        format!(
            "{{:process 0 :type :invoke :f :cas :value [k nil 1]}}\n{{:process 0 :type :ok :f :cas :value [k nil 1] :by #'a/b}}\n\
             {{:process 0 :type :invoke :f :read :value [k nil]}}\n{{:process 0 :type :ok :f :read :value [k {read}]}}\n"
        )
    };
    resolved_by(&history(1), "--model cas-register", "--independent", 0);
    expect(history(2), "--model cas-register --independent", 1, "key k");
}

#[test]
fn the_example_in_the_manual() {
    let manual = include_str!("../../../../docs/guides/checking-a-history.md");
    let example = || manual.lines().map(str::trim);
    let logs: String = example()
        .filter(|line| line.starts_with("ts="))
        .flat_map(|line| [line, "\n"])
        .collect();
    let note = example().find(|line| line.starts_with("read as")).unwrap();
    expect(&logs, FENCED, 1, note);
    let lines: Vec<&str> = logs.split_inclusive('\n').collect();
    let files = [
        ("web-0.log", lines[..2].concat()),
        ("web-1.log", lines[2..].concat()),
    ];
    let overlap = example()
        .find(|line| line.starts_with("key orders"))
        .unwrap();
    let (_, said) = super::check_files(&files, FENCED);
    assert!(said.contains(overlap.trim_end_matches('…')), "{said}");
}
