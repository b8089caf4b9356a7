//! Histories of concurrent operations on locks and registers: the event type,
//! and readers and writers of the formats in which they are kept.

#![warn(unreachable_pub)]

mod baseline;
pub mod body;
mod edn;
pub mod error;
pub mod event;
mod fault;
mod fressian;
mod intern;
pub mod json;
pub mod names;
pub mod pairs;
mod printable;
mod raw;
pub mod read;
pub mod run;
pub mod stamp;
mod strange;
#[doc(hidden)]
pub mod units;
pub mod value;
mod words;
pub mod write;

pub use self::baseline::Baseline;
pub use self::body::{Body, F};
pub use self::error::{ReadError, Warning};
pub use self::event::{Event, EventType, Process, Refusal};
pub use self::fault::{FaultKind, Serves, UnknownKind};
pub use self::printable::{hostile, printable, without_colours};
pub use self::read::{
    History, Reader, Reading, Record, Shape, import, read_bytes, read_file, read_path,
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
