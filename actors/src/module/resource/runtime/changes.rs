//! Executes a batch of mutations.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Core, Observation, Request, driver::Action, is_leaving};
use crate::module::{
    MutateError,
    resource::{
        Actual, Instance, Values,
        ledger::Snapshot,
        roster::{Claim, Roster, version},
    },
};

/// Why an instance is neither saved nor changed.
const SUPERSEDED: &str = "its declaration has changed";

/// By key.
pub(super) type Errors = BTreeMap<String, String>;

/// The arguments of [`Ledger::save`](crate::module::resource::ledger::Ledger::save).
#[derive(Serialize, Deserialize)]
pub(super) struct Original {
    claim: Claim,
    exists: bool,
    settings: Values,
    /// It is JSON, which takes less space as a string than as bytes.
    data: String,
    is_secret: bool,
    is_removal: bool,
}

impl Core {
    /// Executes a batch without the requests that a later Cfg in it has changed or withdrawn.
    /// Together they could do what neither Cfg allows.
    pub(super) async fn change(&self, requests: Vec<Request>) -> Vec<Result<(), MutateError>> {
        let nodes = requests.iter().map(|it| &it.0.node);
        let Some(newest) = nodes.max_by_key(|it| version(it)).cloned() else { return Vec::new() };
        let is_wanted = |(it, _): &Request| {
            version(&it.node) == version(&newest)
                || it.node.cfg.below(&it.prefix).eq(newest.cfg.below(&it.prefix))
        };
        let wanted: Vec<bool> = requests.iter().map(is_wanted).collect();
        let requests = requests.into_iter().zip(&wanted).filter(|it| *it.1).map(|it| it.0);
        let mut results = self.execute(requests.collect()).await.into_iter();
        let results = wanted.into_iter().map(|it| it.then(|| results.next()).flatten());
        results.map(|it| it.unwrap_or(Err(MutateError::Cancelled))).collect()
    }

    async fn execute(&self, requests: Vec<Request>) -> Vec<Result<(), MutateError>> {
        let Some(node) = requests.last().map(|it| &it.0.node) else { return Vec::new() };
        let (roster, all) = (self.roster(node), || requests.iter().map(|it| &it.0));
        self.busy.borrow_mut().extend(all().map(|it| (it.name.clone(), it.clone())));
        let whole = || requests.iter().filter(|it| !it.1).map(|it| &it.0);
        let marked = whole().filter(|it| is_leaving(it) || self.awaits_revert(it));
        let mut errors = self.revert_all(marked.collect(), &roster).await;
        for (instance, _) in requests.iter().filter(|it| it.1) {
            errors
                .extend(self.recover(instance).await.err().map(|why| (instance.name.clone(), why)));
        }
        let enforced: Vec<Instance> = whole().filter(|it| it.is_enforced).cloned().collect();
        errors.extend(self.enforce(&enforced, &roster).await);

        let (look, mut values) = (self.reporter.look(), Vec::new());
        let enforced: Vec<Instance> = all().filter(|it| it.is_enforced).cloned().collect();
        let mut observed = self.observe(&enforced).await.into_iter();
        let outcome = |(instance, is_recovery): &Request| {
            let seen = instance
                .is_enforced
                .then(|| observed.next())
                .flatten()
                .unwrap_or(Ok(Actual::absent()));
            self.note_left(instance, &seen);
            values.extend(self.values(instance, &seen));
            let rest = self.compare(instance, &seen);
            let is_done = rest.is_equal() || *is_recovery && seen.is_ok_and(|it| !it.is_urgent);
            let rest =
                (!is_done).then(|| rest.error.unwrap_or_else(|| rest.differences.join("; ")));
            errors
                .remove(&instance.name)
                .or(rest)
                .map_or(Ok(()), |why| Err(MutateError::Transient(why)))
        };
        let outcomes = requests.iter().map(outcome).collect();
        let followers = all().flat_map(|it| roster.followers(&it.prefix)).collect();
        self.refreshes.report(&look, node, values, followers).await;
        for instance in all() {
            self.busy.borrow_mut().remove(&instance.name);
        }
        outcomes
    }

