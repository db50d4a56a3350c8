//! Finds what a rollback or an undo restores although neither its revision nor the present one has
//! it. For instances, that takes an evaluation of each version in between.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    sync::Arc,
    time::{Duration, Instant},
};

use kraken_engine::{
    model::{
        command::Former,
        dsc::Dsc,
        expression::Unknown,
        id::{Revision, Uid},
        manifest::NODE_KIND,
        object::Object,
        resource::{self, Followers},
        schema::Schema,
        state::State,
    },
    store::{
        Store,
        history::{self, Interim, Left, Passing, Past, Remains},
    },
};
use kraken_template::Expressions;

use super::history::Time;
use crate::{
    problem::Problem,
    v1::{
        evaluation::{Expander, Instances},
        warnings,
    },
};

/// Most writes whose instances are evaluated.
const INTERIM_VERSIONS_MAX: usize = 32;
/// How long that may take.
const INTERIM_TIMEOUT: Duration = Duration::from_secs(8);

type Seen = BTreeMap<Uid, Arc<Dsc>>;

/// What nodes are to restore, and what they cannot.
#[derive(Default)]
struct Found {
    former: Vec<Former>,
    remains: Remains,
}

impl Found {
    fn add(&mut self, node: Uid, Left { outlines, remains }: Left) {
        self.remains.add(remains);
        match self.former.last_mut() {
            _ if outlines.is_empty() => {}
            Some(last) if last.resources == outlines => last.nodes.push(node),
            _ => self.former.push(Former { profile: None, nodes: vec![node], resources: outlines }),
        }
    }
}

/// What has left a node, given its instances in each version.
fn left(schema: &Schema, prototypes: &BTreeSet<String>, versions: &[Instances]) -> Left {
    let mut left = Left::default();
    for prototype in prototypes {
        let mut all = Vec::<State>::new();
        for version in versions {
            all.push(match version.get(prototype) {
                None => State::new(),
                Some(Ok(instances)) => instances.clone(),
                // The node has kept what it had.
                Some(Err(Unknown::Failed(_))) => all.last().cloned().unwrap_or_default(),
                Some(Err(Unknown::Pending)) => {
                    left.remains.unrestored.insert(prototype.trim_matches('/').to_owned());
                    State::new()
                }
            });
        }
        left.add(schema, prototype, &all);
    }
    left
}

/// What a change of these prototypes restarts or reloads.
fn followers_of(schema: &Schema, cfg: &State, prototypes: &BTreeSet<String>) -> Followers {
    let can_refresh = |it: &str| schema.resource_type(it).is_some_and(|it| it.refresh);
    let mut all = resource::followers(cfg, can_refresh);
    all.retain(|source, _| prototypes.contains(source));
    all
}

impl Time {
    /// The instances that have come and gone; `None` if there are too many versions or nodes.
    fn left_instances(
        &self,
        (past, passing): (&Past, &Passing),
        wanted: &impl Fn(&Object) -> bool,
        seen: &Seen,
    ) -> Option<Found> {
        let deadline = Instant::now() + INTERIM_TIMEOUT;
        let in_time = || (Instant::now() < deadline).then_some(());
        let schema = self.store.catalog().node_schema();
        let schema = schema.filter(|_| passing.revisions.len() <= INTERIM_VERSIONS_MAX)?;
        let mut stores = vec![history::rolled_back(past, &self.store, wanted)?];
        for revision in &passing.revisions {
            in_time()?;
            stores.push(history::rolled_back(&self.past(*revision).ok()?, &self.store, wanted)?);
        }
        stores.push(self.store.clone());
        let mut stores: Vec<(Store, Expander)> =
            stores.into_iter().map(|it| (it, Expander::default())).collect();
        let (mut found, unseen) = (Found::default(), Dsc::new());
        for node in self.store.of_kind(NODE_KIND) {
            in_time()?;
            let dsc = seen.get(&node.uid).map_or(&unseen, |it| it);
            let mut followers = Vec::new();
            let versions = stores.iter_mut().map(|(store, expander)| {
                let Some(node) = store.object(node.uid).map(|it| store.effective(it)) else {
                    return Instances::new();
                };
                followers.extend(followers_of(schema, &node.cfg, &passing.prototypes));
                let own =
                    Expressions::of(schema, &node, dsc).only(|it| passing.prototypes.contains(it));
                expander.expand(schema, &node.cfg, own.narrowed(&node.cfg))
            });
            let mut left = left(schema, &passing.prototypes, &versions.collect::<Vec<_>>());
            for (prototype, followers) in followers {
                left.add_followers(&prototype, &followers);
            }
            found.add(node.uid, left);
        }
        Some(found)
    }

    /// How objects were at a revision, what the wanted ones have enforced only since then, and
    /// warnings about the part of that which cannot be restored. Blocks.
    pub(super) fn interim(
        &self,
        at: Revision,
        wanted: impl Fn(&Object) -> bool,
        seen: &Seen,
    ) -> Result<(Past, Vec<Former>, Vec<String>), Problem> {
        let (mut past, mut interim) = (Past::at(at), Interim::default());
        self.each(|record| {
            past.see(&record);
            interim.see(&record, at, &self.store, &wanted);
            ControlFlow::Continue(())
        })?;
        let (mut former, mut remains) = interim.former(&past, &self.store, &wanted);
        let passing = interim.passing(&past, &self.store, &wanted);
        // What an undo in between has restored, somebody else may have changed since.
        let evaluates = !passing.prototypes.is_empty() && !interim.has_undo();
        let found = evaluates.then(|| self.left_instances((&past, &passing), &wanted, seen));
        if let Some(found) = found.flatten() {
            former.extend(found.former);
            remains.add(found.remains);
        } else {
            let names = passing.prototypes.iter().map(|it| it.trim_matches('/').to_owned());
            remains.unrestored.extend(names);
        }
        Ok((past, former, warnings::of_interim(&remains, interim.has_overshot())))
    }
}
