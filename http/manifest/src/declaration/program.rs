//! What a declaration says of its program: `version`, `program`, `config` and `reach`.
//!
//! The files come in a document of their own, `archiveOf`, which the command line appends. So what
//! a person has written is sent as it is, and faults are told with their lines.

use std::{collections::BTreeMap, net::SocketAddr};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use kraken_engine::{
    model::{
        id::Name,
        manifest::{Extension, Manifest, NODE_KIND, PathSpec, Type},
        program::{ARCHIVE_BYTES_MAX, Declarations, Package, Program, ProgramLimits, ProgramSpec},
        selector::Selector,
        value::Value,
    },
    plan::check::{ProgramSource, Source},
};
use kraken_types::{blob::Digest, problem::Fault};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{lists, spell_type};
use crate::{
    error::ReadError,
    parse::{Place, tree::Tree, typed},
};

/// The key of the document that holds the files of a program.
pub(super) const ARCHIVE_OF: &str = "archiveOf";
/// Bytes of an archive in one text of that document.
const PIECE_BYTES: usize = 48 << 10;
/// Most requests at a time, and most attempts in one.
const PARALLEL_MAX: usize = 64;
const BATCH_MAX: usize = 256;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Archive {
    archive_of: String,
    workdir: Option<String>,
    base64: Vec<String>,
}

/// A key of `config`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Setting {
    r#type: Type,
    default: Option<Value>,
    #[serde(default)]
    doc: String,
    code: Option<bool>,
}

/// The keys, before the rest of the document is read.
pub(super) struct Written {
    source: ProgramSource,
    config: BTreeMap<Name, Setting>,
    reach: Place,
}

/// The document that brings the files of a module, to be appended to its declaration.
pub fn archive_document(module: &str, archive: &[u8], workdir: Option<String>) -> String {
    let base64 = archive.chunks(PIECE_BYTES).map(|piece| BASE64_STANDARD.encode(piece)).collect();
    format!(
        "\n---\n{:#}\n",
        serde_json::json!(Archive { archive_of: module.to_owned(), workdir, base64 })
    )
}

pub(super) fn read<T: DeserializeOwned>(
    tree: &mut Tree,
    key: &str,
) -> Result<Option<T>, Box<Fault>> {
    let below = |fault: Fault| {
        let key = fault.key.as_ref().map_or(key.to_owned(), |inner| format!("{key}.{inner}"));
        Box::new(Fault { key: Some(key), ..fault })
    };
    tree.take(key).map(|(_, value)| typed::read(value).map_err(below)).transpose()
}

/// What is wrong with a program, and at which key.
fn flaw(spec: &ProgramSpec) -> Option<(&'static str, String)> {
    let is_checksum =
        |it: &String| it.len() == 64 && it.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_socket = |it: &String| {
        let (protocol, at) = it.split_once('/').unwrap_or_default();
        ["udp", "tcp"].contains(&protocol)
            && (at.parse::<u16>().is_ok() || at.parse::<SocketAddr>().is_ok())
    };
    let ProgramSpec { run, url, path, sha256, workdir, listens, parallel, batch, .. } = spec;
    let ProgramLimits { memory_mib, cpu_percent, processes } = spec.limits;
    let within = |count: &Option<usize>, most| count.is_none_or(|it| (1..=most).contains(&it));
    let is_whole = |it: &Option<String>| it.as_ref().is_none_or(|it| it.starts_with('/'));
    let is_web = |it: &String| it.starts_with("https://") || it.starts_with("http://");
    let rules = [
        ("run", !run.is_empty(), "name the command, as in run: [./lamp.py]"),
        ("url", url.iter().all(is_web), "it begins with https:// or http://"),
        ("path", url.is_none() || path.is_none(), "give one of url and path"),
        ("path", is_whole(path), "write the whole path"),
        ("workdir", is_whole(workdir), "write the whole path"),
        (
            "sha256",
            sha256.is_some() == (url.is_some() || path.is_some()),
            "sha256 must be given together with url or path",
        ),
        ("sha256", sha256.iter().all(is_checksum), "write the 64 digits that sha256sum prints"),
        ("listens", listens.iter().all(is_socket), "write udp/67, or tcp/127.0.0.1:8080"),
        ("limits", memory_mib.min(cpu_percent).min(processes) > 0, "each must be at least 1"),
        ("parallel", within(parallel, PARALLEL_MAX), &format!("write 1 to {PARALLEL_MAX}")),
        ("batch", within(batch, BATCH_MAX), &format!("write 1 to {BATCH_MAX}")),
    ];
    rules.into_iter().find(|(_, holds, _)| !holds).map(|(key, _, why)| (key, why.to_owned()))
}

