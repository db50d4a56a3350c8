//! What a plan says about resources: unified diffs of files, and what becomes of those that leave
//! a node's profiles.

use std::{cell::LazyCell, collections::BTreeMap};

use kraken_actors::module::resource::unified_diff as diff;
use kraken_engine::{
    explain::change::{ChangePlan, DETAILED_NODES_MAX, ObjectChange},
    model::{
        expression, inherit, nodeset,
        object::Object,
        path::Path,
        resource,
        schema::Schema,
        state::State,
        template,
        workload::{
            APPLICATION, CLUSTER,
            resource::{manifest, title},
        },
    },
    store::Store,
};
use serde_json::Value as Json;

use super::{moves::Moves, preview::Answered, private};
use crate::v1::contents;

/// Most files of which one plan has a diff.
const DIFFS_MAX: usize = 200;

/// What becomes of a file that is no longer managed.
const FILE_FATE: &str = "it is removed if Kraken created it and it is unchanged";

/// Whether a path of a node's effective Cfg is of no interest in a plan. That includes the
/// tombstone of a resource that is restored, which would read as a removal.
pub(super) fn is_bookkeeping(cfg: &State, path: &Path) -> bool {
    [
        inherit::FORMER,
        inherit::DEPARTURES,
        inherit::HELD_BY,
        inherit::CONFIRM,
        inherit::SECRETS,
        inherit::NODES,
        expression::UNDO,
        expression::FAILED,
        expression::PENDING,
        expression::WITHHELD,
    ]
    .contains(&path.as_str())
        || resource::split(path.as_str()).is_some_and(|(prefix, key)| {
            key.starts_with(resource::DERIVED) && !prefix.starts_with("/vars/")
                || resource::is_restored(cfg, prefix) && cfg.get(path.as_str()).is_some()
                || resource::is_derived(key)
                    && [&resource::BASIC_TYPES[..], &resource::SYSTEM_TYPES]
                        .iter()
                        .any(|it| it.contains(&resource::type_name(prefix)))
        })
}

pub(super) fn describe(before: &Store, plan: &ChangePlan, answered: &Answered, lines: &mut Moves) {
    let nodes = || plan.objects.iter().filter(|it| it.object.key.is_node() && !it.removed);
    let files: Vec<_> = nodes()
        .flat_map(|it| changed_files(it).map(move |file| (it, file)))
        .filter(|(it, file)| !answered.contains(&(it.object.uid, format!("/files/{file}/"))))
        .take(DIFFS_MAX + 1)
        .collect();
    let old: Vec<_> =
        files.iter().filter_map(|(it, file)| Some((it.before.as_deref()?, *file))).collect();
    let new: Vec<_> = files.iter().map(|(it, file)| (&*it.object, *file)).collect();
    let mut old = contents::of_files(&plan.scene, before, &old).into_iter();
    let new = contents::of_files(&plan.scene, &plan.scene.store, &new);
    for (index, ((change, file), new)) in files.into_iter().zip(new).enumerate() {
        let old = change.before.as_ref().and_then(|_| old.next()?.ok()).unwrap_or_default();
        lines.entry(change.object.uid).or_default().extend(match new {
            _ if index == DIFFS_MAX => {
                vec![format!("only the first {DIFFS_MAX} files have a diff")]
            }
            Ok(_) if private::is_hidden(change, &format!("/files/{file}/content")) => Vec::new(),
            Ok(new) => diff(&format!("files/{file}"), &old, &new),
            Err(why)
                if processes_secret(&change.object.cfg, &format!("/files/{file}/"), "template") =>
            {
                vec![format!("files/{file} cannot be rendered without its secret: {why}")]
            }
            Err(why) => vec![format!("files/{file} cannot be rendered: {why}")],
        });
    }
    describe_indirect(before, plan, lines);
    for change in &plan.objects {
        let own = lines.entry(change.object.uid).or_default();
        own.extend(
            plan.scene.store.catalog().node_schema().into_iter().flat_map(|it| fates(it, change)),
        );
        match before.workload_kind(&change.object.key) {
            Some(APPLICATION) => own.extend(manifest_diffs(change)),
            Some(CLUSTER) => own.extend(source_diffs(change).flatten()),
            _ => {}
        }
        own.extend(change.is_brief.then(|| {
            format!("inherited resources are listed for the first {DETAILED_NODES_MAX} nodes")
        }));
        if plan.scene.store.catalog().is_profile(&change.object.key.kind) && !change.removed {
            own.extend(source_diffs(change).take(DIFFS_MAX).flatten());
        }
    }
}

