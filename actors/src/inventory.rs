//! Serves `nodes()` to the templates of agents. A template that is the same on all nodes is
//! rendered here, once for each change of the node list.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher as _},
    sync::Arc,
    time::Duration,
};

use kraken_engine::model::{
    id::{Name, Revision},
    reach::{ReachError, Response},
    template::NodeEntry,
};
use kraken_template::Job;
use tokio::{
    sync::{Mutex, OnceCell},
    task,
    time::{Instant, sleep_until},
};

use crate::state::StateHandle;

/// The shortest time between two readings of the node list.
const REFRESH: Duration = Duration::from_secs(1);
/// Most results that are kept.
const CACHED_MAX: usize = 64;

type Answer = Result<Response, ReachError>;

#[derive(Default)]
struct Cache {
    read_at: Option<Instant>,
    revision: Revision,
    nodes: Arc<[NodeEntry]>,
    /// By the digest of the template and its variables.
    answers: BTreeMap<u64, Arc<OnceCell<Answer>>>,
}

/// The node list of a member, and what was rendered from it.
#[derive(Default)]
pub(crate) struct Inventory(Mutex<Cache>);

fn digest(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

fn unavailable(why: impl ToString) -> ReachError {
    ReachError::Unavailable(why.to_string())
}

impl Inventory {
    /// Only a node that has such a template learns about the others.
    pub(crate) async fn serve(
        &self,
        state: &StateHandle,
        (node, file): (&Name, &str),
        template: u64,
        known: Option<u64>,
    ) -> Answer {
        let name = node.clone();
        let object =
            state.read(move |fleet| fleet.node(&name).cloned()).await.map_err(unavailable)?;
        let job = object.as_ref().and_then(|it| Job::new(node, &it.cfg, file, std::iter::empty()));
        let Some((job, object)) = job.filter(|it| it.digest() == template).zip(object) else {
            return Err(unavailable("the member has another version of this template"));
        };
        let (nodes, cell) = {
            let mut cache = self.0.lock().await;
            cache.refresh(state, object.revision).await?;
            if cache.answers.len() >= CACHED_MAX && !cache.answers.contains_key(&template) {
                cache.answers.pop_first();
            }
            (cache.nodes.clone(), cache.answers.entry(template).or_default().clone())
        };
        let work = || task::spawn_blocking(move || answer(job, nodes));
        match cell.get_or_try_init(work).await.map_err(unavailable)?.clone()? {
            Response::Rendered(digest, _) | Response::Nodes(digest, _) if known == Some(digest) => {
                Ok(Response::Unchanged)
            }
            response => Ok(response),
        }
    }
}

impl Cache {
    /// Reads the list if it is old. A node never gets a list from before its own Cfg.
    async fn refresh(&mut self, state: &StateHandle, needed: Revision) -> Result<(), ReachError> {
        if let Some(read_at) = self.read_at {
            if self.revision >= needed && read_at.elapsed() < REFRESH {
                return Ok(());
            }
            sleep_until(read_at + REFRESH).await;
        }
        let read = state.read(|fleet| {
            let nodes = fleet.objects().filter(|it| it.key.is_node() && !it.deleting);
            (
                fleet.revision(),
                nodes.map(|it| NodeEntry::of(it, fleet.seen(it.uid))).collect::<Vec<_>>(),
            )
        });
        let (revision, mut nodes) = read.await.map_err(unavailable)?;
        nodes.sort_by(|a, b| a.name.cmp(&b.name));
        (self.revision, self.read_at) = (revision, Some(Instant::now()));
        let is_same = *self.nodes == *nodes;
        self.answers.retain(|_, cell| is_same && cell.get().is_none_or(Result::is_ok));
        if !is_same {
            self.nodes = nodes.into();
        }
        Ok(())
    }
}

fn answer(job: Job, nodes: Arc<[NodeEntry]>) -> Answer {
    if !job.uses_nodes().map_err(ReachError::Refused)? {
        return Err(ReachError::Refused("the template does not call nodes()".to_owned()));
    }
    if !job.is_shared().map_err(ReachError::Refused)? {
        return Ok(Response::Nodes(digest(&nodes), nodes));
    }
    tracing::info!(nodes = nodes.len(), "renders a shared template");
    let text = job.render(&nodes).map_err(ReachError::Refused)?;
    Ok(Response::Rendered(digest(&text), text.into()))
}
