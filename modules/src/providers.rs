//! Providers, which create and destroy machines, and the module that calls them.

pub(crate) mod machines;
