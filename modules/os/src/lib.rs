//! Atomic file writes, private files, subprocesses and tar archives.

pub mod archive;
pub mod atomic_file;
pub mod private;
pub mod process;
