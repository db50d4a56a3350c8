//! Serves `nodes()` to the templates of agents. A template that is the same on all nodes is
//! rendered here, once for each change of the node list.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher as _},
    path::Path,
    sync::Arc,
    time::Duration,
};

use kraken_engine::{
    model::{
        expression,
        id::{Name, Revision},
        reach::{ReachError, Response},
        template::NodeEntry,
        time::{Millis, whole_ms},
    },
    store::Store,
};
use kraken_template::Job;
use tokio::{
    sync::{Mutex, OnceCell},
    task,
    time::{Instant, sleep_until},
};

use crate::{
    quorum::{Consistency, Quorum, read},
    state::StateHandle,
};

/// The shortest time between two readings of the node list.
const REFRESH: Duration = Duration::from_secs(1);
/// For each so many nodes, a list that has the needed revision serves for one more [`REFRESH`].
const NODES_PER_REFRESH: usize = 2_000;
/// Most results that are kept.
const CACHED_MAX: usize = 64;
/// Most nodes whose addresses are kept after they have left.
const FORMER_MAX: usize = 16_384;

type Answer = Result<Response, ReachError>;

#[derive(Default)]
struct Cache {
    read_at: Option<Instant>,
    revision: Revision,
    present: List,
    /// What nodes are given while they wait for a rollout, by the revision of that list.
    earlier: BTreeMap<Revision, List>,
    /// The last entries of the nodes that have left the list.
    former: BTreeMap<Name, NodeEntry>,
    /// By the digest of the template and its variables, and the revision of an earlier list.
    answers: BTreeMap<(u64, Option<Revision>), Arc<OnceCell<Answer>>>,
}

/// What `nodes()` returns, in order of name.
#[derive(Clone, Default, PartialEq)]
struct List {
    nodes: Arc<[NodeEntry]>,
    /// Those of them whose reports only an earlier member can have known.
    unknown: Arc<[NodeEntry]>,
}

/// The node list of a member, and what was rendered from it.
pub(crate) struct Inventory {
    cache: Mutex<Cache>,
    quorum: Arc<dyn Quorum>,
    /// Since when this member has kept what nodes report.
    remembers_since: Millis,
}

