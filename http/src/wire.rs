//! HTTP mechanics that hold no state: media types, queries, entity tags, responses, WebSockets.

pub(crate) mod gzip;
pub(crate) mod media;
pub(crate) mod offload;
pub(crate) mod origin;
pub(crate) mod query;
pub(crate) mod reply;
pub(crate) mod socket;
pub(crate) mod tags;
pub(crate) mod target;
