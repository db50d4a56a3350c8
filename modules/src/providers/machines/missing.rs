//! Follows the resource of a machine through listings that may be empty, partial or stale.

use std::path::PathBuf;

use kraken_actors::module::ObjectView;
use kraken_engine::model::workload::{
    ADOPTS, PRESENCE, RECREATE, RESTORED, called, provider::Properties,
};
use tokio::time::Instant;

use super::{
    Machine, Machines,
    history::{History, is_forgotten},
    session::{Access, Listing, Session},
};
use crate::providers::{Failure, Resource};

/// Listings in a row that must omit a resource, however far apart they are.
const OMISSIONS_MIN: u32 = 3;

/// Consecutive listings that have omitted the current resource.
#[derive(Debug, Clone, Copy)]
pub(super) struct Absence {
    first: Instant,
    last: Instant,
    listings: u32,
}

impl Absence {
    fn extend(before: Option<Self>, begun: Instant) -> Self {
        before.map_or(Self { first: begun, last: begun, listings: 1 }, |it| Self {
            last: begun.max(it.last),
            listings: it.listings.saturating_add((begun > it.last).into()),
            ..it
        })
    }

    pub(super) fn is_confirmed(self, access: &Access) -> bool {
        self.listings >= OMISSIONS_MIN && self.last >= self.first + access.missing
    }
}

/// The resource that is missing, unless `recreate` allows another in its place.
pub(super) fn awaited(machine: &Machine) -> Option<String> {
    machine.state.absence.get()?;
    let current = machine.state.history.borrow().current.clone();
    current.filter(|id| machine.view().cfg_text(RECREATE) != Some(id))
}

/// The check of a machine that may belong to another account than its provider has now.
pub(super) const HIDDEN: &str =
    "it is not listed since the secret, endpoint or command of its provider has changed";

/// Refuses to go on with a machine that was created and never listed, or was only listed with
/// other credentials, as it may cost money.
pub(super) fn check_listed(machine: &Machine) -> Result<(), Failure> {
    let (view, history) = (machine.view(), machine.state.history.borrow());
    let is_hidden = machine.state.is_hidden.get();
    let id = history.current.as_ref().filter(|_| history.is_unlisted() || is_hidden);
    let Some(id) = id.filter(|it| view.cfg_text(RECREATE) != Some(it)) else { return Ok(()) };
    let name = called(&view.key);
    let remedy = if view.cfg_text(PRESENCE) == Some("ABSENT") {
        format!("kraken delete -k machine {name} --force")
    } else {
        format!("kraken set machine/{name} recreate={id}")
    };
    if is_hidden {
        let advice = format!("correct that if it leads to another account. If {id} is gone");
        return Err(Failure::Refused(format!("{HIDDEN}; {advice}, run: {remedy}")));
    }
    Err(Failure::Refused(format!(
        "its provider has accepted its creation, but does not list it; look for the tag {} there. \
         If no such resource exists, run: {remedy}",
        view.cfg_text("/tag").unwrap_or_default()
    )))
}

/// Refuses to create a machine whose resource may still exist.
pub(super) fn check_creation(machine: &Machine, access: &Access) -> Result<(), Failure> {
    check_listed(machine)?;
    awaited(machine).map_or(Ok(()), |id| {
        let missing = if is_forgotten(&id) {
            "no resource with its tag has been listed since the restore".to_owned()
        } else {
            format!("{id} is no longer listed")
        };
        Err(Failure::Refused(format!(
            "{missing}; it is created again after {} s, unless healing is paused, \
             as when most machines of its group or provider are missing; to override: \
             kraken set machine/{} recreate={id}",
            access.missing.as_secs(),
            called(&machine.view().key)
        )))
    })
}

impl Machines {
    pub(super) fn history_file(&self, view: &ObjectView) -> PathBuf {
        self.kit.data.join(format!("{}.history", view.uid))
    }

    /// The history of a machine. While it is unknown, the machine is neither observed nor changed.
    /// That is not reported as a failed check, because its group would then replace the machine.
    pub(super) fn history(&self, machine: &Machine) -> Result<History, Failure> {
        let (view, known) = (machine.view(), machine.state.history.borrow().clone());
        if !known.ids.is_empty() {
            return Ok(known);
        }
        let file = self.history_file(&view);
        History::load(&view, &file).map_err(|error| {
            let why = format!(
                "cannot read {} on {}: {error}; check the machine's resources at its provider, \
                 then restore or remove the file",
                file.display(),
                self.kit.node
            );
            if !machine.state.has_logged_damage.replace(true) {
                tracing::error!(machine = %called(&view.key), "{why}");
            }
            Failure::Refused(why)
        })
    }

