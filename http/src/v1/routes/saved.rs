//! Lists, prints and restores the versions of resources that a node has saved.

use bytes::Bytes;
use kraken_actors::quorum::Consistency;
use kraken_engine::{
    model::{
        resource::inspection::{Inspected, Inspection, SavedVersion},
        shell::{ShellReply, ShellRequest},
    },
    store::Store,
};
use kraken_types::{
    problem::Fault,
    view::site::{SavedVersionView, SavedView},
};
use warp::reply::Response;

use super::{Handlers, shell};
use crate::{problem::Problem, request::call::Call, wire::reply::json};

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("saved.list", list);
    handlers.write("saved.restore", restore);
}

fn take(call: &mut Call) -> Result<(String, Option<u32>), Problem> {
    let resource = call.query.take("resource").filter(|it| it.find('/').is_some_and(|at| at > 0));
    let resource =
        resource.ok_or_else(|| Problem::query("resource", "name one, as in files/motd"))?;
    let version = call.query.number("version")?;
    if version == Some(0) {
        return Err(Problem::query("version", "it counts from 1"));
    }
    std::mem::take(&mut call.query).done()?;
    Ok((resource, version))
}

async fn list(mut call: Call) -> Result<Response, Problem> {
    let (resource, version) = take(&mut call)?;
    let action = format!("read the saved versions of {resource:.300}");
    let request = match version {
        Some(version) => Inspection::Read(resource, version),
        None => Inspection::List(resource),
    };
    ask(&call, &action, request).await
}

async fn restore(mut call: Call, _: Bytes) -> Result<Response, Problem> {
    let (resource, version) = take(&mut call)?;
    let version = version.unwrap_or(1);
    let action = format!("restore version {version} of {resource:.300}");
    ask(&call, &action, Inspection::Restore(resource, version)).await
}

async fn ask(call: &Call, action: &str, request: Inspection) -> Result<Response, Problem> {
    let find = |store: &Store| {
        let node = shell::node(store, &call.name())?;
        store.permit_shell(node)?;
        Ok::<_, Problem>(node.clone())
    };
    let (node, api) =
        (call.read_as_caller(Consistency::Linearizable, find).await??, &call.shared.api);
    let (name, caller) = (&node.key.name, &call.caller);
    let refuse = |why: &str| Problem::Invalid(vec![Fault::new(format!("{name}: {why}"))]);
    if node.frozen.is_some() && matches!(request, Inspection::Restore(..)) {
        return Err(refuse("it is frozen; thaw it first"));
    }
    let nodes = api.shell.as_ref().ok_or_else(|| refuse("not connected"))?;
    api.registrar
        .audit()
        .note(&caller.by.subject, caller.from, &format!("{action} on {name}"), None)
        .await;
    let view = |SavedVersion { number, at, settings, content }| SavedVersionView {
        version: number,
        at: kraken_types::time::format(at),
        settings,
        content,
    };
    match nodes.ask(name, ShellRequest::Inspect(request)).await {
        ShellReply::Inspected(Inspected::Saved(identity, all)) => {
            json(&SavedView { identity, versions: all.into_iter().map(view).collect() })
        }
        other => Err(refuse(&shell::failure(other))),
    }
}
