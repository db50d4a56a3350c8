//! The module `file`: file contents, mode and owner as Cfg says, and what has drifted from it. What
//! it is asked for, what it keeps of a file and how it replaces one is told in
//! `docs/modules/file.md`.
//!
//! # States, and which mutations leave them
//!
//! | state | left by |
//! |---|---|
//! | ABSENT: there is nothing, and nothing was written | Create |
//! | PRESENT: it is as Cfg says, or as one before said (then `spec` differs) | Update, Remove |
//! | DRIFTED: somebody changed or removed it, or it is something else | Repair, Discard |
//!
//! Repair and Discard are excluded by `onDrift = REPORT`. A file that `path` moves is removed from
//! its old place if this module created it and it is unchanged. Capabilities of a program do not
//! outlive its bytes, as the kernel has it. An agent that dies while it writes a file in place
//! finishes that when it is started again.
//!
//! After an undo, each step but Look first restores what the undo has taken back. Restore does
//! only that.
//!
//! What was written is kept on record in the module's folder, to tell drift from a change of Cfg.
//! Looked at every 5 s. Restarted by the module host on a panic and on a changed configuration;
//! then only the memory of which drift was told is lost, and it is told again.

mod attributes;
mod blobs;
mod disk;
mod inspection;
mod observation;
mod parents;
mod snapshot;
mod wanted;
mod writing;

use std::{
    collections::BTreeMap,
    io,
    path::PathBuf,
    rc::Rc,
    sync::{Arc, LazyLock, Mutex},
    time::Duration,
};

use actix::{Actor, Context, Handler, ResponseFuture};
use kraken_actors::module::{
    ConfigureError, Factory, Inspect, Kit, Module, Mutate, MutateError, ObjectView, Poll, Reporter,
    resource::{
        Place, ResourceType, Setting,
        batcher::Batcher,
        roster::{Latest, Roster},
    },
};
use kraken_engine::model::{
    blob::BLOB,
    expression::INCLUDES,
    id::Name,
    manifest::{Extension, From, Manifest, MutationSpec, PathSpec, SeenBy, SetBy, To, Type},
    resource::{self, FILE_CONTENTS, inspection::Inspected},
    state::State,
};
use serde::Deserialize;

pub(crate) use self::disk::{digest_in_place, has_changed_since};
use tokio::sync::Semaphore;

use self::{
    blobs::Blobs, changes::Change, content::Rendering, disk::Folder,
    observation::State as FileState, polling::Index,
};
use crate::runtime::{mounts::Mounts, spec_reader::names};

/// How often all files are looked at.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// How long a look at one file is waited for.
const LOOK_MAX: Duration = Duration::from_secs(3);
/// How long each step of writing or removing a file is waited for.
const WRITE_MAX: Duration = Duration::from_secs(10);
/// How many files are checked at a time.
const CHECKS_MAX: usize = 32;
/// What a file is written from, below `/files/*`: the inputs of `spec`.
const SPEC_INPUTS: [&str; 11] = [
    "path",
    "content",
    "mode",
    "owner",
    "secret",
    "template",
    "context",
    "base64",
    "link",
    "directory",
    BLOB,
];
const TOP: &str = "/files";
/// Where an opened secret is passed along as base64, in a copy of Cfg private to this module.
const OPENED: &str = "opened";
/// Of a service that follows a file it is seen here that it is outdated: in one word with the
/// file's new content, so that the node never counts as done in between.
const SERVICE_STATES: &str = "/services/*/state";

static DECLARATION: LazyLock<ResourceType> = LazyLock::new(|| {
    let files = ResourceType::new("files").batch().explicit_state();
    let plain = FILE_CONTENTS.into_iter().chain(["mode"]);
    plain
        .fold(files, |files, key| files.setting(key, Setting::default()))
        .setting("path", Setting::default().identity().place(Place::Entry))
        .setting("owner", Setting::default().refers_to("users").refers_to("userGroups"))
        .setting("save", Setting::default().parameter().irreversible())
});

/// The actor.
pub struct Files {
    keeper: Arc<Keeper>,
    /// Started with the first mutation.
    batcher: Option<Rc<Batcher<Change>>>,
}

/// One file, ready to be observed or written.
struct Target {
    name: Name,
    at: Arc<std::path::Path>,
    /// Its own paths of Cfg, and [`OPENED`].
    cfg: State,
    /// Whether it has left the node's profiles.
    is_released: bool,
    roster: Arc<Roster>,
}

impl Target {
    fn prefix(&self) -> String {
        format!("{TOP}/{}/", self.name)
    }
}

/// The table `[modules.file]` of a node's configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Where relative paths start; default: a folder of the module's own.
    pub root: Option<PathBuf>,
}

