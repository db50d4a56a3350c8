//! The module `machines`: has providers make and destroy machines, each once.
//!
//! A resource is tagged as it is made, and nothing is made while a listing shows the tag. Before a
//! request is sent, that is noted on disk and in Dsc. From then on the machine is `UNSURE` until a
//! listing shows it, or one that began `settleMs` after the request was over does not.
//!
//! If the provider has accepted the request, nothing more is created until an operator says so, or
//! until the provider answers that the id which it returned does not exist.
//!
//! A resource that was listed and no longer is stays `UNSURE` for `missingMs`, then `ABSENT`.
//! Another is created only when `recreate` names it.

mod health;
mod history;
mod kubeconfig;
mod missing;
mod requests;
mod session;
#[cfg(test)]
mod tests;
mod user_data;

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    fs::{self, File},
    path::PathBuf,
    rc::{Rc, Weak},
    sync::Arc,
    time::Duration,
};

use kraken_actors::module::{Kit, Mutate, MutateError, ObjectView};
use kraken_engine::model::{
    id::Uid,
    manifest::Manifest,
    value::Value,
    workload::{ADOPTS, CHECK, DIGEST, PASS, PRESENCE, PROVIDER, kinds, provider::CLOUDS},
};
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use self::{
    health::Health,
    history::History,
    missing::Absence,
    session::{Access, Listing, Session},
};
use super::{
    CHANGE_TIMEOUT, Change, Failure, Providers, Resource, command::Command, qemu::Hypervisor,
};
use crate::{
    power::qemu::{self, Qemu},
    runtime::tracker::{Backend, Tracked, is_workload, report},
};

/// Lists into which the resources of a provider are divided, as a list is limited.
const SHARDS: u64 = 16;
/// The first pause between two listings that wait for something; it doubles up to the second.
const PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));

/// The check of a machine that is to adopt the resource of another.
const TAKEN: &str = "the resource to adopt belongs to another machine; correct `adopts`";

/// The table `[modules.machines]`.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Config {
    qemu: Option<Qemu>,
    /// The interpreter that has the libraries of the built-in clouds.
    python: Option<String>,
}

pub(crate) struct Machines {
    config: Config,
    kit: Kit,
    providers: Providers,
    sessions: RefCell<BTreeMap<Access, Weak<Session>>>,
    /// The machines of this node, by their tags.
    by_tag: RefCell<BTreeMap<String, Uid>>,
}

#[derive(Default)]
pub(crate) struct State {
    provider: RefCell<Option<Rc<Session>>>,
    doubt: Cell<Doubt>,
    /// The client token of a creation that was accepted without an id, until that is recorded.
    accepted: Cell<Option<Uid>>,
    looked_up: RefCell<Option<Lookup>>,
    /// It has given up a resource that never became its own.
    has_let_go: Cell<bool>,
    /// A request has brought nothing in time, so its resource may still turn up as a duplicate.
    has_late_request: Cell<bool>,
    history: RefCell<History>,
    health: Health,
    /// An unreadable history is logged once, not at every poll.
    has_logged_damage: Cell<bool>,
    absence: Cell<Option<Absence>>,
    /// Whether listings omit its resource since they are made with other credentials.
    is_hidden: Cell<bool>,
    /// The resources that were last destroyed, whose absence needs no confirmation.
    destroyed: RefCell<Vec<String>>,
    /// The hash of the kubeconfig that was stored last.
    kubeconfig: Cell<Option<u64>>,
}

/// Whether a request may still bring a resource about.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Doubt {
    #[default]
    NeverAsked,
    None,
    Asking,
    OverSince(Instant),
}

type Machine = Tracked<State>;
/// When a listing began, the ids that it omits, and those of them that the provider has.
type Lookup = (Instant, Vec<String>, Vec<Resource>);

/// What a listing shows of one machine.
struct Found {
    presence: &'static str,
    /// The one that stays comes first.
    resources: Vec<Resource>,
}

