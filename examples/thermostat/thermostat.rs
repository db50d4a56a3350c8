//! A module that keeps a room warm or cold. Two files stand for the sensor and the heater.

use std::{fs, path::PathBuf, process::ExitCode};

use kraken_module::{Agent, Error, Object, Seen, Simple, Task, serve};

/// The module, and its configuration.
#[derive(serde::Deserialize)]
pub(crate) struct Thermostat {
    warm: f64,
    sensor: PathBuf,
    heater: PathBuf,
}

impl Thermostat {
    fn room(&self, node: &Object) -> Result<&'static str, Error> {
        let celsius: f64 = fs::read_to_string(&self.sensor)?.trim().parse()?;
        // No flapping.
        let slack = if node.seen("/thermostat") == "WARM" { 2.0 } else { 0.0 };
        Ok(if celsius >= self.warm - slack { "WARM" } else { "COLD" })
    }

    fn heater(&self, on: bool) -> Result<(), Error> {
        Ok(fs::write(&self.heater, if on { "1" } else { "0" })?)
    }
}

impl Simple for Thermostat {
    /// A crash may have left it on.
    async fn start(&self, _: &Agent) -> Result<(), Error> {
        self.heater(false)
    }

    async fn discover(&self, node: &Object, _: &Agent) -> Result<Seen, Error> {
        Ok(Seen::at("/thermostat", self.room(node)?))
    }

    async fn mutate(&self, task: &Task) -> Result<(), Error> {
        self.heater(task.mutation() == "Heat")?;
        let done = task.until(|| Ok(task.to("/thermostat") == self.room(task.object())?)).await;
        self.heater(false).and(done)
    }
}

fn main() -> ExitCode {
    serve::<Thermostat>()
}
