//! Programs: modules that run as processes of their own, and come to nodes while these run.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::{
    dsc::Dsc,
    id::Name,
    manifest::{Extension, Manifest, PathSpec, Type},
    path::Path,
    reach::Reach,
    state::State,
    value::Value,
};

/// The module that stands for the module host of a node.
pub const HOST_MODULE: &str = "modules";
/// The kind of the objects that say which version of a program runs where.
pub const PROGRAM_KIND: &str = "program";
/// The path of such an object that names the version.
pub const RELEASE_PATH: &str = "/release";
/// The path that selects the nodes.
pub const ON_PATH: &str = "/on";
/// What stands for the release of a program that does not run on a node.
pub const NO_RELEASE: &str = "none";
/// Most programs of a fleet.
pub const PROGRAMS_MAX: usize = 64;
/// Largest archive that members keep, in bytes.
pub const ARCHIVE_BYTES_MAX: usize = 4 << 20;

/// How a program is run: the mapping `program` of a declaration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct ProgramSpec {
    /// The command.
    pub run: Vec<String>,
    /// A command that the command line runs before it packs.
    pub build: Vec<String>,
    /// The files and folders that it packs; none: all.
    pub files: Vec<String>,
    /// Where nodes download it, instead of asking their parents.
    pub url: Option<String>,
    /// Where it is on each node already.
    pub path: Option<String>,
    /// The checksum of the archive, or of the one file.
    pub sha256: Option<String>,
    /// The working folder, where it is not that of its files.
    pub workdir: Option<String>,
    /// Whom it runs as; absent: the agent's user.
    pub user: Option<String>,
    /// Sockets that are opened for it: `udp/67`, `tcp/127.0.0.1:8080`.
    pub listens: Vec<String>,
    /// What it may take of the machine.
    pub limits: ProgramLimits,
    /// Requests that it takes at a time; absent: one.
    pub parallel: Option<usize>,
    /// Attempts that it takes in one request; absent: one.
    pub batch: Option<usize>,
}

/// What a program and all that it starts may take.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct ProgramLimits {
    /// Memory.
    #[serde(rename = "memoryMiB")]
    pub memory_mib: u32,
    /// Processor time, in hundredths of one core.
    pub cpu_percent: u32,
    /// Processes and threads.
    pub processes: u32,
}

impl Default for ProgramLimits {
    fn default() -> Self {
        Self { memory_mib: 256, cpu_percent: 100, processes: 64 }
    }
}

/// One version of a module that is a program.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Program {
    /// What it declares.
    pub manifest: Manifest,
    /// What its author calls this version.
    pub version: String,
    /// How it is run.
    pub spec: ProgramSpec,
    /// The keys of its configuration, with their defaults.
    pub config: BTreeMap<Name, Option<Value>>,
    /// What it may do besides looking and changing.
    pub reach: Reach,
}

/// A program as members keep it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Package {
    /// `VERSION@SHA256`, of the description. That holds the checksum of the archive.
    pub release: String,
    /// The [`Program`], as the bytes of which the checksum was taken.
    pub description: ByteBuf,
    /// Its files; empty if nodes get them elsewhere.
    pub archive: ByteBuf,
}

/// Declarations, and the programs of some of them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Declarations {
    /// All that is declared.
    pub manifests: Vec<Manifest>,
    /// The programs, each with the selector of its nodes.
    pub packages: Vec<(Package, Option<String>)>,
}

impl Program {
    /// Its description.
    pub fn encode(&self) -> ByteBuf {
        rmp_serde::to_vec_named(self).unwrap_or_default().into()
    }

    /// Reads a description.
    pub fn decode(description: &[u8]) -> Result<Self, String> {
        rmp_serde::from_slice(description)
            .map_err(|error| format!("this release of Kraken cannot read the program: {error}"))
    }

    /// Its configuration: the defaults, and over them what is set of the keys that it knows.
    pub fn configured(&self, set: &BTreeMap<Name, Value>) -> BTreeMap<Name, Value> {
        let values =
            self.config.iter().map(|(key, default)| (key, set.get(key).or(default.as_ref())));
        values.filter_map(|(key, value)| Some((key.clone(), value?.clone()))).collect()
    }
}

/// The path of a node at `/modules/MODULE/KEY`.
pub fn path_of(module: &Name, key: &str) -> Path {
    Path::constant(&format!("/modules/{module}/{key}"))
}

/// The module of a path `/modules/MODULE/KEY`.
pub fn module_at<'a>(path: &'a Path, key: &str) -> Option<&'a str> {
    let (module, rest) = path.as_str().strip_prefix("/modules/")?.split_once('/')?;
    (rest == key).then_some(module)
}

/// The release of a program that the Cfg of a node asks for.
pub fn release_in<'a>(cfg: &'a State, module: &Name) -> Option<&'a str> {
    cfg.get(path_of(module, "program").as_str())?.as_str()
}

/// Whether the Cfg of a node keeps a module stopped. `prefix` is `/modules/MODULE/`.
pub fn is_stopped(cfg: &State, prefix: &str) -> bool {
    prefix.starts_with("/modules/") && cfg.text(&format!("{prefix}state")) == Some("STOP")
}

/// The modules that a node reports as stopped or failed. Their last observations may be outdated.
pub fn halted(dsc: &Dsc) -> impl Iterator<Item = &str> {
    dsc.section("/modules/").filter_map(|(path, it)| {
        let module = module_at(path, "state")?;
        (it.value.as_ref()?.as_str()? == "STOP" || has_failed(dsc, module)).then_some(module)
    })
}

/// Whether a module has failed and does not run again yet. Between restarts its state is `INIT`.
pub(crate) fn has_failed(dsc: &Dsc, module: &str) -> bool {
    let value = |key: &str| dsc.value(&format!("/modules/{module}/{key}"));
    match value("state").and_then(Value::as_str) {
        Some("INIT") => value("error").is_some(),
        state => state == Some("ERROR"),
    }
}

/// Whether a node has yet to install a release that it would not run.
pub(crate) fn awaits_unused_release(cfg: &State, dsc: &Dsc) -> bool {
    cfg.starting_with("/modules/").any(|(path, release)| {
        let prefix = path.as_str().strip_suffix("program");
        prefix.is_some_and(|it| is_stopped(cfg, it)) && dsc.value(path.as_str()) != Some(release)
    })
}

/// The version of a release.
pub fn version_of(release: &str) -> &str {
    release.split('@').next().unwrap_or_default()
}

/// The kind `program`. It is declared with the first one, so that a fleet without any may use the
/// name for something else.
pub fn kind_manifest() -> Manifest {
    let paths = Extension::new("programs")
        .kind(PROGRAM_KIND)
        .path(PathSpec::input(RELEASE_PATH, Type::Text).doc("The version, with its checksum."))
        .path(
            PathSpec::input(ON_PATH, Type::Text)
                .doc("The nodes that run it, by label; all by default."),
        );
    Manifest::new("programs").doc("Which version of each program runs where").extension(paths)
}
