//! How members talk: TCP, one connection a purpose, bounded frames, answers paired by number.

mod coalesce;
mod link;
mod moves;
mod network;
mod server;
#[cfg(test)]
mod tests;
mod wire;

pub(crate) use self::{
    link::{Connection, Link, LinkError},
    network::{Factory, Links, encoded, stranger},
    server::{Caller, Service, accept},
    wire::{Candidacy, Channel, Greeting, Hello, Reply, Request, VERSION},
};
