//! How a session comes about, and what is said in it (IPMI 2.0, 13.17 to 13.32): functions from
//! bytes to values. Each side proves that it knows the password, which never crosses the wire.

use super::{
    frame::{self, Frame, kind},
    suite::{self, BLOCK, Suite},
};

/// The privilege that is asked for, by the user's name alone: an operator may switch.
const ROLE: u8 = 0x10 | 3;
/// Bytes of the constants that keys of a session are made from.
const CONSTANT: usize = 20;

/// Why no session comes about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refusal {
    /// The BMC says so, by a status of table 13-15.
    #[error("it answers with status {0:#04x}")]
    Status(u8),
    /// What it sends cannot be read.
    #[error("its response is not valid IPMI 2.0")]
    Garbled,
    /// It knows another password for the user.
    #[error("the password is wrong")]
    Password,
    /// It makes keys of something that we do not know.
    #[error("it requires a BMC key (K_g) in addition to the password")]
    Key,
}

impl Refusal {
    /// Whether another suite might do: the algorithms are not known there.
    pub(super) fn is_of_suite(self) -> bool {
        matches!(self, Self::Status(0x03..=0x07 | 0x10 | 0x11))
    }

    /// Whether the user or the password is refused.
    pub(super) fn is_of_secret(self) -> bool {
        matches!(self, Self::Status(0x09 | 0x0a | 0x0c | 0x0d) | Self::Password)
    }

    /// Whether all sessions are taken: the next try may succeed.
    pub(super) fn is_for_now(self) -> bool {
        matches!(self, Self::Status(0x01 | 0x02 | 0x08 | 0x0b))
    }
}

/// What this side brings to a new session.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Console<'a> {
    /// With what it is kept secret.
    pub(super) suite: Suite,
    /// How the session is numbered here.
    pub(super) id: u32,
    /// Drawn for it.
    pub(super) random: [u8; 16],
    /// The user, of at most 16 bytes.
    pub(super) user: &'a [u8],
    /// The password, of at most 20 bytes.
    pub(super) password: &'a [u8],
}

/// What the BMC brings to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Bmc {
    /// How the session is numbered there.
    pub(super) id: u32,
    /// Drawn for it.
    pub(super) random: [u8; 16],
    /// The machine's own number.
    pub(super) guid: [u8; 16],
}

/// Takes the status off an answer that repeats `tag`; nothing if it answers something else.
fn status(payload: &[u8], tag: u8) -> Option<Result<&[u8], Refusal>> {
    let (&[told, status], rest) = payload.split_first_chunk()?;
    let read = if status == 0 { Ok(rest) } else { Err(Refusal::Status(status)) };
    (told == tag).then_some(read)
}

