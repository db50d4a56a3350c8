//! Warnings about writes that a rollout holds, or that release its nodes.

use kraken_engine::{
    model::{id::Uid, inherit, manifest::NODE_KIND, nodeset, object::Object},
    store::Store,
};

use super::{Report, Write};

fn is_held(node: &Object) -> bool {
    node.cfg.get(inherit::HELD_BY).is_some()
}

/// Reports a write whose nodes do not get it until an operator acts.
pub(super) fn held(write: &Write<'_>, report: &mut Report) {
    let is_changed = |uid: Uid| {
        let [old, new] = [write.before, write.after].map(|it| it.object(uid));
        old.zip(new).is_some_and(|(old, new)| {
            let has_passed = || write.before.enforced(old).cfg != write.after.enforced(new).cfg;
            let is_same = || write.before.effective(old).cfg == write.after.effective(new).cfg;
            let may_pass = write.scope.is_urgent || write.scope.is_undo;
            old.revision != new.revision
                && !(may_pass && has_passed() || write.scope.is_urgent && is_same())
        })
    };
    let stepping = write.after.stepping_for(write.after.revision());
    for (policy, waits) in stepping.filter(|it| write.after.object(it.0.uid).is_some()) {
        let why = if waits {
            "its rollout waits for an operator"
        } else {
            "--now skips no stage while another write waits for its rollout"
        };
        let skips = policy.position.as_ref().is_some_and(|it| it.urgent > Some(it.base));
        if waits || write.scope.is_urgent && !skips {
            report.general(format!(
                "policy {} may hold the disruptive steps of this write: {why}",
                policy.name
            ));
        }
    }
    let known: Vec<Uid> = write.before.governors().iter().map(|it| it.uid).collect();
    for policy in write.after.governors() {
        if !known.contains(&policy.uid)
            && write.before.object(policy.uid).is_some()
            && write.after.staging_policies().all(|it| it.uid != policy.uid)
        {
            report.general(format!(
                "this write disrupts nodes and changes how policy {} guards them, so the \
                 earlier version of that policy stages it; see `kraken rollout status`",
                policy.name
            ));
        }
        if let Some(why) = write.after.rollout_obstacle(policy.uid, is_changed) {
            report.general(format!("policy {} holds back this write: {why}", policy.name));
        }
    }
}

/// Reports a staged write that revokes SSH keys.
pub(super) fn staged_revocation(write: &Write<'_>, report: &mut Report) {
    let revokes = |old: &Object, new: &Object| {
        let mut lists = old.cfg.iter().filter(|it| it.0.as_str().ends_with("/authorizedKeys"));
        lists.any(|(path, keys)| {
            keys.texts().any(|key| new.cfg.texts(path.as_str()).all(|it| it != key))
        })
    };
    let mut edits = write.edits.iter().filter_map(|it| it.before.zip(it.after));
    if !write.scope.is_urgent
        && !write.scope.is_undo
        && edits.any(|(old, new)| revokes(old, new))
        && write
            .after
            .of_kind(NODE_KIND)
            .any(|it| it.revision == write.after.revision() && is_held(it))
    {
        let text = "this write revokes an SSH key in stages, and a revert before its rollout is \
                    done brings the key back; with --now it would be revoked at once and for good";
        report.general(text.to_owned());
    }
}

/// Reports a write that ends the guard of nodes which wait for a failed or paused change.
pub(super) fn released(write: &Write<'_>, report: &mut Report) {
    let governors = write.after.governors();
    let is_freed = |node: &Object| is_held(node) && !governors.iter().any(|it| it.covers(node));
    for policy in write.before.governors() {
        let was_held =
            |uid: Uid| write.before.object(uid).is_some_and(|it| is_held(it) && policy.covers(it));
        let is_meant =
            |uid: Uid| write.after.object(uid).is_some_and(|it| is_freed(it)) && was_held(uid);
        let is_changed =
            write.edits.iter().any(|it| it.before.is_some_and(|it| it.uid == policy.uid));
        let nodes =
            write.after.of_kind(NODE_KIND).take_while(|_| is_changed).filter(|it| is_meant(it.uid));
        let nodes = nodeset::fold(nodes.map(|it| it.key.name.as_str()));
        if !nodes.is_empty() {
            let obstacle = write.before.rollout_obstacle(policy.uid, is_meant);
            let although =
                obstacle.and_then(|it| Some(format!(", although {}", it.split_once(';')?.0)));
            report.general(format!(
                "{nodes} get at once what policy {} has held back{}",
                policy.name,
                although.unwrap_or_default()
            ));
        }
    }
}

/// For `why`: that a node has failed in a rollout. It may be converged, as after a failed check.
pub(super) fn failed(store: &Store, node: &Object) -> Option<String> {
    store.governors().iter().find_map(|policy| {
        let why = store.rollout_failure(policy.uid, node.uid)?;
        Some(format!("it has failed in the rollout of policy {}: {why}", policy.name))
    })
}

/// For `why`: what a held node waits for.
pub(super) fn waiting(store: &Store, node: &Object) -> Option<String> {
    let governors = is_held(node).then(|| store.governors())?;
    governors.iter().find_map(|policy| {
        let why = store.rollout_obstacle(policy.uid, |it| it == node.uid)?;
        Some(format!("the rollout of policy {} waits: {why}", policy.name))
    })
}
