//! Compares versions of a lock service, for the upgrade and downgrade faults. For example, a server
//! that reports version `3.4.23` matches the requested release `3.4`, but `3.40.1` does not.

use std::cmp::Ordering;

/// What a node is to come back as.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Release {
    /// Such as `3.5`: what its version must begin with.
    pub number: String,
    /// Somebody else's image that has it, by name and tag.
    pub image: Option<String>,
}

/// `3.4.23` is a `3.4`; `3.40.1` is not.
pub fn is_release(version: &str, wanted: &str) -> bool {
    version
        .strip_prefix(wanted)
        .is_some_and(|rest| !rest.starts_with(|c: char| c.is_ascii_digit()))
}

/// Whether `release` is older than `version`, newer, or the one that it is of.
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