fn read_config(tree: &mut Tree) -> Result<BTreeMap<Name, Setting>, Box<Fault>> {
    for setting in tree.values("config") {
        setting.get_mut("type").into_iter().for_each(spell_type);
    }
    let written = tree.get("config").cloned();
    let mut config: BTreeMap<Name, Setting> = read(tree, "config")?.unwrap_or_default();
    for (key, Setting { r#type, default, .. }) in &mut config {
        let typed = written.as_ref().and_then(|it| it.get(key.as_str())?.get("default"));
        let Some((value, typed)) = default.as_mut().zip(typed) else { continue };
        if let (Type::Text | Type::Enum(_), Some(text)) = (&r#type, typed.text()) {
            *value = text.into();
        }
        r#type
            .check(value)
            .map_err(|why| typed.place.fault(format!("config.{key}.default"), why))?;
    }
    Ok(config)
}

impl Written {
    /// Takes the keys out of a document, if it has a program.
    pub(super) fn take(tree: &mut Tree) -> Result<Option<Self>, Box<Fault>> {
        let Some(program) = tree.get_mut("program") else {
            let stray = ["version", "config", "reach"].into_iter().find_map(|key| tree.take(key));
            let why = "it belongs to a program; add program: { run: [./FILE] }";
            return stray.map_or(Ok(None), |(key, _)| Err(key.place.fault(key.text, why).into()));
        };
        lists(program, &["run", "build", "files", "listens"]);
        let on = read::<Selector>(program, "on")?;
        if let Some(Err(why)) = on.as_ref().map(Selector::check_separators) {
            return Err(program.place.fault("program.on", why).into());
        }
        let (on, written) = (on.map(String::from), program.clone());
        let mut spec: ProgramSpec = read(tree, "program")?.unwrap_or_default();
        if let Some((key, why)) = flaw(&spec) {
            return Err(written
                .get(key)
                .unwrap_or(&written)
                .place
                .fault(format!("program.{key}"), why)
                .into());
        }
        spec.sha256 = spec.sha256.map(|digits| digits.to_lowercase());
        let [at, reach] = ["version", "reach"].map(|key| tree.get(key).unwrap_or(tree).place);
        let is_version = |it: &String| it.len() <= 64 && Name::new(it.replace('+', "-")).is_ok();
        let version = read(tree, "version")?.filter(is_version);
        let version = version.ok_or_else(|| at.fault("version", "write one such as 1.0.0"))?;
        if let Some(reach) = tree.get_mut("reach") {
            lists(reach, &["secrets", "watches", "owns", "proposes"]);
        }
        let program = Program {
            version,
            spec,
            reach: read(tree, "reach")?.unwrap_or_default(),
            ..Program::default()
        };
        Ok(Some(Self {
            source: ProgramSource { program, on, archive: Vec::new() },
            config: read_config(tree)?,
            reach,
        }))
    }

    /// How many requests the program takes at a time.
    pub(super) fn parallel(&self) -> usize {
        self.source.program.spec.parallel.unwrap_or(1)
    }

    /// Declares the keys of the configuration as paths of nodes, so that Cfg takes only what fits.
    pub(super) fn finish(self, manifest: &mut Manifest) -> Result<Box<ProgramSource>, Box<Fault>> {
        let (mut source, mut paths) = (self.source, Extension::new("config"));
        let is_own = |kind: &Name| {
            kind.as_str() != NODE_KIND && manifest.kinds.iter().any(|it| it.name == kind.as_str())
        };
        if let Some(kind) = source.program.reach.owns.iter().find(|kind| !is_own(kind)) {
            return Err(self
                .reach
                .fault("reach.owns", format!("{kind} is not in kinds of this module"))
                .into());
        }
        for (key, Setting { r#type, default, doc, code }) in self.config {
            // A text may name any file or command.
            let is_code = code.unwrap_or(matches!(r#type, Type::Text | Type::Texts));
            let path =
                PathSpec::input(&format!("/modules/{}/config/{key}", manifest.module), r#type)
                    .doc(&doc);
            paths = paths.path(if is_code { path.code() } else { path });
            source.program.config.insert(key, default);
        }
        manifest.extensions.extend(Some(paths).filter(|it| !it.paths.is_empty()));
        source.program.manifest = manifest.clone();
        Ok(Box::new(source))
    }
}

/// Gives a program that was declared before the files that a document holds.
pub(super) fn attach(tree: Tree, sources: &mut [Source]) -> Result<(), Box<Fault>> {
    let place = tree.place;
    let Archive { archive_of, workdir, base64 } = typed::read(tree)?;
    let source = sources
        .iter_mut()
        .rfind(|it| it.manifest.module == archive_of)
        .and_then(|it| it.program.as_mut());
    let source = source.filter(|it| it.program.spec.sha256.is_none());
    let source = source.ok_or_else(|| {
        place.fault(ARCHIVE_OF, "no program of that name is waiting for its files")
    })?;
    for piece in base64 {
        BASE64_STANDARD
            .decode_vec(piece, &mut source.archive)
            .map_err(|why| place.fault("base64", why))?;
    }
    if source.archive.len() > ARCHIVE_BYTES_MAX {
        return Err(place
            .fault("base64", format!("an archive is limited to {ARCHIVE_BYTES_MAX} bytes"))
            .into());
    }
    let spec = &mut source.program.spec;
    spec.sha256 = Some(Digest::of_bytes(&source.archive).to_string());
    spec.workdir = workdir.or(spec.workdir.take());
    Ok(())
}

/// What the store is to take of some sources.
pub fn declarations(sources: Vec<Source>) -> Result<Declarations, ReadError> {
    let mut declared = Declarations::default();
    for Source { manifest, program, .. } in sources {
        if let Some(ProgramSource { program, on, archive }) = program.map(|source| *source) {
            if program.spec.sha256.is_none() {
                return Err(ReadError::body(format!(
                    "the files of {} are missing: send them with kraken module add FOLDER, or give \
                     program.url",
                    manifest.module
                )));
            }
            let description = program.encode();
            let release = format!("{}@{}", program.version, Digest::of_bytes(&description));
            declared.packages.push((Package { release, description, archive: archive.into() }, on));
        }
        declared.manifests.push(manifest);
    }
    Ok(declared)
}
