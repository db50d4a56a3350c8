//! Has a program look, and reports what of that can be believed.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    future::pending,
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use kraken_actors::module::{Look, ObjectView};
use kraken_engine::model::{
    id::Uid,
    manifest::{Manifest, Type},
    path::{Path, Pattern},
    time::whole_ms,
};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::{
    session::{LOOK_TIMEOUT, Session},
    wire::{Seen, Shown},
};

/// Objects of one `discover`.
const OBJECTS_MAX: usize = 256;
/// Looks at an object that may fail in a row, before what was seen of it counts no more.
const MISSES_MAX: u8 = 3;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Discover<'a> {
    within_ms: u64,
    objects: Vec<Shown<'a>>,
}

#[derive(Deserialize)]
struct Discovered {
    seen: Vec<Option<Seen>>,
}

/// The looks of one run.
pub(super) struct Looks {
    types: Vec<(Pattern, Type)>,
    discovers: Vec<Pattern>,
    misses: RefCell<BTreeMap<Uid, u8>>,
    has_seen: Cell<bool>,
}

impl Looks {
    pub(super) fn of(manifest: &Manifest) -> Self {
        let paths = manifest.extensions.iter().flat_map(|it| &it.paths);
        Self {
            types: paths
                .filter_map(|it| Some((Pattern::new(&it.path).ok()?, it.value_type.clone())))
                .collect(),
            discovers: manifest.discovers.iter().flat_map(Pattern::new).collect(),
            misses: RefCell::default(),
            has_seen: Cell::new(false),
        }
    }

    fn discovers(&self, path: &Path) -> bool {
        self.discovers.iter().any(|pattern| pattern.matches(path).is_some())
    }

    /// What is to be reported of a look; nothing of one that fails, unless too many have.
    fn count(&self, object: &ObjectView, seen: Option<Seen>) -> Option<Seen> {
        let mut misses = self.misses.borrow_mut();
        let count = misses.remove(&object.uid).unwrap_or_default() + 1;
        if seen.is_some() {
            return seen;
        }
        if count < MISSES_MAX {
            misses.insert(object.uid, count);
            return None;
        }
        let paths = object.dsc.keys().filter(|path| self.discovers(path));
        Some(paths.map(|path| (path.clone(), None)).collect())
    }
}

impl Session {
    /// Looks that come while the program is busy wait as one. That is not the program's fault, so
    /// the host is answered in time all the same.
    pub(super) async fn poll(self: Rc<Self>, objects: Vec<Arc<ObjectView>>) {
        self.unseen.borrow_mut().extend(objects.into_iter().map(|object| (object.uid, object)));
        let own = self.clone();
        let looking = self.spawn(async move {
            while !own.unseen.borrow().is_empty() {
                let _turn = own.turns.acquire().await;
                let next = std::iter::from_fn(|| own.unseen.borrow_mut().pop_first());
                let objects: Vec<_> = next.take(OBJECTS_MAX).map(|(_, object)| object).collect();
                own.discover(&objects).await;
            }
        });
        if let Ok(Ok(None)) = timeout(LOOK_TIMEOUT + Duration::from_secs(1), looking).await {
            pending::<()>().await;
        }
    }

    /// Has the program look, in the caller's turn.
    pub(super) async fn discover(&self, objects: &[Arc<ObjectView>]) {
        if objects.is_empty() {
            return;
        }
        let (look, shown) =
            (self.kit.reporter.look(), objects.iter().map(|object| self.named.show(object)));
        let params = Discover { within_ms: whole_ms(LOOK_TIMEOUT), objects: shown.collect() };
        let seen = match self.ask("discover", params, LOOK_TIMEOUT).await {
            Ok(Discovered { seen }) if seen.len() == objects.len() => seen,
            Ok(Discovered { seen }) => {
                let (asked, told) = (objects.len(), seen.len());
                self.give_up(format!("it was polled for {asked} objects, but reported {told}"))
                    .await
            }
            Err(why) => {
                self.log.line(&format!("poll failed: {why}")).await;
                vec![None; objects.len()]
            }
        };
        let (sees, mut is_news) = (seen.iter().any(Option::is_some), !self.looks.has_seen.get());
        for (object, seen) in objects.iter().zip(seen) {
            if let Some(seen) = self.looks.count(object, seen) {
                is_news = true;
                self.report(&look, object.uid, seen).await;
            } else {
                self.kit.reporter.missed(object.uid);
            }
        }
        self.looks.has_seen.update(|has| has || sees);
        if is_news {
            let why = || {
                format!("its poll fails{}", crate::runtime::command::after_colon(&self.log.last()))
            };
            self.kit.reporter.cannot_look((!sees).then(why));
        }
    }

    /// A value that does not fit its path, or that holds a secret, counts as unknown.
    pub(super) async fn report(&self, look: &Look, uid: Uid, mut seen: Seen) {
        for (path, held) in &mut seen {
            let Some(value) = held else { continue };
            if !self.looks.discovers(path) {
                self.log.line(&format!("{path} is not reported: it is not in discovers")).await;
            }
            let types =
                self.looks.types.iter().filter(|(pattern, _)| pattern.matches(path).is_some());
            let fits = types
                .map(|(_, declared)| declared.check(value))
                .reduce(Result::or)
                .unwrap_or(Ok(()));
            let secret = self.log.is_betrayed_by(value).then(|| "it contains a secret".to_owned());
            if let Some(why) = secret.or(fits.err()) {
                self.log.line(&format!("{path} is not reported: {why}")).await;
                *held = None;
            }
        }
        look.saw(uid, seen).await;
    }
}
