//! Implements the actions of an operator, who ends a client's hold or runs the servers'
//! maintenance.

use fencepost_history::FaultKind;
use fencepost_nemesis::ProcId;
use fencepost_reports::suite::{LineKind, ProofKind, TraceLine};
use fencepost_systems::system::Intervention;

use super::core::{Driver, Proved, Round, Stop};
use super::process::now;
use crate::cases::Actor::A;
use crate::cases::INTERVENTION;

impl Driver {
    pub(super) async fn intervene(&mut self, intervention: Intervention) -> Result<Proved, Stop> {
        self.still_holds(A, &self.name.clone()).await?;

        // The fault names only the holder. A fault of the servers would excuse its later claims.
        let holder = ProcId::Worker(A.worker() as u32);
        let fault = self.begin_fault(INTERVENTION.into(), FaultKind::Cut, vec![holder]);
        let removed = self.remove_hold(intervention).await;

        if let Ok(removed) = &removed {
            self.add_trace_event(format!(
                "has its hold ended by an operator, who removes {removed}"
            ));
        }
        let evidence = removed.map(|removed| format!("the operator removed {removed}"));
        let evidence = self.confirm(Some(fault), evidence);
        self.heal(Some(fault), |_| {});
        evidence
    }

    /// Ends client A's hold, and describes what was removed.
    async fn remove_hold(&mut self, intervention: Intervention) -> Result<String, Stop> {
        let operator = self.lock.operator;
        if !operator.offers(intervention) {
            return self.close_connections().await;
        }

        let cluster = self.servers.as_ref();
        let Some((cluster, service)) = cluster.and_then(|c| Some((c, c.service.as_ref()?))) else {
            return Err(Stop::NotApplicable("there are no servers".into()));
        };
        let removed = service.intervene(&cluster.host, intervention, &self.name);

        // A built-in operator does not fit every client's keys, or every server's login.
        removed.await.map_err(|why| {
            if operator.has_hook(intervention) && !operator.has_built_in_hooks {
                Stop::Missing(format!("the hook failed: {why}"))
            } else {
                Stop::OtherPath(format!("the built-in operator cannot end the hold: {why}"))
            }
        })
    }

    /// Ends the sessions of a lock that lasts as long as its connection.
    async fn close_connections(&mut self) -> Result<String, Stop> {
        let open: Vec<u64> = self.proxy().capture().open.keys().copied().collect();
        self.proxy().reset(Vec::new());

        let are_closed = |driver: &Driver| {
            let capture = driver.proxy().capture();
            let is_open = |connection| capture.open.contains_key(connection);
            (!open.iter().any(is_open)).then(|| "its connections".to_owned())
        };
        let deadline = now() + self.lock.timeout();
        self.wait(deadline, "A's connections close", are_closed)
            .await
    }

    /// Waits until client A has reported its loss, or every lease from before the loss has ended.
    pub(super) async fn await_renewal(&mut self) -> Result<Proved, Stop> {
        let time = if self.lock.facts.lease {
            self.lock.leases(1.3)
        } else {
            self.lock.silence()
        };

        let has_noticed = self
            .observe(now() + time, |driver| !driver.holds(A))
            .await?;
        if has_noticed {
            // A holder that is held up reaches its own deadline, whatever the operator has done.
            let lease = self.lock.lease;
            if self.recent_overload(lease) > lease / 4 {
                self.doubt(
                    Round::LongerLease,
                    "an overload may have made A give up its lock",
                )?;
            }
            return Ok(Proved(ProofKind::Response, "A reported the loss".into()));
        }
        let text = format!("A reported no loss in {:.2} s", time.as_secs_f64());
        Ok(Proved(ProofKind::Time, text))
    }

    /// Runs each maintenance task on the first server.
    pub(super) async fn maintain(&mut self) -> Result<Proved, Stop> {
        let cluster = self.servers.clone();
        let Some((cluster, service)) = cluster.and_then(|c| Some((c.clone(), c.service.clone()?)))
        else {
            return Err(Stop::NotApplicable("there are no servers".into()));
        };

        let (tasks, began) = (service.maintenance(), now());
        for task in &tasks {
            let done = service.maintain(&cluster.host, task, 0).await;
            done.map_err(|why| Stop::Missing(format!("the maintenance `{task}` failed: {why}")))?;
        }

        // A server may answer no client during its maintenance.
        let period = self.state.time(began)..self.state.time(now());
        self.state.meter.add_silence(period);

        let tasks = tasks.join(", ");
        self.add_trace_event(format!("has its servers maintained ({tasks})"));
        Ok(Proved(
            ProofKind::Response,
            format!("these tasks succeeded: {tasks}"),
        ))
    }

    fn add_trace_event(&mut self, text: String) {
        let line = TraceLine::new(self.state.time(now()), A.to_string(), LineKind::Event, text);
        self.extra_lines.push(line);
    }
}
