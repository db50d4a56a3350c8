//! The driver `powerman`: speaks with a `powermand`, which switches power distribution units and
//! much else. What is to be said of many plugs at a time goes there in one line, as a daemon does
//! one thing after the other.

mod protocol;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, btree_map::Entry},
    io, mem,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::future::{BoxFuture, FutureExt};
use kraken_actors::task;
use kraken_engine::model::mutex::lock;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    sync::oneshot,
    time::timeout,
};

use self::protocol::{Answer, Instruction};
use super::{
    address,
    driver::{Driver, Failure, Machine, Order, Reading},
};

/// Where `powermand` listens.
const PORT: u16 = 10101;
/// How long one line may take by default. The device files of powerman allow up to 100 seconds.
const LINE_TIMEOUT: Duration = Duration::from_mins(2);
/// How long the daemon may take to greet, which involves no device.
const GREETING_TIMEOUT: Duration = Duration::from_secs(15);
/// Bytes of the longest answer.
const ANSWER_MAX: usize = 1 << 20;

/// The driver, with what waits to be said to each daemon.
#[derive(Default)]
pub(super) struct Powerman {
    waiting: Arc<Mutex<BTreeMap<String, Vec<Errand>>>>,
}

/// What somebody waits for.
struct Errand {
    word: Instruction,
    plug: String,
    timeout: Duration,
    answer: oneshot::Sender<Outcome>,
}

/// What was read, where that was asked.
type Outcome = Result<Option<Reading>, Failure>;

impl Powerman {
    /// Says one word of one plug, with whatever else waits for the same daemon.
    async fn say(&self, machine: &Machine, word: Instruction) -> Outcome {
        let (address, plug) = (machine.address.clone(), machine.plug.clone());
        if !protocol::is_plug(&plug) {
            return Err(Failure::Failed(format!(
                "{plug:?} is not a valid plug name: set power/plug"
            )));
        }
        let (answer, answered) = oneshot::channel();
        let timeout = machine.timeout.unwrap_or(LINE_TIMEOUT);
        let errand = Errand { word, plug, timeout, answer };
        let is_first = match lock(&self.waiting).entry(address.clone()) {
            Entry::Occupied(mut entry) => {
                entry.get_mut().push(errand);
                false
            }
            Entry::Vacant(entry) => {
                entry.insert(vec![errand]);
                true
            }
        };
        if is_first {
            task::spawn(run(self.waiting.clone(), address));
        }
        answered.await.unwrap_or_else(|_| Err(Failure::Failed("the driver has stopped".to_owned())))
    }
}

/// Runs errands to a daemon until none waits.
async fn run(waiting: Arc<Mutex<BTreeMap<String, Vec<Errand>>>>, address: String) {
    loop {
        let mut errands = match lock(&waiting).entry(address.clone()) {
            Entry::Occupied(entry) if entry.get().is_empty() => {
                entry.remove();
                return;
            }
            Entry::Occupied(mut entry) => mem::take(entry.get_mut()),
            Entry::Vacant(_) => return,
        };
        errands.sort_by(|a, b| (a.word, &a.plug).cmp(&(b.word, &b.plug)));
        let mut daemon = None;
        while let Some(first) = errands.first() {
            let word = first.word;
            let same = errands.iter().take_while(|errand| errand.word == word);
            let len = protocol::fitting(same.map(|errand| errand.plug.as_str())).max(1);
            let rest = errands.split_off(len);
            settle(&mut daemon, &address, errands).await;
            errands = rest;
        }
    }
}

