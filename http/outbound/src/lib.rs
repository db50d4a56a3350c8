//! The HTTP client for all outgoing requests: to members, BMCs, Kubernetes, Prometheus, identity
//! providers, trace collectors and download servers.
//!
//! It adds Kraken's TLS and proxy settings to the connection pool of hyper-util. Callers set their
//! own deadlines and decide what to retry.

mod client;
mod connector;
pub mod download;
mod error;
mod options;
mod proxy;
#[cfg(test)]
mod tests;

pub use self::{
    client::{Client, read_body},
    error::{BoxError, ConnectError, Error, root_cause},
    options::{Options, Trust},
    proxy::{Proxies, is_loopback},
};
