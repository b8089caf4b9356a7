//! Executes the controller's requests for one client of a worker. It acquires, renews and releases
//! through the user's `Lock`, and reads and writes the store that the lock protects.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::grants::{Grant, Grants, HoldId, Loss, Probe, locked};
use crate::lock::{Acquire, Call, Held, Lock, NO_RENEWAL, NoEffect, Result, no_effect};
use crate::reference_store::ReferenceStore;
use crate::store::{Holder, OwnStore};
use crate::thread::spawn;

pub(crate) const POINT: &str = "before-store-write";

pub(crate) fn millis(value: &Value) -> Option<Duration> {
    value.as_u64().map(Duration::from_millis)
}

pub(crate) fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().into()
}

/// A re-entry with a shorter lease does not shorten the hold. `None` means no deadline.
fn later(a: Option<Instant>, b: Option<Instant>) -> Option<Instant> {
    Some(a?.max(b?))
}

/// What the threads of one client share.
pub(crate) struct Shared<L> {
    pub lock: L,
    pub grants: Arc<Grants>,
    pub params: Value,
    pub is_self_renewing: bool,
    pub is_reentrant: bool,
    /// Whether the library does the waiting, so that the kit must not retry an acquire.
    pub waits: bool,
}

/// Where a client's reads and writes go.
pub(crate) enum Target {
    Reference(ReferenceStore),
    Own(Box<OwnStore>),
}

pub(crate) struct Client<L: Lock> {
    pub shared: Arc<Shared<L>>,
    pub loss: Loss,
    pub store: Target,
    /// Whether the controller chooses the tokens, so that no request belongs to a grant.
    pub has_chosen_tokens: bool,
    /// The last grant of each key, because even a lost one is released.
    pub held: HashMap<String, Arc<Held<L::Guard>>>,
    /// Receives the line `go`.
    pub go: Receiver<()>,
}

impl<L: Lock> Shared<L> {
    /// The lease counts from the sending of the request, and is given up shortly before its end.
    fn deadline(&self, held: &Held<L::Guard>, sent: Instant) -> Option<Instant> {
        let margin =
            millis(&self.params["margin_ms"]).unwrap_or(held.ttl / 20 + Duration::from_millis(10));
        let has_deadline = !held.ttl.is_zero() && !self.is_self_renewing;
        let (asked, left) = (Instant::now(), self.lock.lease_left(held));
        has_deadline
            .then(|| left.map_or(sent + held.ttl.saturating_sub(margin), |left| asked + left))
    }

    fn renew(&self, held: &Held<L::Guard>) -> Result<bool> {
        let sent = Instant::now();
        let is_renewed = self.lock.renew(held)?;
        let deadline = self.deadline(held, sent);
        let mut state = self.grants.state();
        if let Some(grant) = state.live.get_mut(&held.id).filter(|_| is_renewed) {
            grant.deadline = later(grant.deadline, deadline);
        }
        Ok(is_renewed)
    }

    /// Renews a hold after each third of its lease, until it ends.
    fn watch(&self, held: &Held<L::Guard>, hold: u64, mut sent: Instant) {
        let is_this = |grant: &Grant| grant.hold == hold;
        loop {
            sleep((sent + held.ttl / 3).saturating_duration_since(Instant::now()));
            let after;
            (sent, after) = self.grants.now();
            if !self.grants.state().live.values().any(is_this) {
                return;
            }
            let renewed = self.renew(held);
            let ok = match &renewed {
                Ok(ok) => Some(*ok),
                Err(e) if e.to_string() == NO_RENEWAL => return,
                Err(e) => e.is::<NoEffect>().then_some(false),
            };
            let mut state = self.grants.state();
            if let Some(claim) = state
                .live
                .values()
                .find(|g| is_this(g))
                .map(|g| g.claim.clone())
            {
                let ttl_ms = held.ttl_ms().filter(|_| ok == Some(true));
                state.report(
                    &claim,
                    json!({"event": "renew", "ok": ok, "ttl_ms": ttl_ms, "after": after}),
                );
            }
            match renewed {
                Ok(false) => state.lose(is_this, "not-held", None),
                Ok(true) => {}
                Err(e) => eprintln!("renew {}: {e}", held.key),
            }
        }
    }
}

