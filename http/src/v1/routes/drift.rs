//! How the machines of nodes differ from their declared resources.

use std::{collections::BTreeMap, sync::Arc};

use kraken_actors::quorum::Consistency;
use kraken_engine::{
    explain::Scene,
    fleet::Fleet,
    model::{
        dsc::Dsc,
        expression, inherit,
        mutation::Lane,
        nodeset,
        object::Object,
        program,
        resource::{
            self, ResourceType,
            inspection::{Comparison, Inspection},
        },
        schema::Schema,
        state::State,
        status::Status,
    },
    store::Store,
};
use kraken_types::view::site::{DifferenceView, DriftView};
use tokio::runtime::Handle;
use warp::reply::Response;

use super::{Handlers, shell::chosen};
use crate::{
    problem::Problem,
    request::call::Call,
    v1::{
        comparisons::{Asker, Choice},
        evaluation::Evaluator,
    },
    wire::{offload::offload, reply::json},
};

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("drift", drift);
}

async fn drift(mut call: Call) -> Result<Response, Problem> {
    let which = call.query.which()?;
    std::mem::take(&mut call.query).done()?;
    let store = call.read_as_caller(Consistency::Linearizable, Store::clone).await?;
    let (scene, asker) =
        (Scene::new(store, call.shared.api.state.read(Fleet::all_dsc).await?), Asker::of(&call));
    offload(move || {
        let (nodes, schema) = (chosen(&scene.store, &which)?, scene.store.catalog().node_schema());
        json(&schema.map_or_default(|it| report(&scene, it, &nodes, asker)))
    })
    .await?
}

/// The evaluated Cfg of a node without what it has yet to clean up, and the prefixes of its
/// resources.
fn declared(
    (store, schema): (&Store, &Schema),
    node: &Object,
    evaluator: &mut Evaluator<'_>,
) -> (State, Vec<String>) {
    let own =
        node.cfg.filtered(|it| ![inherit::FORMER, inherit::DEPARTURES].contains(&it.as_str()));
    let cfg = store.effective_cfg(&node.with_cfg(own.clone())).unwrap_or(own);
    let cfg = Arc::unwrap_or_clone(evaluator.evaluate(Arc::new(node.with_cfg(cfg)))).cfg;
    let is_managed = |it: &&str| {
        schema.resource_type(it).is_some()
            && cfg.get(&format!("{it}state")).is_some()
            && !expression::is_prototype(&cfg, it)
    };
    let prefixes =
        resource::prefixes(&cfg).into_iter().filter(is_managed).map(str::to_owned).collect();
    (cfg, prefixes)
}

/// The resources that have left a node's Cfg, and not yet the node.
fn pending(schema: &Schema, cfg: &State, dsc: &Dsc) -> Vec<String> {
    let is_pending =
        |it: &&str| resource::is_leaving(cfg, it) && !reported(schema, cfg, dsc, it).is_equal();
    resource::prefixes(cfg).into_iter().filter(is_pending).map(str::to_owned).collect()
}

/// The modules of a node that do not run, by their resource type.
fn halted_types<'a>(store: &Store, dsc: &'a Dsc) -> BTreeMap<String, &'a str> {
    let of = |module: &str| ResourceType::of_manifest(store.manifests().get(module)?);
    program::halted(dsc).filter_map(|module| Some((of(module)?.name, module))).collect()
}

