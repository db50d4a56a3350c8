//! What a member does for its node with the quorum: feeds committed Cfg into the state, declares
//! the manifests it was built with while it leads, registers its own node, and keeps an uplink to
//! every other member.

mod staging;
mod steward;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use kraken_engine::{
    fleet::sync::{child::Identity, frame::Role, parents::Parent},
    model::{
        command::{Command, Outcome, Proposal, engine_at},
        id::{Name, Uid},
        installation::Installation,
        manifest::Manifest,
        object::{Labels, Object},
        security::By,
        time::{Millis, whole_ms},
    },
    store::{Change, Store},
};
use kraken_tls::Tls;
use tokio::sync::broadcast::error::RecvError;
use tokio_util::sync::CancellationToken;

use crate::{
    clock::Clock,
    orders::Orders,
    quorum::{Batches, Commit, Consistency, Member, Quorum, QuorumError, read},
    registration::Registration,
    shell::Shell,
    spans::Spans,
    state::StateHandle,
    task,
    uplink::{UplinkHandle, UplinkOptions, input::UplinkSnapshot},
};

/// How often a member looks whether something is left to do for the quorum.
const UPKEEP: Duration = Duration::from_millis(500);
/// How long the start of a member waits for it to apply the log.
const CATCH_UP_MAX: Duration = Duration::from_secs(5);

/// What the member's tasks are made of.
#[derive(Clone)]
pub(crate) struct FeedOptions {
    pub(crate) node: Name,
    pub(crate) labels: Labels,
    pub(crate) manifests: Vec<Manifest>,
    pub(crate) state: StateHandle,
    pub(crate) quorum: Arc<dyn Quorum>,
    pub(crate) orders: Orders,
    pub(crate) shell: Shell,
    pub(crate) installation: Installation,
    pub(crate) clock: Clock,
    pub(crate) tls: Tls,
    pub(crate) stop: CancellationToken,
}

/// Starts all tasks on the present arbiter. Returns once what is committed so far is known, or
/// after [`CATCH_UP_MAX`].
pub(crate) async fn start(options: FeedOptions) -> Peers {
    options.quorum.observe_with(options.state.observer());
    let commits = Batches::new(options.quorum.commits());
    let is_known = tokio::time::timeout(CATCH_UP_MAX, options.quorum.catch_up()).await.is_ok();
    if is_known {
        reread(&options).await;
    }
    let peers = Peers::default();
    let feeding = feed(options.clone(), commits, is_known);
    task::spawn_local(options.stop.clone().run_until_cancelled_owned(feeding));
    task::spawn_local(note_contact(options.clone()));
    task::spawn_local(steward::run(options.clone()));
    task::spawn_local(
        options.stop.clone().run_until_cancelled_owned(staging::run(options.clone())),
    );
    task::spawn_local(upkeep(options, peers.clone()));
    peers
}

/// Feeds commits into the state, in order; after a gap, everything.
///
/// A member that joins or returns applies old writes. They reach the state only together with the
/// later ones. Otherwise its node would enforce each of them, and stop services or run commands.
async fn feed(options: FeedOptions, mut commits: Batches, is_known: bool) {
    if !is_known {
        tracing::warn!(
            "this member is behind the log; it manages its own node only after it has caught up, \
             which needs a quorum"
        );
        options.quorum.catch_up().await;
        reread(&options).await;
    }
    loop {
        let batch = commits.paced().await;
        options.quorum.catch_up().await;
        match batch.and_then(|it| commits.complete(it)) {
            Ok(batch) if !batch.iter().any(|commit| commit.reset || commit.declared) => {
                apply(&options, &batch).await;
            }
            Ok(_) | Err(RecvError::Lagged(_)) => reread(&options).await,
            Err(RecvError::Closed) => return,
        }
    }
}

async fn apply(options: &FeedOptions, batch: &[Arc<Commit>]) {
    let Some(last) = batch.last() else { return };
    let (mut set, mut removed) = (Vec::new(), BTreeSet::new());
    for commit in batch {
        let mut enforced = commit.enforced.iter().peekable();
        for change in &commit.changes {
            match change {
                Change::Put { object, .. } => {
                    set.push(enforced.next_if(|it| it.uid == object.uid).unwrap_or(object).clone());
                }
                Change::Removed(object) => removed.extend([object.uid]),
            }
        }
    }
    set.retain(|object| !removed.contains(&object.uid));
    options.state.follow(last.revision, set, removed.into_iter().collect()).await;
}

/// Reads the whole store. What was committed meanwhile comes again as a commit, and changes
/// nothing.
async fn reread(options: &FeedOptions) {
    let all = read(&*options.quorum, Consistency::Stale, |store| {
        let objects = store.objects().map(|it| store.enforced(it)).collect::<Vec<Arc<Object>>>();
        (store.catalog().clone(), store.epoch(), store.revision(), objects)
    });
    let Ok((catalog, epoch, revision, objects)) = all.await else { return };
    let now: BTreeSet<Uid> = objects.iter().map(|object| object.uid).collect();
    let held = options.state.read(|fleet| fleet.objects().map(|o| o.uid).collect::<Vec<_>>());
    let gone = held.await.unwrap_or_default().into_iter().filter(|uid| !now.contains(uid));
    options.state.set_catalog(catalog).await;
    options.state.set_epoch(epoch).await;
    options.state.follow(revision, objects, gone.collect()).await;
}

