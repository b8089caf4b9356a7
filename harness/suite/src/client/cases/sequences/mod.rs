//! Collects the hand-written cases of `fencepost test`, which are called sequences. To add one, see
//! EXTENDING.md.

mod api;
mod environment;
mod expiry;
mod operator;
mod ordinary;
mod races;
mod renewal;

pub(super) use self::api::Sequence;
pub(crate) use self::api::{Lease, Waiver};
pub(super) use self::operator::waiver as waiver_of_operator;

/// Every sequence, ordered from the easiest to understand to the hardest.
pub(super) fn all() -> impl Iterator<Item = &'static Sequence> + Clone {
    let groups = [
        ordinary::ALL,
        expiry::ALL,
        renewal::ALL,
        races::ALL,
        environment::ALL,
        operator::ALL,
    ];
    groups.into_iter().flatten()
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_alias_is_a_valid_list() {
        for sequence in super::all() {
            let checked = sequence.list().map(|list| list.validate(None));
            assert_eq!(checked, sequence.list.map(|_| Ok(())), "{}", sequence.name);
        }
    }
}
