//! A property test of `fencepost check` on damaged application logs. It generates random logs,
//! deletes, repeats or truncates lines, and rotates the files. The verdict must never be wrong.
//!
//! One kind of damage is excluded. If a log loses a release and also its owner's next grant, the
//! rest looks like one long hold to any check. The test therefore deletes both lines only if
//! fencing tokens tell the two holds apart.

use fencepost_testkit::Rng;

use super::check_files;

const SEEDS: u64 = 300;
const HOLDS: u64 = 8;
const MODELS: [&str; 5] = [
    "owner-mutex",
    "fenced-mutex",
    "reentrant",
    "reentrant-fenced",
    "shared",
];

#[derive(Clone, Copy)]
struct Line {
    millis: u64,
    host: u64,
    verb: &'static str,
    token: u64,
    /// The line is one of the three that show the overlap.
    is_proof: bool,
}

/// Holds of one lock by three hosts. If `broken`, one begins within the hold before it.
fn history(broken: bool, rng: &mut Rng) -> Vec<Line> {
    let overlapping = broken.then(|| 1 + rng.below(HOLDS - 1));
    let (has_requests, has_renewals) = (rng.percent(50), rng.percent(50));
    let (mut lines, mut host, mut granted, mut free) = (Vec::new(), 0, 0, 0);
    for n in 0..HOLDS {
        let (is_earlier, is_later) = (overlapping == Some(n + 1), overlapping == Some(n));
        host = (host + if is_later { 1 } else { rng.below(3) }) % 3;
        granted = if is_later {
            granted + 2000
        } else {
            free + 1 + rng.below(2000)
        };
        let shortest = if is_earlier { 5000 } else { 2 };
        free = free.max(granted) + shortest + rng.below(2000);
        let steps = [
            (has_requests, granted, "acquiring", false),
            (true, granted, "acquired", is_earlier || is_later),
            (has_renewals, granted + 1, "renewed", false),
            (has_requests, free, "releasing", false),
            (true, free, "released", is_earlier),
        ];
        for (_, millis, verb, is_proof) in steps.into_iter().filter(|step| step.0) {
            let token = 10 + n;
            lines.push(Line {
                millis,
                host,
                verb,
                token,
                is_proof,
            });
        }
    }
    lines
}

fn delete_and_repeat(lines: &mut Vec<Line>, has_tokens: bool, rng: &mut Rng) {
    let mut lost_release = false;
    lines.retain(|line| {
        let is_needed = line.is_proof || line.verb == "acquired" && lost_release && !has_tokens;
        let is_kept = is_needed || !rng.percent(12);
        match line.verb {
            "released" => lost_release |= !is_kept,
            "acquired" => lost_release &= !is_kept,
            _ => {}
        }
        is_kept
    });
    if !lines.is_empty() && rng.percent(40) {
        let mut cuts = [(); 3].map(|()| rng.below(lines.len() as u64 + 1) as usize);
        cuts.sort_unstable();
        let batch = lines[cuts[0]..cuts[1]].to_vec();
        lines.splice(cuts[2]..cuts[2], batch);
    }
}

fn text(line: &Line, has_tokens: bool, layout: u64) -> String {
    let (seconds, millis, verb) = (line.millis / 1000, line.millis % 1000, line.verb);
    let time = format!("2026-03-17 09:{:02}:{:02}", seconds / 60, seconds % 60);
    let token = (has_tokens && verb != "acquiring").then_some(line.token);
    let (pair, field) = match token {
        Some(token) => (format!(" token={token}"), format!(",\"token\":{token}")),
        None => Default::default(),
    };
    match layout {
        0 => format!("{time} INFO app.locks: lock {verb} lock=o{pair}\n"),
        1 => format!("{time},{millis:03} INFO app.locks: lock {verb} lock=o{pair}\n"),
        _ => format!(
            "{{\"ts\":\"{time}.{millis:03}Z\",\"msg\":\"lock {verb}\",\"lock\":\"o\"{field}}}\n"
        ),
    }
}

/// May cut the first and the last line of one host.
fn cut_ends(lines: &[Line], texts: &mut [String], rng: &mut Rng) {
    let last = lines.len() - 1;
    if last > 1 && !lines[0].is_proof && rng.percent(30) {
        let cut = rng.below(texts[0].len() as u64) as usize;
        texts[0].drain(..cut);
    }
    if last > 1 && !lines[last].is_proof && rng.percent(30) {
        let cut = rng.below(texts[last].len() as u64) as usize;
        texts[last].truncate(cut);
    }
}

/// The files of one host, whose log may be rotated.
fn files(host: u64, texts: &[String], rng: &mut Rng) -> Vec<(String, String)> {
    let last = texts.len() - 1;
    if last < 4 || rng.percent(50) {
        return vec![(format!("h{host}.log"), texts.concat())];
    }
    let old = [".log.1", ".log.2026-03-17.0", "-2026-03-17-1.log"][rng.below(3) as usize];
    let split = 2 + rng.below(last as u64 - 2) as usize;
    let zeros = "\0".repeat(40 * rng.below(2) as usize);
    let newer = texts[split - rng.below(2) as usize..].concat();
    vec![
        (format!("h{host}.log"), zeros + &newer),
        (format!("h{host}{old}"), texts[..split].concat()),
    ]
}

#[test]
fn a_mutilated_log_never_gets_the_wrong_verdict() {
    let mut counts = [[0; 7]; 2];
    for seed in 0..SEEDS {
        let (mut rng, broken) = (Rng(seed), seed % 2 == 1);
        let (model, layout) = (MODELS[rng.below(5) as usize], rng.below(3));
        let has_tokens = model.contains("fenced");
        // A cut line leaves most correct logs undecided, so only every third log has any.
        let has_cuts = seed % 3 == 0;
        let (history, mut all) = (history(broken, &mut rng), Vec::new());
        for host in 0..3 {
            let mut lines = history.clone();
            lines.retain(|line| line.host == host);
            delete_and_repeat(&mut lines, has_tokens, &mut rng);
            if lines.is_empty() {
                continue;
            }

            let mut texts = Vec::from_iter(lines.iter().map(|l| text(l, has_tokens, layout)));
            if has_cuts {
                cut_ends(&lines, &mut texts, &mut rng);
            }
            all.extend(files(host, &texts, &mut rng));
        }
        let (code, said) = check_files(&all, &format!("--model {model}"));
        let is_right = code == i32::from(broken) || matches!(code, 5 | 6);
        assert!(is_right, "seed {seed}, exit {code}: {said}{all:#?}");
        counts[usize::from(broken)][code as usize] += 1;
    }
    let [
        [passes, .., correct_unknown, correct_refused],
        [_, violations, .., broken_unknown, broken_refused],
    ] = counts;
    println!("correct: {passes} passed, {correct_unknown} unknown, {correct_refused} refused");
    println!(
        "with an overlap: {violations} violated, {broken_unknown} unknown, {broken_refused} refused"
    );
    // A check that never decides would satisfy the property too.
    assert!(passes > SEEDS / 10 && violations > SEEDS / 3, "{counts:?}");
}
