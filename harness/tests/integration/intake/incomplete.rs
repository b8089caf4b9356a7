//! Tests `fencepost check` on application logs whose lines are missing, repeated, out of order or
//! truncated. It must report a violation only if the remaining lines prove it, and pass a log only
//! if some lock changed owners.

use std::io::Write;

use super::{NO_HANDOFF, expect, expect_files, log, resolved_by};
use crate::common::check::of_file;

const OWNED: &str = "--model owner-mutex";
const FENCED: &str = "--model fenced-mutex";

/// A log of one lock from steps such as `a acquired token=7`, separated by commas.
fn steps(text: &str) -> String {
    let line = |step: &str| {
        let (host, rest) = step.split_once(' ').unwrap();
        format!("lock=o host={host} msg={rest}")
    };
    let lines: Vec<String> = text.split(", ").map(line).collect();
    log(&lines.iter().map(String::as_str).collect::<Vec<_>>())
}

#[test]
fn a_missing_line_is_named_unless_the_log_is_complete() {
    for (text, says) in [
        (
            "a acquired, b acquired",
            "the release by a, which was last seen with the lock at 12:00:01.100 UTC (standard input:1)",
        ),
        (
            "a acquired, b acquired, b released, a acquired, a released",
            "the release by a",
        ),
        (
            "a acquired, b acquired, b released, a acquiring, a released",
            "the release by a",
        ),
        (
            "a acquired, c released, a released, b acquired",
            "the grant that c releases",
        ),
        (
            "a acquired, a acquired, a released, a released, b acquired",
            "the grant that a releases",
        ),
    ] {
        expect(steps(text), OWNED, 5, says);
        expect(steps(text), &format!("{OWNED} --complete"), 1, "");
    }
    let other_grant = "a acquired token=1, b acquired token=2, b released, a released token=3";
    expect(steps(other_grant), FENCED, 5, "the grant that a releases");
    expect(steps(&other_grant.replace('3', "1")), FENCED, 1, "");
}

#[test]
fn an_overlap_is_shown_by_a_later_line_of_the_earlier_holder() {
    for later in ["released", "releasing", "renewed", "renewing", "lost"] {
        let text = steps(&format!("a acquired, b acquired, a {later}, b released"));
        for model in ["owner-mutex", "mutex", "reentrant", "shared"] {
            let said = expect(
                &text,
                &format!("--model {model}"),
                1,
                "key o: b acquired the lock at 12:00:02.100 UTC (standard input:2) while a held it",
            );
            assert!(
                said.contains("(standard input:3), so the holds overlap for 1s"),
                "{said}"
            );
            assert!(!said.contains("cannot follow"), "{said}");
        }
    }
    // The log begins within the first hold.
    expect(
        steps("a renewed, b acquired, a renewed"),
        OWNED,
        1,
        "for up to 1s",
    );
}

#[test]
fn a_missing_line_does_not_hide_an_overlap_elsewhere() {
    let text = steps("c acquired, a acquired, b acquired, a released");
    expect(&text, OWNED, 1, "while a held it");
    let two_locks = text.clone() + &text.replace("lock=o", "lock=p").replace("T12", "T13");
    expect(
        two_locks,
        OWNED,
        1,
        "key p: b acquired the lock at 13:00:03.100",
    );
}

#[test]
fn one_owner_may_acquire_twice() {
    expect(
        steps("a acquired, a acquired, a released, b acquired"),
        OWNED,
        0,
        "already held the lock: 1, the first at standard input:2",
    );
    let same_grant = "a acquired token=1, a acquired token=1, a released, b acquired token=2";
    expect(steps(same_grant), FENCED, 0, "");
}

#[test]
fn a_pass_needs_a_handoff() {
    expect(
        steps("a acquired, a released, b \"lock busy\""),
        OWNED,
        6,
        NO_HANDOFF,
    );
    let addresses = log(&[
        "host=a msg=\"Lock 140200000004096 acquired on orders.lock\"",
        "host=b msg=\"Lock 140200000008192 acquired on orders.lock\"",
        "host=a msg=\"Lock 140200000004096 released on orders.lock\"",
    ]);
    expect(
        addresses,
        &format!("{OWNED} --ignore other"),
        1,
        "key orders.lock",
    );
}

