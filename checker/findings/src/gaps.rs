//! Lists what a result has left untested, grouped by the reason.

use crate::results::Results;

/// The number of case names that are listed. The rest are only counted.
const NAMED: usize = 3;

impl Results {
    /// One line for each reason why cases left something untested, with those cases.
    pub fn describe_gaps(&self) -> Vec<String> {
        let groups = group(self.gaps().map(|case| (&*case.reason, &*case.id)));
        let line = |(reason, ids): (&str, Vec<&str>)| format!("{} ({reason})", some_of(&ids));
        groups.into_iter().map(line).collect()
    }
}

/// Abbreviates a list of case names, as in `a, b, c and 5 more`.
pub fn some_of(ids: &[&str]) -> String {
    match ids.split_at_checked(NAMED) {
        Some((named, rest @ [_, _, ..])) => format!("{} and {} more", named.join(", "), rest.len()),
        _ => ids.join(", "),
    }
}

/// Groups the second items of the pairs by the first, in order of appearance.
pub fn group<'a>(pairs: impl Iterator<Item = (&'a str, &'a str)>) -> Vec<(&'a str, Vec<&'a str>)> {
    let mut groups: Vec<(&str, Vec<&str>)> = Vec::new();
    for (key, id) in pairs {
        match groups.iter_mut().find(|(known, _)| *known == key) {
            Some((_, ids)) => ids.push(id),
            None => groups.push((key, vec![id])),
        }
    }
    groups
}
