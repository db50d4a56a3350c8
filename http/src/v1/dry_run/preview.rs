//! Sends the changed resources of a plan to their nodes, and puts the answers into the plan.

use std::collections::{BTreeMap, BTreeSet};

use kraken_engine::{
    explain::change::ChangePlan,
    model::{
        dsc::Dsc,
        expression::is_prototype,
        id::{Name, Revision, Uid},
        mutation::Lane,
        nodeset,
        object::Object,
        resource::{
            self,
            inspection::{Comparison, Inspection, WOULD_FAIL},
        },
        schema::Schema,
        state::State,
        status::Status,
        template,
        value::STRING_BYTES_MAX,
    },
    store::Store,
};
use tokio::runtime::Handle;

use super::{
    instances::Evaluated,
    moves::Moves,
    obstacles::{self, Obstacles},
};
use crate::v1::{
    comparisons::{Asker, Choice, Question},
    contents,
};

/// The resources of which a node has sent a diff, or has found that they need none.
pub(super) type Answered = BTreeSet<(Uid, String)>;

/// The prefixes of the resources that differ between two states.
pub(super) fn changed<'a>(schema: &Schema, old: &'a State, new: &'a State) -> BTreeSet<&'a str> {
    old.changes_to(new)
        .filter_map(|it| Some(resource::split(it.0.as_str())?.0))
        .filter(|it| schema.resource_type(it).is_some() && !is_prototype(new, it))
        .collect()
}

/// The Cfg that a node needs in order to compare these resources.
fn proposal(plan: &ChangePlan, schema: &Schema, node: &Object, prefixes: &BTreeSet<&str>) -> State {
    let mut cfg = resource::without(&node.cfg, |it| {
        schema.resource_type(it).is_some() && !prefixes.contains(it)
    });
    // A node could only get `nodes()` as it is before the write.
    let is_ours =
        |source: &str| template::mentions(source, "nodes") && !template::mentions(source, "secret");
    let names: Vec<String> =
        template::templates(&cfg).filter(|it| is_ours(it.1)).map(|it| it.0.to_owned()).collect();
    let files: Vec<_> = names.iter().map(|it| (node, it.as_str())).collect();
    for (name, text) in names.iter().zip(contents::of_files(&plan.scene, &plan.scene.store, &files))
    {
        if let Some(text) = text.ok().filter(|it| it.len() <= STRING_BYTES_MAX) {
            cfg.put(&format!("/files/{name}/template"), None);
            cfg.put(&format!("/files/{name}/content"), Some(text.into()));
        }
    }
    cfg
}

/// The question for each node whose resources change, with its index in the plan.
fn questions(
    asker: &Asker,
    (before, evaluated): (&Store, &Evaluated),
    plan: &ChangePlan,
    schema: &Schema,
) -> Vec<(usize, Question)> {
    let (after, mut choice, mut all) = (&plan.scene.store, Choice::new(before, asker), Vec::new());
    for (index, change) in plan.objects.iter().enumerate().filter(|it| it.1.object.key.is_node()) {
        let uid = change.object.uid;
        let Some((old, new)) = before.object(uid).zip(after.object(uid).filter(|it| !it.deleting))
        else {
            continue;
        };
        let admitted = choice.check(old, plan.scene.dsc(uid));
        // Finding the changes of each node would take long, and only decide whether it is named.
        if change.is_brief
            && let Err(why) = admitted
        {
            all.push((index, (old.key.name.clone(), Err(why))));
            continue;
        }
        let (old, new) = match evaluated.get(&uid) {
            Some((Some(old), new)) => (old.clone(), new.clone()),
            _ => (before.effective(old), after.effective(new)),
        };
        let prefixes = changed(schema, &old.cfg, &new.cfg);
        // The steps of a service are no estimate, even if its node cannot be asked.
        let is_asked = |it: &str| admitted.is_ok() || !it.starts_with("/services/");
        if prefixes.iter().any(|it| is_asked(it) && new.cfg.get(&format!("{it}state")).is_some()) {
            let request = admitted.map(|()| {
                choice.count();
                let proposed = Some(proposal(plan, schema, &new, &prefixes));
                Inspection::Compare {
                    prefixes: prefixes.iter().map(|it| (*it).to_owned()).collect(),
                    proposed,
                    is_plan: true,
                }
            });
            all.push((index, (old.key.name.clone(), request)));
        }
    }
    all
}

