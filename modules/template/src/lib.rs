//! Jinja templates and expressions. Agents render them, and so do members for plans and for templates
//! that are the same on all nodes. The Raft state machine never does.

mod ansible;
mod context;
mod environment;
mod expressions;
mod filters;
pub mod isolated;
mod job;
pub mod pattern;
#[cfg(test)]
mod tests;

pub use kraken_jinja as jinja;

pub use self::{
    expressions::Expressions,
    isolated::check,
    job::{Job, RENDERED_BYTES_MAX},
};
