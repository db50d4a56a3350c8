//! Runs the execs of a node: looks whether they are done, and does them.
//!
//! A plain struct behind the actor. Whatever runs commands of one exec holds what is known of it,
//! so that nothing is ever run beside itself. A check that is slow goes on after the look that
//! began it was answered, and reports when it has ended.

mod preview;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::PathBuf,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::future::join_all;
use kraken_actors::{
    module::{
        Kit, Mutate, MutateError, ObjectView, Reporter,
        resource::{refreshes::Refreshes, roster::followers},
        secrets::Secrets,
    },
    task,
};
use kraken_engine::model::{
    id::{Name, Uid},
    mutex::lock,
    path::Path,
    value::Value,
};
use tokio::{sync::Semaphore, task::JoinError, time::timeout};
use tokio_util::sync::CancellationToken;

use super::{
    desired::{DesiredSpec, Reader},
    failure::{ended, failed, failure_of, is_missing, still_to_do},
    observation::{Checked, KEYS, State},
    orphan,
    record::{Failure, Folder, Past, RUN_VARIABLE, Record},
};
use crate::runtime::{
    command::{self, Finished},
    secrets,
    shim::{self, call::Call},
    spec_reader,
};

/// How many checks run at once for looks.
const CHECKS_MAX: usize = 4;
/// How long a look waits for its checks: less than a module is given for it.
const LOOK_MAX: Duration = Duration::from_secs(20);
/// How often a check is run again because Cfg has changed while it ran, before the next look.
const CHANGES_MAX: usize = 3;

/// The execs of one node.
pub(super) struct Runner {
    node: Name,
    data: PathBuf,
    reporter: Reporter,
    /// By name.
    slots: Mutex<BTreeMap<String, Arc<Slot>>>,
    checks: Semaphore,
    /// Ends what runs.
    ending: CancellationToken,
}

/// One exec.
struct Slot {
    name: Name,
    folder: Folder,
    secrets: Secrets,
    desired: Mutex<DesiredSpec>,
    /// Fires when `desired` changes or is removed, and ends a check of the earlier one.
    outdated: Mutex<CancellationToken>,
    /// The node, whose files say which secrets the output may contain.
    node: Mutex<Arc<ObjectView>>,
    /// A look at it waits or runs: another would find no more.
    is_looked_at: AtomicBool,
    /// Held by whoever runs its commands.
    known: tokio::sync::Mutex<ExecState>,
}

/// What is known of one exec.
struct ExecState {
    past: Past,
    /// The record of the past is not on the disk.
    is_unsaved: bool,
    /// What its check has said last, for which digest.
    checked: Option<(String, Checked)>,
    /// The digest of what was last seen to be done.
    done: Option<String>,
}

/// The one look at an exec, from when it is asked for to its end.
struct Looking(Arc<Slot>);

impl Looking {
    fn begin(slot: Arc<Slot>) -> Option<Self> {
        (!slot.is_looked_at.swap(true, Ordering::AcqRel)).then_some(Self(slot))
    }
}

impl Drop for Looking {
    fn drop(&mut self) {
        self.0.is_looked_at.store(false, Ordering::Release);
    }
}

/// What came of an attempt.
type Outcome = Result<(), MutateError>;

impl Runner {
    /// A runner that has not looked yet.
    pub(super) fn new(kit: Kit) -> io::Result<Self> {
        Ok(Self {
            node: kit.node,
            data: std::path::absolute(kit.data)?,
            reporter: kit.reporter,
            slots: Mutex::default(),
            checks: Semaphore::new(CHECKS_MAX),
            ending: CancellationToken::new(),
        })
    }

    /// Ends what runs once it fires.
    pub(super) fn ending(&self) -> CancellationToken {
        self.ending.clone()
    }

    /// Looks at all execs and reports them.
    pub(super) async fn poll(self: &Arc<Self>, object: &Arc<ObjectView>) {
        let uid = object.uid;
        let asked = spec_reader::names(&object.cfg, "/execs");
        let mut looks = Vec::new();
        for name in &asked {
            match Name::new(name) {
                Ok(name) => {
                    let looking = Looking::begin(self.slot(&name, object));
                    looks.extend(looking.map(|looking| {
                        let runner = self.clone();
                        task::spawn(async move { runner.look(&looking.0, uid).await })
                    }));
                }
                Err(error) => self.report_misnamed(uid, name, &error.to_string()).await,
            }
        }
        self.forget(object, &asked).await;
        let Ok(ends) = timeout(LOOK_MAX, join_all(looks)).await else {
            return tracing::info!("some checks take more than {LOOK_MAX:?}");
        };
        if let Some(error) = ends.into_iter().filter_map(Result::err).find(JoinError::is_panic) {
            std::panic::resume_unwind(error.into_panic());
        }
    }