impl Console<'_> {
    /// Asks for a session.
    pub(super) fn open(&self, tag: u8) -> Vec<u8> {
        let mut payload = [&[tag, ROLE & 0x0f, 0, 0], self.id.to_le_bytes().as_slice()].concat();
        for (sort, algorithm) in (0..).zip(self.suite.algorithms()) {
            payload.extend([sort, 0, 0, 8, algorithm, 0, 0, 0]);
        }
        frame::open(kind::OPEN, &payload)
    }

    /// How the BMC numbered the session.
    pub(super) fn opened(&self, tag: u8, payload: &[u8]) -> Option<Result<u32, Refusal>> {
        let read = |rest: &[u8]| {
            let (ours, rest) = rest.get(2..)?.split_first_chunk()?;
            let (theirs, rest) = rest.split_first_chunk()?;
            let algorithms = [4, 12, 20].map(|at| rest.get(at).copied());
            let same = algorithms == self.suite.algorithms().map(Some);
            (u32::from_le_bytes(*ours) == self.id && same).then(|| u32::from_le_bytes(*theirs))
        };
        let rest = status(payload, tag)?;
        Some(rest.and_then(|rest| read(rest).ok_or(Refusal::Garbled)))
    }

    /// The role, and the user with its length, as all codes have them.
    fn who(&self) -> Vec<u8> {
        let len = u8::try_from(self.user.len()).unwrap_or(u8::MAX);
        [&[ROLE, len], self.user].concat()
    }

    /// Tells who wants in (RAKP 1).
    pub(super) fn rakp1(&self, tag: u8, bmc: u32) -> Vec<u8> {
        let head = [&[tag, 0, 0, 0], bmc.to_le_bytes().as_slice(), &self.random].concat();
        let who = self.who();
        let (role, user) = who.split_at(1);
        frame::open(kind::RAKP1, &[&head, role, &[0, 0], user].concat())
    }

    /// What the BMC brings, once it has proved that it knows the password (RAKP 2).
    pub(super) fn rakp2(&self, tag: u8, id: u32, payload: &[u8]) -> Option<Result<Bmc, Refusal>> {
        let read = |rest: &[u8]| {
            let (ours, rest) = rest.get(2..)?.split_first_chunk()?;
            let (random, rest) = rest.split_first_chunk()?;
            let (guid, code) = rest.split_first_chunk()?;
            let ours = u32::from_le_bytes(*ours) == self.id;
            ours.then_some((Bmc { id, random: *random, guid: *guid }, code.to_vec()))
        };
        let proved = |(bmc, code): (Bmc, Vec<u8>)| {
            let ids = [self.id.to_le_bytes(), id.to_le_bytes()].concat();
            let parts = [&ids, self.random.as_slice(), &bmc.random, &bmc.guid, &self.who()];
            let whole = code.len() == self.suite.code_len();
            let proved = whole && self.suite.proves(self.password, &parts, &code);
            if proved { Ok(bmc) } else { Err(Refusal::Password) }
        };
        let rest = status(payload, tag)?;
        Some(rest.and_then(|rest| read(rest).ok_or(Refusal::Garbled)).and_then(proved))
    }

    /// Proves that this side knows the password, too (RAKP 3).
    pub(super) fn rakp3(&self, tag: u8, bmc: &Bmc) -> Vec<u8> {
        let parts = [bmc.random.as_slice(), &self.id.to_le_bytes(), &self.who()];
        let code = self.suite.code(self.password, &parts);
        let head = [&[tag, 0, 0, 0], bmc.id.to_le_bytes().as_slice()].concat();
        frame::open(kind::RAKP3, &[head, code].concat())
    }

    /// The session, if the BMC has made the same keys of it (RAKP 4).
    pub(super) fn rakp4(
        &self,
        tag: u8,
        bmc: &Bmc,
        payload: &[u8],
    ) -> Option<Result<Session, Refusal>> {
        let read = |rest: &[u8]| {
            let (ours, code) = rest.get(2..)?.split_first_chunk()?;
            (u32::from_le_bytes(*ours) == self.id).then(|| code.to_vec())
        };
        let made = |code: Vec<u8>| {
            let parts = [self.random.as_slice(), &bmc.random, &self.who()];
            let key = self.suite.code(self.password, &parts);
            let parts = [self.random.as_slice(), &bmc.id.to_le_bytes(), &bmc.guid];
            // Some BMCs send the whole code, or padding after it.
            if !code
                .get(..self.suite.signature_len())
                .is_some_and(|code| self.suite.proves(&key, &parts, code))
            {
                return Err(Refusal::Key);
            }
            Ok(Session::new(self.suite, self.id, bmc.id, &key))
        };
        let rest = status(payload, tag)?;
        Some(rest.and_then(|rest| read(rest).ok_or(Refusal::Garbled)).and_then(made))
    }
}

/// An open session.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Session {
    suite: Suite,
    /// How it is numbered here.
    console: u32,
    /// How it is numbered there.
    pub(super) bmc: u32,
    signing: Vec<u8>,
    encrypting: [u8; BLOCK],
}

impl Session {
    /// A session that was just agreed on, with its key.
    pub(super) fn new(suite: Suite, console: u32, bmc: u32, key: &[u8]) -> Self {
        let derived = |byte: u8| suite.code(key, &[[byte; CONSTANT].as_slice()]);
        let encrypting = derived(2).first_chunk().copied().unwrap_or_default();
        Self { suite, console, bmc, signing: derived(1), encrypting }
    }

    /// A packet with a message. Its number grows with each, from 1; `start` is drawn anew.
    pub(super) fn seal(&self, sequence: u32, start: [u8; BLOCK], message: &[u8]) -> Vec<u8> {
        self.seal_as(kind::MESSAGE, sequence, start, message)
    }

    /// The same with a payload of any kind.
    pub(super) fn seal_as(
        &self,
        kind: u8,
        sequence: u32,
        start: [u8; BLOCK],
        message: &[u8],
    ) -> Vec<u8> {
        let payload = suite::encrypt(self.encrypting, start, message);
        frame::sealed(kind, self.bmc, sequence, &payload, |signed| {
            let mut signature = self.suite.code(&self.signing, &[signed]);
            signature.truncate(self.suite.signature_len());
            signature
        })
    }

    /// The message in a packet of this session; nothing of any other, or if it is forged.
    pub(super) fn unseal(&self, packet: &[u8]) -> Option<Vec<u8>> {
        self.unseal_as(kind::MESSAGE, packet)
    }

    /// The same for a payload of any kind.
    pub(super) fn unseal_as(&self, expected: u8, packet: &[u8]) -> Option<Vec<u8>> {
        let Frame::Sealed { kind, session, payload, signed, signature } =
            Frame::read(packet, self.suite.signature_len())?
        else {
            return None;
        };
        let ours = session == self.console && kind == expected;
        let proved = ours && self.suite.proves(&self.signing, &[signed], signature);
        proved.then(|| suite::decrypt(self.encrypting, payload)).flatten()
    }
}
