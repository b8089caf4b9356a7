//! Defines `Stamp`, the index and time of an event in a history. It also converts milliseconds to
//! nanoseconds, clamped so that adding a few times cannot overflow.

/// The position of an event in a history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Stamp {
    pub index: u64,
    /// Nanoseconds since the run began.
    pub time: i64,
}

/// About 36 years. Times and leases are clamped to this, so that a few can be added without
/// overflow.
const FAR: i64 = 1 << 60;

/// Converts milliseconds to nanoseconds, clamped by [`within`].
pub fn nanos(ms: f64) -> i64 {
    within((ms * 1e6) as i64)
}

/// Converts whole milliseconds to nanoseconds, clamped by [`within`].
pub fn millis(ms: u64) -> i64 {
    within(i64::try_from(ms).unwrap_or(FAR).saturating_mul(1_000_000))
}

/// Clamps nanoseconds to about ±36 years, so that adding a few times cannot overflow.
pub fn within(ns: i64) -> i64 {
    ns.clamp(-FAR, FAR)
}
