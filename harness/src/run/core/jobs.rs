//! Chooses the lock that a client requests next in the `jobs` workload. Each lock there stands for
//! a job, which is offered to clients repeatedly until it is known to be done: the store has
//! acknowledged its result, or a client has read it.

use std::sync::Arc;

pub(crate) struct Jobs {
    /// Number and name of those that are on offer.
    open: Vec<(usize, Arc<str>)>,
    /// The first that was never on offer.
    next: usize,
    at_once: usize,
}

impl Jobs {
    /// Half as many are on offer as there are clients: so there is somebody to ask for a job that
    /// another works on.
    pub(crate) fn new(clients: usize) -> Jobs {
        Jobs {
            open: Vec::new(),
            next: 0,
            at_once: clients.div_ceil(2),
        }
    }

    /// The number among `all` of the job whose turn it is; `None` when all are done.
    pub(crate) fn offer(&mut self, all: &[Arc<str>]) -> Option<usize> {
        while self.open.len() < self.at_once && self.next < all.len() {
            self.open.push((self.next, all[self.next].clone()));
            self.next += 1;
        }
        let number = self.open.first()?.0;
        self.open.rotate_left(1);
        Some(number)
    }

    /// Its result was acknowledged, or read.
    pub(crate) fn done(&mut self, job: &str) {
        self.open.retain(|(_, name)| &**name != job);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_is_offered_until_it_is_done() {
        let all = ["a", "b", "c"].map(Arc::from);
        let offers = |jobs: &mut Jobs| [(); 3].map(|()| jobs.offer(&all));
        let mut jobs = Jobs::new(4);
        assert_eq!(offers(&mut jobs), [0, 1, 0].map(Some));
        jobs.done("b");
        assert_eq!(offers(&mut jobs), [0, 2, 0].map(Some));
        jobs.done("a");
        jobs.done("c");
        assert_eq!(jobs.offer(&all), None);
    }
}
