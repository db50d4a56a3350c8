//! One pass over the sensors of all chassis that belong to a machine.

use std::{
    collections::{BTreeSet, VecDeque},
    time::Duration,
};

use hyper::Method;
use kraken_engine::model::mutex::lock;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::{
    Visit, sensors,
    service::{self, path_at, paths_at},
};
use crate::power::{driver::Failure, measured::Measured};

/// Most requests of one pass.
const REQUESTS_MAX: usize = 4_096;
/// Requests of one pass that are repeated because the BMC was busy or silent.
const RETRIES_MAX: usize = 3;
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Most chassis of a service with several machines that are searched for a link to one of them.
const SHARED_CHASSIS_MAX: usize = 32;
/// How long a pass examines new sensors beyond those that a chassis lists as temperatures. There
/// may be hundreds, at one request each; the next pass goes on with the rest.
const DISCOVERY_TIME: Duration = Duration::from_secs(10);

/// The state of a pass.
pub(super) struct Survey<'a> {
    visit: Visit<'a>,
    measured: &'a mut Measured,
    requested: BTreeSet<String>,
    retries: usize,
    discovery_time: Duration,
}

impl<'a> Survey<'a> {
    pub(super) fn new(visit: Visit<'a>, measured: &'a mut Measured) -> Self {
        let (requested, discovery_time) = (BTreeSet::new(), Duration::ZERO);
        Self { visit, measured, requested, retries: 0, discovery_time }
    }

    /// Reads the linked chassis, what they contain, and those that only the service lists.
    pub(super) async fn run(mut self) -> Result<(), Failure> {
        let (path, system) = self.visit.system().await?;
        let path = path.trim_end_matches('/');
        sensors::take_health(&system.body, self.measured);
        let root = self.visit.root().await?;
        let systems = self.members(Some(root.systems)).await?;
        let machines = systems.iter().filter(|system| !service::is_board(system));
        let is_alone = machines.count() == 1 && self.measured.error.is_none();
        let linked = paths_at(&system.body, "/Links/Chassis");
        let mut listed = self.members(root.chassis).await?;
        if !is_alone && listed.len() > SHARED_CHASSIS_MAX {
            listed.clear();
        }
        // Each with whether it is inside a chassis that is this machine's alone.
        let mut queue: VecDeque<(String, bool)> =
            linked.iter().cloned().chain(listed).map(|chassis| (chassis, false)).collect();
        while let Some((at, is_inside)) = queue.pop_front() {
            let Some(chassis) = self.get(Some(at.clone())).await? else { continue };
            let owners = paths_at(&chassis, "/Links/ComputerSystems");
            let is_named = owners.iter().any(|owner| owner.trim_end_matches('/') == path);
            if is_alone || is_named && owners.len() == 1 || is_inside && owners.is_empty() {
                for inner in paths_at(&chassis, "/Links/Contains").into_iter().rev() {
                    queue.push_front((inner, true));
                }
            } else if !is_named && !linked.contains(&at) {
                continue;
            }
            self.read_sensors(&chassis).await?;
            let is_whole = linked.contains(&at) || is_alone && sensors::is_whole_machine(&chassis);
            if is_whole && self.measured.watts.is_none() {
                let power = path_at(&chassis, "/Power");
                let power = power.or_else(|| path_at(&chassis, "/EnvironmentMetrics"));
                self.measured.watts = self.get(power).await?.as_ref().and_then(sensors::watts);
            }
        }
        Ok(())
    }

    async fn read_sensors(&mut self, chassis: &Value) -> Result<(), Failure> {
        let thermal = self.get(path_at(chassis, "/Thermal")).await?.unwrap_or_default();
        sensors::take_thermal(&thermal, self.measured);
        let mut has_list = sensors::list(&thermal, "Temperatures").next().is_some();
        if !has_list {
            let metrics = path_at(chassis, "/ThermalSubsystem")
                .map(|path| format!("{}/ThermalMetrics", path.trim_end_matches('/')));
            let metrics = self.get(metrics).await?.unwrap_or_default();
            for excerpt in sensors::list(&metrics, "TemperatureReadingsCelsius") {
                has_list = true;
                // Only the sensor itself has the limits.
                if let Some(sensor) = self.get(sensors::source(excerpt)).await? {
                    sensors::take_excerpt(excerpt, &sensor, self.measured);
                }
            }
        }
        let memory = &self.visit.service.memory;
        for path in self.members(path_at(chassis, "/Sensors")).await? {
            let known = lock(memory).useful_sensors.get(&path).copied();
            if !known.unwrap_or(!has_list || self.discovery_time < DISCOVERY_TIME) {
                continue;
            }
            let begun = Instant::now();
            let sensor = self.get(Some(path.clone())).await?;
            if known.is_none() {
                self.discovery_time += begun.elapsed();
            }
            let Some(sensor) = sensor.filter(Value::is_object) else { continue };
            let is_useful = !sensors::is_listed(&sensor, &thermal)
                && sensors::take_sensor(&sensor, self.measured);
            let useful = &mut lock(memory).useful_sensors;
            if useful.len() < REQUESTS_MAX {
                useful.insert(path, is_useful);
            }
        }
        Ok(())
    }

    /// The members on all pages of a collection.
    async fn members(&mut self, mut next: Option<String>) -> Result<Vec<String>, Failure> {
        let mut members = Vec::new();
        while next.is_some() && members.len() < REQUESTS_MAX {
            let page = self.get(next).await?.unwrap_or_default();
            members.extend(paths_at(&page, "/Members"));
            next = page["Members@odata.nextLink"].as_str().map(str::to_owned);
        }
        Ok(members)
    }

    /// A resource, or null if there is none. `None` if this pass has read it already, or if it
    /// cannot be read: that is recorded, and does not hide the other sensors.
    async fn get(&mut self, path: Option<String>) -> Result<Option<Value>, Failure> {
        let Some(path) = path.filter(|path| path.starts_with('/')) else {
            return Ok(Some(Value::Null));
        };
        if !self.requested.insert(path.trim_end_matches('/').to_owned()) {
            return Ok(None);
        }
        if self.requested.len() > REQUESTS_MAX {
            return Err(self.visit.failed(&format!("has more than {REQUESTS_MAX} resources")));
        }
        let failure = loop {
            match self.visit.send(&Method::GET, &path, None, None).await {
                Ok(reply) if (200..300).contains(&reply.status) => return Ok(Some(reply.body)),
                Ok(reply) if reply.status == 404 => return Ok(Some(Value::Null)),
                Ok(reply) => break self.visit.unreadable(&path, &reply),
                Err(Failure::Busy(_) | Failure::Silent(_)) if self.retries < RETRIES_MAX => {
                    self.retries += 1;
                    sleep(RETRY_PAUSE).await;
                }
                Err(failure) if failure.is_transient() => break failure,
                Err(failure) => return Err(failure),
            }
        };
        self.measured.error = Some(failure.to_string());
        Ok(None)
    }
}
