//! Executes the mutations of files in batches. A large batch is made durable by two syncs of each
//! file system, one before and one after its files are renamed into place.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    sync::{Arc, LazyLock},
    time::Duration,
};

use kraken_actors::module::{
    Mutate, MutateError, ObjectView, Reporter, resource::batcher::Batcher,
};
use kraken_engine::model::{blob::BlobRef, id::Name, resource, state::State, value::Value};

use super::{
    Keeper, LOOK_MAX, TOP, Target, WRITE_MAX,
    disk::{Folder, Staged},
    polling::{Busy, checksum},
    wanted::place,
};
use crate::runtime::{
    file_check::Content, mounts::Unanswered, secrets::AGE_FOR_LOOKS, spec_reader::names, tool,
    tracker,
};

/// From this number of files, syncing their file systems is faster than syncing each.
const SYNC_TOGETHER_MIN: usize = 32;
/// How long a check command may take.
const CHECK_TIMEOUT: Duration = Duration::from_secs(15);

type Outcome = Result<(), MutateError>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    Write,
    Remove,
    Look,
    Restore,
}

/// One mutation that waits for its batch.
pub(super) struct Change {
    action: Action,
    target: Arc<Target>,
    object: Arc<ObjectView>,
    /// That of its attempt.
    reporter: Reporter,
    _busy: Busy,
}

fn flatten<T, E: Into<MutateError>>(
    result: Result<Result<T, E>, Unanswered>,
) -> Result<T, MutateError> {
    result.map_err(MutateError::transient)?.map_err(E::into)
}

fn check_command(target: &Target) -> Vec<&str> {
    target.cfg.texts(&format!("{TOP}/{}/check", target.name)).collect()
}

/// The files of which a node is to have a line, a block or a key, without links. Blocks.
pub(super) fn edited_files(cfg: &State) -> BTreeSet<PathBuf> {
    let all = resource::edited_paths(cfg).into_iter().map(Path::new);
    all.flat_map(|it| [Some(without_links_above(it)), it.canonicalize().ok()]).flatten().collect()
}

/// Blocks.
pub(super) fn without_links_above(path: &Path) -> PathBuf {
    let resolved = || Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?));
    resolved().unwrap_or_else(|| path.to_owned())
}

impl Keeper {
    pub(super) async fn mutate(
        self: &Arc<Self>,
        ask: &Mutate,
        batcher: &Batcher<Change>,
    ) -> Outcome {
        let action = match ask.mutation.as_str() {
            "Create" | "Update" | "Repair" => Action::Write,
            "Remove" | "Discard" => Action::Remove,
            "Restore" => Action::Restore,
            "Look" => Action::Look,
            other => {
                return Err(MutateError::permanent(format!("module file has no mutation {other}")));
            }
        };
        let name = Name::new(ask.bindings.first().map_or("", |name| name))
            .map_err(MutateError::permanent)?;
        // Cfg may have changed since the step was decided.
        if resource::is_observed(&ask.object.cfg, &format!("{TOP}/{name}/")) {
            return Err(MutateError::Cancelled);
        }
        let busy = Busy::new(self.clone(), name.clone());
        let age = if action == Action::Look { AGE_FOR_LOOKS } else { Duration::ZERO };
        let target =
            match self.target(name.as_str(), &ask.object, &self.roster(&ask.object), age).await {
                Ok(target) => target,
                Err(seen) => {
                    let invalid = seen
                        .drift
                        .as_ref()
                        .filter(|_| action != Action::Look)
                        .map(MutateError::permanent);
                    let error = seen.error.as_ref().map(MutateError::transient).or(invalid);
                    Box::pin(self.report(
                        self.reporter.look(),
                        &ask.object,
                        vec![(name.as_str(), *seen)],
                    ))
                    .await;
                    return error.map_or(Ok(()), Err);
                }
            };
        if let Some(blob) = BlobRef::of_file(&target.cfg, name.as_str())
            && action == Action::Write
        {
            let fetched = self.blobs.fetch(self.reporter.reach(), name.to_string(), blob);
            fetched.await.map_err(MutateError::transient)?;
        }
        let is_checked = action == Action::Write && !check_command(&target).is_empty();
        let (object, reporter) = (ask.object.clone(), ask.reporter.clone());
        let change = Change { action, target, object, reporter, _busy: busy };
        // A slow check must not hold up other files.
        if is_checked {
            let _permit = self.checks.acquire().await;
            Box::pin(self.change(vec![change])).await.swap_remove(0)
        } else {
            batcher.submit(change).await
        }
    }

