//! Says whose store a result is about, because a pass on Fencepost's says nothing about the user's.

use fencepost_history::run::{OwnStore, StoreFacts};

use crate::words::clip;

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

/// A phrase such as `your Ledger on postgres`.
pub(crate) fn name(own: &OwnStore) -> String {
    let service = own.service.as_ref();
    let place = service.map(|service| format!(" on {}", clip(service, 60)));
    format!("your {}{}", clip(&own.name, 60), place.unwrap_or_default())
}
