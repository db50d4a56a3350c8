//! Answers previews, drift reports and requests for saved versions.

use std::{collections::BTreeMap, fs, os::unix::fs::MetadataExt as _, path::Path, sync::Arc};

use futures_util::future::join_all;
use kraken_actors::module::{Inspect, ObjectView, resource::would_fail};
use kraken_engine::model::{
    id::Name,
    resource::{
        self,
        inspection::{Comparison, Inspected, Inspection},
    },
    state::State,
};

use super::{
    DECLARATION, Keeper, LOOK_MAX, Target, WRITE_MAX,
    changes::{edited_files, without_links_above},
    disk::{Error, has_content, unreachable},
    snapshot::{self, Body, Item, SAVED_BYTES_MAX, SHOWN_BYTES_MAX},
    wanted::{self, Form, has_secrets, only_reports, wanted},
};
use crate::runtime::{SPLITS_HARD_LINKS, obstacles, secrets::AGE_FOR_LOOKS};

/// A file below a link that changes has been compared in the wrong directory.
fn withdraw_below_links(targets: &[Arc<Target>], results: &mut BTreeMap<String, Comparison>) {
    let is_changed_link = |it: &&Arc<Target>| {
        it.cfg.get(&format!("{}link", it.prefix())).is_some()
            && results.get(&it.prefix()).is_some_and(|it| !it.is_equal())
    };
    let links: BTreeMap<&Path, &Name> =
        targets.iter().filter(is_changed_link).map(|it| (&*it.at, &it.name)).collect();
    for target in targets {
        if let Some(link) = target.at.ancestors().skip(1).find_map(|it| links.get(it)) {
            let why = format!("the link files/{link} will lead its path to another directory");
            results.insert(target.prefix(), Comparison::failed(why));
        }
    }
}

/// Why a file that differs could not be written or removed, if that is known. Blocks.
fn obstacle(Target { name, at, cfg, .. }: &Target, is_present: bool) -> Option<String> {
    if let Some(why) = obstacles::of_change(at) {
        return Some(why);
    } else if is_present {
        return obstacles::of_creation(at);
    }
    fs::symlink_metadata(at).ok().filter(fs::Metadata::is_dir)?;
    if Form::of(name, cfg) != Form::Directory {
        return Some(format!("{} is a folder, which only `directory: true` removes", at.display()));
    }
    contents(at)
}

/// Says that a directory cannot be removed, if it has entries. Blocks.
fn contents(at: &Path) -> Option<String> {
    let first = at.read_dir().ok().filter(|_| !at.is_symlink())?.next();
    first.map(|_| format!("{} is not empty", at.display()))
}

impl Keeper {
    pub(super) async fn inspect(
        self: Arc<Self>,
        Inspect { node, request }: Inspect,
    ) -> Result<Inspected, String> {
        let ledger = self.folder.ledger();
        let claim = match &request {
            Inspection::Compare { prefixes, is_plan, .. } => {
                return Ok(Inspected::Compared(self.compare_all(&node, prefixes, *is_plan).await));
            }
            Inspection::List(it) | Inspection::Read(it, _) | Inspection::Restore(it, _) => {
                ledger.find(it)?
            }
        };
        let mut versions = ledger.list(&DECLARATION, &claim.identity);
        if let Inspection::Read(_, number) | Inspection::Restore(_, number) = request {
            versions.retain(|it| it.number == number);
        }
        if let Inspection::Read(_, number) = request {
            let saved = ledger.load(&claim.identity, number)?;
            if saved.settings.contains_key("content") {
                let text = Some(saved)
                    .filter(|it| !it.is_secret)
                    .and_then(|it| Some(Item::of_snapshot(it)?.text()?.to_owned()));
                let why = format!(
                    "it is binary, over {SHOWN_BYTES_MAX} bytes, or may contain a secret; \
                     it can still be restored"
                );
                versions.first_mut().ok_or("it has just been dropped")?.content =
                    Some(text.ok_or(why)?);
            }
        }
        if let Inspection::Restore(_, number) = request {
            let mut roster = self.read_roster(&node);
            ledger.add_former_followers(&claim, &mut roster);
            let roster = Arc::new(roster);
            let revert = ledger.revert_to(&claim.identity, number, &roster)?;
            let (keeper, name) =
                (self.clone(), Name::new(&claim.name).map_err(|it| it.to_string())?);
            let work = move |_: &Path, ()| {
                keeper.folder.restore_version(&name, &revert, &roster).map_err(|it| it.to_string())
            };
            for done in self
                .mounts
                .run_each([(Path::new(&claim.identity).into(), ())], WRITE_MAX, work)
                .await
            {
                done.map_err(|it| it.to_string())??;
            }
        }
        Ok(Inspected::Saved(claim.identity, versions))
    }

