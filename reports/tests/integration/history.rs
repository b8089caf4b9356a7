//! Builds small histories for the tests.

use serde_json::{Value, json};

/// A history of lock "L" on Redis with a 10 s lease. Events are 10 ms apart.
#[derive(Default)]
pub struct History {
    pub events: Vec<Value>,
    pub ms: u64,
}

pub fn owner(worker: u64) -> Value {
    json!({"worker": worker, "owner": format!("w{worker}"), "fence": worker + 1})
}

impl History {
    pub fn push(mut self, mut event: Value) -> Self {
        self.ms += 10;
        (event["index"], event["time"]) = (json!(self.events.len()), json!(self.ms * 1_000_000));
        self.events.push(event);
        self
    }

    pub fn wait(mut self, ms: u64) -> Self {
        self.ms += ms;
        self
    }

    pub fn event(self, worker: u64, kind: &str, f: &str, value: Value) -> Self {
        self.push(json!({"process": worker, "type": kind, "f": f, "key": "L", "value": value}))
    }

    pub fn request(self, worker: u64) -> Self {
        self.event(
            worker,
            "invoke",
            "acquire",
            json!({"worker": worker, "ttl_ms": 10_000}),
        )
    }

    pub fn grant(self, worker: u64) -> Self {
        let mut grant = owner(worker);
        grant["ttl_ms"] = json!(10_000);
        self.event(worker, "ok", "acquire", grant)
    }

    pub fn acquire(self, worker: u64) -> Self {
        self.request(worker).grant(worker)
    }

    pub fn release(self, worker: u64) -> Self {
        self.event(worker, "invoke", "release", owner(worker))
            .event(worker, "ok", "release", json!({"held": true}))
    }

    /// A renewal that the worker makes by itself.
    /// Two cycles of another worker, which show that the service has recovered from any fault.
    pub fn works(self) -> Self {
        self.acquire(3).release(3).wait(1100).acquire(3).release(3)
    }

    pub fn renew(self, worker: u64) -> Self {
        let last = self.events.last().unwrap();
        let mut value = owner(worker);
        value["after"] = json!({"index": last["index"], "time": last["time"]});
        (value["ok"], value["ttl_ms"]) = (json!(true), json!(10_000));
        self.push(json!({"process": format!("w{worker}"), "type": "info", "f": "renew", "key": "L", "value": value}))
    }

    pub fn fault_event(
        self,
        kind: &str,
        affects: &[&str],
        (action, status): (&str, &str),
        receipt: Value,
    ) -> Self {
        let value = json!({"id": kind, "fault": kind, "kind": kind, "action": action,
            "targets": [affects[0]], "affects": affects, "status": status, "receipt": receipt});
        self.push(json!({"process": "nemesis", "type": "info", "f": "fault", "value": value}))
    }

    pub fn inject(self, kind: &str, affects: &[&str], receipt: Value) -> Self {
        self.fault_event(kind, affects, ("install", "started"), json!({}))
            .fault_event(kind, affects, ("install", "installed"), receipt)
    }

    pub fn restart_server(self) -> Self {
        self.inject("kill", &["node:0"], json!({}))
            .fault_event("kill", &["node:0"], ("heal", "started"), json!({}))
            .fault_event("kill", &["node:0"], ("heal", "healed"), json!({}))
    }

    pub fn partition(self, worker: &str) -> Self {
        self.inject("cut", &[worker, "node:0"], json!({}))
    }

    /// Worker 1 is refused the lock for 40 s.
    pub fn refusals(self) -> Self {
        let busy =
            json!({"process": 1, "type": "fail", "f": "acquire", "key": "L", "error": "busy"});
        (0..8).fold(self, |h, _| h.wait(5_000).request(1).push(busy.clone()))
    }

    /// Removes the fencing tokens.
    pub fn tokenless(mut self) -> Self {
        for value in self
            .events
            .iter_mut()
            .filter_map(|e| e["value"].as_object_mut())
        {
            value.remove("fence");
        }
        self
    }
}
