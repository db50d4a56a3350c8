//! Addresses for machines that no node describes.

use std::{fmt, net::Ipv4Addr, str::FromStr};

use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};

/// An address and the size of its network, written `10.1.0.101/16`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Subnet {
    /// The address, with its prefix length.
    pub net: Ipv4Net,
}

impl Subnet {
    /// Whether a machine of the network can have an address.
    pub fn holds(self, ip: Ipv4Addr) -> bool {
        self.net.network() < ip && ip < self.net.broadcast()
    }
}

impl FromStr for Subnet {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let read = || {
            let (ip, bits) = text.split_once('/')?;
            let bits = bits.trim().parse().ok().filter(|bits| (1..=30).contains(bits))?;
            Some(Self { net: Ipv4Net::new(ip.trim().parse().ok()?, bits).ok()? })
        };
        read()
            .ok_or_else(|| "write an address and the bits of its network, as 10.1.0.101/16".into())
    }
}

/// A range of addresses in one network, written `10.1.200.1-10.1.200.250/16`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Pool {
    first: Ipv4Addr,
    last: Subnet,
}

impl Pool {
    /// Its network.
    pub fn subnet(self) -> Subnet {
        self.last
    }

    /// Whether an address is one of it.
    pub fn contains(self, ip: Ipv4Addr) -> bool {
        (self.first..=self.last.net.addr()).contains(&ip)
    }

    /// All its addresses, from one that a number chooses: the same on every member, and soon a free
    /// one however many are taken.
    pub fn addresses(self, lot: u64) -> impl Iterator<Item = Ipv4Addr> {
        let (first, last) = (u32::from(self.first), u32::from(self.last.net.addr()));
        let start = first + u32::try_from(lot % u64::from(last - first + 1)).unwrap_or_default();
        (start..=last).chain(first..start).map(Ipv4Addr::from)
    }
}

impl TryFrom<String> for Pool {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let read = || {
            let (first, last) = text.split_once('-')?;
            let (first, last): (Ipv4Addr, Subnet) =
                (first.trim().parse().ok()?, last.parse().ok()?);
            (first <= last.net.addr() && last.holds(first) && last.holds(last.net.addr()))
                .then_some(Self { first, last })
        };
        read().ok_or_else(|| {
            format!("{text:?} is not a range within one network; write 10.1.200.1-10.1.200.250/16")
        })
    }
}

impl fmt::Display for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.first, self.last.net)
    }
}

impl From<Pool> for String {
    fn from(pool: Pool) -> Self {
        pool.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pool_is_a_range_of_hosts_of_one_network() {
        let pool = Pool::try_from("10.1.0.254 - 10.1.1.0/16".to_owned()).unwrap();
        assert_eq!(pool.to_string(), "10.1.0.254-10.1.1.0/16");
        assert_eq!(pool.subnet().net.netmask(), Ipv4Addr::new(255, 255, 0, 0));
        let all: Vec<String> = pool.addresses(4).map(|ip| ip.to_string()).collect();
        assert_eq!(all, ["10.1.0.255", "10.1.1.0", "10.1.0.254"]);
        for wrong in [
            "10.1.0.0/24",
            "10.1.0.1-10.1.0.9",
            "10.1.0.9-10.1.0.1/24",
            "10.1.0.0-10.1.0.9/24",
            "10.1.0.1-10.1.0.255/24",
            "10.1.0.1-10.1.1.9/24",
            "10.1.0.1-10.1.0.9/0",
        ] {
            assert!(Pool::try_from(wrong.to_owned()).is_err(), "{wrong}");
        }
    }
}