/// Carries errands of one word out by one line. Where that fails for some, halves are tried, until
/// only those fail that must.
async fn settle(daemon: &mut Option<TcpStream>, address: &str, errands: Vec<Errand>) {
    let mut parts = vec![errands];
    while let Some(mut errands) = parts.pop() {
        // Nobody waits any more for what was given up.
        errands.retain(|errand| !errand.answer.is_closed());
        let Some(word) = errands.first().map(|errand| errand.word) else { continue };
        let line = protocol::line(word, errands.iter().map(|errand| errand.plug.as_str()));
        let limit = errands.iter().map(|errand| errand.timeout).max().unwrap_or(LINE_TIMEOUT);
        let answer = timeout(limit, say(daemon, address, &line)).await;
        let answer = answer.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        let can_split = match &answer {
            Ok(Answer::NoSuch(_) | Answer::Unsupported(_)) => true,
            Ok(Answer::Failed(_)) => word.is_repeatable(),
            _ => false,
        };
        if can_split && errands.len() > 1 {
            let rest = errands.split_off(errands.len() / 2);
            parts.extend([rest, errands]);
            continue;
        }
        if answer.is_err() {
            *daemon = None;
        }
        for errand in errands {
            let outcome = outcome(&answer, address, word, &errand.plug);
            // Whoever waited may have given up.
            let _sent = errand.answer.send(outcome);
        }
    }
}

fn outcome(answer: &io::Result<Answer>, address: &str, word: Instruction, plug: &str) -> Outcome {
    let of_plug = |words: &str| format!("powerman at {address}, plug {plug}: {words}");
    match answer {
        Err(error) => Err(Failure::Silent(format!("powerman at {address}: {error}"))),
        Ok(Answer::NoSuch(_)) => Err(Failure::Failed(format!(
            "powerman at {address} has no plug {plug}: set power/plug"
        ))),
        Ok(Answer::Unsupported(words)) => Err(Failure::Permanent(of_plug(words))),
        Ok(Answer::Failed(words)) if word.is_repeatable() => Err(Failure::Failed(of_plug(words))),
        // The error may be a timeout, or that of another plug in the same line.
        Ok(Answer::Failed(words)) => Err(Failure::Silent(of_plug(words))),
        Ok(Answer::Done(_)) if word != Instruction::Status => Ok(None),
        Ok(Answer::Done(known)) => match known.get(plug) {
            Some(reading) => Ok(Some(*reading)),
            None => Err(Failure::Silent(format!(
                "powerman at {address} gets no answer about plug {plug}"
            ))),
        },
    }
}

/// Says a line to the daemon, greeting it first where that was not done.
async fn say(daemon: &mut Option<TcpStream>, address: &str, line: &str) -> io::Result<Answer> {
    let mut stream = if let Some(stream) = daemon.take() {
        stream
    } else {
        let connecting = TcpStream::connect(address::with_port(address, PORT));
        let mut stream = timeout(GREETING_TIMEOUT, connecting).await??;
        timeout(GREETING_TIMEOUT, hear(&mut stream)).await??;
        // One line a plug, instead of ranges.
        stream.write_all(b"exprange\r\n").await?;
        hear(&mut stream).await?;
        stream
    };
    stream.write_all(line.as_bytes()).await?;
    let answer = hear(&mut stream).await?;
    *daemon = Some(stream);
    Ok(answer)
}

async fn hear(stream: &mut TcpStream) -> io::Result<Answer> {
    let mut heard = Vec::new();
    while heard.len() < ANSWER_MAX {
        if stream.read_buf(&mut heard).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if let Some(answer) = protocol::answer(&String::from_utf8_lossy(&heard)) {
            return Ok(answer);
        }
    }
    Err(io::Error::new(io::ErrorKind::InvalidData, "its response is incomplete"))
}

impl Driver for Powerman {
    fn takes_turns(&self) -> bool {
        false
    }

    fn read<'a>(&'a self, machine: &'a Machine) -> BoxFuture<'a, Result<Reading, Failure>> {
        async {
            let reading = self.say(machine, Instruction::Status).await?;
            reading.ok_or_else(|| Failure::Failed("no state was read".to_owned()))
        }
        .boxed()
    }

    fn order<'a>(
        &'a self,
        machine: &'a Machine,
        order: Order,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        async move {
            match Instruction::of(order) {
                Some(word) => self.say(machine, word).await.map(drop),
                // A plug does not know what its machine boots from.
                None if order == Order::BootFromNetwork => Ok(()),
                None => Err(Failure::Permanent("a plug cannot request a shutdown".to_owned())),
            }
        }
        .boxed()
    }
}
