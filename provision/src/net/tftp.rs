//! TFTP (RFC 1350, with options by RFC 2347 to 2349), for the loaders that network cards fetch
//! before they can speak HTTP. It reads alone, in mode `octet`, and knows no paths: a name is one
//! of a fixed table or is not there.
//!
//! What is sent next is decided by `Transfer`, which knows no socket; [`serve`] moves packets.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use tokio::{
    net::UdpSocket,
    sync::Semaphore,
    time::{Instant, timeout, timeout_at},
};

use super::loaders::Loaders;

/// Transfers at a time; who asks beyond that asks again.
pub(super) const TRANSFERS_MAX: usize = 1_024;
/// How long one transfer may take.
const TRANSFER_MAX: Duration = Duration::from_mins(5);
/// How long an answer is waited for unless the client says otherwise, and how often that is done.
const ANSWER_AFTER: Duration = Duration::from_secs(1);
const TRIES_MAX: u32 = 6;
/// Bytes in a block unless the client asks for another size, and the bounds of what it may ask for:
/// with the most a packet fits a frame of Ethernet.
const BLOCK_BYTES: usize = 512;
const BLOCK_BYTES_MIN: usize = 8;
const BLOCK_BYTES_MAX: usize = 1_468;
/// The longest request.
const REQUEST_BYTES_MAX: usize = 512;

/// What packets are.
const READ: u16 = 1;
const WRITE: u16 = 2;
const DATA: u16 = 3;
const ACKNOWLEDGE: u16 = 4;
const ERROR: u16 = 5;
const OPTIONS: u16 = 6;

/// Why a request is refused: the number of RFC 1350, and words.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Refusal(u16, String);

impl Refusal {
    const NOT_DEFINED: u16 = 0;
    const NOT_FOUND: u16 = 1;
    const ACCESS: u16 = 2;

    fn packet(&self) -> Vec<u8> {
        [&ERROR.to_be_bytes()[..], &self.0.to_be_bytes(), self.1.as_bytes(), &[0]].concat()
    }
}

/// What a client asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Request {
    name: String,
    /// Options that mean something here, as they are granted.
    options: Vec<(&'static str, usize)>,
}

impl Request {
    /// Reads a packet that opens a transfer; `None`: it is none, and needs no answer.
    fn read(packet: &[u8]) -> Option<Result<Self, Refusal>> {
        let (code, rest) = packet.split_first_chunk()?;
        match u16::from_be_bytes(*code) {
            READ => Some(Self::read_words(rest)),
            WRITE => Some(Err(Refusal(Refusal::ACCESS, "this server is read-only".to_owned()))),
            _ => None,
        }
    }

    fn read_words(rest: &[u8]) -> Result<Self, Refusal> {
        let strange = |why: &str| Refusal(Refusal::NOT_DEFINED, why.to_owned());
        // Old ROMs read past an unterminated option 67, and send the end mark of DHCP with the
        // name.
        let rest: Vec<u8> = rest.iter().copied().filter(|byte| *byte != 0xff).collect();
        let text =
            std::str::from_utf8(&rest).map_err(|_| strange("the request is not valid text"))?;
        let text = text.strip_suffix('\0').ok_or_else(|| strange("the request is truncated"))?;
        let mut words = text.split('\0');
        let (name, mode) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
        if !mode.eq_ignore_ascii_case("octet") {
            return Err(strange("the mode must be octet"));
        }
        let mut options = Vec::new();
        while let (Some(option), Some(value)) = (words.next(), words.next()) {
            // What is not known, or makes no sense, is as if it had not been asked for.
            let value = value.parse::<usize>().ok();
            let granted = match option.to_ascii_lowercase().as_str() {
                "blksize" => value
                    .filter(|size| *size >= BLOCK_BYTES_MIN)
                    .map(|size| ("blksize", size.min(BLOCK_BYTES_MAX))),
                "tsize" => value.map(|_| ("tsize", 0)),
                "timeout" => {
                    value.filter(|s| (1..=255).contains(s)).map(|seconds| ("timeout", seconds))
                }
                _ => None,
            };
            options
                .extend(granted.filter(|(name, _)| options.iter().all(|(held, _)| held != name)));
        }
        Ok(Self { name: name.to_owned(), options })
    }