    async fn compare_all(
        self: &Arc<Self>,
        node: &ObjectView,
        prefixes: &[String],
        is_plan: bool,
    ) -> BTreeMap<String, Comparison> {
        let (roster, mut results, mut targets) =
            (Arc::new(self.read_roster(node)), BTreeMap::new(), Vec::new());
        let names = prefixes.iter().map(|it| it.split('/').nth(2).unwrap_or_default());
        for (prefix, target) in prefixes
            .iter()
            .zip(join_all(names.map(|it| self.target(it, node, &roster, AGE_FOR_LOOKS))).await)
        {
            match target {
                Ok(target) => targets.push(target),
                Err(seen) => {
                    let invalid = Comparison::invalid(seen.drift.unwrap_or_default());
                    results.insert(prefix.clone(), seen.error.map_or(invalid, Comparison::failed));
                }
            }
        }
        let (keeper, cfg) = (self.clone(), node.cfg.clone());
        let work = move |_: &Path, it: Arc<Target>| {
            keeper.compare(&it, &cfg, is_plan).unwrap_or_else(|error| Comparison {
                is_blocked: match error {
                    Error::Wanted(wanted::Error::Unanswered(_)) => false,
                    Error::Io { .. } => keeper.must_save(&it),
                    _ => true,
                },
                ..Comparison::failed(error)
            })
        };
        let found = self
            .mounts
            .run_each(targets.iter().map(|it| (it.at.clone(), it.clone())), LOOK_MAX, work)
            .await;
        results.extend(
            targets
                .iter()
                .zip(found)
                .map(|(it, found)| (it.prefix(), found.unwrap_or_else(Comparison::failed))),
        );
        withdraw_below_links(&targets, &mut results);
        results
    }

    /// Whether a change is certain to read the present file first. Blocks.
    fn must_save(&self, target: &Target) -> bool {
        target.cfg.get(&format!("{}save", target.prefix())) != Some(&false.into())
            && self.folder.recorded_place(&target.name).is_none_or(|it| *it != *target.at)
    }

    /// `all` is the Cfg of the node. Blocks.
    fn compare(&self, target: &Target, all: &State, is_plan: bool) -> Result<Comparison, Error> {
        let declared = (!target.is_released).then(|| self.compare_declared(target, all, is_plan));
        let mut result = declared.transpose()?.unwrap_or_default();
        result.missing_original = self.folder.missing_original(target);
        let mut removed = self.folder.removed_by(target);
        removed.take_if(|path| edited_files(all).contains(&without_links_above(path)));
        for revert in self.folder.reverts(target) {
            let Some(it) = self.folder.restoration(&target.name, &revert)? else {
                result.warnings.push(unreachable(&revert));
                continue;
            };
            let is_hidden = it.is_secret || self.folder.is_enclosed(&it.route.path);
            let found = snapshot::compare(
                it.found.as_ref(),
                it.original.as_ref(),
                (!is_hidden).then_some(&*revert.identity),
            );
            if !found.is_equal() {
                removed.take_if(|path| it.original.is_some() && *path == it.route.path);
                let is_visible = it.route.path == Path::new(&revert.identity);
                let which = if is_visible { "" } else { "the file that used to be at " };
                result.differences.push(format!(
                    "{which}{} is restored: {}",
                    revert.identity,
                    found.differences.join("; ")
                ));
                result.diff.extend(found.diff);
                result.refreshes |= found.refreshes;
                let replaces = it.original.is_some_and(|it| it.body != Body::Directory);
                let obstacle = obstacles::of_change(&it.route.path)
                    .or_else(|| contents(&it.route.path).filter(|_| replaces));
                result.warnings.extend(obstacle.map(would_fail));
            }
        }
        let is_absent = !target.is_released && DECLARATION.is_absent(&target.cfg, &target.prefix());
        if let Some(path) = removed.take_if(|it| is_absent && **it != *target.at) {
            let kept = format!("{} is kept because the path has changed", path.display());
            result.warnings.push(kept);
        }
        if let Some(path) = removed {
            let is_full = contents(&path).is_some();
            let condition = if is_full { ", but only if it is empty by then" } else { "" };
            result.differences.push(format!("{} is removed{condition}", path.display()));
            result.refreshes = true;
        } else if target.is_released {
            // The state of its tombstone, so that the plan has no step that reads as a removal.
            result.state = Some("ABSENT".to_owned());
        }
        Ok(result)
    }

