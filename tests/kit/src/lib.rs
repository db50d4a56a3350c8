//! Support for tests of the whole system: clusters of real processes of the very binary that ships,
//! conditions with a bound, readings of the machine's processes, and checks of what was written
//! against what is read.
//!
//! Tests wait for conditions with [`wait_until`] and [`PATIENCE`], and assert no speed.

pub mod appends;
pub mod browser;
pub mod chance;
pub mod cli;
pub mod clock;
pub mod cluster;
pub mod collector;
pub mod disk;
pub mod edge;
pub mod etcd;
mod failing;
pub mod history;
pub mod issuer;
pub mod job;
pub mod kube;
pub mod lab;
pub mod load;
pub mod lock;
pub mod page;
pub mod process;
pub mod pty;
pub mod release;
pub mod serial;
pub mod shell;
mod starve;
pub mod tool;
pub mod torture;
mod wait;
pub mod worlds;
pub mod writer;

pub use kraken_actors::ports;
pub use kraken_needs::{is_root, needs};

pub use self::wait::{PATIENCE, measured, wait_calmly, wait_until};
