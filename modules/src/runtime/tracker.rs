//! The actor of the modules that look after many objects, each by itself: one that is slow to
//! answer holds up no other.

use std::{cell::RefCell, collections::BTreeMap, rc::Rc, sync::Arc, time::Duration};

use actix::{Actor, Context, Handler, ResponseFuture};
use kraken_actors::{
    module::{ConfigureError, Kit, Look, Module, Mutate, MutateError, ObjectView, Poll, Stopping},
    task,
};
use kraken_engine::model::{
    id::Uid,
    manifest::Manifest,
    path::Path,
    value::{LIST_ITEMS_MAX, Value},
    workload::DIGEST,
};
use serde::de::DeserializeOwned;
use tokio::{sync::Notify, time::Instant};
use tokio_util::sync::{CancellationToken, DropGuard};

/// An object is not here any more when it has been in no poll for so long, and for so many polls:
/// time alone passes also while the agent is stopped.
const GONE_AFTER: (Duration, u64) = (Duration::from_secs(15), 3);

/// The logic of a module whose actor is a [`Tracker`].
///
/// All methods run on the module's thread, so they may use `RefCell` and must not block. `look` and
/// `mutate` may run concurrently for one object.
pub trait Backend: Sized + 'static {
    /// The table `[modules.NAME]` of the node's configuration.
    type Config: DeserializeOwned + Default + Send + 'static;
    /// The state that is kept in memory for each object.
    type State: Default + 'static;

    /// The module's paths and mutations. Set a [poll interval](Manifest::poll): the tracker learns
    /// from polls which objects still exist.
    fn manifest() -> Manifest;

    /// Creates the backend.
    fn new(config: Self::Config, kit: Kit) -> Self;

    /// Whether to observe an object. By default all are observed.
    fn selects(_object: &ObjectView) -> bool {
        true
    }

    /// Observes one object and reports its actual state.
    fn look(&self, object: &Tracked<Self::State>) -> impl Future<Output = ()>;

    /// Executes one mutation. The future is dropped when the attempt is cancelled.
    fn mutate(
        &self,
        object: &Tracked<Self::State>,
        request: &Mutate,
    ) -> impl Future<Output = Result<(), MutateError>>;

    /// Cleans up after an object that was deleted, or that another node now handles.
    fn forget(&self, _object: &Tracked<Self::State>) -> impl Future<Output = ()> {
        async {}
    }

    /// Cleans up when the node shuts down.
    fn shut_down(&self, _objects: Vec<Rc<Tracked<Self::State>>>) -> impl Future<Output = ()> {
        async {}
    }
}

/// An object and the backend's state for it.
pub struct Tracked<S> {
    view: RefCell<Arc<ObjectView>>,
    /// When the tracker first saw the object.
    pub since: Instant,
    /// Notify this to have the object observed again before the next poll.
    pub wake: Rc<Notify>,
    /// The backend's state for the object.
    pub state: S,
}

struct Entry<S> {
    tracked: Rc<Tracked<S>>,
    polled: (Instant, u64),
    _looks: DropGuard,
}

/// A module actor that observes each object in its own task, so that a slow one delays no other.
pub struct Tracker<B: Backend> {
    backend: Rc<B>,
    entries: BTreeMap<Uid, Entry<B::State>>,
    polls: u64,
}

impl<S> Tracked<S> {
    /// The object's latest desired and actual state.
    pub fn view(&self) -> Arc<ObjectView> {
        self.view.borrow().clone()
    }
}

/// Reports values like [`Look::saw`], with paths as strings. Invalid paths are skipped.
pub async fn report(
    look: &Look,
    uid: Uid,
    values: impl IntoIterator<Item = (impl AsRef<str>, Option<Value>)>,
) {
    look.saw(
        uid,
        values.into_iter().filter_map(|(path, value)| Some((Path::new(path).ok()?, value))),
    )
    .await;
}

/// Strings as a value of Dsc, as many as fit; no value if there are none.
pub(crate) fn list(items: Vec<String>) -> Option<Value> {
    (!items.is_empty()).then(|| items.into_iter().take(LIST_ITEMS_MAX).map(Value::from).collect())
}

/// Whether an object is of a built-in kind, and not of a user's kind with the same name.
pub(crate) fn is_workload(object: &ObjectView) -> bool {
    object.cfg(DIGEST).is_some()
}

impl<B: Backend> Tracker<B> {
    pub(crate) fn new(backend: B) -> Self {
        Self { backend: Rc::new(backend), entries: BTreeMap::new(), polls: 0 }
    }

    fn track(&mut self, view: &Arc<ObjectView>) -> Rc<Tracked<B::State>> {
        let polled = (Instant::now(), self.polls);
        let entry = self.entries.entry(view.uid).or_insert_with(|| {
            let tracked = Rc::new(Tracked {
                view: RefCell::new(view.clone()),
                since: polled.0,
                wake: Rc::default(),
                state: <_>::default(),
            });
            let (backend, own, end) =
                (self.backend.clone(), tracked.clone(), CancellationToken::new());
            task::spawn_local(end.clone().run_until_cancelled_owned(async move {
                loop {
                    own.wake.notified().await;
                    Box::pin(backend.look(&own)).await;
                }
            }));
            Entry { tracked, polled, _looks: end.drop_guard() }
        });
        entry.polled = polled;
        entry.tracked.view.replace(view.clone());
        entry.tracked.clone()
    }
}

impl<B: Backend> Module for Tracker<B> {
    type Config = B::Config;

    fn manifest() -> Manifest {
        B::manifest()
    }

    fn build(config: B::Config, kit: Kit) -> Result<Self, ConfigureError> {
        Ok(Self::new(B::new(config, kit)))
    }

    fn shutdown(&mut self, why: Stopping) -> ResponseFuture<()> {
        let (backend, all) = (
            self.backend.clone(),
            std::mem::take(&mut self.entries).into_values().map(|it| it.tracked).collect(),
        );
        Box::pin(async move {
            if why == Stopping::Node {
                backend.shut_down(all).await;
            }
        })
    }
}

impl<B: Backend> Actor for Tracker<B> {
    type Context = Context<Self>;
}

impl<B: Backend> Handler<Poll> for Tracker<B> {
    type Result = ();

    fn handle(&mut self, poll: Poll, _: &mut Context<Self>) {
        self.polls += 1;
        for view in poll.objects.iter().filter(|view| B::selects(view)) {
            self.track(view).wake.notify_one();
        }
        let is_gone = |_: &Uid, it: &mut Entry<_>| {
            self.polls - it.polled.1 > GONE_AFTER.1 && it.polled.0.elapsed() > GONE_AFTER.0
        };
        for (_, Entry { tracked, .. }) in self.entries.extract_if(.., is_gone) {
            let backend = self.backend.clone();
            task::spawn_local(async move { backend.forget(&tracked).await });
        }
    }
}

impl<B: Backend> Handler<Mutate> for Tracker<B> {
    type Result = ResponseFuture<Result<(), MutateError>>;

    fn handle(&mut self, ask: Mutate, _: &mut Context<Self>) -> Self::Result {
        let (backend, tracked) = (self.backend.clone(), self.track(&ask.object));
        Box::pin(async move {
            ask.cancel
                .run_until_cancelled(Box::pin(backend.mutate(&tracked, &ask)))
                .await
                .unwrap_or(Err(MutateError::Cancelled))
        })
    }
}
