//! Tests that `fencepost check` reads the default line formats of loggers and log collectors
//! without options. It may refuse a log in another format, but must never report a correct lock as
//! broken, or a broken lock as correct.

use fencepost_testkit::Rng;

use super::{NO_HANDOFF, expect, resolved_by};
use crate::common::check::{of_file, through_pipe};

const OWNED: &str = "--model owner-mutex";

/// The second, the host, the operation and the lock.
type Line = (u64, u64, &'static str, &'static str);

/// Two hosts hold two locks at once. If `broken`, they also hold one lock at once.
fn history(broken: bool) -> Vec<Line> {
    let second = if broken { 4 } else { 7 };
    let mut lines = vec![
        (1, 0, "acquired", "orders"),
        (2, 1, "acquired", "users"),
        (3, 1, "released", "users"),
        (second, 1, "acquired", "orders"),
        (6, 0, "released", "orders"),
        (9, 1, "released", "orders"),
    ];
    lines.sort_unstable();
    lines
}

fn filled(layout: &str, (second, host, verb, lock): Line) -> String {
    let epoch = 1_772_452_800 + second;
    let pairs = [
        ("ISO", "2026-03-02TCLOCK.125Z".to_owned()),
        ("CLOCK", format!("12:00:{second:02}")),
        ("EPOCH", epoch.to_string()),
        ("HOST", format!("web-{host}")),
        ("VERB", verb.to_owned()),
        ("NAME", lock.to_owned()),
    ];
    pairs.iter().fold(layout.to_owned(), |text, (mark, value)| {
        text.replace(mark, value)
    })
}

/// Checks a history with one file per host, or with one file if the layout names the host. A layout
/// may have a head, a separator and a tail, which `§` separates from it.
fn check(layout: &str, lines: &[Line], options: &[&str]) -> (i32, String) {
    let parts: Vec<&str> = layout.split('§').collect();
    let [head, layout, separator, tail] = parts[..].try_into().unwrap_or(["", layout, "\n", "\n"]);
    let dir = tempfile::tempdir().unwrap();
    let mut paths = Vec::new();
    for file in 0..if layout.contains("HOST") { 1 } else { 2 } {
        let own = lines
            .iter()
            .filter(|line| layout.contains("HOST") || line.1 == file);
        let rows: Vec<String> = own.map(|line| filled(layout, *line)).collect();
        let path = dir.path().join(format!("{file}.log"));
        std::fs::write(&path, format!("{head}{}{tail}", rows.join(separator))).unwrap();
        paths.push(path.display().to_string());
    }
    let others = paths[1..].iter().map(String::as_str);
    let args: Vec<&str> = others
        .chain(["--model", "owner-mutex"])
        .chain(options.iter().copied())
        .collect();
    of_file(paths[0].as_ref(), &args)
}

