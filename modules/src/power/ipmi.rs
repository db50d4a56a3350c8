//! The driver `ipmi`: speaks IPMI 2.0 (RMCP+) with a BMC over UDP, by cipher suite 17 and else 3.
//! Which one a BMC knows is found out once. Each exchange has a session of its own, which is closed
//! behind it, as a BMC has room for few.

mod command;
mod frame;
mod health;
mod sensors;
mod serial;
mod session;
mod suite;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::future::{BoxFuture, FutureExt};
use kraken_engine::model::mutex::lock;
use tokio::{
    net::{UdpSocket, lookup_host},
    time::{Instant, timeout},
};

use self::{
    frame::{Frame, Request, kind},
    sensors::Sensor,
    session::{Console, Refusal, Session},
    suite::Suite,
};
use super::{
    address,
    driver::{Driver, Failure, Machine, Order, Reading},
    measured::Measured,
};
use crate::{power::ipmi::health::FaultSensor, runtime::command::after_colon};

/// Where BMCs listen.
const PORT: u16 = 623;
/// How long all tries of a packet wait for an answer by default.
const TIMEOUT: Duration = Duration::from_secs(6);
/// How many sixths of the timeout each try waits; and the same for a packet that is sent once.
const WAITS: [u32; 3] = [1, 2, 3];
const SINGLE_WAIT: [u32; 1] = [6];
/// Bytes of the longest packet that is read.
const PACKET_MAX: usize = 1024;
/// Longest user and password, in bytes.
const USER_MAX: usize = 16;
const PASSWORD_MAX: usize = 20;

/// How long it may take to read the list of sensors at a time; the rest is read the next time.
const LISTING_MAX: Duration = Duration::from_mins(1);
/// Records that are read of one BMC, and bytes of one at a time where it does not tell all at once.
const RECORDS_MAX: usize = 4_096;
const PIECE: u8 = 16;

/// The driver. It remembers by address which suite worked, and which sensors there are.
#[derive(Default)]
pub(super) struct Ipmi {
    suites: Mutex<BTreeMap<String, Suite>>,
    sensors: Mutex<BTreeMap<String, Sensors>>,
    latencies: Mutex<BTreeMap<String, Arc<Mutex<Duration>>>>,
}

/// The sensors of a BMC, as far as it has told of them.
#[derive(Debug, Clone, Default)]
struct Sensors {
    /// Which records they were read of.
    edition: Vec<u8>,
    found: Vec<Sensor>,
    faults: Vec<FaultSensor>,
    records: usize,
    /// The next record; [`sensors::LAST`]: there is none.
    next: u16,
    /// Records are read piece by piece.
    in_pieces: bool,
}

/// A socket on which one BMC is heard.
struct Line<'a> {
    socket: UdpSocket,
    address: &'a str,
    timeout: Duration,
    /// How long recent answers of this BMC took.
    latency: Arc<Mutex<Duration>>,
}

/// An open session on it, closed when this is dropped.
struct Conversation<'a> {
    line: Line<'a>,
    session: Session,
    /// Messages so far.
    said: u32,
}

fn random<const N: usize>() -> Result<[u8; N], Failure> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes)
        .map_err(|error| Failure::Failed(format!("cannot generate a random number: {error}")))?;
    Ok(bytes)
}

impl<'a> Line<'a> {
    async fn open(machine: &'a Machine, latency: Arc<Mutex<Duration>>) -> Result<Self, Failure> {
        let (address, timeout) = (machine.address.as_str(), machine.timeout.unwrap_or(TIMEOUT));
        let silent = |error: io::Error| Failure::Silent(format!("BMC {address}: {error}"));
        let found = lookup_host(address::with_port(address, PORT)).await.map_err(silent)?.next();
        let to = found.ok_or_else(|| Failure::Silent(format!("BMC {address} has no address")))?;
        let from: SocketAddr = match to {
            SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
            SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
        };
        let socket = UdpSocket::bind(from).await.map_err(silent)?;
        // Only what comes from there is heard.
        socket.connect(to).await.map_err(silent)?;
        Ok(Self { socket, address, timeout, latency })
    }

