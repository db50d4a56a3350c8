//! The confirmation of a restore, and what it would change.

use std::collections::BTreeMap;

use kraken_actors::quorum::Consistency;
use kraken_engine::{
    explain::{self, Scene, StepView},
    fleet::Fleet,
    model::{
        command::Command,
        id::Name,
        link::{LINK_PATH, Link},
        nodeset,
        security::Verb,
        time::Moment,
        value::Value,
    },
    plan::planner::Planner,
    store::Store,
};
use kraken_types::view::{cluster::RestoreView, reference, write::Written};
use warp::reply::Response;

use super::handlers::Handlers;
use crate::{
    problem::Problem,
    request::call::Call,
    v1::{dry_run::members, evaluation::Evaluator},
    wire::{offload::offload, reply::json},
};

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("cluster.review", review);
    handlers.write("cluster.confirm", |call, _| confirm(call));
}

async fn review(mut call: Call) -> Result<Response, Problem> {
    std::mem::take(&mut call.query).done()?;
    let store = call.read_as_caller(Consistency::Linearizable, Store::clone).await?;
    if !store.awaits_confirmation() {
        return json(&RestoreView::default());
    }
    let (api, security) = (&call.shared.api, store.security());
    let may_audit = !security.is_unconfirmed() || call.rights(security)?.may(Verb::Audit);
    let credentials = may_audit.then(|| security.disabled_credentials(api.clock.wall()));
    let dsc = api.state.read(Fleet::all_dsc).await?;
    let (members, now) = (members(&call), api.clock.moment());
    offload(move || {
        let scene = Scene::new(store.without_restore_freeze(), dsc);
        json(&RestoreView { credentials, ..plan(&scene, &members, now) })
    })
    .await?
}

/// The steps of all objects that no other freeze holds. Nodes with the same steps are folded.
fn plan(scene: &Scene, members: &BTreeMap<Name, bool>, now: Moment) -> RestoreView {
    let objects = || scene.store.objects().filter(|it| it.frozen.is_none());
    let mut moves = scene.moves(objects().map(|it| &**it), members, now);
    let (mut planner, mut evaluator) = (Planner::new(), Evaluator::new(scene));
    let (mut steps, mut disconnected) = (BTreeMap::new(), Vec::new());
    let mut nodes = BTreeMap::<Vec<String>, Vec<&str>>::new();
    for object in objects() {
        let (name, is_node) = (object.key.name.as_str(), object.key.is_node());
        let link = scene.dsc(object.uid).value(LINK_PATH).and_then(Value::as_str);
        // The only member has nobody to attach to.
        let is_alone = members.len() == 1 && members.contains_key(&object.key.name);
        if is_node && !is_alone && link != Some(Link::Up.as_str()) {
            disconnected.push(name);
        }
        let evaluated = evaluator.evaluate(scene.store.effective(object));
        let planned = explain::plan(scene.subject(&evaluated), &mut planner);
        let mut lines = moves.remove(&object.uid).unwrap_or_default();
        lines.extend(planned.steps.iter().map(describe));
        lines.extend(planned.blocked.iter().map(|it| format!("no plan yet: {}", it.text)));
        if lines.is_empty() {
            continue;
        }
        if is_node {
            nodes.entry(lines).or_default().push(name);
        } else {
            steps.insert(reference(&object.key), lines);
        }
    }
    steps.extend(nodes.into_iter().map(|(lines, names)| (nodeset::fold(names), lines)));
    let disconnected = nodeset::fold(disconnected);
    RestoreView { pending: true, steps, disconnected, credentials: None }
}

fn describe(step: &StepView) -> String {
    format!("{}{}", step.step, if step.disruptive { ", disruptive" } else { "" })
}

async fn confirm(mut call: Call) -> Result<Response, Problem> {
    std::mem::take(&mut call.query).done()?;
    let look = |store: &Store| (store.awaits_confirmation(), store.revision());
    // Members of earlier releases cannot read the command, so it is proposed only when needed.
    let (revision, changed) = match call.read(Consistency::Linearizable, look).await? {
        (true, _) => {
            call.propose(Command::ConfirmRestore).await.map(|it| (it.revision, it.changed))?
        }
        (false, revision) => (revision, 0),
    };
    json(&Written { revision: revision.get(), changed, declared: Vec::new() })
}
