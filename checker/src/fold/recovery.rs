//! Measures a service's recovery time: from the healing of a fault to the first grant after it. The
//! `available` check and the reports share this definition.

/// The recovery time: from the healing to the first grant after it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Recovery {
    healed: Option<i64>,
    time: Option<i64>,
}

impl Recovery {
    /// Measures from a healing at this time, in nanoseconds since the run began.
    pub fn after(healed: i64) -> Recovery {
        Recovery {
            healed: Some(healed),
            time: None,
        }
    }

    /// The faults were healed at this time. An earlier measurement is discarded.
    pub fn healed(&mut self, time: i64) {
        *self = Recovery::after(time);
    }

    /// A lock was granted at this time.
    pub fn granted(&mut self, time: i64) {
        self.time = self.time.or(self.healed.map(|healed| time - healed));
    }

    /// Nanoseconds, or `None` if no lock has been granted since a healing.
    pub fn time(&self) -> Option<i64> {
        self.time
    }
}
