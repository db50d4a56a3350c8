//! The client against bytes that `ipmitool` 1.8.19 has exchanged, and against BMCs that refuse, lie
//! and say nothing.

use std::sync::{
    Arc,
    atomic::{AtomicU8, AtomicUsize, Ordering},
};

use kraken_actors::module::harness::{Time, run};
use kraken_engine::model::id::Name;
use proptest::prelude::*;

use super::{super::driver::Secret, session::Bmc, suite, *};

const PASSWORD: &str = "hunter two";

fn bytes(hex: &str) -> Vec<u8> {
    let digits: Vec<u8> =
        hex.chars().filter_map(|c| c.to_digit(16)).map(|d| u8::try_from(d).unwrap()).collect();
    digits.as_chunks::<2>().0.iter().map(|pair| pair[0] << 4 | pair[1]).collect()
}

/// What stands in a packet outside of a session.
fn payload(packet: &[u8]) -> &[u8] {
    match Frame::read(packet, 0) {
        Some(Frame::Open(_, payload)) => payload,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_session_by_suite_17_has_the_bytes_of_ipmitool() {
    let console = Console {
        suite: Suite::Sha256,
        id: 0xa0a2_a3a4,
        random: bytes("a67c26d46d15f40e34b502dd4ee012e8").try_into().unwrap(),
        user: b"admin",
        password: PASSWORD.as_bytes(),
    };
    assert_eq!(
        console.open(0),
        bytes(
            "0600ff07 0610 00000000 00000000 2000 00030000 a4a3a2a0
             0000000803000000 0100000804000000 0200000801000000"
        )
    );
    let opened = bytes(
        "0600ff07 0611 00000000 00000000 2400 00000300 a4a3a2a0 0d0c0b0a
         0000000803000000 0100000804000000 0200000801000000",
    );
    let id = console.opened(0, payload(&opened)).unwrap().unwrap();
    assert_eq!((id, console.opened(1, payload(&opened))), (0x0a0b_0c0d, None));
    assert_eq!(
        console.rakp1(0, id),
        bytes(
            "0600ff07 0612 00000000 00000000 2100 00000000 0d0c0b0a
             a67c26d46d15f40e34b502dd4ee012e8 1300000561646d696e"
        )
    );
    let rakp2 = bytes(
        "0600ff07 0613 00000000 00000000 4800 00000000 a4a3a2a0
         404142434445464748494a4b4c4d4e4f 606162636465666768696a6b6c6d6e6f
         184c03bf1034a0f5cbc213e18039957b002c5e8cfaf9ee70cad5705c0630661e",
    );
    let bmc = console.rakp2(0, id, payload(&rakp2)).unwrap().unwrap();
    let other = Console { password: b"hunter three", ..console.clone() };
    assert_eq!(other.rakp2(0, id, payload(&rakp2)), Some(Err(Refusal::Password)));
    assert_eq!(
        console.rakp3(0, &bmc),
        bytes(
            "0600ff07 0614 00000000 00000000 2800 00000000 0d0c0b0a
             8a88c14834b0433288615e4d8873742abdf1efaeddfb00ae55fd33c9c19209e3"
        )
    );
    let rakp4 = bytes(
        "0600ff07 0615 00000000 00000000 1800 00000000 a4a3a2a0 25e02bbe89044131b3488e39c0f5bd0c",
    );
    let session = console.rakp4(0, &bmc, payload(&rakp4)).unwrap().ok().unwrap();
    let raised = bytes(
        "0600ff07 06c0 0d0c0b0a 03000000 2000 a0c9b577119913989efc6942bf4810d0
         cac8178bc9bc440fd854e7976c0772ad ffff0207 b36ad2e465a282d919a3cc25f1b26d01",
    );
    let start = bytes("a0c9b577119913989efc6942bf4810d0").try_into().unwrap();
    assert_eq!(session.seal(3, start, &command::operator().write(1)), raised);
    let status = bytes(
        "0600ff07 06c0 a4a3a2a0 06000000 2000 a4e49c8ac4b564c7d4b6e862ed0b6871
         5aa894ca4c7b87bb2a4209fb59d62ff6 ffff0207 d7cc27467e55cfbbe2c7ad6c161b8fc2",
    );
    let message = session.unseal(&status).unwrap();
    assert_eq!(command::status().answer(6, &message), Some((0, [0x40, 0, 0].as_slice())));
    assert_eq!(command::status().answer(5, &message), None, "it answers the sixth message");
}

/// How a BMC behaves.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Manners {
    Good,
    /// It knows suite 3 alone, and says so.
    Old,
    /// It knows suite 3 alone, and says nothing of another.
    Mute,
    /// It obeys nothing.
    Stubborn,
    /// While a session opens, it answers the first try only after the second has come.
    Late,
    /// It counts restarts in `power`, and does not answer them.
    Lossy,
    /// Its checksums are wrong, and its RAKP 4 is longer than needed.
    Sloppy,
}

/// A BMC on loopback, and what was asked of it.
struct Fake {
    address: String,
    power: Arc<AtomicU8>,
    opened: Arc<AtomicUsize>,
}

impl Fake {
    async fn start(manners: Manners) -> Self {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = socket.local_addr().unwrap().to_string();
        let (power, opened) = (Arc::new(AtomicU8::new(0)), Arc::new(AtomicUsize::new(0)));
        let fake = Self { address, power: power.clone(), opened: opened.clone() };
        actix::spawn(async move {
            let mut side = Side { manners, power, opened, console: None, session: None, sent: 0 };
            let mut buffer = [0; PACKET_MAX];
            while let Ok((len, from)) = socket.recv_from(&mut buffer).await {
                if let Some(answer) = side.answer(&buffer[..len]) {
                    socket.send_to(&answer, from).await.unwrap();
                }
            }
        });
        fake
    }

    fn machine(&self, password: &str) -> Machine {
        let secret =
            Secret { name: "bmc-r1".into(), user: "admin".into(), password: password.into() };
        let node = Name::new("n1").unwrap();
        Machine {
            node,
            address: self.address.clone(),
            plug: "n1".into(),
            secret: Some(secret),
            timeout: None,
        }
    }
}

/// The suite, number and random bytes of a client, and who it says it is.
type Client = (Suite, [u8; 4], [u8; 16], Vec<u8>);

/// The BMC's side of a session: what the client computes, from the other end.
struct Side {
    manners: Manners,
    power: Arc<AtomicU8>,
    opened: Arc<AtomicUsize>,
    console: Option<Client>,
    session: Option<Session>,
    sent: u32,
}

const BMC: Bmc = Bmc { id: 7, random: [8; 16], guid: [9; 16] };

impl Side {
    fn answer(&mut self, packet: &[u8]) -> Option<Vec<u8>> {
        match Frame::read(packet, 0)? {
            Frame::Old(message) => {
                Some(frame::old(&reply(message, &[0, 1, 0x80, 4, 2, 0, 0, 0, 0])))
            }
            Frame::Open(sort @ (kind::OPEN | kind::RAKP3), p) if self.manners == Manners::Late => {
                let first = frame::open(sort, &[&[0], &p[1..]].concat());
                self.manners = Manners::Good;
                let answer = if p[0] == 1 { self.answer(&first) } else { None };
                self.manners = Manners::Late;
                answer
            }
            Frame::Open(kind::OPEN, p) => self.open(p),
            Frame::Open(kind::RAKP1, p) => {
                let (suite, id, random, who) = self.console.as_mut()?;
                *random = p[8..24].try_into().unwrap();
                *who = [&p[24..25], &p[27..]].concat();
                let parts = [&id[..], &BMC.id.to_le_bytes(), random, &BMC.random, &BMC.guid, who];
                let code = suite.code(PASSWORD.as_bytes(), &parts);
                let head = [&[p[0], 0, 0, 0], &id[..], &BMC.random, &BMC.guid].concat();
                Some(frame::open(kind::RAKP2, &[head, code].concat()))
            }
            Frame::Open(kind::RAKP3, p) => {
                let (suite, id, random, who) = self.console.clone()?;
                let proof = [&BMC.random[..], &id, &who];
                assert_eq!(suite.code(PASSWORD.as_bytes(), &proof), p[8..]);
                let key = suite.code(PASSWORD.as_bytes(), &[&random, &BMC.random, &who]);
                let parts = [&random[..], &BMC.id.to_le_bytes(), &BMC.guid];
                let mut code = suite.code(&key, &parts);
                if self.manners != Manners::Sloppy {
                    code.truncate(suite.signature_len());
                }
                let client = u32::from_le_bytes(id);
                self.session = Some(Session::new(suite, BMC.id, client, &key));
                Some(frame::open(kind::RAKP4, &[&[p[0], 0, 0, 0], &id[..], &code].concat()))
            }
            Frame::Sealed { .. } => {
                let session = self.session.as_ref()?;
                let message = session.unseal(packet)?;
                let data = match (message[1] >> 2, message[5], &message[6..message.len() - 1]) {
                    (0, 1, []) => vec![0, self.power.load(Ordering::SeqCst), 0, 0],
                    (0, 2, [2 | 3]) if self.manners == Manners::Lossy => {
                        self.power.fetch_add(1, Ordering::SeqCst);
                        return None;
                    }
                    (0, 2, [order]) => {
                        if self.manners != Manners::Stubborn {
                            self.power.store((*order).min(1), Ordering::SeqCst);
                        }
                        vec![0]
                    }
                    (0, 8, _) => vec![0x80],
                    (6, 0x3b, _) => vec![0, 3],
                    (6, 0x3c, _) => vec![0],
                    _ => vec![0xc1],
                };
                self.sent += 1;
                let mut reply = reply(&message, &data);
                *reply.last_mut()? ^= u8::from(self.manners == Manners::Sloppy);
                Some(session.seal(self.sent, [5; 16], &reply))
            }
            Frame::Open(..) => None,
        }
    }

    fn open(&mut self, p: &[u8]) -> Option<Vec<u8>> {
        self.opened.fetch_add(1, Ordering::SeqCst);
        let suite = if p[12] == 3 { Suite::Sha256 } else { Suite::Sha1 };
        match (suite, self.manners) {
            (Suite::Sha256, Manners::Mute) => return None,
            (Suite::Sha256, Manners::Old) => {
                return Some(frame::open(kind::OPENED, &[&[p[0], 4, 0, 0], &p[4..8]].concat()));
            }
            _ => {}
        }
        self.console = Some((suite, p[4..8].try_into().unwrap(), [0; 16], Vec::new()));
        let head = [&[p[0], 0, 3, 0], &p[4..8], &BMC.id.to_le_bytes()].concat();
        Some(frame::open(kind::OPENED, &[&head, &p[8..]].concat()))
    }
}

/// The answer to a message.
fn reply(message: &[u8], data: &[u8]) -> Vec<u8> {
    let sum = |part: &[u8]| part.iter().fold(0_u8, |sum, byte| sum.wrapping_sub(*byte));
    let head = [0x81, message[1] | 4];
    let rest = [&[0x20, message[4], message[5]], data].concat();
    [&head[..], &[sum(&head)], &rest, &[sum(&rest)]].concat()
}

#[test]
fn a_machine_is_switched_by_the_best_suite_that_its_bmc_knows() {
    for (manners, opened) in
        [(Manners::Good, 3), (Manners::Sloppy, 3), (Manners::Old, 4), (Manners::Mute, 6)]
    {
        run(Time::Real, async {
            let (fake, ipmi) = (Fake::start(manners).await, Ipmi::default());
            let machine = fake.machine(PASSWORD);
            assert_eq!(ipmi.read(&machine).await, Ok(Reading::Off));
            ipmi.order(&machine, Order::On).await.unwrap();
            assert_eq!(ipmi.read(&machine).await, Ok(Reading::On));
            assert_eq!(fake.opened.load(Ordering::SeqCst), opened, "what worked is remembered");
            assert_eq!(fake.power.load(Ordering::SeqCst), 1);
            let light = ipmi.order(&machine, Order::Light(true)).await.unwrap_err().to_string();
            assert!(
                light.ends_with("rejected the command: it does not support the command"),
                "{light}"
            );
        });
    }
}

#[test]
fn a_wrong_password_is_told_by_the_name_of_its_secret() {
    run(Time::Real, async {
        let (fake, ipmi) = (Fake::start(Manners::Good).await, Ipmi::default());
        let refused = ipmi.read(&fake.machine("hunter three")).await.unwrap_err();
        let expected = format!("BMC {} refuses secret bmc-r1: the password is wrong", fake.address);
        assert_eq!(refused, Failure::Refused(expected));
        let long = ipmi.read(&fake.machine(&"x".repeat(21))).await.unwrap_err();
        assert!(matches!(&long, Failure::Refused(words) if words.contains("bmc-r1")), "{long}");
    });
}

#[test]
fn a_bmc_that_lies_or_says_nothing_is_told_as_such() {
    run(Time::Real, async {
        let (fake, ipmi) = (Fake::start(Manners::Stubborn).await, Ipmi::default());
        let machine = fake.machine(PASSWORD);
        ipmi.order(&machine, Order::On).await.unwrap();
        assert_eq!(ipmi.read(&machine).await, Ok(Reading::Off), "an order is no proof");
    });
    run(Time::Paused, async {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = socket.local_addr().unwrap().to_string();
        let node = Name::new("n1").unwrap();
        let machine = Machine {
            node,
            address: address.clone(),
            plug: "n1".into(),
            secret: None,
            timeout: None,
        };
        let silent = Failure::Silent(format!("BMC {address} does not answer"));
        assert_eq!(Ipmi::default().read(&machine).await, Err(silent));
    });
}

#[test]
fn late_answers_are_accepted_and_a_restart_is_sent_once() {
    run(Time::Real, async {
        let (late, ipmi) = (Fake::start(Manners::Late).await, Ipmi::default());
        assert_eq!(ipmi.read(&late.machine(PASSWORD)).await, Ok(Reading::Off));
        let lossy = Fake::start(Manners::Lossy).await;
        let machine = Machine { timeout: Some(Duration::from_secs(10)), ..lossy.machine(PASSWORD) };
        assert!(matches!(ipmi.order(&machine, Order::Cycle).await, Err(Failure::Silent(_))));
        assert_eq!(lossy.power.load(Ordering::SeqCst), 1);
    });
}

#[test]
fn the_timer_that_clears_the_boot_source_is_stopped_first() {
    let steps = command::steps(Order::BootFromNetwork, false);
    assert_eq!((steps[0].request.command, &steps[0].request.data[..]), (0x08, &[3, 0x08][..]));
}

mod properties {
    use super::*;

    fn session(suite: Suite) -> Session {
        Session::new(suite, 5, 5, b"a key")
    }

    proptest! {
        #[test]
        fn no_packet_is_too_odd_to_be_read(noise in proptest::collection::vec(any::<u8>(), 0..80)) {
            let packet = [&[0x06, 0x00, 0xff, 0x07], noise.as_slice()].concat();
            for suite in Suite::ALL {
                prop_assert_eq!(session(suite).unseal(&packet), None);
            }
        }

        #[test]
        fn a_message_comes_out_as_it_went_in_and_a_forged_one_not_at_all(
            message in proptest::collection::vec(any::<u8>(), 0..70),
            start: [u8; 16],
            sequence: u32,
            at: proptest::sample::Index,
            bit in 0..8_u32,
        ) {
            for suite in Suite::ALL {
                let session = session(suite);
                let mut packet = session.seal(sequence, start, &message);
                prop_assert_eq!(session.unseal(&packet), Some(message.clone()));
                prop_assert_eq!((packet.len() - suite.signature_len()) % 4, 0);
                // RMCP itself is not signed: what it says is compared.
                let at = at.index(packet.len());
                packet[at] ^= 1 << bit;
                prop_assert_eq!(session.unseal(&packet), None);
            }
            let encrypted = suite::encrypt([1; 16], start, &message);
            prop_assert_eq!(suite::decrypt([1; 16], &encrypted), Some(message));
        }
    }
}
