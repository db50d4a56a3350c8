//! What the members of a group are made of.

use std::collections::BTreeMap;

use serde::Serialize;

use super::{Fault, fault};
use crate::{
    model::{
        id::Name,
        object::{HOST_PATH, Labels, Object, ObjectRef, protection},
        path::Path,
        state::State,
        workload::{
            APPLICATION, DIGEST, FLAVOUR, GROUP, MACHINE, MARKS, PLACEMENT, TASK, key_of,
            nested_path,
        },
    },
    plan::catalog::Catalog,
};

/// The paths of a machine that are settled when it is made.
pub(crate) const FIXED: [&str; 6] =
    ["/provider", "/image", "/size", "/diskGiB", "/zone", "/userData"];

/// A template, with its flavours laid over it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Template {
    pub(crate) kind: Name,
    pub(crate) labels: Labels,
    #[serde(serialize_with = "hashed")]
    pub(crate) cfg: State,
}

fn hashed<S: serde::Serializer>(cfg: &State, serializer: S) -> Result<S::Ok, S::Error> {
    cfg.hashed().serialize(serializer)
}

/// A short digest, the same on every member.
pub(crate) fn digest(of: &impl Serialize) -> String {
    format!("{:016x}", xxhash_rust::xxh3::xxh3_64(&rmp_serde::to_vec(of).unwrap_or_default()))
}

impl Template {
    /// That of a group or an application. A group that only owns others has none.
    pub(crate) fn of<'a>(
        owner: &Object,
        find: impl Fn(&ObjectRef) -> Option<&'a Object>,
    ) -> Result<Option<Self>, Fault> {
        let mut labels = Labels::from([(owner.key.kind.clone(), owner.key.name.to_string())]);
        if owner.key.kind.as_str() == APPLICATION {
            let cfg = owner.cfg.filtered(|path| {
                matches!(
                    path.segments().next(),
                    Some("tasks" | "manifest" | "leave" | "adopt" | "needs" | "hooks")
                )
            });
            labels.extend(owner.labels.clone());
            labels.retain(|label, _| !MARKS.contains(&label.as_str()));
            return Ok(Some(Self { kind: Name::constant(PLACEMENT), labels, cfg }));
        }
        let Some(kind) = owner.cfg.text("/template/kind") else { return Ok(None) };
        let kind = Name::new(kind).map_err(|why| fault("/template/kind", why))?;
        for (label, value) in owner.cfg.below("/template/labels/") {
            labels.insert(
                Name::new(label).map_err(|why| fault("/template/labels", why))?,
                value.to_string(),
            );
        }
        let mut cfg: BTreeMap<_, _> = owner
            .cfg
            .iter()
            .filter_map(|(path, value)| Some((nested_path(GROUP, path)?, value.clone())))
            .collect();
        for name in owner.cfg.texts("/flavours") {
            let key =
                key_of(FLAVOUR, owner.key.namespace.as_ref(), name).filter(|_| !name.contains('/'));
            let flavour = key.and_then(|key| find(&key)).ok_or_else(|| {
                fault("/flavours", format!("it needs a flavour {name} in its namespace"))
            })?;
            cfg.extend(BTreeMap::from(flavour.cfg.filtered(|path| path.as_str() != DIGEST)));
        }
        Ok(Some(Self { kind, labels, cfg: cfg.try_into().map_err(|why| fault("/flavours", why))? }))
    }

    /// The tasks of an application or a placement, by name.
    pub(crate) fn tasks(owner: &Object) -> BTreeMap<&str, Self> {
        let mut tasks = BTreeMap::new();
        for (rest, value) in owner.cfg.below("/tasks/") {
            let (name, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
            let task = tasks.entry(name).or_insert_with(|| Self {
                kind: Name::constant(TASK),
                labels: owner.labels.clone(),
                cfg: State::new(),
            });
            if let Ok(path) = Path::new(path) {
                task.cfg.put(path.as_str(), Some(value.clone()));
            }
        }
        tasks
    }

    /// The path at which each member has the place that was chosen for it, if one is.
    pub(crate) fn place_path(&self, catalog: &Catalog) -> Option<&'static str> {
        let path = match self.kind.as_str() {
            MACHINE => "/zone",
            PLACEMENT if self.cfg.get("/manifest").is_some() => "/cluster",
            PLACEMENT => "/node",
            _ => HOST_PATH,
        };
        catalog.kind(&self.kind)?.schema.rule_at(&Path::constant(path))?;
        self.cfg.get(path).is_none().then_some(path)
    }

    /// A member as it would be, under the name of its owner.
    pub(crate) fn specimen(&self, owner: &Object) -> Object {
        let key = ObjectRef { kind: self.kind.clone(), ..owner.key.clone() };
        Object {
            key,
            labels: self.labels.clone(),
            cfg: self.cfg.clone(),
            owner: None,
            ..owner.clone()
        }
    }
}

/// Whether a machine may be a node with jobs that Kraken does not know as its node, and no operator
/// has said that it may go regardless.
pub fn is_undrainable(machine: &Object) -> bool {
    machine.cfg.get(crate::model::workload::ADOPTS).is_some()
        && joins(&machine.cfg)
        && protection(&machine.labels) != Some(false)
}

/// Whether a machine joins as a node. That is settled when it is created, too.
pub(crate) fn joins(machine: &State) -> bool {
    machine.get(crate::model::workload::JOIN_PARENTS).is_some()
}
