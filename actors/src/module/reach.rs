//! Watches and writes from a module. Members check each request against the permissions that the
//! module declares as its [`Reach`].

use std::{collections::BTreeMap, sync::Arc, time::Duration};

pub use kraken_engine::model::reach::{Reach, ReachError, Write};
use kraken_engine::model::{
    blob::BlobRef,
    id::{Name, Revision, Uid},
    object::Object,
    path::Path,
    reach::{Request, Response},
    selector::Selector,
    value::Value,
};
use tokio::time::sleep;

use crate::upstream::Upstream;

/// How often a watch asks for changes.
const WATCH_EVERY: Duration = Duration::from_millis(500);

/// A module's client of the quorum.
#[derive(Debug, Clone)]
pub struct Members {
    pub(super) module: Name,
    pub(super) upstream: Upstream,
}

/// Labels and Cfg of the objects of a kind, kept up to date.
#[derive(Debug)]
pub struct Watch {
    members: Members,
    kind: Name,
    selector: Option<Selector>,
    revision: Revision,
    objects: BTreeMap<Uid, Arc<Object>>,
}

/// What has changed in a watch.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Changes {
    /// Objects that are new or different.
    pub put: Vec<Arc<Object>>,
    /// Objects that were removed, or match no longer.
    pub gone: Vec<Uid>,
}

impl Members {
    /// Creates, replaces and deletes objects that this module has made: all or none.
    pub async fn write(&self, writes: Vec<Write>) -> Result<Revision, ReachError> {
        self.written(Request::Write(writes)).await
    }

    /// Sets a path that is `setBy` this module, or unsets it. The reason becomes an event.
    pub async fn propose(
        &self,
        object: Uid,
        path: Path,
        value: Option<Value>,
        why: &str,
    ) -> Result<Revision, ReachError> {
        self.written(Request::Propose(object, path, value, why.to_owned())).await
    }

    /// Reads the objects of a kind, to follow them from then on.
    pub async fn watch(&self, kind: Name, selector: Option<Selector>) -> Result<Watch, ReachError> {
        let (revision, objects) = (Revision::default(), BTreeMap::new());
        let mut watch = Watch { members: self.clone(), kind, selector, revision, objects };
        watch.refresh().await?;
        Ok(watch)
    }

    /// Asks what a template of this node needs for `nodes()`.
    #[doc(hidden)]
    pub async fn nodes(
        &self,
        file: &str,
        template: u64,
        known: Option<u64>,
    ) -> Result<Response, ReachError> {
        self.upstream
            .ask(&self.module, Request::Nodes { file: file.to_owned(), template, known })
            .await
    }

    /// Fetches a piece of the blob that a file of this node names. It is empty at the end.
    #[doc(hidden)]
    pub async fn blob(
        &self,
        file: &str,
        blob: &BlobRef,
        from: usize,
    ) -> Result<Vec<u8>, ReachError> {
        match self.upstream.ask(&self.module, blob.request(file, from)).await? {
            Response::Package(_, piece) => Ok(piece.into_vec()),
            _ => Err(ReachError::Unavailable("a member sent an unexpected response".to_owned())),
        }
    }

    async fn written(&self, request: Request) -> Result<Revision, ReachError> {
        match self.upstream.ask(&self.module, request).await? {
            Response::Written(revision) => Ok(revision),
            _ => Err(ReachError::Unavailable("a member sent an unexpected response".to_owned())),
        }
    }
}

impl Watch {
    /// The objects as they were last read.
    pub fn objects(&self) -> impl Iterator<Item = &Arc<Object>> {
        self.objects.values()
    }

    /// Waits for a change, also while no member can be reached.
    pub async fn changed(&mut self) -> Result<Changes, ReachError> {
        loop {
            sleep(WATCH_EVERY).await;
            match self.refresh().await {
                Ok(changes) if changes.put.is_empty() && changes.gone.is_empty() => {}
                Err(ReachError::Unavailable(_)) => {}
                ended => return ended,
            }
        }
    }

    /// Asks for what has changed. Where the count then shows that something is gone, asks for all.
    async fn refresh(&mut self) -> Result<Changes, ReachError> {
        for since in [self.revision, Revision::default()] {
            let request = Request::Changes(self.kind.clone(), self.selector.clone(), since);
            let answer = self.members.upstream.ask(&self.members.module, request).await?;
            let Response::Changes(revision, mut put, count) = answer else { break };
            let new = put.iter().filter(|it| !self.objects.contains_key(&it.uid)).count();
            if revision < self.revision || put.len() < count && self.objects.len() + new != count {
                continue;
            }
            let mut gone = Vec::new();
            if put.len() == count {
                let there: std::collections::BTreeSet<Uid> = put.iter().map(|it| it.uid).collect();
                gone.extend(
                    self.objects.extract_if(.., |uid, _| !there.contains(uid)).map(|(uid, _)| uid),
                );
            }
            put.retain(|it| {
                self.objects
                    .insert(it.uid, it.clone())
                    .is_none_or(|held| held.revision != it.revision)
            });
            self.revision = revision;
            return Ok(Changes { put, gone });
        }
        Ok(Changes::default())
    }
}
