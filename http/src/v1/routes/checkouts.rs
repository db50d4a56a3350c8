//! The git commits from which manifests were applied: their list, and that of an apply.

use kraken_engine::{
    model::{
        checkout::{Checkout, Source},
        time::Millis,
    },
    store::Store,
};
use kraken_types::view::{RepositoryList, RepositoryView};
use warp::reply::Response;

use super::handlers::Handlers;
use crate::{
    problem::Problem,
    request::call::Call,
    wire::{
        query::Query,
        reply::{json, with_revision},
    },
};

/// Longest name of a repository, id of a commit, or id of a checkout, in bytes.
pub(crate) const CHECKOUT_TEXT_BYTES_MAX: usize = 192;

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("repositories.list", list);
}

async fn list(mut call: Call) -> Result<Response, Problem> {
    std::mem::take(&mut call.query).done()?;
    let all = |store: &Store| {
        (store.repositories().iter().map(RepositoryView::from).collect(), store.revision())
    };
    let (items, revision) = call.read(<_>::default(), all).await?;
    Ok(with_revision(json(&RepositoryList { items })?, revision))
}

/// Takes the parameters that describe the checkout of an apply.
pub(super) fn take(query: &mut Query) -> Result<Option<Box<Checkout>>, Problem> {
    let mut text = |name: &'static str| match query.take(name) {
        Some(text) if !(1..=CHECKOUT_TEXT_BYTES_MAX).contains(&text.len()) => {
            Err(Problem::query(name, format!("it takes 1 to {CHECKOUT_TEXT_BYTES_MAX} bytes")))
        }
        text => Ok(text),
    };
    let (repository, commit) = (text("repository")?, text("commit")?);
    let modified_in = text("modifiedIn")?;
    let (committed, follows) = (query.number("committedMs")?, query.number("follows")?);
    let is_partial = query.flag("partial")?;
    let is_given = repository.is_some() || commit.is_some() || committed.is_some();
    if !is_given && !is_partial && modified_in.is_none() && follows.is_none() {
        return Ok(None);
    }
    let missing = |name| Problem::query(name, "give `repository`, `commit` and `committedMs`");
    let repository = repository.ok_or_else(|| missing("repository"))?.to_lowercase();
    let commit = commit.ok_or_else(|| missing("commit"))?.to_ascii_lowercase();
    // Clients pass it to git.
    if !commit.bytes().all(|it| it.is_ascii_hexdigit()) {
        return Err(Problem::query("commit", "it takes hexadecimal digits"));
    }
    let committed = Millis::new(committed.ok_or_else(|| missing("committedMs"))?);
    let source = Source { commit, committed, is_partial, modified_in };
    Ok(Some(Box::new(Checkout { repository, source, follows })))
}
