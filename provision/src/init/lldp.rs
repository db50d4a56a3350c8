//! Which switch and port a machine is plugged into, as the switch announces by LLDP (IEEE 802.1AB),
//! usually every 30 seconds.

use std::io::Read as _;

use socket2::{Domain, Socket, Type};

const ETHERTYPE: u16 = 0x88cc;
/// Types of fields.
const END: u8 = 0;
const CHASSIS: u8 = 1;
const PORT: u8 = 2;
const SYSTEM_NAME: u8 = 5;

/// Hears announcements on all cards that are up, and sends nothing.
pub(super) struct Listener {
    socket: Option<Socket>,
    last: Option<(String, String)>,
}

impl Listener {
    /// One that hears nothing where the kernel has no packet sockets.
    pub(super) fn open() -> Self {
        let protocol = i32::from(ETHERTYPE.to_be()).into();
        let socket = Socket::new(Domain::PACKET, Type::DGRAM.nonblocking(), Some(protocol));
        Self { socket: socket.ok(), last: None }
    }

    /// The switch and the port that were announced last.
    pub(super) fn neighbour(&mut self) -> Option<(String, String)> {
        let mut frame = [0; 1_500];
        while let Ok(length) = self.socket.as_mut()?.read(&mut frame) {
            self.last = read(&frame[..length]).or(self.last.take());
        }
        self.last.clone()
    }
}

/// Each field has 7 bits of type and 9 of length. Ids begin with a byte that says their sort.
fn read(mut rest: &[u8]) -> Option<(String, String)> {
    let (mut chassis, mut name, mut port) = (None, None, None);
    while let Some(([high, low], after)) = rest.split_first_chunk() {
        let (value, after) =
            after.split_at_checked(usize::from(high & 1) << 8 | usize::from(*low))?;
        match high >> 1 {
            END => break,
            CHASSIS => chassis = value.get(1..),
            PORT => port = value.get(1..),
            SYSTEM_NAME if !value.is_empty() => name = Some(value),
            _ => {}
        }
        rest = after;
    }
    Some((shown(name.or(chassis)?), shown(port?)))
}

/// A name as it is, an address in hexadecimal digits.
fn shown(id: &[u8]) -> String {
    if id.iter().all(|byte| matches!(byte, b' '..=b'~')) {
        return String::from_utf8_lossy(id).into_owned();
    }
    id.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(":")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_switch_is_known_by_its_name_or_else_by_its_address() {
        let frame = b"\x02\x07\x04\x02\0\0\0\0\x09\x04\x07\x05Eth1/7\x06\x02\0\x78\x0a\x03sw1\0\0";
        assert_eq!(read(frame), Some(("sw1".into(), "Eth1/7".into())));
        assert_eq!(read(&frame[..22]), Some(("02:00:00:00:00:09".into(), "Eth1/7".into())));
        assert!((0..18).all(|cut| read(&frame[..cut]).is_none()));
    }
}
