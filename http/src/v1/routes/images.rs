//! Images of machines: which there are and who has them, and their files, which clients bring and
//! members fetch from each other, piece by piece.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures_util::future::join_all;
use kraken_actors::quorum::Member;
use kraken_engine::store::Store;
use kraken_provision::image::{
    blobs::Refused,
    object::{IMAGE_KIND, Image},
};
use kraken_types::{
    blob::{Blob, Digest},
    view::{
        List,
        machines::{BlobsView, HeldView, ImageView},
    },
};
use warp::reply::Response;

use super::handlers::Handlers;
use crate::{
    problem::Problem,
    request::call::Call,
    wire::{
        offload::offload,
        reply::{json, typed, with_revision},
    },
};

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("images.list", list);
    handlers.read("blobs.list", held);
    handlers.read("blobs.read", |call| read(call.name(), call));
    handlers.write("blobs.add", |call, body| add(call.name(), call, body));
}

async fn list(mut call: Call) -> Result<Response, Problem> {
    let consistency = call.consistency()?;
    std::mem::take(&mut call.query).done()?;
    let read = |store: &Store| {
        let images = store.of_kind(IMAGE_KIND);
        let images = images.filter_map(|of| Some((of.key.name.clone(), Image::of(&of.cfg)?)));
        (store.revision(), images.collect::<Vec<_>>())
    };
    let (revision, images) = call.read(consistency, read).await?;
    let members = call.shared.api.quorum.status().members;
    let held = join_all(members.iter().map(|member| held_by(member, &call))).await;
    let items = images.into_iter().map(|(name, image)| {
        let digests = || image.files().map(|blob| blob.digest.as_str());
        let (mut held_by, mut lacked_by) = (Vec::new(), Vec::new());
        for (member, held) in members.iter().zip(&held) {
            let has_all = digests().all(|digest| held.contains(digest));
            let list = if has_all { &mut held_by } else { &mut lacked_by };
            list.push(member.name.to_string());
        }
        ImageView {
            name: name.to_string(),
            bytes: image.files().map(|blob| blob.bytes).sum(),
            root_bytes: image.root.as_ref().map(|root| root.bytes),
            held_by,
            lacked_by,
        }
    });
    let list = List { revision: revision.get(), items: items.collect(), r#continue: None };
    Ok(with_revision(json(&list)?, revision))
}

/// What a member holds; nothing where it does not answer.
async fn held_by(member: &Member, call: &Call) -> BTreeSet<String> {
    if member.name == call.shared.api.node {
        return ours(call).await.unwrap_or_default().into_iter().collect();
    }
    call.shared
        .api
        .ask_member::<BlobsView>(member, "/v1/blobs")
        .await
        .map_or_default(|held| held.items.into_iter().collect())
}

async fn ours(call: &Call) -> Result<Vec<String>, Problem> {
    let blobs = call.shared.api.images.blobs.clone();
    let all = offload(move || blobs.all()).await?;
    Ok(all.iter().map(ToString::to_string).collect())
}

async fn held(mut call: Call) -> Result<Response, Problem> {
    std::mem::take(&mut call.query).done()?;
    json(&BlobsView { items: ours(&call).await? })
}

fn missing(digest: &str) -> Problem {
    let shown: String = digest.chars().take(128).collect();
    Problem::NoSuchThing(format!("file {shown} of an image on this member"))
}

async fn read(name: String, mut call: Call) -> Result<Response, Problem> {
    let from = call.query.number::<u64>("from")?.unwrap_or_default();
    std::mem::take(&mut call.query).done()?;
    let digest = Digest::new(&name).ok_or_else(|| missing(&name))?;
    let blobs = call.shared.api.images.blobs.clone();
    let piece = offload(move || blobs.read(&digest, from)).await?;
    let piece = piece.map_err(|error| Problem::Unavailable(format!("it cannot be read: {error}")));
    Ok(typed(piece?.ok_or_else(|| missing(&name))?, "application/octet-stream"))
}

async fn add(name: String, mut call: Call, body: Bytes) -> Result<Response, Problem> {
    let bytes = call.query.number::<u64>("bytes")?;
    let bytes = bytes.ok_or_else(|| Problem::query("bytes", "give the size of the file"))?;
    let at = call.query.number::<u64>("at")?.unwrap_or_default();
    std::mem::take(&mut call.query).done()?;
    let digest = Digest::new(&name).ok_or_else(|| missing(&name))?;
    let blobs = call.shared.api.images.blobs.clone();
    let held = offload(move || blobs.add(&Blob { digest, bytes }, at, &body)).await?;
    let held = held.map_err(|refused| match refused {
        Refused::Size { .. } => Problem::query("bytes", refused),
        Refused::Wrong(_) => Problem::body(refused),
        Refused::Full { .. } | Refused::Disk(_) => Problem::Unavailable(format!(
            "{} cannot store the file: {refused}",
            call.shared.api.node
        )),
    })?;
    json(&HeldView { held })
}
