//! Updates the state of the locks (`Fold`) for the invocations and completions of clients.

use fencepost_history::body::{Body, Call, Granted};
use fencepost_history::stamp::nanos;
use fencepost_history::{Event, EventType, Refusal, Value};

use crate::fold::lookup::By;
use crate::fold::{
    End, F, Fold, Grant, GrantId, How, KeyId, LeaseBounds, Op, Scope, Seen, Stamp, What,
};

impl Fold {
    pub(super) fn invoke(
        &mut self,
        process: u64,
        e: &Event,
        call: Call,
        seen: &mut Seen,
    ) -> Result<(), String> {
        let (key, name) = self.key(e.key.as_ref());
        let mut op = Op {
            process,
            who: self.clients.who(process, call.worker),
            key,
            name,
            invoke: seen.now,
            act: seen.now,
            frozen: self.faults.stopped(call.worker),
            at_point: false,
            grant: None,
            held: None,
            call,
        };
        if !matches!(op.f, F::Acquire | F::Other) {
            op.grant = self.resolve(key, &op.owner, op.fence, By::Client(process));
        }
        let (f, grant, frozen) = (op.f, op.grant, op.frozen);
        self.pairs.invoke(process, &e.f, e.index, op)?;
        self.books[key as usize].open_acquires += u32::from(f == F::Acquire);
        if let (F::Release, Some(id)) = (f, grant)
            && let Some(g) = self.grants.get_mut(id)
        {
            g.depth = g.depth.saturating_sub(1);
            if g.depth == 0 {
                g.release.get_or_insert(seen.now);
                g.end.get_or_insert((End::Released, seen.now));
                // A paused worker cannot send the release before it is resumed.
                if !frozen {
                    g.end_at(seen.now);
                }
            }
        }
        seen.what = What::Invoked(process);
        Ok(())
    }

    pub(super) fn sign_of_life(&mut self, worker: Option<u32>, at: Stamp) {
        if let (Some(w), true) = (worker, self.ends_with_connection) {
            let last = self.alive.entry(w).or_default();
            if at.index > last.index {
                *last = at;
            }
        }
    }

    pub(super) fn complete(&mut self, mut op: Op, e: &Event, answer: Body, seen: &mut Seen) {
        self.books[op.key as usize].open_acquires -= u32::from(op.f == F::Acquire);
        if let Some(id) = op.grant {
            self.recall(id);
        }
        self.sign_of_life(op.worker, op.act);
        match answer {
            Body::Granted(granted) => self.granted(&op, granted, seen),
            Body::Renewed { ttl_ms } => match op.grant {
                Some(id) => self.renew(id, op.invoke, ttl_ms, seen),
                None => seen.renewed_unknown = Some(op.invoke),
            },
            Body::Released { held } => op.held = held,
            other => seen.said = other,
        }
        match (op.f, e.kind) {
            (F::Acquire, EventType::Info) => {
                let first = self.unknown.entry(op.key).or_insert(op.invoke);
                *first = std::cmp::min_by_key(*first, op.invoke, |invoked| invoked.index);
            }
            (F::Acquire, EventType::Fail) if e.says(Refusal::Busy) => self.refused(&op),
            (F::Release, _) => self.released(&op, seen),
            _ => {}
        }
        let reached =
            e.kind == EventType::Ok || (e.kind == EventType::Fail && e.says(Refusal::StaleFence));
        if let (true, F::Read | F::Write | F::Add | F::Renew, Some(id)) = (reached, op.f, op.grant)
        {
            self.believed(id, op.act, How::Acted, seen);
        }
        seen.what = What::Done(op, e.kind);
    }

    /// Credits a refusal to the lock's newest grant, if its holder still uses it. A grant whose
    /// renewals are reported needs no such evidence, and a refusal says nothing about its lease.
    fn refused(&mut self, op: &Op) {
        let newest = self.books[op.key as usize].newest();
        if let Some(grant) = newest.and_then(|id| self.grants.get_mut(id))
            && grant.end.is_none()
            && grant.ok.index < op.invoke.index
            && (grant.self_renewing || grant.ttl.is_none())
        {
            grant.defended = Some(op.invoke);
        }
    }

    /// The TTL in the response, or the requested one if the response does not mention a TTL.
    fn granted_ttl(&self, op: &Op, reported_ms: Option<Option<f64>>) -> Option<i64> {
        let requested = || op.ttl_ms.filter(|_| self.lease).map(nanos);
        match reported_ms {
            Some(ttl_ms) => ttl_ms.map(nanos),
            None => requested().or(self.ttl_default),
        }
    }