    /// Changes those instances that differ. What cannot be observed or saved is not changed.
    async fn enforce(&self, all: &[Instance], roster: &Roster) -> Errors {
        let (before, mut errors) = (self.observe(all).await, Errors::new());
        let (mut differing, mut announced) = (Vec::new(), Vec::new());
        for (instance, seen) in all.iter().zip(&before) {
            if self.compare(instance, seen).is_equal() {
                self.adopt(instance, seen).await;
                errors.extend(
                    self.save_pending(instance).err().map(|why| (instance.name.clone(), why)),
                );
                continue;
            }
            let followers = roster.followers(&instance.prefix);
            let is_new = !self.of.process
                && self.ledger.existed(&instance.identity).is_none()
                && seen.as_ref().is_ok_and(|it| !it.exists);
            match self.save(instance, seen).await.and_then(|()| self.refreshes.announce(followers))
            {
                Ok(announcement) => {
                    self.altered.borrow_mut().insert(instance.name.clone());
                    differing.push(instance.clone());
                    announced.push((announcement, seen, !followers.is_empty(), is_new));
                }
                Err(why) => {
                    let why = self.recover_unsaved(instance, seen, why).await;
                    errors.insert(instance.name.clone(), why);
                }
            }
        }
        let results =
            if differing.is_empty() { Ok(Vec::new()) } else { self.driver.apply(&differing).await };
        let results = results.unwrap_or_else(|why| vec![Err(why); differing.len()]);
        for ((instance, (announcement, seen, is_followed, is_new)), result) in
            differing.iter().zip(announced).zip(results)
        {
            let has_failed_to_create = is_new && result.is_err();
            let has_changed =
                (is_followed || has_failed_to_create) && self.observe_one(instance).await != *seen;
            announcement.end(has_changed);
            if has_failed_to_create && !has_changed {
                // If somebody else creates it, an undo must leave it.
                drop(self.ledger.release(&instance.identity, &Roster::default()));
            }
            errors.extend(result.err().map(|why| (instance.name.clone(), why)));
        }
        for (instance, seen) in all.iter().zip(&before) {
            // What has just been started is up to date.
            let ran = instance.is_present && seen.as_ref().is_ok_and(|it| it.exists);
            if !errors.contains_key(&instance.name)
                && let Err(why) = self.refresh(instance, ran).await
            {
                errors.insert(instance.name.clone(), why);
            }
        }
        errors
    }

    async fn recover(&self, instance: &Instance) -> Result<(), String> {
        let seen = self.observe_one(instance).await;
        if seen.as_ref().is_ok_and(|it| !it.is_urgent) {
            return Ok(());
        }
        match self.save(instance, &seen).await {
            Ok(()) => self.driver.act(instance, Action::Recover).await,
            Err(why) => Err(self.recover_unsaved(instance, &seen, why).await),
        }
    }

    /// Does the urgent work of an instance that cannot be saved, so that a full disk keeps nobody
    /// from revoking access. Returns the error of the step.
    async fn recover_unsaved(
        &self,
        instance: &Instance,
        seen: &Observation,
        why: String,
    ) -> String {
        let result = if why == SUPERSEDED {
            return why;
        } else if self.of.recover && seen.as_ref().is_ok_and(|it| it.is_urgent) {
            self.driver.act(instance, Action::Recover).await
        } else if self.is_unsaved(instance) {
            Ok(())
        } else {
            return why;
        };
        match result {
            Ok(()) => {
                format!("urgent changes, such as revoking access, were made; otherwise {why}")
            }
            Err(error) => format!("{error}; {why}"),
        }
    }

    /// Restarts or reloads an instance if that is due and it `ran`.
    pub(super) async fn refresh(&self, instance: &Instance, ran: bool) -> Result<(), String> {
        if let Some((how, _)) = instance.refreshes.last_key_value() {
            let action = if ran { Action::Refresh(*how) } else { Action::RefreshStopped };
            self.driver.act(instance, action).await?;
        }
        for (how, id) in &instance.refreshes {
            self.refreshes.finish(&instance.prefix, *how, id);
        }
        Ok(())
    }