    /// Begins the history of a machine that has none since a restore. It does so before the first
    /// listing, so that a later change of the provider's credentials is noticed. Those are added
    /// later if the secret cannot be opened yet.
    pub(super) async fn note_restore(
        &self,
        machine: &Machine,
        view: &ObjectView,
    ) -> Result<(), Failure> {
        let Some(epoch) = view.dsc.get(RESTORED) else { return Ok(()) };
        let provider = self.provider(machine);
        if Properties::of(Some(&provider.access.module)).is_bound_to_host
            || !self.history(machine)?.is_blank()
        {
            return Ok(());
        }
        let credentials = provider.credentials().await;
        // A listing may have shown the resource meanwhile.
        let known = self.history(machine)?;
        if known.ids.is_empty() {
            self.record(machine, &History::forgotten(epoch, credentials));
        } else if known.is_blank() {
            self.record(machine, &History { credentials, ..known });
        }
        Ok(())
    }

    /// Asks the provider for the latest resources of a machine, if a listing omits them. Its
    /// current one also counts if somebody has removed the tag.
    pub(super) async fn look_up(
        &self,
        machine: &Machine,
        provider: &Session,
        listing: &Listing,
    ) -> Result<Vec<Resource>, Failure> {
        let (history, view) = (self.history(machine)?, machine.view());
        let current = history.current.as_ref().filter(|_| view.cfg_text(ADOPTS).is_none());
        let has_lost_tag = |it: &Resource| it.tag.is_empty() && Some(&it.id) == current;
        if let Some(it) = current.and_then(|id| listing.by_id.get(id)).filter(|it| has_lost_tag(it))
        {
            return Ok(vec![it.clone()]);
        }
        let mut ids = history.latest();
        ids.retain(|it| provider.can_get() && !listing.by_id.contains_key(it));
        let known = machine.state.looked_up.borrow().clone();
        if let Some((.., found)) = known.filter(|it| it.0 == listing.begun && it.1 == ids) {
            return Ok(found);
        }
        let mut found = Vec::new();
        for id in &ids {
            found.extend(provider.get(id).await?);
        }
        found.retain(|it| view.cfg_text("/tag") == Some(&it.tag) || has_lost_tag(it));
        machine.state.looked_up.replace(Some((listing.begun, ids, found.clone())));
        Ok(found)
    }

    /// Records what a listing shows of a machine, and puts the resource that served first in front.
    pub(super) fn follow(
        &self,
        machine: &Machine,
        access: &Access,
        listing: &Listing,
        (resources, is_in_doubt): (&mut [Resource], bool),
    ) -> Result<(), Failure> {
        let (view, state) = (machine.view(), &machine.state);
        let mut history = self.history(machine)?;
        resources.sort_by_key(|it| history.rank(&it.id).unwrap_or(usize::MAX));
        // Another account's listing proves nothing, however often it omits the resource.
        let is_foreign = resources.is_empty()
            && history.credentials.is_some_and(|it| Some(it) != listing.credentials);
        let is_awaited = |id: &String| view.cfg_text(RECREATE) != Some(id);
        if is_foreign && !history.current.as_ref().is_some_and(is_awaited) {
            // One may have been created, and not listed yet.
            history.current = history.ids.last().cloned();
        }
        let is_hidden = is_foreign && history.current.as_ref().is_some_and(is_awaited);
        let absence = Absence::extend(state.absence.take().filter(|_| !is_hidden), listing.begun);
        if let Some(Resource { id, .. }) = resources.first() {
            // The only resource of a machine that has requested none is its original.
            let is_original = resources.len() == 1 && !is_in_doubt;
            if let Some(placeholder) =
                history.current.take_if(|it| is_original && is_forgotten(it) && is_awaited(it))
            {
                history.ids.retain(|it| *it != placeholder);
            }
            history.serve(id);
            history.credentials = listing.credentials;
        } else if let Some(id) = &history.current {
            let is_gone = Properties::of(Some(&access.module)).is_bound_to_host
                || state.destroyed.take().contains(id)
                || view.cfg_text(PRESENCE) == Some("ABSENT")
                    && absence.is_confirmed(access)
                    && (!history.is_unlisted() || view.cfg_text(RECREATE) == Some(id));
            history.current.take_if(|_| is_gone);
            state.absence.set((!is_gone).then_some(absence));
        }
        if history.current.is_none() && !is_in_doubt {
            history.credentials = None;
        }
        state.is_hidden.set(is_hidden && history.current.is_some());
        self.record(machine, &history);
        Ok(())
    }

    pub(super) fn record(&self, machine: &Machine, history: &History) {
        let file = self.history_file(&machine.view());
        if machine.state.history.replace(history.clone()) != *history
            && let Err(error) = history.save(&file)
        {
            tracing::warn!(%error, file = %file.display(), "cannot record the id of a machine");
        }
    }
}
