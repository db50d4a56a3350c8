//! Watching: every change of Cfg in order, and the latest Dsc of each object.
//!
//! A list with the lines of a watch applied to it equals a fresh list, wherever the stream was
//! broken and resumed. Where that cannot be kept up, the stream ends or is refused.
//!
//! Cfg is ordered and can be resumed: from the last commits while they are kept, then from the
//! history. Past that the answer is 410, and the client lists again. Dsc is level-triggered: a line
//! shows an object as it is now, however often it changed. The first line is a bookmark: a client
//! that lists after it has missed nothing.
//!
//! A browser that has lost its stream comes again by itself, with the `id` of the last event that
//! it got. Where that is too old it is told so by a line, as by a problem it would end for good.

mod cursor;
mod past;
mod wanted;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures_util::{
    FutureExt as _,
    future::{BoxFuture, ready},
};
use kraken_actors::{
    dirty::Dirty,
    quorum::{Consistency, read},
    task,
};
use kraken_engine::{
    fleet::Fleet,
    model::{
        dsc::Dsc,
        id::{Epoch, Revision, Uid},
        object::ObjectRef,
    },
    plan::catalog::Catalog,
    store::{Change, Store, history::Replayed},
};
use kraken_types::view::{ObjectView, Setting, Shown, owner_in};
use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::{sleep, timeout};
use warp::{reply::Response, ws::Ws};

use self::{
    cursor::{Cursor, permissions},
    wanted::{Effect, Wanted},
};
use super::handlers::Handlers;
use crate::{
    problem::Problem,
    request::{
        Shared,
        access::Caller,
        call::Call,
        stream::{Gone, Lines, open_with_last_line},
        watch_buffer::{Next, Position, TooOld},
    },
    v1::fields::Chosen,
    wire::socket,
};

/// Most commits that are written to one client at a time.
const COMMITS_BATCH_MAX: usize = 16;
/// Most objects whose Dsc is read at a time.
const OBJECTS_BATCH_MAX: usize = 256;
/// What changes within this time is told once.
const COALESCE: Duration = Duration::from_millis(20);
/// How long the answer waits for the history to be read. After that the stream begins and the
/// reading goes on behind it: a client that gives up sooner would never catch up.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.follow("watch", watch);
}

/// One line of a watch.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "WatchLine")]
pub(crate) struct Line<'a> {
    r#type: Type,
    /// Which state of the object is told of: `cfg` or `dsc`.
    #[serde(skip_serializing_if = "Option::is_none")]
    state: Option<&'static str>,
    /// The revision that the stream has come to. More lines of the same write may follow.
    #[schemars(with = "u64")]
    revision: Revision,
    /// The history that revisions belong to; told where a stream begins and now and then.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<u64>")]
    epoch: Option<Epoch>,
    /// The value for `from` that continues the stream after this line. `LAGGED` has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    resume: Option<String>,
    /// Of a `DELETE`: true if the object still exists, and no longer matches the selector.
    #[serde(skip_serializing_if = "Option::is_none")]
    left: Option<bool>,
    /// The object, as it is now or was last.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<ObjectView>")]
    object: Option<&'a Chosen>,
}

/// What a line tells.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
#[schemars(inline)]
enum Type {
    Put,
    Delete,
    Bookmark,
    Lagged,
}

