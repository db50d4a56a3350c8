//! Evaluates a task offline, for the hosts of its play on each distribution that Kraken knows.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use kraken_template::jinja::{self, Data, Scope};

use super::{
    inventory::Inventory,
    play::Reads,
    variables::layers,
    yaml::{Kind, Yaml},
};

/// Most hosts with different variables for which a task is evaluated.
const SAMPLED_HOSTS_MAX: usize = 32;
/// The id, version and code name of the distributions.
const PLATFORMS: [[&str; 3]; 16] = [
    ["debian", "12.5", "bookworm"],
    ["debian", "11.9", "bullseye"],
    ["debian", "13.1", "trixie"],
    ["ubuntu", "20.04", "focal"],
    ["ubuntu", "22.04", "jammy"],
    ["ubuntu", "24.04", "noble"],
    ["rhel", "8.10", ""],
    ["rhel", "9.4", ""],
    ["rhel", "10.0", ""],
    ["rocky", "8.10", ""],
    ["rocky", "9.4", ""],
    ["rocky", "10.0", ""],
    ["almalinux", "8.10", ""],
    ["almalinux", "9.4", ""],
    ["centos", "9", ""],
    ["fedora", "42", ""],
];

/// One host on one distribution, with an item if the task has a loop.
#[derive(Clone)]
pub(super) struct Sample {
    /// The host, and the index of the distribution if that matters.
    pub(super) place: (String, Option<usize>),
    variables: Rc<BTreeMap<String, Data>>,
    item: Option<Yaml>,
}

impl Scope for Sample {
    fn variable(&self, name: &str) -> Option<Data> {
        let item = self.item.as_ref().filter(|_| name == "item").map(|it| it.to_data(false));
        let platform = PLATFORMS[self.place.1.unwrap_or_default()];
        item.or_else(|| self.variables.get(name).cloned())
            .or_else(|| kraken_template::sample_variable(name, platform))
    }

    fn secret(&self, _: &str) -> Result<String, String> {
        Ok("(secret)".to_owned())
    }
}

impl Sample {
    /// The samples for some templates. Hosts that are the same for them count once.
    pub(super) fn all(inventory: &Inventory, hosts: &BTreeSet<String>, reads: &Reads) -> Vec<Self> {
        let (mut seen, mut all) = (Vec::new(), Vec::new());
        let layers: Vec<_> =
            reads.versions.iter().map(|(name, it)| (name, layers(name, it))).collect();
        for host in hosts {
            let own = inventory.variables(host);
            let value = |name: &str| {
                own.get(name).map(|it| (*it).clone()).or_else(|| magic(inventory, host, name))
            };
            let values: Vec<Option<Yaml>> = layers.iter().map(|it| value(it.0)).collect();
            if seen.contains(&values) {
                continue;
            }
            let mut variables = BTreeMap::new();
            for ((name, layers), value) in layers.iter().zip(&values) {
                let name = if layers.has_base { format!("{name}__0") } else { (*name).clone() };
                let inherited = value.clone().map(|it| (name, it));
                let stacked = layers.low.iter().chain(&inherited).chain(&layers.high);
                variables.extend(stacked.map(|it| (it.0.clone(), it.1.to_data(true))));
            }
            let (variables, count) =
                (Rc::new(variables), if reads.has_facts() { PLATFORMS.len() } else { 1 });
            all.extend((0..count).map(|index| Self {
                place: (host.clone(), reads.has_facts().then_some(index)),
                variables: variables.clone(),
                item: None,
            }));
            seen.push(values);
            if seen.len() == SAMPLED_HOSTS_MAX {
                break;
            }
        }
        all
    }

    fn scope(&self) -> Rc<dyn Scope> {
        Rc::new(self.clone())
    }

    pub(super) fn with_item(&self, item: &Yaml) -> Self {
        Self { item: Some(item.clone()), ..self.clone() }
    }

    /// A value with its templates evaluated; null for `omit`.
    pub(super) fn evaluate(&self, value: &Yaml) -> Result<Yaml, String> {
        let result =
            jinja::value(&value.to_data(true), &self.scope()).map_err(|it| it.to_string())?;
        Ok(result.as_ref().map_or_default(Yaml::of_data))
    }

    pub(super) fn render(&self, template: &str) -> Result<String, String> {
        jinja::render(template, &self.scope()).map_err(|it| it.to_string())
    }

    pub(super) fn holds(&self, conditions: &[String]) -> Result<bool, String> {
        for condition in conditions {
            if !jinja::condition(condition, &self.scope()).map_err(|it| it.to_string())? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// One sample for each item for which the conditions hold, as a node finds them.
    pub(super) fn instances(
        &self,
        conditions: &[String],
        items: Option<&Yaml>,
    ) -> Result<Vec<Self>, String> {
        let all = match items.map(|it| self.evaluate(it)) {
            None => vec![self.clone()],
            Some(Ok(Yaml { kind: Kind::List(items), .. })) => {
                items.iter().map(|it| self.with_item(it)).collect()
            }
            Some(_) if self.holds(conditions) == Ok(false) => Vec::new(),
            Some(other) => {
                return Err(other.err().unwrap_or_else(|| "its loop has no list".to_owned()));
            }
        };
        let active = all.into_iter().map(|it| Ok(it.holds(conditions)?.then_some(it)));
        active.filter_map(Result::transpose).collect()
    }

    /// Whether two samples may be the same node.
    pub(super) fn may_be(one: &(String, Option<usize>), other: &(String, Option<usize>)) -> bool {
        one.0 == other.0 && one.1.zip(other.1).is_none_or(|(one, other)| one == other)
    }
}

/// The variables that follow from the inventory itself.
fn magic(inventory: &Inventory, host: &str, name: &str) -> Option<Yaml> {
    Some(match name {
        "inventory_hostname" => host.into(),
        "inventory_hostname_short" => host.split('.').next()?.into(),
        "group_names" => inventory.groups_of(host).filter(|it| *it != "all").cloned().collect(),
        _ => return None,
    })
}
