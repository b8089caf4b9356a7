//! The cases of an application, what each of them records, and what the survey learns from that.
//! Nothing here does any I/O, except that a record can be saved and read.

pub(crate) mod generate;
pub(crate) mod outcome;
pub(crate) mod plan;
pub(crate) mod recording;
pub(crate) mod reference;
pub(crate) mod request;
#[cfg(test)]
pub(crate) mod testing;
