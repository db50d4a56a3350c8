//! What the store does for groups and applications: it checks what is written of them, derives what
//! follows from that, and makes the moves that the leader has decided.

mod checks;
mod clusters;
mod derive;
mod quota;
pub mod spec;
mod steer;
pub mod template;

use std::{collections::BTreeMap, sync::Arc};

pub(super) use self::derive::DEPENDENTS;
pub(crate) use self::derive::parts_of;
pub use self::quota::Room;
use super::Store;
use crate::{
    model::{
        command::Refusal,
        id::Uid,
        manifest::Manifest,
        object::{Object, ObjectRef},
        workload::{APPLICATION, CLUSTER, GROUP, MACHINE, SOLO, TASK, TOSCA, is_workload},
    },
    plan::catalog::yielding::{displaces_workloads, without_displaced},
};

/// A path, and what is wrong with it.
pub type Fault = (String, String);

fn fault(path: impl ToString, why: impl ToString) -> Fault {
    (path.to_string(), why.to_string())
}

fn refuse(object: &Object) -> impl Fn(Fault) -> Refusal {
    |(path, why)| Refusal::Invalid { object: object.key.clone(), path, why }
}

impl Store {
    /// The kind of an object, if it is one of these and not a user's of the same name.
    pub fn workload_kind<'a>(&self, key: &'a ObjectRef) -> Option<&'a str> {
        self.catalog
            .kind(&key.kind)
            .filter(|kind| kind.schema.is_workload())
            .map(|_| key.kind.as_str())
    }

    /// Whether there is anything to steer.
    pub fn has_workloads(&self) -> bool {
        let mut firsts = [GROUP, APPLICATION, TASK, SOLO, MACHINE]
            .into_iter()
            .filter_map(|kind| self.of_kind(kind).next());
        firsts.any(|first| self.workload_kind(&first.key).is_some())
            || self.of_kind(CLUSTER).any(|cluster| cluster.cfg.get(TOSCA).is_some())
    }

    /// What an object owns.
    pub fn owned_by(&self, owner: Uid) -> impl Iterator<Item = &Arc<Object>> {
        let owned = self.owned.range((owner, Uid::from_bytes([0; 16]))..);
        owned.take_while(move |(of, _)| *of == owner).filter_map(|(_, uid)| self.objects.get(uid))
    }

    /// The same store, of which nothing is hidden.
    #[must_use]
    pub(crate) fn unrestricted(&self) -> Self {
        Self { view: None, ..self.clone() }
    }

    /// The manifests that stay when these are declared. Our kinds give way to a user's of the same
    /// name, unless they are in use.
    pub(super) fn manifests_beside(
        &self,
        declared: &[Manifest],
    ) -> Result<BTreeMap<String, Manifest>, Refusal> {
        let ours = self.catalog.manifests();
        let staying = without_displaced(ours, &declared.iter().collect::<Vec<_>>());
        let mut staying: BTreeMap<_, _> =
            staying.into_iter().map(|it| (it.module.clone(), it)).collect();
        let Some(theirs) = declared.iter().find(|it| displaces_workloads(it, ours)) else {
            return Ok(staying);
        };
        staying.retain(|_, manifest| !is_workload(manifest));
        let mut kinds = ours.iter().filter(|it| is_workload(it)).flat_map(|it| &it.kinds);
        let used = kinds.find(|kind| self.keys.of_kind(&kind.name, None).next().is_some());
        let Some(used) = used else { return Ok(staying) };
        Err(Refusal::Manifest(format!(
            "module {} has a name or a kind that groups and applications need, and there are \
             objects of kind {}; rename yours",
            theirs.module, used.name
        )))
    }
}