/// Adds the files that change through `nodes()`, each with its diff on the first of its nodes.
fn describe_indirect(before: &Store, plan: &ChangePlan, lines: &mut Moves) {
    let Some(first) = plan.objects.iter().find(|it| it.object.key.is_node()) else { return };
    let (scene, readers) = (&plan.scene, plan.readers());
    let samples: Vec<_> = readers
        .iter()
        .take(DIFFS_MAX)
        .map(|(file, nodes)| (scene.store.effective(nodes[0]), &*file.0))
        .collect();
    let samples: Vec<_> = samples.iter().map(|it| (&*it.0, it.1)).collect();
    let [old, new] = [before, &scene.store].map(|store| contents::of_files(scene, store, &samples));
    let mut results = old.into_iter().zip(new).zip(&samples);
    for ((file, source), nodes) in &readers {
        let diff = match results.next() {
            Some(((old, Ok(new)), (node, _))) => {
                let lines = diff(&format!("files/{file}"), &old.unwrap_or_default(), &new);
                let is_private = private::is_content(&node.cfg, &format!("/files/{file}/template"));
                if is_private && !lines.is_empty() { vec!["(private)".to_owned()] } else { lines }
            }
            Some(((_, Err(why)), _)) => vec![format!("files/{file} cannot be rendered: {why}")],
            None => Vec::new(),
        };
        // The first node stands for the others only if the template is the same on all.
        let may_differ = nodes.len() > 1
            && ["node", "vars", "facts"].iter().any(|it| template::mentions(source, it));
        if !diff.is_empty() || may_differ || readers.len() > DIFFS_MAX {
            let is_staged = |node: &Object| {
                before
                    .object(node.uid)
                    .is_some_and(|it| it.cfg.get(inherit::NODES) != node.cfg.get(inherit::NODES))
            };
            let verb = if diff.is_empty() { "may change" } else { "changes" };
            let own = lines.entry(first.object.uid).or_default();
            for (staged, when) in [(false, "at once"), (true, "in stages")] {
                let meant = nodes.iter().filter(|it| is_staged(it) == staged);
                let names = nodeset::fold(meant.map(|it| it.key.name.as_str()));
                let line = format!("on {names}: files/{file} {verb} {when}, through nodes()");
                own.extend((!names.is_empty()).then_some(line));
            }
            own.extend(diff);
        }
    }
}

/// The files whose text may change. A string without a line break is shown as a value.
fn changed_files(change: &ObjectChange) -> impl Iterator<Item = &str> {
    change.object.cfg.starting_with("/files/").filter_map(|(path, value)| {
        let (name, key) = path.as_str().strip_prefix("/files/")?.split_once('/')?;
        let old = |path: &str| change.before.as_ref()?.cfg.get(path);
        let differs = |path: &str| old(path) != change.object.cfg.get(path);
        let has_lines = [Some(value), old(path.as_str())]
            .iter()
            .flatten()
            .any(|it| it.as_str().is_some_and(|it| it.contains('\n')));
        let is_shown = match key {
            "content" => has_lines && differs(path.as_str()),
            "template" => differs(path.as_str()) || differs(&format!("/files/{name}/context")),
            _ => false,
        };
        is_shown.then_some(name)
    })
}

/// The changed values of a profile that have several lines.
fn source_diffs(change: &ObjectChange) -> impl Iterator<Item = Vec<String>> {
    change.object.cfg.iter().filter_map(|(path, value)| {
        let (old, new) = (change.before.as_ref()?.cfg.text(path.as_str())?, value.as_str()?);
        let has_lines = old.contains('\n') || new.contains('\n');
        (old != new && has_lines && !private::is_hidden(change, path.as_str()))
            .then(|| diff(path.as_str(), old, new))
    })
}

