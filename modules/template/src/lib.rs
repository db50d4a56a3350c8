//! Jinja templates and expressions. Agents render them, and so do members for plans and for
//! templates that are the same on all nodes. The Raft state machine never does.

mod environment;
mod filters;
pub mod isolated;
mod job;
pub mod pattern;
#[cfg(test)]
mod tests;

pub use kraken_jinja as jinja;

pub use self::{
    isolated::check,
    job::{Job, RENDERED_BYTES_MAX, ansible::sample_variable, expressions::Expressions},
};