    /// Sends what `write` makes for each try, until `read` finds an answer. A BMC that has
    /// been slow gets more time, because repeated packets disturb the opening of a session.
    async fn ask<T>(
        &self,
        waits: &[u32],
        write: impl Fn(u8) -> Result<Vec<u8>, Failure>,
        read: impl Fn(u8, &[u8]) -> Option<T>,
    ) -> Result<T, Failure> {
        let (begun, latency) = (Instant::now(), *lock(&self.latency));
        for (tag, sixths) in (0..).zip(waits) {
            let wait = (latency * 2).clamp(self.timeout * *sixths / 6, self.timeout);
            let packet = write(tag)?;
            let exchange = async {
                self.socket.send(&packet).await?;
                let mut buffer = [0; PACKET_MAX];
                loop {
                    let len = self.socket.recv(&mut buffer).await?;
                    if let Some(found) = read(tag, buffer.get(..len).unwrap_or_default()) {
                        return io::Result::Ok(found);
                    }
                }
            };
            match timeout(wait, exchange).await {
                Ok(Ok(found)) => {
                    *lock(&self.latency) = begun.elapsed().max(latency * 3 / 4);
                    return Ok(found);
                }
                Ok(Err(error)) => {
                    return Err(Failure::Silent(format!("BMC {}: {error}", self.address)));
                }
                Err(_) => {}
            }
        }
        Err(Failure::Silent(format!("BMC {} does not answer", self.address)))
    }

    /// A step on the way to a session.
    async fn step<T>(
        &self,
        sort: u8,
        write: impl Fn(u8) -> Vec<u8>,
        read: impl Fn(u8, &[u8]) -> Option<Result<T, Refusal>>,
    ) -> Result<Result<T, Refusal>, Failure> {
        let read = |tag: u8, packet: &[u8]| match Frame::read(packet, 0)? {
            Frame::Open(found, payload) if found == sort => {
                // Each RAKP 1 makes the BMC draw a new number, so only its last answer is valid.
                let oldest = if sort == kind::RAKP2 { tag } else { 0 };
                (oldest..=tag).find_map(|tag| read(tag, payload))
            }
            _ => None,
        };
        self.ask(&WAITS, |tag| Ok(write(tag)), read).await
    }

    /// Whether somebody is there who speaks IPMI 2.0.
    async fn greet(&self) -> Result<(), Failure> {
        let request = command::capabilities();
        let read = |_, packet: &[u8]| match Frame::read(packet, 0)? {
            Frame::Old(message) => request.answer(0, message).map(|(_, data)| data.to_vec()),
            _ => None,
        };
        let data = self.ask(&WAITS, |_| Ok(frame::old(&request.write(0))), read).await?;
        let too_old = || format!("BMC {} does not speak IPMI 2.0 here", self.address);
        if command::speaks_2(&data) { Ok(()) } else { Err(Failure::Failed(too_old())) }
    }

    /// Agrees on a session.
    async fn agree(&self, console: &Console<'_>) -> Result<Result<Session, Refusal>, Failure> {
        let opened =
            self.step(kind::OPENED, |tag| console.open(tag), |tag, p| console.opened(tag, p));
        let id = match opened.await? {
            Ok(id) => id,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let read = |tag, payload: &[u8]| console.rakp2(tag, id, payload);
        let bmc = match self.step(kind::RAKP2, |tag| console.rakp1(tag, id), read).await? {
            Ok(bmc) => bmc,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let read = |tag, payload: &[u8]| console.rakp4(tag, &bmc, payload);
        self.step(kind::RAKP4, |tag| console.rakp3(tag, &bmc), read).await
    }
}

impl Conversation<'_> {
    /// Says a message, and tells how it ended and what was answered.
    async fn say(&mut self, request: &Request) -> Result<(u8, Vec<u8>), Failure> {
        let (said, session) = (self.said, &self.session);
        self.said = self.said.wrapping_add(1);
        let number = numbered(said);
        let message = request.write(number);
        let write = |tag| Ok(session.seal(sequence(said, tag), random()?, &message));
        let read = |_, packet: &[u8]| {
            let message = session.unseal(packet)?;
            request.answer(number, &message).map(|(code, data)| (code, data.to_vec()))
        };
        let waits: &[u32] = if command::is_restart(request) { &SINGLE_WAIT } else { &WAITS };
        self.line.ask(waits, write, read).await
    }

    /// Says a message that has to succeed.
    async fn demand(&mut self, request: &Request) -> Result<Vec<u8>, Failure> {
        match self.say(request).await? {
            (0, data) => Ok(data),
            (code, _) => {
                let (address, meaning) = (self.line.address, command::meaning(code));
                let failure = command::failure(request, code);
                Err(failure(format!("BMC {address} rejected the command: {meaning}")))
            }
        }
    }
}

impl Conversation<'_> {
    /// The answer to a request about a sensor; empty if the sensor is absent or has no such data.
    async fn sensor_data(&mut self, request: &Request) -> Result<Vec<u8>, Failure> {
        match self.demand(request).await {
            Err(Failure::Failed(_) | Failure::Permanent(_)) => Ok(Vec::new()),
            outcome => outcome,
        }
    }

