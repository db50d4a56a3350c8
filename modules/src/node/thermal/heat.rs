//! How hot a machine is, from what its sensors say. Pure.

use std::time::Duration;

use kraken_actors::module::ObjectView;
use kraken_engine::model::{link::LINK_PATH, value::Value};
use tokio::time::Instant;

use super::{
    HALT, HALT_READING, STATE,
    assessor::COOLING_TIME,
    sensor::{Limits, Sensor},
};

/// How long an agent that has attached again may take to replace its earlier readings.
const FIRST_REPORT_TIME: Duration = Duration::from_secs(15);

/// How hot a machine is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Heat {
    Normal,
    High,
    Critical,
}

/// The rounded temperatures below `source`. Older agents and members report nothing else.
fn rounded<'a>(node: &'a ObjectView, source: &'a str) -> impl Iterator<Item = Sensor> + 'a {
    node.dsc.iter().filter_map(move |(path, value)| {
        let name = path.as_str().strip_prefix(source)?.strip_prefix("/temperatures/")?;
        let name = name.trim_end_matches("/celsius").to_owned();
        let sensor = Sensor { name, celsius: value.as_number()?, limits: Limits::default() };
        sensor.counts_for(node).then_some(sensor)
    })
}

/// The highest of these readings, if the machine is to shut itself down at it.
pub(crate) fn halt_reading(node: &ObjectView, sensors: &[Sensor]) -> Option<f64> {
    let limit = node.cfg(HALT)?.as_number()?;
    let readings = sensors.iter().filter(|it| it.counts_for(node)).map(|it| it.celsius);
    readings.reduce(f64::max).filter(|hottest| *hottest >= limit)
}

/// The temperature at the hottest of a machine's own sensors, if it is to shut itself down there.
pub(super) fn beyond_halt(node: &ObjectView) -> Option<f64> {
    if !node.dsc.contains_key("/host/thermal/state") {
        return halt_reading(node, &rounded(node, "/host").collect::<Vec<_>>());
    }
    let limit = node.cfg(HALT)?.as_number()?;
    node.dsc.get(HALT_READING)?.as_number().filter(|hottest| *hottest >= limit)
}

/// Decides whether the readings of a node's agent count while and after it is detached.
#[derive(Debug, Default)]
pub(super) struct AgentHistory {
    /// Since when the agent of a critically hot machine is detached.
    cooling: Option<Instant>,
    /// When it was last seen detached, and whether its last report was of a hot machine.
    detached: Option<(Instant, bool)>,
}

impl AgentHistory {
    /// The worse of the states that the BMC and the agent report; `None` without sensors.
    pub(super) fn heat(&mut self, node: &ObjectView, now: Instant) -> Option<Heat> {
        let (bmc, host) = (Heat::of(node, "/bmc"), Heat::of(node, "/host"));
        let is_hot = host > Some(Heat::Normal);
        if node.dsc.get(LINK_PATH).and_then(Value::as_str) == Some("UP") {
            self.cooling = None;
            let is_stale =
                self.detached.is_some_and(|(at, was_hot)| was_hot && now < at + FIRST_REPORT_TIME);
            return if is_hot && is_stale { bmc } else { bmc.max(host) };
        }
        self.detached = Some((now, is_hot));
        // Without a BMC nothing measures a machine that is off, so it gets a fixed time to cool.
        let was_critical = node.dsc.get(STATE).and_then(Heat::parse) == Some(Heat::Critical);
        self.cooling = was_critical.then(|| self.cooling.unwrap_or(now));
        let is_cooling = self.cooling.is_some_and(|since| now < since + COOLING_TIME);
        bmc.or(host.filter(|_| is_cooling))
    }
}

impl Heat {
    /// As it is told.
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Normal => "NORMAL",
            Self::High => "HIGH",
            Self::Critical => "CRITICAL",
        }
    }

    /// The state that a value names.
    pub(super) fn parse(value: &Value) -> Option<Self> {
        let all = [Self::Normal, Self::High, Self::Critical];
        all.into_iter().find(|heat| value.as_str() == Some(heat.as_str()))
    }

    /// The state of the sensors below `source`.
    fn of(node: &ObjectView, source: &str) -> Option<Self> {
        let at = |path: &str| node.dsc.get(path).and_then(Self::parse);
        at(&format!("{source}/thermal/state")).or_else(|| {
            let previous = at(STATE).unwrap_or(Self::Normal);
            rounded(node, source).map(|sensor| sensor.heat(node, previous)).max()
        })
    }
}

#[cfg(test)]
mod tests {
    use kraken_actors::module::fake;

    use super::*;

    #[test]
    fn a_machine_is_as_hot_as_its_hottest_sensor_and_for_a_while_longer() {
        for (before, celsius, expected) in [
            ("NORMAL", 75, "NORMAL"),
            ("NORMAL", 80, "HIGH"),
            ("HIGH", 75, "HIGH"),
            ("HIGH", 65, "NORMAL"),
            ("HIGH", 95, "CRITICAL"),
            ("CRITICAL", 90, "CRITICAL"),
            ("CRITICAL", 80, "HIGH"),
            ("CRITICAL", 20, "NORMAL"),
        ] {
            let node = fake::seen(&fake::node("n1"), STATE, before);
            let node = fake::seen(&node, "/bmc/temperatures/inlet", 15);
            let node = fake::seen(&node, "/bmc/temperatures/cpu", celsius);
            let heat = Heat::of(&node, "/bmc").unwrap();
            assert_eq!(heat.as_str(), expected, "{before} at {celsius}");
        }
    }

    #[test]
    fn the_last_reading_of_an_agent_keeps_a_machine_off_for_a_while_and_only_once() {
        let node = fake::seen(&fake::node("n1"), "/host/thermal/state", "CRITICAL");
        let node = fake::seen(&node, STATE, "CRITICAL");
        let (mut history, begun) = (AgentHistory::default(), Instant::now());
        for (seconds, link, expected) in [
            (0, "DOWN", Some(Heat::Critical)),
            (299, "DOWN", Some(Heat::Critical)),
            (300, "DOWN", None),
            (305, "UP", None),
            (315, "UP", Some(Heat::Critical)),
        ] {
            let now = begun + Duration::from_secs(seconds);
            let heat = history.heat(&fake::seen(&node, LINK_PATH, link), now);
            assert_eq!(heat, expected, "after {seconds} s");
        }
    }
}
