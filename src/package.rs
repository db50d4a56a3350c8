//! A module in its folder: its declaration is read, and its program is built and packed.

pub(crate) mod template;

use std::{
    fs, io,
    os::unix::fs::PermissionsExt as _,
    path::{Component, Path, PathBuf},
    process::Stdio,
    sync::Arc,
};

use anyhow::Context as _;
use kraken_actors::module::{ConfigureError, Factory};
use kraken_client::Client;
use kraken_engine::{
    model::{
        manifest::Manifest,
        program::{ARCHIVE_BYTES_MAX, PROGRAM_KIND, Program, ProgramSpec, version_of},
    },
    plan::check::Source,
};
use kraken_manifest::declaration;
use kraken_module::Simple;
use kraken_modules::external::{self, Launch, archive};
use kraken_types::problem::Fault;

use crate::{exit::Failure, paths};

/// The declaration in the folder of a module, and its test.
pub(crate) const MANIFEST: &str = "module.yaml";
pub(crate) const TEST: &str = "test.yaml";
/// What is not packed unless `program.files` names it, besides names that begin with a dot.
const LEFT_OUT: [&str; 3] = ["target", "__pycache__", TEST];
/// What no archive of that size can come of: it is refused before it is read.
const FILES_MAX: usize = 10_000;
const UNPACKED_BYTES_MAX: u64 = 64 << 20;
const TOO_LARGE: &str =
    "name what it needs in program.files, or put it on a web server: program.url";

/// Makes a module that is written with the crate `kraken-module` part of this program, for
/// [`run`](crate::run). `declaration` is its `module.yaml`; the table `[modules.NAME]` configures
/// it.
pub fn embed<S: Simple>(declaration: &str) -> Result<Factory, ConfigureError> {
    let invalid = |failure: Failure| ConfigureError::Invalid(failure.words().unwrap_or_default());
    let Source { mut manifest, program, .. } =
        sources(declaration, MANIFEST.as_ref()).map_err(invalid)?.swap_remove(0);
    manifest
        .extensions
        .retain(|it| !it.paths.iter().any(|spec| spec.path.starts_with("/modules/")));
    Ok(external::embedded::<S>(Program { manifest, ..program.unwrap_or_default().program }))
}

/// What every fleet declares.
pub(crate) fn built_in() -> Vec<Manifest> {
    let modules = kraken_modules::builtin().into_iter().map(|factory| factory.manifest().clone());
    [kraken_modules::base()]
        .into_iter()
        .chain(modules)
        .chain([kraken_actors::host::manifest(), kraken_http::old::manifest()])
        .collect()
}

/// The file of a declaration, of which the folder may be named.
pub(crate) fn file_of(path: &Path) -> PathBuf {
    if path.is_dir() { path.join(MANIFEST) } else { path.to_owned() }
}

/// The faults of a file, as one failure.
pub(crate) fn faulty(faults: &[Fault], file: &Path) -> Failure {
    let faults: Vec<String> = faults.iter().map(ToString::to_string).collect();
    Failure::failed(faults.join("; ")).within(file.display())
}

/// The declarations of a file, of which there is at least one.
pub(crate) fn sources(text: &str, file: &Path) -> Result<Vec<Source>, Failure> {
    let shown = file.display().to_string();
    let read = declaration::read(text, Some(&shown)).map_err(|faults| faulty(&faults, file))?;
    if read.is_empty() {
        return Err(Failure::usage(format!("{shown} declares no module")));
    }
    Ok(read)
}

/// The files at or below some paths of a folder, in order; without paths, all.
pub(crate) fn files(
    folder: &Path,
    named: &[String],
) -> Result<Vec<(PathBuf, fs::Metadata)>, Failure> {
    let mut open: Vec<PathBuf> =
        named.iter().map(|it| it.trim_start_matches("./").into()).collect();
    open.extend(named.is_empty().then(PathBuf::new));
    let mut found = Vec::new();
    while let Some(path) = open.pop() {
        if !path.components().all(|part| matches!(part, Component::Normal(_) | Component::CurDir)) {
            return Err(Failure::failed(format!(
                "program.files: {} is outside of the folder",
                path.display()
            )));
        }
        let (whole, unread) =
            (folder.join(&path), || format!("cannot read {}", folder.join(&path).display()));
        let about = fs::metadata(&whole).with_context(unread)?;
        if about.is_dir() {
            let names =
                fs::read_dir(whole).with_context(unread)?.flatten().map(|entry| entry.file_name());
            let is_packed = |name: &str| {
                !name.starts_with('.') && !name.ends_with('~') && !LEFT_OUT.contains(&name)
            };
            open.extend(
                names.filter(|name| is_packed(&name.to_string_lossy())).map(|name| path.join(name)),
            );
        } else if about.is_file() {
            found.push((path, about));
        }
        if found.len() + open.len() > FILES_MAX {
            return Err(
                Failure::failed(format!("a program has up to {FILES_MAX} files")).hint(TOO_LARGE)
            );
        }
    }
    found.sort_by(|one, other| one.0.cmp(&other.0));
    Ok(found)
}

async fn build(command: &[String], folder: &Path) -> Result<(), Failure> {
    let Some((program, args)) = command.split_first() else { return Ok(()) };
    let mut command = tokio::process::Command::new(program);
    command
        .args(args)
        .current_dir(folder)
        .stdin(Stdio::null())
        .stdout(io::stderr())
        .kill_on_drop(true);
    let status =
        command.status().await.with_context(|| format!("program.build: cannot run {program}"))?;
    status
        .success()
        .then_some(())
        .ok_or_else(|| Failure::failed(format!("program.build has failed ({status})")))
}

