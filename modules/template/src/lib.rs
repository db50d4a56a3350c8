//! Jinja templates for files. Agents render them, and so do members for plans and for templates
//! that are the same on all nodes. The Raft state machine never does.

mod environment;
mod filters;
pub mod isolated;
mod job;
#[cfg(test)]
mod tests;

pub use self::{
    isolated::check,
    job::{Job, RENDERED_BYTES_MAX},
};
