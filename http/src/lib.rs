//! The edge: HTTP routes over the quorum and the state of a member, streams of changes and events,
//! and the one client of all that speaks to them.
//!
//! Nothing is decided here. A request becomes a proposal to the quorum or a reading of it; what is
//! flat inside becomes nested JSON ([`json`], [`view`]), and what goes wrong becomes a [`problem`].

mod access;
mod api;
pub mod blobs;
pub mod boot;
mod call;
pub mod client;
pub mod declaration;
mod document;
pub mod download;
mod dry_run;
mod fields;
mod front;
mod guard;
mod gzip;
mod hub;
pub mod images;
pub mod json;
mod manifest_schema;
mod media;
mod memory;
mod metrics;
mod offload;
pub mod old;
mod openapi;
mod origin;
pub mod problem;
pub mod provider;
mod query;
mod reply;
mod routes;
mod sense;
mod server;
mod socket;
mod spans;
pub mod state_file;
mod stream;
mod tags;
mod target;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
pub mod time;
pub mod view;
mod warnings;

pub use self::{
    api::{Api, Meaning},
    dry_run::{Declares, DryRun, Kind, Line, Outlook, Planned, WAVES_SHOWN_MAX, WaveView},
    origin::{NoOrigin, ORIGINS_MAX, Origin},
    reply::{Warned, Written},
    routes::{BlobsView, Checked, ConsoleView, HeldView, ImageView, ObjectPlan},
    server::{
        BODY_BYTES_MAX, DRAIN_TIMEOUT, Limits, Options, ServeError, Server, serve, serve_on,
        serve_with, serve_with_old,
    },
};
