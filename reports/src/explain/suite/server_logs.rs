//! Chooses the lines of the servers' logs that a finding quotes. It knows no service's wording, and
//! prefers the lines that are rare in the test, because routine lines occur in every case.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use fencepost_checker::json_log;
use fencepost_history::printable;
use regex_lite::Regex;

use super::aliases::with_lock_alias;
use super::server_story::time;
use crate::read::logs::shape;
use crate::read::suite::{Failure, LineKind, TraceLine, name_servers};
use crate::words::{clip, fold};

/// A line is dated when the controller sees it, which is up to this many nanoseconds late.
const LATENESS: i64 = 200_000_000;
/// A crash is recorded up to this long after its dump.
const LAST_BURST: i64 = 500_000_000;
/// How many lines are quoted from all logs together, and how many of them for naming the lock.
const QUOTED: usize = 14;
const OF_LOCK: usize = 4;
/// How many logs of a test are read to learn what is routine, and how many bytes of each.
const SAMPLED_LOGS: usize = 45;
const SAMPLED_BYTES: u64 = 256 << 10;

/// How many of the servers' logs in the folder of a test have a line of each shape.
fn spread(test: &Path) -> HashMap<String, usize> {
    let entries = |dir: PathBuf| -> BTreeSet<PathBuf> {
        let entries = dir.read_dir().into_iter().flatten().flatten();
        entries.map(|entry| entry.path()).collect()
    };
    let folders = std::iter::once(test.to_owned()).chain(entries(test.join("cases")));
    let of_folder = |folder: PathBuf| {
        (0..).map_while(move |node| {
            std::fs::File::open(folder.join(format!("logs/node-{node}.log"))).ok()
        })
    };
    let mut counts = HashMap::new();
    for log in folders.flat_map(of_folder).take(SAMPLED_LOGS) {
        let mut bytes = Vec::new();
        // An unreadable log only makes the sample smaller.
        let _ = log.take(SAMPLED_BYTES).read_to_end(&mut bytes);
        let shapes: HashSet<String> = String::from_utf8_lossy(&bytes).lines().map(shape).collect();
        for shape in shapes {
            *counts.entry(shape).or_default() += 1;
        }
    }
    counts
}

/// Whether a line continues an earlier one, as a stack frame does. Some servers indent every line,
/// so a line with a time of day counts as a new one.
pub fn is_frame(line: &str) -> bool {
    static TIME: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"[0-9]{2}:[0-9]{2}:[0-9]{2}").expect("invariant: the pattern is valid")
    });
    line.is_empty() || (line.starts_with(char::is_whitespace) && !TIME.is_match(line))
}

/// The words of a line that may be identifiers, such as a session's.
fn identifiers(line: &str) -> impl Iterator<Item = &str> {
    const SHORTEST: usize = 8;
    let words = line.split(|c: char| !c.is_alphanumeric());
    words.filter(|word| word.len() >= SHORTEST && word.contains(char::is_numeric))
}

/// The identifiers that were logged beside the name of this lock. One that occurs often, such as a
/// server's own, says nothing about the lock.
fn identifiers_of<'a>(lock: &str, logs: &[(usize, &'a TraceLine)]) -> HashSet<&'a str> {
    const MOST_USES: usize = 20;
    let texts = || logs.iter().map(|(_, line)| line.text.as_str());
    let mut uses: HashMap<&str, usize> = HashMap::new();
    for word in texts().flat_map(identifiers) {
        *uses.entry(word).or_default() += 1;
    }
    let beside_lock = texts()
        .filter(|text| text.contains(lock))
        .flat_map(identifiers);
    beside_lock.filter(|word| uses[word] <= MOST_USES).collect()
}