    /// Executes a batch, and reports all of its files at once.
    pub(super) async fn change(self: &Arc<Self>, changes: Vec<Change>) -> Vec<Outcome> {
        // A later Cfg may have withdrawn a write while it waited for its content or its batch.
        let is_withdrawn = |it: &Change| {
            it.action == Action::Write && self.latest.supersedes(&it.object, &it.target.prefix())
        };
        let admit = |it| if is_withdrawn(it) { Err(MutateError::Cancelled) } else { Ok(()) };
        let mut outcomes: Vec<Outcome> = changes.iter().map(admit).collect();
        let Some(object) = changes.last().map(|it| &it.object) else { return outcomes };
        let before = self.checksums_of_returns(&changes).await;
        let undone = self.undo(&changes, &mut outcomes).await;
        let is_due: Vec<bool> = outcomes.iter().map(Result::is_ok).collect();
        let of = |action| {
            let chosen = changes
                .iter()
                .enumerate()
                .filter(|(index, it)| it.action == action && is_due[*index]);
            let mut chosen: Vec<_> = chosen.map(|(index, it)| (index, it.target.clone())).collect();
            // A directory is created before its files, and removed after them.
            chosen.sort_by(|a, b| a.1.at.as_os_str().cmp(b.1.at.as_os_str()));
            chosen
        };
        self.remove(of(Action::Remove), object, &mut outcomes).await;
        for (index, target) in of(Action::Remove).into_iter().filter(|it| it.1.is_released) {
            if outcomes[index].is_ok() {
                outcomes[index] = self.folder.end_takeover(&target).map_err(MutateError::Transient);
            }
        }
        let no_ops = self.write(of(Action::Write), object, &mut outcomes).await;
        let after = self.checksums_of_returns(&changes).await;
        let kept = before.iter().filter(|it| after.get(it.0) == Some(it.1)).map(|it| *it.0);
        let no_ops = no_ops.into_iter().filter(|it| !before.contains_key(it)).chain(kept);
        for index in of(Action::Look).into_iter().map(|it| it.0).chain(no_ops) {
            changes[index].reporter.nothing_to_change();
        }
        let look = self.reporter.look();
        let seen = self.see(changes.iter().map(|it| it.target.clone()).collect()).await;
        for ((change, seen), outcome) in changes.iter().zip(&seen).zip(&mut outcomes) {
            if let Some(error) = seen.error.as_ref().filter(|_| change.action == Action::Look) {
                *outcome = Err(MutateError::transient(error));
            }
        }
        self.report(
            look,
            object,
            changes.iter().map(|it| it.target.name.as_str()).zip(seen).collect(),
        )
        .await;
        tracker::report(&self.reporter.look(), object.uid, undone).await;
        outcomes
    }

    /// The checksums of the files that a batch removes or restores, by index.
    async fn checksums_of_returns(&self, changes: &[Change]) -> BTreeMap<usize, Option<u64>> {
        let returns = |(_, it): &(usize, &Change)| match it.action {
            Action::Write => resource::undo_mark(&it.target.cfg, &it.target.prefix()).is_some(),
            Action::Remove | Action::Restore => true,
            Action::Look => false,
        };
        let paths = changes.iter().enumerate().filter(returns);
        let paths: Vec<_> = paths.map(|(index, it)| (it.target.at.clone(), index)).collect();
        let read = |path: &Path, index| (index, checksum(path, true));
        self.mounts.run_each(paths, LOOK_MAX, read).await.into_iter().flatten().collect()
    }