    /// Carries out one mutation of one exec. Once its token fires, what it runs is killed.
    pub(super) async fn mutate(&self, ask: &Mutate) -> Outcome {
        if ask.mutation.as_str() != "Apply" {
            let text = format!("module exec has no mutation {}", ask.mutation);
            return Err(MutateError::permanent(text));
        }
        let name = ask.bindings.first().map_or("", |name| name);
        let name = Name::new(name).map_err(MutateError::permanent)?;
        let slot = self.slot(&name, &ask.object);
        let mut known = tokio::select! {
            known = slot.known.lock() => known,
            () = ask.cancel.cancelled() => return Err(MutateError::Cancelled),
        };
        let desired = slot.desired();
        let outcome = tokio::select! {
            biased;
            outcome = self.apply(&slot, &desired, &mut known, ask) => outcome,
            () = ask.cancel.cancelled() => Err(MutateError::Cancelled),
            // Another actor follows, and is the one to tell.
            () = self.ending.cancelled() => return Err(MutateError::Cancelled),
        };
        self.report(&slot, ask.object.uid, &desired, &mut known).await;
        outcome
    }

    /// Looks at one exec, unless something of it runs: that will tell.
    async fn look(&self, slot: &Slot, uid: Uid) {
        let permit = match slot.desired().check() {
            Some(_) => tokio::select! {
                permit = self.checks.acquire() => Some(permit),
                () = self.ending.cancelled() => return,
            },
            None => None,
        };
        let Ok(mut known) = slot.known.try_lock() else { return };
        for _ in 0..CHANGES_MAX {
            let outdated = lock(&slot.outdated).clone();
            let desired = slot.desired();
            tokio::select! {
                () = check(slot, &desired, &mut known) => {}
                () = outdated.cancelled() => {}
                () = self.ending.cancelled() => return,
            }
            self.report(slot, uid, &desired, &mut known).await;
            if slot.desired() == desired {
                break;
            }
        }
        drop(permit);
    }

    /// Reports as unknown what is not asked for any more.
    async fn forget(&self, object: &ObjectView, asked: &BTreeSet<String>) {
        let mut gone: BTreeSet<String> = names_seen(object);
        gone.extend(lock(&self.slots).keys().cloned());
        for name in gone.difference(asked) {
            let slot = lock(&self.slots).get(name).cloned();
            slot.as_deref().inspect(|it| it.outdate());
            // What still runs reports when it ends, and is forgotten with the look after.
            let Ok(_known) = slot.as_ref().map(|slot| slot.known.try_lock()).transpose() else {
                continue;
            };
            let values = KEYS.iter().filter_map(|key| Some((path(name, key)?, None)));
            self.reporter.look().saw(object.uid, values).await;
            lock(&self.slots).remove(name);
        }
    }

