//! Generates a run folder of any size, in which clients acquire, use and release a hundred locks.

use std::io::{BufWriter, Write};
use std::path::Path;

/// Writes a folder with this many events, eight per cycle, and a violation in the middle.
pub fn write(folder: &Path, events: u64) {
    let path = folder.join("history.jsonl");
    let mut out = BufWriter::new(std::fs::File::create(path).unwrap());
    let cycles = events / 8;
    for n in 0..cycles {
        let (process, worker, key) = (n % 64, n % 8, format!("L{}", n % 100));
        // Vary the latencies, so that the data compresses no better than a real run's.
        let noise = (n.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 44) % 700_000;
        let (begin, fence) = (n * 500_000, n + 1);
        let grant = format!(r#""owner":"w{worker}-{n:x}","fence":{fence}"#);
        let steps = [
            (
                "acquire",
                format!(r#"{{"worker":{worker},"ttl_ms":2000,"wait_ms":500}}"#),
                format!(r#"{{{grant},"ttl_ms":2000}}"#),
            ),
            (
                "read",
                format!(r#"{{"worker":{worker},{grant}}}"#),
                format!(r#"{{"value":{n}}}"#),
            ),
            (
                "write",
                format!(r#"{{"worker":{worker},{grant},"value":{fence},"prev":{n}}}"#),
                "null".into(),
            ),
            (
                "release",
                format!(r#"{{"worker":{worker},{grant}}}"#),
                r#"{"held":true}"#.into(),
            ),
        ];
        for (at, (f, ask, answer)) in (0..).zip(steps) {
            let (index, time) = (8 * n + 2 * at, begin + at * 120_000);
            let line = |index, time, kind, value: &str| {
                format!(
                    r#"{{"index":{index},"time":{time},"process":{process},"type":"{kind}","f":"{f}","key":"{key}","value":{value}}}"#
                )
            };
            writeln!(out, "{}", line(index, time, "invoke", &ask)).unwrap();
            writeln!(
                out,
                "{}",
                line(index + 1, time + 90_000 + noise / 24, "ok", &answer)
            )
            .unwrap();
        }
    }
    out.flush().unwrap();
    let told = 8 * (cycles / 2);
    let story = format!(
        r#"[{{"index":{},"time":{},"text":"a grant"}},{{"index":{},"time":{},"text":"a write"}}]"#,
        told + 1,
        cycles / 2 * 500_000 + 90_000,
        told + 5,
        cycles / 2 * 500_000 + 330_000
    );
    let verdict = format!(
        r#"{{"format":1,"outcome":"violated","exit_code":1,"reason":"r","checks":{{"lost-update":{{"verdict":"violated","expected":"holds","reason":"r","evidence":[{},{}],"story":{story},"count":1,"exercised":{cycles}}}}}}}"#,
        told + 1,
        told + 5
    );
    std::fs::write(folder.join("verdict.json"), verdict).unwrap();
}
