//! Tests that `fencepost check` passes no history or log on the strength of a guess.

use fencepost_checker::exit;

use crate::common::check::through_pipe;

/// A log from lines of `second host rest`.
fn log(lines: &[&str]) -> String {
    let line = |text: &&str| {
        let words = Vec::from_iter(text.splitn(3, ' '));
        let (second, host, rest) = (words[0], words[1], words[2]);
        format!("ts=2026-03-01T08:15:{second}Z host={host} {rest}\n")
    };
    lines.iter().map(line).collect()
}

#[track_caller]
fn assert_exit(text: &str, options: &[&str], wanted: u8) -> String {
    let args = [&["--model", "owner-mutex"], options].concat();
    let (code, output) = through_pipe(text.as_bytes(), &args);
    assert_eq!(code, i32::from(wanted), "{text}\n{output}");
    output
}

#[test]
fn only_the_duration_of_a_lock_is_its_lease() {
    let takeover = |how: &str| {
        log(&[
            &format!("00.100 a msg=\"acquired lock jobs {how}\""),
            &format!("20.100 b msg=\"acquired lock jobs {how}\""),
            "21.100 b msg=\"released lock jobs\"",
        ])
    };

    for lease in ["for 2s", "with a lease of 2s", "with ttl 2s"] {
        assert_exit(&takeover(lease), &["--complete"], exit::OK);
    }
    let waited = takeover("after waiting for 2s");
    assert_exit(&waited, &["--complete"], exit::VIOLATED);
}

#[test]
fn a_late_release_is_settled_by_the_field_held() {
    let overrun = |held: &str| {
        log(&[
            "00.100 a msg=\"lock acquired\" ttl=5s",
            "06.100 b msg=\"lock acquired\" ttl=5s",
            "07.100 b msg=\"lock released\"",
            &format!("30.100 a msg=\"lock released\" {held}"),
        ])
    };

    assert!(assert_exit(&overrun(""), &[], exit::UNKNOWN).contains("held=NAME"));
    assert_exit(&overrun("held=true"), &[], exit::VIOLATED);
    assert_exit(&overrun("held=false"), &[], exit::OK);
}

#[test]
fn a_long_wait_hides_no_overlap() {
    let text = log(&[
        "00.100 a msg=\"acquiring lock\" ttl=5s",
        "30.100 a msg=\"lock acquired\" ttl=5s",
        "31.100 b msg=\"lock acquired\" ttl=5s",
        "32.100 b msg=\"lock released\"",
    ]);

    assert!(assert_exit(&text, &[], exit::UNKNOWN).contains("--lease-from"));
    assert_exit(&text, &["--lease-from", "grant"], exit::VIOLATED);
    assert_exit(&text, &["--lease-from", "request"], exit::OK);
}

#[test]
fn no_error_is_no_error() {
    let text = log(&[
        "00.100 a msg=\"lock acquired\" error=NO_ERROR",
        "01.100 b msg=\"lock acquired\" error=NO_ERROR",
        "02.100 b msg=\"lock released\" error=NO_ERROR",
        "03.100 a msg=\"lock released\" error=NO_ERROR",
    ]);

    assert_exit(&text, &[], exit::VIOLATED);
}

#[test]
fn equal_lines_within_a_second_may_be_two_threads() {
    let doubled = |fraction: &str| {
        let lines = [
            ("00", "a", "acquired"),
            ("01", "a", "released"),
            ("02", "b", "acquired"),
        ];
        let twice = |(second, host, what)| {
            log(&[&format!("{second}{fraction} {host} msg=\"lock {what}\"")]).repeat(2)
        };
        lines.map(twice).concat()
    };

    assert_exit(&doubled(""), &[], exit::UNKNOWN);
    assert_exit(&doubled(".123"), &[], exit::OK);
}

#[test]
fn a_map_must_match_a_line() {
    let text = log(&["00.100 a msg=\"lock acquired\"", "01.100 b msg=promoted"]);

    let output = assert_exit(&text, &["--map", "promote=acquired"], exit::MALFORMED);

    assert!(output.contains("matches no line"), "{output}");
}

/// Events without an index, from `(time, process, type, f)`.
fn history(events: &[(u32, u32, &str, &str)]) -> String {
    let line = |(time, process, kind, f): &(u32, u32, &str, &str)| {
        format!(r#"{{"time":{time},"process":{process},"type":"{kind}","f":"{f}"}}"#) + "\n"
    };
    events.iter().map(line).collect()
}

#[test]
fn a_time_that_steps_back_hides_no_overlap() {
    let text = history(&[
        (10, 0, "invoke", "acquire"),
        (20, 0, "ok", "acquire"),
        (90, 0, "invoke", "release"),
        (80, 0, "ok", "release"),
        (40, 1, "invoke", "acquire"),
        (50, 1, "ok", "acquire"),
    ]);

    assert_exit(&text, &[], exit::UNKNOWN);
    assert_exit(&text, &["--fields", "time=-"], exit::OK);
}

#[test]
fn the_suggested_model_has_owners_unless_another_process_releases() {
    let suggestion = |releaser: u32| {
        let text = history(&[
            (1, 0, "invoke", "acquire"),
            (2, 0, "ok", "acquire"),
            (3, releaser, "invoke", "release"),
            (4, releaser, "ok", "release"),
        ]);
        through_pipe(text.as_bytes(), &[]).1
    };

    assert!(suggestion(0).contains("--model owner-mutex"));
    assert!(suggestion(1).contains("--model mutex"));
}