    async fn apply(
        &self,
        slot: &Slot,
        desired: &DesiredSpec,
        known: &mut ExecState,
        ask: &Mutate,
    ) -> Outcome {
        let calls = desired.calls.as_ref().map_err(MutateError::permanent)?;
        let opened = secrets::variables(&calls.secrets, &slot.secrets, Duration::ZERO)
            .await
            .map_err(MutateError::transient)?;
        check(slot, desired, known).await;
        match (known.checked(desired), &known.past) {
            (Some(Checked::Passed), _) => {
                ask.reporter.nothing_to_change();
                return Ok(());
            }
            (Some(Checked::Unclear(failure)), _) => {
                return Err(MutateError::transient(failure.line()));
            }
            (None, Past::Unreadable(why)) => return Err(MutateError::transient(why)),
            (None, Past::Ran(record)) if record.has_done(&desired.digest) => {
                ask.reporter.nothing_to_change();
                return save(slot, known).await;
            }
            (None | Some(Checked::Failed(_)), _) => {}
        }
        let Some(apply) = &calls.apply else {
            let text = format!("nothing to run: set /execs/{}/apply", slot.name);
            return Err(MutateError::permanent(text));
        };
        end_leftovers(slot, &known.past).await?;
        let followers =
            followers(&ask.object).remove(&format!("/execs/{}/", slot.name)).unwrap_or_default();
        let refreshes = Refreshes::beside(&self.data);
        let announcement = refreshes.announce(&followers).map_err(MutateError::Transient)?;
        let record = begin(slot, desired, known).await?;
        ask.reporter.progress(&ask.attempt, format!("{} begun", apply.join(" "))).await;
        let mut call = calls.call(apply);
        call.env.insert(RUN_VARIABLE.to_owned(), slot.folder.run(&record.nonce));
        let mut end = ended(run(slot, call, &opened, desired.limit).await);
        announcement.end(true);
        refreshes
            .report(&self.reporter.look(), &ask.object, Vec::new(), followers.iter().collect())
            .await;
        if end.failure.is_none() && calls.check.is_some() {
            check(slot, desired, known).await;
            end.failure = still_to_do(known.checked(desired));
        }
        let failure = end.failure.clone();
        known.past = Past::Ran(Record { end: Some(end), ..record });
        known.is_unsaved = true;
        let saved = save(slot, known).await;
        match failure {
            Some(failure) => Err(MutateError::transient(failure.line())),
            None => saved,
        }
    }

    async fn report(&self, slot: &Slot, uid: Uid, desired: &DesiredSpec, known: &mut ExecState) {
        let checked = known.checked(desired);
        if checked.is_none() && desired.check().is_some() {
            // Cut short before the check had spoken; the next look tells.
            return;
        }
        let state = State::of(desired, checked, &known.past);
        let values = state.values(desired, &known.past).into_iter();
        let values = values.filter_map(|(key, value)| Some((path(&slot.name, key)?, value)));
        self.reporter.look().saw(uid, values).await;
        let done = (state == State::Done).then(|| desired.digest.clone());
        if done.is_none() && known.done.as_ref() == Some(&desired.digest) {
            let why = match checked {
                Some(Checked::Failed(failure) | Checked::Unclear(failure)) => failure.line(),
                Some(Checked::Passed) | None => String::new(),
            };
            let text =
                format!("exec {} is no longer done{}", slot.name, command::after_colon(&why));
            self.reporter.event(uid, text).await;
        }
        known.done = done;
    }

    async fn report_misnamed(&self, uid: Uid, name: &str, error: &str) {
        let values: [(&str, Value); 2] = [("state", "FAILED".into()), ("error", error.into())];
        let values =
            values.into_iter().filter_map(|(key, value)| Some((path(name, key)?, Some(value))));
        self.reporter.look().saw(uid, values).await;
    }

    /// The exec of a name, with what is asked of it now.
    fn slot(&self, name: &Name, object: &Arc<ObjectView>) -> Arc<Slot> {
        let folder = Folder::new(&self.data, name);
        let reader = Reader { node: &self.node, exec: name, data: &folder.work() };
        let desired = reader.read(&object.cfg);
        let mut slots = lock(&self.slots);
        if let Some(slot) = slots.get(name.as_str()) {
            let earlier = std::mem::replace(&mut *lock(&slot.desired), desired.clone());
            if earlier != desired {
                slot.outdate();
            }
            *lock(&slot.node) = object.clone();
            return slot.clone();
        }
        let slot = Arc::new(self.new_slot(name, desired, object));
        slots.insert(name.to_string(), slot.clone());
        slot
    }

    fn new_slot(&self, name: &Name, desired: DesiredSpec, object: &Arc<ObjectView>) -> Slot {
        let folder = Folder::new(&self.data, name);
        let known = ExecState { past: folder.past(), is_unsaved: false, checked: None, done: None };
        Slot {
            name: name.clone(),
            folder,
            secrets: self.reporter.secrets().clone(),
            desired: Mutex::new(desired),
            outdated: Mutex::default(),
            node: Mutex::new(object.clone()),
            is_looked_at: AtomicBool::new(false),
            known: tokio::sync::Mutex::new(known),
        }
    }
}

impl ExecState {
    /// What the check has said, if it has for what is asked now.
    fn checked(&self, desired: &DesiredSpec) -> Option<&Checked> {
        self.checked
            .as_ref()
            .filter(|(spec, _)| *spec == desired.digest)
            .map(|(_, checked)| checked)
    }
}

impl Slot {
    fn desired(&self) -> DesiredSpec {
        lock(&self.desired).clone()
    }

