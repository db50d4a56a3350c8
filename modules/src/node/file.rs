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
//! its old place if it is as it was written. Capabilities of a program do not outlive its bytes, as
//! the kernel has it. An agent that dies while it writes a file in place finishes that when it is
//! started again.
//!
//! What was written is kept on record in the module's folder, to tell drift from a change of Cfg.
//! Looked at every 5 s. Restarted by the module host on a panic and on a changed configuration;
//! then only the memory of which drift was told is lost, and it is told again.

mod attributes;
mod disk;
mod observation;
mod parents;
mod wanted;
mod writing;

use std::{
    collections::BTreeMap,
    io,
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use actix::{Actor, Context, Handler, ResponseFuture};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use futures_util::StreamExt;
use kraken_actors::module::{
    ConfigureError, Kit, Module, Mutate, MutateError, ObjectView, Poll, Reporter,
};
use kraken_engine::model::{
    id::Name,
    manifest::{Extension, From, Manifest, MutationSpec, PathSpec, To, Type},
    path::Path as StatePath,
    state::State,
    value::Value,
};
use serde::Deserialize;

pub(crate) use self::disk::digest_in_place;
use self::{
    disk::{Folder, remove_unchanged},
    observation::{Observation, State as FileState},
    wanted::place,
};
use super::service::followers;
use crate::runtime::{
    mounts::{Mounts, Touched},
    secrets::AGE_FOR_LOOKS,
    spec_reader::names,
};

/// How often all files are looked at.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// How many are looked at at a time.
const LOOKS_MAX: usize = 8;
/// How long a look at one file is waited for.
const LOOK_MAX: Duration = Duration::from_secs(3);
/// How long it is waited until one is written or removed: less than its attempt may take, in which
/// nothing else is done on the node.
const WRITE_MAX: Duration = Duration::from_secs(10);
/// What a file is written from, below `/files/*`: the inputs of `spec`.
const SPEC_INPUTS: [&str; 5] = ["path", "content", "mode", "owner", "secret"];
const TOP: &str = "/files";
/// Where an opened secret is passed along as base64, in a copy of Cfg private to this module.
const OPENED: &str = "opened";
/// Of a service that follows a file it is seen here that it is outdated: in one word with the
/// file's new content, so that the node never counts as done in between.
const SERVICE_STATES: &str = "/services/*/state";

/// The actor.
pub struct Files {
    keeper: Arc<Keeper>,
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
    mounts: Mounts,
    reporter: Reporter,
    /// The drift of each file that was told last.
    told: Mutex<BTreeMap<String, Option<String>>>,
    /// The digest of what each file that services follow held when it was told last.
    held: Mutex<BTreeMap<String, String>>,
}

impl Module for Files {
    type Config = Config;

    fn manifest() -> Manifest {
        let write =
            |name: &str| MutationSpec::new(name).changes("/files/*/spec", From::Any, To::Cfg);
        ["state", "spec", "drift", "at", "error"]
            .iter()
            .fold(Manifest::new("file"), |manifest, fact| {
                manifest.discovers(&format!("/files/*/{fact}"))
            })
            .discovers(SERVICE_STATES)
            .doc("File contents, mode and owner as Cfg says.")
            .extension(extension())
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
            .poll(POLL_INTERVAL)
    }

    fn build(config: Config, kit: Kit) -> Result<Self, ConfigureError> {
        let start =
            |error: io::Error| ConfigureError::Start(format!("cannot use its folder: {error}"));
        let data = std::path::absolute(kit.data).map_err(start)?;
        let root = config.root.map_or_else(|| Ok(data.join("files")), std::path::absolute);
        let folder = Folder::open(&data, root.map_err(start)?).map_err(start)?;
        let (node, reporter) = (kit.node, kit.reporter);
        let mounts = Mounts::of_process();
        let (told, held) = (Mutex::default(), Mutex::default());
        let keeper = Keeper { node, folder, mounts, reporter, told, held };
        Ok(Self { keeper: Arc::new(keeper) })
    }
}

/// Writes the files that Cfg asks for before there is an agent, which later finds them as it wants
/// them. `data` is the module's folder. What cannot be written yet is left to the agent. Blocks.
pub fn lay(node: &Name, cfg: &State, data: &std::path::Path) -> io::Result<()> {
    let folder = Folder::open(data, data.join("files"))?;
    for name in names(cfg, TOP).into_iter().flat_map(Name::new) {
        if cfg.get(&format!("{TOP}/{name}/state")) == Some(&"PRESENT".into()) {
            drop(folder.write(node, &name, cfg));
        }
    }
    Ok(())
}

/// Checks what is asked of a file, as far as that can be told on any machine.
pub(crate) fn check(name: &Name, cfg: &State) -> Result<(), String> {
    wanted::check(name, cfg).map_err(|error| error.to_string())
}

impl Actor for Files {
    type Context = Context<Self>;
}

impl Handler<Mutate> for Files {
    type Result = ResponseFuture<Result<(), MutateError>>;

    fn handle(&mut self, ask: Mutate, _: &mut Self::Context) -> Self::Result {
        let keeper = self.keeper.clone();
        Box::pin(async move { keeper.mutate(ask).await })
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

impl Keeper {
    async fn mutate(self: &Arc<Self>, ask: Mutate) -> Result<(), MutateError> {
        let name = Name::new(ask.bindings.first().map_or("", |name| name));
        let name = name.map_err(MutateError::permanent)?;
        let outcome = tokio::select! {
            biased;
            // What is begun on the disk is not cut in two by a cancelled token.
            outcome = self.carry_out(ask.mutation.as_str(), &name, &ask.object) => outcome,
            () = ask.cancel.cancelled() => return Err(MutateError::Cancelled),
        };
        let error = self.report(&ask.object, name.as_str()).await;
        match error.filter(|_| ask.mutation.as_str() == "Look") {
            Some(error) => Err(MutateError::transient(error)),
            None => outcome,
        }
    }

    async fn carry_out(
        self: &Arc<Self>,
        mutation: &str,
        name: &Name,
        object: &Arc<ObjectView>,
    ) -> Result<(), MutateError> {
        let writes = match mutation {
            "Create" | "Update" | "Repair" => true,
            "Remove" | "Discard" => false,
            "Look" => return Ok(()),
            other => {
                return Err(MutateError::permanent(format!("module file has no mutation {other}")));
            }
        };
        let at = place(&self.node, name, &object.cfg, self.folder.root());
        let at = at.map_err(MutateError::permanent)?;
        let object =
            self.opened(name, object, Duration::ZERO).await.map_err(MutateError::transient)?;
        let (keeper, name) = (self.clone(), name.clone());
        let work = move || {
            let Keeper { folder, node, .. } = &*keeper;
            if writes {
                folder.write(node, &name, &object.cfg)
            } else {
                folder.remove(node, &name, &object.cfg).map(|()| None)
            }
        };
        let done = self.mounts.run(&[Touched::Itself(&at)], WRITE_MAX, work).await;
        if let Some(left) = done.map_err(MutateError::transient)?? {
            let old = left.at.clone();
            let removed = move || remove_unchanged(&left);
            if let Err(error) = self.mounts.run(&[Touched::Itself(&old)], WRITE_MAX, removed).await
            {
                tracing::warn!(path = ?old, %error, "a file is left at its old place");
            }
        }
        Ok(())
    }

    async fn poll(self: &Arc<Self>, object: Arc<ObjectView>) {
        let asked = names(&object.cfg, TOP);
        let gone = object.dsc.keys().filter(|path| {
            let mut segments = path.segments();
            segments.next() == Some("files") && segments.next().is_some_and(|n| !asked.contains(n))
        });
        let gone: Vec<_> = gone.map(|path| (path.clone(), None)).collect();
        if !gone.is_empty() {
            self.reporter.look().saw(object.uid, gone).await;
        }
        let (looks, object) = (futures_util::stream::iter(asked), &object);
        let look = |name: String| async move { drop(self.report(object, &name).await) };
        looks.for_each_concurrent(LOOKS_MAX, look).await;
    }

    /// Looks at a file and tells what is seen, and once of each drift that it has begun. Returns
    /// why it cannot be looked at.
    async fn report(self: &Arc<Self>, object: &Arc<ObjectView>, name: &str) -> Option<String> {
        let look = self.reporter.look();
        let observation = self.see(name, object).await;
        let mut values = values(name, &observation, object);
        values.extend(self.outdated(name, object));
        look.saw(object.uid, values).await;
        if observation.error.is_some() {
            return observation.error;
        }
        let before = self.tell(name, observation.drift.clone());
        if let Some(drift) = observation.drift.filter(|drift| before.as_ref() != Some(drift)) {
            self.reporter.event(object.uid, format!("file {name} has drifted: {drift}")).await;
        }
        None
    }

    async fn see(self: &Arc<Self>, name: &str, object: &Arc<ObjectView>) -> Observation {
        let name = match Name::new(name) {
            Ok(name) => name,
            Err(error) => return Observation::drifted(String::new(), error.to_string()),
        };
        let at = match place(&self.node, &name, &object.cfg, self.folder.root()) {
            Ok(at) => at,
            Err(error) => return Observation::drifted(String::new(), error.to_string()),
        };
        let (keeper, object) = match self.opened(&name, object, AGE_FOR_LOOKS).await {
            Ok(object) => (self.clone(), object),
            Err(why) => return Observation::unknown(at.display().to_string(), why),
        };
        let work = move || keeper.folder.see(&keeper.node, &name, &object.cfg);
        let looked = self.mounts.run(&[Touched::Itself(&at)], LOOK_MAX, work).await;
        let unknown = |error| Observation::unknown(at.display().to_string(), format!("{error}"));
        looked.unwrap_or_else(unknown)
    }

    /// The object, with the secret of a file at [`OPENED`] if it has one.
    async fn opened(
        &self,
        name: &Name,
        object: &Arc<ObjectView>,
        age: Duration,
    ) -> Result<Arc<ObjectView>, String> {
        let asked = |key: &str| object.cfg_text(&format!("{TOP}/{name}/{key}"));
        let Some(secret) = asked("secret") else { return Ok(object.clone()) };
        let text = match self.reporter.secrets().open(secret, age).await {
            // A file can be removed after its secret was.
            Err(_) if asked("state") == Some("ABSENT") => String::new(),
            opened => STANDARD.encode(opened.map_err(|error| error.to_string())?.bytes()),
        };
        let mut object = (**object).clone();
        let path =
            StatePath::new(format!("{TOP}/{name}/{OPENED}")).map_err(|error| error.to_string())?;
        object.cfg.set(path, Value::Str(text.into())).map_err(|error| error.to_string())?;
        Ok(Arc::new(object))
    }

    /// The services that run and follow a file, if it holds something else than when this was asked
    /// last.
    fn outdated(&self, name: &str, object: &ObjectView) -> Vec<(StatePath, Option<Value>)> {
        let followers = followers(&object.cfg, name);
        let digest = (!followers.is_empty()).then(|| self.folder.digest_in_place(name)).flatten();
        let Some(digest) = digest else { return Vec::new() };
        let mut held = self.held.lock().unwrap_or_else(PoisonError::into_inner);
        let before = held.insert(name.to_owned(), digest.clone());
        if before.is_none_or(|before| before == digest) {
            return Vec::new();
        }
        let states = followers.iter().map(|service| format!("/services/{service}/state"));
        let states = states.filter_map(|path| StatePath::new(path).ok());
        let running = states.filter(|path| object.dsc.get(path) == Some(&"RUN".into()));
        running.map(|path| (path, Some("OUTDATED".into()))).collect()
    }

    fn tell(&self, name: &str, drift: Option<String>) -> Option<String> {
        let mut told = self.told.lock().unwrap_or_else(PoisonError::into_inner);
        told.insert(name.to_owned(), drift).flatten()
    }
}

/// What is seen of a file, by path; what it no longer has turns unknown.
fn values(
    name: &str,
    observation: &Observation,
    object: &ObjectView,
) -> Vec<(StatePath, Option<Value>)> {
    let path = |key: &str| StatePath::new(format!("{TOP}/{name}/{key}")).ok();
    let state = observation.state.map(FileState::as_str);
    let texts = [
        ("state", state),
        ("at", Some(observation.at.as_str())),
        ("spec", observation.spec.as_deref()),
        ("drift", observation.drift.as_deref()),
        ("error", observation.error.as_deref()),
    ];
    let values = texts.into_iter().filter_map(|(key, text)| {
        let path = path(key)?;
        let is_news = text.is_some() || object.dsc.contains_key(&path);
        is_news.then(|| (path, text.map(Value::from)))
    });
    values.collect()
}

fn extension() -> Extension {
    let inputs = SPEC_INPUTS.map(|input| format!("/files/*/{input}"));
    let inputs: Vec<&str> = inputs.iter().map(String::as_str).collect();
    let input = |path: &str, doc: &str| PathSpec::input(path, Type::Text).doc(doc);
    let states = [FileState::Present, FileState::Absent, FileState::Drifted];
    Extension::new("file")
        .path(
            PathSpec::new("/files/*/state", Type::enum_of(states.map(FileState::as_str)))
                .doc("PRESENT or ABSENT as it is to be; what it is."),
        )
        .path(input("/files/*/path", "Where it is; the name of the file by default."))
        .path(input("/files/*/content", "The content; empty by default."))
        .path(input(
            "/files/*/secret",
            "The secret that is its content; then its mode is 0600 by default.",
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
        .path(PathSpec::fact("/files/*/at", Type::Text).doc("Where it is."))
        .path(PathSpec::fact("/files/*/error", Type::Text).doc("Why it cannot be looked at."))
}

#[cfg(test)]
mod tests;
