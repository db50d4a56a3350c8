//! One version of a profile, read and checked.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::model::{
    command::Refusal,
    data::{self, Tag},
    earlier, expression,
    id::Name,
    inherit,
    object::{Labels, Object},
    path::Path,
    resource,
    schema::Schema,
    selector::Selector,
    state::State,
    value::Value,
};
use crate::store::patch::{patch_fields, patch_whole};

/// A profile as it was at one revision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub(in crate::store) struct Profile {
    pub(in crate::store) name: Name,
    pub(in crate::store) selector: Option<Selector>,
    pub(in crate::store) priority: i64,
    /// By the paths of nodes.
    pub(in crate::store) values: State,
    /// The prefixes of its resources.
    pub(super) resources: Vec<String>,
    /// Whether its resources are only observed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(in crate::store) is_observed: bool,
    /// The default state of each type that feature level 3 does not have.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) default_states: BTreeMap<String, String>,
    /// Its lists of references, which are joined with those of profiles of equal priority.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) joined: BTreeSet<Path>,
}

impl Serialize for Profile {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, serializer)
    }
}

impl<'de> Deserialize<'de> for Profile {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut profile = Self::deserialize(deserializer)?;
        for name in profile.resources.iter().map(|it| resource::type_name(it)) {
            if !profile.default_states.contains_key(name) {
                profile
                    .default_states
                    .extend(earlier::default_state(name).map(|it| (name.into(), it)));
            }
        }
        Ok(profile)
    }
}

patch_whole!(Selector);
patch_fields!(Profile = Profile::of_departures(State::new()), {
    name, selector, priority, values, resources, is_observed, default_states, joined,
});

/// A value of a profile as its nodes get it. They check the result of an expression themselves.
fn checked(
    schema: &Schema,
    path: &Path,
    value: &Value,
    has_expressions: bool,
) -> Result<Value, String> {
    if has_expressions && expression::is_expression(schema, path, value) {
        return Tag::Expression.encode(&data::to_json(value));
    }
    let is_ours = schema.rule_at(path).is_some_and(|it| it.module.as_str() == inherit::MODULE);
    if is_ours && path.as_str()[1..] == *expression::DIALECT {
        return Err("set the dialect of the profile, beside `node`".to_owned());
    }
    schema.check_set(path, value).map(|()| value.clone())
}

impl Profile {
    /// Reads a profile, and checks its values against the paths of nodes.
    pub(in crate::store) fn read(object: &Object, schema: &Schema) -> Result<Self, Refusal> {
        let invalid = |path: &str, why| Refusal::Invalid {
            object: object.key.clone(),
            path: path.to_owned(),
            why,
        };
        let selector = object.cfg.text("/selector").map(str::parse::<Selector>).transpose();
        let selector = selector.map_err(|error| invalid("/selector", error.to_string()))?;
        let is_observed = object.cfg.text(inherit::MODE) == Some(inherit::OBSERVE);
        let has_expressions = expression::is_enabled(&object.cfg);
        let (mut values, mut default_states, mut joined) =
            (State::new(), BTreeMap::new(), BTreeSet::new());
        for (outer, value) in object.cfg.iter() {
            let Some(path) = inherit::node_path(outer) else { continue };
            let value = checked(schema, &path, value, has_expressions)
                .map_err(|why| invalid(outer.as_str(), why))?;
            if schema.is_decision(&path) {
                return Err(invalid(
                    outer.as_str(),
                    "it is decided by a module, not set".to_owned(),
                ));
            }
            let of = schema.resource_type(path.as_str());
            if is_observed && of.is_none() && !schema.is_variable(&path) {
                let why =
                    "observe mode covers only resources and vars; move this to another profile";
                return Err(invalid(outer.as_str(), why.to_owned()));
            }
            if let Some(of) = of {
                default_states.insert(of.name.clone(), of.states[0].clone());
                let key = resource::split(path.as_str()).unwrap_or_default().1;
                joined.extend(resource::is_reference(key).then(|| path.clone()));
            }
            values.set(path, value).map_err(|why| Refusal::shape(&object.key, outer, &why))?;
        }
        if expression::is_ansible(&object.cfg, "/") {
            values.put_all(&expression::ansible_marks(schema, &values));
        }
        resource::check(schema, &values)
            .map_err(|(path, why)| invalid(&format!("/node{path}"), why))?;
        let resources = resource::prefixes(&values).into_iter();
        let resources =
            resources.filter(|it| schema.resource_type(it).is_some()).map(str::to_owned).collect();
        let priority = object.cfg.get("/priority").and_then(Value::as_int).unwrap_or_default();
        let name = object.key.name.clone();
        Ok(Self {
            name,
            selector,
            priority,
            values,
            resources,
            is_observed,
            default_states,
            joined,
        })
    }

    /// Departures, which are stored and shared like a version of a profile.
    pub(super) fn of_departures(values: State) -> Self {
        let (selector, priority, resources, is_observed, default_states, joined) = <_>::default();
        let name = Name::constant("departures");
        Self { name, selector, priority, values, resources, is_observed, default_states, joined }
    }

    /// This version with other values, and with the settings that differ between two later ones.
    pub(super) fn patched(&self, (old, new): (&Self, &Self), values: State) -> Self {
        let source = |is_same: bool| if is_same { self } else { new };
        let all: BTreeSet<&str> =
            self.resources.iter().chain(&new.resources).map(|it| &**it).collect();
        let is_kept = |prefix: &&str| all.contains(prefix);
        let resources: Vec<String> =
            resource::prefixes(&values).into_iter().filter(is_kept).map(str::to_owned).collect();
        let mut default_states = self.default_states.clone();
        default_states.extend(new.default_states.clone());
        default_states.retain(|name, _| resources.iter().any(|it| resource::type_name(it) == name));
        let joined = self.joined.union(&new.joined).filter(|it| values.get(it.as_str()).is_some());
        Self {
            name: self.name.clone(),
            selector: source(old.selector == new.selector).selector.clone(),
            priority: source(old.priority == new.priority).priority,
            is_observed: source(old.is_observed == new.is_observed).is_observed,
            joined: joined.cloned().collect(),
            values,
            resources,
            default_states,
        }
    }

    /// Its resources, each with its default state.
    pub(super) fn defaults(&self) -> impl Iterator<Item = (&str, &str)> {
        self.resources.iter().filter_map(|prefix| {
            Some((prefix.as_str(), self.default_states.get(resource::type_name(prefix))?.as_str()))
        })
    }

    pub(in crate::store) fn selects(&self, labels: &Labels) -> bool {
        self.selector.as_ref().is_none_or(|selector| selector.matches(labels))
    }

    /// Its services, units and files that none of the other profiles has.
    pub(super) fn left_behind<'a>(
        &'a self,
        others: &'a [&Self],
    ) -> impl Iterator<Item = &'a String> {
        self.resources.iter().filter(|prefix| {
            ["/files/", "/services/", "/units/"].iter().any(|top| prefix.starts_with(top))
                && others.iter().all(|other| other.resources.binary_search(prefix).is_err())
        })
    }
}
