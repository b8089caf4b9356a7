//! Says whose store a result is about, because a pass on Fencepost's says nothing about the user's.

use std::collections::BTreeMap;

use fencepost_history::run::{OwnStore, StoreFacts};

use crate::read::batch::row::Row;
use crate::words::{clip, of};

const HOW_TO_TEST_YOURS: &str =
    "To test your own fenced write, see `fencepost explain testing-a-store`.";

/// One or two sentences about the store of a test.
pub(crate) fn of_test(own: Option<&OwnStore>) -> String {
    match own {
        Some(own) => format!("The store was {}.", name(own)),
        None => format!("The store was Fencepost's own. {HOW_TO_TEST_YOURS}"),
    }
}

/// The same for a run, unless it had no store.
pub(crate) fn of_run(store: &StoreFacts) -> Option<String> {
    (store.kind != StoreFacts::NONE).then(|| of_test(store.own.as_ref()))
}

/// The same for the runs of a gate or a matrix, unless none of them has a result and a store.
pub fn of_batch(rows: &[Row]) -> Option<String> {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for row in rows.iter().filter(|row| row.is_measured() && !row.is_app) {
        *counts.entry(or_ours(row.own_store.as_ref())).or_default() += 1;
    }
    if rows.iter().all(|row| row.own_store.is_none()) {
        return (!counts.is_empty()).then(|| of_test(None));
    }

    let stores = (counts.iter()).map(|(store, runs)| format!("{store} in {}", of(*runs, "run")));
    Some(format!(
        "The store was {}.",
        Vec::from_iter(stores).join(", and ")
    ))
}

/// The name of the user's store if there is one, and otherwise that of the reference store.
pub(crate) fn or_ours(own: Option<&OwnStore>) -> String {
    own.map_or("Fencepost's own".into(), name)
}

/// A phrase such as `your Ledger on postgres`.
pub(crate) fn name(own: &OwnStore) -> String {
    let service = own.service.as_ref();
    let place = service.map(|service| format!(" on {}", clip(service, 60)));
    format!("your {}{}", clip(&own.name, 60), place.unwrap_or_default())
}
