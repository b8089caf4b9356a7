//! Counts refused requests by namespace and error code, for `/metrics`.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;

/// The maximum number of namespace labels if no namespaces are configured. Clients can then invent
/// any number of namespaces.
const TOLD_APART: usize = 64;
/// The label for namespaces that are unknown or beyond the limit. It is not a valid namespace name.
const OTHER: &str = "/other";

/// Counters of refused requests.
#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) counts: Family<[(&'static str, String); 2], Counter>,
    made_up: Mutex<BTreeSet<String>>,
}

/// Whether a namespace is configured, which decides whether it gets its own label.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Known {
    /// This namespace is configured.
    Yes,
    /// Only other namespaces are configured.
    No,
    /// No namespaces are configured.
    Any,
}

impl Tally {
    /// Counts one refusal. `namespace` is `None` if the request's namespace is unknown.
    pub(super) fn count(&self, namespace: Option<&str>, known: Known, code: &'static str) {
        let label = match (namespace, known) {
            (None, _) => "",
            (Some(name), Known::Yes) => name,
            (Some(name), Known::Any) if self.has_room(name) => name,
            _ => OTHER,
        };
        let labels = [("namespace", label.to_owned()), ("code", code.to_owned())];
        self.counts.get_or_create(&labels).inc();
    }

    fn has_room(&self, name: &str) -> bool {
        let mut names = self.made_up.lock();
        names.contains(name) || (names.len() < TOLD_APART && names.insert(name.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::prometheus_text;
    use prometheus_client::registry::Registry;

    use super::*;

    #[test]
    fn made_up_namespaces_make_no_more_lines() {
        let tally = Tally::default();
        for number in 0..1000 {
            let name = format!("n\"{number}");
            tally.count(Some(&name), Known::Any, "busy");
            tally.count(Some(&name), Known::No, "no_namespace");
        }
        tally.count(Some("orders"), Known::Yes, "rate_limited");
        tally.count(None, Known::Any, "unauthenticated");
        let mut out = String::new();
        let mut registry = Registry::default();
        registry.register("refusals", "", tally.counts);
        prometheus_text::encode(&mut out, &registry).expect("a string takes all");
        assert!(out.lines().count() < TOLD_APART + 10, "{out}");
        for line in [
            r#"{namespace="n\"0",code="busy"} 1"#,
            r#"{namespace="/other",code="no_namespace"} 1000"#,
            r#"{namespace="orders",code="rate_limited"} 1"#,
            r#"{namespace="",code="unauthenticated"} 1"#,
        ] {
            assert!(out.contains(line), "{line} in {out}");
        }
    }
}
