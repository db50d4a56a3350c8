//! Temperature sensors and their limits, from the kernel's hwmon chips and thermal zones.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
};

use super::{Facts, Machine, Shown, parse, settle, shown_int, within};
use crate::node::thermal::{Limits, Sensor};

/// Most sensors whose temperature is reported: the hottest. Thermal protection uses all.
const SENSORS_MAX: usize = 128;
/// The step of a temperature, in thousandths of a degree.
const TEMPERATURE_STEP: i64 = 5_000;
/// What a sensor may say; beyond, it is not connected. In thousandths of a degree.
const TEMPERATURES: RangeInclusive<i64> = -100_000..=500_000;
/// Sensors in drives: asking them keeps a drive from sleeping.
const DRIVE_SENSORS: &str = "drivetemp";
/// The driver of AMD processors, whose `max` is 70 °C for every model.
const FIXED_MAX: &str = "k10temp";

/// A reading in thousandths of a degree, and its sensor.
type Reading = (i64, Sensor);

fn celsius(milli: i64) -> Option<f64> {
    Some(f64::from(i32::try_from(milli).ok()?) / 1_000.0)
}

impl Machine {
    pub(super) fn temperatures(&self, shown: &Shown, facts: &mut Facts) {
        let mut counts: BTreeMap<String, u32> = BTreeMap::new();
        let mut rounded = Vec::new();
        for (milli, mut sensor) in self.readings(facts) {
            let count = counts.entry(sensor.name.clone()).or_default();
            *count += 1;
            if *count > 1 {
                sensor.name = format!("{}.{count}", sensor.name);
            }
            let key = format!("temperatures/{}/celsius", sensor.name);
            let before = shown_int(shown, &key).and_then(|celsius| celsius.checked_mul(1_000));
            rounded.push((sensor.name.clone(), settle(milli, TEMPERATURE_STEP, before) / 1_000));
            facts.sensors.push(Sensor { name: Sensor::path_name(&sensor.name), ..sensor });
        }
        rounded.sort_by_key(|(_, celsius)| -celsius);
        for (name, celsius) in within(rounded, SENSORS_MAX, facts) {
            facts.put_all("temperatures", &name, vec![("celsius", Some(celsius.into()))]);
        }
    }

    fn readings(&self, facts: &mut Facts) -> Vec<Reading> {
        let mut readings = Vec::new();
        let mut chips = BTreeSet::new();
        for hwmon in self.list("sys/class/hwmon", facts) {
            let at = format!("sys/class/hwmon/{hwmon}");
            let Some(chip) = self.line(&format!("{at}/name")) else { continue };
            if chip == DRIVE_SENSORS {
                continue;
            }
            let files = self.list(&at, facts);
            let inputs = files.iter().filter_map(|file| file.strip_suffix("_input"));
            let sensors = inputs.filter(|input| input.starts_with("temp"));
            readings.extend(sensors.filter_map(|sensor| self.chip_reading(&at, &chip, sensor)));
            chips.insert(chip);
        }
        for zone in self.list("sys/class/thermal", facts) {
            let at = format!("sys/class/thermal/{zone}");
            let Some(name) = self.line(&format!("{at}/type")) else { continue };
            // Most zones are found among the chips as well, where a dash is not allowed.
            if !zone.starts_with("thermal_zone") || chips.contains(&name.replace('-', "_")) {
                continue;
            }
            let mut limits = self.trip_points(&at);
            // This zone repeats a sensor of the chip coretemp, without its limits.
            if name == "x86_pkg_temp" {
                let same = readings.iter().find(|(_, it)| it.name.starts_with("coretemp-"));
                limits = same.map_or(limits, |(_, sensor)| sensor.limits);
            }
            readings.extend(self.reading(&name, &format!("{at}/temp"), limits));
        }
        readings
    }

    fn chip_reading(&self, at: &str, chip: &str, sensor: &str) -> Option<Reading> {
        let file = |key: &str| format!("{at}/{sensor}_{key}");
        if self.number(&file("fault")) == Some(1) || self.number(&file("enable")) == Some(0) {
            return None;
        }
        let limit = |key: &str| celsius(self.number(&file(key))?);
        let high = limit("max").filter(|_| chip != FIXED_MAX);
        let limits = Limits::reported([high, limit("crit"), limit("emergency")]);
        let label = self.line(&file("label"));
        let name = format!("{chip}-{}", label.as_deref().unwrap_or(sensor));
        self.reading(&name, &file("input"), limits)
    }

    fn trip_points(&self, zone: &str) -> Limits {
        let file = |number: usize, key: &str| format!("{zone}/trip_point_{number}_{key}");
        let kinds: Vec<String> = (0..).map_while(|n| self.line(&file(n, "type"))).collect();
        let limit = |kind: &str| {
            let number = kinds.iter().position(|found| found == kind)?;
            celsius(self.number(&file(number, "temp"))?)
        };
        Limits::reported([limit("hot").or_else(|| limit("passive")), limit("critical"), None])
    }

    fn reading(&self, name: &str, path: &str, limits: Limits) -> Option<Reading> {
        let milli = self.number(path).filter(|milli| TEMPERATURES.contains(milli))?;
        Some((milli, Sensor { name: parse::segment(name), celsius: celsius(milli)?, limits }))
    }
}
