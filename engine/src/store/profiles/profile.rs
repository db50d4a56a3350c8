//! One version of a profile, read and checked.

use serde::{Deserialize, Serialize};

use crate::model::{
    command::Refusal,
    id::Name,
    inherit,
    object::{Labels, Object},
    resource,
    schema::Schema,
    selector::Selector,
    state::State,
    value::Value,
};

/// A profile as it was at one revision.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::store) struct Profile {
    pub(in crate::store) name: Name,
    pub(in crate::store) selector: Option<Selector>,
    pub(in crate::store) priority: i64,
    /// By the paths of nodes.
    pub(in crate::store) values: State,
    /// The prefixes of its built-in resources.
    pub(super) resources: Vec<String>,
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
        let mut values = State::new();
        for (outer, value) in object.cfg.iter() {
            let Some(path) = inherit::node_path(outer) else { continue };
            schema.check_set(&path, value).map_err(|why| invalid(outer.as_str(), why))?;
            if schema.is_decision(&path) {
                return Err(invalid(
                    outer.as_str(),
                    "it is decided by a module, not set".to_owned(),
                ));
            }
            values
                .set(path, value.clone())
                .map_err(|why| Refusal::shape(&object.key, outer, &why))?;
        }
        resource::check(schema, &values)
            .map_err(|(path, why)| invalid(&format!("/node{path}"), why))?;
        let resources = resource::prefixes(&values).into_iter();
        let resources =
            resources.filter(|it| schema.resource_type(it).is_some()).map(str::to_owned).collect();
        let priority = object.cfg.get("/priority").and_then(Value::as_int).unwrap_or_default();
        Ok(Self { name: object.key.name.clone(), selector, priority, values, resources })
    }

    pub(super) fn selects(&self, labels: &Labels) -> bool {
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
