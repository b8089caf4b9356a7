//! Reads two promises that a worker can declare only for `fencepost test`: `synchronised_clocks`
//! and `waits`. Adding them to the public type `Promises` would break its users, so this module
//! removes both from the worker's response to `init` before the rest is parsed.

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TestPromises {
    /// The wall clocks of the worker's clients agree.
    pub synchronised_clocks: bool,
    /// The worker promises `waits` as false: its acquire tries only once.
    pub cannot_wait: bool,
}

impl TestPromises {
    /// Returns the line without these promises, and the promises. A value of the wrong type stays
    /// in the line, and is rejected later.
    pub(super) fn take(line: &[u8]) -> Option<(Vec<u8>, TestPromises)> {
        let mut reply: serde_json::Value = serde_json::from_slice(line).ok()?;
        let promises = reply.pointer_mut("/value/promises")?.as_object_mut()?;
        let mut take = |name: &str| {
            let value = promises.get(name)?.as_bool()?;
            promises.remove(name);
            Some(value)
        };
        let (clocks, waits) = (take("synchronised_clocks"), take("waits"));
        clocks.or(waits)?;
        let promised = TestPromises {
            synchronised_clocks: clocks == Some(true),
            cannot_wait: waits == Some(false),
        };
        Some((serde_json::to_vec(&reply).ok()?, promised))
    }
}
