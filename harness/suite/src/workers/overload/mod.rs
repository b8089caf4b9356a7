//! Measures how the machine disturbs a case. Only such a measurement can excuse a failure.

mod meter;
mod server_meter;

pub use self::meter::probe_overload;
pub(crate) use self::meter::{Meter, Waits, cores};
pub(crate) use self::server_meter::ServerMeter;
