//! Checks a history file for linearizability against a built-in model while the file is read, so
//! that `fencepost check` need not hold all its events in memory. For the model
//! `fenced-mutex-leased`, it also reports whether the events mention leases, which need a second
//! pass (`leases/`).

use std::cell::Cell;

use fencepost_history::{ReadError, Reader, Value};

use crate::engine::ranked;
use crate::error::CheckError;
use crate::intake::Unread;
use crate::kind::ModelKind;
use crate::leases::Leases;
use crate::options::Options;
use crate::read_ahead::read_ahead;
use crate::report::Report;

/// The result of [`check_stream`].
pub struct Streamed {
    /// The verdict on the records before `read_error`.
    pub report: Result<Report, CheckError>,
    /// The error that ended the reading early.
    pub read_error: Option<ReadError>,
    /// Whether [`Leases::are_in`] held for any event. Only `fenced-mutex-leased` looks for them.
    pub has_leases: bool,
    pub unread: Unread,
}

/// Applies [`check_records`](crate::check_records) to everything that `reader` yields.
pub fn check_stream(
    reader: &mut Reader,
    model: &str,
    initial: Option<&Value>,
    options: &Options,
) -> Streamed {
    let leased = matches!(model.parse(), Ok(ModelKind::FencedMutexLeased));
    let (mut read_error, mut has_leases) = (None, false);
    let unread = Cell::default();

    let report = read_ahead(reader, |records| {
        let records = records.map_while(|record| {
            let record = record.map_err(|error| read_error = Some(error)).ok()?;
            has_leases = has_leases || leased && Leases::are_in(&record.event);
            Some((record.event, record.rank, record.line))
        });
        ranked(records, model, initial, options, &unread)
    });
    Streamed {
        report,
        read_error,
        has_leases,
        unread: unread.take(),
    }
}
