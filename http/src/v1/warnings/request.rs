//! Commits a command and collects its warnings, by repeating its admission on the store before it.
//! A store that is read afterwards could have later writes too.
//!
//! That takes one more read of the quorum. A write of one plain object is therefore previewed
//! against this member's own state instead, and needs one only to confirm a warning.

use std::time::Duration;

use kraken_actors::quorum::Consistency;
use kraken_engine::{
    fleet::Fleet,
    model::{
        command::{Command, Op, Outcome, Proposal, Target},
        id::{Revision, Term, Uid},
        object::{Labels, Object, ObjectRef, OnDelete, Tenure},
        resource::dropped_revocations,
        shared_values::PackedTxn,
        state::State,
        time::Millis,
    },
    store::{Store, concerns_others},
};
use tokio::{runtime::Handle, time::timeout};

use super::{Edit, Scope, Write, instances, of_write, originals, unapplied};
use crate::{
    problem::Problem,
    request::call::{Call, Done},
    v1::comparisons::Asker,
    wire::offload::offload,
};

/// How long a write waits for a read that only serves its warnings.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// How long it waits to confirm the warnings that this member found in its own state.
const CONFIRM_TIMEOUT: Duration = Duration::from_millis(100);
/// Most paths of an object that is previewed, which happens under the store's lock.
const PREVIEW_PATHS_MAX: usize = 256;

/// Commits a command and returns its warnings too.
pub(crate) async fn propose(call: &Call, command: Command) -> Result<(Done, Vec<String>), Problem> {
    let scope = Scope::of_command(call, &command);
    let read = |consistency| call.read(consistency, |store| preview(store, &command, &scope));
    // `apply` reports what it removes even if this member lags behind.
    if call.path() != "/v1/apply"
        && let Ok(Some(mut warnings)) = read(Consistency::Stale).await
    {
        if !warnings.is_empty()
            && let Ok(Ok(Some(current))) =
                timeout(CONFIRM_TIMEOUT, read(Consistency::Linearizable)).await
        {
            warnings = current;
        }
        let (done, guarded) = call.propose_warned(command).await?;
        return Ok((done, [guarded, warnings].concat()));
    }
    // Boxed, or the future of every write would have room for copies of the store.
    Box::pin(propose_and_compare(call, command, scope)).await
}

async fn propose_and_compare(
    call: &Call,
    command: Command,
    scope: Scope,
) -> Result<(Done, Vec<String>), Problem> {
    let read = |consistency| async move {
        timeout(READ_TIMEOUT, call.read(consistency, Store::clone)).await.ok()?.ok()
    };
    let before = match read(Consistency::Linearizable).await {
        None => read(Consistency::Stale).await,
        current => current,
    };
    let copy = Proposal::trial(command.clone(), call.shared.api.clock.wall());
    let command = match command {
        Command::Txn(txn) if txn.ops.len() > 1 => offload(move || PackedTxn::pack(txn)).await?,
        command => command,
    };
    let (done, guarded) = call.propose_warned(command).await?;
    let (asker, state) = (Asker::of(call), call.shared.api.state.clone());
    let collect = move || {
        let before = before?;
        let mut after = before.clone();
        // Without a later revision, the write has changed nothing or is a repetition.
        if done.revision > before.revision() {
            let outcome = after.admit(done.revision, Term::default(), &copy).outcome;
            matches!(outcome, Outcome::Applied { .. }).then_some(())?;
        }
        let seen = || Handle::current().block_on(state.read(Fleet::all_dsc)).unwrap_or_default();
        let lost = scope.is_undo.then(|| originals::missing(asker, (&before, &after), &seen()));
        let unapplied = unapplied::revocations((&before, &after), seen);
        // That instances leave is what an undo is for.
        let lost = lost.unwrap_or_else(|| instances::leaving((&before, &after), seen));
        Some([of_write(&scope, &before, &after), unapplied, lost].concat())
    };
    let warnings = offload(collect).await;
    let unchecked = "the write succeeded, but this member could not check it for warnings; see \
                     `kraken history` and `kraken why`";
    let warnings = warnings.ok().flatten().unwrap_or_else(|| vec![unchecked.to_owned()]);
    Ok((done, [guarded, warnings].concat()))
}

/// The warnings of a put or merge of one plain object; `None` for every other command.
fn preview(store: &Store, command: &Command, scope: &Scope) -> Option<Vec<String>> {
    let Command::Txn(txn) = command else { return None };
    let (key, labels, set, unset) = match txn.ops.as_slice() {
        [Op::Put { object, labels, cfg, .. }] => (object, labels.as_ref(), cfg, None),
        [Op::Merge { target: Target::One(object), set, unset }] => (object, None, set, Some(unset)),
        _ => return None,
    };
    let before: Option<&Object> = store.find(key).map(AsRef::as_ref);
    let paths = set.len() + unset.map_or(0, Vec::len) + before.map_or(0, |it| it.cfg.len());
    if paths > PREVIEW_PATHS_MAX
        || key.is_node() && (store.has_profiles() || store.staging_policies().next().is_some())
        || concerns_others(&key.kind)
        || store.workload_kind(key).is_some()
    {
        return None;
    }
    let mut after = before.cloned().unwrap_or_else(|| empty_object(key));
    if let Some(labels) = labels {
        after.labels.clone_from(labels);
    }
    if let Some(unset) = unset {
        for path in unset {
            after.cfg.unset(path);
        }
        for (path, value) in set.iter() {
            after.cfg.set(path.clone(), value.clone()).ok()?;
        }
    } else {
        after.cfg.clone_from(set);
    }
    let schema = store.catalog().node_schema().filter(|_| key.is_node());
    let drops =
        |(schema, old): (_, &Object)| !dropped_revocations(schema, &old.cfg, &after.cfg).is_empty();
    let has_prototypes =
        [&after].into_iter().chain(before).any(|it| instances::has_own_prototypes(&it.cfg));
    // Those warnings need the actual state.
    if schema.zip(before).is_some_and(drops) || key.is_node() && has_prototypes {
        return None;
    }
    let edits = &[Edit { before, after: Some(&after), replaces: unset.is_none() }];
    Some(Write { scope, before: store, after: store, edits }.warnings())
}

fn empty_object(key: &ObjectRef) -> Object {
    Object {
        uid: Uid::from_bytes([0; 16]),
        key: key.clone(),
        labels: Labels::new(),
        owner: None,
        created: Millis::ZERO,
        revision: Revision::default(),
        generation: 0,
        deleting: false,
        frozen: None,
        cfg: State::new(),
        on_delete: OnDelete::default(),
        tenure: Tenure::default(),
    }
}