    fn granted(&mut self, op: &Op, granted: Granted, seen: &mut Seen) {
        let owner = match granted.owner {
            Value::Null => op.owner.clone(),
            named => named,
        };
        let fence = granted.fence;
        seen.negative_fence = granted.negative_fence;
        let ttl = self.granted_ttl(op, granted.ttl_ms);
        let asked = try_sent(op, granted.after, seen.now);
        // A keepalive before the acquire may have started the lease of its session.
        let sent = granted
            .after
            .filter(|a| a.time < asked.time)
            .unwrap_or(asked);
        // A lock without a TTL may still end with a session that is idle for too long.
        let length = ttl.or(self.idle_limit).map(|t| t - (self.margin)(t));
        let lease = length.map(|length| LeaseBounds::new(sent, seen.now, length));
        let entered = self.entered_again(op, &owner, fence);
        let id = entered.unwrap_or(self.grants.next_id());
        seen.same_token = self.known.insert(id, op.key, op.process, &owner, fence);
        if entered.is_some() {
            return self.reenter(id, fence, lease);
        }
        self.disordered |= fence.is_some_and(|f| self.goes_back(op.key, asked, f));
        let mut grant = Box::new(Grant {
            id,
            key: op.key,
            name: op.name.clone(),
            owner,
            fence,
            raised_fence: None,
            ordered: !self.disordered,
            mode: op.mode,
            process: op.process,
            worker: op.worker,
            who: op.who,
            naming: self.naming,
            caller: (!self.reentrant).then(|| self.caller(op.process)),
            acquire: op.invoke,
            asked,
            ok: seen.now,
            ttl,
            self_renewing: self.self_renewing && ttl.is_some(),
            unattended: op.unattended,
            lease,
            renewed: None,
            defended: None,
            depth: 1,
            until: self.uncertain_from(op, seen.now),
            release: None,
            freed: None,
            lost: None,
            believed: seen.now,
            end: None,
            retired: None,
            retired_after: None,
        });
        grant.lease = self.lease_after_transit(&grant);
        grant.lease = self.lease_of_session(&grant, seen.now.time);
        self.end_self_renewed_leases(&mut grant);
        self.taken_over_by(&grant);
        self.file(grant);
        seen.granted = Some(id);
    }

    fn reenter(&mut self, id: GrantId, fence: Option<u64>, lease: Option<LeaseBounds>) {
        if let Some(g) = self.grants.get_mut(id) {
            g.depth += u32::from(self.reentrant);
            g.raised_fence = fence.filter(|_| fence > g.fence);
            self.raises_fences |= g.raised_fence.is_some();
            g.lease = g.lease.zip(lease).map(|(old, new)| old.reentered(new));
        }
    }

    /// The lease of a new grant, narrowed by the grants that were returned while its response was
    /// in transit.
    fn lease_after_transit(&self, grant: &Grant) -> Option<LeaseBounds> {
        let mut lease = grant.lease?;
        if let Some(later) = self.overtaken_at(grant) {
            lease.began_before(later, grant.ok);
        }
        if let Some(takeover) = self.taken_over_in_transit(grant) {
            lease.taken_over(takeover);
        }
        Some(lease)
    }

    /// Lowers the latest expiry of the grants that `b` takes over from, if a fault affected their
    /// holders at their earliest expiry. Other holders keep the benefit of the doubt.
    fn taken_over_by(&mut self, b: &Grant) {
        for id in self.books[b.key as usize].live_rivals(b.mode) {
            if let Some(a) = self.grants.get_mut(*id)
                && let Some(mut lease) = a.lease.filter(|_| !a.self_renewing)
                && let earliest = lease.earliest_expiry.time
                && a.ok.time < earliest
                && earliest < b.ok.time
                && !a.over_at(b.ok)
                && a.is_superseded_by(b)
                && self.faults.across(a.worker, earliest).is_some()
            {
                lease.taken_over(b.ok);
                a.lease = Some(lease);
            }
        }
    }

    /// Detects that the response to `a` arrived after its earliest expiry, while a later grant was
    /// held. Returns the first response to a later grant. A worker under a fault is exempt, because
    /// it cannot know how old a response is.
    ///
    /// This catches a client that starts its lease timer only when the response arrives.
    fn overtaken_at(&self, a: &Grant) -> Option<Stamp> {
        let later = || self.successors(a, a.ok.index);
        let overtaken = !a.outlasts(a.ok) && later().any(|b| b.certain_at(a.ok));
        let (from, to) = (a.acquire.time, a.ok.time);
        if !overtaken || self.faults.touch_worker(a.worker, from, to) {
            return None;
        }
        later().next().map(|b| b.ok)
    }

