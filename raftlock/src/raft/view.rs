//! Chooses a Raft leader's next step in a membership change, such as sending the log to a new
//! replica, waiting for it to catch up, or making it a voter. The choice depends on how much of the
//! log each replica has. This module does no I/O, and `tend.rs` carries out the step.

use std::collections::{BTreeMap, BTreeSet};

/// How many entries a replica may lag and still become a voter. A group always has a few entries in
/// flight.
const NEARLY: u64 = 64;

/// The leader's view of a group's membership and replication progress.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct View {
    /// The leader.
    pub id: u64,
    /// The voters. During a joint configuration there are two sets, and the new one is last.
    pub configs: Vec<BTreeSet<u64>>,
    /// Voters and learners.
    pub nodes: BTreeSet<u64>,
    /// How many entries each replica lags. Only replicas that responded recently are included.
    pub behind: BTreeMap<u64, u64>,
}

/// The leader's next step in a membership change.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// The membership is already correct.
    Done,
    /// A required replica lags too far or is not responding.
    Wait,
    /// Start sending the log to these replicas.
    Learn(BTreeSet<u64>),
    /// Stop sending the log to these replicas.
    Forget(BTreeSet<u64>),
    /// The leader is being removed, so transfer leadership to this replica.
    HandOver(u64),
    /// Make these replicas the voters.
    Vote(BTreeSet<u64>),
}

impl View {
    fn has_log(&self, id: &u64) -> bool {
        self.behind.get(id).is_some_and(|behind| *behind <= NEARLY)
    }

    /// Chooses a successor, if the leader is being removed and another voter can take over.
    fn heir(&self, voters: &BTreeSet<u64>) -> Option<u64> {
        let votes = |id: &&u64| self.configs.iter().any(|config| config.contains(id));
        let heirs = voters.iter().filter(votes).filter(|id| self.has_log(id));
        // Prefer the one that lags least. A replica with a stalled disk still responds, and
        // proposals are blocked while the transfer waits for it.
        let heir = heirs.min_by_key(|id| self.behind.get(id)).copied();
        heir.filter(|_| !voters.contains(&self.id))
    }

    /// Returns the next step towards this set of voters. The voters only change if a majority of
    /// the new set can commit.
    pub(crate) fn step(&self, voters: &BTreeSet<u64>) -> Step {
        let changed = self.configs[..] == [voters.clone()];
        let over: BTreeSet<u64> = self.nodes.difference(voters).copied().collect();
        if changed && over.is_empty() {
            return Step::Done;
        }
        let missing: BTreeSet<u64> = voters.difference(&self.nodes).copied().collect();
        if !missing.is_empty() {
            return Step::Learn(missing);
        }
        let is_new = |id: &&u64| !self.configs.iter().any(|config| config.contains(id));
        let ready = voters.iter().filter(|id| self.has_log(id)).count();
        let mut new = voters.iter().filter(is_new);
        if !new.all(|id| self.has_log(id)) || ready <= voters.len() / 2 {
            return Step::Wait;
        }
        match self.heir(voters) {
            Some(heir) => Step::HandOver(heir),
            None if changed => Step::Forget(over),
            None => Step::Vote(voters.clone()),
        }
    }

    /// Checks that these voters would have a quorum, assuming that the `new` ones are up.
    ///
    /// # Errors
    /// Returns a message if no majority of them is responding.
    pub(crate) fn bears(&self, voters: &BTreeSet<u64>, new: &BTreeSet<u64>) -> Result<(), String> {
        let up = |id: &&u64| self.behind.contains_key(id) || new.contains(id);
        let (up, all) = (voters.iter().filter(up).count(), voters.len());
        match up > all / 2 {
            true => Ok(()),
            false => Err(format!(
                "the cluster would have {all} replicas with only {up} responding, which is not a \
                 majority; replace the unreachable replicas instead"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(configs: &[&[u64]], learners: &[u64], behind: &[(u64, u64)]) -> View {
        let configs: Vec<BTreeSet<u64>> = configs
            .iter()
            .map(|voters| voters.iter().copied().collect())
            .collect();
        let nodes = configs.iter().flatten().chain(learners).copied().collect();
        View {
            id: 1,
            configs,
            nodes,
            behind: behind.iter().copied().chain([(1, 0)]).collect(),
        }
    }

    #[test]
    fn a_replica_learns_before_it_votes() {
        let wanted = [1, 3, 4].into();
        let of_three: &[&[u64]] = &[&[1, 2, 3]];
        let step = |learners: &[u64], behind: &[(u64, u64)]| {
            view(of_three, learners, behind).step(&wanted)
        };
        assert_eq!(step(&[], &[(3, 0)]), Step::Learn([4].into()));
        assert_eq!(step(&[4], &[(3, 0)]), Step::Wait, "it does not answer");
        assert_eq!(
            step(&[4], &[(3, 0), (4, 900)]),
            Step::Wait,
            "it lacks too much"
        );
        assert_eq!(step(&[4], &[(3, 0), (4, 3)]), Step::Vote(wanted.clone()));
        assert_eq!(
            step(&[4], &[(4, 3)]),
            Step::Vote(wanted.clone()),
            "two of three"
        );
        let joint = view(&[&[1, 2, 3], &[1, 3, 4]], &[], &[(3, 0), (4, 0)]);
        assert_eq!(
            joint.step(&wanted),
            Step::Vote(wanted.clone()),
            "left half done"
        );
        let late = view(&[&[1, 3, 4]], &[2], &[(4, 0)]);
        assert_eq!(late.step(&wanted), Step::Forget([2].into()));
        assert_eq!(view(&[&[1, 3, 4]], &[], &[]).step(&wanted), Step::Done);
    }

    #[test]
    fn voters_do_not_change_to_those_who_could_not_go_on() {
        let one_left = [1].into();
        let three = view(&[&[1, 2, 3]], &[], &[(2, 0)]);
        assert_eq!(three.step(&one_left), Step::Vote(one_left.clone()));
        let five = view(&[&[1, 2, 3, 4, 5]], &[], &[(2, 0), (3, 0)]);
        assert_eq!(five.step(&[1, 4, 5].into()), Step::Wait);
        assert!(five.bears(&[1, 4, 5].into(), &[].into()).is_err());
        assert!(five.bears(&[1, 4, 6].into(), &[6].into()).is_ok());
    }

    #[test]
    fn a_leader_that_goes_hands_over_first() {
        let three = view(&[&[1, 2, 3]], &[4], &[(3, 0), (4, 0)]);
        assert_eq!(three.step(&[2, 3, 4].into()), Step::HandOver(3));
        let learner = view(&[&[2, 3, 4]], &[1], &[(2, 0), (3, 0)]);
        assert_eq!(learner.step(&[2, 3, 4].into()), Step::HandOver(2));
        let hangs = view(&[&[1, 2, 3]], &[4], &[(2, 5), (3, 0), (4, 0)]);
        assert_eq!(hangs.step(&[2, 3, 4].into()), Step::HandOver(3));
        let lone = view(&[&[1]], &[2], &[(2, 0)]);
        let other: BTreeSet<u64> = [2].into();
        assert_eq!(lone.step(&other), Step::Vote(other.clone()), "to nobody");
    }
}