    async fn measure(&mut self, sensor: &Sensor, measured: &mut Measured) -> Result<(), Failure> {
        let data = self.sensor_data(&sensor.read()).await?;
        let thresholds = match sensor.read_thresholds() {
            Some(request) if !data.is_empty() => self.sensor_data(&request).await?,
            _ => Vec::new(),
        };
        sensor.take(&data, &thresholds, measured);
        Ok(())
    }

    /// A record, and which comes next.
    async fn record(
        &mut self,
        reservation: [u8; 2],
        known: &mut Sensors,
    ) -> Result<(u16, Vec<u8>), Failure> {
        let id = known.next;
        let garbled = || Failure::Failed("it returned an invalid sensor record".to_owned());
        if !known.in_pieces {
            let whole = sensors::record(reservation, id, 0, u8::MAX);
            if let (0, data) = self.say(&whole).await? {
                let (next, record) = sensors::told(&data).ok_or_else(garbled)?;
                return Ok((next, record.to_vec()));
            }
            known.in_pieces = true;
        }
        let data = self.demand(&sensors::record(reservation, id, 0, sensors::HEAD)).await?;
        let (next, head) = sensors::told(&data).ok_or_else(garbled)?;
        let mut record = head.to_vec();
        let length = sensors::HEAD.saturating_add(*head.last().ok_or_else(garbled)?);
        while let Some(left @ 1..) =
            u8::try_from(record.len()).ok().map(|at| length.saturating_sub(at))
        {
            let at = length - left;
            let piece = sensors::record(reservation, id, at, left.min(PIECE));
            let data = self.demand(&piece).await?;
            let (_, piece) =
                sensors::told(&data).filter(|(_, p)| !p.is_empty()).ok_or_else(garbled)?;
            record.extend_from_slice(piece);
        }
        Ok((next, record))
    }

    /// Reads the list of sensors, or goes on with it.
    async fn list(&mut self, known: &mut Sensors) -> Result<(), Failure> {
        let reserved = self.demand(&sensors::reserve()).await?;
        let reservation = reserved.first_chunk().copied().unwrap_or_default();
        let begun = Instant::now();
        while known.next != sensors::LAST
            && known.records < RECORDS_MAX
            && begun.elapsed() < LISTING_MAX
        {
            let (next, record) = self.record(reservation, known).await?;
            known.found.extend(Sensor::of(&record));
            known.faults.extend(FaultSensor::of(&record));
            known.next = next;
            known.records += 1;
        }
        Ok(())
    }
}

/// The number of a packet: no two tries have the same.
fn sequence(said: u32, tag: u8) -> u32 {
    let tries = u32::try_from(WAITS.len()).unwrap_or(u32::MAX);
    said.wrapping_mul(tries).wrapping_add(1 + u32::from(tag))
}

/// The number of a message, which has six bits.
fn numbered(said: u32) -> u8 {
    u8::try_from(said % 64).unwrap_or_default()
}

impl Drop for Conversation<'_> {
    fn drop(&mut self) {
        let message = command::close(self.session.bmc).write(numbered(self.said));
        if let Ok(start) = random() {
            let packet = self.session.seal(sequence(self.said, 0), start, &message);
            // One that is lost has the session end by itself, a minute later.
            let _sent = self.line.socket.try_send(&packet);
        }
    }
}

impl Ipmi {
    /// The suites to try, the one that worked first.
    fn suites(&self, address: &str) -> Vec<Suite> {
        let suites = lock(&self.suites);
        suites.get(address).map_or_else(|| Suite::ALL.to_vec(), |suite| vec![*suite])
    }

    fn remember(&self, address: &str, suite: Option<Suite>) {
        let mut suites = lock(&self.suites);
        match suite {
            Some(suite) => suites.insert(address.to_owned(), suite),
            None => suites.remove(address),
        };
    }

