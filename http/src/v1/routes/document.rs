//! What the edge says of itself: the OpenAPI document, and the JSON Schema of manifests.

use std::{future::ready, sync::LazyLock};

use kraken_engine::store::Store;
use kraken_manifest::schema;
use kraken_types::headers::JSON;
use warp::reply::Response;

use super::handlers::Handlers;
use crate::{
    problem::Problem,
    request::call::Call,
    v1::openapi::{self, table::SCHEMA_JSON},
    wire::{
        media,
        reply::{self, typed, with_revision},
    },
};

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("openapi", |call| ready(document(call)));
    handlers.read("schema", schema);
}

fn document(mut call: Call) -> Result<Response, Problem> {
    /// It is the same as long as the process lives.
    static DOCUMENT: LazyLock<Vec<u8>> =
        LazyLock::new(|| openapi::document().to_string().into_bytes());
    std::mem::take(&mut call.query).done()?;
    Ok(typed(DOCUMENT.clone(), JSON))
}

async fn schema(mut call: Call) -> Result<Response, Problem> {
    let consistency = call.consistency()?;
    std::mem::take(&mut call.query).done()?;
    let held = |store: &Store| (store.revision(), store.catalog().clone());
    let (revision, catalog) = call.read(consistency, held).await?;
    let schema = schema::of(&catalog);
    let response = match media::wanted(&call.headers, &[SCHEMA_JSON, JSON]) {
        Some(JSON) => reply::json(&schema)?,
        Some(_) | None => typed(schema.to_string().into_bytes(), SCHEMA_JSON),
    };
    Ok(with_revision(response, revision))
}
