//! Compares versions of a lock service, for the upgrade and downgrade faults. For example, a server
//! that reports version `3.4.23` matches the requested release `3.4`, but `3.40.1` does not.

use std::cmp::Ordering;

/// The release that a node is restarted with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Release {
    /// A prefix of the version, such as `3.5`.
    pub number: String,
    /// The name and tag of a third-party image that contains the release.
    pub image: Option<String>,
}

/// Whether `version` belongs to the release `wanted`. `3.4.23` belongs to `3.4`, but `3.40.1` does
/// not.
pub fn is_release(version: &str, wanted: &str) -> bool {
    version
        .strip_prefix(wanted)
        .is_some_and(|rest| !rest.starts_with(|c: char| c.is_ascii_digit()))
}

/// Compares `release` with `version`. They are equal if the version belongs to the release.
pub fn compare(release: &str, version: &str) -> Ordering {
    let numbers = |text: &str| -> Vec<u64> {
        let parts = text.split(|c: char| !c.is_ascii_digit());
        parts.map_while(|n| n.parse().ok()).collect()
    };
    match is_release(version, release) {
        true => Ordering::Equal,
        false => numbers(release).cmp(&numbers(version)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_prefixes_at_a_dot() {
        assert!(is_release("3.4.23", "3.4"));
        assert!(is_release("3.4.23", "3.4.23"));
        assert!(!is_release("3.40.1", "3.4"));
        assert!(!is_release("8.0.2", "7.0"));
    }

    #[test]
    fn they_are_ordered_by_their_numbers() {
        assert_eq!(compare("3.10", "3.9.3"), Ordering::Greater);
        assert_eq!(compare("3.4", "3.5.0-rc.1"), Ordering::Less);
        assert_eq!(compare("3.4", "3.4.23"), Ordering::Equal);
    }
}
