//! What a node takes back. At a path where none of its modules looks it sees nothing; but others
//! may hold what it said there in an earlier life, when one did, and would take that for what is.

use std::sync::Arc;

use super::{Fleet, Touched};
use crate::{
    model::{
        dsc::{Sighting, Stamp},
        id::Uid,
        link::is_session_path,
        manifest::SeenBy,
        path::{Path, Pattern},
        program::kind_manifest,
        time::Millis,
    },
    plan::catalog::{Catalog, is_engine_path},
};

impl Fleet {
    /// These are the paths at which modules of this node look.
    pub fn set_looks(&mut self, looks: Vec<Pattern>) {
        self.looks = Some(looks);
    }

    /// Forgets what was seen at the paths of programs that are withdrawn.
    pub(super) fn forget_withdrawn(&mut self, next: &Catalog) {
        let declared = self.catalog.declared();
        if !declared.contains_key(&kind_manifest().module)
            || declared.keys().all(|it| next.declared().contains_key(it))
        {
            return;
        }
        for (uid, dsc) in &mut self.dsc {
            let Some(object) = self.objects.get(uid) else { continue };
            let has = |catalog: &Catalog, path: &Path| {
                catalog
                    .kind(&object.key.kind)
                    .is_some_and(|kind| kind.schema.rule_at(path).is_some())
            };
            Arc::make_mut(dsc).retain(|path, _| has(next, path) || !has(&self.catalog, path));
        }
    }

    /// Whether no module of this node looks at a path.
    fn is_unseen(&self, path: &Path) -> bool {
        let is_own = is_engine_path(path) || is_session_path(path);
        let looks = self.looks.as_ref();
        !is_own && looks.is_some_and(|all| all.iter().all(|look| look.matches(path).is_none()))
    }

    /// Says of objects in its own charge that it sees nothing where something is asked that only it
    /// could see, unless it has said so.
    pub fn see_nothing(
        &mut self,
        objects: impl IntoIterator<Item = Uid>,
        stamp: &Stamp,
        now: Millis,
    ) -> Touched {
        let mut touched = Touched::default();
        for uid in objects {
            let unseen = self.unseen_of(uid).into_iter().map(|path| (path, None)).collect();
            touched.paths.extend(self.observe(uid, stamp, unseen, now).paths);
        }
        touched
    }

    fn unseen_of(&self, uid: Uid) -> Vec<Path> {
        let object = self.objects.get(&uid).filter(|object| object.is_in_charge_of(&self.me));
        let Some(object) = object else { return Vec::new() };
        let Some(kind) = self.catalog.kind(&object.key.kind) else { return Vec::new() };
        let is_mine = |path: &Path| {
            let rule = kind.schema.rule_at(path).filter(|rule| rule.discovered);
            rule.is_some_and(|rule| match rule.seen_by {
                SeenBy::Itself => object.is_hosted_by(&self.me),
                SeenBy::Parent => object.is_reached_via(&self.me),
                SeenBy::Control | SeenBy::Nobody => false,
            })
        };
        let is_said =
            |path: &Path| self.seen(uid).is_some_and(|dsc| dsc.get(path.as_str()).is_some());
        let asked = object.cfg.iter().map(|(path, _)| path);
        asked
            .filter(|path| is_mine(path) && self.is_unseen(path) && !is_said(path))
            .cloned()
            .collect()
    }

    /// Of what others tell, this node's own words at paths where it does not look any more.
    pub fn outlived(&self, told: &[(Uid, Vec<Sighting>)]) -> Vec<(Uid, Path)> {
        let mut outlived = Vec::new();
        for (uid, sightings) in told {
            let own = sightings.iter().filter(|(path, seen)| {
                seen.stamp.writer == self.me && seen.value.is_some() && self.is_unseen(path)
            });
            outlived.extend(own.map(|(path, _)| (*uid, path.clone())));
        }
        outlived
    }

    /// Takes back such words, as far as they are what is held.
    pub fn take_back(&mut self, words: Vec<(Uid, Path)>, stamp: &Stamp, now: Millis) -> Touched {
        let mut touched = Touched::default();
        for (uid, path) in words {
            let held = self.seen(uid).and_then(|dsc| dsc.get(path.as_str()));
            if held.is_some_and(|held| held.stamp.writer == self.me && held.value.is_some()) {
                touched.paths.extend(self.observe(uid, stamp, vec![(path, None)], now).paths);
            }
        }
        touched
    }
}
