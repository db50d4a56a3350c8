//! Follows a change that a write moves to another profile, as by renaming its own. That changes no
//! node, but the new profile is no more proven than the old one.

use std::{collections::BTreeMap, sync::Arc};

use super::{StagedChange, change::Unit};
use crate::{
    model::{id::Name, inherit, object::Object},
    store::{Change, Store},
};

impl StagedChange {
    /// `pending` is where a waiting node, which enforces `held`, differs from its desired state.
    fn follow_sources(&mut self, held: &Object, pending: impl IntoIterator<Item = Unit>) {
        let sources: BTreeMap<_, Name> =
            pending.into_iter().filter_map(|it| Some(((it.0, it.2), it.1?))).collect();
        let mut follow = |(path, source, is_set): &Unit| {
            let new = source.as_ref().and(sources.get(&(path.clone(), *is_set)));
            let Some(new) = new.filter(|it| Some(*it) != source.as_ref()) else {
                return (path.clone(), source.clone(), *is_set);
            };
            let mut ids = held.cfg.texts(inherit::PROFILES);
            let version = ids.find(|it| it.split('@').next() == Some(new.as_str()));
            self.proven.entry(new.clone()).or_insert(version.map(str::to_owned));
            (path.clone(), Some(new.clone()), *is_set)
        };
        self.units = Arc::new(self.units.iter().map(&mut follow).collect());
    }
}

impl Store {
    /// Updates the staged changes after a write of profiles.
    pub(super) fn follow_sources(&mut self, written: &[Change]) {
        if !written.iter().any(|it| self.catalog.is_profile(&it.object().key.kind)) {
            return;
        }
        let mut rollouts = std::mem::take(&mut self.staging.rollouts);
        let changes = rollouts.values_mut().flat_map(|it| &mut it.changes);
        for change in changes.filter(|it| it.is_staged() && it.write < self.revision) {
            let both = |uid| self.staging.held.get(uid).zip(self.objects.get(uid));
            let first = change.waiting.iter().find_map(both);
            if let Some((held, node)) = first.filter(|_| !change.proven.is_empty()) {
                change.follow_sources(held, self.units(held, node));
            }
        }
        self.staging.rollouts = rollouts;
    }
}
