//! The network of `up --bridge`: a bridge of its own on this host, on which members have addresses
//! and answer DHCP, and machines are plugged in. Nothing else is on it, and it leads nowhere.

use std::{
    io::ErrorKind,
    net::{Ipv4Addr, SocketAddr},
    os::{
        fd::OwnedFd,
        linux::net::SocketAddrExt as _,
        unix::{
            net::{self as unix, UnixDatagram},
            process::CommandExt as _,
        },
    },
    process::{Child, Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::Context as _;
use nix::unistd::Uid;

use crate::exit::Failure;

/// What it is called.
pub(super) const BRIDGE: &str = "kraken-up";
/// Its own address, which otherwise would change with what is plugged in.
const MAC: &str = "52:54:00:4b:ff:00";
/// The network: one that is set aside for tests (RFC 2544), so that no other is cut off. Members
/// come first in it, then machines.
const NETWORK: [u8; 3] = [198, 18, 75];
pub(super) const MASK: Ipv4Addr = Ipv4Addr::new(255, 255, 255, 0);
const MASK_BITS: u8 = 24;
/// The ports of members on it: each has an address of its own.
const SYNC_PORT: u16 = 3144;
const BOOT_PORT: u16 = 3145;
/// Takes the bridge away once nobody holds its standard input any more, however that came.
const REMOVE: &str = "trap '' HUP INT TERM; cat >/dev/null; exec ip link delete \"$0\"";
/// How long the claim is waited for. The remover of the last bridge may still be at work, and a
/// child process holds a copy of the claim until it has started its program.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(3);

/// The address of a member or of a machine, from 1 through both.
pub(super) fn address(number: usize) -> Ipv4Addr {
    let [one, two, three] = NETWORK;
    Ipv4Addr::new(one, two, three, u8::try_from(number).unwrap_or_default())
}

/// Where a member serves agents, and machines that boot.
pub(super) fn ports(member: usize) -> (SocketAddr, SocketAddr) {
    let at = |port| SocketAddr::from((address(member), port));
    (at(SYNC_PORT), at(BOOT_PORT))
}

/// Refuses who may make no network.
pub(super) fn check_rights() -> Result<(), Failure> {
    if Uid::effective().is_root() {
        return Ok(());
    }
    Err(Failure::usage("--bridge creates a network, which needs root"))
}

/// The bridge, until dropped, or until this process ends.
#[derive(Debug)]
pub(super) struct Bridge(Child);

impl Bridge {
    /// Makes it, with the addresses of so many members.
    pub(super) fn make(members: usize) -> Result<Self, Failure> {
        check_rights()?;
        let claim = claim()?;
        // One that nobody claims was left by a process that was killed together with its remover.
        if exists() {
            ip(&["link", "delete", BRIDGE])?;
        }
        ip(&["link", "add", BRIDGE, "address", MAC, "type", "bridge"])?;
        let mut remover = Command::new("sh");
        remover.args(["-c", REMOVE, BRIDGE]).stdin(Stdio::piped()).process_group(0);
        // The remover holds the claim, so that it never removes the bridge of a successor.
        remover.stdout(claim);
        let bridge = match remover.spawn() {
            Ok(remover) => Self(remover),
            Err(error) => {
                ip(&["link", "delete", BRIDGE])?;
                return Err(anyhow::Error::new(error).context("cannot run sh").into());
            }
        };
        for member in 1..=members {
            let address = format!("{}/{MASK_BITS}", address(member));
            ip(&["address", "add", &address, "dev", BRIDGE])?;
        }
        ip(&["link", "set", BRIDGE, "up"])?;
        Ok(bridge)
    }
}

impl Drop for Bridge {
    fn drop(&mut self) {
        drop(self.0.stdin.take());
        // It ends by itself; what went wrong it has said.
        drop(self.0.wait());
    }
}

/// Claims the bridge by an abstract socket: that is known in the same network namespace, and
/// ends with its holder.
fn claim() -> Result<OwnedFd, Failure> {
    let name = unix::SocketAddr::from_abstract_name(BRIDGE).context("cannot claim the bridge")?;
    let began = Instant::now();
    while began.elapsed() < CLAIM_TIMEOUT {
        match UnixDatagram::bind_addr(&name) {
            Err(error) if error.kind() == ErrorKind::AddrInUse => sleep(CLAIM_TIMEOUT / 100),
            socket => return Ok(socket.context("cannot claim the bridge")?.into()),
        }
    }
    Err(Failure::failed("another `kraken up --bridge` is running").hint("stop it first"))
}

fn exists() -> bool {
    ip(&["link", "show", BRIDGE]).is_ok()
}

/// Runs ip(8).
fn ip(words: &[&str]) -> Result<(), Failure> {
    let ended = Command::new("ip").args(words).stdin(Stdio::null()).output();
    let ended = ended.context("cannot run ip, of the package iproute2")?;
    if ended.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&ended.stderr).trim().to_owned();
    Err(Failure::failed(format!("ip {}: {said}", words.join(" "))))
}

#[cfg(test)]
mod tests {
    use kraken_testkit::{is_root, lock::Lock, needs, tool};

    use super::*;

    #[test]
    fn a_bridge_is_refused_while_it_is_in_use_and_replaced_once_it_is_left_behind() {
        if !needs("root and iproute2", is_root() && tool::has("ip")).unwrap() {
            return;
        }
        // The other tests that make this bridge take the whole machine.
        let _lock = Lock::share().unwrap();
        let mut first = Bridge::make(1).unwrap();
        let refused = Bridge::make(1).unwrap_err();
        assert!(refused.words().unwrap().starts_with("another `kraken up --bridge` is running"));
        first.0.kill().unwrap();
        drop(first);
        assert!(exists());
        drop(Bridge::make(1).unwrap());
        assert!(!exists());
    }
}