/// Tells here what each node would tell less clearly.
fn check_command(
    spec: &ProgramSpec,
    folder: &Path,
    files: &[(PathBuf, fs::Metadata)],
) -> Result<(), Failure> {
    let Some(name) = spec.run.first().and_then(|it| it.strip_prefix("./")) else { return Ok(()) };
    let wrong = |why: &str| Failure::failed(format!("program.run: {name} {why}"));
    let found =
        files.iter().find(|(path, _)| path.strip_prefix(".").unwrap_or(path) == Path::new(name));
    if found.ok_or_else(|| wrong("is not among the files"))?.1.permissions().mode() & 0o100 == 0 {
        return Err(wrong("is not executable").hint(format!("chmod +x {name}")));
    }
    let content = fs::read(folder.join(name)).unwrap_or_default();
    let first = content.split(|byte| *byte == b'\n').next().unwrap_or_default();
    if first.starts_with(b"#!") && first.ends_with(b"\r")
        || first.starts_with("\u{feff}#!".as_bytes())
    {
        return Err(wrong("has Windows line ends or a BOM")
            .hint("save it with LF line ends, and without a BOM"));
    }
    Ok(())
}

fn pack(spec: &ProgramSpec, folder: &Path) -> Result<Vec<u8>, Failure> {
    let files = files(folder, &spec.files)?;
    let too_large = || {
        Failure::failed(format!("a program is limited to {} MiB, packed", ARCHIVE_BYTES_MAX >> 20))
            .hint(TOO_LARGE)
    };
    // One from elsewhere is packed only for its test.
    let is_sent = spec.sha256.is_none();
    if is_sent && files.iter().map(|(_, about)| about.len()).sum::<u64>() > UNPACKED_BYTES_MAX {
        return Err(too_large());
    }
    check_command(spec, folder, &files)?;
    // A comment or another selector in the declaration makes no new release.
    let paths: Vec<PathBuf> =
        files.into_iter().map(|(path, _)| path).filter(|it| it != Path::new(MANIFEST)).collect();
    let packed = archive::pack(folder, &paths).context("cannot pack the program")?;
    if is_sent && packed.len() > ARCHIVE_BYTES_MAX { Err(too_large()) } else { Ok(packed) }
}

/// A file with declarations, and perhaps with objects.
pub(crate) struct Package {
    pub(crate) file: PathBuf,
    text: String,
    pub(crate) sources: Vec<Source>,
}

impl Package {
    /// Reads a folder or a file.
    pub(crate) fn open(path: &Path) -> Result<Self, Failure> {
        let file = file_of(path);
        let text = paths::text(&file)?;
        Ok(Self { sources: sources(&text, &file)?, file, text })
    }

    /// Of any manifests. What is wrong with them is for the member to tell.
    pub(crate) fn among(text: String, file: &Path) -> Self {
        let read = text.contains("program").then(|| declaration::read(&text, None).ok());
        Self { sources: read.flatten().unwrap_or_default(), file: file.to_owned(), text }
    }

    pub(crate) fn folder(&self) -> &Path {
        self.file.parent().filter(|it| *it != Path::new("")).unwrap_or(Path::new("."))
    }

    pub(crate) fn programs(&self) -> impl Iterator<Item = &Program> {
        self.sources.iter().filter_map(|source| Some(&source.program.as_ref()?.program))
    }

    /// Runs `program.build`. Only verbs about modules do: applying a file runs nothing here.
    pub(crate) async fn build(&self) -> Result<(), Failure> {
        for program in self.programs().filter(|program| program.spec.sha256.is_none()) {
            build(&program.spec.build, self.folder()).await?;
        }
        Ok(())
    }

    /// What is sent to a member: the text, and the files of its programs.
    pub(crate) fn body(&self, workdir: Option<&Path>) -> Result<String, Failure> {
        let mut body = self.text.clone();
        // What comes through a pipe has no folder.
        let has_folder = self.file != Path::new("-") && self.file.is_file();
        for Program { manifest, spec, .. } in
            self.programs().filter(|it| has_folder && it.spec.sha256.is_none())
        {
            let workdir = workdir.map(|folder| folder.to_string_lossy().into_owned());
            body += &declaration::archive_document(
                &manifest.module,
                &pack(spec, self.folder())?,
                workdir,
            );
        }
        Ok(body)
    }

    /// For each program, the version that a fleet has and the one that it would get.
    pub(crate) async fn versions(&self, client: &Client) -> Vec<String> {
        let mut lines = Vec::new();
        for Program { manifest, version, .. } in self.programs() {
            let held = client
                .get(PROGRAM_KIND, &manifest.module)
                .await
                .ok()
                .and_then(|it| it.cfg)
                .unwrap_or_default();
            let before =
                held["release"].as_str().map(version_of).filter(|before| before != version);
            let before = before.map_or_default(|before| format!("{before} -> "));
            lines.push(format!("{}: {before}{version}", manifest.module));
        }
        lines
    }

    /// Its program, built and packed into `place`, to be run here by this user.
    pub(crate) async fn launch(&self, place: &Path) -> Result<Launch, Failure> {
        let none = || Failure::usage("it has no program").within(self.file.display());
        let mut program = self.programs().next().ok_or_else(none)?.clone();
        build(&program.spec.build, self.folder()).await?;
        let (packed, work) = (pack(&program.spec, self.folder())?, place.join("work"));
        let (spec, file) = (&mut program.spec, place.join("archive"));
        (spec.sha256, spec.user) = (archive::checksum(&packed[..]).ok(), None);
        spec.workdir = Some(work.to_string_lossy().into_owned());
        fs::write(&file, packed)
            .and_then(|()| archive::unpack(&file, spec, &work))
            .context("cannot copy the program")?;
        Ok(Launch { program: Arc::new(program), archive: file, folder: place.join("files") })
    }
}