/// Blocks until the nodes have answered.
fn report(scene: &Scene, schema: &Schema, nodes: &[&Arc<Object>], asker: Asker) -> DriftView {
    let (mut choice, mut evaluator) = (Choice::new(&scene.store, &asker), Evaluator::new(scene));
    let question = |node: &&Arc<Object>| {
        let dsc = scene.dsc(node.uid);
        let request = choice.check(node, dsc).and_then(|()| {
            let (cfg, prefixes) = declared((&scene.store, schema), node, &mut evaluator);
            prefixes.first().ok_or("it has no resources")?;
            choice.count();
            let has_cfg = Status::of_lane(dsc, Lane::Itself)
                .is_some_and(|it| it.revision == node.revision)
                && [inherit::DEPARTURES, inherit::HELD_BY]
                    .iter()
                    .all(|it| node.cfg.get(it).is_none());
            Ok(Inspection::Compare {
                prefixes,
                proposed: (!has_cfg).then_some(cfg),
                is_plan: false,
            })
        });
        (node.key.name.clone(), request)
    };
    let answers = Handle::current().block_on(asker.ask(nodes.iter().map(question).collect()));
    let (mut found, mut estimated) =
        (BTreeMap::<_, Vec<&str>>::new(), BTreeMap::<_, Vec<&str>>::new());
    let (mut disconnected, mut evaluator) = (Vec::new(), Evaluator::new(scene));
    for (node, mut answer) in nodes.iter().zip(answers) {
        let ((cfg, prefixes), name) =
            (declared((&scene.store, schema), node, &mut evaluator), node.key.name.as_str());
        let dsc = scene.dsc(node.uid);
        let whole = node.cfg.get(inherit::DEPARTURES).and_then(|_| scene.store.effective_cfg(node));
        for prefix in whole.iter().flat_map(|it| pending(schema, it, dsc)) {
            let why = vec!["it has yet to be cleaned up or restored".to_owned()];
            found.entry((prefix, why, Vec::new(), None)).or_default().push(name);
        }
        let skipped = expression::prototypes(&cfg).map(|it| (it, "too many nodes; name fewer"));
        for (resource, why) in expression::unknowns(&cfg).chain(skipped) {
            let unknown = (resource.to_owned(), Vec::new(), Vec::new(), Some(why.to_owned()));
            found.entry(unknown).or_default().push(name);
        }
        if let (Err(why), false) = (&answer, prefixes.is_empty()) {
            estimated.entry(why.clone()).or_default().push(name);
            let is_away = !choice.is_connected(node, dsc) || dsc.is_orphaned();
            disconnected.extend(is_away.then_some(name));
        }
        let mut halted = halted_types(&scene.store, dsc);
        for prefix in prefixes {
            let live = answer.as_mut().ok().and_then(|it| it.remove(&prefix));
            let top = resource::type_name(&prefix);
            if let Some(module) = live.is_none().then(|| halted.remove(top)).flatten() {
                let why = format!("the module {module} is not running");
                let all = (format!("/{top}/*/"), Vec::new(), Vec::new(), Some(why));
                found.entry(all).or_default().push(name);
            }
            let it = live.unwrap_or_else(|| reported(schema, &cfg, dsc, &prefix));
            if !it.is_equal() {
                found.entry((prefix, it.differences, it.diff, it.error)).or_default().push(name);
            }
        }
    }
    let items = found.into_iter().map(|((prefix, differences, diff, error), nodes)| {
        let (nodes, resource) = (nodeset::fold(nodes), prefix.trim_matches('/').to_owned());
        DifferenceView { nodes, resource, differences, diff, error }
    });
    let estimated = estimated.into_iter().map(|(why, nodes)| (why, nodeset::fold(nodes))).collect();
    let disconnected = nodeset::fold(disconnected);
    DriftView { nodes: nodes.len(), items: items.collect(), estimated, disconnected }
}

/// Compares a resource with the last report of its node.
fn reported(schema: &Schema, cfg: &State, dsc: &Dsc, prefix: &str) -> Comparison {
    let own = cfg.section(prefix).filtered(|it| !it.as_str().ends_with(resource::OBSERVED));
    if schema.goal(&own, false).iter().all(|(path, it)| dsc.value(path.as_str()) == Some(it)) {
        return Comparison::default();
    }
    let text = |key: &str| dsc.value(&[prefix, key].concat())?.as_str();
    let difference = match (text("state"), text("drift"), own.text(&[prefix, "state"].concat())) {
        (None, ..) => {
            return Comparison::failed(text("error").unwrap_or("the node has not reported it"));
        }
        (_, Some(drift), _) => drift.to_owned(),
        (Some(is), _, Some(should)) if is != should => format!("state is {is}, should be {should}"),
        _ => "it has earlier settings".to_owned(),
    };
    Comparison { differences: vec![difference], ..Comparison::default() }
}