#[test]
fn default_layouts_are_read_without_options() {
    let mut wrong = Vec::new();
    for layout in include_str!("layouts.txt")
        .lines()
        .filter(|line| !line.starts_with('#'))
    {
        for broken in [false, true] {
            let layout = layout.replace('¶', "\n").replace('→', "\t");
            let (code, said) = check(&layout, &history(broken), &[]);
            if code != i32::from(broken) || !said.contains("locks: 2 (orders, users); owners: 2 (")
            {
                wrong.push(format!("{layout}\nexit {code}: {said}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Checks both histories with one more line of the second host, at a time when it holds no lock.
fn check_with(message: &str) -> [(i32, String); 2] {
    [false, true].map(|broken| {
        let lines = history(broken).into_iter();
        let text: String = lines
            .map(|line| filled("ISO HOST INFO VERB lock NAME\n", line))
            .collect();
        let text = format!("{text}2026-03-02T12:00:10.125Z web-1 INFO {message}\n");
        through_pipe(text.as_bytes(), &["--model", "owner-mutex"])
    })
}

#[test]
fn refusals_and_lines_about_other_things_change_no_verdict() {
    for message in [
        "Lock 'orders' is already held",
        "Lock held by another instance",
        "Lock orders is held by web-0, skipping",
        "Couldn't get lock orders",
        "Could not acquire lock orders within 5 seconds",
        "lock \"orders\" busy, retrying in 5s",
        "Distributed lock on orders not available",
        "Failed to acquire the lock. Someone else already acquired the lock.",
        "Cache refreshed",
        "Account locked for user bob",
        "Acquired connection from pool",
    ] {
        let [clean, broken] = check_with(message);
        assert_eq!((clean.0, broken.0), (0, 1), "{message}: {}", clean.1);
    }
}

#[test]
fn a_line_that_may_be_a_grant_is_never_skipped() {
    for message in [
        "Lock orders taken over from another host",
        "Took over stale lock orders",
        "Claimed orders",
        "Acquired orders somehow",
        "Acquired connection",
        "Lock orders acquired, but it expired",
    ] {
        let [(code, said), _] = check_with(message);
        assert!(code == 6 && said.contains("line 7"), "{message}: {said}");
    }
}

/// The options that an error prints, each with its value.
fn printed_options(said: &str) -> Vec<[String; 2]> {
    let option = |(at, _): (usize, &str)| {
        let (name, rest) = said[at + 1..].split_once(' ')?;
        let end = match rest.strip_prefix('\'') {
            Some(quoted) => quoted.find('\'')? + 2,
            None => rest.find([' ', ';', '\n']).unwrap_or(rest.len()),
        };
        Some([name.to_owned(), shlex::split(&rest[..end])?.pop()?])
    };
    said.match_indices(" --").filter_map(option).collect()
}

/// A JSON or logfmt layout whose fields have random names, nesting and neighbours.
fn random_layout(rng: &mut Rng) -> String {
    let mut pick = |all: &[&'static str]| all[rng.below(all.len() as u64) as usize];
    let mut fields = vec![
        (
            pick(&["ts", "@timestamp", "when", "meta.time"]),
            pick(&["ISO", "EPOCH125", "02/03/2026 CLOCK", "20260302_CLOCK"]),
        ),
        (pick(&["host", "pod", "ctx.node", "k8s.pod.name"]), "HOST"),
        (
            pick(&["msg", "event", "data.action"]),
            pick(&["lock VERB", "Lock VERB in 12ms", "lock_VERB"]),
        ),
        (
            pick(&[
                "lock",
                "lockId",
                "payload.lock",
                "name",
                "entity",
                "a.b.key",
            ]),
            "NAME",
        ),
    ];
    let others = [
        ("epoch", "7"),
        ("type", "lock"),
        ("status", "info"),
        ("request_id", "r-CLOCK"),
        ("job", "j-HOST"),
        ("resource", "api"),
        ("level", "info"),
        ("created_at", "2026-01-01T00:00:00Z"),
        ("cached", "false"),
        ("thread", "main"),
        ("req.id", "EPOCH"),
    ];
    fields.extend(others.into_iter().filter(|_| rng.percent(25)));
    for n in 1..fields.len() {
        fields.swap(n, rng.below(n as u64 + 1) as usize);
    }
    if rng.percent(50) {
        let pairs: Vec<String> = fields
            .iter()
            .map(|(name, value)| format!("{name}=\"{value}\""))
            .collect();
        return pairs.join(" ");
    }
    let nested = |(path, value): &(&str, &str)| {
        let close = "}".repeat(path.matches('.').count());
        format!("\"{}\":\"{value}\"{close}", path.replace('.', "\":{\""))
    };
    format!(
        "{{{}}}",
        fields.iter().map(nested).collect::<Vec<_>>().join(",")
    )
}

/// Whether the options that the errors print lead to the true verdict.
fn is_resolved(layout: &str, broken: bool, options: &[&str], said: &str) -> bool {
    let resolves = |[name, value]: &[String; 2]| {
        let options = [options, &[name, value]].concat();
        let (code, said) = check(layout, &history(broken), &options);
        code == i32::from(broken)
            || code == 6 && options.len() < 6 && is_resolved(layout, broken, &options, &said)
    };
    printed_options(said).iter().any(resolves)
}

#[test]
fn a_random_layout_gives_the_true_verdict_or_a_refusal_whose_options_give_it() {
    let (seeds, mut refused) = (120, 0);
    for seed in 0..seeds {
        let (layout, broken) = (random_layout(&mut Rng(seed)), seed % 2 == 1);
        let (code, said) = check(&layout, &history(broken), &[]);
        refused += u64::from(code == 6);
        let is_right =
            code == i32::from(broken) || code == 6 && is_resolved(&layout, broken, &[], &said);
        assert!(is_right, "seed {seed}: {layout}\nexit {code}: {said}");
    }
    assert!(refused < seeds * 2 / 3, "{refused} of {seeds} were refused");
}

#[test]
fn mangled_layouts_never_panic() {
    let layouts: Vec<&str> = include_str!("layouts.txt").lines().collect();
    let marks = [
        '[', ']', '"', '{', '=', ':', ' ', '|', 'é', '9', '(', '-', '\u{3000}',
    ];
    let mut rng = Rng(55);
    for layout in layouts {
        let mut text: Vec<char> = filled(layout, (1, 0, "acquired", "orders"))
            .chars()
            .collect();
        for _ in 0..3 {
            let at = rng.below(text.len() as u64) as usize;
            text[at] = marks[rng.below(marks.len() as u64) as usize];
        }
        let text: String = text.into_iter().chain(['\n']).collect();
        let (code, said) = through_pipe(text.as_bytes(), &["--model", "owner-mutex"]);
        assert!(matches!(code, 0 | 5 | 6), "{text}exit {code}: {said}");
    }
}

#[test]
fn a_pattern_reads_any_layout_and_a_saved_mapping_repeats_it() {
    let layout = "#HOST# NAME~VERB@2026.061.CLOCK";
    let pattern = r"#(?<process>\S+)# (?<key>\w+)~(?<f>\w+)@(?<time>\S+)";
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("mapping.toml").display().to_string();
    let options = [
        "--pattern",
        pattern,
        "--time-format",
        "%Y.%j.%T",
        "--save-mapping",
        &file,
    ];
    assert_eq!(check(layout, &history(false), &options).0, 0);
    let saved = std::fs::read_to_string(&file).unwrap();
    assert_eq!(check(layout, &history(true), &["--mapping", &file]).0, 1);
    let (code, said) = check(layout, &history(true), &options);
    assert!(code == 2 && said.contains("already exists"), "{said}");
    assert_eq!(std::fs::read_to_string(&file).unwrap(), saved);
    std::fs::write(&file, "field = []\n").unwrap();
    let (code, said) = check(layout, &history(true), &["--mapping", &file]);
    assert!(code == 2 && said.contains("`field`"), "{said}");
}

#[test]
fn the_mapping_of_every_default_layout_can_be_passed_back() {
    let dir = tempfile::tempdir().unwrap();
    for (n, layout) in include_str!("layouts.txt")
        .lines()
        .enumerate()
        .filter(|(_, line)| !line.starts_with('#'))
    {
        let layout = layout.replace('¶', "\n").replace('→', "\t");
        let file = dir.path().join(n.to_string()).display().to_string();
        check(&layout, &history(true), &["--save-mapping", &file]);
        let (code, said) = check(&layout, &history(false), &["--mapping", &file]);
        assert_eq!(code, 0, "{layout}\n{said}");
    }
}

fn log(lines: &[&str]) -> String {
    lines
        .iter()
        .map(|line| format!("{line} lock=o\n"))
        .collect()
}

#[test]
fn a_date_or_zone_is_refused_only_if_it_matters() {
    let dated = log(&[
        "01/01/2026 12:00:01 acquired host=a",
        "02/01/2026 12:00:01 released host=a",
        "01/03/2026 12:00:02 acquired host=b",
    ]);
    resolved_by(&dated, OWNED, "--time-format mdy", 1);
    resolved_by(&dated, OWNED, "--time-format dmy", 0);
    expect(dated.replace("01/03", "13/01"), OWNED, 0, "");
    expect(dated.replace("01/03", "03/03"), OWNED, 0, "");
    let zoned = |a: &str, b: &str| {
        log(&[
            &format!("2026-03-02 {a} acquired host=a"),
            &format!("2026-03-02 {b} acquired host=b"),
            "2026-03-02 12:00:05 UTC released host=a",
        ])
    };
    expect(zoned("13:00:01 CET", "07:00:02 EST"), OWNED, 1, "");
    resolved_by(
        &zoned("13:00:01 CET", "17:30:02 IST"),
        OWNED,
        "--time-zone IST=+05:30",
        1,
    );
    expect(
        zoned("12:00:01 UTC", "12:00:06 UTC").replace("UTC", "IST"),
        OWNED,
        0,
        "",
    );
    let compact = log(&[
        "20260302T120001 acquired host=a",
        "20260302T120003 released host=a",
        "20260302T120002 acquired host=b",
    ]);
    resolved_by(&compact, OWNED, "--time-format '%Y%m%dT%H%M%S'", 1);
    let midnight = log(&[
        "23:59:58 INFO acquired host=a",
        "00:00:01 INFO released host=a",
        "23:59:59 INFO acquired host=b",
    ]);
    expect(&midnight, OWNED, 1, "no year or no date");
    expect(
        midnight
            .replace("23:59", "Dec 31 23:59")
            .replace("00:00:01", "Jan  1 00:00:01"),
        OWNED,
        1,
        "",
    );
}

#[test]
fn a_time_in_whole_seconds_is_an_interval_next_to_finer_ones() {
    let text = |time: &str| {
        log(&[
            "ts=2026-03-02T12:00:01.125Z host=a msg=acquired",
            "ts=2026-03-02T12:00:06.500Z host=a msg=released",
            &format!("ts=2026-03-02T12:00:{time}Z host=b msg=acquired"),
        ])
    };
    expect(text("06"), OWNED, 0, "an interval");
    expect(text("06.000"), OWNED, 1, "");
    expect(text("05"), OWNED, 1, "");
}

#[test]
fn attempts_and_releases_whose_end_is_not_logged() {
    let at = |time: &str, rest: &str| format!("ts=2026-03-02T12:{time}.1Z {rest} lock=o\n");
    let theft = at("00:00", "host=a msg=acquiring")
        + &at("01:00", "host=a msg=acquiring")
        + &at("01:01", "host=a msg=acquired ttl=30s")
        + &at("01:02", "host=b msg=acquired ttl=30s");
    expect(theft, OWNED, 1, "its lease still ran");
    let cycle = |time: u8| {
        at(&format!("0{time}:00"), "host=a msg=acquired")
            + &at(&format!("0{time}:01"), "host=a msg=releasing")
    };
    expect(
        cycle(0) + &cycle(1) + &at("02:00", "host=b msg=acquired"),
        OWNED,
        0,
        "",
    );
    let unnamed = at("00:00", "host=a op=acquire won=true")
        + &at("00:01", "host=b op=acquire won=false")
        + &at("00:02", "host=a op=release");
    expect(&unnamed, OWNED, 6, "--fields held=won");
    expect(
        &unnamed,
        &format!("{OWNED} --fields held=won"),
        6,
        NO_HANDOFF,
    );
    resolved_by(&unnamed, OWNED, "--fields held=-", 1);
    expect(
        unnamed.replace("won", "lock_acquired"),
        OWNED,
        6,
        NO_HANDOFF,
    );
}

#[test]
fn one_thread_name_in_two_files_is_two_owners() {
    let layout = r#"{"ts":"ISO","msg":"lock VERB","thread":"scheduling-1","lock":"NAME"}"#;
    let dir = tempfile::tempdir().unwrap();
    let [a, b] = ["a.log", "b.log"].map(|name| dir.path().join(name));
    let write = |path, lines: &[Line]| {
        std::fs::write(
            path,
            lines
                .iter()
                .map(|line| filled(layout, *line) + "\n")
                .collect::<String>(),
        )
        .unwrap()
    };
    let args = [b.to_str().unwrap(), "--model", "reentrant"];
    write(&b, &[(4, 1, "acquired", "o"), (9, 1, "released", "o")]);
    write(&a, &[(1, 0, "acquired", "o"), (6, 0, "released", "o")]);
    assert_eq!(of_file(&a, &args).0, 1);
    write(&a, &[(1, 0, "acquired", "o")]);
    let (code, said) = of_file(&a, &args);
    assert!(code == 6 && said.contains(NO_HANDOFF), "{said}");
}

#[test]
fn tables_with_one_row_per_hold() {
    let table = |names: &str, start: u8| {
        format!(
            "lock,host,status,{names}\no,a,released,2026-03-02 12:00:01,2026-03-02 12:00:05\no,b,released,2026-03-02 12:00:0{start},2026-03-02 12:00:07\n"
        )
    };
    for names in ["acquired_at,released_at", "start,end"] {
        expect(table(names, 4), OWNED, 1, "");
        expect(table(names, 5), OWNED, 0, "");
        expect(
            table(names, 4).replace("b,released", "b,denied"),
            OWNED,
            6,
            NO_HANDOFF,
        );
        expect(
            table(names, 6).replace(",2026-03-02 12:00:05", ","),
            OWNED,
            5,
            "no line shows the release by a",
        );
        expect(table(names, 8), OWNED, 6, "ends before it starts");
    }
    resolved_by(
        &table("created_at,updated_at", 6),
        OWNED,
        "--fields start=created_at,end=updated_at",
        0,
    );
}

#[test]
fn a_flag_that_may_be_the_state_of_the_lock_is_not_taken_for_a_refusal() {
    for (yes, no) in [("true", "false"), ("yes", "no")] {
        let log = |states: [(&str, &str); 4]| {
            let line = |(second, (host, held))| {
                format!("time=2026-03-02T12:00:0{second}Z host={host} op=lock held={held} lock=o\n")
            };
            states.into_iter().enumerate().map(line).collect::<String>()
        };
        let clean = log([("a", yes), ("a", no), ("b", yes), ("b", no)]);
        let options = format!("--fields held=-,f=held --map {no}=released --map {yes}=acquired");
        resolved_by(&clean, OWNED, &options, 0);
        resolved_by(&clean, OWNED, "--fields held=held", 5);
        let overlap = log([("a", yes), ("b", yes), ("a", no), ("b", no)]);
        resolved_by(&overlap, OWNED, &options, 1);
    }
}

#[test]
fn limits_hold_while_a_log_is_read() {
    let rows = "2,a,l,released\n".repeat(100_000);
    let open_quote = format!("time,host,lock,action\n1,a,\"l,acquired\n{rows}");
    expect(
        open_quote,
        "--model mutex --memory 10M",
        6,
        "line 2: this row is longer",
    );
    expect(
        format!("time,host,lock,action\n{rows}"),
        "--model mutex --limit 1ms",
        5,
        "raise --limit",
    );
}