impl<L: Lock> Client<L> {
    /// Returns the value of the response, or `None` if it has been written already.
    pub(crate) fn perform(&mut self, request: &Value, call: Arc<Call>) -> Result<Option<Value>> {
        let value = match &*text(&request["op"]) {
            "acquire" => return self.acquire(request, call).map(|()| None),
            "renew" if self.shared.is_self_renewing => {
                return no_effect("the library renews by itself");
            }
            "renew" => {
                let held = self.grant_of(request)?;
                if !self.shared.renew(&held)? {
                    return no_effect("not-held");
                }
                json!({"ttl_ms": held.ttl_ms()})
            }
            "release" => json!({"held": self.release(&*self.grant_of(request)?)?}),
            "read" => json!({"value": self.use_store(request, json!({"op": "read"}))?["value"]}),
            "begin" => self.use_store(request, json!({"op": "begin"}))?,
            "write" => {
                let mut write =
                    json!({"op": "write", "value": request["value"], "prev": request["prev"]});
                if let Some(name) = request.get("name") {
                    write["name"] = name.clone();
                }
                self.use_store(request, write)?;
                Value::Null
            }
            "add" => {
                let read = self.use_store(request, json!({"op": "read-set"}));
                let read = read.map_err(|e| NoEffect(e.to_string()))?;
                let mut set = read["set"].as_array().cloned().unwrap_or_default();
                set.push(request["element"].clone());
                sleep(millis(&request["work_ms"]).unwrap_or_default());
                self.use_store(
                    request,
                    json!({"op": "add", "element": request["element"], "set": set}),
                )?;
                Value::Null
            }
            other => return no_effect(&format!("{other} is not known to this worker")),
        };
        Ok(Some(value))
    }

    fn acquire(&mut self, request: &Value, call: Arc<Call>) -> Result<()> {
        let wait = millis(&request["wait_ms"]).unwrap_or_default();
        let end = Instant::now() + wait;
        let retry = millis(&self.shared.params["retry_ms"]).unwrap_or(Duration::from_millis(20));
        let is_live = |id| self.shared.grants.state().live.contains_key(id);
        let previous = self.held.get(&text(&request["key"]));
        let outer = previous.filter(|held| self.shared.is_reentrant && is_live(&held.id));
        let mut ask = Acquire {
            outer: outer.map(|held| held.owner.clone()),
            key: text(&request["key"]),
            ttl: millis(&request["ttl_ms"]).unwrap_or_default(),
            wait,
            mode: text(&request["mode"]),
            permits: request["permits"].as_u64().unwrap_or(1),
            loss: Loss {
                hold: Some(call.id),
                reason: Arc::default(),
                ..self.loss.clone()
            },
            call,
        };
        while !ask.is_cancelled() {
            ask.stamp();
            locked(&self.loss.reason).take();
            if let Some(mut held) = self.shared.lock.acquire(&ask)? {
                held.id = self.identify(&held);
                self.begin(Arc::new(held), &ask, request["unattended"] == true);
                return Ok(());
            }
            let left = end.saturating_duration_since(Instant::now());
            if (left.is_zero() || self.shared.waits) && !ask.is_cancelled() {
                return no_effect("busy");
            }
            sleep(left.min(retry));
            ask.wait = left.saturating_sub(retry);
        }
        no_effect("cancelled")
    }

    /// Tells apart clients that have one owner, unless that makes them one holder of a re-entrant
    /// lock.
    fn identify(&self, Held { key, owner, .. }: &Held<L::Guard>) -> HoldId {
        let last = (self.shared.grants.state().last_owners).insert(key.clone(), owner.clone());
        match self.held.get(key) {
            Some(previous) if previous.owner == *owner => previous.id.clone(),
            _ if last.as_ref() == Some(owner) && !self.shared.is_reentrant => {
                (key.clone(), format!("{owner}#{}", self.loss.client))
            }
            _ => (key.clone(), owner.clone()),
        }
    }

