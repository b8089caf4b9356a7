//! Builds the links from an overview page, such as `matrix.html`, to the reports of its runs. Paths
//! are percent-encoded, and a path that leads out of the page's folder, such as `../x`, gets no
//! link.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// Everything but `/` and the unreserved characters of RFC 3986.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~')
    .remove(b'/');

/// Percent-encodes a path for use in a URL, keeping its slashes.
pub(crate) fn escaped(path: &str) -> String {
    utf8_percent_encode(path, ESCAPED).to_string()
}

/// The relative link to a run's report, or nothing if the path leaves this folder. The link starts
/// with `./`, so that it cannot be read as an absolute URL.
pub(crate) fn report(run: &str) -> String {
    let inside = run.split('/').all(|part| !part.is_empty() && part != "..");
    match run.is_empty() || !inside {
        true => String::new(),
        false => format!("./{}/report.html", escaped(run)),
    }
}

#[cfg(test)]
mod tests {
    use super::report;

    #[test]
    fn links_stay_within_the_folder() {
        assert_eq!(report("runs/a b"), "./runs/a%20b/report.html");
        assert_eq!(
            report("javascript:alert(1)"),
            "./javascript%3Aalert%281%29/report.html"
        );
        for bad in ["", "../x", "/etc", "a//b"] {
            assert_eq!(report(bad), "");
        }
    }
}
