//! Modules that manage the node on which they run.

pub mod exec;
pub mod file;
pub mod host;
pub mod service;
pub mod thermal;