impl Machines {
    /// The module with the built-in providers and `providers`.
    pub(crate) fn with_providers(config: Config, kit: Kit, mut providers: Providers) -> Self {
        providers.insert("command", Arc::new(Command::Own));
        let python = config.python.as_deref().unwrap_or("python3");
        for cloud in CLOUDS {
            providers
                .entry(cloud)
                .or_insert_with(|| Arc::new(Command::Cloud(cloud, python.to_owned())));
        }
        providers.insert("qemu", Arc::new(Hypervisor(config.qemu.clone())));
        Self { config, kit, providers, sessions: RefCell::default(), by_tag: RefCell::default() }
    }

    fn provider(&self, object: &Machine) -> Rc<Session> {
        let (access, mut all) = (Access::of(&object.view()), self.sessions.borrow_mut());
        let provider = all.get(&access).and_then(Weak::upgrade).unwrap_or_else(|| {
            let provider = Rc::new(Session::new(access.clone(), &self.providers, self.kit.clone()));
            all.retain(|_, held| held.strong_count() > 0);
            all.insert(access, Rc::downgrade(&provider));
            provider
        });
        object.state.provider.replace(Some(provider.clone()));
        provider
    }

    /// The file that holds a request to create. The script inherits a lock on it.
    fn request_file(&self, view: &ObjectView) -> PathBuf {
        self.kit.data.join(format!("{}.request", view.uid))
    }

    fn clear_doubt(&self, machine: &Machine) {
        machine.state.doubt.set(Doubt::None);
        drop(fs::remove_file(self.request_file(&machine.view())));
    }

    fn is_in_doubt(&self, machine: &Machine, listing: &Listing, settle: Duration) -> bool {
        let (view, doubt) = (machine.view(), &machine.state.doubt);
        if matches!(doubt.get(), Doubt::NeverAsked | Doubt::Asking) {
            // A machine that is merely missing says so in its check.
            let is_requested =
                view.dsc.get(PRESENCE) == Some(&"UNSURE".into()) && !view.dsc.contains_key(CHECK);
            doubt.set(match File::open(self.request_file(&view)) {
                Ok(request) if request.try_lock().is_err() => Doubt::Asking,
                Err(_) if !is_requested => Doubt::NeverAsked,
                // Another node has asked, and its script may still run.
                Err(_) => Doubt::OverSince(Instant::now() + CHANGE_TIMEOUT),
                Ok(_) => Doubt::OverSince(Instant::now()),
            });
        }
        if matches!(doubt.get(), Doubt::OverSince(over) if listing.begun >= over + settle) {
            self.clear_doubt(machine);
        }
        matches!(doubt.get(), Doubt::Asking | Doubt::OverSince(_))
    }

    /// The resources of a machine, and whether a request may still bring one about. A creation that
    /// was accepted and has brought none is recorded.
    async fn search(
        &self,
        machine: &Machine,
        provider: &Session,
        listing: &Listing,
    ) -> Result<(Vec<Resource>, bool), Failure> {
        let view = machine.view();
        let mut resources = listing
            .by_tag
            .get(view.cfg_text("/tag").unwrap_or_default())
            .cloned()
            .unwrap_or_default();
        if resources.is_empty() {
            resources.extend(self.look_up(machine, provider, listing).await?);
        }
        let is_in_doubt = self.is_in_doubt(machine, listing, provider.access.settle);
        if !resources.is_empty() {
            machine.state.accepted.set(None);
        } else if let Some(token) = machine.state.accepted.get().filter(|_| !is_in_doubt) {
            let mut history = self.history(machine)?;
            history.note_unlisted(token);
            self.record(machine, &history);
            machine.state.accepted.set(None);
        }
        Ok((resources, is_in_doubt))
    }