    fn option(&self, name: &str) -> Option<usize> {
        self.options.iter().find(|(held, _)| *held == name).map(|(_, value)| *value)
    }
}

/// What became of a packet of the client.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Heard {
    /// There is another packet to send.
    Next,
    /// It says nothing new: the same packet may still be on its way.
    Nothing,
    /// The client has the whole file, or wants no more of it: UEFI first asks for the size alone.
    Done,
}

/// A file on its way: one packet is out at a time, and the next follows its acknowledgement.
#[derive(Debug)]
struct Transfer {
    file: Bytes,
    block_bytes: usize,
    answer_after: Duration,
    /// The options that are granted, to be acknowledged before the first block.
    options: Option<Vec<u8>>,
    /// The block that is out, from 1; 0: the options are.
    block: usize,
}

impl Transfer {
    fn new(request: &Request, file: Bytes) -> Self {
        let mut options = OPTIONS.to_be_bytes().to_vec();
        for (name, value) in &request.options {
            let value = if *name == "tsize" { file.len() } else { *value };
            options.extend_from_slice(format!("{name}\0{value}\0").as_bytes());
        }
        let options = (!request.options.is_empty()).then_some(options);
        let seconds = request.option("timeout").and_then(|seconds| u64::try_from(seconds).ok());
        Self {
            file,
            block_bytes: request.option("blksize").unwrap_or(BLOCK_BYTES),
            answer_after: seconds.map_or(ANSWER_AFTER, Duration::from_secs),
            block: usize::from(options.is_none()),
            options,
        }
    }

    /// The number of the block that is out, as packets have it: it begins again after the last.
    fn number(&self) -> [u8; 2] {
        let [.., high, low] = self.block.to_be_bytes();
        [high, low]
    }

    fn content(&self) -> &[u8] {
        let start = self.block.saturating_sub(1) * self.block_bytes;
        let end = self.file.len().min(start + self.block_bytes);
        self.file.get(start..end).unwrap_or_default()
    }

    /// The packet that is out.
    fn packet(&self) -> Vec<u8> {
        match &self.options {
            Some(options) if self.block == 0 => options.clone(),
            _ => [&DATA.to_be_bytes()[..], &self.number(), self.content()].concat(),
        }
    }

    /// Takes a packet of the client. Only the acknowledgement of what is out has the next one sent:
    /// else each packet that comes twice would double all that follow.
    fn hear(&mut self, packet: &[u8]) -> Heard {
        let Some((code, rest)) = packet.split_first_chunk() else { return Heard::Nothing };
        match u16::from_be_bytes(*code) {
            ACKNOWLEDGE if rest.starts_with(&self.number()) => {
                // A file ends with a block that is not full, if need be with an empty one.
                if self.block > 0 && self.content().len() < self.block_bytes {
                    return Heard::Done;
                }
                self.block += 1;
                Heard::Next
            }
            ERROR => Heard::Done,
            _ => Heard::Nothing,
        }
    }
}

/// Answers requests that come in by a socket, for ever.
pub async fn serve(socket: &UdpSocket, address: IpAddr, loaders: &Arc<Loaders>) {
    let permits = Arc::new(Semaphore::new(TRANSFERS_MAX));
    let mut packet = [0; REQUEST_BYTES_MAX];
    loop {
        let (length, client) = match socket.recv_from(&mut packet).await {
            Ok(received) => received,
            Err(error) => {
                tracing::warn!(%error, "TFTP cannot receive");
                tokio::time::sleep(ANSWER_AFTER).await;
                continue;
            }
        };
        let Some(request) = Request::read(packet.get(..length).unwrap_or_default()) else {
            continue;
        };
        let Ok(permit) = permits.clone().try_acquire_owned() else { continue };
        let loaders = loaders.clone();
        tokio::spawn(async move {
            let answered = timeout(TRANSFER_MAX, answer(request, address, client, &loaders)).await;
            match answered.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
                Ok(what) => tracing::debug!(%client, what, "TFTP"),
                Err(error) => tracing::info!(%client, %error, "a loader was not fetched"),
            }
            drop(permit);
        });
    }
}