    /// Records an instance that is already as declared. Without that, repairing it later would
    /// count as creating it. An absent one is not recorded, as another module may have removed it
    /// only for a moment. Nor is one that awaits a revert, which may change it.
    pub(super) async fn adopt(&self, instance: &Instance, seen: &Observation) {
        if instance.is_enforced
            && (instance.is_present || self.of.process)
            && !self.ledger.covers(&self.claim(instance))
            && !self.awaits_revert(instance)
            && self.compare(instance, seen).is_equal()
            && let Err(why) = self.save(instance, seen).await
            && why != SUPERSEDED
        {
            tracing::warn!(resource = instance.prefix, why, "cannot save a resource");
        }
        self.note_left(instance, seen);
    }

    /// Records how to recognise, after an instance has left, whether others have changed it.
    fn note_left(&self, instance: &Instance, seen: &Observation) {
        let is_noted = |it: &&Actual| {
            instance.is_enforced && !self.of.process && (it.exists || !instance.is_present)
        };
        let Some(actual) = seen.as_ref().ok().filter(is_noted) else { return };
        let mut noted = self.ledger.note_removed(&instance.identity, !actual.exists);
        if let Some(settings) = actual.settings.as_ref().filter(|_| actual.exists) {
            noted = noted.and(self.ledger.note_left(&instance.identity, settings));
        }
        if let Err(why) = noted {
            tracing::warn!(resource = instance.prefix, why, "cannot save a resource");
        }
    }

    pub(super) async fn save(&self, instance: &Instance, seen: &Observation) -> Result<(), String> {
        let actual = seen.as_ref()?;
        let mut snapshot = self.snapshot(instance, actual).await?;
        // The ledger has followed the later Cfg, and would take this for a new takeover.
        if self.is_superseded(&instance.node, &instance.prefix) {
            return Err(SUPERSEDED.to_owned());
        }
        let is_inferred = actual.was_created && !self.ledger.knows(&instance.identity);
        snapshot.exists &= !is_inferred;
        let (mut claim, is_removal) =
            (self.claim(instance), !instance.is_present && !self.of.process);
        let differs = |key: &&String| match instance.value(key) {
            Some(declared) => snapshot.settings.get(*key) != Some(declared),
            None => snapshot.exists != instance.is_present,
        };
        claim.changes = claim.keys.iter().filter(differs).cloned().collect();
        let result = self
            .save_pending(instance)
            .and_then(|()| self.ledger.save(&claim, &snapshot, is_removal));
        if is_inferred && actual.exists && instance.is_present {
            self.ledger.note_own_work(&instance.identity)?;
        }
        if let Some(unsaved) = self.unsaved.as_ref().filter(|_| result.is_err() && actual.is_urgent)
            && !unsaved.entries().contains_key(&instance.identity)
        {
            let Snapshot { exists, settings, data, is_secret } = snapshot;
            let data = String::from_utf8_lossy(&data).into_owned();
            let original = Original { claim, exists, settings, data, is_secret, is_removal };
            unsaved.put(&instance.identity, Some(original));
        }
        result
    }

    /// Whether the original from before urgent work has yet to be saved.
    pub(super) fn is_unsaved(&self, instance: &Instance) -> bool {
        self.unsaved.as_ref().is_some_and(|it| it.entries().contains_key(&instance.identity))
    }

    /// Saves the original from before urgent work, if that has failed so far.
    pub(super) fn save_pending(&self, instance: &Instance) -> Result<(), String> {
        let Some(unsaved) = &self.unsaved else { return Ok(()) };
        if let Some(it) = unsaved.entries().get(&instance.identity) {
            let (settings, data) = (it.settings.clone(), it.data.clone().into_bytes());
            let snapshot = Snapshot { exists: it.exists, settings, data, is_secret: it.is_secret };
            self.ledger.save(&it.claim, &snapshot, it.is_removal)?;
        }
        unsaved.put(&instance.identity, None);
        Ok(())
    }

