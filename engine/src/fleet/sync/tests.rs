//! The protocol, held to its two tables, to its bounds, to its bytes, and to a link that breaks.

mod admission;
mod below;
mod cached;
mod child;
mod delta;
pub(in crate::fleet) mod kit;
mod levels;
mod link;
mod lost;
mod namesake;
mod orders;
mod pace;
mod parent;
mod subscriptions;
mod views;
mod wire;
