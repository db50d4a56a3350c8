//! Atomic file writes, private files, subprocesses, tar archives and text files.

pub mod archive;
pub mod atomic_file;
pub mod private;
pub mod process;
pub mod text;
