//! What the steward would do, for plans. It is the very decision, of which nothing is carried out.

use std::collections::BTreeMap;

use super::{Roster, Steward, World, noting::is_homeless};
use crate::{
    decide::group::{Scope, preview::departure},
    model::id::{Term, Uid},
};

impl Steward {
    /// What would be done for each of these objects, a line for each sort of move.
    pub fn foresee(world: &World<'_>, uids: &[Uid]) -> BTreeMap<Uid, Vec<String>> {
        let mut steward = Self::new(Term::default(), world.store);
        // A cluster may have come before the node that it is reached through.
        for _ in 0..2 {
            steward.to_note.extend(&steward.volatile);
            steward.catch_up(world, &mut { usize::MAX });
        }
        let lines = |uid: &Uid| {
            let object = world.store.object(*uid)?;
            steward.refresh(world, object);
            if is_homeless(world.store, object) {
                let (moves, report) = steward.house(world, object);
                return Some((*uid, vec![moves.told.into_keys().next().unwrap_or(report.reason)]));
            }
            if object.deleting && !steward.rosters.contains_key(uid) {
                return Some((*uid, departure(world, object)));
            }
            let Roster { group, members, .. } = steward.rosters.get_mut(uid)?;
            // Since when they are well is not known here.
            group.spec.steady_ms = 0;
            let (sites, places) = (&steward.sites, &mut steward.places);
            let objects = group.preview(members, Scope { world, sites, places, gate: None });
            let summary = group.foresee(members, Scope { world, sites, places, gate: None });
            Some((*uid, [summary, objects].concat()))
        };
        uids.iter().filter_map(lines).collect()
    }
}