/// Sends a file, or says why there is none, from a port of its own, as TFTP has it.
async fn answer(
    request: Result<Request, Refusal>,
    address: IpAddr,
    client: SocketAddr,
    loaders: &Loaders,
) -> io::Result<String> {
    let socket = UdpSocket::bind((address, 0)).await?;
    socket.connect(client).await?;
    let found = request.and_then(|request| match loaders.get(&request.name) {
        Some(file) => Ok((Transfer::new(&request, file), request.name)),
        None => Err(Refusal(Refusal::NOT_FOUND, format!("there is no {:?}", request.name))),
    });
    match found {
        Ok((transfer, name)) => send(&socket, transfer).await.map(|()| name),
        Err(refusal) => {
            socket.send(&refusal.packet()).await?;
            Ok(refusal.1)
        }
    }
}

async fn send(socket: &UdpSocket, mut transfer: Transfer) -> io::Result<()> {
    let mut tries = 0;
    while tries < TRIES_MAX {
        socket.send(&transfer.packet()).await?;
        let deadline = Instant::now() + transfer.answer_after;
        match hear(socket, &mut transfer, deadline).await? {
            Heard::Next => tries = 0,
            Heard::Nothing => tries += 1,
            Heard::Done => return Ok(()),
        }
    }
    Err(io::ErrorKind::TimedOut.into())
}

