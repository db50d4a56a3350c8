//! A temperature reading and the limits that it is compared with. Pure.

use std::ops::RangeInclusive;

use kraken_actors::module::ObjectView;
use kraken_engine::model::value::Value;

use super::{CRITICAL, HIGH, IGNORE, heat::Heat};

/// The limits of a sensor that has none of its own, in °C.
const DEFAULT_HIGH: f64 = 80.0;
const DEFAULT_CRITICAL: f64 = 95.0;
/// How far a reading must fall below a limit for its state to end, in °C.
const HYSTERESIS: f64 = 10.0;
/// The same for a sensor's own warning limit, which may be only 5 °C above its idle reading.
const WARNING_HYSTERESIS: f64 = 3.0;
/// Hardware reports a limit that is not set as 0, 255, 65261 or a negative number.
const PLAUSIBLE_LIMITS: RangeInclusive<f64> = 20.0..=200.0;
/// Readings outside this range come from sensors that are not connected.
const PLAUSIBLE_READINGS: RangeInclusive<f64> = -100.0..=250.0;
/// Parts of the names of constants and of distances to a limit, which hardware lists as sensors.
const NOT_TEMPERATURES: [&str; 8] =
    ["tjmax", "tcontrol", "tthrottle", "tlimit", "templimit", "margin", "mrgn", "headroom"];

/// Upper limits in °C.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Limits {
    high: Option<f64>,
    critical: Option<f64>,
}

impl Limits {
    /// From the warning, critical and fatal thresholds that hardware reports.
    pub(crate) fn reported(thresholds: [Option<f64>; 3]) -> Self {
        let [high, critical, fatal] =
            thresholds.map(|limit| limit.filter(|limit| PLAUSIBLE_LIMITS.contains(limit)));
        Self { high, critical: critical.or(fatal) }
    }

    /// These limits, with the missing ones taken from `other`.
    pub(crate) fn or(self, other: Self) -> Self {
        Self { high: self.high.or(other.high), critical: self.critical.or(other.critical) }
    }
}

/// An exact reading of one sensor.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Sensor {
    /// Its name in paths.
    pub(crate) name: String,
    pub(crate) celsius: f64,
    /// Its own limits.
    pub(crate) limits: Limits,
}

/// Whether a sensor of this name and reading measures a temperature.
pub(crate) fn is_temperature(name: &str, celsius: f64) -> bool {
    let name = name.to_ascii_lowercase();
    let words: Vec<&str> = name.split(|c: char| !c.is_ascii_alphabetic()).collect();
    // Whole words only: "Tj Max" is a constant, "SlotController" is a sensor.
    let mut phrases = words.windows(1).chain(words.windows(2)).map(<[&str]>::concat);
    PLAUSIBLE_READINGS.contains(&celsius)
        && !phrases.any(|phrase| NOT_TEMPERATURES.contains(&phrase.as_str()))
}

/// Whether the node's desired state excludes a sensor from thermal protection.
pub(super) fn is_ignored(node: &ObjectView, name: &str) -> bool {
    let mut patterns = node.cfg_text(IGNORE).unwrap_or_default().split(',').map(str::trim);
    patterns.any(|pattern| {
        pattern.strip_suffix('*').map_or(pattern == name, |prefix| name.starts_with(prefix))
    })
}

impl Sensor {
    /// A name that hardware reports, as a path segment.
    pub(crate) fn path_name(name: &str) -> String {
        let plain = |c: char| if c.is_ascii_alphanumeric() || "_.:-".contains(c) { c } else { '-' };
        name.trim().chars().map(plain).collect()
    }

    /// Whether thermal protection uses this reading.
    pub(crate) fn counts_for(&self, node: &ObjectView) -> bool {
        is_temperature(&self.name, self.celsius) && !is_ignored(node, &self.name)
    }

