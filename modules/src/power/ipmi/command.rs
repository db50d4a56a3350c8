//! The commands that a BMC is given (IPMI 2.0, chapters 22 and 28), and what it may answer.

use super::frame::Request;
use crate::power::driver::{Failure, Order};

/// The groups of commands.
const CHASSIS: u8 = 0x00;
const APPLICATION: u8 = 0x06;

/// A command, and whether the order has failed if this one does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Step {
    /// The command.
    pub(super) request: Request,
    /// Not every BMC knows it, and it is enough to have tried.
    pub(super) is_optional: bool,
}

fn request(function: u8, command: u8, data: &[u8]) -> Request {
    Request { function, lun: 0, command, data: data.to_vec() }
}

/// Whether the BMC speaks IPMI 2.0 on the channel that the question comes by.
pub(super) fn capabilities() -> Request {
    request(APPLICATION, 0x38, &[0x8e, 3])
}

/// Whether an answer to [`capabilities`] says that IPMI 2.0 is spoken.
pub(super) fn speaks_2(data: &[u8]) -> bool {
    matches!(data, [_, kinds, _, extended, ..] if kinds & 0x80 != 0 && extended & 0x02 != 0)
}

/// Raises the privilege of a new session, which begins as that of a user who only looks.
pub(super) fn operator() -> Request {
    request(APPLICATION, 0x3b, &[3])
}

/// Starts serial-over-LAN in this session, encrypted and signed (24.1).
pub(super) fn activate_console() -> Request {
    request(APPLICATION, 0x48, &[1, 1, 0xc6, 0, 0, 0])
}

/// Ends serial-over-LAN, in whichever session.
pub(super) fn deactivate_console() -> Request {
    request(APPLICATION, 0x49, &[1, 1, 0, 0, 0, 0])
}

/// Ends a session.
pub(super) fn close(session: u32) -> Request {
    request(APPLICATION, 0x3c, &session.to_le_bytes())
}

/// Asks for the state of the power, which is the first bit of the answer.
pub(super) fn status() -> Request {
    request(CHASSIS, 0x01, &[])
}

/// What carries an order out. Machines start by UEFI unless `is_bios`.
pub(super) fn steps(order: Order, is_bios: bool) -> Vec<Step> {
    let must = |command, data: &[u8]| Step {
        request: request(CHASSIS, command, data),
        is_optional: false,
    };
    let may = |command, data| Step { is_optional: true, ..must(command, data) };
    match order {
        Order::Off => vec![must(0x02, &[0])],
        Order::On => vec![must(0x02, &[1])],
        Order::Cycle => vec![must(0x02, &[2])],
        Order::Reset => vec![must(0x02, &[3])],
        Order::Shutdown => vec![must(0x02, &[5])],
        // The firmware is to take notice of what is valid for the next start only, by PXE.
        Order::BootFromNetwork => {
            let valid = if is_bios { 0x80 } else { 0xa0 };
            // The first stops the timer that clears the flags after 60 seconds.
            vec![
                may(0x08, &[3, 0x08]),
                may(0x08, &[4, 1, 1]),
                must(0x08, &[5, valid, 0x04, 0, 0, 0]),
            ]
        }
        // Four minutes anywhere, and for good where that is known.
        Order::Light(true) => vec![must(0x04, &[240]), may(0x04, &[0, 1])],
        Order::Light(false) => vec![must(0x04, &[0])],
    }
}

/// What a code other than 0 says (table 5-2).
pub(super) fn meaning(code: u8) -> String {
    let text = match code {
        0xc0 => "it is busy",
        0xc1 | 0xc2 => "it does not support the command",
        0xc3 => "it timed out",
        0xc7..=0xc9 | 0xcc => "it rejected the command's data",
        0xd4 => "the user lacks the privilege: make it an OPERATOR",
        0xd5 | 0xd6 => "not possible in its present state",
        _ => return format!("code {code:#04x}"),
    };
    text.to_owned()
}

/// Whether a request is a power cycle or a reset, which must not be sent twice.
pub(super) fn is_restart(request: &Request) -> bool {
    matches!((request.function, request.command, &*request.data), (CHASSIS, 0x02, [2 | 3]))
}

/// The kind of failure that a completion code stands for.
pub(super) fn failure(request: &Request, code: u8) -> fn(String) -> Failure {
    match code {
        0xc3 | 0xce if is_restart(request) => Failure::Silent,
        0xc0 | 0xc3 | 0xd0..=0xd2 => Failure::Busy,
        0xd5 if is_restart(request) => Failure::Busy,
        0xc1 | 0xc2 | 0xc9 | 0xcc => Failure::Permanent,
        _ => Failure::Failed,
    }
}
