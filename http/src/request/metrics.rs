//! What the servers of this process count, for Prometheus.

use std::{sync::LazyLock, time::Duration};

use prometheus::{
    Gauge, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, Opts, Registry,
    core::Collector, proto::MetricFamily,
};
use warp::http::StatusCode;

use crate::problem::Problem;

/// Upper bounds of the buckets of request durations, in seconds.
const SECONDS_BUCKETS: [f64; 12] =
    [0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 5.0, 30.0];

/// The outcome of a write that was done.
pub(crate) const APPLIED: &str = "applied";

#[expect(clippy::expect_used, reason = "only a name in this file can be wrong")]
static METRICS: LazyLock<Metrics> = LazyLock::new(|| Metrics::new().expect("valid names"));

struct Metrics {
    all: Registry,
    requests: IntCounterVec,
    seconds: HistogramVec,
    proposals: IntCounterVec,
    refused: IntCounter,
    connections: IntGauge,
    streams: IntGauge,
    backup_interval: Gauge,
    backup_time: Gauge,
    backup_failures: IntCounter,
}

impl Metrics {
    fn new() -> prometheus::Result<Self> {
        let requests =
            Opts::new("kraken_http_requests_total", "Requests answered, by route and status");
        let seconds = HistogramOpts::new(
            "kraken_http_request_seconds",
            "Time until an answer starts, by route",
        );
        let proposals = Opts::new("kraken_proposals_total", "Writes proposed here, by outcome");
        let refused =
            Opts::new("kraken_http_refused_connections_total", "Connections over the limit");
        let connections = Opts::new("kraken_http_connections", "Open connections of clients");
        let streams = Opts::new("kraken_http_streams", "Open streams of changes and events");
        let interval =
            Opts::new("kraken_backup_interval_seconds", "Time between scheduled backups, or 0");
        let time =
            Opts::new("kraken_backup_timestamp_seconds", "When the newest one was saved, or 0");
        let failures = Opts::new("kraken_backup_failures_total", "Scheduled backups that failed");
        let (all, seconds) = (Registry::new(), seconds.buckets(SECONDS_BUCKETS.into()));
        Ok(Self {
            requests: register(&all, IntCounterVec::new(requests, &["route", "status"])?)?,
            seconds: register(&all, HistogramVec::new(seconds, &["route"])?)?,
            proposals: register(&all, IntCounterVec::new(proposals, &["outcome"])?)?,
            refused: register(&all, IntCounter::with_opts(refused)?)?,
            connections: register(&all, IntGauge::with_opts(connections)?)?,
            streams: register(&all, IntGauge::with_opts(streams)?)?,
            backup_interval: register(&all, Gauge::with_opts(interval)?)?,
            backup_time: register(&all, Gauge::with_opts(time)?)?,
            backup_failures: register(&all, IntCounter::with_opts(failures)?)?,
            all,
        })
    }
}

/// Creates the counters whose labels are known. One that appears with its first count has no rate
/// before the second, and an alert would miss the first.
pub(crate) fn initialize(
    problems: &[Problem],
    statuses: impl Iterator<Item = (&'static str, u16)>,
) {
    for outcome in problems.iter().map(Problem::code).chain([APPLIED]) {
        METRICS.proposals.with_label_values(&[outcome]);
    }
    for (route, status) in statuses {
        METRICS.requests.with_label_values(&[route, &status.to_string()]);
    }
}

/// Adds a metric to a registry, and gives it back.
pub(crate) fn register<M: Collector + Clone + 'static>(
    registry: &Registry,
    metric: M,
) -> prometheus::Result<M> {
    registry.register(Box::new(metric.clone())).map(|()| metric)
}

/// All that was counted so far.
pub(crate) fn counted() -> Vec<MetricFamily> {
    METRICS.all.gather()
}

/// A request was answered.
pub(crate) fn answered(route: &'static str, status: StatusCode, after: Duration) {
    METRICS.requests.with_label_values(&[route, status.as_str()]).inc();
    METRICS.seconds.with_label_values(&[route]).observe(after.as_secs_f64());
}

/// A write was proposed.
pub(crate) fn proposed(outcome: &'static str) {
    METRICS.proposals.with_label_values(&[outcome]).inc();
}

/// A connection was refused because there are too many.
pub(crate) fn refused() {
    METRICS.refused.inc();
}

/// What the member of this process reports about its scheduled backups.
pub mod backup_metrics {
    use std::{
        sync::Mutex,
        time::{Duration, SystemTime, UNIX_EPOCH},
    };

    use kraken_engine::model::mutex::lock;

    use super::METRICS;

    static FAILURE: Mutex<Option<String>> = Mutex::new(None);

    /// They are saved at this interval.
    pub fn scheduled(every: Duration) {
        METRICS.backup_interval.set(every.as_secs_f64());
    }

    /// The newest one is from this time, or there is none.
    pub fn saved(at: Option<SystemTime>) {
        let since = at.and_then(|it| it.duration_since(UNIX_EPOCH).ok()).unwrap_or_default();
        METRICS.backup_time.set(since.as_secs_f64().floor());
    }

    /// The schedule was checked. `failure` says why a backup that was due is not saved.
    pub fn checked(failure: Option<String>) {
        METRICS.backup_failures.inc_by(failure.is_some().into());
        *lock(&FAILURE) = failure;
    }

    /// Why the last one has failed, if it has.
    pub(crate) fn failure() -> Option<String> {
        lock(&FAILURE).clone()
    }
}

/// Counts something up while it lives.
pub(crate) struct Alive(&'static IntGauge);

impl Alive {
    /// Counts one more connection.
    pub(crate) fn connection() -> Self {
        Self::new(&METRICS.connections)
    }

    /// Counts one more stream.
    pub(crate) fn stream() -> Self {
        Self::new(&METRICS.streams)
    }

    fn new(gauge: &'static IntGauge) -> Self {
        gauge.inc();
        Self(gauge)
    }
}

impl Drop for Alive {
    fn drop(&mut self) {
        self.0.dec();
    }
}
