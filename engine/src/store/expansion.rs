//! How large a transaction becomes once its selectors and groups are expanded.
//!
//! A member checks this before it proposes or plans the transaction. Apply does not: it must accept
//! what earlier releases have logged.

use std::collections::BTreeMap;

use super::{
    Store, txn,
    workload::{spec::Spec, template::Template},
};
use crate::model::{
    command::{Op, Target, Txn},
    footprint::{EXPANDED_BYTES_MAX, Footprint, OBJECT_BYTES},
    id::{Name, Revision},
    object::{Object, ObjectRef},
    path::Path,
    state::State,
    time::Millis,
    workload::{FLAVOUR, GROUP},
};

/// Largest footprint to which an object may grow, in bytes. It must fit one frame to its node.
pub(super) const OBJECT_BYTES_MAX: usize = 15 << 20;
/// What a replica takes besides its template, in bytes: its status and the steward's records.
const REPLICA_BYTES: usize = 1_024;
/// What testing one object against a selector counts as, in bytes.
const SCAN_BYTES: usize = 16;

/// Why a transaction is too large.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Oversize {
    /// Its operations times their targets.
    #[error("the write expands to more than {EXPANDED_BYTES_MAX} bytes")]
    Write,
    /// One object.
    #[error("{0} would grow beyond the limit of {OBJECT_BYTES_MAX} bytes; unset other paths first")]
    Object(ObjectRef),
    /// Templates times replicas.
    #[error(
        "with {0}, the replicas of this write would take more than {EXPANDED_BYTES_MAX} bytes; \
         lower size or sizeMax, or use a smaller template"
    )]
    Replicas(ObjectRef),
}

impl Footprint for Op {
    /// For one target.
    fn footprint(&self) -> usize {
        OBJECT_BYTES
            + match self {
                Self::Put { labels, cfg, .. } => labels.footprint() + cfg.footprint(),
                Self::Merge { set, unset, .. } => set.footprint() + unset.footprint(),
                Self::Label { set, unset, .. } => set.footprint() + size_of_val(unset.as_slice()),
                Self::Delete { .. }
                | Self::Remove { .. }
                | Self::Release { .. }
                | Self::Now
                | Self::Undo { .. }
                | Self::Own { .. } => 0,
            }
    }
}

/// Whether an operation can reach objects that it does not name: by a selector, or as a template.
pub fn fans_out(op: &Op) -> bool {
    matches!(target(op), Some(Target::Matching { .. })) || shapes_replicas(op)
}

fn target(op: &Op) -> Option<&Target> {
    match op {
        Op::Merge { target, .. } | Op::Label { target, .. } => Some(target),
        _ => None,
    }
}

fn shapes_replicas(op: &Op) -> bool {
    let kind: &Name = match op {
        Op::Put { object, .. } | Op::Merge { target: Target::One(object), .. } => &object.kind,
        Op::Merge { target: Target::Matching { kind, .. }, .. } => kind,
        _ => return false,
    };
    [GROUP, FLAVOUR].contains(&kind.as_str())
}

/// The footprints of what a merge adds to an object and of what it replaces or unsets.
fn exchanged(object: &Object, set: &State, unset: &[Path]) -> (usize, usize) {
    let replaced = set.iter().filter_map(|(path, _)| Some((path, object.cfg.get(path.as_str())?)));
    let removed: BTreeMap<_, _> =
        unset.iter().flat_map(|path| object.cfg.under(path)).chain(replaced).collect();
    (
        set.footprint(),
        removed.iter().map(|(path, value)| path.footprint() + value.footprint()).sum(),
    )
}

impl Store {
    /// Refuses a transaction that expands beyond a limit. What is beyond one already may shrink.
    pub fn check_expansion(&self, txn: &Txn) -> Result<(), Oversize> {
        let (mut bytes, mut relabelled) = (0_usize, 0);
        let mut sizes = BTreeMap::new();
        for op in &txn.ops {
            let (objects, count): (Vec<_>, _) = match target(op) {
                None => (Vec::new(), 1),
                Some(Target::One(key)) => (self.find(key).into_iter().collect(), 1),
                Some(Target::Matching { kind, selector }) => {
                    let candidates = self.of_kind(kind.as_str()).count() + txn.ops.len();
                    bytes += candidates * SCAN_BYTES;
                    let objects: Vec<_> = self.matching(kind.as_str(), selector).collect();
                    // Earlier operations may have made more objects match.
                    let count = candidates.min(objects.len() + relabelled);
                    (objects, count)
                }
            };
            bytes = bytes.saturating_add(op.footprint().saturating_mul(count));
            if bytes > EXPANDED_BYTES_MAX {
                return Err(Oversize::Write);
            }
            let Op::Merge { set, unset, .. } = op else {
                relabelled += count;
                continue;
            };
            for object in objects {
                let (added, removed) = exchanged(object, set, unset);
                let size = sizes.entry(object.uid).or_insert_with(|| object.footprint());
                *size = (*size + added).saturating_sub(removed);
                if added > removed && *size > OBJECT_BYTES_MAX {
                    return Err(Oversize::Object(object.key.clone()));
                }
            }
        }
        if txn.ops.iter().any(shapes_replicas) { self.check_replicas(txn) } else { Ok(()) }
    }

    fn check_replicas(&self, txn: &Txn) -> Result<(), Oversize> {
        let (mut after, next) = (self.clone(), Revision::new(self.revision.get() + 1));
        let mut bytes = 0_usize;
        // If admission refuses it, the proposal reports why.
        for change in txn::apply(&mut after, next, Millis::ZERO, None, txn).unwrap_or_default() {
            let size = after.replica_bytes(change.object());
            if size > change.before().map_or(0, |before| self.replica_bytes(before)) {
                bytes = bytes.saturating_add(size);
            }
            if bytes > EXPANDED_BYTES_MAX {
                return Err(Oversize::Replicas(change.object().key.clone()));
            }
        }
        Ok(())
    }

    /// The footprint of all replicas of a group at its largest size, with those of nested groups.
    fn replica_bytes(&self, group: &Object) -> usize {
        if self.workload_kind(&group.key) != Some(GROUP) {
            return 0;
        }
        let template = Template::of(group, |key| self.find(key).map(AsRef::as_ref));
        let (Ok(spec), Ok(Some(template))) = (Spec::read(group), template) else { return 0 };
        let scheduled = spec.schedule.iter().map(|(_, _, size)| *size);
        let tracked = spec.track.as_ref().map(|_| spec.bounds.1);
        let count = scheduled.chain(tracked).fold(spec.size.max(spec.bounds.0), usize::max);
        let replica = template.specimen(group);
        let each = self.replica_bytes(&replica).saturating_add(REPLICA_BYTES + replica.footprint());
        each.saturating_mul(count)
    }
}