impl<'a> Line<'a> {
    /// A line that is about no object.
    fn mark(r#type: Type, at: Cursor) -> Self {
        let Cursor { epoch, revision, .. } = at;
        Self { r#type, state: None, revision, epoch, resume: None, left: None, object: None }
    }

    fn about(r#type: Type, state: &'static str, object: &'a Chosen, at: Cursor) -> Self {
        Self { state: Some(state), epoch: None, object: Some(object), ..Self::mark(r#type, at) }
    }
}

async fn watch(socket: Option<Ws>, mut call: Call) -> Result<Response, Problem> {
    socket::check(socket.as_ref(), &call.headers)?;
    if socket.is_some() {
        // A browser lets every page open one.
        call.check_origin()?;
    }
    let from = Cursor::take(&mut call)?;
    let comes_again = call.last_event_id()?.is_some();
    let wanted = Wanted::take(&mut call)?;
    std::mem::take(&mut call.query).done()?;
    let (shared, caller) = (call.shared.clone(), call.caller.clone());
    let revision = shared.confirmed_revision().await?;
    // Marks are gathered from here on: what the client lists after its first line is not missed.
    let dirty = if wanted.dsc { shared.api.state.watch_objects().await } else { Dirty::new() };
    // All that this server shows has come, or a watch would start with what the hub is about to
    // let go of and lag at once.
    shared.hub.reached(revision).await;
    let (position, revision) = shared.hub.start_at(revision);
    let epoch = Some(shared.api.quorum.epoch());
    let now = Cursor { epoch, revision, permissions: permissions(&shared, &caller)? };
    let mut beginning = match from {
        None => ready(Ok(Beginning::at(position))).boxed(),
        Some(from) => Beginning::after(from, now, shared.clone()).boxed(),
    };
    match timeout(ANSWER_WITHIN, &mut beginning).await {
        Ok(Err(problem)) if !(comes_again && is_gone(&problem)) => return Err(problem),
        Ok(begun) => beginning = ready(begun).boxed(),
        Err(_) => {}
    }
    let last_line = lagged_if_permissions_differ(shared.clone(), caller.clone(), now);
    let (lines, response) = open_with_last_line(&call, socket, last_line).await?;
    let at = Cursor { revision: from.map_or(revision, |from| from.revision), ..now };
    let shutdown = shared.shutdown.clone();
    let mut watcher = Watcher { shared, caller, wanted, lines, dirty, position, at };
    task::spawn(shutdown.run_until_cancelled_owned(async move {
        watcher.begin(beginning, revision).await?;
        if from.is_some() {
            watcher.mark_all().await?;
        }
        watcher.follow().await
    }));
    Ok(response)
}

fn is_gone(problem: &Problem) -> bool {
    matches!(problem, Problem::Gone { .. } | Problem::CannotResume { .. })
}

/// The last line of a stream whose client may now read other objects than it has listed.
fn lagged_if_permissions_differ(
    shared: Arc<Shared>,
    caller: Arc<Caller>,
    start: Cursor,
) -> impl FnOnce() -> Option<String> {
    move || {
        let differ = permissions(&shared, &caller).ok()? != start.permissions;
        let at = Cursor { revision: *shared.hub.moved().borrow(), ..start };
        serde_json::to_string(&Line::mark(Type::Lagged, at)).ok().filter(|_| differ)
    }
}

/// Where a watch begins.
struct Beginning {
    position: Position,
    /// What came before that and after what the client knows.
    missed: Vec<Replayed>,
}

impl Beginning {
    fn at(position: Position) -> Self {
        Self { position, missed: Vec::new() }
    }

    /// After a cursor, from the last commits or else from the history.
    async fn after(from: Cursor, now: Cursor, shared: Arc<Shared>) -> Result<Self, Problem> {
        from.check(now, &shared)?;
        let (from, hub) = (from.revision, &shared.hub);
        if let Ok(position) = hub.after(from) {
            return Ok(Self::at(position));
        }
        let (missed, until) = past::since(from, &shared).await?;
        let gone =
            |too_old: TooOld| Problem::Gone { from: from.get(), oldest: too_old.oldest.get() };
        Ok(Self { position: hub.after(until).map_err(gone)?, missed })
    }
}

/// One client that watches.
struct Watcher {
    shared: Arc<Shared>,
    caller: Arc<Caller>,
    wanted: Wanted,
    lines: Lines,
    dirty: Dirty<Uid>,
    position: Position,
    /// How far the client has been sent all of Cfg.
    at: Cursor,
}

/// Waits until a bookmark is due, and this member is known to have missed no write.
async fn next_bookmark(shared: Arc<Shared>) -> Result<(), Gone> {
    sleep(shared.limits.heartbeat).await;
    let revision = shared.recent_revision().await.map_err(|_| Gone)?;
    shared.hub.reached(revision).await;
    Ok(())
}

impl Watcher {
    async fn follow(&mut self) -> Result<(), Gone> {
        let mut moved = self.shared.hub.moved();
        let mut due = next_bookmark(self.shared.clone()).boxed();
        loop {
            moved.mark_unchanged();
            self.catch_up().await?;
            tokio::select! {
                () = self.lines.closed() => return Ok(()),
                changed = moved.changed() => changed.map_err(|_| Gone)?,
                () = self.marked() => {}
                confirmed = &mut due => {
                    confirmed?;
                    self.catch_up().await?;
                    self.bookmark().await?;
                    due = next_bookmark(self.shared.clone()).boxed();
                }
            }
        }
    }

    /// Writes the first line and what was missed; signs of life while that is still being read.
    async fn begin(
        &mut self,
        mut beginning: BoxFuture<'_, Result<Beginning, Problem>>,
        now: Revision,
    ) -> Result<(), Gone> {
        let mut pause = Duration::ZERO;
        let begun = loop {
            tokio::select! {
                biased;
                begun = &mut beginning => break begun,
                () = self.lines.closed() => return Err(Gone),
                () = sleep(pause) => self.bookmark().await?,
            }
            pause = self.shared.limits.heartbeat;
        };
        match begun {
            Ok(Beginning { position, missed }) => {
                self.position = position;
                self.bookmark().await?;
                for Replayed { revision, changes } in missed {
                    self.write_changes(revision, &changes).await?;
                }
                self.lines.flush().await
            }
            Err(problem) if is_gone(&problem) => {
                // A browser comes for what follows on that by itself.
                self.at.revision = now;
                self.lag().await
            }
            // The client comes again, and is told then.
            Err(_) => Err(Gone),
        }
    }

    /// Has the Dsc of all objects sent: no revision says which of it a client has missed.
    async fn mark_all(&mut self) -> Result<(), Gone> {
        if self.wanted.dsc {
            let store = self.store().await?;
            let objects = store.objects().filter(|object| self.wanted.takes(object));
            self.dirty.mark(objects.map(|object| object.uid));
        }
        Ok(())
    }

    /// The store as the client sees it, if that is not all of it. Ends the stream if the client's
    /// permissions are not those that it began with.
    async fn narrowed(&mut self) -> Result<Option<Box<Store>>, Gone> {
        let narrowed = self.lines.narrowed().await?.map(Box::new);
        let is_same = permissions(&self.shared, &self.caller) == Ok(self.at.permissions);
        if is_same { Ok(narrowed) } else { Err(Gone) }
    }

    /// The store as the client sees it.
    async fn store(&mut self) -> Result<Box<Store>, Gone> {
        if let Some(narrowed) = self.narrowed().await? {
            return Ok(narrowed);
        }
        let copy = |store: &Store| Box::new(store.clone());
        read(&*self.shared.api.quorum, Consistency::Stale, copy).await.map_err(|_| Gone)
    }

    async fn lag(&mut self) -> Result<(), Gone> {
        self.lines.write(Some(&self.at.event_id()), &Line::mark(Type::Lagged, self.at)).await?;
        self.lines.flush().await?;
        Err(Gone)
    }

    /// Writes all that has changed.
    async fn catch_up(&mut self) -> Result<(), Gone> {
        self.write_commits().await?;
        self.write_dsc().await?;
        self.lines.flush().await
    }

    /// Waits until something was seen, and a little more for what comes with it.
    async fn marked(&self) {
        self.dirty.marked().await;
        sleep(COALESCE).await;
    }

    async fn bookmark(&mut self) -> Result<(), Gone> {
        self.write(Line::mark(Type::Bookmark, self.at), self.at).await?;
        self.lines.flush().await
    }

    /// Writes a line after which the stream may be resumed from `resume`.
    async fn write(&mut self, line: Line<'_>, resume: Cursor) -> Result<(), Gone> {
        let line = Line { resume: Some(resume.to_string()), ..line };
        self.lines.write(Some(&resume.event_id()), &line).await
    }

    /// Writes all commits that have come. A watcher that fell behind is told so and ends.
    async fn write_commits(&mut self) -> Result<(), Gone> {
        loop {
            match self.shared.hub.since(self.position, COMMITS_BATCH_MAX) {
                Next::Lagged => return self.lag().await,
                Next::Commits(commits, _) if commits.is_empty() => return Ok(()),
                Next::Commits(commits, next) => {
                    for commit in &commits {
                        self.write_changes(commit.revision, &commit.changes).await?;
                    }
                    self.position = next;
                }
            }
        }
    }

    async fn write_changes(&mut self, revision: Revision, changes: &[Change]) -> Result<(), Gone> {
        // What is kept may run behind what was read: the client has listed this already.
        if revision <= self.at.revision {
            return Ok(());
        }
        let before = self.at;
        self.at.revision = revision;
        // Most writes are of no concern to most watchers.
        if changes.iter().all(|change| self.wanted.effect(change, None).is_none()) {
            return Ok(());
        }
        let narrowed = self.narrowed().await?;
        let effects = changes.iter().filter_map(|it| self.wanted.effect(it, narrowed.as_deref()));
        let mut effects = Vec::from_iter(effects);
        effects.sort_by_key(|(effect, _)| (*effect).min(Effect::Entered));
        let Wanted { cfg, dsc, .. } = self.wanted;
        if dsc {
            // Without lines of Cfg, those of Dsc are all that brings new labels.
            let due = effects.iter().filter(|(effect, _)| *effect == Effect::Entered || !cfg);
            self.dirty.mark(due.map(|(_, object)| object.uid));
        }
        effects.retain(|(effect, _)| cfg || *effect < Effect::Entered);
        let owners = self.owners(effects.iter().filter_map(|it| it.1.owner).collect()).await?;
        let nothing = (Catalog::default(), Dsc::new());
        let now = self.shared.api.clock.moment();
        let (state, shown) = if cfg { ("cfg", Shown::Cfg) } else { ("dsc", Shown::Dsc) };
        let setting = Setting { catalog: &nothing.0, shown, now };
        let count = effects.len();
        for (number, (effect, object)) in (1..).zip(effects) {
            let owner = object.owner.and_then(|owner| owners.get(&owner));
            let view = ObjectView::of(object, owner, &nothing.1, setting);
            let view = Chosen::of(view, self.wanted.fields.as_ref());
            let r#type = if effect < Effect::Entered { Type::Delete } else { Type::Put };
            let left = (effect == Effect::Left).then_some(true);
            let line = Line { left, ..Line::about(r#type, state, &view, self.at) };
            self.write(line, if number == count { self.at } else { before }).await?;
        }
        Ok(())
    }

    /// What owners are called.
    async fn owners(&mut self, uids: BTreeSet<Uid>) -> Result<BTreeMap<Uid, ObjectRef>, Gone> {
        if uids.is_empty() {
            return Ok(BTreeMap::new());
        }
        let store = self.store().await?;
        Ok(uids.into_iter().filter_map(|uid| owner_in(&store, uid)).collect())
    }

    /// Writes what the marked objects look like now. As in a list they come from the store: the
    /// fleet's copies lag behind it, and would bring back an object after its `DELETE`.
    async fn write_dsc(&mut self) -> Result<(), Gone> {
        let marked: Vec<Uid> = self.dirty.take().into_iter().collect();
        for some in marked.chunks(OBJECTS_BATCH_MAX) {
            let store = self.store().await?;
            let objects = some.iter().filter_map(|uid| store.object(*uid));
            let objects = Vec::from_iter(objects.filter(|it| self.wanted.takes(it)).cloned());
            if objects.is_empty() {
                continue;
            }
            let look = move |fleet: &Fleet| {
                Vec::from_iter(objects.into_iter().map(|it| (fleet.shown_dsc(&it), it)))
            };
            let seen = self.shared.api.state.read(look).await.map_err(|_| Gone)?;
            let now = self.shared.api.clock.moment();
            let setting = Setting { catalog: store.catalog(), shown: Shown::Dsc, now };
            for (dsc, object) in &seen {
                let owner = object.owner.and_then(|owner| owner_in(&store, owner));
                let view = ObjectView::of(object, owner.as_ref().map(|it| &it.1), dsc, setting);
                let view = Chosen::of(view, self.wanted.fields.as_ref());
                self.write(Line::about(Type::Put, "dsc", &view, self.at), self.at).await?;
            }
        }
        Ok(())
    }
}
