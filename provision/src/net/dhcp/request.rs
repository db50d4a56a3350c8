//! What a client of DHCP says, as far as it matters here: RFC 2131 and 2132, for network cards
//! RFC 4578. What is no request of a machine with Ethernet is nothing.

use std::{collections::BTreeMap, net::Ipv4Addr};

use dhcproto::v4::{
    Flags, HType, MessageType, Opcode, OptionCode,
    borrowed::{DhcpOptionIterator, Message},
};
use kraken_types::address::Mac;

use crate::net::loaders::{BIOS, UEFI_ARM64, UEFI_X64};

/// The option that holds iPXE's own options.
pub(super) const IPXE: OptionCode = OptionCode::Unknown(175);
/// How clients that load something call themselves.
pub(super) const BY_TFTP: &[u8] = b"PXEClient";
pub(super) const BY_HTTP: &[u8] = b"HTTPClient";

/// What the client is to be told of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Client {
    /// iPXE: the script of its machine.
    Ipxe,
    /// A network card: this loader, by TFTP.
    Card(&'static str),
    /// UEFI that boots from URLs: this loader.
    Url(&'static str),
    /// A system that runs, or hardware for which there is no loader: nothing.
    Other,
}

impl Client {
    /// `class`: option 60. `system`: option 93, the first of the numbers of IANA's registry
    /// "Processor Architecture Types"; cards of old leave it out.
    fn of(class: &[u8], system: Option<u16>) -> Self {
        match system {
            None | Some(0) if class.starts_with(BY_TFTP) => Self::Card(BIOS),
            Some(7 | 9) if class.starts_with(BY_TFTP) => Self::Card(UEFI_X64),
            Some(11) if class.starts_with(BY_TFTP) => Self::Card(UEFI_ARM64),
            Some(16) if class.starts_with(BY_HTTP) => Self::Url(UEFI_X64),
            Some(19) if class.starts_with(BY_HTTP) => Self::Url(UEFI_ARM64),
            _ => Self::Other,
        }
    }
}

/// A request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    /// The message type.
    pub kind: MessageType,
    /// By which the client knows the answer again.
    pub(super) number: u32,
    pub(super) flags: Flags,
    /// The client's MAC address.
    pub mac: Mac,
    /// The address that it has.
    pub(super) has: Option<Ipv4Addr>,
    /// The address that it wants.
    pub(super) wants: Option<Ipv4Addr>,
    /// The server whose offer it takes.
    pub(super) server: Option<Ipv4Addr>,
    /// The kind of software that sent it.
    pub client: Client,
    /// What the machine calls itself, which a proxy says again (RFC 4578, 2.3).
    pub(super) machine: Option<Vec<u8>>,
    /// The address of the relay agent in the client's network, if one has passed it on.
    pub relay: Option<Ipv4Addr>,
    /// The options that a reply repeats (RFC 6842 and 3046).
    pub(super) echoed: Vec<(OptionCode, Vec<u8>)>,
}

impl Request {
    /// Reads a packet.
    pub fn read(packet: &[u8]) -> Option<Self> {
        // The library's typed options are not for hostile input: its decoder asserts their
        // lengths, and drops all options after a malformed one.
        let message = Message::new(packet).ok()?;
        let header = (message.opcode(), message.htype(), message.hlen());
        if header != (Opcode::BootRequest, HType::Eth, 6) {
            return None;
        }
        let mut options = BTreeMap::<OptionCode, Vec<u8>>::new();
        // A code that comes again continues its value (RFC 3396).
        message.opts().for_each(|it| options.entry(it.code()).or_default().extend(it.data()));
        let get = |code| options.get(&code).map(Vec::as_slice);
        let address = |code| <[u8; 4]>::try_from(get(code)?).ok().map(Ipv4Addr::from);
        let is_ipxe = runs_scripts(get(OptionCode::UserClass).unwrap_or_default(), get(IPXE));
        let echoed = [OptionCode::ClientIdentifier, OptionCode::RelayAgentInformation]
            .into_iter()
            .filter_map(|code| Some((code, get(code)?.to_vec())));
        let class = get(OptionCode::ClassIdentifier).unwrap_or_default();
        let system = get(OptionCode::ClientSystemArchitecture).and_then(<[u8]>::first_chunk);
        let system = system.copied().map(u16::from_be_bytes);
        let kind = get(OptionCode::MessageType)?.first().filter(|it| matches!(it, 1..=8))?;
        Some(Self {
            kind: MessageType::from(*kind),
            number: message.xid(),
            relay: Some(message.giaddr()).filter(|relay| !relay.is_unspecified()),
            echoed: echoed.collect(),
            flags: message.flags(),
            mac: Mac(*message.chaddr().first_chunk()?),
            has: Some(message.ciaddr()).filter(|has| !has.is_unspecified()),
            wants: address(OptionCode::RequestedIpAddress),
            server: address(OptionCode::ServerIdentifier),
            client: if is_ipxe { Client::Ipxe } else { Client::of(class, system) },
            machine: get(OptionCode::ClientMachineIdentifier).map(<[u8]>::to_vec),
        })
    }
}

/// Whether the client is an iPXE that can fetch by HTTP and boot Linux. Any other gets our loader.
fn runs_scripts(class: &[u8], features: Option<&[u8]>) -> bool {
    const HTTP: u8 = 19;
    const BZIMAGE: u8 = 24;
    const EFI: u8 = 36;
    let Some(features) = features else { return class.ends_with(b"iPXE") };
    let has = |code| DhcpOptionIterator::new(features).any(|it| u8::from(it.code()) == code);
    !class.ends_with(b"gPXE") && has(HTTP) && (has(BZIMAGE) || has(EFI))
}
