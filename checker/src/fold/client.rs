//! Identifies the worker and client behind an operation, and names them in messages.

use std::fmt;

use fencepost_history::RunFile;

/// The caller of an operation: its process, its worker, and its client number if that worker has
/// several clients.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize,
)]
pub struct Who {
    pub process: u64,
    pub worker: Option<u32>,
    pub client: Option<u32>,
}

impl Who {
    /// The whole worker, without a client. Faults affect whole workers.
    pub fn whole(self) -> Who {
        Who {
            client: None,
            ..self
        }
    }

    /// Its name in a case of `fencepost test`: `A` for worker 0, and `B2` for the second client of
    /// worker 1.
    pub fn actor(self) -> Option<String> {
        let letter = ('A'..='Z').nth(self.worker? as usize)?;
        Some(match self.client {
            None | Some(0) => letter.to_string(),
            Some(n) => format!("{letter}{}", u64::from(n) + 1),
        })
    }
}

/// How a sentence refers to a client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Naming {
    /// `worker 1, client 0`.
    #[default]
    Numbers,
    /// `client B`, as in the trace of a test case.
    Actors,
}

impl Naming {
    pub fn of(run: &RunFile) -> Naming {
        if run.rules.names_clients_by_letter {
            Naming::Actors
        } else {
            Naming::Numbers
        }
    }

    pub fn name(self, who: Who) -> String {
        let actor = who.actor().filter(|_| self == Naming::Actors);
        actor.map_or_else(|| who.to_string(), |actor| format!("client {actor}"))
    }
}

impl fmt::Display for Who {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.worker, self.client) {
            (Some(w), Some(c)) => write!(f, "worker {w}, client {c}"),
            (Some(w), None) => write!(f, "worker {w}"),
            (None, _) => write!(f, "process {}", self.process),
        }
    }
}

/// The number of clients in each worker. Process `p` belongs to client `p` modulo their sum,
/// counted across all workers.
#[derive(Clone, Debug, Default)]
pub struct Clients(Vec<u32>);

impl Clients {
    pub fn new(of_each: &[u32]) -> Clients {
        Clients(of_each.to_vec())
    }

    /// Identifies a caller. The client number is set only if its worker has several clients.
    pub fn who(&self, process: u64, worker: Option<u32>) -> Who {
        Who {
            process,
            worker,
            client: worker.and_then(|w| self.client(process, w)),
        }
    }

    /// A number that is the same for all processes of one client. A client gets a new process after
    /// an unknown outcome.
    pub fn caller(&self, process: u64) -> u64 {
        match self.0.iter().map(|n| u64::from(*n)).sum() {
            0 => process,
            all => process % all,
        }
    }

    fn client(&self, process: u64, worker: u32) -> Option<u32> {
        let all: u64 = self.0.iter().map(|n| u64::from(*n)).sum();
        let its = u64::from(*self.0.get(worker as usize)?);
        let first: u64 = self
            .0
            .iter()
            .take(worker as usize)
            .map(|n| u64::from(*n))
            .sum();
        let nth = (process % all.max(1)).checked_sub(first)?;
        (its > 1 && nth < its).then_some(nth as u32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clients_of_a_test_case_have_the_names_of_its_trace() {
        let mut run = RunFile::default();
        run.rules.names_clients_by_letter = true;
        let who = Clients::new(&[2, 2]).who(3, Some(1));
        assert_eq!(Naming::of(&run).name(who), "client B2");
        assert_eq!(Naming::of(&run).name(who.whole()), "client B");
        let numbered = Naming::of(&RunFile::default()).name(who);
        assert_eq!(numbered, "worker 1, client 1");
    }

    #[test]
    fn clients_of_one_worker_are_told_apart() {
        let clients = Clients::new(&[3, 1, 2]);
        let who = |p, w| clients.who(p, w).to_string();
        assert_eq!(who(0, Some(0)), "worker 0, client 0");
        assert_eq!(who(2, Some(0)), "worker 0, client 2");
        assert_eq!(who(3, Some(1)), "worker 1");
        assert_eq!(who(5, Some(2)), "worker 2, client 1");
        // The same client under a new process.
        assert_eq!(who(5 + 6, Some(2)), "worker 2, client 1");
        // If the process does not belong to that worker, no client is named.
        assert_eq!(who(0, Some(2)), "worker 2");
        assert_eq!(who(0, Some(9)), "worker 9");
        assert_eq!(who(7, None), "process 7");
        assert_eq!(Clients::default().who(4, Some(1)).to_string(), "worker 1");
        assert_eq!((clients.caller(5), clients.caller(5 + 6)), (5, 5));
        assert_eq!(Clients::default().caller(11), 11);
    }
}
