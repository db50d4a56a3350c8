//! Atomic file writes, private files and subprocesses, for every crate that needs them.

pub mod atomic_file;
pub mod private;
pub mod process;
