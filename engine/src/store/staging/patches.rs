//! How the records of rollouts are written into effects.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    Entries, Record, Rollout, StagedChange, Staging, Trial,
    change::{Kind, Loss, Unit},
    history::History,
    undo::Edit,
};
use crate::{
    model::{
        id::{Name, Revision},
        staging::{RolloutProgress, Verdict},
    },
    store::patch::{
        Differ, Keyed, Mismatch, Patch, Patchable, Sources, patch_fields, patch_shared, patch_whole,
    },
};

patch_whole!(RolloutProgress, Verdict, Kind, Loss, Record, Arc<Entries>);
patch_shared!(BTreeSet<Unit>);
patch_fields!(Staging = Staging::default(), { sequence, held, rollouts, node_lists, is_migrated });
patch_fields!(Rollout = Rollout::default(), {
    revision, before, released, exposed, progress, is_paused, changes, edits, tolerated, guard,
    secrets, resumed_at, undone_at, hides_inputs, history, pending, unreached,
});
patch_fields!(StagedChange = StagedChange::default(), {
    write, kind, units, proven, proven_list, waiting, trials, exposed, progress, reverted, suspects,
    is_implicated, extended_by, returned, former_canaries, failed_before, leaving, removes,
    undoes_urgent,
});
patch_fields!(Trial = Trial::new(Revision::default(), Name::constant("unnamed")), {
    revision, name, verdict, is_final, had_failed, was_unusable, was_failing, has_local_fix,
    converged_at, loss, previous, overtaken,
});
patch_fields!(Edit = Edit { before: None, after: None }, { before, after });

impl Patchable for History {
    fn diff(old: Option<&Self>, new: &Self, differ: &mut Differ<'_>) -> Option<Patch> {
        Patchable::diff(old.map(|it| &it.0), &new.0, differ)
    }

    fn patch(old: Option<&Self>, patch: &Patch, sources: &Sources<'_>) -> Result<Self, Mismatch> {
        Patchable::patch(old.map(|it| &it.0), patch, sources).map(Self)
    }
}

impl Keyed for StagedChange {
    fn key(&self) -> impl Ord {
        (self.write, self.units.first())
    }
}

impl Keyed for Record {
    fn key(&self) -> impl Ord {
        self.revision
    }
}

impl<T: Patchable + Clone> Keyed for (Record, T) {
    fn key(&self) -> impl Ord {
        self.0.revision
    }
}
