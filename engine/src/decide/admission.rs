//! The whole admission of a write: the store's rules, and then the guards, which judge its result.
//!
//! Guards protect against mistakes of people and their programs, and may read the actual state. The
//! leader runs them in the order of the log, so two writes cannot both count on the same state.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    pin::Pin,
    sync::Arc,
};

use super::{
    hazards,
    staging::{Facts, may_unguard, repeated_by, unguarded_by},
    typos,
};
use crate::{
    model::{
        command::{Command, Op, Outcome, Proposal, Refusal, Txn},
        dsc::Dsc,
        id::{Name, Revision, Term, Uid},
        security::Proof,
        time::Millis,
    },
    store::{Applied, Change, HALT_PATH, Store},
};

/// The paths of an image that name its files. The first two are required.
const IMAGE_FILES: [&str; 6] = [
    "/kernel/sha256",
    "/initrd/sha256",
    "/root/sha256",
    "/kernel/bytes",
    "/initrd/bytes",
    "/root/bytes",
];

/// What guards read besides the store.
#[derive(Debug, Clone, Default)]
pub struct Observations {
    /// The actual state.
    pub seen: BTreeMap<Uid, Arc<Dsc>>,
    /// The members of the quorum.
    pub members: BTreeSet<Name>,
}

/// Reads the actual state for the leader's guards; `None` if that is not possible now.
pub type Observer = Arc<dyn Fn() -> Reading + Send + Sync>;
type Reading = Pin<Box<dyn Future<Output = Option<BTreeMap<Uid, Arc<Dsc>>>> + Send>>;

/// Whether [`admit`] reads what is observed. If not, it does the same as [`Store::admit`].
pub fn is_guarded(store: &Store, proposal: &Proposal) -> bool {
    guarded_txn(store, proposal).is_some()
}

fn guarded_txn<'a>(store: &Store, proposal: &'a Proposal) -> Option<Cow<'a, Txn>> {
    proposal.by.as_ref().filter(|it| it.proof != Proof::Engine)?;
    let txn = match &proposal.command {
        Command::Txn(txn) => Cow::Borrowed(txn),
        Command::Packed(packed) => Cow::Owned(packed.unpack()),
        _ => return None,
    };
    let is_sensitive = |op: &Op| match op {
        Op::Put { cfg, .. } | Op::Merge { set: cfg, .. } => {
            cfg.get(HALT_PATH).is_some() || op.kind().is_some_and(is_image)
        }
        _ => false,
    };
    let may_pass_stages = || {
        if txn.is_urgent() {
            store.repeated_writes(&txn).next().is_some()
        } else {
            may_unguard(store, &txn)
        }
    };
    let is_new = || proposal.request.as_ref().is_none_or(|it| store.answer(it).is_none());
    let is_due = txn.ops.iter().any(is_sensitive)
        || hazards::may_have(&txn)
        || typos::may_have(store, &txn)
        || may_pass_stages();
    (is_due && is_new()).then_some(txn)
}

/// Runs a proposal through the rules and the guards. A refusal leaves the store as it was.
pub fn admit(
    store: &mut Store,
    observed: &Observations,
    (index, term): (Revision, Term),
    proposal: &Proposal,
) -> Applied {
    let Some(txn) = guarded_txn(store, proposal) else { return store.admit(index, term, proposal) };
    let before = store.clone();
    let mut applied = store.admit(index, term, proposal);
    let Outcome::Applied { warnings, .. } = &mut applied.outcome else { return applied };
    let judged = before.view_of(proposal).and_then(|view| {
        let [old, new] = [&before, &*store]
            .map(|it| view.clone().map_or_else(|| it.clone(), |view| it.seen_by(view)));
        let facts = Facts::of(&old, &observed.seen, proposal.at);
        protect_members(&old, &observed.members, &applied.changes)?;
        keep_images(&applied.changes)?;
        let warning = judge(facts, &txn, &new, &applied.changes).map_err(Refusal::Hazard)?;
        // Nodes that the writer cannot read count too.
        let typo = typos::find(&txn, &before, store);
        typo.map_or(Ok(warning), |why| {
            Err(Refusal::Hazard(if old.shows_all() { why } else { old.redact(&why) }))
        })
    });
    match judged {
        Ok(warning) => warnings.extend(warning),
        Err(refusal) => {
            *store = before;
            return Applied::unchanged(Outcome::Refused(refusal));
        }
    }
    applied
}

/// Admits a command on a copy of the store, for a plan. The copy's view limits the permissions.
pub fn rehearse(
    copy: &mut Store,
    observed: &Observations,
    command: Command,
    at: Millis,
) -> Applied {
    let next = Revision::new(copy.revision().get().saturating_add(1));
    admit(copy, observed, (next, Term::default()), &Proposal::trial(command, at))
}

/// A member shuts itself down at its temperature limit without asking the leader, so the quorum
/// guard cannot hold it back. Only an admin may set that limit.
fn protect_members(
    store: &Store,
    members: &BTreeSet<Name>,
    changes: &[Change],
) -> Result<(), Refusal> {
    let Some(view) = store.restricted_view() else { return Ok(()) };
    let sets_limit = |change: &&Change| {
        let (node, old) = (change.object(), change.before().and_then(|it| it.cfg.get(HALT_PATH)));
        matches!(change, Change::Put { .. })
            && node.key.is_node()
            && members.contains(&node.key.name)
            && node.cfg.get(HALT_PATH).is_some_and(|new| old != Some(new))
    };
    changes.iter().find(sets_limit).map_or(Ok(()), |it| {
        Err(Refusal::Forbidden(format!(
            "{} may not write {HALT_PATH} of {}: on a member only an admin may",
            view.subject,
            it.object().key
        )))
    })
}

fn is_image(kind: &Name) -> bool {
    kind.as_str() == "image"
}

/// The image that a node names must stay what it was.
fn keep_images(changes: &[Change]) -> Result<(), Refusal> {
    let replaces_files = |change: &&Change| {
        change.before().filter(|it| is_image(&it.key.kind)).is_some_and(|old| {
            IMAGE_FILES[..2].iter().all(|it| old.cfg.get(it).is_some())
                && IMAGE_FILES.iter().any(|it| old.cfg.get(it) != change.object().cfg.get(it))
        })
    };
    let changed = changes.iter().find(replaces_files);
    changed.map_or(Ok(()), |it| Err(Refusal::ImageChanged(it.object().key.clone())))
}

/// The reason to refuse a write, or else a warning about it.
fn judge(
    facts: Facts<'_>,
    txn: &Txn,
    after: &Store,
    changes: &[Change],
) -> Result<Option<String>, String> {
    if let Some(why) = hazards::find(facts, txn, after, changes) {
        return Err(why);
    }
    if txn.is_urgent() {
        // `--now` skips only the stages of its own changes.
        let Some(revision) = repeated_by(facts, txn) else { return Ok(None) };
        let text = format!(
            "revision {revision} has already written some of these values, and keeps its stages; \
             to skip them, run `kraken rollout undo --revision {revision}`, and then this write \
             again"
        );
        return if changes.is_empty() { Err(text) } else { Ok(Some(text)) };
    }
    let found = may_unguard(facts.store, txn).then(|| unguarded_by(facts, after, changes));
    let Some(found) = found.flatten() else { return Ok(None) };
    let steps = format!("the changes that policy {} holds back", found.policy);
    if found.is_meant {
        return Ok(Some(format!("this write releases {steps}")));
    }
    Err(format!(
        "it would release {steps}; finish or undo that rollout first, delete the policy in a write \
         of its own, or add --now"
    ))
}
