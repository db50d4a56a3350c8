//! A file of manifests and declarations, read without a server: what the simulator starts from.

use kraken_engine::{
    model::{
        command::{OPS_MAX, Op, PROPOSAL_BYTES_MAX},
        id::Name,
        nodeset::fold,
    },
    plan::{catalog::Catalog, check::Source},
};
use kraken_types::{json::nest, view::reference};
use serde_json::{Value as Json, json};

use crate::{
    document::{self, Document, Whole},
    error::ReadError,
    parse,
    validation::{Meaning, Sense},
};

/// What a file holds.
#[derive(Debug, Clone, Default)]
pub struct StateFile {
    /// Declarations of modules.
    pub sources: Vec<Source>,
    /// The objects, each to be put.
    pub objects: Vec<Op>,
    documents: Vec<Document>,
}

/// Reads a file, YAML or JSON. What is wrong is said in words, with line and key.
pub fn read(text: &str) -> Result<StateFile, String> {
    // A file may be larger than one request: it can be sent in parts.
    let whole =
        parse::trees(text.as_bytes()).and_then(|trees| document::read_all(trees, usize::MAX));
    let Whole { sources, documents } = whole.map_err(|problem| problem.to_string())?;
    let objects = documents.iter().flat_map(Document::puts);
    let objects = objects.filter(|op| matches!(op, Op::Put { .. })).collect();
    Ok(StateFile { sources, objects, documents })
}

impl StateFile {
    /// Checks what is asked of the objects against what is declared, as a server does.
    pub fn check(&self, catalog: &Catalog, meaning: Meaning) -> Result<(), String> {
        let sense = Sense { catalog, meaning, store: None };
        let faults: Vec<_> = self.documents.iter().flat_map(|one| one.misfits(sense)).collect();
        if faults.is_empty() { Ok(()) } else { Err(ReadError::BadBody(faults).to_string()) }
    }
}

/// Bytes that the objects of one part hold together, so that one write can take them.
const PART_BYTES_MAX: usize = PROPOSAL_BYTES_MAX / 2;

/// Reads a file as several, each small enough for one write, to be applied in their order.
/// Declarations stand in the first.
pub fn parts(text: &str) -> Result<Vec<String>, String> {
    let StateFile { sources, mut documents, .. } = read(text)?;
    for document in &mut documents {
        document.add_implied(None);
    }
    if sources.iter().any(|source| source.program.is_some()) {
        return Err("add its programs first, with kraken module add".to_owned());
    }
    let declared: Vec<Json> = sources.iter().map(|source| json!(source.manifest)).collect();
    let (mut parts, mut part) = (Vec::new(), declared);
    let (mut objects, mut bytes) = (0, 0);
    for document in &documents {
        let size = document.as_json(&[]).to_string().len();
        // Who says what an owner means takes two operations.
        let ops = if document.on_delete.is_some() { 2 } else { 1 };
        let mut names = document.names.as_slice();
        while !names.is_empty() {
            let room = (OPS_MAX - objects) / ops;
            let room = room.min(PART_BYTES_MAX.saturating_sub(bytes) / size);
            if room == 0 && objects > 0 {
                parts.push(Json::Array(std::mem::take(&mut part)).to_string());
                (objects, bytes) = (0, 0);
                continue;
            }
            let (now, later) = names.split_at(room.clamp(1, names.len()));
            part.push(document.as_json(now));
            (objects, bytes) = (objects + ops * now.len(), bytes + size * now.len());
            names = later;
        }
    }
    parts.push(Json::Array(part).to_string());
    Ok(parts)
}

impl Document {
    /// The manifest of some of its objects.
    fn as_json(&self, names: &[Name]) -> Json {
        let mut manifest = json!({
            "kind": self.kind,
            "name": fold(names.iter().map(Name::as_str)),
            "cfg": nest(self.cfg.iter()),
        });
        // Only the server can tell whether these keys are known.
        for path in self.empty.keys().chain(self.null.keys()) {
            manifest["cfg"][path.as_str()] = Json::Null;
        }
        let owner = self.owner.as_ref().map(reference);
        let version = self.version.clone().unwrap_or_default();
        for (key, value) in [
            ("revision", version.revision.map(|it| json!(it.get()))),
            ("uid", version.uid.map(Json::from)),
            ("namespace", self.namespace.as_ref().map(|name| json!(name))),
            ("labels", self.labels.as_ref().map(|labels| json!(labels))),
            ("owner", owner.map(Json::from)),
            ("onDelete", self.on_delete.map(|on_delete| json!(on_delete))),
        ] {
            if let Some(value) = value {
                manifest[key] = value;
            }
        }
        manifest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_gives_its_objects_and_a_mistake_its_place() {
        let text = "kind: node\nname: n[1-3]\ncfg:\n  physState: POWER_ON\n";
        assert_eq!(read(text).unwrap().objects.len(), 3);
        let wrong = read("kind: node\nnam: n1\n").unwrap_err();
        assert!(wrong.contains("nam"), "{wrong}");
    }

    #[test]
    fn a_file_for_more_than_one_write_comes_in_parts_that_say_the_same() {
        let large = "x".repeat(1 << 10);
        let text = format!(
            "kind: module\nname: m\n---\nkind: node\nname: n[1-25000]\nlabels: {{rack: 01}}\n---\n\
             kind: node\nname: x[1-5000]\nowner: node/n1\nonDelete: cascade\ncfg: {{a: {large}}}\n"
        );
        let whole = read(&text).unwrap();
        let parts = parts(&text).unwrap();
        let files: Vec<StateFile> = parts.iter().map(|part| read(part).unwrap()).collect();
        let sizes: Vec<usize> = files.iter().map(|file| file.objects.len()).collect();
        assert_eq!(sizes[..2], [10_000, 10_000]);
        assert!(sizes.iter().all(|size| *size <= OPS_MAX), "{sizes:?}");
        let sources: usize = files.iter().map(|file| file.sources.len()).sum();
        assert_eq!((sources, files[0].sources.len()), (1, 1));
        let objects: Vec<Op> = files.into_iter().flat_map(|file| file.objects).collect();
        assert_eq!(objects, whole.objects);
    }

    #[test]
    fn what_is_not_declared_is_told_with_its_place() {
        let file = read("kind: policy\nname: p\ncfg:\n  ratePerMinute: \"10\"\n").unwrap();
        let catalog = Catalog::build(&[kraken_engine::store::policy::manifest()]).unwrap();
        let wrong = file.check(&catalog, |_, _, _| Ok(())).unwrap_err();
        assert!(wrong.contains("line 4, column 18") && wrong.contains("quotes out"), "{wrong}");
    }
}
