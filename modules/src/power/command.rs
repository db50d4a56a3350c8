//! The driver `command`: a program of the operators' own, for hardware that no other driver knows.
//! It is called as
//!
//! ```text
//! PROGRAM status|on|off|shutdown|cycle|reset|netboot|light-on|light-off|measure NODE ADDRESS PLUG
//! ```
//!
//! with the user and the password of the machine's secret as two lines of standard input. `status`
//! prints `on` or `off`, `measure` a line for each sensor:
//! `temperature NAME CELSIUS [HIGH CRITICAL]`, `fan NAME RPM` or `power WATTS`.
//!
//! It ends with 0 where that worked, with 64 where the hardware
//! has no such order, with 69 where nobody answers, with 77 where the secret is refused (as
//! `sysexits.h` has them), else with any other; the last line that it prints is then what people
//! are told.

use std::{
    collections::BTreeMap,
    env,
    fs::File,
    io::{self, Seek, Write},
};

use futures_util::future::{BoxFuture, FutureExt};
use rustix::fs::{MemfdFlags, memfd_create};

use super::{
    REQUEST_TIMEOUT,
    driver::{Driver, Failure, Machine, Order, Reading, Secret},
    measured::{Measured, Quantity},
};
use crate::{
    node::thermal::Limits,
    runtime::{command, shim::call::Call},
};

/// What a program ends with, from `sysexits.h`.
const NO_SUCH_ORDER: i32 = 64;
const SILENT: i32 = 69;
const BUSY: i32 = 75;
const REFUSED: i32 = 77;

/// The program, with its first arguments.
pub(super) struct Command(Vec<String>);

impl Command {
    /// The driver that calls a program; of no words, it says that there is none.
    pub(super) fn new(words: Vec<String>) -> Self {
        Self(words)
    }

    /// Calls the program, and tells how it ended and what it printed.
    async fn call(&self, word: &str, machine: &Machine) -> Result<(i32, String), Failure> {
        if self.0.is_empty() {
            let text = "[modules.power] names no command on this member";
            return Err(Failure::Permanent(text.to_owned()));
        }
        let mut call = Call::new(&self.0);
        let last = [word, machine.node.as_str(), &machine.address, &machine.plug];
        call.args.extend(last.map(str::to_owned));
        call.env = BTreeMap::from([("PATH".to_owned(), env::var("PATH").unwrap_or_default())]);
        call.folder = "/".into();
        let input = input(machine.secret.as_ref())
            .map_err(|error| Failure::Failed(format!("cannot pass the secret: {error}")))?;
        let limit = machine.timeout.unwrap_or(REQUEST_TIMEOUT);
        let finished = if word == "measure" {
            // The list of sensors may be longer than the tail that is kept of other output.
            let captured = command::capture(&call, input, limit).await;
            let (mut finished, list) =
                captured.map_err(|error| Failure::Failed(error.to_string()))?;
            finished.output = format!("{}\n{}", String::from_utf8_lossy(&list), finished.output);
            finished
        } else {
            command::run_with(&call, input.into(), limit).await.map_err(|error| match error {
                command::Error::TimedOut { .. } => Failure::Silent(error.to_string()),
                command::Error::Start { .. } => Failure::Failed(error.to_string()),
            })?
        };
        Ok((finished.status.code().unwrap_or(-1), finished.output.trim().to_owned()))
    }
}

/// A standard input that holds a secret and no file that others could read.
fn input(secret: Option<&Secret>) -> io::Result<File> {
    let Some(secret) = secret else { return File::open("/dev/null") };
    let mut file = File::from(memfd_create("kraken-secret", MemfdFlags::CLOEXEC)?);
    write!(file, "{}\n{}\n", secret.user, secret.password)?;
    file.rewind()?;
    Ok(file)
}

/// What it printed; the last line of it says what went wrong.
fn ended(word: &str, (code, printed): (i32, String)) -> Result<String, Failure> {
    let last = printed.lines().next_back().map(|line| line.trim().to_owned());
    let words = last.unwrap_or_else(|| format!("{word} exited with status {code}"));
    match code {
        0 => Ok(printed),
        NO_SUCH_ORDER => Err(Failure::Permanent(words)),
        SILENT => Err(Failure::Silent(words)),
        BUSY => Err(Failure::Busy(words)),
        REFUSED => Err(Failure::Refused(words)),
        _ => Err(Failure::Failed(words)),
    }
}

/// What lines of sensors say; others are passed over.
fn read(lines: &str, measured: &mut Measured) {
    for line in lines.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        match (words.as_slice(), words.last().and_then(|value| value.parse().ok())) {
            (["temperature", name, _], Some(value)) => measured.add(Quantity::Celsius, name, value),
            (["temperature", name, value, high, critical], _) => {
                let Ok(value) = value.parse() else { continue };
                let limits = Limits::reported([high.parse().ok(), critical.parse().ok(), None]);
                measured.add_with_limits(Quantity::Celsius, name, value, limits);
            }
            (["fan", name, _], Some(value)) => measured.add(Quantity::Rpm, name, value),
            (["power", _], watts @ Some(_)) => measured.watts = watts,
            _ => {}
        }
    }
}

fn word_of(order: Order) -> &'static str {
    match order {
        Order::On => "on",
        Order::Off => "off",
        Order::Shutdown => "shutdown",
        Order::Cycle => "cycle",
        Order::Reset => "reset",
        Order::BootFromNetwork => "netboot",
        Order::Light(true) => "light-on",
        Order::Light(false) => "light-off",
    }
}

impl Driver for Command {
    fn read<'a>(&'a self, machine: &'a Machine) -> BoxFuture<'a, Result<Reading, Failure>> {
        async {
            let printed = ended("status", self.call("status", machine).await?)?;
            match printed.lines().next_back().unwrap_or_default().trim() {
                "on" => Ok(Reading::On),
                "off" => Ok(Reading::Off),
                other => Err(Failure::Failed(format!(
                    "status printed {other:?}, which is not on or off"
                ))),
            }
        }
        .boxed()
    }

    fn measure<'a>(
        &'a self,
        machine: &'a Machine,
        measured: &'a mut Measured,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        async {
            read(&ended("measure", self.call("measure", machine).await?)?, measured);
            Ok(())
        }
        .boxed()
    }

    fn measures_concurrently(&self) -> bool {
        false
    }

    fn order<'a>(
        &'a self,
        machine: &'a Machine,
        order: Order,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        async move {
            let word = word_of(order);
            let answer = self.call(word, machine).await?;
            if (order, answer.0) == (Order::BootFromNetwork, NO_SUCH_ORDER) {
                return Ok(());
            }
            ended(word, answer).map(drop)
        }
        .boxed()
    }
}
