//! What several documents of one body ask of one object: all of it where they agree, and a fault
//! where they do not.

use std::collections::{BTreeMap, BTreeSet};

use kraken_engine::model::{id::Name, object::ObjectRef, value::Value};
use kraken_types::problem::{FAULTS_MAX, Fault};

use super::{Document, Typed};
use crate::parse::Place;

/// Gives each object one document. It stands where the first of its documents stood.
pub(super) fn join(mut documents: Vec<Document>) -> Result<Vec<Document>, Vec<Fault>> {
    let shared = shared(&documents);
    if shared.is_empty() {
        return Ok(documents);
    }
    // Set aside, so that the copy of a document for one object does not copy all names.
    let names: Vec<_> = documents.iter_mut().map(|it| std::mem::take(&mut it.names)).collect();
    let mut faults = Vec::new();
    let mut joined: BTreeMap<usize, Vec<Document>> = BTreeMap::new();
    let mut taken: BTreeMap<usize, BTreeSet<Name>> = BTreeMap::new();
    for (object, places) in shared {
        let mut whole: Option<Document> = None;
        for document in places.iter().filter_map(|place| documents.get(*place)) {
            match &mut whole {
                None => {
                    whole = Some(Document { names: vec![object.name.clone()], ..document.clone() });
                }
                Some(_) if faults.len() >= FAULTS_MAX => break,
                Some(whole) => whole.take(document, &object, &mut faults),
            }
        }
        for place in &places {
            taken.entry(*place).or_default().insert(object.name.clone());
        }
        if let Some(first) = places.first() {
            joined.entry(*first).or_default().extend(whole);
        }
        if faults.len() >= FAULTS_MAX {
            break;
        }
    }
    faults.truncate(FAULTS_MAX);
    if !faults.is_empty() {
        return Err(faults);
    }
    let mut all = Vec::with_capacity(documents.len());
    for (place, (mut document, names)) in documents.into_iter().zip(names).enumerate() {
        document.names = names;
        if let Some(taken) = taken.get(&place) {
            document.names.retain(|name| !taken.contains(name));
        }
        if !document.names.is_empty() {
            all.push(document);
        }
        all.extend(joined.remove(&place).into_iter().flatten());
    }
    Ok(all)
}

/// The objects of more than one document, each with the places of these.
fn shared(documents: &[Document]) -> BTreeMap<ObjectRef, Vec<usize>> {
    let mut places: BTreeMap<ObjectRef, Vec<usize>> = BTreeMap::new();
    if documents.len() > 1 {
        for (place, document) in documents.iter().enumerate() {
            document.keys().for_each(|object| places.entry(object).or_default().push(place));
        }
        places.retain(|_, places| places.len() > 1);
    }
    places
}

impl Document {
    /// Takes over what another document asks of the same object.
    fn take(&mut self, other: &Self, object: &ObjectRef, faults: &mut Vec<Fault>) {
        let fault = |key: String, at: Place, why: String| {
            let why = format!("{object} is declared twice, {why}");
            Fault { document: Some(other.index), ..at.fault(key, why) }
        };
        let differs = |key: String, at: Place, held: Place, (before, now): (&str, &str)| {
            fault(key, at, format!("with {now} here and {before} in line {}", held.line))
        };
        for (label, text) in other.labels.iter().flatten() {
            let labels = self.labels.get_or_insert_default();
            let held = labels.entry(label.clone()).or_insert_with(|| text.clone());
            if held != text {
                let key = format!("labels.{label}");
                faults.push(differs(key, other.place, self.place, (held, text)));
            }
        }
        if self.labels.is_none() {
            self.labels.clone_from(&other.labels);
        }
        match (&self.owner, &other.owner) {
            (Some(held), Some(owner)) if held != owner => {
                let shown = (held.to_string(), owner.to_string());
                let shown = (shown.0.as_str(), shown.1.as_str());
                faults.push(differs("owner".to_owned(), other.place, self.place, shown));
            }
            (None, Some(_)) => self.owner.clone_from(&other.owner),
            (_, None) | (Some(_), Some(_)) => {}
        }
        match (&self.version, &other.version) {
            (Some(held), Some(version)) if held != version => {
                let why = format!("with another revision or uid in line {}", self.place.line);
                faults.push(fault("revision".to_owned(), other.place, why));
            }
            (None, Some(_)) => self.version.clone_from(&other.version),
            (_, None) | (Some(_), Some(_)) => {}
        }
        self.has_cfg |= other.has_cfg;
        self.on_delete = other.on_delete.or(self.on_delete);
        for (path, value) in other.cfg.iter() {
            let Some(typed) = other.typed.get(path) else { continue };
            let key = format!("cfg{}", path.as_str().replace('/', "."));
            match self.cfg.get(path.as_str()) {
                Some(held) if held == value => {}
                Some(held) => {
                    let before = self.typed.get(path);
                    let shown = (shown(before, held), shown(Some(typed), value));
                    let held = before.map_or(self.place, |typed| typed.place);
                    faults.push(differs(key, typed.place, held, (&shown.0, &shown.1)));
                }
                None => match self.cfg.set(path.clone(), value.clone()) {
                    Ok(()) => {
                        self.typed.insert(path.clone(), typed.clone());
                    }
                    Err(error) => faults.push(fault(key, typed.place, format!("and {error}"))),
                },
            }
        }
        self.null.extend(other.null.clone());
        self.implied.extend(other.implied.clone());
        self.empty.extend(other.empty.iter().map(|(path, place)| (path.clone(), *place)));
    }
}

fn shown(typed: Option<&Typed>, value: &Value) -> String {
    let text = typed.and_then(|typed| typed.text.as_deref());
    text.map_or_else(|| value.to_string(), str::to_owned)
}
