//! Atomic file writes and subprocesses, for every crate that needs them.

pub mod atomic_file;
pub mod process;
