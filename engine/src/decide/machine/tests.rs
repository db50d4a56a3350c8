//! The transition table, row by row.

mod braked;
mod chosen;
mod disruptive;
mod failing;
mod frozen;
mod handed;
mod in_flight;
mod kit;
mod properties;
mod resources;
