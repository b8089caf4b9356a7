//! Builds the results with which every test begins, whatever its subject.

use fencepost_reports::suite::Results;
use fencepost_systems::system::{Facts, Which, provenance};
use indicatif::ProgressBar;

use crate::lock::Lock;
use crate::options::Options;

/// The advice for a worker that needs a lease on a service that has none.
pub(crate) const NO_LEASE: &str =
    "A worker that implements its own lease must promise `lease`, or it is given no TTL";

/// The results before any case has run, which describe the command and the lock. This also warns if
/// `--ttl` has no effect.
pub(crate) fn empty_results(options: &Options, lock: &Lock, bar: &ProgressBar) -> Results {
    if options.ttl.is_some() && lock.ttl.is_none() {
        bar.suspend(|| {
            eprintln!("warning: --ttl has no effect, because the lock has no lease. {NO_LEASE}.")
        });
    }
    let mut results = of_command(options, lock.facts.clone());
    results.renews = lock.renews;
    results.lease_ms = lock.facts.lease.then_some(lock.lease.as_millis() as u64);
    results
}

/// The results of a test on the service `facts`, which describe only the command.
pub(crate) fn of_command(options: &Options, facts: Facts) -> Results {
    let mut results = Results::new(options.command(&options.cases.0), facts);
    if let Some(file) = &options.known.file {
        // The option goes after the first two words, which are `fencepost test`.
        results
            .command
            .splice(2..2, ["--known".into(), file.clone()]);
    }
    results.selection.clone_from(&options.cases.0);
    if let Some(file @ Which::Described(_)) = &options.system
        && let Ok(system) = file.open(options.params.clone())
    {
        results.provenance = provenance(&*system, options.host, options.image.as_deref());
    }
    results
}