struct Keeper {
    node: Name,
    folder: Folder,
    blobs: Arc<Blobs>,
    mounts: Mounts,
    reporter: Reporter,
    /// The drift of each file that was told last.
    told: Mutex<BTreeMap<String, Option<String>>>,
    /// The digest of what each file that services follow held when it was told last.
    held: Mutex<BTreeMap<String, String>>,
    renderings: Mutex<BTreeMap<Name, Rendering>>,
    index: Mutex<Index>,
    latest: Latest,
    /// One permit for each file whose `check` may run.
    checks: Semaphore,
}

impl Keeper {
    fn read_roster(&self, node: &ObjectView) -> Roster {
        Roster::new(&DECLARATION, node, |name| {
            let name = Name::new(name).ok()?;
            let at = wanted::place(&self.node, &name, &node.cfg, self.folder.root()).ok()?;
            Some(disk::claim(&name, &at, &node.cfg))
        })
    }

    fn roster(&self, node: &Arc<ObjectView>) -> Arc<Roster> {
        self.latest.get(node, || self.read_roster(node), |it| self.folder.follow(it))
    }
}

impl Module for Files {
    type Config = Config;

    fn manifest() -> Manifest {
        let write =
            |name: &str| MutationSpec::new(name).changes("/files/*/spec", From::Any, To::Cfg);
        let (undone, mut shared) =
            (format!("/files/*/{}", resource::UNDONE), DECLARATION.extension());
        for path in shared.paths.iter_mut().filter(|it| it.path == undone) {
            path.seen_by = SeenBy::Itself;
        }
        let save = PathSpec::input("/files/*/save", Type::Bool)
            .doc("Whether it is saved before a change; true by default.");
        let includes = PathSpec::input(&format!("/files/*/{INCLUDES}"), Type::Text)
            .doc("The files that its template includes, by name; apply reads them.");
        let blob = PathSpec::input(&format!("/files/*/{BLOB}"), Type::Text)
            .doc("SHA256:SIZE of a large source, which apply has uploaded.");
        shared.paths.extend([includes, blob]);
        ["state", "spec", "drift", "at", "error", resource::UNDONE]
            .iter()
            .fold(Manifest::new("file"), |manifest, fact| {
                manifest.discovers(&format!("/files/*/{fact}"))
            })
            .discovers(SERVICE_STATES)
            .doc("Manages the content, mode and owner of files.")
            .extension(extension())
            .extension(sources())
            .extension(shared.path(save))
            .mutation(write("Create").changes("/files/*/state", "ABSENT", "PRESENT"))
            .mutation(write("Update").requires("/files/*/state = PRESENT"))
            .mutation(
                write("Repair")
                    .changes("/files/*/state", "DRIFTED", "PRESENT")
                    .excludes("/files/*/onDrift = REPORT"),
            )
            .mutation(MutationSpec::new("Remove").changes("/files/*/state", "PRESENT", "ABSENT"))
            .mutation(
                // As Repair: else what is only to be reported could be removed and made anew.
                MutationSpec::new("Discard")
                    .changes("/files/*/state", "DRIFTED", "ABSENT")
                    .excludes("/files/*/onDrift = REPORT"),
            )
            .mutation(
                MutationSpec::new("Look")
                    .changes("/files/*/state", From::Unknown, "ABSENT")
                    .cost(Duration::from_millis(50)),
            )
            .mutation(MutationSpec::new("Restore").changes(&undone, From::Any, To::Cfg))
            .poll(POLL_INTERVAL)
    }

    fn factory() -> Factory {
        Factory::inspected::<Self>()
    }

    fn build(config: Config, kit: Kit) -> Result<Self, ConfigureError> {
        let start =
            |error: io::Error| ConfigureError::Start(format!("cannot use its folder: {error}"));
        let data = std::path::absolute(kit.data).map_err(start)?;
        let root = config.root.map_or_else(|| Ok(data.join("files")), std::path::absolute);
        let opened = kit.reporter.secrets().clone();
        let folder = Folder::open(&data, root.map_err(start)?, opened).map_err(start)?;
        let (node, reporter) = (kit.node, kit.reporter);
        let (mounts, blobs) = (Mounts::of_process(), Arc::new(Blobs::new(&data)));
        let (told, held, renderings, index, latest) = <_>::default();
        let checks = Semaphore::new(CHECKS_MAX);
        let keeper = Keeper {
            node,
            folder,
            blobs,
            mounts,
            reporter,
            told,
            held,
            renderings,
            index,
            latest,
            checks,
        };
        Ok(Self { keeper: Arc::new(keeper), batcher: None })
    }
}

/// Writes the files that Cfg asks for before there is an agent, which later finds them as it wants
/// them. `data` is the module's folder. What cannot be written yet is left to the agent. Blocks.
pub fn lay(node: &Name, cfg: &State, data: &std::path::Path) -> io::Result<()> {
    let folder = Folder::open(data, data.join("files"), <_>::default())?;
    for name in names(cfg, TOP).into_iter().flat_map(Name::new) {
        if cfg.get(&format!("{TOP}/{name}/state")) == Some(&"PRESENT".into())
            && resource::is_enforced(cfg, &format!("{TOP}/{name}/"))
            && let Ok(Some(staged)) = folder.stage(node, &name, cfg, true)
        {
            drop(folder.commit(staged, true));
        }
    }
    Ok(())
}