    /// The sensor's state, given its previous one. Both its own limits and the node's apply.
    pub(super) fn heat(&self, node: &ObjectView, previous: Heat) -> Heat {
        let own = self.limits;
        let defaults = match (own.high, own.critical) {
            (_, Some(_)) => Limits::default(),
            (None, None) => Limits { high: Some(DEFAULT_HIGH), critical: Some(DEFAULT_CRITICAL) },
            (Some(high), None) => {
                Limits { high: None, critical: Some(DEFAULT_CRITICAL.max(high + HYSTERESIS)) }
            }
        };
        let set = |path| node.cfg(path).and_then(Value::as_number);
        let general = Limits { high: set(HIGH), critical: set(CRITICAL) }.or(defaults);
        let limits = [
            (Heat::Critical, own.critical, HYSTERESIS),
            (Heat::Critical, general.critical, HYSTERESIS),
            (Heat::High, own.high, WARNING_HYSTERESIS),
            (Heat::High, general.high, HYSTERESIS),
        ];
        let reached = limits.into_iter().find(|(heat, limit, hysteresis)| {
            let slack = if previous >= *heat { *hysteresis } else { 0.0 };
            limit.is_some_and(|limit| self.celsius >= limit - slack)
        });
        reached.map_or(Heat::Normal, |(heat, ..)| heat)
    }
}

#[cfg(test)]
mod tests {
    use kraken_actors::module::fake;

    use super::{
        Heat::{Critical, High, Normal},
        *,
    };

    #[test]
    fn the_exact_reading_is_compared_with_the_limits_of_the_sensor_and_of_the_node() {
        let plain = fake::node("n1");
        let [strict, lax] = [70, 120].map(|limit| fake::asked(&plain, CRITICAL, limit));
        for (node, thresholds, previous, celsius, expected) in [
            (&plain, [0, 0, 0], Normal, 79.9, Normal),
            (&plain, [0, 255, -20], Normal, 94.9, High),
            (&plain, [0, 0, 0], Normal, 95.0, Critical),
            (&plain, [0, 105, 0], Normal, 99.0, Normal),
            (&plain, [38, 42, 47], Normal, 42.0, Critical),
            (&plain, [40, 0, 45], Normal, 45.0, Critical),
            (&plain, [110, 0, 0], Normal, 100.0, Normal),
            (&plain, [110, 0, 0], Normal, 120.0, Critical),
            (&plain, [70, 80, 0], Critical, 70.0, Critical),
            (&plain, [70, 80, 0], Critical, 68.0, High),
            (&plain, [70, 80, 0], High, 65.0, Normal),
            (&strict, [0, 105, 0], Normal, 70.0, Critical),
            (&lax, [0, 105, 0], Normal, 105.0, Critical),
            (&lax, [0, 0, 0], Normal, 105.0, High),
        ] {
            let limits = Limits::reported(thresholds.map(|limit| Some(f64::from(limit))));
            let sensor = Sensor { name: "cpu".into(), celsius, limits };
            assert_eq!(sensor.heat(node, previous), expected, "{sensor:?} after {previous:?}");
        }
    }

    #[test]
    fn constants_margins_and_ignored_sensors_do_not_count() {
        let node = fake::asked(&fake::node("n1"), IGNORE, "AUX*, DIMM1");
        for (name, celsius, expected) in [
            ("CPU1-TjMax", 100.0, false),
            ("CPU-Tj-Max", 100.0, false),
            ("TLIMIT_GPU1", 60.0, false),
            ("P1-Therm-Margin", 60.0, false),
            ("AUXTIN1", 127.0, false),
            ("DIMM1", 40.0, false),
            ("CPU", 255.0, false),
            ("DIMM10", 40.0, true),
            ("HD-Max", 40.0, true),
            ("SlotController", 40.0, true),
        ] {
            let sensor = Sensor { name: name.into(), celsius, limits: Limits::default() };
            assert_eq!(sensor.counts_for(&node), expected, "{name}");
        }
    }
}
