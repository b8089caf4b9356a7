//! Reads the promises that a worker can declare only for `fencepost test`: `synchronised_clocks`,
//! `waits`, `reusable` and `library`. Adding them to the public type `Promises` would break its
//! users, so this module removes them from the worker's response to `init` before the rest is
//! parsed.

#[derive(Clone, Debug, Default)]
pub struct TestPromises {
    /// Whether the worker declares that its clients' wall clocks agree.
    pub synchronised_clocks: bool,
    /// Whether the worker declared `waits` as false, so that its acquire tries only once.
    pub cannot_wait: bool,
    /// Whether the worker keeps its lock objects if the parameter `keep_objects` is true.
    pub reusable: bool,
    /// The name and version of the library under test.
    pub library: Option<String>,
}

impl TestPromises {
    /// Returns the line without these promises, and the promises. A value of the wrong type stays
    /// in the line, and is rejected later.
    pub(super) fn take(line: &[u8]) -> Option<(Vec<u8>, TestPromises)> {
        let mut reply: serde_json::Value = serde_json::from_slice(line).ok()?;
        let promises = reply.pointer_mut("/value/promises")?.as_object_mut()?;
        let library = promises
            .get("library")
            .and_then(|name| name.as_str().map(String::from));
        promises.retain(|name, value| name != "library" || !value.is_string());
        let mut take = |name: &str| {
            let value = promises.get(name)?.as_bool()?;
            promises.remove(name);
            Some(value)
        };
        let (clocks, waits) = (take("synchronised_clocks"), take("waits"));
        let reusable = take("reusable");
        if clocks.or(waits).or(reusable).is_none() && library.is_none() {
            return None;
        }
        let promised = TestPromises {
            synchronised_clocks: clocks == Some(true),
            cannot_wait: waits == Some(false),
            reusable: reusable == Some(true),
            library,
        };
        Some((serde_json::to_vec(&reply).ok()?, promised))
    }
}