    /// Restores the files that an undo has marked. Returns the marks that are done.
    async fn undo(
        self: &Arc<Self>,
        changes: &[Change],
        outcomes: &mut [Outcome],
    ) -> Vec<(String, Option<Value>)> {
        let mark = |(index, change): (usize, &Change)| {
            let path = change.target.prefix() + resource::UNDONE;
            let is_due = change.action != Action::Look && outcomes[index].is_ok();
            let value = change.target.cfg.get(&path).filter(|_| is_due)?.clone();
            Some((index, (path, Some(value))))
        };
        let (keeper, marked) =
            (self.clone(), changes.iter().enumerate().filter_map(mark).collect::<Vec<_>>());
        let targets =
            marked.iter().map(|it| &changes[it.0].target).map(|it| (it.at.clone(), it.clone()));
        let results =
            self.mounts.run_each(targets, WRITE_MAX, move |_, it| keeper.folder.undo(&it)).await;
        for ((index, _), result) in marked.iter().zip(results) {
            let result = flatten(result);
            for warning in result.iter().flatten() {
                self.reporter.event(changes[*index].object.uid, warning.clone()).await;
            }
            outcomes[*index] = result.map(drop);
        }
        marked.into_iter().filter(|it| outcomes[it.0].is_ok()).map(|it| it.1).collect()
    }

    async fn remove(
        self: &Arc<Self>,
        mut targets: Vec<(usize, Arc<Target>)>,
        object: &Arc<ObjectView>,
        outcomes: &mut [Outcome],
    ) {
        targets.reverse();
        // A file stays if another resource manages it now.
        let (keeper, node) = (self.clone(), object.clone());
        let wanted = Arc::new(LazyLock::new(move || keeper.present_paths(&node)));
        let items = targets.iter().map(|(_, it)| (it.at.clone(), it.clone()));
        let (keeper, cfg) = (self.clone(), object.cfg.clone());
        let edited = Arc::new(LazyLock::new(move || edited_files(&cfg)));
        let work = move |at: &Path, it: Arc<Target>| {
            keeper.folder.finish_move(&it.name, |old| wanted.contains(old))?;
            keeper.folder.announced(&it, at, || {
                if it.is_released {
                    let is_kept = wanted.contains(at) || edited.contains(&without_links_above(at));
                    keeper.folder.release(&it.name, is_kept)
                } else {
                    keeper.folder.remove(&keeper.node, &it.name, &it.cfg)
                }
            })
        };
        for (result, (index, _)) in
            self.mounts.run_each(items, WRITE_MAX, work).await.into_iter().zip(&targets)
        {
            outcomes[*index] = flatten(result);
        }
    }

    /// The paths at which the node enforces a file.
    fn present_paths(&self, object: &ObjectView) -> BTreeSet<PathBuf> {
        let all = names(&object.cfg, TOP).into_iter().flat_map(Name::new);
        all.filter(|it| object.cfg_text(&format!("{TOP}/{it}/state")) == Some("PRESENT"))
            .filter(|it| !resource::is_observed(&object.cfg, &format!("{TOP}/{it}/")))
            .flat_map(|it| place(&self.node, &it, &object.cfg, self.folder.root()))
            .chain(resource::edited_paths(&object.cfg).into_iter().map(PathBuf::from))
            .collect()
    }