    /// Looks in a listing that began after a moment, and reports.
    async fn find(&self, machine: &Machine, after: Instant) -> Result<Found, Failure> {
        let provider = self.provider(machine);
        let (listing, view, look) =
            (provider.list(after).await?, machine.view(), self.kit.reporter.look());
        let (mut resources, is_in_doubt) = self.search(machine, &provider, &listing).await?;
        self.follow(machine, &provider.access, &listing, (&mut resources, is_in_doubt))?;
        let absence = machine.state.absence.get();
        let may_return = missing::awaited(machine).is_some()
            && (machine.state.history.borrow().is_unlisted()
                || absence.is_some_and(|it| !it.is_confirmed(&provider.access)));
        let adopted = view
            .cfg_text(ADOPTS)
            .filter(|_| resources.is_empty() && !machine.state.has_let_go.get())
            .and_then(|id| listing.by_id.get(id));
        // Members refuse such an adoption only while they know the ids of a provider's machines.
        let is_taken = adopted.is_some_and(|it| {
            self.by_tag.borrow().get(&it.tag).is_some_and(|holder| *holder != view.uid)
        });
        let presence = match resources.len() {
            0 => {
                resources.extend(adopted.filter(|_| !is_taken).cloned());
                if !resources.is_empty() {
                    "UNTAGGED"
                } else if is_in_doubt || may_return || is_taken {
                    "UNSURE"
                } else {
                    "ABSENT"
                }
            }
            1 => "PRESENT",
            _ => "DOUBLE",
        };
        if let Some(first) = resources.first_mut()
            && let Some(kubeconfig) = first.kubeconfig.take()
            && !machine.state.has_let_go.get()
            && let Err(why) = self.store_kubeconfig(machine, &kubeconfig).await
        {
            first.unhealthy = Some(why);
        }
        if let Some(first) = resources.first_mut().filter(|it| it.unhealthy.is_none()) {
            first.unhealthy =
                machine.state.health.failure(&view.cfg, first.address.as_deref()).await;
        }
        let first = resources.first();
        if first.is_some()
            && matches!(machine.state.doubt.get(), Doubt::OverSince(over) if over > Instant::now())
        {
            machine.state.doubt.set(Doubt::OverSince(Instant::now()));
        }
        let digest = |it: &Resource| match it.drift(&view) {
            Some(drift) => Some(drift.into()),
            None => view.cfg(DIGEST).cloned(),
        };
        let check = first.map(|it| it.unhealthy.as_deref().unwrap_or(PASS));
        let is_hidden = machine.state.is_hidden.get();
        let why = if is_hidden { missing::HIDDEN } else { "it is no longer listed" };
        let unlisted = (absence.is_some() && !is_in_doubt).then_some(why);
        let mut values = machine.state.history.borrow().values();
        values.extend([
            (PRESENCE, Some(presence.into())),
            (DIGEST, first.and_then(digest)),
            (CHECK, check.or(is_taken.then_some(TAKEN)).or(unlisted).map(Into::into)),
            ("/address", first.and_then(|it| it.address.as_deref()).map(Into::into)),
        ]);
        report(&look, view.uid, values).await;
        Ok(Found { presence, resources })
    }

    /// Lists until there is something to go by.
    async fn until(
        &self,
        machine: &Machine,
        is_clear: impl Fn(&Found) -> bool,
    ) -> Result<Found, Failure> {
        let mut pause = PAUSES.0;
        loop {
            let found = self.find(machine, Instant::now()).await?;
            if found.presence != "UNSURE" && is_clear(&found) {
                return Ok(found);
            }
            missing::check_listed(machine)?;
            sleep(pause).await;
            pause = PAUSES.1.min(pause * 2);
        }
    }

    async fn list(&self, provider: &Machine, after: Instant) -> Result<(), Failure> {
        let (view, look) = (provider.view(), self.kit.reporter.look());
        let listing = self.provider(provider).list(after).await;
        if let Ok(listing) = &listing {
            let mut shards: BTreeMap<u64, Vec<Value>> =
                (0..SHARDS).map(|shard| (shard, Vec::new())).collect();
            for Resource { tag, id, .. } in
                listing.by_tag.values().flatten().filter(|it| !it.tag.is_empty())
            {
                shards
                    .entry(xxhash_rust::xxh3::xxh3_64(id.as_bytes()) % SHARDS)
                    .or_default()
                    .push(format!("{tag} {id}").into());
            }
            report(
                &look,
                view.uid,
                shards.into_iter().map(|(shard, lines)| {
                    (
                        format!("/resources/{shard}"),
                        (!lines.is_empty()).then(|| lines.into_iter().collect()),
                    )
                }),
            )
            .await;
        }
        let check = listing.as_ref().map_or_else(ToString::to_string, |_| PASS.to_owned());
        report(
            &look,
            view.uid,
            [
                (CHECK, Some(check.into())),
                (DIGEST, view.cfg(DIGEST).filter(|_| listing.is_ok()).cloned()),
            ],
        )
        .await;
        listing.map(drop)
    }

