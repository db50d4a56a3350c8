//! Metrics: counted through the `metrics` facade by whoever has something to count, rendered here
//! in Prometheus's text form.

use std::{
    sync::{
        OnceLock,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use metrics::{counter, gauge, histogram};
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};

use crate::{
    openapi::{problems, table},
    problem::Problem,
};

/// Upper bounds of the buckets of request durations, in seconds.
const SECONDS_BUCKETS: [f64; 12] =
    [0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 5.0, 30.0];

/// The outcome of a write that was done.
pub(crate) const APPLIED: &str = "applied";

/// Times of requests that the recorder holds one by one, before it counts them into buckets.
const SAMPLES_MAX: usize = 4_096;

static RECORDER: OnceLock<PrometheusHandle> = OnceLock::new();
static SAMPLES: AtomicUsize = AtomicUsize::new(0);

/// The recorder of this process; the first call installs it.
pub(crate) fn recorder() -> PrometheusHandle {
    RECORDER.get_or_init(install).clone()
}

fn install() -> PrometheusHandle {
    let suffix = Matcher::Suffix("_seconds".to_owned());
    let builder = PrometheusBuilder::new();
    let builder = builder
        .set_buckets_for_metric(suffix, &SECONDS_BUCKETS)
        .unwrap_or_else(|_| PrometheusBuilder::new());
    let recorder = builder.build_recorder();
    let handle = recorder.handle();
    if metrics::set_global_recorder(recorder).is_err() {
        tracing::warn!("another metrics recorder is installed; /metrics shows gauges only");
    }
    describe();
    begin();
    handle
}

/// Has all be there from the start whose labels are known: what appears with its first count has no
/// rate before the second, and an alert would miss the first.
fn begin() {
    counter!("kraken_http_refused_connections_total").increment(0);
    let codes: Vec<&str> = problems::every().iter().map(Problem::code).collect();
    for outcome in codes.into_iter().chain([APPLIED]) {
        counter!("kraken_proposals_total", "outcome" => outcome).increment(0);
    }
    for operation in table::all() {
        for status in operation.statuses() {
            let (route, status) = (operation.name, status.to_string());
            counter!("kraken_http_requests_total", "route" => route, "status" => status)
                .increment(0);
        }
    }
    for open in ["kraken_http_connections", "kraken_http_streams"] {
        gauge!(open).increment(0.0);
    }
}

fn describe() {
    use metrics::{describe_counter, describe_gauge, describe_histogram};
    describe_counter!("kraken_http_requests_total", "Requests answered, by route and status");
    describe_histogram!("kraken_http_request_seconds", "Time until an answer starts, by route");
    describe_gauge!("kraken_http_connections", "Open connections of clients");
    describe_gauge!("kraken_http_streams", "Open streams of changes and events");
    describe_counter!("kraken_http_refused_connections_total", "Connections over the limit");
    describe_counter!("kraken_proposals_total", "Writes proposed here, by outcome");
    describe_gauge!("kraken_revision", "Revision of the last write that is applied here");
    describe_gauge!("kraken_raft_applied_index", "Last log index that is applied here");
    describe_gauge!("kraken_raft_log_index", "Last log index that is held here");
    describe_gauge!("kraken_raft_term", "Term of the quorum");
    describe_gauge!("kraken_raft_is_leader", "1 where this member leads");
    describe_gauge!("kraken_raft_has_leader", "1 where a leader is known");
    describe_gauge!("kraken_raft_members", "Members of the quorum");
    describe_gauge!("kraken_certificate_seconds_left", "Until this member's certificate expires");
    describe_gauge!("kraken_objects", "Objects in Cfg");
    describe_gauge!("kraken_nodes_attached", "Nodes whose link is up");
    describe_gauge!("kraken_objects_in_phase", "Objects by phase");
    describe_gauge!("kraken_events_arrived", "Events that have arrived here");
}

/// A request was answered.
pub(crate) fn answered(route: &'static str, status: u16, after: Duration) {
    let status = status.to_string();
    counter!("kraken_http_requests_total", "route" => route, "status" => status).increment(1);
    histogram!("kraken_http_request_seconds", "route" => route).record(after);
    // Else only a scrape does it, and a member that nobody scrapes grows with every request.
    if SAMPLES.fetch_add(1, Ordering::Relaxed).is_multiple_of(SAMPLES_MAX) {
        RECORDER.get().inspect(|recorder| recorder.run_upkeep());
    }
}

/// A write was proposed.
pub(crate) fn proposed(outcome: &'static str) {
    counter!("kraken_proposals_total", "outcome" => outcome).increment(1);
}

/// A connection was refused because there are too many.
pub(crate) fn refused() {
    counter!("kraken_http_refused_connections_total").increment(1);
}

/// Counts something up while it lives.
pub(crate) struct Alive(&'static str);

impl Alive {
    /// Counts one more of `name`.
    pub(crate) fn new(name: &'static str) -> Self {
        gauge!(name).increment(1.0);
        Self(name)
    }
}

impl Drop for Alive {
    fn drop(&mut self) {
        gauge!(self.0).decrement(1.0);
    }
}