    pub(super) async fn snapshot(
        &self,
        instance: &Instance,
        actual: &Actual,
    ) -> Result<Snapshot, String> {
        let saved = self.driver.save(instance).await;
        let saved = saved
            .map_err(|why| format!("nothing was changed, because it cannot be saved: {why}"))?;
        let mut settings = actual.settings.clone().unwrap_or_default();
        for (key, _) in self.of.settings.iter().filter(|it| it.1.identity) {
            // The resource may get another key.
            let value =
                instance.value(key).cloned().unwrap_or_else(|| instance.name.as_str().into());
            settings.insert(key.clone(), value);
        }
        let data = if saved.is_empty() {
            Vec::new()
        } else {
            serde_json::to_vec(&saved).unwrap_or_default()
        };
        let is_secret = instance.has_secrets() || actual.is_secret;
        Ok(Snapshot { exists: actual.exists, settings, data, is_secret })
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::RefCell, collections::BTreeSet, sync::Arc};

    use kraken_engine::model::{resource::REVISION, value::Value};

    use super::{Actual, Instance, Values};
    use crate::module::{
        Factory, ObjectView, Resource, fake,
        harness::{self, Harness, Time},
        resource::{ResourceType, Result},
    };

    #[derive(Default)]
    struct Things(RefCell<BTreeSet<String>>);

    impl Resource for Things {
        type Settings = Values;

        async fn observe(&self, it: &Instance) -> Result<Actual> {
            let exists = self.0.borrow().contains(&it.name);
            Ok(if exists { Actual::present(Values::new()) } else { Actual::absent() })
        }

        async fn apply(&self, it: &Instance) -> Result {
            self.0.borrow_mut().insert(it.name.clone());
            Ok(())
        }
    }

    fn node(revision: u64, names: [&str; 2]) -> Arc<ObjectView> {
        let empty = fake::seen(&fake::node("n1"), REVISION, Value::count(revision));
        let paths = names.map(|it| format!("/things/{it}/state"));
        paths.iter().fold(empty, |node, path| fake::asked(&node, path, "PRESENT"))
    }

    async fn things() -> Harness {
        let manifest = ResourceType::new("things").batch().manifest();
        let factory = Factory::resource(manifest, |(): (), _| Things::default());
        Harness::start(factory, serde_json::Value::Null).await.unwrap()
    }

    #[test]
    fn a_step_changes_nothing_once_a_poll_has_brought_its_withdrawal() {
        let (old, new) = (node(1, ["kept", "withdrawn"]), node(2, ["kept", "added"]));
        harness::run(Time::Paused, async {
            let mut module = things().await;
            let attempts = ["kept", "withdrawn"].map(|name| module.begin("Apply", &[name], &old));
            module.poll(std::slice::from_ref(&new)).await;
            for (attempt, is_done) in attempts.into_iter().zip([true, false]) {
                assert_eq!(module.end(attempt).await.0.is_ok(), is_done);
            }
            module.poll(std::slice::from_ref(&old)).await;
            assert_eq!(module.seen(&old, "/things/withdrawn/state"), Some(&"ABSENT".into()));

            // Polls are in order, so that one had the Cfg of a restored backup.
            let attempt = module.begin("Apply", &["withdrawn"], &old);
            assert!(module.end(attempt).await.0.is_ok());
        });
    }

    #[test]
    fn a_batch_leaves_out_what_its_newest_cfg_has_withdrawn() {
        let (old, new) = (node(1, ["kept", "withdrawn"]), node(2, ["kept", "added"]));
        harness::run(Time::Paused, async {
            let mut module = things().await;
            let attempts = [("kept", &old), ("added", &new), ("withdrawn", &old)]
                .map(|(name, node)| module.begin("Apply", &[name], node));
            for (attempt, is_done) in attempts.into_iter().zip([true, true, false]) {
                assert_eq!(module.end(attempt).await.0.is_ok(), is_done);
            }
            module.poll(std::slice::from_ref(&old)).await;
            assert_eq!(module.seen(&old, "/things/withdrawn/state"), Some(&"ABSENT".into()));
        });
    }
}
