//! Updates the state of the locks (`Fold`) for events of workers, the nemesis and the controller.

use fencepost_history::body::{Body, Claim, Phase, PointState, Told};
use fencepost_history::{Event, F, FaultKind, Milestone};

use crate::fold::faults::First;
use crate::fold::lookup::By;
use crate::fold::{End, Fold, GrantId, How, Seen, Stamp, What};

impl Fold {
    pub(super) fn named(&mut self, worker: Option<u32>, e: &Event, said: &Body, seen: &mut Seen) {
        match said {
            Body::Claims { grants, after } => self.claims(worker, grants, *after, seen),
            // Without a stamp, it is unknown when the renewal was sent.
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
            Body::Lost { grant, after, .. } => {
                self.lost(worker, grant, *after, e.output_empty(), seen)
            }
            Body::Point {
                process: Some(p),
                state: Some(state),
                ..
            } => self.point(*p, *state, seen.now),
            Body::Queued { process: Some(p) } => seen.what = What::Queued(*p),
            Body::Woken { process: Some(p) } => seen.what = What::Woken(*p),
            Body::Fault(told) => self.fault(told, seen),
            Body::Leader { node } => self.leaders.event(e, node.as_ref(), seen.now),
            Body::Phase { phase, .. } => {
                if phase.is_some_and(Phase::ends_all) {
                    self.end_all_holds(seen.now);
                }
                seen.what = What::Phase(*phase);
            }
            Body::Close => {
                if let Some(w) = worker {
                    self.left(w, End::Closed, seen.now);
                    self.end_holds(w, seen.now);
                }
            }
            Body::Exit { .. } | Body::NodeExit(_) => self.exit(worker, seen),
            Body::Other => match Milestone::of(e) {
                Some(Milestone::WarmUpBegan) => self.has_warm_up = true,
                Some(Milestone::WarmedUp { .. }) => self.warmed_up = Some(seen.now),
                _ => {}
            },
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
            self.end_holds(w, alive.unwrap_or_default());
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
            // A worker may still list a grant while its release is in progress.
            let asked = self.grants.get(id).and_then(|g| g.release);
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
        output_empty: Option<Stamp>,
        seen: &mut Seen,
    ) {
        let Some(id) = self.claimed(worker, grant) else {
            return;
        };
        let Some(g) = self.grants.get_mut(id) else {
            return;
        };
        // Without a stamp the loss may have been noticed at any time since the grant.
        let at = noticed.unwrap_or(g.ok);
        g.lost.get_or_insert(at);
        g.end.get_or_insert((End::Lost, seen.now));
        // The service's promise stands until the worker could have freed the lock, which is after
        // it wrote this event. A lock that ends with its connection needs no worker to free it,
        // and a library that renews by itself may resign before its worker finds out.
        let not_freed = output_empty.filter(|_| !self.ends_with_connection && !self.self_renewing);
        let last_certain = noticed
            .into_iter()
            .chain(not_freed)
            .max_by_key(|s| (s.index, s.time));
        g.end_at(last_certain.map_or(g.ok, |s| Stamp {
            index: s.index.saturating_add(1),
            time: s.time,
        }));
        if noticed.is_some() {
            self.believed(id, at, How::Noticed, seen);
        }
        seen.lost = Some((id, at));
        self.retire(id, seen.now);
    }

    /// The grant that a worker's report refers to.
    fn claimed(&mut self, worker: Option<u32>, claim: &Claim) -> Option<GrantId> {
        let mut keys = match &claim.key {
            Some(name) => self.find_key(name).map(|key| key..key + 1)?,
            None => 0..self.keys(),
        };
        keys.find_map(|key| self.resolve(key, &claim.owner, claim.fence, By::Worker(worker)))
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
        if matches!(first, First::Begins) {
            self.allow_for_sessions(i, seen.now.time);
        }
        // A lock may be granted between the start of a fault's injection and its effect.
        let takes_effect = self.faults.all[i].sure == Some(seen.now);
        match first {
            First::Begins | First::Neither
                if self.ends_with_connection
                    && (takes_effect || matches!(first, First::Begins)) =>
            {
                let fault = self.faults.all[i].clone();
                if fault.is(FaultKind::may_end_connections) {
                    if fault.nodes && !fault.is(FaultKind::stops) {
                        self.end_all_holds(seen.now);
                    }
                    for w in fault.workers {
                        self.end_holds(w, seen.now);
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
                        if op.f == F::Release
                            && let Some(g) = op.grant.and_then(|id| self.grants.get_mut(id))
                            && g.depth == 0
                        {
                            g.end_at(seen.now);
                        }
                    }
                }
            }
            _ => {}
        }
    }
}