#[test]
fn readers_are_no_violation_of_a_mutex() {
    let text = steps("a acquired mode=read, b acquired mode=read, a released, b released");
    expect(&text, OWNED, 5, "--model shared");
    expect(&text, "--model shared", 0, "");
    expect(text.replacen("read", "write", 1), OWNED, 1, "");
}

#[test]
fn the_hour_that_repeats_is_no_violation() {
    let file = |times: [&str; 4]| {
        let verbs = ["acquired", "released"].iter().cycle();
        let line = |(time, verb)| format!("2026-10-25 {time}:00,000 INFO lock {verb} lock=o\n");
        times.iter().zip(verbs).map(line).collect::<String>()
    };
    let a = file(["02:35", "02:45", "02:05", "02:15"]);
    let b = file(["02:50", "02:55", "02:37", "02:43"]);
    expect_files(&[("a.log", &a), ("b.log", &b)], 5, "step back at a.log:3");
    let a =
        file(["02:35", "02:45", "02:05", "02:15"]) + &file(["08:00", "08:10", "09:00", "09:10"]);
    let b = file(["08:05", "08:15", "09:20", "09:30"]);
    expect_files(&[("a.log", &a), ("b.log", &b)], 1, "for 300s");
}

#[test]
fn a_clock_change_counts_on_other_lines_and_at_a_rotation() {
    let line = |time, text| format!("2026-10-25 {time}:00,100 INFO app: {text} lock=orders\n");
    let hold = |start, end| line(start, "lock acquired") + &line(end, "lock released");
    let (a, b) = (hold("02:10", "02:40"), hold("02:20", "02:30"));
    expect_files(&[("a.log", &a), ("b.log", &b)], 1, "overlap");
    let beats = "2026-10-25 02:59:00,100 INFO app: heartbeat\n\
                 2026-10-25 02:01:00,100 INFO app: heartbeat\n";
    let after_beats = beats.to_owned() + &b;
    expect_files(
        &[("a.log", &a), ("b.log", &after_beats)],
        5,
        "step back at b.log:2",
    );
    let older = hold("02:45", "02:50");
    expect_files(
        &[("a.log", &a), ("b.log", &b), ("b.log.1", &older)],
        5,
        "step back at b.log:1",
    );
}

#[test]
fn the_text_before_nul_bytes_is_not_part_of_the_next_line() {
    let text = steps("a acquired, a released, b acquired, b released");
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    let torn = &lines[0][..lines[0].find("msg").unwrap()];
    let text = [lines[0], lines[1], torn, "\0\0\0", lines[2], lines[3]].concat();
    let said = expect(text, OWNED, 5, "before the NUL bytes");
    assert!(said.contains("events: 4"), "{said}");
}

#[test]
fn each_stream_of_an_export_may_have_its_newest_line_first() {
    let text = steps("a acquired, a renewed, b acquired, a released, b renewed, b released");
    let stream = |host| {
        text.split_inclusive('\n')
            .rev()
            .filter(move |line| line.contains(host))
    };
    let export: String = stream("host=a").chain(stream("host=b")).collect();
    expect(export, OWNED, 1, "");
}

