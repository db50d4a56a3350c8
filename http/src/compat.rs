//! The APIs of the systems that Kraken succeeds, one module each.

pub mod old;
