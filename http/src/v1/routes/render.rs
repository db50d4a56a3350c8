//! The content that a node's file is to have.

use kraken_actors::quorum::Consistency;
use kraken_engine::{explain::Scene, fleet::Fleet, model::resource, store::Store};
use kraken_types::{problem::Fault, view::site::ContentView};
use warp::reply::Response;

use super::Handlers;
use crate::{
    problem::Problem,
    request::call::Call,
    v1::contents,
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
    let node = store.effective(super::shell::node(&store, &call.name())?);
    if file.contains('/') || !resource::exists(&node.cfg, &format!("/files/{file}/")) {
        return Err(Problem::NoSuchThing(format!("file {file:.128} on {}", node.key)));
    }
    let scene = Scene::new(store, call.shared.api.state.read(Fleet::all_dsc).await?);
    let content =
        offload(move || contents::of_files(&scene, &scene.store, &[(&node, &file)]).swap_remove(0))
            .await?;
    json(&ContentView {
        content: content.map_err(|why| Problem::Invalid(vec![Fault::new(why)]))?,
        error: None,
    })
}
