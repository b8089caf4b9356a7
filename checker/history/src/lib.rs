//! Reads and writes histories of concurrent operations on locks and registers.
//!
//! A history is a list of [`Event`]s. Each operation has an invocation and, if it returned, a
//! completion. This example converts one operation from Jepsen's EDN to JSON lines:
//!
//! ```
//! use fencepost_history::{EventType, Writer, read_bytes};
//!
//! let edn = "{:index 0, :time 5, :process 0, :type :invoke, :f :write, :value 3}
//!            {:index 1, :time 9, :process 0, :type :ok, :f :write, :value 3}";
//! let history = read_bytes(edn)?;
//! assert_eq!(history.events[1].kind, EventType::Ok);
//!
//! let mut writer = Writer::new(Vec::new());
//! writer.write_all(&history.events)?;
//! let json_lines = writer.into_inner();
//! assert_eq!(read_bytes(json_lines)?.events, history.events);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! [`read_path`] reads a whole file, [`Reader`] streams one, and [`mod@import`] reads application
//! logs. [`Body`] decodes the events of a lock history, and [`RunFile`] is the `run.json` of a run.

#![warn(unreachable_pub)]

mod baseline;
pub mod body;
mod edn;
pub mod error;
pub mod event;
mod fault;
mod fault_name;
mod fressian;
mod intern;
pub mod json;
mod milestone;
pub mod names;
pub mod pairs;
mod printable;
mod raw;
pub mod read;
pub mod run;
pub mod saved;
pub mod stamp;
mod strange;
pub mod units;
pub mod value;
mod words;
pub mod write;

// `words!` needs it in crates that do not depend on it.
#[doc(hidden)]
pub use schemars;

pub use self::baseline::Baseline;
pub use self::body::{Body, F};
pub use self::error::{ReadError, Unread, Warning};
pub use self::event::{Event, EventType, Process, Refusal};
pub use self::fault::{FaultKind, Serves, UnknownKind};
pub use self::fault_name::FaultName;
pub use self::milestone::{Milestone, SituationEnd};
pub use self::printable::{hostile, printable, without_colours};
pub use self::read::{
    History, Reader, Reading, Record, Shape, events_from, import, read_bytes, read_file, read_path,
    select,
};
pub use self::run::{Expected, HostKind, Mode, RunFile, Status, Workload, salvage};
pub use self::stamp::Stamp;
pub use self::strange::Strange;
pub use self::value::Value;
pub use self::write::Writer;

/// The README's example, run as a test.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
