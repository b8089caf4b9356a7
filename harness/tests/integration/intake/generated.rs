//! Tests that the verdict on a random lock history does not depend on how it is written. The test
//! varies the file format, the field names and the time notation.

use fencepost_testkit::Rng;

use crate::common::check::of_file;

const SEEDS: u64 = 12;
const FORMATS: usize = 9;
const NOTATIONS: usize = 9;
/// 2026-03-01T12:00:00Z
const START: u64 = 1_772_366_400;

/// The names of the time, host, operation, type, lock, token and lease.
const NAMINGS: [[&str; 7]; 4] = [
    ["time", "process", "f", "type", "key", "fence", "ttl_ms"],
    ["ts", "host", "op", "status", "lock", "token", "lease_ms"],
    [
        "@timestamp",
        "hostname",
        "event",
        "result",
        "resource",
        "fencing_token",
        "ttl_millis",
    ],
    [
        "TimeStamp",
        "Client",
        "Action",
        "Phase",
        "LockName",
        "FencingToken",
        "TtlMs",
    ],
];

#[derive(Clone, Copy)]
struct Operation {
    /// The time of its call in milliseconds. It returns a millisecond later.
    at: u64,
    host: u64,
    lock: u64,
    /// An acquire has a token, and a release has none.
    token: Option<u64>,
}

/// Holds of two locks with leases of a second, some of which run out. If `broken`, one grant falls
/// within the hold before it, or repeats its token.
fn history(broken: bool, rng: &mut Rng) -> Vec<Operation> {
    let mut all = Vec::new();
    for lock in 0..2 {
        let (mut free, mut host) = (rng.below(50), rng.below(3));
        let bug = (broken && lock == 1).then(|| (1 + rng.below(4), rng.percent(50)));
        let mut granted = 0;
        for n in 0..5 {
            host = (host + 1 + rng.below(2)) % 3;
            let at = if bug == Some((n, true)) {
                granted + 10
            } else {
                free + 10
            };
            let token = Some(100 + n - u64::from(bug == Some((n, false))));
            let acquire = Operation {
                at,
                host: host + 3 * lock,
                lock,
                token,
            };
            all.push(acquire);
            granted = at;
            let end = at + 100 + rng.below(300);
            if rng.percent(75) {
                all.push(Operation {
                    at: end,
                    token: None,
                    ..acquire
                });
                free = free.max(end);
            } else {
                free = free.max(at + 1100);
            }
        }
    }
    all
}

fn time(ms: u64, notation: usize, host: u64) -> String {
    let (seconds, millis) = (ms / 1000, ms % 1000);
    let clock = |hour: u64| format!("{hour:02}:00:{seconds:02}.{millis:03}");
    let epoch = (START + seconds) * 1000 + millis;
    match notation {
        0 => format!("2026-03-01T{}Z", clock(12)),
        1 => format!("2026-03-01T{}+0{host}:00", clock(12 + host)),
        2 => format!("2026-03-01 {}-0{host}", clock(12 - host)),
        3 => format!("2026-03-01 {}", clock(12)),
        4 => format!("{}.{millis:03}", START + seconds),
        5 => epoch.to_string(),
        6 => format!("{epoch}000"),
        7 => format!("{epoch}000000"),
        // Each host has a notation of its own.
        _ => time(ms, [0, 2, 4, 5, 6, 7][host as usize], host),
    }
}

type Row = [String; 7];

