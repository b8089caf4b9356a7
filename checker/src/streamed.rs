//! Checks the records of a reader in one pass, and notes whether they have leases.

use fencepost_history::{ReadError, Reader, Value};

use crate::engine::check_records;
use crate::error::CheckError;
use crate::kind::ModelKind;
use crate::leases::Leases;
use crate::options::Options;
use crate::report::Report;

/// The result of [`check_stream`].
#[non_exhaustive]
pub struct Streamed {
    /// The verdict on the records before `read_error`.
    pub report: Result<Report, CheckError>,
    /// The error that ended the reading early.
    pub read_error: Option<ReadError>,
    /// Whether [`Leases::are_in`] held for any event. Only `fenced-mutex-leased` looks for them.
    pub has_leases: bool,
}

/// Applies [`check_records`] to everything that `reader` yields.
///
/// This function is not generic, so that its per-event loop is compiled in this crate. The release
/// profile optimises this crate, but not the harness that calls it.
#[inline(never)]
pub fn check_stream(
    reader: &mut Reader,
    model: &str,
    initial: Option<&Value>,
    options: &Options,
) -> Streamed {
    let leased = matches!(model.parse(), Ok(ModelKind::FencedMutexLeased));
    let (mut read_error, mut has_leases) = (None, false);
    let records = std::iter::from_fn(|| match reader.next()? {
        Ok(record) => {
            has_leases = has_leases || leased && Leases::are_in(&record.event);
            Some(record)
        }
        Err(error) => {
            read_error = Some(error);
            None
        }
    });
    let report = check_records(records, model, initial, options);
    Streamed {
        report,
        read_error,
        has_leases,
    }
}
