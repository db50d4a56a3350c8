//! Turns objects that were read into the views of a response.

use std::{collections::BTreeMap, sync::Arc};

use kraken_engine::{
    explain::Scene,
    fleet::Fleet,
    model::{
        dsc::Dsc,
        footprint::Footprint as _,
        id::{Revision, Uid},
        object::{Object, ObjectRef},
        time::Moment,
    },
    plan::catalog::Catalog,
    store::Store,
};
use kraken_types::{
    json::nest,
    view::{ObjectView, Setting, Shown, owner_in},
};
use serde_json::{Value as Json, json};

use crate::{
    problem::Problem,
    request::call::Call,
    v1::{
        evaluation::{Evaluator, has_prototypes},
        fields::{Chosen, Fields},
    },
    wire::offload::offload,
};

/// So many objects are shown at once.
const OBJECTS_FEW: usize = 256;

/// Objects as they were read, with all that it takes to show them.
pub(crate) struct Found {
    pub(crate) revision: Revision,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) objects: Vec<Arc<Object>>,
    pub(crate) owners: BTreeMap<Uid, ObjectRef>,
    /// For the views that show effective Cfg.
    pub(crate) store: Option<(Box<Store>, Inheritance)>,
}

/// How a view shows what nodes inherit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Inheritance {
    /// `view=merged`: as part of their Cfg.
    Merged,
    /// `view=effective`: beside it, with the origin of each value.
    Effective,
}

impl Inheritance {
    pub(super) fn of(call: &Call) -> Option<Self> {
        let views = [("merged", Self::Merged), ("effective", Self::Effective)];
        views.into_iter().find(|it| call.query.is("view", it.0)).map(|it| it.1)
    }
}

impl Found {
    pub(super) fn inheriting(self, store: &Store, how: Option<Inheritance>) -> Self {
        Self { store: how.map(|how| (Box::new(store.clone()), how)), ..self }
    }

    pub(crate) fn of(store: &Store, objects: Vec<Arc<Object>>) -> Self {
        let owners = objects.iter().filter_map(|object| owner_in(store, object.owner?));
        Self {
            revision: store.revision(),
            catalog: store.catalog().clone(),
            owners: owners.collect(),
            objects,
            store: None,
        }
    }

    /// Shows the objects, or some of their fields, with what this member has seen of them.
    /// `keep` takes each view as it is made: a tree of JSON is many times larger than its text.
    pub(crate) async fn show<T: Send + 'static>(
        self,
        call: &Call,
        (shown, fields): (Shown, Option<Fields>),
        keep: fn(Chosen) -> T,
    ) -> Result<Vec<T>, Problem> {
        let shown = fields.as_ref().map_or(shown, |fields| fields.narrow(shown));
        let store = self.store.as_ref().map(|it| &*it.0);
        call.admit_bytes(self.objects.iter().map(|it| footprint(it, store)).sum()).await?;
        let api = &call.shared.api;
        let seen: Vec<Arc<Dsc>> = match shown {
            Shown::Cfg => vec![Arc::default(); self.objects.len()],
            Shown::Both | Shown::Dsc | Shown::Merged => {
                let objects = self.objects.clone();
                let look =
                    move |fleet: &Fleet| objects.iter().map(|it| fleet.shown_dsc(it)).collect();
                api.state.read_current(look).await?
            }
        };
        let now = api.clock.moment();
        if seen.len() <= OBJECTS_FEW && self.store.is_none() && !call.turn.initialized() {
            return Ok(self.views(&seen, (shown, fields.as_ref()), now, keep));
        }
        offload(move || self.views(&seen, (shown, fields.as_ref()), now, keep)).await
    }

    fn views<T>(
        &self,
        seen: &[Arc<Dsc>],
        (shown, fields): (Shown, Option<&Fields>),
        now: Moment,
        keep: fn(Chosen) -> T,
    ) -> Vec<T> {
        let setting = Setting { catalog: &self.catalog, shown, now };
        let keeps = |field: &str, head: &str| fields.is_none_or(|it| it.has_below(field, head));
        let view = |(object, dsc): (&Arc<Object>, &Arc<Dsc>)| {
            let owner = object.owner.and_then(|owner| self.owners.get(&owner));
            let view = |object| ObjectView::filtered(object, owner, dsc, setting, keeps);
            let Some((store, how)) = &self.store else { return Chosen::of(view(object), fields) };
            let effective = store.effective(object);
            if *how == Inheritance::Merged {
                return Chosen::of(ObjectView::of(&effective, owner, dsc, setting), fields);
            }
            // Evaluating takes a process, and a list may have thousands of nodes.
            let is_alone = self.objects.len() == 1;
            let effective = if is_alone { evaluated(store, effective, dsc) } else { effective };
            let view = ObjectView { state: Some(nest(effective.own_values())), ..view(object) };
            let (chosen, has_origins) =
                (Chosen::of(view, fields), fields.is_none_or(|it| it.has("origins")));
            let Some(Json::Object(mut all)) = has_origins.then(|| json!(chosen)) else {
                return chosen;
            };
            all.insert("origins".to_owned(), json!(store.origins(&object.cfg, &effective.cfg)));
            Chosen::Part(all)
        };
        self.objects.iter().zip(seen).map(view).map(keep).collect()
    }
}

/// An object with instances in place of its prototypes. Blocks.
fn evaluated(store: &Store, object: Arc<Object>, dsc: &Arc<Dsc>) -> Arc<Object> {
    if !has_prototypes(&object.cfg) {
        return object;
    }
    let scene = Scene::new(store.clone(), BTreeMap::from([(object.uid, dsc.clone())]));
    Evaluator::new(&scene).evaluate(object)
}

/// The size of an object; with a store, also of what it inherits.
pub(super) fn footprint(object: &Object, store: Option<&Store>) -> usize {
    object.footprint() + store.and_then(|it| it.effective_cfg(object)).footprint()
}