/// Waits until a packet says something new; `Nothing` at the deadline.
async fn hear(socket: &UdpSocket, transfer: &mut Transfer, deadline: Instant) -> io::Result<Heard> {
    let mut packet = [0; REQUEST_BYTES_MAX];
    loop {
        let Ok(received) = timeout_at(deadline, socket.recv(&mut packet)).await else {
            return Ok(Heard::Nothing);
        };
        let heard = transfer.hear(packet.get(..received?).unwrap_or_default());
        if heard != Heard::Nothing {
            return Ok(heard);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    /// A packet with words, each of which a bar ends here.
    fn packet(code: u16, words: &str) -> Vec<u8> {
        [&code.to_be_bytes()[..], words.replace('|', "\0").as_bytes()].concat()
    }

    fn request(words: &str) -> Vec<u8> {
        packet(READ, words)
    }

    fn acknowledge(block: u16) -> Vec<u8> {
        [ACKNOWLEDGE.to_be_bytes(), block.to_be_bytes()].concat()
    }

    #[test]
    fn requests_are_read_as_cards_write_them() {
        let read = |packet: &[u8]| Request::read(packet).map(|read| read.map_err(|no| no.0));
        let asks = |name: &str, options: &[(&'static str, usize)]| {
            Some(Ok(Request { name: name.to_owned(), options: options.to_vec() }))
        };
        for (words, expected) in [
            ("undionly.kpxe|octet|", asks("undionly.kpxe", &[])),
            // The PXE of Intel's cards, then that of UEFI.
            ("a|octet|tsize|0|", asks("a", &[("tsize", 0)])),
            ("a|octet|blksize|1456|", asks("a", &[("blksize", 1_456)])),
            (
                "a|OCTET|tsize|0|blksize|9000|windowsize|4|",
                asks("a", &[("tsize", 0), ("blksize", BLOCK_BYTES_MAX)]),
            ),
            ("a|octet|blksize|7|timeout|0|tsize|x|", asks("a", &[])),
            ("a|octet|blksize|16|blksize|32|", asks("a", &[("blksize", 16)])),
            ("a|netascii|", Some(Err(Refusal::NOT_DEFINED))),
            ("a|octet", Some(Err(Refusal::NOT_DEFINED))),
            ("", Some(Err(Refusal::NOT_DEFINED))),
        ] {
            assert_eq!(read(&request(words)), expected, "{words:?}");
        }
        assert_eq!(read(&[0, 2, b'a', 0]), Some(Err(Refusal::ACCESS)));
        assert_eq!(read(&[0, 1, 0xff, 0]), Some(Err(Refusal::NOT_DEFINED)));
        assert_eq!(read(b"\0\x01a\xff\0octet\0"), asks("a", &[]), "the end mark of DHCP");
        assert_eq!(read(&acknowledge(1)), None);
        assert_eq!(read(&[0]), None);
    }

    #[test]
    fn a_file_ends_with_a_block_that_is_not_full_and_late_answers_change_nothing() {
        let asked = Request::read(&request("a|octet|blksize|8|tsize|0|")).unwrap().unwrap();
        let mut transfer = Transfer::new(&asked, Bytes::from_static(b"0123456789abcdef"));
        let options = packet(OPTIONS, "blksize|8|tsize|16|");
        assert_eq!(transfer.packet(), options);
        for (answer, heard, then) in [
            (acknowledge(1), Heard::Nothing, &options[..]),
            (acknowledge(0), Heard::Next, b"\0\x03\0\x0101234567"),
            (acknowledge(0), Heard::Nothing, b"\0\x03\0\x0101234567"),
            (vec![0], Heard::Nothing, b"\0\x03\0\x0101234567"),
            (acknowledge(1), Heard::Next, b"\0\x03\0\x0289abcdef"),
            (acknowledge(1), Heard::Nothing, b"\0\x03\0\x0289abcdef"),
            (acknowledge(2), Heard::Next, b"\0\x03\0\x03"),
            (acknowledge(3), Heard::Done, b"\0\x03\0\x03"),
            (b"\0\x05\0\x03disk full\0".to_vec(), Heard::Done, b"\0\x03\0\x03"),
        ] {
            assert_eq!(transfer.hear(&answer), heard, "{answer:?}");
            assert_eq!(transfer.packet(), then, "{answer:?}");
        }
    }

    #[test]
    fn numbers_of_blocks_begin_again_after_the_last() {
        let asked = Request::read(&request("a|octet|blksize|8|")).unwrap().unwrap();
        let mut transfer = Transfer::new(&asked, vec![7; 8 * 70_000].into());
        let mut blocks = 0;
        while transfer.hear(&[&[0, 4][..], &transfer.number()].concat()) == Heard::Next {
            blocks += 1;
        }
        assert_eq!(blocks, 70_001, "the last one is empty");
    }

    #[tokio::test]
    async fn a_loader_is_fetched_although_packets_are_lost_and_nothing_else_is() {
        let folder = tempfile::tempdir().unwrap();
        let content: Vec<u8> = (0..3_000_u32).map(|n| n.to_be_bytes()[3]).collect();
        std::fs::write(folder.path().join("undionly.kpxe"), &content).unwrap();
        std::fs::write(folder.path().join("secret"), "x").unwrap();
        let loaders = Arc::new(Loaders::read(folder.path()));
        let localhost = IpAddr::from(Ipv4Addr::LOCALHOST);
        let server = UdpSocket::bind((localhost, 0)).await.unwrap();
        let address = server.local_addr().unwrap();
        tokio::spawn(async move { serve(&server, localhost, &loaders).await });
        let client = UdpSocket::bind((localhost, 0)).await.unwrap();
        let mut packet = [0; 2_000];

        for name in ["secret", "../secret", "/etc/passwd", ""] {
            client.send_to(&request(&format!("{name}|octet|")), address).await.unwrap();
            let (length, _) = client.recv_from(&mut packet).await.unwrap();
            assert_eq!(packet[..4], [0, 5, 0, 1], "{name}: {:?}", &packet[..length]);
        }
        client.send_to(&request("undionly.kpxe|octet|"), address).await.unwrap();
        let (mut fetched, mut next, mut is_lost) = (Vec::new(), 1, false);
        loop {
            let (length, from) = client.recv_from(&mut packet).await.unwrap();
            assert_ne!(from, address, "a transfer has a port of its own");
            if packet[3] == 2 && !is_lost {
                // It comes again, as nobody acknowledges it.
                is_lost = true;
                continue;
            }
            client.send_to(&acknowledge(packet[3].into()), from).await.unwrap();
            if packet[3] == next {
                fetched.extend_from_slice(&packet[4..length]);
                next += 1;
            }
            if length < 4 + BLOCK_BYTES {
                break;
            }
        }
        assert_eq!(fetched, content);
    }
}