/// The rows of each host in turn, with one row or two per operation.
fn rows(history: &[Operation], notation: usize, paired: bool) -> Vec<Row> {
    let mut history = history.to_vec();
    history.sort_by_key(|o| (o.host, o.at));
    let mut rows = Vec::new();
    for o in history {
        let f = if o.token.is_some() {
            "acquire"
        } else {
            "release"
        };
        let row = |at, f: &str, kind: &str, token: Option<u64>| {
            let text = |n: Option<u64>| n.map(|n| n.to_string()).unwrap_or_default();
            let (host, lock) = (format!("web-{}", o.host), format!("lock-{}", o.lock));
            let ttl = text(token.and(Some(1000)));
            [
                time(at, notation, o.host),
                host,
                f.into(),
                kind.into(),
                lock,
                text(token),
                ttl,
            ]
        };
        if paired {
            rows.extend([
                row(o.at, f, "invoke", None),
                row(o.at + 1, f, "ok", o.token),
            ]);
        } else {
            rows.push(row(o.at, &format!("{f}d"), "", o.token));
        }
    }
    rows
}

fn written(rows: &[Row], names: [&str; 7], format: usize) -> Vec<u8> {
    let lines =
        |pair: &dyn Fn(&str, &str) -> String, separator: &str, (open, close): (&str, &str)| {
            let line = |row: &Row| {
                let filled = names.iter().zip(row).filter(|(_, value)| !value.is_empty());
                let pairs: Vec<String> = filled
                    .map(|(name, value)| pair(name, &literal(value)))
                    .collect();
                format!("{open}{}{close}\n", pairs.join(separator))
            };
            rows.iter().map(line).collect::<String>()
        };
    let table = |delimiter: &str| {
        let rows: String = rows
            .iter()
            .map(|row| row.join(delimiter) + "\r\n")
            .collect();
        format!("{}\r\n{rows}", names.join(delimiter))
    };
    let json = || {
        lines(
            &|name, value| format!("\"{name}\":{value}"),
            ",",
            ("{", "}"),
        )
    };
    let utf16 = |text: String, bytes: fn(u16) -> [u8; 2]| {
        format!("\u{feff}{text}")
            .encode_utf16()
            .flat_map(bytes)
            .collect()
    };
    let text = match format {
        0 => json(),
        1 => format!("[{}]", json().trim_end().replace('\n', ",\n")),
        2 => lines(&|name, value| format!(":{name} {value}"), ", ", ("{", "}")),
        3 => lines(&|name, value| format!("{name}={value}"), " ", ("", "")),
        4 => table(","),
        5 => format!("Lock events\r\n\r\n{}", table(";")),
        6 => table("\t"),
        7 => return utf16(table("\t"), u16::to_le_bytes),
        _ => return utf16(json(), u16::to_be_bytes),
    };
    text.into_bytes()
}

fn literal(value: &str) -> String {
    if value.parse::<f64>().is_ok() {
        value.to_owned()
    } else {
        format!("\"{value}\"")
    }
}

#[test]
fn the_verdict_is_the_same_however_the_history_is_written() {
    let dir = tempfile::tempdir().unwrap();
    let (first, second) = (dir.path().join("first"), dir.path().join("second"));
    for seed in 0..SEEDS {
        let mut rng = Rng(seed);
        let broken = seed % 2 == 1;
        let history = history(broken, &mut rng);
        for format in 0..FORMATS {
            // Every format is combined with every notation.
            let notation = (format + seed as usize) % NOTATIONS;
            let rows = rows(&history, notation, rng.percent(50));
            let mut args = vec!["--model", "fenced-mutex-leased"];
            let mut split = rows.len();
            if rng.percent(30) {
                split = rows.iter().position(|row| row[1] != rows[0][1]).unwrap();
                let other = written(
                    &rows[split..],
                    NAMINGS[rng.below(4) as usize],
                    rng.below(FORMATS as u64) as usize,
                );
                std::fs::write(&second, other).unwrap();
                args.push(second.to_str().unwrap());
            }
            let text = written(&rows[..split], NAMINGS[rng.below(4) as usize], format);
            std::fs::write(&first, &text).unwrap();
            let (code, said) = of_file(&first, &args);
            let text = String::from_utf8_lossy(&text);
            assert_eq!(
                code,
                i32::from(broken),
                "seed {seed}, format {format}: {said}\n{text}"
            );
        }
    }
}