/// Checks what is asked of a file, as far as that can be told on any machine.
pub(crate) fn check(name: &Name, cfg: &State) -> Result<(), String> {
    content::check(name, cfg)?;
    wanted::check(name, cfg).map_err(|error| error.to_string())
}

impl Actor for Files {
    type Context = Context<Self>;
}

impl Handler<Mutate> for Files {
    type Result = ResponseFuture<Result<(), MutateError>>;

    fn handle(&mut self, ask: Mutate, _: &mut Self::Context) -> Self::Result {
        let (keeper, shared) = (self.keeper.clone(), self.keeper.clone());
        let start =
            || Rc::new(Batcher::start(Duration::ZERO, async move |all| shared.change(all).await));
        let batcher = self.batcher.get_or_insert_with(start).clone();
        Box::pin(async move {
            let done = ask.cancel.run_until_cancelled(keeper.mutate(&ask, &batcher));
            done.await.unwrap_or(Err(MutateError::Cancelled))
        })
    }
}

impl Handler<Poll> for Files {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, poll: Poll, _: &mut Self::Context) -> Self::Result {
        let keeper = self.keeper.clone();
        Box::pin(async move {
            // A node hosts itself; only nodes have files.
            if let Some(object) = poll.objects.into_iter().next() {
                keeper.poll(object).await;
            }
        })
    }
}

impl Handler<Inspect> for Files {
    type Result = ResponseFuture<Result<Inspected, String>>;

    fn handle(&mut self, request: Inspect, _: &mut Self::Context) -> Self::Result {
        Box::pin(self.keeper.clone().inspect(request))
    }
}

/// The paths that give way to a user's module that has one of them.
fn sources() -> Extension {
    let spec = |key, of, doc| PathSpec::input(&format!("/files/*/{key}"), of).doc(doc);
    let derived = |key, of, doc| spec(key, of, doc).set_by(SetBy::Nobody);
    resource::extension("files")
        .path(spec("template", Type::Text, "A Jinja template of the content."))
        .path(spec(
            "templateFile",
            Type::Text,
            "The local file from which apply reads the template.",
        ))
        .path(spec("source", Type::Text, "The local file or directory from which apply reads it."))
        .path(spec("base64", Type::Texts, "Binary content in Base64; the strings are joined."))
        .path(spec("directory", Type::Bool, "Whether it is a directory."))
        .path(spec("link", Type::Text, "Makes it a symbolic link to this target."))
        .path(spec("check", Type::Texts, "A command that must accept the new content, at ${file}."))
        .path(derived(
            "context",
            Type::Texts,
            "A digest of a template's variables, and its labels.",
        ))
        .path(derived("secrets/*", Type::Text, "A secret that its template names."))
}

fn extension() -> Extension {
    let inputs = SPEC_INPUTS.map(|input| format!("/files/*/{input}"));
    let inputs: Vec<&str> = inputs.iter().map(String::as_str).collect();
    let input = |path: &str, doc: &str| PathSpec::input(path, Type::Text).doc(doc);
    let states = [FileState::Present, FileState::Absent, FileState::Drifted];
    Extension::new("file")
        .path(
            PathSpec::new("/files/*/state", Type::enum_of(states.map(FileState::as_str)))
                .doc("Set to PRESENT or ABSENT; reports the actual state."),
        )
        .path(input("/files/*/path", "Its path on disk; the name of the file by default."))
        .path(input("/files/*/content", "The content; an existing file keeps its own by default."))
        .path(input(
            "/files/*/secret",
            "The secret to use as content; the mode then defaults to 0600.",
        ))
        .path(input("/files/*/mode", "The permissions, as 0644; not checked by default."))
        .path(input("/files/*/owner", "user or user:group; not checked by default."))
        .path(
            PathSpec::input("/files/*/onDrift", Type::enum_of(["REPAIR", "REPORT"]))
                .doc("What to do with a file that somebody changed; REPAIR by default."),
        )
        .path(
            PathSpec::fact("/files/*/spec", Type::Text)
                .doc("The digest of what was written.")
                .digest_of(&inputs)
                .known_while("/files/*/state = PRESENT"),
        )
        .path(
            PathSpec::fact("/files/*/drift", Type::Text)
                .doc("How it differs.")
                .known_while("/files/*/state = DRIFTED"),
        )
        .path(PathSpec::fact("/files/*/at", Type::Text).doc("Its location."))
        .path(PathSpec::fact("/files/*/error", Type::Text).doc("Why it cannot be inspected."))
}

mod changes;
mod content;
pub(crate) mod early;
mod polling;
mod reporting;
#[cfg(test)]
mod tests;