    /// What the sensors of a BMC say, whose list is read again only where it has changed.
    async fn measured(&self, machine: &Machine, measured: &mut Measured) -> Result<(), Failure> {
        let mut conversation = self.open(machine).await?;
        let repository = conversation.demand(&sensors::repository()).await?;
        let edition = sensors::edition(&repository).unwrap_or_default();
        let known = lock(&self.sensors).get(&machine.address).cloned();
        let fresh = || Sensors { edition: edition.clone(), ..Sensors::default() };
        let mut known = known.filter(|known| known.edition == edition).unwrap_or_else(fresh);
        if known.next != sensors::LAST || known.records == 0 {
            let listed = conversation.list(&mut known).await;
            lock(&self.sensors).insert(machine.address.clone(), known.clone());
            if known.next != sensors::LAST {
                let cause = listed.err().map_or_default(|failure| failure.to_string());
                measured.error =
                    Some(format!("the list of sensors is incomplete{}", after_colon(&cause)));
            }
        }
        for sensor in &known.found {
            if let Err(failure) = conversation.measure(sensor, measured).await {
                measured.error = Some(failure.to_string());
                // The others are read as long as the BMC itself answers.
                conversation.say(&command::status()).await?;
            }
        }
        for sensor in &known.faults {
            let Ok(reading) = conversation.sensor_data(&sensor.read).await else { break };
            if let Some(health) = sensor.health(&reading) {
                measured.is_at_best(health);
            }
        }
        if let Ok((0, data)) = conversation.say(&sensors::power()).await {
            measured.watts = sensors::watts(&data);
        }
        Ok(())
    }

    async fn open<'a>(&self, machine: &'a Machine) -> Result<Conversation<'a>, Failure> {
        let address = machine.address.as_str();
        let (name, user, password) = match &machine.secret {
            Some(secret) => (secret.name.as_str(), secret.user.as_str(), secret.password.as_str()),
            None => ("", "", ""),
        };
        if user.len() > USER_MAX || password.len() > PASSWORD_MAX {
            let limits = format!("{USER_MAX} bytes of user and {PASSWORD_MAX} of password");
            return Err(Failure::Refused(format!(
                "secret {name} is longer than IPMI allows: {limits}"
            )));
        }
        let latency = lock(&self.latencies).entry(address.to_owned()).or_default().clone();
        let line = Line::open(machine, latency).await?;
        let suites = self.suites(address);
        let is_known = suites.len() == 1;
        if !is_known {
            line.greet().await?;
        }
        let mut last = Refusal::Garbled;
        for suite in suites {
            let (user, password) = (user.as_bytes(), password.as_bytes());
            let id = u32::from_le_bytes(random()?).max(1);
            let console = Console { suite, id, random: random()?, user, password };
            match line.agree(&console).await {
                Ok(Ok(session)) => {
                    self.remember(address, Some(suite));
                    return Ok(Conversation { line, session, said: 0 });
                }
                // Some do not even answer what they do not know.
                Err(Failure::Silent(_)) if !is_known && suite == Suite::Sha256 => {}
                Err(failure) => return Err(failure),
                Ok(Err(refusal)) => {
                    last = refusal;
                    if !refusal.is_of_suite() {
                        break;
                    }
                }
            }
        }
        self.remember(address, None);
        Err(refused(address, name, last))
    }
}

fn refused(address: &str, secret: &str, refusal: Refusal) -> Failure {
    match refusal {
        _ if refusal.is_of_secret() && secret.is_empty() => {
            Failure::Refused(format!("BMC {address} requires credentials: set power/secret"))
        }
        _ if refusal.is_of_secret() => {
            Failure::Refused(format!("BMC {address} refuses secret {secret}: {refusal}"))
        }
        _ if refusal.is_for_now() => Failure::Busy(format!("BMC {address} has no free session")),
        _ => Failure::Failed(format!("BMC {address} refused a session: {refusal}")),
    }
}

impl Driver for Ipmi {
    fn read<'a>(&'a self, machine: &'a Machine) -> BoxFuture<'a, Result<Reading, Failure>> {
        async {
            let data = self.open(machine).await?.demand(&command::status()).await?;
            let is_on = data.first().is_some_and(|state| state & 1 == 1);
            Ok(if is_on { Reading::On } else { Reading::Off })
        }
        .boxed()
    }

    fn measure<'a>(
        &'a self,
        machine: &'a Machine,
        measured: &'a mut Measured,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        self.measured(machine, measured).boxed()
    }

    fn order<'a>(
        &'a self,
        machine: &'a Machine,
        order: Order,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        async move {
            let mut conversation = self.open(machine).await.map_err(|it| it.before(order))?;
            conversation.demand(&command::operator()).await.map_err(|it| it.before(order))?;
            for step in command::steps(order, machine.plug == "bios") {
                if step.is_optional {
                    conversation.say(&step.request).await?;
                } else {
                    conversation.demand(&step.request).await?;
                }
            }
            Ok(())
        }
        .boxed()
    }
}
