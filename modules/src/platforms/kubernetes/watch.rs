//! One watch for each collection in use, shared by all placements. It tells only which objects to
//! read again. Whenever it ends, for a 410 as for anything else, it begins anew and all are read.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    rc::{Rc, Weak},
    time::Duration,
};

use futures_util::TryStreamExt as _;
use kraken_actors::task;
use kraken_engine::model::workload::resource::text;
use serde_json::Value as Json;
use tokio::{
    sync::Notify,
    time::{sleep, timeout},
};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{
    api::{Api, JSON},
    job::Outcome,
    object::LABEL,
};
use crate::runtime::web::escaped;

const METADATA_ONLY: &str =
    "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1,application/json";
/// How long one request lasts: a bound on what a connection hides that has died in silence.
const LIFE: Duration = Duration::from_mins(5);
/// The pause after one has ended; after failures it doubles, up to the second.
const PAUSES: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(8));

type Readers = RefCell<BTreeMap<String, Vec<Weak<Interest>>>>;

pub(super) struct Watch {
    readers: Rc<Readers>,
    _task: DropGuard,
}

/// That somebody wants to know when one object changes.
pub(super) struct Interest {
    /// Counts what was heard of it.
    pub(super) news: Cell<u64>,
    /// The uid and result of a finished Job, which may be gone before it can be read.
    pub(super) job: RefCell<Option<(String, Outcome)>>,
    wake: Rc<Notify>,
    _watch: Rc<Watch>,
}

fn tell<'a>(readers: impl IntoIterator<Item = &'a Vec<Weak<Interest>>>) {
    for reader in readers.into_iter().flatten().filter_map(Weak::upgrade) {
        reader.news.update(|count| count + 1);
        reader.wake.notify_one();
    }
}

async fn follow(api: &Api, collection: &str, readers: &Readers) -> Option<()> {
    // From what the server has cached: without a version it first waits for its cache to catch up,
    // which on an older etcd lasts until the collection changes.
    let path = format!(
        "{collection}?watch=true&resourceVersion=0&labelSelector={}&timeoutSeconds={}",
        escaped(LABEL),
        LIFE.as_secs() - 10
    );
    let accept = if collection.ends_with("/jobs") { JSON } else { METADATA_ONLY };
    let answer = Box::pin(api.stream(&path, accept)).await;
    if let Ok((429 | 500.., Some(pause))) =
        answer.as_ref().map(|it| (it.head.status.as_u16(), it.retry_after()))
    {
        sleep(pause).await;
    }
    // Also after a failure: an account that may not watch is served by reading now and then.
    tell(readers.borrow().values());
    let mut lines = answer.ok().filter(|answer| answer.head.status == 200)?.lines();
    while let Some(line) = lines.try_next().await.ok()? {
        let event = serde_json::from_str::<Json>(&line).ok().filter(|it| it["type"] != "ERROR")?;
        let (meta, readers) = (&event["object"]["metadata"], readers.borrow());
        let readers = readers.get(&escaped(text(&meta["name"])));
        if let Some(outcome) = Outcome::of(&event["object"]) {
            for reader in readers.into_iter().flatten().filter_map(Weak::upgrade) {
                reader.job.replace(Some((text(&meta["uid"]).to_owned(), outcome.clone())));
            }
        }
        tell(readers);
    }
    Some(())
}

async fn keep(api: Rc<Api>, collection: String, readers: Rc<Readers>) {
    let mut pause = PAUSES.0;
    loop {
        let begun = tokio::time::Instant::now();
        drop(timeout(LIFE, Box::pin(follow(&api, &collection, &readers))).await);
        readers.borrow_mut().retain(|_, those| {
            those.retain(|it| it.strong_count() > 0);
            !those.is_empty()
        });
        pause = if begun.elapsed() > PAUSES.1 { PAUSES.0 } else { PAUSES.1.min(pause * 2) };
        sleep(pause).await;
    }
}

impl Api {
    pub(super) fn watch(self: &Rc<Self>, path: &str, wake: &Rc<Notify>) -> Rc<Interest> {
        let ((collection, name), mut watches) =
            (path.rsplit_once('/').unwrap_or_default(), self.watches.borrow_mut());
        let watch = watches.get(collection).and_then(Weak::upgrade).unwrap_or_else(|| {
            let (readers, end) = (Rc::<Readers>::default(), CancellationToken::new());
            task::spawn_local(end.clone().run_until_cancelled_owned(keep(
                self.clone(),
                collection.to_owned(),
                readers.clone(),
            )));
            let watch = Rc::new(Watch { readers, _task: end.drop_guard() });
            watches.retain(|_, held| held.strong_count() > 0);
            watches.insert(collection.to_owned(), Rc::downgrade(&watch));
            watch
        });
        let interest = Rc::new(Interest {
            news: Cell::new(0),
            job: RefCell::default(),
            wake: wake.clone(),
            _watch: watch.clone(),
        });
        watch
            .readers
            .borrow_mut()
            .entry(name.to_owned())
            .or_default()
            .push(Rc::downgrade(&interest));
        interest
    }
}
