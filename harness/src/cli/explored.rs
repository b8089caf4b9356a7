//! Implements `--explore` of `fencepost hunt` and `fencepost matrix`, which aims faults at the lock
//! states that earlier runs hit least often, such as a holder late in its lease. This module writes
//! the varied scenario file for each run, and prints how often each fault hit each state.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use comfy_table::Table;
use fencepost_checker::tried::{Hit, Lease};
use fencepost_systems::scenario::{self, Scenario};

use crate::batch::{self, Planned, Row, table};
use crate::hunt::{Explorer, to_toml};

/// Tracks which lock states the faults have hit so far, for each combination of scenario, service
/// and settings.
#[derive(Default)]
pub(crate) struct Explored {
    of: BTreeMap<[String; 3], Explorer>,
    /// How many of the batch's results [`learn`](Self::learn) has already processed.
    known: usize,
}

impl Explored {
    /// Records the lock states that faults hit, from the results that are new since the last call.
    pub(crate) fn learn(&mut self, rows: &[Row]) {
        for row in &rows[self.known..] {
            if let Some(explorer) = self.of.get_mut(&row.planned.kind()) {
                explorer.learn(&row.tried);
            }
        }
        self.known = rows.len();
    }

    /// Returns the explorer for this run's scenario, service and settings, creating it if needed.
    ///
    /// # Errors
    /// If the scenario does not exist.
    pub(crate) fn of(&mut self, planned: &Planned) -> Result<&mut Explorer, String> {
        match self.of.entry(planned.kind()) {
            Entry::Occupied(known) => Ok(known.into_mut()),
            Entry::Vacant(new) => {
                let s = scenario::find(&planned.found_by).map_err(|e| e.to_string())?;
                Ok(new.insert(Explorer::new(&s)))
            }
        }
    }

    /// Prints the coverage table of each explorer.
    pub(crate) fn tell(&self) {
        for ([scenario, system, settings], explorer) in &self.of {
            let settings = if settings.is_empty() {
                ""
            } else {
                &format!(", {settings}")
            };
            println!("{scenario} on {system}{settings}:");
            println!("how often each fault was injected, by its target and the age of the lease");
            println!("{}", table(explorer));
        }
    }
}

/// Writes the varied scenario into `dir`, and returns the planned run changed to use it.
///
/// # Errors
/// If the file cannot be written.
pub(crate) fn instead(planned: &Planned, varied: Scenario, dir: &Path) -> Result<Planned, String> {
    let path = dir.join(format!("{}.toml", planned.run));
    fencepost_systems::outputs::write_new(&path, &to_toml(&varied)?).map_err(|e| e.to_string())?;
    let found_by = path.display().to_string();
    let Planned {
        lasts, fingerprint, ..
    } = batch::planned(&varied, &found_by, planned.seed);
    Ok(Planned {
        found_by,
        lasts: lasts.max(planned.lasts),
        fingerprint,
        ..planned.clone()
    })
}

/// Tabulates how often each fault hit each state of a lock, with `never` for the states not yet
/// hit.
fn table(explorer: &Explorer) -> Table {
    let all = explorer.met();
    let mut leases: BTreeSet<Lease> = all
        .values()
        .flat_map(|m| m.leases.keys().copied())
        .collect();
    // For locks without leases, drop the unused columns for the quarters of a lease.
    if leases.contains(&Lease::None) {
        leases.retain(|lease| {
            all.values()
                .any(|m| m.leases.get(lease).is_some_and(|n| *n > 0))
        });
    }
    let header = ["fault", "target"].into_iter();
    let header = header.chain(leases.iter().map(|l| when(*l)));
    let header = header.chain(["waiters", "with"]);
    let lines = all.into_iter().map(|((fault, hit), met)| {
        let times = |lease| match met.leases.get(lease) {
            Some(0) => "never".to_owned(),
            Some(n) => n.to_string(),
            None => String::new(),
        };
        let beside = met.beside.iter().map(|(fault, n)| format!("{fault} {n}"));
        let beside = beside.collect::<Vec<_>>().join(", ");
        let cells = [fault, whom(hit).to_owned()].into_iter();
        let cells = cells.chain(leases.iter().map(times));
        cells.chain([met.waited.to_string(), beside]).collect()
    });
    table::plain(header, lines)
}

fn whom(hit: Hit) -> &'static str {
    match hit {
        Hit::Server => "a server",
        Hit::Other => "another client",
        Hit::Asking => "an acquiring client",
        Hit::Releasing => "a releasing client",
        Hit::Holder => "the holder",
    }
}

fn when(lease: Lease) -> &'static str {
    match lease {
        Lease::Free => "lock free",
        Lease::None => "held",
        Lease::First => "1st quarter",
        Lease::Second => "2nd",
        Lease::Third => "3rd",
        Lease::Fourth => "4th",
        Lease::Past => "expired",
    }
}