fn digest(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

fn unavailable(why: impl ToString) -> ReachError {
    ReachError::Unavailable(why.to_string())
}

impl Inventory {
    /// `journal` is the folder of the member's actual state, which a new member does not have yet.
    pub(crate) fn new(quorum: Arc<dyn Quorum>, journal: &Path, now: Millis) -> Self {
        let age =
            journal.metadata().and_then(|it| it.created()).ok().and_then(|it| it.elapsed().ok());
        let remembers_since = Millis::new(now.get().saturating_sub(age.map_or(0, whole_ms)));
        Self { cache: Mutex::default(), quorum, remembers_since }
    }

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
        let job = object.as_ref().and_then(|it| {
            // A member has no instances, but their prototypes have the same template.
            let reference = format!("files/{file}");
            let prototype = expression::prototype_of(&it.cfg, &reference);
            let file = prototype.and_then(|it| it.strip_prefix("files/")).unwrap_or(file);
            Job::new(node, &it.cfg, file, std::iter::empty())
        });
        let Some((job, object)) = job.filter(|it| it.digest() == template).zip(object) else {
            return Err(unavailable("the member has another version of this template"));
        };
        let (list, cell) = {
            let mut cache = self.cache.lock().await;
            self.refresh(&mut cache, state, object.revision).await?;
            // Read after the list, so that it knows each staged write that the list has.
            let at = self.read(|store| store.list_revision(node)).await?;
            if cache.answers.len() >= CACHED_MAX && !cache.answers.contains_key(&(template, at)) {
                cache.answers.pop_first();
            }
            let list = match at {
                Some(at) => self.earlier(&mut cache, state, at).await?,
                None => cache.present.clone(),
            };
            (list, cache.answers.entry((template, at)).or_default().clone())
        };
        let work = || task::spawn_blocking(move || answer(job, list.nodes, &list.unknown));
        match cell.get_or_try_init(work).await.map_err(unavailable)?.clone()? {
            Response::Rendered(digest, _) | Response::Nodes(digest, _) if known == Some(digest) => {
                Ok(Response::Unchanged)
            }
            response => Ok(response),
        }
    }

    async fn read<T: Send>(&self, look: impl FnOnce(&Store) -> T + Send) -> Result<T, ReachError> {
        read(&*self.quorum, Consistency::Stale, look).await.map_err(unavailable)
    }

    /// The list without the staged writes after a revision.
    async fn earlier(
        &self,
        cache: &mut Cache,
        state: &StateHandle,
        at: Revision,
    ) -> Result<List, ReachError> {
        if let Some(list) = cache.earlier.get(&at) {
            return Ok(list.clone());
        }
        let replaced = self.read(|store| store.entries_at(at)).await?;
        let kept = cache.present.nodes.iter().filter(|it| !replaced.contains_key(&it.name));
        let (mut nodes, mut unknown): (Vec<_>, _) =
            (kept.cloned().collect(), cache.present.unknown.to_vec());
        let restored = state.read(move |fleet| {
            let restore = |entry: NodeEntry| {
                let node = fleet.node(&entry.name);
                (entry.or_reported(node.and_then(|it| fleet.seen(it.uid))), node.is_none())
            };
            replaced.into_values().flatten().map(restore).collect::<Vec<_>>()
        });
        for (mut entry, is_gone) in restored.await.map_err(unavailable)? {
            match cache.former.get(&entry.name) {
                _ if !is_gone => {}
                Some(former) => {
                    entry.hardware.clone_from(&former.hardware);
                    if entry.addresses.is_empty() {
                        entry.addresses.clone_from(&former.addresses);
                    }
                }
                None => unknown.push(entry.clone()),
            }
            nodes.push(entry);
        }
        nodes.sort_by(|a, b| a.name.cmp(&b.name));
        if cache.earlier.len() >= CACHED_MAX {
            cache.earlier.pop_first();
        }
        Ok(cache
            .earlier
            .entry(at)
            .or_insert(List { nodes: nodes.into(), unknown: unknown.into() })
            .clone())
    }

    /// Reads the list if it is old. A node never gets a list from before its own Cfg.
    async fn refresh(
        &self,
        cache: &mut Cache,
        state: &StateHandle,
        needed: Revision,
    ) -> Result<(), ReachError> {
        if let Some(read_at) = cache.read_at {
            let times = u32::try_from(1 + cache.present.nodes.len() / NODES_PER_REFRESH);
            if cache.revision >= needed && read_at.elapsed() < REFRESH * times.unwrap_or(1) {
                return Ok(());
            }
            sleep_until(read_at + REFRESH).await;
        }
        let security = self.read(|store| store.security().clone()).await?;
        let since = self.remembers_since;
        let is_older = move |node: &Name| {
            let key = security.nodes.get(node).and_then(|it| security.keys.get(it.key.as_ref()?));
            key.is_some_and(|it| it.since < since)
        };
        let entries = state.read(move |fleet| {
            let (mut nodes, mut unknown) = (Vec::new(), Vec::new());
            for node in fleet.objects().filter(|it| it.key.is_node() && !it.deleting) {
                let dsc = fleet.seen(node.uid);
                let entry = NodeEntry::of(node, dsc);
                if NodeEntry::may_lack_reports(dsc) && is_older(&entry.name) {
                    unknown.push(entry.clone());
                }
                nodes.push(entry);
            }
            (fleet.revision(), nodes, unknown)
        });
        let (revision, mut nodes, unknown) = entries.await.map_err(unavailable)?;
        nodes.sort_by(|a, b| a.name.cmp(&b.name));
        (cache.revision, cache.read_at) = (revision, Some(Instant::now()));
        let list = List { nodes: nodes.into(), unknown: unknown.into() };
        let is_same = cache.present == list;
        cache.answers.retain(|_, cell| is_same && cell.get().is_none_or(Result::is_ok));
        if !is_same {
            cache.replace(list);
        }
        Ok(())
    }
}

impl Cache {
    fn replace(&mut self, list: List) {
        let is_gone =
            |it: &&NodeEntry| list.nodes.binary_search_by(|new| new.name.cmp(&it.name)).is_err();
        let gone = self.present.nodes.iter().filter(is_gone);
        self.former.extend(gone.map(|it| (it.name.clone(), it.clone())));
        while self.former.len() > FORMER_MAX {
            self.former.pop_first();
        }
        self.present = list;
        self.earlier.clear();
    }
}

fn answer(job: Job, nodes: Arc<[NodeEntry]>, unknown: &[NodeEntry]) -> Answer {
    if !job.uses_nodes().map_err(ReachError::Refused)? {
        return Err(ReachError::Refused("the template does not call nodes()".to_owned()));
    }
    job.check_reports(unknown).map_err(ReachError::Refused)?;
    if !job.is_shared().map_err(ReachError::Refused)? {
        return Ok(Response::Nodes(digest(&nodes), nodes));
    }
    tracing::info!(nodes = nodes.len(), "renders a shared template");
    let text = job.render(&nodes).map_err(ReachError::Refused)?;
    Ok(Response::Rendered(digest(&text), text.into()))
}
