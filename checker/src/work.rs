//! Counts the grants, locks, faults and open operations that the checks look at. Tests use the
//! count to show that a check stays linear, whatever the speed of the machine. Other builds count
//! nothing.

#[cfg(test)]
thread_local! {
    pub(crate) static STEPS: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
}

#[inline]
pub(crate) fn step() {
    #[cfg(test)]
    STEPS.set(STEPS.get() + 1);
}