/// Blocks until the nodes have answered. Also returns the changes that are certain to fail.
pub(super) fn add(
    asker: Asker,
    (before, evaluated): (&Store, &Evaluated),
    plan: &mut ChangePlan,
    moves: &mut Moves,
) -> (Answered, Vec<String>) {
    let catalog = plan.scene.store.catalog().clone();
    let Some(schema) = catalog.node_schema() else { return <_>::default() };
    let (mut answered, mut invalid) = (Answered::new(), BTreeMap::new());
    let (indexes, questions): (Vec<_>, Vec<_>) =
        questions(&asker, (before, evaluated), plan, schema).into_iter().unzip();
    let mut groups = BTreeMap::<Vec<String>, Vec<usize>>::new();
    for (index, answer) in indexes.into_iter().zip(Handle::current().block_on(asker.ask(questions)))
    {
        let node = plan.objects[index].object.clone();
        let reported = plan.scene.dsc(node.uid).clone();
        let mut lines = vec![
            answer.as_ref().err().map_or_default(|why| format!(" this is an estimate: {why}")),
        ];
        if let Ok(compared) = &answer {
            plan.correct(index, compared);
            // A node shows no content with a secret, whereas the member's diff has it masked.
            let is_shown = |prefix: &str, it: &Comparison| {
                it.is_equal()
                    || it.error.is_none()
                        && !resource::exists(&node.cfg, &format!("{prefix}secret"))
            };
            answered.extend(
                compared
                    .iter()
                    .filter(|it| is_shown(it.0, it.1))
                    .map(|it| (node.uid, it.0.clone())),
            );
        }
        let whole = plan.scene.store.object(node.uid).filter(|_| answer.is_ok()).map(|it| {
            evaluated.get(&it.uid).map_or_else(|| plan.scene.store.effective(it), |it| it.1.clone())
        });
        if let Some((whole, compared)) = whole.zip(answer.ok()) {
            let order = || resource::order(schema, &whole.cfg, |_| false);
            let revision = before.object(node.uid).map_or_default(|it| it.revision);
            let known = obstacles::Node {
                cfg: &whole.cfg,
                compared: &compared,
                failing: failing(schema, &whole.cfg, &reported, revision),
                has_failed: Status::of_lane(&reported, Lane::Itself)
                    .is_some_and(|it| it.has_failed()),
                missing_secrets: missing_secrets(&plan.scene.store, schema, &whole, &compared),
            };
            let obstacles = known.obstacles(order);
            for (prefix, why) in failures(&compared, &obstacles) {
                let text = format!("{} on {}: {why}", prefix.trim_matches('/'), node.key.name);
                invalid.entry(prefix.to_owned()).or_insert(text);
            }
            lines.extend(describe(&whole.cfg, &compared, &obstacles));
        }
        groups.entry(lines).or_default().push(index);
    }
    for (mut lines, indexes) in groups.into_iter().filter(|it| it.0 != [""]) {
        let nodes = || indexes.iter().map(|it| &plan.objects[*it].object);
        lines[0] =
            format!("on {}:{}", nodeset::fold(nodes().map(|it| it.key.name.as_str())), lines[0]);
        moves.entry(plan.objects[indexes[0]].object.uid).or_default().extend(lines);
    }
    (answered, invalid.into_values().collect())
}

