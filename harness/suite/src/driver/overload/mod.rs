//! Measures how the machine disturbs a case. Only such a measurement can excuse a failure.

mod meter;
mod server_meter;

pub(crate) use self::meter::cores;
pub use self::meter::probe_overload;
pub(super) use self::meter::{Meter, Waits};
pub(super) use self::server_meter::ServerMeter;