/// When the lines begin that can explain a failure: at its lock's first request, or at the last few
/// events of the servers before that, because a fault can damage what is granted after it.
fn start_of_story(trace: &[TraceLine], failure: &Failure) -> i64 {
    const EVENTS: usize = 3;
    let first = trace
        .iter()
        .find(|line| line.lock.is_some() && line.lock == failure.lock);
    let request = first.map_or(0, |line| line.invoked.unwrap_or(line.time));
    let is_earlier_event = |line: &&TraceLine| line.kind == LineKind::Server && line.time < request;
    let events = trace.iter().rev().filter(is_earlier_event).take(EVENTS);
    events.last().map_or(request, |event| event.time)
}

/// The log lines to quote: first those that name the failure's lock, and then the rarest others of
/// its story.
fn choose<'a>(
    trace: &'a [TraceLine],
    failure: &Failure,
    spread: &HashMap<String, usize>,
) -> Vec<&'a TraceLine> {
    let start = start_of_story(trace, failure);
    // The explanation of a crash quotes its dump.
    let is_crash = failure.is_crash();
    let end = failure
        .time
        .saturating_add(if is_crash { -LAST_BURST } else { LATENESS });
    let logs: Vec<_> = trace
        .iter()
        .enumerate()
        .filter(|(_, line)| line.kind == LineKind::Log && (start..end).contains(&line.time))
        .collect();
    let lock = failure.lock.as_deref();
    let of_lock = lock.map_or_else(HashSet::new, |lock| identifiers_of(lock, &logs));
    let (about_lock, others): (Vec<_>, Vec<_>) = logs
        .into_iter()
        .partition(|(_, line)| lock.is_some_and(|lock| line.text.contains(lock)));
    // Only the last line of each shape counts, so that many refusals do not push out the grant.
    let mut shapes = HashSet::new();
    let latest = about_lock.into_iter().rev();
    let latest = latest.filter(|(_, line)| shapes.insert(shape(&line.text)));
    let mut chosen = Vec::from_iter(latest.take(OF_LOCK).map(|(position, _)| position));
    chosen.extend(by_rarity(trace, &others, &of_lock, spread));
    chosen.truncate(QUOTED);
    chosen.sort_by_key(|at| (trace[*at].server, *at));
    chosen.into_iter().map(|at| &trace[at]).collect()
}

/// The position in `trace` of the last line of each shape in `logs`, with the rarest shape first.
/// The last lines that contain one of the identifiers `of_lock` come before all others.
fn by_rarity(
    trace: &[TraceLine],
    logs: &[(usize, &TraceLine)],
    of_lock: &HashSet<&str>,
    spread: &HashMap<String, usize>,
) -> Vec<usize> {
    let mut by_shape = HashMap::new();
    for &(position, line) in logs.iter().filter(|(_, line)| !is_frame(&line.text)) {
        let is_related = identifiers(&line.text).any(|word| of_lock.contains(word));
        let kind = (is_related, shape(&line.text));
        let (count, last) = by_shape.entry(kind).or_insert((0, position));
        (*count, *last) = (*count + 1, position);
    }
    let mut rarest = Vec::from_iter(by_shape);
    let names_no_lock = |at: usize| with_lock_alias(&trace[at].text) == trace[at].text;
    rarest.retain(|(_, (_, last))| names_no_lock(*last));
    rarest.sort_by_key(|((_, shape), (count, last))| (spread.get(shape), *count, Reverse(*last)));
    let (mut related, others): (Vec<_>, Vec<_>) = rarest
        .into_iter()
        .partition(|((is_related, _), _)| *is_related);
    related.sort_by_key(|(_, (_, last))| Reverse(*last));
    let ranked = related.into_iter().take(OF_LOCK).chain(others);
    ranked.map(|(_, (_, last))| last).collect()
}

