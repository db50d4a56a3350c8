//! Writing a transaction: guarded by what the request expects, planned where it only asks, and
//! proposed otherwise.

mod basis;

use std::{collections::BTreeSet, sync::Arc};

use kraken_engine::{
    model::{
        command::{Command, Condition, Op, Precondition, Target, Txn},
        id::Revision,
        object::ObjectRef,
        program::Declarations,
    },
    store::Store,
};
use kraken_types::view::write::{Warned, Written};
use warp::{http::StatusCode, reply::Response};

pub(super) use self::basis::{Assumption, Basis};
use crate::{
    problem::Problem,
    request::call::{Call, Done, IfMatch},
    v1::{dry_run, warnings},
    wire::reply::{json, with_revision, with_status, with_tag},
};

/// Longest note in bytes.
pub(crate) const NOTE_BYTES_MAX: usize = 1_024;

/// A write as the query wants it.
#[derive(Debug, Clone, Default)]
pub(super) struct WriteOptions {
    /// Only plan it.
    dry: bool,
    /// Only if Cfg is at this revision.
    expect: Option<Revision>,
    /// Whether it skips the stages of policies.
    now: bool,
    /// See [`Txn::removes`].
    removes: Option<u32>,
    /// A word to those who read the history.
    note: Option<String>,
    /// The modules that the request has declared before.
    pub(super) declared: Vec<String>,
    /// The warnings that the route has collected so far.
    pub(super) warnings: Vec<String>,
    /// What the body assumes of the objects that it replaces.
    pub(super) basis: Basis,
}

impl WriteOptions {
    /// Takes `dryRun`, `expect`, `now`, `remove` and `note`.
    pub(super) fn take(call: &mut Call) -> Result<Self, Problem> {
        let dry = call.query.one_of("dryRun", &[("plan", true), ("none", false)])?;
        let expect = call.query.number::<u64>("expect")?.map(Revision::new);
        let note = call.query.take("note");
        if note.as_ref().is_some_and(|note| note.len() > NOTE_BYTES_MAX) {
            return Err(Problem::query("note", format!("it is limited to {NOTE_BYTES_MAX} bytes")));
        }
        let (now, removes) = (call.query.flag("now")?, call.query.number::<u32>("remove")?);
        if dry == Some(true) {
            Arc::make_mut(&mut call.caller).is_planning = true;
        }
        Ok(Self { dry: dry.unwrap_or_default(), expect, now, removes, note, ..Self::default() })
    }

    /// The same of a write to many, where `If-Match` speaks of Cfg as a whole, as the tag of a list
    /// does.
    pub(super) async fn of_many(call: &mut Call) -> Result<Self, Problem> {
        let options = Self::take(call)?;
        let expect = match (options.expect, call.if_match()?) {
            (expect, None | Some(IfMatch::Exists)) => expect,
            (None, Some(IfMatch::OneOf(named))) => {
                Some(call.meet(&named, |store| Some(store.revision())).await?)
            }
            (Some(expected), Some(IfMatch::OneOf(named))) if named.contains(&expected) => {
                Some(expected)
            }
            (Some(_), Some(IfMatch::OneOf(_))) => {
                let why = "it names another revision than `expect`".to_owned();
                return Err(Problem::BadHeader { name: "if-match".to_owned(), why });
            }
        };
        Ok(Self { expect, ..options })
    }

    /// The word that is left in the history.
    pub(super) fn note(&self) -> Option<&str> {
        self.note.as_deref()
    }

    /// Whether it only plans.
    pub(super) fn is_dry(&self) -> bool {
        self.dry
    }

    /// Adds what lets it pass guards. The note shows in the history that stages were skipped.
    fn add_overrides(&self, txn: &mut Txn) {
        txn.removes = self.removes;
        if self.now {
            txn.ops.insert(0, Op::Now);
            let note = txn.note.iter().map(String::as_str).chain(["skips the stages"]);
            txn.note = Some(note.collect::<Vec<_>>().join("; "));
        }
    }

    /// Checks `expect` ahead of a write that is no transaction.
    pub(super) async fn check_expected(&mut self, call: &Call) -> Result<(), Problem> {
        let Some(expected) = self.expect.take() else { return Ok(()) };
        call.read(<_>::default(), |store| check_base(store, expected)).await?
    }

    /// Plans declarations and the transaction that follows them.
    pub(super) async fn plan(
        self,
        call: &Call,
        declared: Declarations,
        mut txn: Txn,
    ) -> Result<Response, Problem> {
        self.add_overrides(&mut txn);
        txn.note = txn.note.or(self.note);
        // In a box, so that the future of a write is not as large as that of a plan.
        Box::pin(dry_run::answer(call, (declared, txn), self.expect, self.warnings)).await
    }

    /// Takes what is expected into a transaction that follows another write: what it touches must
    /// then be as it is now, which must be at the expected revision.
    pub(super) async fn pin(&mut self, call: &Call, txn: &mut Txn) -> Result<(), Problem> {
        if let Some(expected) = self.expect.take() {
            let pins = call.read(<_>::default(), |store| pins(store, txn, expected)).await??;
            txn.preconditions.extend(pins);
        }
        Ok(())
    }

