//! Takes back one write of a rollout.

use std::collections::BTreeSet;

use kraken_actors::quorum::Consistency;
use kraken_engine::{
    decide::staging::{Overview, RolloutState, urgent_suspect},
    fleet::Fleet,
    model::{
        command::{Former, OPS_MAX, Op, Txn},
        id::{Revision, Uid},
        object::{Object, ObjectRef},
        security::Operation,
    },
    store::{
        Store,
        staging::{Record, Unundoable},
    },
};
use warp::{http::StatusCode, reply::Response};

use super::{await_verdicts, overviews, policy, with_facts};
use crate::{
    problem::Problem,
    request::call::{Call, Done},
    v1::routes::{history::Time, write::WriteOptions},
};

fn conflict(text: String) -> Problem {
    Problem::InUse { text, faults: Vec::new(), more: 0 }
}

/// The writes that failing nodes point to.
#[derive(Clone, Copy)]
struct Suspects {
    /// A finished write on which a node fails.
    finished: Option<Revision>,
    /// See [`Overview::failing_write`].
    open: Option<Revision>,
    /// See [`urgent_suspect`].
    urgent: Option<Revision>,
}

/// The write of the revision that the caller names, or else the one that is in the way.
fn choose(
    store: &Store,
    policy: Uid,
    named: Option<Revision>,
    overview: Option<&Overview>,
    suspects: Suspects,
) -> Result<Option<Revision>, Problem> {
    if let Some(revision) = named {
        return store.undoable_write(policy, revision).map(Some).ok_or_else(|| {
            conflict(format!(
                "nothing was undone, because revision {revision} is neither under way nor the \
                 latest write of this policy, or has nothing to restore; see `kraken rollout \
                 history` and `kraken rollback`"
            ))
        });
    }
    // After the last stage, only the objects show that the steps of a write have failed.
    let failed = overview.filter(|it| !it.holds_nodes && it.state == RolloutState::Stopped);
    let failed = failed.and_then(|it| store.undoable_write(policy, it.revision));
    let Some(write) = store.undone_write(policy).filter(|_| failed.is_none()) else {
        return Ok(failed);
    };
    let is_healthy = store.undone_records(policy, write).all(|it| it.failure.is_none());
    let open = suspects.open.filter(|_| is_healthy);
    let write = open.and_then(|it| store.undoable_write(policy, it)).unwrap_or(write);
    let failing = suspects.finished.filter(|_| is_healthy).or(suspects.urgent);
    if let Some(revision) = failing.filter(|it| store.undoable_write(policy, *it).is_none()) {
        return Err(conflict(format!(
            "nothing was undone, because a node fails on revision {revision}, which an undo no \
             longer reaches; correct it with a write, see `kraken rollback`, or choose another \
             write with --revision"
        )));
    }
    if let Some(revision) = store.urgent_correction(policy, write) {
        return Err(conflict(format!(
            "nothing was undone, because that would also take back revision {revision}, which was \
             written with --now and may revoke access; correct the change with a write, or take \
             back both with --revision {revision}"
        )));
    }
    if let Some(revision) = store.healthy_urgent_write(policy, write) {
        return Err(conflict(format!(
            "nothing was undone, because the latest write, revision {revision}, was made with \
             --now and may revoke access; take it back with --revision {revision}, or see \
             `kraken rollout history` for another"
        )));
    }
    let suspect = overview
        .filter(|it| !it.failed.is_empty())
        .and_then(|_| later_urgent_write(store, policy, write));
    if let Some(revision) = suspect.or(suspects.urgent) {
        return Err(conflict(format!(
            "nothing was undone, because the failure may come from revision {revision}, which was \
             made with --now; choose a write of `kraken rollout history` with --revision"
        )));
    }
    check_one_author(store, policy, write)?;
    store.bystander(policy, write).map_or(Ok(Some(write)), |revision| {
        Err(conflict(format!(
            "nothing was undone, because another undo came first, and revision {revision} has not \
             failed since; --revision {revision} takes that back too"
        )))
    })
}

/// Refuses to take back, as a correction, what somebody else has written to the same resource.
fn check_one_author(store: &Store, policy: Uid, write: Revision) -> Result<(), Problem> {
    let mut records = store.undone_records(policy, write);
    let Some(latest) = records.next() else { return Ok(()) };
    let Some(first) = records.filter(|it| it.author != latest.author).last() else { return Ok(()) };
    Err(conflict(format!(
        "nothing was undone, because revision {} by {} and revision {} by {} change the same \
         resource; correct the change with a write, or take back both with --revision {}",
        first.revision, first.author, latest.revision, latest.author, latest.revision
    )))
}

/// The latest write with `--now` that has come after a write which has not failed.
fn later_urgent_write(store: &Store, policy: Uid, write: Revision) -> Option<Revision> {
    let own = store.undone_records(policy, write).next().filter(|it| it.failure.is_none())?;
    let mut later = store.rollout_history(policy).take_while(|it| it.revision > own.revision);
    later.find_map(|it| {
        store.healthy_urgent_write(policy, store.undoable_write(policy, it.revision)?)
    })
}

/// Names the write that is taken back, and those that may have caused its failure instead.
fn describe(store: &Store, policy: Uid, write: Revision, is_named: bool) -> Vec<String> {
    let suspects =
        store.suspects_beside(policy, write).into_iter().filter(|_| !is_named).map(|it| {
            format!(
                "revision {it} may be the cause too; --revision {it} takes back that one instead"
            )
        });
    let taken: Vec<String> = store.undone_records(policy, write).map(describe_undone).collect();
    if taken.is_empty() { taken } else { taken.into_iter().chain(suspects).collect() }
}