    /// Returns the indexes of the files that were already as declared.
    async fn write(
        self: &Arc<Self>,
        targets: Vec<(usize, Arc<Target>)>,
        object: &ObjectView,
        outcomes: &mut [Outcome],
    ) -> Vec<usize> {
        let (keeper, syncs) = (self.clone(), targets.len() < SYNC_TOGETHER_MIN);
        let stage = move |at: &Path, it: Arc<Target>| {
            let stage = || keeper.folder.stage(&keeper.node, &it.name, &it.cfg, syncs);
            // A directory has no temporary name, so this step creates it.
            if it.cfg.is_true(&(it.prefix() + "directory")) {
                keeper.folder.announced(&it, at, stage)
            } else {
                stage()
            }
        };
        let results = self
            .mounts
            .run_each(targets.iter().map(|(_, it)| (it.at.clone(), it.clone())), WRITE_MAX, stage)
            .await;
        let (mut indexes, mut files, mut systems) = (Vec::new(), Vec::new(), BTreeMap::new());
        let mut no_ops = Vec::new();
        for (result, (index, target)) in results.into_iter().zip(targets) {
            match check(flatten(result), &target, &self.folder).await {
                Ok(Some(staged)) => {
                    systems
                        .extend(staged.device.filter(|_| !syncs).map(|it| (it, target.at.clone())));
                    indexes.push((index, staged.device, target.clone()));
                    files.push((target.at.clone(), (staged, target)));
                }
                Ok(None) => no_ops.push(index),
                Err(error) => outcomes[index] = Err(error),
            }
        }
        let (keeper, unsynced) = (self.clone(), Arc::new(self.sync(&systems).await));
        let commit = move |at: &Path, (staged, it): (Staged, Arc<Target>)| match staged
            .device
            .and_then(|it| unsynced.get(&it))
        {
            Some(error) => Err(error.clone()),
            None if !it.roster.followers(&it.prefix()).is_empty() && staged.changes_content => {
                Ok(keeper.folder.announced(&it, at, || keeper.folder.commit(staged, syncs))?)
            }
            None => Ok(keeper.folder.commit(staged, syncs)?),
        };
        let results = self.mounts.run_each(files, WRITE_MAX, commit).await;
        let (unsynced, mut moved) = (self.sync(&systems).await, Vec::new());
        for (result, (index, device, target)) in results.into_iter().zip(indexes) {
            let result =
                device.and_then(|it| unsynced.get(&it).cloned()).map_or(flatten(result), Err);
            moved.extend(matches!(result, Ok(true)).then_some((index, target)));
            outcomes[index] = result.map(drop);
        }
        if !moved.is_empty() {
            // Another resource may manage the previous path now.
            let (keeper, wanted) = (self.clone(), Arc::new(self.present_paths(object)));
            let finish = move |_: &Path, it: Arc<Target>| {
                keeper.folder.finish_move(&it.name, |old| wanted.contains(old))
            };
            let items = moved.iter().map(|(_, it)| (it.at.clone(), it.clone()));
            let results = self.mounts.run_each(items, WRITE_MAX, finish).await;
            for (result, (index, _)) in results.into_iter().zip(&moved) {
                outcomes[*index] = flatten(result);
            }
        }
        no_ops
    }

    /// Syncs file systems, each given by a file on it, and that of the records. Returns the errors.
    async fn sync(&self, systems: &BTreeMap<u64, Arc<Path>>) -> BTreeMap<u64, MutateError> {
        let records = (!systems.is_empty()).then(|| self.folder.records().into());
        let sync = |path: &Path, ()| {
            let synced = fs::File::open(path.parent().unwrap_or(path))
                .and_then(|it| Ok(rustix::fs::syncfs(it)?));
            synced.map_err(|error| {
                MutateError::transient(format!("cannot sync {}: {error}", path.display()))
            })
        };
        let paths = systems.values().cloned().chain(records).map(|path| (path, ()));
        let results = self.mounts.run_each(paths, WRITE_MAX, sync).await;
        systems
            .keys()
            .zip(results)
            .filter_map(|(device, it)| Some((*device, flatten(it).err()?)))
            .collect()
    }
}

/// Runs the check command of a staged file, if it has one.
async fn check(
    staged: Result<Option<Staged>, MutateError>,
    target: &Target,
    folder: &Folder,
) -> Result<Option<Staged>, MutateError> {
    let (staged, command) = (staged?, check_command(target));
    let Some(file) = staged.as_ref().filter(|it| !command.is_empty() && !it.keeps_content()) else {
        return Ok(staged);
    };
    let path = file
        .path()
        .ok_or_else(|| MutateError::transient("check needs a temporary file beside the file"))?;
    let words: Vec<String> =
        command.iter().map(|it| it.replace("${file}", &path.to_string_lossy())).collect();
    let Err(why) = tool::run_within(&words, CHECK_TIMEOUT).await else { return Ok(staged) };
    let has_secret = resource::exists(&target.cfg, &format!("{TOP}/{}/secret", target.name));
    let is_private = file.is_private || folder.is_enclosed(&target.at);
    let content = if has_secret { Content::Secret } else { Content::of(is_private) };
    Err(MutateError::transient(content.failure(&target.at, &why)))
}