    async fn change(&self, machine: &Machine, mutation: &str) -> Result<(), Failure> {
        let (provider, view) = (self.provider(machine), machine.view());
        machine.state.has_let_go.set(mutation == "Destroy" && !view.cfg.is_true("/destroys"));
        match mutation {
            "List" => return self.list(machine, Instant::now()).await,
            "Look" => return self.find(machine, machine.since).await.map(drop),
            "Destroy" => {
                // Keep the kubeconfig if an unknown history is going to stop the rest.
                self.history(machine)?;
                self.store_kubeconfig(machine, "").await.map_err(Failure::Refused)?;
                self.destroy_unlisted(machine, &provider).await?;
                return self.destroy(machine, &provider, |_| true).await;
            }
            "Trim" => return self.trim(machine, &provider).await,
            "Create" => missing::check_creation(machine, &provider.access)?,
            _ => {}
        }
        let is_done = |found: &Found| match mutation {
            "Adopt" => found.presence != "UNTAGGED",
            _ => found.resources.first().is_none_or(|it| it.drift(&view).is_none()),
        };
        let found = self.until(machine, |_| true).await?;
        match (mutation, found.resources.first()) {
            ("Create", None) => self.create(machine, &provider).await,
            ("Adopt" | "Update", Some(resource)) if !is_done(&found) => {
                provider
                    .change(
                        if mutation == "Adopt" { Change::Tag } else { Change::Update },
                        &view,
                        &resource.id,
                    )
                    .await?;
                let late = Instant::now() + provider.access.settle;
                let found =
                    self.until(machine, |found| is_done(found) || Instant::now() > late).await?;
                is_done(&found)
                    .then_some(())
                    .ok_or_else(|| Failure::Refused("no listing shows the change".to_owned()))
            }
            _ => Ok(()),
        }
    }
}

impl Backend for Machines {
    type Config = Config;
    type State = State;

    fn manifest() -> Manifest {
        kinds::machines()
    }

    fn new(config: Config, kit: Kit) -> Self {
        Self::with_providers(config, kit, Providers::new())
    }

    fn selects(object: &ObjectView) -> bool {
        is_workload(object)
    }

    async fn look(&self, object: &Machine) {
        let view = object.view();
        if let Some(tag) = view.cfg_text("/tag") {
            self.by_tag.borrow_mut().insert(tag.to_owned(), view.uid);
        }
        let after = Instant::now()
            .checked_sub(self.provider(object).access.every)
            .unwrap_or(object.since)
            .max(object.since);
        // A provider that is away says so itself. Its machines stay as they were seen.
        if view.key.kind.as_str() == PROVIDER {
            drop(self.list(object, after).await);
        } else if self.note_restore(object, &view).await.is_ok() {
            drop(self.find(object, after).await);
        }
    }

    async fn mutate(&self, object: &Machine, ask: &Mutate) -> Result<(), MutateError> {
        self.note_restore(object, &ask.object).await.map_err(MutateError::transient)?;
        self.change(object, ask.mutation.as_str()).await.map_err(MutateError::transient)
    }

    async fn forget(&self, object: &Machine) {
        let view = object.view();
        self.by_tag.borrow_mut().retain(|_, holder| *holder != view.uid);
        drop(fs::remove_file(self.history_file(&view)));
    }

    async fn shut_down(&self, _: Vec<Rc<Machine>>) {
        if let Some(folder) = self.config.qemu.as_ref().and_then(Qemu::ends)
            && let Err(error) = qemu::end_all(&folder).await
        {
            tracing::error!(%error, "virtual machines are left running");
        }
    }
}
