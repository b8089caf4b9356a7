//! How each event moves the fold.

use fencepost_history::body::{Body, Call, Claim, Granted, Phase, PointState, Told, worker_named};
use fencepost_history::stamp::nanos;
use fencepost_history::{Event, EventType, FaultKind, Process, Refusal, Value};

use super::faults::First;
use super::{By, End, F, Fold, Grant, GrantId, How, KeyId, LIVE, Op, Seen, Stamp, What};

impl Fold {
    /// Takes the next event in. What no sequential client can have caused is passed over, and said
    /// in [`Seen::odd`].
    pub fn step(&mut self, e: &Event) -> Seen {
        let mut seen = Seen::nothing(e);
        match (&e.process, Body::decode(e)) {
            (Process::Client(p), Body::Call(call)) => {
                seen.odd = self.invoke(*p, e, call, &mut seen).err();
            }
            (Process::Client(p), answer) => match self.pairs.complete(*p, &e.f, e.kind) {
                Ok(open) => self.complete(open.kept, e, answer, &mut seen),
                Err(why) => seen.odd = Some(why),
            },
            (Process::Named(name), said) => {
                self.named(worker_named(name), &said, &mut seen);
                seen.said = said;
            }
        }
        seen
    }

    fn invoke(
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
        let (f, grant) = (op.f, op.grant);
        self.pairs.invoke(process, &e.f, e.index, op)?;
        if let (F::Release, Some(id)) = (f, grant)
            && let Some(g) = self.grants.get_mut(&id)
        {
            g.depth = g.depth.saturating_sub(1);
            if g.depth == 0 {
                g.release.get_or_insert(seen.now);
                g.end.get_or_insert((End::Released, seen.now));
                g.end_at(seen.now);
            }
        }
        seen.what = What::Invoked(process);
        Ok(())
    }

    fn sign_of_life(&mut self, worker: Option<u32>, at: Stamp) {
        if let (Some(w), true) = (worker, self.ends_with_connection) {
            let last = self.alive.entry(w).or_default();
            if at.index > last.index {
                *last = at;
            }
        }
    }

    fn complete(&mut self, mut op: Op, e: &Event, answer: Body, seen: &mut Seen) {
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
                self.unknown.entry(op.key).or_insert(op.invoke);
            }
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

    fn granted(&mut self, op: &Op, granted: Granted, seen: &mut Seen) {
        let owner = match granted.owner {
            Value::Null => op.owner.clone(),
            named => named,
        };
        let fence = granted.fence;
        let ttl = match granted.ttl_ms {
            Some(told) => told.map(nanos),
            None => {
                let wanted = op.ttl_ms.filter(|_| self.lease).map(nanos);
                wanted.or(self.ttl_default)
            }
        };
        let asked = try_sent(op, granted.after, seen.now);
        // What has no lease may end with a session that is silent for too long.
        let lease = ttl.or(self.idle_limit).map(|t| t - (self.margin)(t));
        let since = granted.after.map_or(asked.time, |a| a.time.min(asked.time));
        let promised = lease.map(|l| since.saturating_add(l));
        let passed = lease.map(|l| asked.time.max(seen.now.time).saturating_add(l));
        self.known.insert(op.key, &owner, fence);
        if let Some(id) = self.entered_again(op, &owner, fence) {
            if let Some(g) = self.grants.get_mut(&id) {
                g.depth += u32::from(self.reentrant);
                g.promised = g.promised.zip(promised).map(|(a, b)| a.max(b));
                g.passed = g.passed.zip(passed).map(|(a, b)| a.max(b));
            }
            return;
        }
        self.disordered |= fence.is_some_and(|f| self.goes_back(op.key, asked, f));
        let id = self.next_grant;
        self.next_grant += 1;
        let mut grant = Grant {
            id,
            key: op.key,
            name: op.name.clone(),
            owner,
            fence,
            ordered: !self.disordered,
            mode: op.mode,
            process: op.process,
            worker: op.worker,
            who: op.who,
            caller: (!self.reentrant).then(|| self.caller(op.process)),
            acquire: op.invoke,
            asked,
            ok: seen.now,
            ttl,
            promised,
            passed,
            renewed: None,
            depth: 1,
            until: self.uncertain_from(op, seen.now),
            release: None,
            freed: None,
            lost: None,
            believed: seen.now,
            end: None,
        };
        if let Some((made, lease)) = self.made_by(&grant).zip(lease) {
            grant.passed = Some(made.saturating_add(lease).max(seen.now.time));
        }
        self.taken_over_by(&grant);
        self.grants.insert(id, grant);
        self.books[op.key as usize].live.push(id);
        if self.books[op.key as usize].live.len() > LIVE {
            self.retire_lapsed(op.key, seen);
        }
        seen.granted = Some(id);
    }

