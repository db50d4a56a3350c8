//! What must hold of a transaction, and of each object that it writes.

use super::{Staged, Store};
use crate::{
    model::{
        command::{Condition, Precondition, Refusal},
        object::{LABEL_BYTES_MAX, LABELS_MAX, Object, ObjectRef},
        path::Path,
        state::{SMALL_STATE_PATHS_MAX, State},
    },
    plan::catalog::{Catalog, KindCatalog},
    store::profiles::Profile,
};

impl Staged<'_> {
    pub(super) fn check_path_count(&self, object: &Object) -> Result<(), Refusal> {
        if object.cfg.len() <= SMALL_STATE_PATHS_MAX
            || object.key.is_node()
            || self.store.catalog.is_profile(&object.key.kind)
        {
            return Ok(());
        }
        let why = format!("a state is limited to {SMALL_STATE_PATHS_MAX} paths");
        Err(Refusal::Invalid { object: object.key.clone(), path: "cfg".to_owned(), why })
    }

    pub(in crate::store) fn check_set(
        kind: &KindCatalog,
        key: &ObjectRef,
        cfg: &State,
    ) -> Result<(), Refusal> {
        for (path, value) in cfg.iter() {
            kind.schema.check_set(path, value).map_err(|why| invalid(key, path, why))?;
        }
        Ok(())
    }
}

/// Checks the whole Cfg of an object against a catalog.
pub(in crate::store) fn check_cfg(catalog: &Catalog, object: &Object) -> Result<(), Refusal> {
    let kind = kind_of(catalog, &object.key)?;
    check_namespace(kind, &object.key)?;
    for (path, value) in object.cfg.iter() {
        let fits = match kind.schema.rule(path) {
            Some((rule, _)) => rule.value_type.check(value),
            None => kind.schema.check_set(path, value),
        };
        fits.map_err(|why| invalid(&object.key, path, why))?;
    }
    if let Some(schema) = catalog.node_schema().filter(|_| kind.schema.is_profile()) {
        Profile::read(object, schema)?;
    }
    Ok(())
}

pub(super) fn kind_of<'a>(
    catalog: &'a Catalog,
    key: &ObjectRef,
) -> Result<&'a KindCatalog, Refusal> {
    catalog.kind(&key.kind).ok_or_else(|| Refusal::Invalid {
        object: key.clone(),
        path: "kind".to_owned(),
        why: format!("no extension declares objects of kind {}", key.kind),
    })
}

/// Checks that names of a kind live where the kind has them live.
pub(super) fn check_namespace(kind: &KindCatalog, key: &ObjectRef) -> Result<(), Refusal> {
    let why = match (kind.namespaced, key.namespace.is_some()) {
        (true, true) | (false, false) => return Ok(()),
        (true, false) => format!("objects of kind {} are namespaced; give a namespace", key.kind),
        (false, true) => format!("objects of kind {} have no namespace", key.kind),
    };
    Err(Refusal::Invalid { object: key.clone(), path: "namespace".to_owned(), why })
}

pub(super) fn check_labels(object: &Object) -> Result<(), Refusal> {
    let limit = |what: &str, limit: usize| {
        let what = what.to_owned();
        Refusal::Limit { what, limit: limit as u64 }
    };
    if object.labels.len() > LABELS_MAX {
        return Err(limit("the number of labels", LABELS_MAX));
    }
    if object.labels.values().any(|value| value.len() > LABEL_BYTES_MAX) {
        return Err(limit("the length of a label value in bytes", LABEL_BYTES_MAX));
    }
    Ok(())
}

pub(super) fn invalid(object: &ObjectRef, path: &Path, why: String) -> Refusal {
    Refusal::Invalid { object: object.clone(), path: path.to_string(), why }
}

/// What was to be created and exists is told as a whole, after all else holds.
pub(super) fn check_preconditions(
    store: &Store,
    preconditions: &[Precondition],
) -> Result<(), Refusal> {
    let mut there = Vec::new();
    for (place, precondition) in (0_u32..).zip(preconditions) {
        match &precondition.is {
            Condition::Absent if store.find(&precondition.object).is_some() => {
                there.push(precondition.object.clone());
            }
            _ => check_precondition(store, place, precondition)?,
        }
    }
    if there.is_empty() { Ok(()) } else { Err(Refusal::Exists(there)) }
}

fn check_precondition(
    store: &Store,
    index: u32,
    precondition: &Precondition,
) -> Result<(), Refusal> {
    let Precondition { object: key, is } = precondition;
    let found = store.find(key);
    let why = match (is, found) {
        (Condition::Exists, Some(_)) | (Condition::Absent, None) => return Ok(()),
        (Condition::Absent, Some(_)) => "exists".to_owned(),
        (Condition::Revision(revision), Some(object)) if object.revision == *revision => {
            return Ok(());
        }
        (Condition::Revision(revision), Some(object)) => {
            format!("is at revision {}, not {revision}", object.revision)
        }
        (Condition::Value(path, value), Some(object)) => match object.cfg.get(path.as_str()) {
            held if held == value.as_ref() => return Ok(()),
            Some(held) => format!("has {path} = {held}"),
            None => format!("has no {path}"),
        },
        (Condition::Holds(path), Some(object)) if object.cfg.get(path.as_str()).is_some() => {
            return Ok(());
        }
        (Condition::Holds(path), Some(_)) => format!("has no {path}"),
        (Condition::Written(digest), Some(object)) if store.written_digest(object) == *digest => {
            return Ok(());
        }
        (Condition::Written(_), Some(_)) => "has been changed meanwhile".to_owned(),
        (_, None) => "does not exist".to_owned(),
    };
    Err(Refusal::Precondition { index, object: key.clone(), why })
}