/// While a majority follows this member, what it holds is the quorum's Cfg.
async fn note_contact(options: FeedOptions) {
    let mut ticks = tokio::time::interval(UPKEEP);
    loop {
        tokio::select! {
            () = options.stop.cancelled() => return,
            _ = ticks.tick() => {}
        }
        // In this order: its moment is no later than the answers of the majority, and all that was
        // committed before it, in earlier terms too, is among what is waited for.
        let now = options.clock.steady();
        let ready = options.quorum.leadership().borrow().is_ready;
        let Some(ago) = options.quorum.followed().filter(|_| ready) else { continue };
        let ago = whole_ms(ago);
        let at = Millis::new(now.get().saturating_sub(ago));
        let revision = read(&*options.quorum, Consistency::Stale, Store::revision).await;
        if let Ok(revision) = revision {
            options.state.note_contact(at, revision).await;
        }
    }
}

/// Does what is left to do, again and again: each step looks first, so that repeating it is free.
async fn upkeep(options: FeedOptions, peers: Peers) {
    let mut ticks = tokio::time::interval(UPKEEP);
    loop {
        tokio::select! {
            () = options.stop.cancelled() => return,
            _ = ticks.tick() => {}
        }
        let status = options.quorum.status();
        let leads = options.quorum.leadership().borrow().is_ready;
        // Some kinds need the level that is about to be raised: all are to come in one write.
        let is_level = status.members.iter().map(|member| member.level).min() <= Some(status.level);
        if leads
            && is_level
            && let Err(error) = declare(&options, Store::to_bring).await
        {
            tracing::warn!(%error, "the modules' manifests are not declared");
        }
        // Without Cfg it manages nothing, but attaching would make its last status count.
        let is_fed = options.state.read(|fleet| fleet.revision().get() > 0);
        if !is_fed.await.unwrap_or_default() {
            continue;
        }
        if status.leader.is_some() {
            if !leads && let Err(error) = declare(&options, Store::to_add_beside).await {
                // A leader of an earlier release may not have what they build on.
                tracing::debug!(%error, "the manifests of this member's own modules are not \
                    declared");
            }
            register(&options).await;
        }
        peers.follow(&status.members, &options).await;
    }
}

/// Declares what is left to declare of the manifests that this member was built with.
async fn declare(
    options: &FeedOptions,
    left: fn(&Store, &[Manifest]) -> Option<Command>,
) -> Result<(), QuorumError> {
    let next = read(&*options.quorum, Consistency::Stale, |store| left(store, &options.manifests));
    let Some(command) = next.await? else { return Ok(()) };
    let proposal = Proposal {
        request: None,
        by: Some(By::engine(&options.node)),
        author: engine_at(&options.node),
        at: options.clock.wall(),
        command,
    };
    match options.quorum.propose(proposal).await? {
        Outcome::Applied { .. } => Ok(()),
        Outcome::Refused(refusal) => Err(QuorumError::Refused(refusal.to_string())),
    }
}

async fn register(options: &FeedOptions) {
    let me = options.node.clone();
    let known = options.state.read(move |fleet| {
        let declared = fleet.catalog().kinds().next().is_some();
        fleet.node(&me).is_some() || !declared
    });
    if known.await.unwrap_or(true) {
        return;
    }
    let author = engine_at(&options.node);
    let asked = Registration {
        node: &options.node,
        labels: &options.labels,
        author,
        member: &options.node,
    };
    if let Err(error) = asked.propose(&*options.quorum, options.clock).await {
        tracing::debug!(%error, "this member's node is not registered yet");
    }
}

/// The uplinks to the other members.
#[derive(Clone, Default)]
pub(crate) struct Peers(Arc<tokio::sync::Mutex<BTreeMap<Name, Peer>>>);

struct Peer {
    address: String,
    uplink: UplinkHandle,
    stop: CancellationToken,
}

impl Peers {
    /// Starts uplinks to members that are new or have moved, ends those to members that are gone.
    async fn follow(&self, members: &[Member], options: &FeedOptions) {
        let mut held = self.0.lock().await;
        let wanted: BTreeMap<&Name, &String> = members
            .iter()
            .filter(|member| member.name != options.node && !member.sync.is_empty())
            .map(|member| (&member.name, &member.sync))
            .collect();
        held.retain(|name, peer| {
            let keep = wanted.get(name).is_some_and(|address| **address == peer.address);
            if !keep {
                peer.stop.cancel();
            }
            keep
        });
        for (name, address) in wanted {
            if !held.contains_key(name) {
                held.insert(name.clone(), peer(name, address.clone(), options).await);
            }
        }
    }

    /// The uplinks as they are, by member.
    pub(crate) async fn observe(&self) -> BTreeMap<Name, Option<UplinkSnapshot>> {
        let mut seen = BTreeMap::new();
        for (name, peer) in self.0.lock().await.iter() {
            seen.insert(name.clone(), peer.uplink.observe());
        }
        seen
    }
}

async fn peer(toward: &Name, address: String, options: &FeedOptions) -> Peer {
    let stop = options.stop.child_token();
    let identity =
        Identity { node: options.node.clone(), role: Role::Member, labels: options.labels.clone() };
    let uplink = UplinkHandle::start(UplinkOptions {
        identity,
        parents: vec![Parent::at(&address)],
        state: options.state.clone(),
        reconciler: None,
        orders: options.orders.clone(),
        calls: None,
        shell: options.shell.clone(),
        toward: Some(toward.clone()),
        manifests: None,
        keep: None,
        tls: options.tls.clone(),
        above: None,
        installation: Some(options.installation),
        clock: options.clock,
        spans: Spans::default(),
        stop: stop.clone(),
    });
    Peer { address, uplink: uplink.await, stop }
}