#[test]
fn rotated_files_may_repeat_lines_and_begin_with_zeros_or_a_torn_line() {
    let line =
        |second: u8, verb| format!("2026-03-17 19:00:{second},000 INFO lock {verb} lock=o\n");
    let (grant, release) = (line(10, "acquired"), line(20, "released"));
    let b = line(25, "acquired") + &line(30, "released");
    for old in [
        "a.log.2026-03-17.0.gz",
        "a-2026-03-17-1.log.gz",
        "a-03-17-2026-1.log",
        "a.log.2026-03-17_09",
    ] {
        expect_files(
            &[("a.log", &release), (old, &grant), ("b.log", &b)],
            0,
            "owners: 2",
        );
    }
    let both = grant.clone() + &release;
    expect_files(
        &[("a.log", &both), ("a.log.1", &both), ("b.log", &b)],
        0,
        "2 copies",
    );
    let zeros = "\0".repeat(70_000) + &both;
    expect_files(&[("a.log", &zeros), ("b.log", &b)], 0, "events: 4");
    let late = line(40, "acquired") + &line(50, "released");
    for cut in 1..late.find('\n').unwrap() {
        expect_files(
            &[("a.log", &late[cut..]), ("b.log", &b)],
            5,
            "the first line was left out",
        );
    }
    let json = |second, host, verb| {
        format!(r#"{{"ts":"2026-03-17T09:00:{second}Z","host":"{host}","msg":"lock {verb}"}}"#)
            + "\n"
    };
    let text = json(10, "c", "released")
        + &json(11, "a", "acquired")
        + &json(12, "a", "released")
        + &json(13, "b", "acquired");
    expect(&text[20..], OWNED, 5, "the first line was left out");
}

const UNDECIDED: &str = "it may change the verdict";

#[test]
fn a_damaged_log_line_withdraws_a_pass_if_it_may_be_an_event() {
    let clean = steps("a acquired, a released, b acquired, b released");
    for (first, last, exit) in [
        ("00:00.1Z lock=o host=c msg=acquired ttl=30s\n", "", 5),
        ("ken=7 ttl=30s\n", "", 5),
        (
            "Picked up JAVA_TOOL_OPTIONS: -Dfile.encoding=UTF-8\n",
            "",
            0,
        ),
        ("", r#"{"ts":"2026-03-01T12:00:09Z","msg":"lock acq"#, 5),
        ("", r#"{"ts":"2026-03-01T12:00:09Z","ho"#, 5),
        ("", r#"{"ts":"2026-03-01T12:00:09Z","msg":"served","pa"#, 0),
    ] {
        let says = if exit == 5 { UNDECIDED } else { "left out" };
        expect([first, &clean, last].concat(), OWNED, exit, says);
    }
}

#[test]
fn a_last_line_of_text_may_be_cut_although_it_parses() {
    let clean = steps("a acquired, a released, b acquired").replace("lock=o", "lock=orders");
    for (end, exit) in [
        ("host=c", 5),
        ("host=c msg=\"loc", 5),
        ("host=c msg=acquired lock=ord", 5),
        ("host=c msg=acquired lock=stock", 0),
        ("hos", 5),
        ("host=c msg=acq", 5),
        ("host=c msg=\"served\"", 0),
    ] {
        let text = format!("{clean}ts=2026-03-01T12:00:09.1Z {end}");
        expect(text, OWNED, exit, "does not end with a newline");
    }
}

#[test]
fn a_damaged_log_line_withdraws_only_a_violation_that_needs_it() {
    let grant = "ts=2026-03-01T12:00:01Z lock=o host=a msg=acquired ttl=30s\n";
    let torn_release = grant.to_owned() + "ts=2026-03-01T12:00:02Z host=a msg=\"lock rel";
    let rival = "ts=2026-03-01T12:00:03Z lock=o host=b msg=acquired ttl=30s\n";
    expect_files(&[("a.log", grant), ("b.log", rival)], 1, "");
    expect_files(&[("a.log", &torn_release), ("b.log", rival)], 5, "a.log:2");

    let overlap = steps("a acquired, b acquired, a released, b released");
    expect(overlap + "msg=\"lock acq", OWNED, 1, "torn");
}

#[test]
fn a_torn_result_leaves_a_history_undecided() {
    const REGISTER: &str = "--model register";
    let formats: [fn(&str, &str, u8) -> String; 3] = [
        |kind, f, v| format!(r#"{{"process":0,"type":"{kind}","f":"{f}","value":[{v}]}}"#),
        |kind, f, v| format!("{{:process 0, :type :{kind}, :f :{f}, :value [{v}]}}"),
        |kind, f, v| format!("0\t:{kind}\t:{f}\t[{v}]"),
    ];
    for event in formats {
        let lines = [
            event("invoke", "write", 1),
            event("ok", "write", 1),
            event("invoke", "read", 2),
            event("ok", "read", 2),
            event("invoke", "read", 1),
            event("ok", "read", 1),
        ];
        let torn = |count: usize| {
            let text = lines[..count].join("\n");
            text[..text.len() - 2].to_owned()
        };

        expect(torn(3), REGISTER, 0, "torn");
        expect(torn(4), REGISTER, 5, UNDECIDED);
        expect(torn(6), REGISTER, 1, "torn");
    }
}

#[test]
fn a_row_that_fits_no_column_withdraws_a_pass() {
    let clean = "time,host,lock,action\n2,a,o,acquired\n3,a,o,released\n4,b,o,acquired\n";
    for (first, last, exit) in [
        ("Locks of the shop\n", "3 rows", 0),
        ("1,c,o,acquired\n", "", 5),
        ("", "5;c;o;acquired\n", 5),
        ("", "5,c", 5),
    ] {
        expect([first, clean, last].concat(), OWNED, exit, "");
    }
}

#[test]
fn lines_may_end_in_a_carriage_return() {
    let overlap = steps("a acquired, b acquired, a released, b released");
    expect(overlap.replace('\n', "\r"), OWNED, 1, "events: 4");
    expect(overlap.replacen('\n', "\r", 1), OWNED, 6, "carriage return");
}

#[test]
fn a_tar_archive_is_refused_by_name() {
    let mut archive = vec![0; 512];
    archive[..5].copy_from_slice(b"a.log");
    archive[257..262].copy_from_slice(b"ustar");
    archive.extend(steps("a acquired, a released, b acquired").bytes());

    expect(archive, OWNED, 6, "tar archive");
}

#[test]
fn a_page_that_cannot_be_written_keeps_the_verdict() {
    let options = "--model owner-mutex --html /dev/full";
    let overlap = steps("a acquired, b acquired, a released");
    expect(overlap, options, 1, "violated as");

    let clean = steps("a acquired, a released, b acquired");
    expect(clean, options, 3, "cannot write /dev/full");
}

#[test]
fn a_token_that_may_have_been_cut_proves_nothing() {
    let text = steps("a acquired token=11, a released, b acquired token=1");
    expect(text.trim_end(), FENCED, 5, "may have been cut");
    expect(text, FENCED, 1, "");
}

#[test]
fn ignoring_an_unknown_release_gives_no_violation() {
    let (end, again) = ("\"gave the lock away\"", "\"has the lock once more\"");
    let ignore = "--ignore 'gave the lock away'";
    resolved_by(
        &steps(&format!("a acquired, a {end}, b acquired")),
        OWNED,
        ignore,
        5,
    );
    let leased = steps(&format!("a acquired ttl=30s, a {end}, b acquired ttl=30s"));
    resolved_by(&leased, OWNED, ignore, 5);
    let returns = steps(&format!(
        "a acquired, a {end}, b acquired, b released, a {again}, a released"
    ));
    resolved_by(
        &returns,
        OWNED,
        &format!("{ignore} --ignore 'has the lock once more'"),
        5,
    );
    resolved_by(
        &steps(&format!("a acquired, a {end}, b acquired, a released")),
        OWNED,
        ignore,
        1,
    );
}

#[test]
fn a_map_may_rename_renewals_and_contain_an_equals_sign() {
    let text = steps("a acquired, a \"lease renewed\", b acquired");
    expect(&text, OWNED, 5, "");
    expect(&text, &format!("{OWNED} --map renew=release"), 0, "");
    let line =
        |host, verb, key| format!("host={host} msg=\"{verb} lock at table = locks, key = {key}\"");
    let lines = [
        line("a", "TAKEN", "x"),
        line("b", "TAKEN", "y"),
        line("a", "GIVEN", "x"),
        line("b", "TAKEN", "x"),
    ];
    let text = log(&lines.each_ref().map(String::as_str));
    let taken = "--map 'TAKEN lock at table = locks, key ==acquired'";
    expect(&text, OWNED, 6, taken);
    let given = taken
        .replace("TAKEN", "GIVEN")
        .replace("acquired", "released");
    expect(
        &text,
        &format!("{OWNED} {taken} {given}"),
        0,
        "locks: 2 (x, y)",
    );
}

#[test]
fn a_compressed_jepsen_log_may_end_with_the_results() {
    let text = "INFO\t[jepsen worker 0] jepsen.util: 0\t:invoke\t:write\t1\n\
                INFO\t[jepsen worker 0] jepsen.util: 0\t:ok\t:write\t1\n\
                INFO\t[jepsen test runner] jepsen.core: {:indexes [838\n      1894\n      1978],\n :valid? true}\n";
    let dir = tempfile::tempdir().unwrap();
    let file = std::fs::File::create(dir.path().join("jepsen.log.gz")).unwrap();
    let mut compressed = flate2::write::GzEncoder::new(file, flate2::Compression::fast());
    compressed.write_all(text.as_bytes()).unwrap();
    compressed.finish().unwrap();
    let (code, said) = of_file(dir.path(), &["--model", "register"]);
    assert!(code == 0 && said.contains("1 operation"), "{said}");
}

#[test]
fn the_time_limit_holds_inside_one_line() {
    let words: String = (0..1_500_000).map(|n| format!(" w{n}")).collect();
    let line = format!("2026-03-17T09:00:10Z a INFO acquired lock{words}\n");
    expect(line, &format!("{OWNED} --limit 1ms"), 5, "raise --limit");
}

#[test]
fn a_field_named_type_does_not_make_a_log_complete() {
    for fields in [
        r#""type":"lock_VERB""#,
        r#""type":"VERB","status":"success""#,
        r#""type":"success","msg":"lock VERB""#,
        r#""phase":"VERB""#,
    ] {
        let json = |steps: &[(&str, &str)]| -> String {
            let line = |(n, (host, verb)): (usize, &(&str, &str))| {
                let fields = fields.replace("VERB", verb);
                format!(r#"{{"time":"2026-03-02T12:00:0{n}Z","host":"{host}",{fields},"key":"o"}}"#)
                    + "\n"
            };
            steps.iter().enumerate().map(line).collect()
        };
        let (a, b) = (("a", "acquired"), ("b", "acquired"));
        expect(json(&[a, b]), OWNED, 5, "the release by a");
        expect(
            json(&[a, b, ("a", "released")]),
            OWNED,
            1,
            "while a held it",
        );
        expect(json(&[a, ("a", "released"), b]), OWNED, 0, "");
    }
}

#[test]
fn a_jepsen_log_may_have_any_code_page_and_replaces_an_empty_store() {
    let log = b"INFO jepsen.util - 0\t:invoke\t:write\t\"\xfc\"\r\n\
                INFO jepsen.util - 0\t:ok\t:write\t\"\xfc\"\r\n\
                java.io.IOException: nicht verf\xfcgbar\r\n\
                INFO jepsen.util - 0\t:invoke\t:read\tnil\r\n\
                INFO jepsen.util - 0\t:ok\t:read\t\"\xe4\"\r\n";
    expect(log, "--model register", 1, "");
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("jepsen.log"), log).unwrap();
    let store = dir.path().join("test.jepsen");
    for contents in [&b""[..], b"JEPSEN\0\0\0\x01\0\0\0\0\0\0\0\0"] {
        std::fs::write(&store, contents).unwrap();
        for path in [dir.path(), &store] {
            let (code, said) = of_file(path, &["--model", "register"]);
            assert!(code == 1 && said.contains("jepsen.log is read"), "{said}");
        }
    }
}