    /// The time up to the answer + TTL is a doubt in favour of the client. Whom a fault held across
    /// the promised end needs none: a takeover after that end shows that the lease had passed.
    fn taken_over_by(&mut self, b: &Grant) {
        for id in &self.books[b.key as usize].live {
            if let Some(a) = self.grants.get_mut(id)
                && let Some(end) = a.promised.filter(|p| *p > a.ok.time)
                && end < b.ok.time
                && !a.over_at(b.ok)
                && b.conflicts(a)
                && b.later_than(a)
                && self.faults.across(a.worker, end).is_some()
            {
                a.passed = Some(end);
            }
        }
    }

    /// Where a grant is answered after its promised end, and a later one is held by then: it was
    /// made before any later one was answered. Whom a fault held meanwhile may not know how old
    /// its answer is.
    fn made_by(&self, a: &Grant) -> Option<i64> {
        let later = || {
            self.grants_of(a.key)
                .filter(|b| b.conflicts(a) && b.later_than(a))
        };
        let overtaken = !a.outlasts(a.ok) && later().any(|b| b.certain_at(a.ok));
        if !overtaken
            || self
                .faults
                .touch_worker(a.worker, a.acquire.time, a.ok.time)
        {
            return None;
        }
        later().map(|b| b.ok.time).min()
    }

    /// A hold that ends with its connection is never certain where that may be closed at any
    /// moment.
    fn uncertain_from(&self, op: &Op, now: Stamp) -> Option<Stamp> {
        let worker = op.worker.filter(|_| self.ends_with_connection);
        self.faults.may_close(worker, op.invoke, now)
    }

    /// Whether a grant that was surely there before this was asked for has a higher fence.
    fn goes_back(&self, key: KeyId, asked: Stamp, fence: u64) -> bool {
        let higher = |g: &Grant| g.fence.is_some_and(|f| f > fence);
        let earlier = |g: &Grant| g.ok.index < asked.index && higher(g);
        // Nearly every fence is above the last ones: older grants need no look then.
        self.recent_of(key, 1).any(higher) && self.grants_of(key).any(earlier)
    }

    /// A live grant that this acquire entered once more or, where locks are not re-entrant, that
    /// its client was told again.
    fn entered_again(&self, op: &Op, owner: &Value, fence: Option<u64>) -> Option<GrantId> {
        if *owner == Value::Null {
            return None;
        }
        self.live_of(op.key)
            .find(|g| {
                g.owner == *owner
                    && g.fence == fence
                    && g.worker == op.worker
                    && g.caller.is_none_or(|c| c == self.caller(op.process))
                    && g.release.is_none()
                    && g.lost.is_none()
            })
            .map(|g| g.id)
    }

    fn retire_lapsed(&mut self, key: KeyId, seen: &mut Seen) {
        let lapsed: Vec<GrantId> = self
            .live_of(key)
            .filter(|g| g.over_at(seen.now))
            .map(|g| g.id)
            .collect();
        for id in lapsed {
            self.retire(id, seen);
        }
    }

    fn released(&mut self, op: &Op, seen: &mut Seen) {
        let Some(id) = op.grant else { return };
        let Some(g) = self.grants.get_mut(&id) else {
            return;
        };
        if g.depth > 0 {
            return;
        }
        if op.held == Some(true) {
            g.freed.get_or_insert(seen.now);
        }
        self.retire(id, seen);
    }

    fn renew(&mut self, id: GrantId, sent: Stamp, ttl: Option<f64>, seen: &mut Seen) {
        let now = seen.now;
        let Some(g) = self.grants.get_mut(&id) else {
            return;
        };
        let lapsed = !g.certain_at(now);
        let ttl = ttl.map(nanos).or(g.ttl);
        if let (Some(old), Some(ttl)) = (g.promised, ttl) {
            let new = sent.time.saturating_add(ttl - (self.margin)(ttl));
            if new > old {
                g.promised = Some(new);
                g.passed = g.passed.map(|p| p.max(new));
                g.renewed = Some((sent, now));
            }
        }
        seen.renewed = Some((id, sent, lapsed));
    }

    fn named(&mut self, worker: Option<u32>, said: &Body, seen: &mut Seen) {
        match said {
            Body::Claims { grants, after } => self.claims(worker, grants, *after, seen),
            // Without a stamp it cannot be said when the renewal was sent.
            Body::OwnRenewal {
                grant,
                ok: Some(true),
                ttl_ms,
                after: Some(sent),
            } => match self.claimed(worker, grant) {
                Some(id) => {
                    self.renew(id, *sent, *ttl_ms, seen);
                    self.believed(id, *sent, How::Acted, seen);
                }
                None => seen.renewed_unknown = Some(*sent),
            },
            Body::Lost { grant, after, .. } => self.lost(worker, grant, *after, seen),
            Body::Point {
                process: Some(p),
                state: Some(state),
                ..
            } => self.point(*p, *state, seen.now),
            Body::Queued { process: Some(p) } => seen.what = What::Queued(*p),
            Body::Woken { process: Some(p) } => seen.what = What::Woken(*p),
            Body::Fault(told) => self.fault(told, seen),
            Body::Phase { phase, .. } => {
                if phase.is_some_and(Phase::ends_all) {
                    self.end_holds(None, seen.now);
                }
                seen.what = What::Phase(*phase);
            }
            Body::Close => {
                if let Some(w) = worker {
                    self.left(w, End::Closed, seen.now);
                    self.end_holds(worker, seen.now);
                }
            }
            Body::Exit { .. } | Body::NodeExit(_) => self.exit(worker, seen),
            _ => {}
        }
    }

