//! MAC and IPv4 addresses of machines.

use std::{fmt, net::Ipv4Addr};

use kraken_engine::model::id::Name;

/// An address of Ethernet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mac(pub [u8; 6]);

impl Mac {
    /// Reads six bytes as hexadecimal digits, with colons, hyphens or nothing between. iPXE writes
    /// colons as `%3A`.
    pub fn read(text: &str) -> Option<Self> {
        let text = text.replace("%3A", "").replace("%3a", "");
        let digits: String = text.chars().filter(|c| !matches!(c, ':' | '-')).collect();
        let is_hex = digits.len() == 12 && digits.bytes().all(|b| b.is_ascii_hexdigit());
        let number = u64::from_str_radix(&digits, 16).ok().filter(|_| is_hex)?;
        let [_, _, mac @ ..] = number.to_be_bytes();
        Some(Self(mac))
    }

    /// Whether a card can have it: it is neither all zeros nor the broadcast address.
    pub fn is_assignable(self) -> bool {
        ![[0; 6], [u8::MAX; 6]].contains(&self.0)
    }

    /// As the name of an object: with hyphens.
    pub fn name(self) -> Name {
        Name::constant(&self.to_string().replace(':', "-"))
    }
}

impl fmt::Display for Mac {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.map(|byte| format!("{byte:02x}")).join(":"))
    }
}

/// Checks that a host can have an address. A /31 or /32 network reserves none (RFC 3021).
pub fn check_host(ip: Ipv4Addr, mask: Ipv4Addr) -> Result<(), String> {
    let reserves = u32::from(mask).count_zeros() > 1;
    let role = if ip.is_unspecified() || ip.is_loopback() || ip.is_multicast() {
        "a reserved"
    } else if reserves && ip == ip & mask {
        "the network"
    } else if reserves && ip == ip | !mask {
        "the broadcast"
    } else {
        return Ok(());
    };
    Err(format!("{ip} is {role} address, which DHCP does not offer; choose another"))
}

/// Whether an address is a network mask: ones, then zeros.
pub fn is_mask(mask: Ipv4Addr) -> bool {
    (!u32::from(mask)).wrapping_add(1).is_power_of_two()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mac_is_read_as_people_and_loaders_write_it() {
        let by_ipxe = "52%3A54%3A00%3Aab%3Acd%3A0f";
        for text in ["52:54:00:ab:CD:0f", "52-54-00-ab-cd-0f", "525400abcd0f", by_ipxe] {
            assert_eq!(Mac::read(text).unwrap().to_string(), "52:54:00:ab:cd:0f");
        }
        for text in ["", "52:54:00:ab:cd", "52:54:00:ab:cd:0g", "+25400abcd0f", "525400abcd0f00"] {
            assert_eq!(Mac::read(text), None, "{text}");
        }
    }
}
