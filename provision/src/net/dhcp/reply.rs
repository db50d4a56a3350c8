//! What is answered to a client of DHCP: a function of what it asked and of Cfg, which any member
//! answers alike.
//!
//! | it sends | `serve` | `proxy` |
//! |---|---|---|
//! | DISCOVER | OFFER: its address, and what it loads | OFFER: what it loads, no address |
//! | REQUEST, of our offer or of none | ACK if it is its address, else NAK | nothing |
//! | REQUEST, of another's offer | nothing; told if it is another address | nothing |
//! | INFORM | ACK: what it loads | nothing |
//! | DECLINE | nothing; told: somebody else has its address | nothing |
//! | REQUEST at port 4011 | | ACK: what it loads |

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};

use dhcproto::{
    Encodable as _,
    v4::{
        CLIENT_PORT, DhcpOption, MIN_PACKET_SIZE, Message, MessageType, Opcode, OptionCode,
        SERVER_PORT, UnknownOption,
    },
};

use super::{
    Lease,
    request::{BY_HTTP, BY_TFTP, Client, IPXE, Request},
};

/// How long a system keeps its address without asking again, in seconds: a day.
const LEASE_SECONDS: u32 = 86_400;
/// Of iPXE's own options: that no proxy is to be waited for.
const NO_PROXY: [u8; 3] = [176, 1, 1];
/// Of the options of PXE (2.1, table 2-1): the file that is named is to be loaded, without a menu.
const NO_MENU: [u8; 4] = [6, 1, 8, 255];

/// Who answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Server {
    /// The server's own address.
    pub ip: Ipv4Addr,
    /// Where it serves scripts and loaders by HTTP.
    pub http: SocketAddr,
}

/// What becomes of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// Nothing is said.
    Silence,
    /// This is sent.
    Reply(Message, SocketAddrV4),
    /// The machine takes another address, from this server.
    Elsewhere(Ipv4Addr),
    /// The machine says that somebody else has its address.
    Taken,
}

impl Server {
    /// Answers where no other server does.
    pub fn serve(&self, request: &Request, lease: Lease) -> Answer {
        match (request.kind, request.server.filter(|server| *server != self.ip)) {
            (MessageType::Discover, _) => self.give(request, lease, MessageType::Offer),
            (MessageType::Request, Some(_)) if request.wants == Some(lease.ip) => Answer::Silence,
            (MessageType::Request, Some(server)) => Answer::Elsewhere(server),
            (MessageType::Request, None) if request.wants.or(request.has) == Some(lease.ip) => {
                self.give(request, lease, MessageType::Ack)
            }
            (MessageType::Request, None) => {
                let mut message = self.message(request, MessageType::Nak);
                if request.relay.is_some() {
                    // This has the relay agent broadcast it (RFC 2131, 4.3.2).
                    message.set_flags(request.flags.set_broadcast());
                }
                Answer::Reply(message, destination(request, None))
            }
            (MessageType::Inform, _) => {
                let mut message = self.message(request, MessageType::Ack);
                message.opts_mut().insert(DhcpOption::SubnetMask(lease.mask));
                self.name_file(request, &mut message);
                Answer::Reply(message, destination(request, request.has))
            }
            (MessageType::Decline, None) => Answer::Taken,
            _ => Answer::Silence,
        }
    }

    /// Answers beside another server, which gives the addresses. `from`: who asks at the port of
    /// proxies.
    pub fn stand_by(&self, request: &Request, from: Option<SocketAddrV4>) -> Answer {
        let (kind, to) = match (request.kind, from) {
            (MessageType::Discover, None) => (MessageType::Offer, destination(request, None)),
            (MessageType::Request | MessageType::Inform, Some(from)) => (MessageType::Ack, from),
            _ => return Answer::Silence,
        };
        let class = match request.client {
            Client::Other => return Answer::Silence,
            Client::Url(_) => BY_HTTP,
            Client::Ipxe | Client::Card(_) => BY_TFTP,
        };
        let mut message = self.message(request, kind);
        self.name_file(request, &mut message);
        message.opts_mut().insert(DhcpOption::ClassIdentifier(class.into()));
        if class == BY_TFTP {
            message.opts_mut().insert(DhcpOption::VendorExtensions(NO_MENU.into()));
        }
        if let Some(machine) = &request.machine {
            message.opts_mut().insert(DhcpOption::ClientMachineIdentifier(machine.clone()));
        }
        Answer::Reply(message, to)
    }

    /// The address of Cfg, and what is loaded with it.
    fn give(&self, request: &Request, lease: Lease, kind: MessageType) -> Answer {
        let mut message = self.message(request, kind);
        message.set_yiaddr(lease.ip);
        message.opts_mut().insert(DhcpOption::SubnetMask(lease.mask));
        if let Some(gateway) = lease.gateway.or(request.relay) {
            message.opts_mut().insert(DhcpOption::Router(vec![gateway]));
        }
        message.opts_mut().insert(DhcpOption::AddressLeaseTime(LEASE_SECONDS));
        if request.client == Client::Ipxe {
            message.opts_mut().insert(verbatim(IPXE, &NO_PROXY));
        }
        self.name_file(request, &mut message);
        // Who has an address hears what is sent there; who has none hears what all do.
        Answer::Reply(message, destination(request, request.has))
    }

    fn message(&self, request: &Request, kind: MessageType) -> Message {
        let none = Ipv4Addr::UNSPECIFIED;
        let relay = request.relay.unwrap_or(none);
        let mut message =
            Message::new_with_id(request.number, none, none, none, relay, &request.mac.0);
        // Collected with their codes, by which the library puts the relay agent's option last.
        let echoed = request.echoed.iter().map(|(code, data)| (*code, verbatim(*code, data)));
        message.set_opcode(Opcode::BootReply).set_flags(request.flags).set_opts(echoed.collect());
        message.opts_mut().insert(DhcpOption::MessageType(kind));
        message.opts_mut().insert(DhcpOption::ServerIdentifier(self.ip));
        message
    }

    /// Names the file that the client loads, and the server that has it.
    fn name_file(&self, request: &Request, message: &mut Message) {
        let Self { ip, http } = self;
        let file = match request.client {
            Client::Other => return,
            Client::Ipxe => format!("http://{http}/boot/{}", request.mac),
            Client::Card(loader) => loader.to_owned(),
            Client::Url(loader) => {
                message.opts_mut().insert(DhcpOption::ClassIdentifier(BY_HTTP.into()));
                format!("http://{http}/boot/loader/{loader}")
            }
        };
        message.set_siaddr(*ip).set_fname_str(file);
    }
}

fn verbatim(code: OptionCode, data: &[u8]) -> DhcpOption {
    DhcpOption::Unknown(UnknownOption::new(code, data.to_vec()))
}

/// The packet of a reply, padded to the size that old relays and cards need (RFC 1542, 2.1).
pub fn encode(message: &Message) -> Option<Vec<u8>> {
    let mut packet = message.to_vec().ok()?;
    packet.resize(packet.len().max(MIN_PACKET_SIZE), 0);
    Some(packet)
}

/// Where a reply goes: to the relay agent, to the client's address, or to all.
fn destination(request: &Request, address: Option<Ipv4Addr>) -> SocketAddrV4 {
    match request.relay {
        Some(relay) => SocketAddrV4::new(relay, SERVER_PORT),
        None => SocketAddrV4::new(address.unwrap_or(Ipv4Addr::BROADCAST), CLIENT_PORT),
    }
}