/// See [`obstacles::Node::failing`]. `revision` is that of the node before the write.
fn failing<'a>(
    schema: &Schema,
    cfg: &'a State,
    dsc: &Dsc,
    revision: Revision,
) -> BTreeMap<&'a str, bool> {
    let status = Status::of_lane(dsc, Lane::Itself);
    let Some(status) = status.filter(|it| !it.is_converged_at(revision)) else {
        return BTreeMap::new();
    };
    // The name of a module is that of its type, or the singular.
    let is_failed = |prefix: &str| {
        let (module, rest) = status.step.as_ref()?.split_once('/')?;
        let (top, key) = prefix.trim_matches('/').split_once('/')?;
        Some(status.has_failed() && top.starts_with(module) && rest.ends_with(&format!("({key})")))
    };
    let differs = |prefix: &&str| {
        let goal = schema.goal(&cfg.section(prefix), false);
        goal.iter().any(|(path, it)| dsc.value(path.as_str()) != Some(it))
    };
    let all = resource::prefixes(cfg).into_iter().filter(|it| schema.resource_type(it).is_some());
    let all = all.filter(|it| resource::is_enforced(cfg, it)).filter(differs);
    all.map(|it| (it, is_failed(it) == Some(true))).collect()
}

/// For each compared resource that needs a secret that does not exist, its name.
fn missing_secrets<'a>(
    store: &Store,
    schema: &Schema,
    node: &'a Object,
    compared: &'a BTreeMap<String, Comparison>,
) -> BTreeMap<&'a str, String> {
    let cfg = &node.cfg;
    // A template may not reach the call, so its node must have failed to render it.
    let read = template::secrets_of(schema, cfg).into_iter();
    let read = read.filter(|it| compared.get(it.0).is_some_and(|it| it.error.is_some()));
    let variables = compared.keys().flat_map(|prefix| {
        let all = cfg.below(prefix).filter(|it| it.0.starts_with("secrets/"));
        all.filter_map(|it| Some((prefix.as_str(), Name::new(it.1.as_str()?).ok()?)))
    });
    let is_needed = |it: &str| !matches!(cfg.text(&format!("{it}state")), Some("ABSENT" | "STOP"));
    read.chain(variables)
        .filter(|it| is_needed(it.0) && store.secret_for(&node.key.name, &it.1).is_none())
        .map(|(prefix, name)| (prefix, name.to_string()))
        .collect()
}

/// The prefix and the cause of each change of a node that is certain to fail.
fn failures<'a>(
    all: &'a BTreeMap<String, Comparison>,
    obstacles: &'a Obstacles<'a>,
) -> Vec<(&'a str, &'a str)> {
    let invalid = all.iter().filter(|it| it.1.is_invalid);
    let invalid = invalid.filter_map(|(prefix, it)| Some((prefix.as_str(), it.error.as_deref()?)));
    let blocked = obstacles.iter().filter(|it| it.1.is_certain);
    invalid.chain(blocked.map(|(prefix, it)| (*prefix, it.why.as_str()))).collect()
}

fn describe(
    cfg: &State,
    compared: &BTreeMap<String, Comparison>,
    obstacles: &Obstacles<'_>,
) -> Vec<String> {
    let mut lines = Vec::new();
    for (prefix, found) in compared.iter().filter(|it| cfg.get(&format!("{}state", it.0)).is_some())
    {
        // The steps of the plan already show what happens to a service.
        let is_plain = found.warnings.is_empty() && !obstacles.contains_key(prefix.as_str());
        if prefix.starts_with("/services/") && is_plain && found.state.is_none() {
            continue;
        }
        let obstacle = obstacles.get(prefix.as_str()).map(|it| match &it.why {
            why if it.is_certain => format!("{WOULD_FAIL}{why}"),
            why => format!("it fails unless another step first corrects this: {why}"),
        });
        let warnings = found.warnings.iter();
        let warnings = warnings.filter(|it| obstacle.is_none() || !it.starts_with(WOULD_FAIL));
        let remarks = found.differences.iter().chain(&found.missing_original).chain(warnings);
        let remarks: Vec<&str> = remarks.chain(&obstacle).map(String::as_str).collect();
        let text = match &found.error {
            Some(why) if found.is_invalid => format!("invalid: {why}"),
            Some(why) => obstacle.clone().unwrap_or_else(|| format!("unknown: {why}")),
            None if remarks.is_empty() => "nothing to change".to_owned(),
            None => remarks.join("; "),
        };
        let mode = if resource::is_observed(cfg, prefix) { " (only observed)" } else { "" };
        lines.push(format!("  {}{mode}: {text}", prefix.trim_matches('/')));
        lines.extend(found.diff.iter().cloned());
    }
    lines
}