    /// Carries out a transaction, or plans it.
    pub(super) async fn write(
        self,
        call: &Call,
        txn: Txn,
        status: StatusCode,
    ) -> Result<Response, Problem> {
        self.write_as(call, txn, |_| status).await
    }

    /// The same, where the status depends on what was done.
    pub(super) async fn write_as(
        mut self,
        call: &Call,
        mut txn: Txn,
        status: impl FnOnce(&Done) -> StatusCode,
    ) -> Result<Response, Problem> {
        txn = call.admit_txn(txn).await?;
        let assumed = match self.basis.check(call, &txn).await {
            Ok(assumed) => assumed,
            // A request that is repeated finds its own write.
            Err(problem) => {
                let done = call.earlier().await?.ok_or(problem)?;
                return self.written(done, status(&done));
            }
        };
        txn.preconditions.extend(assumed.iter().cloned());
        super::rollouts::await_verdicts_for(call, &txn).await?;
        if self.dry {
            return self.plan(call, Declarations::default(), txn).await;
        }
        self.warnings.extend(super::blobs::missing(call, &txn).await?);
        txn.note = txn.note.take().or_else(|| self.note.clone());
        self.add_overrides(&mut txn);
        if self.expect.is_some()
            && let Some(done) = call.earlier().await?
        {
            return self.written(done, status(&done));
        }
        if let Some(expected) = self.expect {
            let pins = call.read(<_>::default(), |store| pins(store, &txn, expected)).await??;
            txn.preconditions.extend(pins);
        }
        match (warnings::propose(call, Command::Txn(txn)).await, self.expect) {
            // A pin did not hold: something was written since the pins were read.
            (Err(Problem::PreconditionFailed(_) | Problem::Exists(_)), Some(expected)) => {
                call.read(<_>::default(), |store| check_base(store, expected)).await??;
                Err(Problem::PreconditionFailed("an object has changed".to_owned()))
            }
            (Err(problem @ (Problem::PreconditionFailed(_) | Problem::Exists(_))), None) => {
                basis::check_unchanged(call, &assumed).await?;
                Err(problem)
            }
            (done, _) => {
                let (done, warnings) = done?;
                self.warnings.extend(warnings);
                let status = status(&done);
                self.written(done, status)
            }
        }
    }

    /// The answer to a write, with what was declared before it.
    pub(super) fn written(self, done: Done, status: StatusCode) -> Result<Response, Problem> {
        let Self { declared, warnings, .. } = self;
        let reply = Written { revision: done.revision.get(), changed: done.changed, declared };
        let response = with_status(json(&Warned { reply, warnings })?, status);
        Ok(with_tag(with_revision(response, done.revision), done.epoch, done.revision))
    }
}

/// The answer to a write, with its warnings.
pub(super) fn written(
    (done, warnings): (Done, Vec<String>),
    status: StatusCode,
) -> Result<Response, Problem> {
    WriteOptions { warnings, ..WriteOptions::default() }.written(done, status)
}

/// What `If-Match` asks of one object, as a precondition.
pub(super) async fn matched(call: &Call, object: &ObjectRef) -> Result<Vec<Precondition>, Problem> {
    let is = match call.if_match()? {
        None => return Ok(Vec::new()),
        Some(IfMatch::Exists) => Condition::Exists,
        Some(IfMatch::OneOf(named)) => {
            let there = |store: &Store| store.find(object).map(|object| object.revision);
            Condition::Revision(call.meet(&named, there).await?)
        }
    };
    Ok(vec![Precondition { object: object.clone(), is }])
}

/// Refuses a Cfg that has moved.
pub(crate) fn check_base(store: &Store, expected: Revision) -> Result<(), Problem> {
    let found = store.revision();
    if found == expected {
        return Ok(());
    }
    Err(Problem::BaseMoved { expected: expected.get(), found: found.get() })
}

/// Pins every object that a transaction touches to what it is at the expected revision, so that a
/// write that comes in between is not overwritten.
fn pins(store: &Store, txn: &Txn, expected: Revision) -> Result<Vec<Precondition>, Problem> {
    check_base(store, expected)?;
    let mut touched: BTreeSet<ObjectRef> = BTreeSet::new();
    for op in &txn.ops {
        match op {
            Op::Put { object, .. } | Op::Delete { object, .. } | Op::Own { object, .. } => {
                touched.insert(object.clone());
            }
            Op::Merge { target, .. } | Op::Label { target, .. } => match target {
                Target::One(object) => {
                    touched.insert(object.clone());
                }
                Target::Matching { kind, selector } => {
                    let found = store.matching(kind.as_str(), selector);
                    touched.extend(found.map(|object| object.key.clone()));
                }
            },
            Op::Now | Op::Undo { .. } => {}
            Op::Remove { uid, .. } | Op::Release { uid, .. } => {
                touched.extend(store.object(*uid).map(|object| object.key.clone()));
            }
        }
    }
    let pin = |object: ObjectRef| Precondition { is: basis::present(store, &object), object };
    Ok(touched.into_iter().map(pin).collect())
}
