//! Modules that talk to Kubernetes and Prometheus.

pub(crate) mod kubernetes;
pub(crate) mod metrics;