    /// The response to another client's grant, if a proxy delayed the response to `a` past its
    /// earliest expiry and that client holds the lock by now. The lease of `a` has then expired,
    /// and its client can know that from its own clock.
    fn taken_over_in_transit(&self, a: &Grant) -> Option<Stamp> {
        let scope = Scope::Worker(a.worker.filter(|_| !a.outlasts(a.ok))?);
        let mut faults = self.faults.affecting(scope, a.acquire.time, a.ok.time);
        faults.find(|fault| fault.is_proxy())?;
        let holds = |b: &&Grant| b.conflicts(a) && b.certain_at(a.ok) && !a.outlasts(b.ok);
        self.live_rivals(a.key, a.mode).find(holds).map(|b| b.ok)
    }

    /// If a lock ends with its connection and a fault may close that at any moment, returns the
    /// point from which the hold is uncertain.
    fn uncertain_from(&self, op: &Op, now: Stamp) -> Option<Stamp> {
        let worker = op.worker.filter(|_| self.ends_with_connection);
        self.faults.may_close(worker, op.invoke, now)
    }

    /// Whether a grant that returned before `asked` has a higher token.
    fn goes_back(&self, key: KeyId, asked: Stamp, fence: u64) -> bool {
        let highest = self.highest_until(key, asked.index.saturating_sub(1));
        highest.is_some_and(|(highest, _)| highest > fence)
    }

    /// The live grant that this acquire re-entered. If locks are not re-entrant, it is the grant
    /// that the same client received a second time.
    fn entered_again(&self, op: &Op, owner: &Value, fence: Option<u64>) -> Option<GrantId> {
        if *owner == Value::Null {
            return None;
        }
        let is_entered = |g: &&Grant| {
            let last = g.raised_fence.or(g.fence);
            let is_raised = self.reentrant && last.is_some() && fence > last;
            g.owner == *owner
                && (fence == last || is_raised)
                && g.worker == op.worker
                && g.caller.is_none_or(|c| c == self.caller(op.process))
                && g.release.is_none()
                && g.lost.is_none()
                && ((fence.is_some() && fence == last) || !self.was_held_since(g, op.invoke))
        };
        let entered = if self.is_crowded(op.key) {
            let named = |fence| self.last_live(op.key, owner, fence, Some(op.process));
            named(fence).chain(named(None)).find(is_entered)
        } else {
            self.live_of(op.key).find(is_entered)
        };
        entered.map(|g| g.id)
    }

    /// Whether another client took the lock over from `g` before `asked`, and has let it go. The
    /// same owner may then get a new grant, although it has not noticed that it lost the old one.
    fn was_held_since(&self, g: &Grant, asked: Stamp) -> bool {
        (self.successors(g, asked.index)).any(|other| other.end.is_some())
    }

    fn released(&mut self, op: &Op, seen: &mut Seen) {
        let Some(id) = op.grant else { return };
        let Some(g) = self.grants.get_mut(id) else {
            return;
        };
        if g.depth > 0 {
            return;
        }
        g.end_at(seen.now);
        if op.held == Some(true) {
            g.freed.get_or_insert(seen.now);
        }
        self.retire(id, seen.now);
    }

    pub(super) fn renew(&mut self, id: GrantId, sent: Stamp, ttl: Option<f64>, seen: &mut Seen) {
        let now = seen.now;
        let Some(g) = self.grants.get_mut(id) else {
            return;
        };
        let lapsed = !g.certain_at(now);
        seen.renewed_ttl_ms = ttl;
        let ttl = ttl.map(nanos).or(g.ttl);
        if let (Some(mut lease), Some(ttl)) = (g.lease, ttl)
            && lease.renew(sent, ttl - (self.margin)(ttl))
        {
            g.lease = Some(lease);
            g.renewed = Some((sent, now));
        }
        seen.renewed = Some((id, sent, lapsed));
    }
}

/// A lower bound on when the successful attempt was sent. The worker's stamp is used only if it
/// lies within the acquire, because an earlier one is the last keepalive of a session.
fn try_sent(op: &Op, told: Option<Stamp>, now: Stamp) -> Stamp {
    let within = |s: &Stamp| {
        let times = op.invoke.time..=now.time;
        (op.invoke.index..=now.index).contains(&s.index) && times.contains(&s.time)
    };
    told.filter(within).unwrap_or(op.invoke)
}
