//! The sequence diagram of a violation, with lanes for the clients, the lock service and the store.
//! Each event has one row. Rows are not spaced by time, so the decisive milliseconds get as much
//! room as the seconds before them.

mod app;
mod evidence;
mod finding;
mod marks;
mod model;
mod render;
mod requests;
mod rows;
mod servers;

pub(crate) use self::finding::{finding, of_app};
pub(crate) use self::model::Row;
pub(crate) use self::render::draw;
pub(crate) use self::rows::rows;