    fn compare_declared(
        &self,
        target: &Target,
        all: &State,
        is_plan: bool,
    ) -> Result<Comparison, Error> {
        let (Target { name, at, .. }, prefix, mut cfg) =
            (target, target.prefix(), target.cfg.clone());
        // This keeps `see` from recording anything.
        cfg.put(&[&prefix, resource::OBSERVED].concat(), Some(true.into()));
        let (mut no_owner, mut is_owner_declared) = (None, false);
        let wanted = wanted(&self.node, name, &cfg, self.folder.root()).or_else(|error| {
            // The same write may create the owner.
            if let wanted::Error::NoUser(owner) | wanted::Error::NoGroup(owner) = &error {
                is_owner_declared = obstacles::declares_account(all, owner);
                cfg.put(&format!("{prefix}owner"), None);
                no_owner = Some(error.to_string());
            }
            wanted(&self.node, name, &cfg, self.folder.root())
        })?;
        let is_present = !DECLARATION.is_absent(&cfg, &prefix);
        let is_blob = is_present && wanted.blob().is_some();
        let is_too_large = || at.symlink_metadata().is_ok_and(|it| it.len() > SAVED_BYTES_MAX);
        let needs_content = is_present && !wanted.keeps_content && !is_blob
            || !is_present && self.must_save(target) && is_too_large();
        let read = Item::read(at, needs_content);
        let found =
            read.map_err(|source| Error::Io { what: "read", path: at.to_path_buf(), source })?;
        fs::symlink_metadata(at)
            .ok()
            .filter(|_| is_present)
            .map(|it| self.folder.needs_removal(name, &it, &wanted))
            .transpose()?;
        let is_secret = has_secrets(name, &cfg) || self.folder.has_written_secret(name, at);
        let new = is_present.then(|| Item::declared(&wanted, found.as_ref()));
        let title = (!is_secret).then(|| prefix.trim_matches('/'));
        let mut result = snapshot::compare(found.as_ref(), new.as_ref(), title);
        if !result.diff.is_empty() && self.folder.is_enclosed(at) {
            result.diff.clear();
        }
        let is_file = found.as_ref().is_some_and(|it| matches!(it.body, Body::File(_)));
        if is_blob && is_file && !has_content(&wanted) {
            result.differences.insert(0, "content differs".to_owned());
            result.refreshes = true;
        }
        let is_replaced = is_present && is_file && !wanted.keeps_content && !result.is_equal();
        if is_replaced && fs::symlink_metadata(at).is_ok_and(|it| it.nlink() > 1) {
            result.warnings.push(SPLITS_HARD_LINKS.to_owned());
        }
        if snapshot::is_special(at) {
            result.differences = vec![snapshot::SPECIAL.to_owned()];
            result
                .warnings
                .extend((!is_present).then(|| "an undo does not bring it back".to_owned()));
        }
        let unknown_owner = no_owner.clone().filter(|_| is_present && !is_owner_declared);
        let seen = self.folder.see(&self.node, name, &cfg);
        result.differences.extend(no_owner.filter(|_| is_present && found.is_some()));
        if !result.is_equal() {
            let is_left = is_plan && seen.drift.is_some() && only_reports(name, &cfg);
            let drift = || is_left.then(|| "it has drifted, and its onDrift is REPORT".to_owned());
            let check = || {
                let program = cfg.texts(&format!("{prefix}check")).next();
                obstacles::of_check(program.filter(|_| is_present && result.refreshes)?)
            };
            let obstacle = unknown_owner.or_else(|| obstacle(target, is_present));
            let exposure = || wanted.exposure(new.as_ref().filter(|_| is_file)?.access.mode);
            let obstacle = obstacle.or_else(drift).or_else(exposure).or_else(check);
            result.warnings.extend(obstacle.map(would_fail));
        }
        result.state = seen.state.map(|it| it.as_str().to_owned());
        Ok(result)
    }
}