    fn outdate(&self) {
        std::mem::take(&mut *lock(&self.outdated)).cancel();
    }
}

/// Runs the check of an exec, if it has one, and keeps what it says. Reads the record anew where it
/// could not be read, which people may have put right.
async fn check(slot: &Slot, desired: &DesiredSpec, known: &mut ExecState) {
    if matches!(known.past, Past::Unreadable(_)) {
        known.past = slot.folder.past();
    }
    if let (Ok(calls), Some(words)) = (&desired.calls, desired.check()) {
        let checked =
            match secrets::variables(&calls.secrets, &slot.secrets, secrets::AGE_FOR_LOOKS).await {
                Ok(opened) => {
                    run_check(slot, calls.call(words), &opened, desired.check_limit()).await
                }
                Err(error) => Checked::Unclear(Failure::told(error.to_string())),
            };
        known.checked = Some((desired.digest.clone(), checked));
    }
}

/// Runs a command without the agent's environment, and masks secrets in its output.
async fn run(
    slot: &Slot,
    mut call: Call,
    opened: &BTreeMap<String, String>,
    limit: Duration,
) -> Result<Finished, command::Error> {
    call.env.extend(opened.clone());
    let mut ran = command::run(&call, shim::offered().as_deref(), limit).await;
    // Only the output of a failure is reported.
    if !ran.as_ref().is_ok_and(|it| it.status.success())
        && let Ok(Finished { output, .. }) | Err(command::Error::TimedOut { output, .. }) = &mut ran
    {
        let node = lock(&slot.node).clone();
        secrets::mask_output(output, &slot.secrets, &node.cfg).await;
    }
    ran
}

async fn run_check(
    slot: &Slot,
    call: Call,
    opened: &BTreeMap<String, String>,
    limit: Duration,
) -> Checked {
    if let Err(error) = slot.folder.create() {
        return Checked::Unclear(Failure::told(error.to_string()));
    }
    match run(slot, call, opened, limit).await {
        Ok(finished) if finished.status.success() => Checked::Passed,
        Ok(finished) => {
            let failure = failure_of(&finished, "the check");
            // A check that was killed has not said no.
            match finished.status.code() {
                Some(_) => Checked::Failed(failure),
                None => Checked::Unclear(failure),
            }
        }
        Err(error) => {
            let is_missing = is_missing(&error);
            let failure = failed(error, "the check");
            if is_missing { Checked::Failed(failure) } else { Checked::Unclear(failure) }
        }
    }
}

/// Kills what is left of a run that did not end by itself.
async fn end_leftovers(slot: &Slot, past: &Past) -> Outcome {
    let Some(record) = past.record().filter(|record| !record.ended_by_itself()) else {
        return Ok(());
    };
    orphan::end_all(&slot.folder.run(&record.nonce)).await.map_err(|left| {
        MutateError::transient(format!("{left} processes of an earlier run do not exit"))
    })
}

/// Puts on record that a run begins. Nothing is run that is not on record.
async fn begin(
    slot: &Slot,
    desired: &DesiredSpec,
    known: &mut ExecState,
) -> Result<Record, MutateError> {
    let record = Record::begun(&desired.digest);
    write(slot, record.clone()).await?;
    known.past = Past::Ran(record.clone());
    known.is_unsaved = false;
    Ok(record)
}

/// Puts on record what is known, if it is not there yet.
async fn save(slot: &Slot, known: &mut ExecState) -> Outcome {
    if let (true, Some(record)) = (known.is_unsaved, known.past.record()) {
        write(slot, record.clone()).await?;
        known.is_unsaved = false;
    }
    Ok(())
}

async fn write(slot: &Slot, record: Record) -> Outcome {
    let folder = slot.folder.clone();
    match task::spawn_blocking(move || folder.write(&record)).await {
        Ok(written) => written.map_err(MutateError::transient),
        // The module ends.
        Err(_) => Err(MutateError::Cancelled),
    }
}

/// The names of the execs of which something was seen.
fn names_seen(object: &ObjectView) -> BTreeSet<String> {
    let seen = object.dsc.keys().map(Path::segments);
    let names = seen.filter_map(|mut path| (path.next()? == "execs").then(|| path.next())?);
    names.map(str::to_owned).collect()
}

fn path(name: impl std::fmt::Display, key: &str) -> Option<Path> {
    Path::new(format!("/execs/{name}/{key}")).ok()
}
