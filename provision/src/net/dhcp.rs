//! DHCP for machines that boot: parses requests and builds replies, also as a PXE proxy.

pub mod reply;
pub mod request;
#[cfg(test)]
mod tests;

use std::net::Ipv4Addr;

pub use dhcproto::v4::{MessageType, SERVER_PORT};

/// The address that a card is to have, and the mask of its network.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lease {
    /// The address.
    pub ip: Ipv4Addr,
    /// The subnet mask.
    pub mask: Ipv4Addr,
    /// The default gateway.
    pub gateway: Option<Ipv4Addr>,
}
