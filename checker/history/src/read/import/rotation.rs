//! Recognises the file names that log rotation produces, so that the importer treats `app.log.2.gz`
//! and `app.log` as parts of one log.

use std::sync::LazyLock;

use regex_lite::Regex;

/// A date, which an hour, a time and a count may follow.
const DATE: &str = r"[-._](?:\d{4}-\d\d-\d\d|\d\d-\d\d-\d{4}|\d{8}|\d{10})(?:[-._T]\d{1,6}){0,4}";

/// The name of the log that a file was rotated from: `app.log` for `app.log.2.gz`,
/// `app.log-20240101`, `app.log.2024-01-01.0` and `app-2024-01-01-1.log`.
pub(super) fn unrotated(name: &str) -> String {
    static ROTATED: LazyLock<Regex> = LazyLock::new(|| {
        // A longer number is a process ID, and `10.0.0.1` is an address.
        let pattern =
            format!(r"^(.+?(?:\.\d+\.\d+\.\d+)?)(?:{DATE}(\.log)?|\.\d{{1,3}})?(?:\.gz|\.zst)?$");
        Regex::new(&pattern).expect("the pattern is valid")
    });
    ROTATED.replace(name, "$1$2").into_owned()
}
