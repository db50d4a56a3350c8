//! The content that a node's file is to have.

use std::sync::Arc;

use kraken_actors::quorum::Consistency;
use kraken_engine::{
    explain::Scene,
    fleet::Fleet,
    model::{expression, object::Object, resource},
    store::Store,
};
use kraken_types::{problem::Fault, view::site::ContentView};
use warp::reply::Response;

use super::Handlers;
use crate::{
    problem::Problem,
    request::call::Call,
    v1::{contents, evaluation::evaluated},
    wire::{offload::offload, reply::json},
};

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("render", render);
}

async fn render(mut call: Call) -> Result<Response, Problem> {
    let file =
        call.query.take("file").ok_or_else(|| Problem::query("file", "name a file of the node"))?;
    std::mem::take(&mut call.query).done()?;
    let store = call.read(Consistency::Linearizable, Store::clone).await?;
    let node = super::shell::node(&store, &call.name())?.clone();
    let scene = Scene::new(store, call.shared.api.state.read(Fleet::all_dsc).await?);
    let content = offload(move || content(&scene, &node, &file)).await??;
    json(&ContentView { content, error: None })
}

/// Blocks.
fn content(scene: &Scene, node: &Arc<Object>, file: &str) -> Result<String, Problem> {
    let invalid = |why| Problem::Invalid(vec![Fault::new(why)]);
    let (prefix, evaluated) = (format!("/files/{file}/"), evaluated(scene, node));
    if !file.contains('/') && resource::exists(&evaluated.cfg, &prefix) {
        let content = contents::of_files(scene, &scene.store, &[(&evaluated, file)]);
        return content.into_iter().next().unwrap_or_else(|| Ok(String::new())).map_err(invalid);
    }
    if !expression::is_prototype(&scene.store.effective(node).cfg, &prefix) {
        return Err(Problem::NoSuchThing(format!("file {file:.128} on {}", node.key)));
    }
    let instances = evaluated.cfg.section(&format!("/files/{file}{}", resource::TREE_SEPARATOR));
    let instances = resource::prefixes(&instances).into_iter().map(|it| it.trim_matches('/'));
    let instances = instances.collect::<Vec<_>>().join(", ");
    let unknown = expression::unknowns(&evaluated.cfg).find(|it| it.0 == prefix.trim_matches('/'));
    Err(invalid(match unknown {
        Some((name, why)) => format!("{name}: {why}"),
        None if instances.is_empty() => {
            format!("files/{file} has no instance on {}", node.key.name)
        }
        None => format!("name one of its instances: {instances:.500}"),
    }))
}
