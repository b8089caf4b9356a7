//! Reads a history file of any supported format, as a stream or as a whole.

mod edn;
mod format;
mod history;
pub mod import;
mod jsonl;
mod lines;
mod operations;
mod order;
mod select;
mod shape;
mod source;
mod store;
mod stream;
mod text;
mod utf16;

pub use self::format::Reading;
pub use self::history::{History, read_bytes, read_file, read_path};
pub use self::order::Record;
pub use self::select::{events_from, select};
pub use self::shape::Shape;
pub use self::stream::Reader;
pub use self::utf16::from_utf16;