    /// Responds to an acquire, and keeps its grant.
    fn begin(&mut self, held: Arc<Held<L::Guard>>, ask: &Acquire, is_unattended: bool) {
        self.held.insert(held.key.clone(), held.clone());
        let ((sent, after), id) = (*locked(&ask.call.stamp), ask.call.id);
        let (shared, probed) = (self.shared.clone(), held.clone());
        let probe: Probe = Arc::new(move || shared.lock.is_held(&probed).ok());
        let mut deadline = self.shared.deadline(&held, sent);
        let mut state = self.shared.grants.state();
        let outer = state.live.remove(&held.id);
        if let Some(outer) = &outer {
            deadline = later(deadline, outer.deadline);
        }
        let grant = Grant {
            claim: json!({"key": held.key, "owner": held.id.1, "fence": held.fence}),
            client: self.loss.client,
            hold: outer.as_ref().map_or(id, |outer| outer.hold),
            depth: outer.as_ref().map_or(1, |outer| outer.depth + 1),
            deadline,
            probe: self.shared.is_self_renewing.then_some(probe),
            confirmed: after,
        };
        let (hold, is_leased) = (grant.hold, grant.deadline.is_some());
        if !is_unattended {
            state.live.insert(held.id.clone(), grant);
        }
        let value = json!({"owner": held.id.1, "fence": held.fence, "ttl_ms": held.ttl_ms(), "after": after});
        state.write(&json!({"id": id, "type": "ok", "value": value}));
        if let Some(reason) = locked(&ask.loss.reason)
            .take()
            .or(locked(&self.loss.reason).take())
        {
            state.lose(|grant| grant.hold == hold, &reason, Some(after));
        }
        if is_leased && outer.is_none() && self.shared.params["watchdog"] != false {
            let shared = self.shared.clone();
            spawn(move || shared.watch(&held, hold, sent));
        }
    }

    fn grant_of(&self, request: &Value) -> Result<Arc<Held<L::Guard>>> {
        match self.held.get(&text(&request["key"])) {
            Some(held) if request["owner"] == *held.id.1 => Ok(held.clone()),
            _ => no_effect("this client does not have that grant"),
        }
    }

    /// The grant is no longer claimed, whatever the service responds.
    fn release(&self, held: &Held<L::Guard>) -> Result<Option<bool>> {
        self.shared.grants.state().live.retain(|id, grant| {
            grant.depth -= u32::from(*id == held.id);
            grant.depth > 0
        });
        self.shared.lock.release(held)
    }

    pub(crate) fn close(&self) {
        for held in self.held.values() {
            while self.shared.grants.state().live.contains_key(&held.id) {
                // A lock that cannot be released expires.
                let _ = self.release(held);
            }
        }
    }

    /// Sends nothing under a grant that is known to have ended.
    fn use_store(&mut self, request: &Value, mut operation: Value) -> Result<Value> {
        match &mut self.store {
            Target::Reference(store) => store.open()?,
            Target::Own(store) => store.open()?,
        }

        let grants = &self.shared.grants;
        let id = (text(&request["key"]), text(&request["owner"]));
        if self.shared.params["deadline_check"] != false && !self.has_chosen_tokens {
            let probe =
                (grants.state().live.get(&id)).and_then(|g| Some((g.hold, g.probe.clone()?)));
            probe.inspect(|(hold, probe)| grants.check(*hold, probe));
            if !grants.state().live.contains_key(&id) {
                return no_effect("deadline");
            }
        }
        if request["stop_at"] == POINT && operation["op"] != "read-set" {
            grants
                .state()
                .write(&json!({"event": "point", "name": POINT, "id": request["id"]}));
            self.go.recv()?;
        }

        // Only the worker's own store needs the grant.
        let holder = self.holder_of(request);
        match &mut self.store {
            Target::Own(store) => store.send(&holder?, &operation),
            Target::Reference(store) => {
                for field in ["id", "key", "owner", "fence"] {
                    operation[field] = request[field].clone();
                }
                store.send(&operation)
            }
        }
    }

    fn holder_of(&self, request: &Value) -> Result<Holder> {
        if !self.has_chosen_tokens {
            return self.grant_of(request).map(Holder::granted);
        }
        let Some(fence) = request["fence"].as_u64() else {
            return no_effect("the request has no token");
        };
        Ok(Holder::chosen(
            text(&request["key"]),
            text(&request["owner"]),
            fence,
        ))
    }
}