/// With the default scope: says so if the rollout of another write holds the steps of an undo.
fn describe_holder(
    store: &Store,
    (policy, write): (Uid, Revision),
    rollout: &Overview,
) -> Option<String> {
    let Overview { holds_nodes, reason, revision, .. } = rollout;
    let is_earlier = store.undone_records(policy, write).any(|it| it.revision < *revision);
    let is_other = store.undone_records(policy, write).all(|it| it.revision != *revision);
    let reason = reason.as_ref().filter(|_| !holds_nodes && is_earlier && is_other)?;
    Some(format!("the disruptive steps of this undo wait for another rollout: {reason}"))
}

pub(super) async fn undo(mut call: Call) -> Result<Response, Problem> {
    let mut options = WriteOptions::take(&mut call)?;
    let named = call.query.number::<u64>("revision")?.map(Revision::new);
    std::mem::take(&mut call.query).done()?;
    let policy = policy(&call).await?;
    let (name, uid) = (policy.key.name.clone(), policy.uid);
    await_verdicts(&call, Some(uid)).await?;
    let (overview, suspects, is_held) = with_facts(&call, move |facts| {
        let overview = overviews(facts).find(|it| it.policy == name);
        // Its nodes may wait for another policy that selects them too.
        let is_held = overview.as_ref().is_some_and(|own| {
            overviews(facts).any(|it| it.reason.is_some() && !it.waiting.is_disjoint(&own.waiting))
        });
        let failing = overview.as_ref().and_then(|it| it.late_failures(facts, uid).pop_last());
        let urgent = facts.store.undone_write(uid).and_then(|it| urgent_suspect(facts, uid, it));
        let open = overview.as_ref().and_then(|it| it.failing_write(facts, uid));
        (overview, Suspects { finished: failing.map(|it| it.0), open, urgent }, is_held)
    })
    .await?;
    let read = |store: &Store| {
        let write = choose(store, policy.uid, named, overview.as_ref(), suspects)?;
        let txn = store.undo_write(policy.uid, write).map_err(|error| match error {
            Unundoable::TooMany(_) => {
                Problem::TooMany { what: "objects".to_owned(), limit: OPS_MAX as u64 }
            }
            Unundoable::Conflict { .. } => conflict(error.to_string()),
        })?;
        let taken = write.map(|it| describe(store, policy.uid, it, named.is_some()));
        let secret = write.and_then(|it| store.undone_secret(policy.uid, it));
        let holder =
            write.and_then(|it| describe_holder(store, (policy.uid, it), overview.as_ref()?));
        Ok::<_, Problem>((txn, taken.unwrap_or_default(), secret, holder))
    };
    let (mut txn, taken, secret, holder) = call.read(Consistency::Linearizable, read).await??;
    if taken.is_empty() && txn.preconditions.is_empty() {
        let why = "the rollout has nothing that an undo restores, and an undo neither adds nor \
                   deletes a node; correct the change with a write, or see `kraken rollback`";
        if is_held {
            return Err(conflict(why.to_owned()));
        }
        options.warnings.push(why.to_owned());
    }
    options.warnings.extend(taken);
    options.warnings.extend(holder);
    if let Some((write, name, version)) = secret {
        // An undo that also has objects to restore is completed by their transaction.
        let rollout = txn.preconditions.is_empty().then_some((policy.uid, write));
        options.check_expected(&call).await?;
        options.warnings.push(format!("the secret {name} returns to version {version}"));
        if !options.is_dry() {
            let done = restore(&call, Operation::RestoreSecret { name, version, rollout }).await?;
            if rollout.is_some() {
                return options.written(done, StatusCode::OK);
            }
        }
    }
    let written = txn.preconditions.iter().map(|it| it.object.clone()).collect();
    if let Some(Op::Undo { to: Some(to), former, .. }) = txn.ops.last_mut() {
        let (dropped, found) = dropped_since(&call, *to, written).await?;
        *former = dropped;
        options.warnings.extend(found);
    }
    let note = options.note().is_none().then(|| format!("undoes the rollout of {}", policy.key));
    options.write(&call, Txn { note, ..txn }, StatusCode::OK).await
}

/// Brings back an earlier version of a secret.
async fn restore(call: &Call, operation: Operation) -> Result<Done, Problem> {
    let before = call.read(Consistency::Linearizable, Store::revision).await?;
    call.shared.api.registrar.change(&call.caller.by, operation).await?;
    let done = |after: &Store| {
        let changed = after.objects().filter(|it| it.revision > before).count();
        Done { revision: after.revision(), epoch: after.epoch(), changed, created: false }
    };
    call.read(Consistency::Linearizable, done).await
}

fn describe_undone(Record { revision, author, paths, more_paths, .. }: &Record) -> String {
    let more = if *more_paths > 0 { format!(" and {more_paths} more") } else { String::new() };
    format!("this takes back revision {revision} by {author}: {}{more}", paths.join(", "))
}

/// The resources that these objects have declared and dropped again since a revision, with
/// warnings. Beyond the history there are none, which must not prevent an undo.
async fn dropped_since(
    call: &Call,
    to: Revision,
    written: BTreeSet<ObjectRef>,
) -> Result<(Vec<Former>, Vec<String>), Problem> {
    let Ok(time) = Time::since(to, Consistency::Linearizable, call).await else {
        return Ok(<_>::default());
    };
    let seen = call.shared.api.state.read(Fleet::all_dsc).await?;
    let find = move |time: Time| {
        let wanted = |it: &Object| written.contains(&it.key);
        let (_, former, warnings) = time.interim(to, wanted, &seen)?;
        Ok((former, warnings))
    };
    time.offload(find).await?
}
