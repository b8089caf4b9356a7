//! The sequence of a story between its clients, the lock service and the store: one row an event,
//! spaced by events and not by time, so that the decisive milliseconds have as much room as the
//! seconds before them.

mod model;
mod render;
mod requests;
mod rows;

pub(crate) use self::model::Row;
pub(crate) use self::render::draw;
pub(crate) use self::requests::requests;
pub(crate) use self::rows::rows;
