//! Tests `fencepost check` on the logs of programs in which several threads use one lock.

use super::expect;

const OWNED: &str = "--model owner-mutex";

/// Prefixes that name a process and a thread.
const PREFIXES: [&str; 9] = [
    "PID [Thread-NUMBER (work)] INFO",
    "PID (Thread-NUMBER (<lambda>)) INFO",
    "PID Thread-NUMBER (work) INFO",
    "- PID - Thread-NUMBER (on_lock_acquired) - INFO -",
    "INFO PID [Thread-NUMBER (release_orders)]",
    "INFO PID Thread-NUMBER (work)",
    "INFO PID ThreadPoolExecutor-0_NUMBER",
    "INFO [PID:Thread-NUMBER (work)]",
    "INFO [PID] [Thread-NUMBER (work)]",
];

/// A log from steps such as `12 Acquired`, which is thread 2 of process 1.
fn log(prefix: &str, message: &str, steps: &str) -> String {
    let line = |(n, step): (usize, &str)| {
        let prefix = prefix.replace("PID", &format!("410{}", &step[..1]));
        let prefix = prefix.replace("NUMBER", &step[1..2]);
        let logger = if step.ends_with("Releasing") {
            "release"
        } else {
            "acquire"
        };
        let message = message
            .replace("LOGGER", logger)
            .replace("VERB", &step[3..]);
        format!("2026-03-02 12:00:{n:02},100 {prefix} {message}\n")
    };
    steps.split(", ").enumerate().map(line).collect()
}

const REDIS_LOCK: &str = "redis_lock.LOGGER: VERB Lock('lock:orders').";
const PLAIN: &str = "app: lock VERB lock=orders";

const TOGETHER: &str = "11 Acquiring, 11 Acquired, 12 Acquiring, 12 Acquired, 11 Releasing, \
    12 Releasing, 21 Acquiring, 21 Acquired, 21 Releasing";
const IN_TURN: &str = "11 Acquiring, 11 Acquired, 12 Acquiring, 11 Releasing, 12 Acquired, \
    12 Releasing, 21 Acquiring, 21 Acquired, 21 Releasing";

#[test]
fn python_threads_are_told_apart() {
    for prefix in PREFIXES {
        expect(log(prefix, REDIS_LOCK, TOGETHER), OWNED, 1, "overlap");
        expect(log(prefix, REDIS_LOCK, IN_TURN), OWNED, 0, "owners: 3");
    }
}

#[test]
fn threads_without_names_that_hold_a_lock_together_do_not_pass() {
    let log = |steps| log("PID INFO", REDIS_LOCK, steps);
    expect(log(TOGETHER), OWNED, 5, "the grant at standard input:4");
    expect(log(TOGETHER), "--model reentrant", 0, "");
    expect(log(IN_TURN), OWNED, 0, "");
    let three = "11 Acquired, 12 Acquired, 11 Releasing, 11 Acquired, 12 Releasing, 11 Releasing";
    expect(log(three), OWNED, 5, "two threads");
}

#[test]
fn a_thread_that_waits_does_not_hide_an_overlap_of_two_processes() {
    for end in ["", ", 12 Acquired, 12 Releasing", ", 12 Failed to acquire"] {
        let steps = format!(
            "11 Acquiring, 11 Acquired, 12 Acquiring, 21 Acquiring, 21 Acquired, 21 Releasing, \
             11 Releasing{end}"
        );
        for model in ["owner-mutex", "mutex", "reentrant", "shared"] {
            let text = log("PID INFO", REDIS_LOCK, &steps);
            expect(text, &format!("--model {model}"), 1, "while 4101 held it");
        }
    }
}

#[test]
fn a_thread_that_is_refused_does_not_hide_an_overlap_of_two_processes() {
    let steps = "11 Acquiring, 11 Acquired, 12 Acquiring, 21 Acquiring, 21 Acquired, \
        12 Failed to acquire, 11 Releasing";
    let text = log("PID INFO", REDIS_LOCK, steps);
    expect(text, OWNED, 1, "while 4101 held it");
}

#[test]
fn a_watchdog_thread_renews_for_the_holder() {
    let log = |steps| log(PREFIXES[0], PLAIN, steps);
    let correct = "11 acquired, 19 renewed, 19 renewed, 11 released, 21 acquired, 21 released";
    expect(log(correct), OWNED, 0, "");
    let late = "11 acquired, 21 acquired, 19 renewed";
    expect(log(late), OWNED, 1, "while 4101/Thread-1 held it");
}

#[test]
fn a_name_in_quotes_or_brackets_may_have_spaces() {
    for message in [
        "VERB lock 'nightly NAME'",
        "VERB lock \"Bob's NAME, part 2\".",
        "Lock 'token refresh NAME' VERB",
        "Lock 'the 2026-03-01 10:00:00 NAME' VERB",
        "VERB lock [nightly NAME] (token 7)",
        "VERB lock for job 'token refresh NAME'",
        "VERB lock for job [nightly NAME]",
        "VERB lock[nightly NAME]",
        "VERB lock [2026 nightly NAME]",
        "VERB lock 'shard x=1 NAME'",
        "VERB lock (nightly NAME)",
        "VERB lock for “nightly NAME”",
        "VERB Lock('nightly NAME').",
        "lock VERB lock=[nightly NAME]",
    ] {
        let steps = "11 Acquired, 21 Acquired, 21 Released, 11 Released, 21 Acquired, 21 Released";
        let lines = log(PREFIXES[8], message, steps).replacen("NAME", "report", 1);
        expect(lines.replace("NAME", "report"), OWNED, 1, "report");
        let apart = lines
            .replacen("NAME", "cleanup", 2)
            .replace("NAME", "report");
        expect(apart, OWNED, 0, "cleanup");
    }
}
