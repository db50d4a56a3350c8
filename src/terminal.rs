//! Output for people and scripts: the console, formats, tables and times.

pub(crate) mod age;
pub(crate) mod console;
pub(crate) mod look;
pub(crate) mod output;
pub(crate) mod printable;
pub(crate) mod risk;
pub(crate) mod table;