/// What becomes of the resources that leave, and which changes cannot be undone.
fn fates(schema: &Schema, ObjectChange { before, object, .. }: &ObjectChange) -> Vec<String> {
    let Some(before) = before.as_ref().filter(|it| it.key.is_node()) else { return Vec::new() };
    let edited = LazyCell::new(|| resource::edited_paths(&object.cfg));
    let is_edited = |prefix: &str| {
        before.cfg.text(&format!("{prefix}path")).is_some_and(|it| edited.contains(it))
    };
    let fate = |prefix: &str| {
        let (of, leaves) =
            (schema.resource_type(prefix)?, resource::is_leaving(&object.cfg, prefix));
        let fate = match of.name.as_str() {
            _ if !resource::is_enforced(&before.cfg, prefix) => return None,
            _ if resource::is_observed(&object.cfg, prefix) => "it is only observed",
            "services" if leaves => "it is stopped",
            _ if resource::is_restored(&object.cfg, prefix) => {
                "it is restored from what the node has saved"
            }
            "files" if leaves && is_edited(prefix) => "it stays, because another resource edits it",
            "files" if leaves => FILE_FATE,
            _ if leaves && of.process => "it is stopped unless it ran before Kraken managed it",
            _ if leaves => "it is removed if Kraken created it",
            _ if resource::exists(&object.cfg, prefix)
                || before.cfg.get(inherit::PROFILES).is_none() =>
            {
                return None;
            }
            _ => "it stays as it is",
        };
        Some(format!("{} is no longer managed: {fate}", prefix.trim_matches('/')))
    };
    let left = LazyCell::new(|| resource::removed(schema, &before.cfg, &object.cfg));
    let former = |prefix: &str| {
        let of = schema.resource_type(prefix)?;
        let old = of.identity(&before.cfg, prefix);
        let has_moved = resource::is_enforced(&object.cfg, prefix)
            && resource::undo_mark(&object.cfg, prefix).is_none()
            && old != of.identity(&object.cfg, prefix);
        let is_kept = object.cfg.text(&format!("{prefix}onLeave")) == Some("KEEP")
            || of.is_absent(&object.cfg, prefix);
        let fate = if of.name == "files" && !is_kept { FILE_FATE } else { "it stays as it is" };
        (has_moved && resource::exists(&object.cfg, prefix) && left.contains(prefix))
            .then(|| format!("{} no longer manages {old}: {fate}", prefix.trim_matches('/')))
    };
    let lasting = resource::irreversible(schema, &object.cfg, &before.cfg);
    let lasting = lasting.iter().map(|it| format!("{it} cannot be undone"));
    let all = resource::prefixes(&before.cfg).into_iter();
    let fates = all.filter_map(|it| fate(it).or_else(|| former(it)));
    fates.chain(successive_restores(schema, &object.cfg)).chain(lasting).collect()
}

/// Names the restores that another of the same file follows. A node previews each against the file
/// as it is now.
fn successive_restores(schema: &Schema, cfg: &State) -> Vec<String> {
    let pairs = resource::handovers(schema, cfg).into_iter();
    let restored =
        pairs.filter(|it| [&it.0, &it.1].iter().all(|it| resource::is_restored(cfg, it)));
    let line = |(later, first): (String, String)| {
        let [later, first] = [&later, &first].map(|it| it.trim_matches('/'));
        format!("{later} is restored after {first}, which has changed the same file")
    };
    restored.map(line).collect()
}

/// Whether a template does more with a secret than to insert it. That may fail only for the
/// placeholder which a member has in its place.
pub(super) fn processes_secret(cfg: &State, prefix: &str, key: &str) -> bool {
    let source = cfg.text(&[prefix, key].concat()).unwrap_or_default();
    let mut rests = source.split("secret(").skip(1).filter_map(|it| it.split_once(')'));
    rests.any(|it| !it.1.trim_start_matches([' ', '-']).starts_with("}}"))
}

/// A diff for each Kubernetes object that changes, except Secrets.
fn manifest_diffs(ObjectChange { before, object, .. }: &ObjectChange) -> Vec<String> {
    let Some(before) =
        before.as_ref().filter(|it| it.cfg.get("/manifest") != object.cfg.get("/manifest"))
    else {
        return Vec::new();
    };
    let old: BTreeMap<_, _> =
        manifest(&before.cfg).into_iter().map(|it| (title(&it), it)).collect();
    // Files in a ConfigMap are compared line by line too.
    let text = |object: &Json| format!("{object:#}\n").replace("\\n", "\\n\n");
    let diffs = manifest(&object.cfg).into_iter().filter_map(|new| {
        let old = old.get(&title(&new)).filter(|old| **old != new && new["kind"] != "Secret")?;
        Some(diff(&title(&new), &text(old), &text(&new)))
    });
    diffs.take(DIFFS_MAX).flatten().collect()
}
