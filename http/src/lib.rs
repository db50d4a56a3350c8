//! The HTTP server of a member: the API, its streams of changes and events, the web page and the
//! routes of network boot. The client and the API types are re-exported from their own crates.
//!
//! Nothing is decided here. A request becomes a proposal to the quorum or a reading of it; what is
//! flat inside becomes nested JSON ([`view`]), and what goes wrong becomes a [`problem`].

mod api;
pub mod boot;
mod compat;
pub mod problem;
mod request;
mod server;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod v1;
mod wire;

pub use kraken_client as client;
pub use kraken_provision::image::blobs;
pub use kraken_types::view;
pub use request::metrics::backup_metrics;

pub use self::{
    api::{Api, images, serial},
    compat::old,
    request::limits::{BODY_BYTES_MAX, Limits},
    server::{
        CompatListeners, DRAIN_TIMEOUT, Options, ServeError, Server, serve, serve_on, serve_with,
        serve_with_compat,
    },
    wire::origin::{NoOrigin, ORIGINS_MAX, Origin},
};
