//! Turns exact readings into thermal states. It runs in the modules that read sensors, because the
//! temperatures that they report are rounded. Pure.

use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

use kraken_actors::module::ObjectView;
use kraken_engine::model::{
    manifest::{PathSpec, Type},
    value::Value,
};
use tokio::time::Instant;

use super::{
    heat::Heat,
    sensor::{Sensor, is_ignored},
};

/// How long a hot sensor keeps its state without a reading. Many give none while power is off.
pub(super) const COOLING_TIME: Duration = Duration::from_mins(5);
/// Most hot sensors that are reported by name; critical ones come first.
const HOT_SENSORS_MAX: usize = 256;

/// Assesses the sensors of one machine from one source, `/bmc` or `/host`. Previous states are read
/// from the node's actual state, so that they survive a change of the member that polls it.
#[derive(Debug, Default)]
pub(crate) struct Assessor {
    /// Since when hot sensors have given no reading.
    missing: BTreeMap<String, Instant>,
}

impl Assessor {
    /// The paths that are reported below `source`.
    pub(crate) fn paths(source: &str) -> [PathSpec; 2] {
        let states = Type::enum_of(["NORMAL", "HIGH", "CRITICAL"]);
        let hot = Type::enum_of(["HIGH", "CRITICAL"]);
        [
            PathSpec::fact(&format!("{source}/thermal/state"), states)
                .doc("The worst state among these temperature sensors."),
            PathSpec::fact(&format!("{source}/thermal/sensors/*"), hot)
                .doc("The state of a sensor that has reached a limit."),
        ]
    }

    /// The values of those paths for new readings.
    pub(crate) fn assess(
        &mut self,
        source: &str,
        node: &ObjectView,
        sensors: &[Sensor],
        now: Instant,
    ) -> Vec<(String, Value)> {
        let prefix = format!("{source}/thermal/sensors/");
        let previous = node.dsc.iter().filter_map(|(path, value)| {
            Some((path.as_str().strip_prefix(&prefix)?, Heat::parse(value)?))
        });
        let mut previous: BTreeMap<&str, Heat> = previous.collect();
        let mut states = Vec::new();
        for sensor in sensors.iter().filter(|sensor| sensor.counts_for(node)) {
            let before = previous.remove(sensor.name.as_str()).unwrap_or(Heat::Normal);
            states.push((sensor.name.as_str(), sensor.heat(node, before)));
        }
        self.missing.retain(|name, _| previous.contains_key(name.as_str()));
        states.extend(previous.into_iter().filter(|(name, _)| {
            let since = *self.missing.entry((*name).to_owned()).or_insert(now);
            now < since + COOLING_TIME && !is_ignored(node, name)
        }));
        states.sort_by_key(|(_, heat)| Reverse(*heat));
        let worst = states.first().map(|(_, heat)| (format!("{source}/thermal/state"), *heat));
        let hot = states.iter().filter(|(_, heat)| *heat > Heat::Normal).take(HOT_SENSORS_MAX);
        let hot = hot.map(|(name, heat)| (format!("{prefix}{name}"), *heat));
        hot.chain(worst).map(|(path, heat)| (path, heat.as_str().into())).collect()
    }
}

#[cfg(test)]
mod tests {
    use kraken_actors::module::fake;

    use super::*;
    use crate::node::thermal::Limits;

    #[test]
    fn a_hot_sensor_without_a_reading_stays_hot_for_a_while_and_affects_no_other() {
        let node = fake::seen(&fake::node("n1"), "/bmc/thermal/sensors/cpu", "CRITICAL");
        let sensors = [Sensor { name: "nic".into(), celsius: 75.0, limits: Limits::default() }];
        let (mut assessor, now) = (Assessor::default(), Instant::now());
        let state = |path: &str, heat: &str| (format!("/bmc/thermal/{path}"), Value::from(heat));
        let hot = [state("sensors/cpu", "CRITICAL"), state("state", "CRITICAL")];
        assert_eq!(assessor.assess("/bmc", &node, &sensors, now), hot);
        let later = assessor.assess("/bmc", &node, &sensors, now + COOLING_TIME);
        assert_eq!(later, [state("state", "NORMAL")]);
    }
}
