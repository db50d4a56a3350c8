//! Creates and destroys the resources of a machine, and waits until listings show that.

use std::{fs::File, os::unix::fs::OpenOptionsExt};

use kraken_engine::model::workload::{ADOPTS, CHECK, PRESENCE, called, provider::Properties};
use tokio::time::Instant;

use super::{Doubt, Machine, Machines, missing, session::Session, user_data};
use crate::{
    providers::{Change, Creation, Failure},
    runtime::tracker::report,
};

impl Machines {
    pub(super) async fn create(
        &self,
        machine: &Machine,
        provider: &Session,
    ) -> Result<(), Failure> {
        missing::check_creation(machine, &provider.access)?;
        let (view, history) = (machine.view(), machine.state.history.borrow().clone());
        if let Some(id) = view.cfg_text(ADOPTS) {
            return Err(Failure::Refused(format!("its provider lists no resource {id}")));
        }
        let token = history.token(view.uid);
        let user_data = user_data::build(&view, token, self.kit.reporter.secrets()).await?;
        let request = File::options()
            .mode(0o600)
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .open(self.request_file(&view))?;
        request.try_lock().map_err(std::io::Error::from)?;
        File::open(&self.kit.data)?.sync_all()?;
        machine.state.doubt.set(Doubt::Asking);
        report(
            &self.kit.reporter.look(),
            view.uid,
            [(PRESENCE, Some("UNSURE".into())), (CHECK, None)],
        )
        .await;
        let credentials = provider.credentials().await;
        let answer = provider.create(&view, Creation { token, lock: request, user_data }).await;
        machine.state.doubt.set(Doubt::OverSince(Instant::now()));
        if matches!(answer, Err(Failure::Refused(_))) {
            self.clear_doubt(machine);
        }
        if let Ok(Some(id)) = &answer {
            let mut history = machine.state.history.borrow().clone();
            history.add(id);
            history.credentials = credentials;
            self.record(machine, &history);
        }
        let properties = Properties::of(Some(&provider.access.module));
        machine
            .state
            .accepted
            .set((matches!(answer, Ok(None)) && !properties.is_bound_to_host).then_some(token));
        let presence = self.until(machine, |_| true).await?.presence;
        if presence == "ABSENT" && !matches!(answer, Err(Failure::Refused(_))) {
            machine.state.has_late_request.set(true);
        }
        match (presence, answer) {
            ("ABSENT", Ok(_)) => Err(Failure::Refused(
                "its provider does not have what it has created; is settleMs too short?".to_owned(),
            )),
            ("ABSENT", Err(why)) => Err(why),
            // What a refusal has left is not what was asked for. But the cause of the refusal
            // may be an earlier resource that is listed again.
            (_, Err(why @ Failure::Refused(_))) => self
                .destroy(machine, provider, |id| !history.may_have_served(id))
                .await
                .and(Err(why)),
            _ => Ok(()),
        }
    }

    /// Destroys duplicates that a late request explains. Any other may hold data, as a clone does,
    /// and needs `duplicates: DELETE`. None is destroyed if it is unknown which is the original.
    pub(super) async fn trim(&self, machine: &Machine, provider: &Session) -> Result<(), Failure> {
        let view = machine.view();
        let lacks_original = self.history(machine)?.lacks_original();
        let deletes_all = view.cfg_text("/access/duplicates") == Some("DELETE") && !lacks_original;
        self.destroy(machine, provider, |id| {
            let history = machine.state.history.borrow();
            let is_blank = machine.state.has_late_request.get() && !history.may_have_served(id);
            history.current.as_deref() != Some(id) && (deletes_all || is_blank)
        })
        .await?;
        machine.state.has_late_request.set(false);
        match &self.find(machine, machine.since).await?.resources[..] {
            [first, second, ..] if lacks_original => Err(Failure::Refused(format!(
                "{} is in use, and its duplicate {} may be the original from before the restore; \
                 destroy one at the provider",
                first.id, second.id
            ))),
            [first, second, ..] => Err(Failure::Refused(format!(
                "{} is in use, and its duplicate {} may hold data too; destroy one at the \
                 provider, or run kraken set provider/{} duplicates=DELETE",
                first.id,
                second.id,
                view.cfg_text("/provider").unwrap_or_default()
            ))),
            _ => Ok(()),
        }
    }

    /// Asks a provider that cannot look ids up to destroy a resource that listings omit. A refusal
    /// is expected if it is gone.
    pub(super) async fn destroy_unlisted(
        &self,
        machine: &Machine,
        provider: &Session,
    ) -> Result<(), Failure> {
        let (view, after) = (machine.view(), Instant::now());
        let history = self.history(machine)?;
        let Some(id) = history.current_id().filter(|_| !provider.can_get()) else { return Ok(()) };
        if !self.find(machine, after).await?.resources.is_empty()
            || provider.list(after).await?.by_id.contains_key(id)
        {
            return Ok(());
        }
        match provider.change(Change::Destroy, &view, id).await {
            Err(Failure::Refused(why)) => {
                tracing::info!(id, why, "a machine that is not listed cannot be destroyed");
                Ok(())
            }
            result => result,
        }
    }

    /// Destroys those of its resources whose ids are selected.
    pub(super) async fn destroy(
        &self,
        machine: &Machine,
        provider: &Session,
        selects: impl Fn(&str) -> bool,
    ) -> Result<(), Failure> {
        let mut doomed = self.until(machine, |_| true).await?.resources;
        doomed.retain(|it| selects(&it.id));
        let view = machine.view();
        // Without its tag, it may be somebody else's by now.
        if let Some(it) = doomed.iter().find(|it| it.tag.is_empty() && view.cfg(ADOPTS).is_none()) {
            return Err(Failure::Refused(format!(
                "{} still exists, but has lost its tag {}; restore the tag or destroy it at its \
                 provider. To keep it, run: kraken delete -k machine {} --force",
                it.id,
                view.cfg_text("/tag").unwrap_or_default(),
                called(&view.key)
            )));
        }
        machine.state.destroyed.take();
        for resource in &doomed {
            provider.change(Change::Destroy, &machine.view(), &resource.id).await?;
            machine.state.destroyed.borrow_mut().push(resource.id.clone());
        }
        self.until(machine, |now| {
            now.resources.iter().all(|it| doomed.iter().all(|gone| gone.id != it.id))
        })
        .await
        .map(drop)
    }
}
