//! The types of the HTTP API, shared by the server, the client and the manifest language.

pub mod address;
pub mod blob;
pub mod headers;
pub mod json;
pub mod problem;
pub mod schema;
pub mod time;
pub mod view;
