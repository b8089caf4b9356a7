//! Lays out what the user sees: the HTML, Markdown and JUnit files, and the text for a terminal.
//! This is the last of the crate's four stages: `read`, `explain`, `draw` and `pages`.

mod code;
mod comparison;
pub(crate) mod files;
mod finding_text;
pub mod junit;
mod link;
pub mod markdown;
pub(crate) mod matrix;
mod panels;
pub mod picture;
pub(crate) mod report;
pub mod review;
pub mod riskmap;
pub mod shelf;
pub mod suite;
mod summary;
pub mod terminal;
pub mod track_record;
mod wrap;