    fn exit(&mut self, worker: Option<u32>, seen: &mut Seen) {
        seen.what = What::Exit(worker);
        let Some(w) = worker else { return };
        self.left(w, End::Exited, seen.now);
        if self.ends_with_connection {
            // It died at some time since it last gave a sign of life.
            let alive = self.alive.get(&w).copied();
            self.end_holds(worker, alive.unwrap_or_default());
        }
    }

    fn claims(
        &mut self,
        worker: Option<u32>,
        grants: &[Claim],
        after: Option<Stamp>,
        seen: &mut Seen,
    ) {
        let Some(w) = worker else { return };
        let before = self.last_claims.insert(w, seen.now);
        let Some(made) = after.or(before) else {
            return;
        };
        self.sign_of_life(worker, made);
        for claim in grants {
            let Some(id) = self.claimed(worker, claim) else {
                continue;
            };
            // While a release is under way its worker may list the grant still.
            let asked = self.grants.get(&id).and_then(|g| g.release);
            if asked.is_none_or(|r| made.index < r.index) {
                self.believed(id, made, How::Claimed, seen);
            }
        }
    }

    fn lost(
        &mut self,
        worker: Option<u32>,
        grant: &Claim,
        noticed: Option<Stamp>,
        seen: &mut Seen,
    ) {
        let Some(id) = self.claimed(worker, grant) else {
            return;
        };
        let Some(g) = self.grants.get_mut(&id) else {
            return;
        };
        // Without a stamp the loss may have been noticed at any time since the grant.
        let at = noticed.unwrap_or(g.ok);
        g.lost.get_or_insert(at);
        g.end.get_or_insert((End::Lost, seen.now));
        g.end_at(Stamp {
            index: at.index.saturating_add(u64::from(noticed.is_some())),
            time: at.time,
        });
        if noticed.is_some() {
            self.believed(id, at, How::Noticed, seen);
        }
        seen.lost = Some((id, at));
        self.retire(id, seen);
    }

    /// The grant that a worker names.
    fn claimed(&self, worker: Option<u32>, claim: &Claim) -> Option<GrantId> {
        let of = |key| self.resolve(key, &claim.owner, claim.fence, By::Worker(worker));
        match &claim.key {
            Some(name) => of(self.find_key(name)?),
            None => (0..self.keys()).find_map(of),
        }
    }

    fn point(&mut self, process: u64, state: PointState, now: Stamp) {
        let Some(op) = self.pairs.of_mut(process) else {
            return;
        };
        match state {
            PointState::Reached => op.at_point = true,
            PointState::Go if op.at_point => {
                op.at_point = false;
                op.act = now;
                op.frozen = self.faults.stopped(op.worker);
            }
            PointState::Go => {}
        }
    }

    fn fault(&mut self, said: &Told, seen: &mut Seen) {
        let (fault, first) = self.faults.event(said, seen.now);
        seen.what = What::Fault(fault);
        let Some(i) = fault else { return };
        match first {
            First::Begins if self.ends_with_connection => {
                let fault = self.faults.all[i].clone();
                if fault.is(FaultKind::may_end_connections) {
                    if fault.nodes && !fault.is(FaultKind::stops) {
                        self.end_holds(None, seen.now);
                    }
                    for w in fault.workers {
                        self.end_holds(Some(w), seen.now);
                    }
                }
            }
            First::Healing => {
                let fault = &self.faults.all[i];
                if !fault.is(FaultKind::stops) {
                    return;
                }
                for op in self.pairs.open_mut().map(|o| &mut o.kept) {
                    if op.frozen && op.worker.is_some_and(|w| fault.workers.contains(&w)) {
                        op.frozen = false;
                        op.act = seen.now;
                    }
                }
            }
            _ => {}
        }
    }
}

/// When the try that was granted was sent, at the earliest. What its worker says counts where it
/// lies within the acquire: before it lies the last keepalive of a session.
fn try_sent(op: &Op, told: Option<Stamp>, now: Stamp) -> Stamp {
    let within = |s: &Stamp| {
        let times = op.invoke.time..=now.time;
        (op.invoke.index..=now.index).contains(&s.index) && times.contains(&s.time)
    };
    told.filter(within).unwrap_or(op.invoke)
}
