//! `GET /metrics`, in the format of Prometheus.

use std::fmt;
use std::sync::Arc;

use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use prometheus_client::encoding::{EncodeMetric, MetricEncoder, prometheus_text};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::{MetricType, TypedMetric};
use prometheus_client::registry::Registry;

use super::{App, Caller};
use crate::raft::status;

/// `GET /metrics`. The registry is built for each request, so gauges are read on demand.
pub(super) async fn metrics(State(app): State<Arc<App>>, _: Caller) -> Response {
    let mut registry = Registry::with_prefix("raftlock");
    states(&mut registry, &app);
    counts(&mut registry, &app);
    node(&mut registry, &app);
    let mut out = String::new();
    // Writing to a string cannot fail.
    let _ = prometheus_text::encode(&mut out, &registry);
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], out).into_response()
}

/// One metric per group, in group order.
#[derive(Debug)]
struct ByGroup<M>(Vec<M>);

fn by_group<T, M>(groups: &[T], of: impl Fn(&T) -> M) -> ByGroup<M> {
    ByGroup(groups.iter().map(of).collect())
}

impl<M: EncodeMetric + TypedMetric> EncodeMetric for ByGroup<M> {
    fn encode(&self, mut encoder: MetricEncoder) -> fmt::Result {
        for (group, metric) in self.0.iter().enumerate() {
            metric.encode(encoder.encode_family(&[("group", group)])?)?;
        }
        Ok(())
    }

    fn metric_type(&self) -> MetricType {
        M::TYPE
    }
}

fn states(registry: &mut Registry, app: &App) {
    let mut gauge = |name: &str, help: &str, values: ByGroup<u64>| {
        registry.register(name, help, by_group(&values.0, |n| ConstGauge::new(*n)));
    };
    // Include the map's group, because no replica can be replaced without its leader.
    let rafts = status(&app.replicas);
    let leads = by_group(&rafts, |raft| (raft.leader == Some(app.config.id)).into());
    gauge("leader", "1 if this node leads the group", leads);
    gauge("term", "Raft term", by_group(&rafts, |raft| raft.term));
    let applied = by_group(&rafts, |raft| raft.applied.unwrap_or(0));
    gauge("applied_index", "Last applied log index", applied);
    let sizes = by_group(&app.groups, |group| group.shared.machine().counts()).0;
    let sessions = by_group(&sizes, |size| size.sessions);
    gauge("sessions", "Live sessions", sessions);
    let held = by_group(&sizes, |size| size.held);
    gauge("locks_held", "Locks with a holder", held);
    let waiters = by_group(&sizes, |size| size.waiting);
    gauge("waiters", "Clients in queues", waiters);
}

fn counts(registry: &mut Registry, app: &App) {
    let all: Vec<_> = app.groups.iter().map(|group| &group.shared.watch).collect();
    let grants = by_group(&all, |of| of.grants.clone());
    registry.register("grants", "Grants proposed by this node", grants);
    let releases = by_group(&all, |of| of.releases.clone());
    registry.register("releases", "Releases", releases);
    let expiries = by_group(&all, |of| of.expiries.clone());
    registry.register("sessions_expired", "Sessions that expired", expiries);
    let lost = by_group(&all, |of| of.expired_held.clone());
    registry.register("expired_while_held", "Grants whose session expired", lost);
    let broken = by_group(&all, |of| of.broken.clone());
    registry.register("broken", "Grants that an administrator took", broken);
    let commits = by_group(&all, |of| of.commits.0.clone());
    registry.register("commit_seconds", "From proposal to application", commits);
}

fn node(registry: &mut Registry, app: &App) {
    let help = "Requests refused, by the namespace that they were about";
    registry.register("refusals", help, app.refusals.counts.clone());
    let help = "Keepalives refused";
    registry.register("renew_failures", help, app.renew_failures.clone());
    let help = "Streams dropped because their client did not read";
    registry.register("slow_readers", help, app.slow_readers.clone());
    let help = "One write and sync of the log";
    registry.register("fsync_seconds", help, app.book.flushes().times.0.clone());
    let log = &app.book.flushes().log;
    let help = "Bytes of the disk that the log takes";
    registry.register("log_bytes", help, ConstGauge::new(log.bytes()));
    let help = "Segments of the log";
    registry.register("log_segments", help, ConstGauge::new(log.segments()));
    let help = "Entries that were written again, so that an older segment could go";
    registry.register("log_rewritten", help, ConstCounter::new(log.rewritten()));
}