/// What each server logged before the failure. `test` is the folder of the test.
pub(crate) fn logs(
    test: &Path,
    trace: &[TraceLine],
    failure: &Failure,
    width: usize,
) -> Vec<String> {
    let mut lines = Vec::new();
    for log in choose(trace, failure, &spread(test)).chunk_by(|a, b| a.server == b.server) {
        let server = name_servers(
            &[log[0].server.unwrap_or_default()],
            &failure.server.services,
        );
        lines.push(format!("{} logged:", server.replacen('s', "S", 1)));
        for line in log {
            let text = json_log::readable(&line.text).unwrap_or_else(|| line.text.clone());
            let text = with_lock_alias(text.trim_start()).replace('\t', " ");
            let text = format!("{}  {}", time(line), clip(&text, 2 * width));
            lines.extend(fold(&printable(&text), width, "          "));
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_json_record_is_quoted_as_its_message_and_fields() {
        let record = r#"{"ts":"13:50:16","caller":"a.go:7","msg":"revoked","lease":7}"#;
        let trace = [TraceLine::new(
            0,
            String::new(),
            LineKind::Log,
            record.into(),
        )];
        let failure = Failure::new("", "", String::new(), 1);
        let quoted = logs(Path::new("missing"), &trace, &failure, 80);
        assert_eq!(quoted[1], "  0.00 s  revoked lease=7");
    }

    #[test]
    fn rare_lines_and_those_about_the_holder_are_preferred_to_recent_routine() {
        const LOCK: &str = "fp0123abcd-0000-0001-held";
        let log = |seconds: i64, text: &str| {
            TraceLine::new(
                seconds * 1_000_000_000,
                String::new(),
                LineKind::Log,
                text.into(),
            )
        };
        let mut grant = log(2, "acquires the lock");
        (grant.kind, grant.lock) = (LineKind::Result, Some(LOCK.into()));
        let mut trace = vec![
            log(1, "before the grant"),
            grant,
            log(2, &format!("grants {LOCK} to 0xa1b2c3d4")),
            log(3, "    12:00:03 could not expire session 7"),
            log(3, "ends session 0xa1b2c3d4"),
            log(3, "ends session 0xa1b2c3d5"),
            log(3, "\tat a.stack.Frame"),
            log(4, "expires fp0123abcd-0000-0002-late"),
        ];
        let routine: Vec<String> = ('a'..='z').map(|step| format!("snapshot {step}")).collect();
        trace.extend(routine.iter().map(|text| log(29, text)));
        trace.push(log(35, "after the failure"));
        let mut failure = Failure::new("", "", String::new(), 30_000_000_000);
        failure.lock = Some(LOCK.into());
        let mut spread = HashMap::from([(shape("ends session"), 20)]);
        spread.extend(routine.iter().map(|text| (shape(text), 9)));

        let chosen = choose(&trace, &failure, &spread)
            .into_iter()
            .map(|line| &line.text);
        let telling: Vec<_> = chosen.filter(|text| !routine.contains(text)).collect();
        assert_eq!(telling, [&trace[2].text, &trace[3].text, &trace[4].text]);
    }

    #[test]
    fn the_fault_before_a_grant_and_the_grant_before_many_refusals_are_quoted() {
        const LOCK: &str = "fp0123abcd-0000-0001-dead";
        let line = |time, kind, text: &str| TraceLine::new(time, String::new(), kind, text.into());
        let mut grant = line(4, LineKind::Result, "acquires the lock");
        grant.lock = Some(LOCK.into());
        let mut trace = vec![
            line(1, LineKind::Log, "before the fault"),
            line(2, LineKind::Server, "server 0 is killed and restarted"),
            line(3, LineKind::Log, "expiry stays off"),
            grant,
            line(4, LineKind::Log, &format!("grants {LOCK}")),
        ];
        trace.extend((5..20).map(|time| line(time, LineKind::Log, &format!("refuses {LOCK}"))));
        let mut failure = Failure::new("", "", String::new(), 20);
        failure.lock = Some(LOCK.into());

        let chosen = choose(&trace, &failure, &HashMap::new());
        let times = Vec::from_iter(chosen.iter().map(|line| line.time));
        assert_eq!(times, [3, 4, 19]);
    }
}
