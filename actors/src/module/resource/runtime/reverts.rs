//! Cleans up after instances that leave, and restores those that an undo takes back.

use kraken_engine::model::resource::{EDIT_TYPES, undo_mark};

use super::{Core, changes::Errors, driver::Action, is_leaving, is_undone};
use crate::module::resource::{
    Actual, Instance, Saved, Values,
    ledger::{Revert, STATE},
    roster::{Claim, Roster},
};

/// The way out for a resource that cannot be removed or restored.
const REMEDY: &str =
    "to leave it as it is, declare it again with onLeave: KEEP, and then remove it";

/// What a thing is to become, and what it is now.
pub(super) struct Target {
    pub(super) instance: Instance,
    pub(super) saved: Saved,
    pub(super) actual: Actual,
    pub(super) is_secret: bool,
    /// Why it stays as it is, if it does.
    pub(super) refusal: Option<String>,
}

impl Core {
    /// Those that fail are tried again while others succeed, as one may need another to be gone.
    pub(super) async fn revert_all(&self, mut open: Vec<&Instance>, roster: &Roster) -> Errors {
        loop {
            let mut errors = Errors::new();
            for instance in &open {
                let name = instance.name.clone();
                match Box::pin(self.revert(instance, roster)).await {
                    Ok(()) => drop(self.reverted.borrow_mut().insert(name, self.digest(instance))),
                    Err(why) if is_leaving(instance) => {
                        drop(errors.insert(name, format!("{why}; {REMEDY}")));
                    }
                    Err(why) => drop(errors.insert(name, why)),
                }
            }
            if errors.is_empty() || errors.len() == open.len() {
                return errors;
            }
            open.retain(|it| errors.contains_key(&it.name));
        }
    }

    pub(super) fn reverts(&self, instance: &Instance, roster: &Roster) -> Vec<Revert> {
        self.ledger.reverts(
            (&instance.node.cfg, &instance.prefix),
            &self.claim(instance),
            roster,
            |key| key,
        )
    }

    pub(super) fn missing_original(&self, instance: &Instance) -> Option<String> {
        self.ledger.missing_original((&instance.node.cfg, &instance.prefix), &instance.identity)
    }

    pub(super) fn was_created(&self, instance: &Instance, roster: &Roster) -> bool {
        self.ledger.existed(&instance.identity) == Some(false)
            && !roster.claims.contains_key(&instance.identity)
    }

    async fn revert(&self, instance: &Instance, roster: &Roster) -> Result<(), String> {
        if instance.is_void {
            return Ok(());
        }
        self.save_pending(instance)?;
        let runs = async || {
            !instance.refreshes.is_empty()
                && self.observe_one(instance).await.is_ok_and(|it| it.exists)
        };
        let (reverts, ran) = (self.reverts(instance, roster), runs().await);
        // Restoring also applies the declared settings, of which a later write may have added some.
        let is_own = reverts.iter().any(|it| it.identity == instance.identity);
        if instance.is_enforced && is_own && !self.ledger.covers(&self.claim(instance)) {
            let seen = self.observe_one(instance).await;
            if seen.as_ref().is_ok_and(|it| it.exists || self.of.process) {
                self.save(instance, &seen).await?;
            }
        }
        for revert in reverts.iter().filter(|it| !self.is_rewound(instance, it)) {
            self.restore(instance, revert, roster).await?;
        }
        if is_leaving(instance) && !is_undone(instance) {
            self.leave(instance, roster).await?;
            self.ledger.release(&instance.identity, roster)?;
        }
        if is_leaving(instance) {
            self.refresh(instance, ran && runs().await).await?;
        }
        if let Some(warning) = self.missing_original(instance) {
            self.reporter.event(instance.node.uid, warning).await;
        }
        reverts.iter().try_for_each(|it| self.ledger.finish(it))?;
        self.ledger.finish_undo((&instance.node.cfg, &instance.prefix));
        Ok(())
    }

    fn is_rewound(&self, instance: &Instance, revert: &Revert) -> bool {
        let mark = undo_mark(&instance.node.cfg, &instance.prefix);
        EDIT_TYPES.contains(&self.of.name.as_str())
            && mark.is_some_and(|it| self.ledger.is_rewound(revert, it))
    }

    async fn leave(&self, instance: &Instance, roster: &Roster) -> Result<(), String> {
        let was_created = self.was_created(instance, roster);
        let action = Action::Leave { was_created };
        if !was_created {
            return self.driver.act(instance, action).await;
        }
        self.act_saved(instance, &self.observe_one(instance).await?, action, roster).await.map(drop)
    }

    /// Saves a thing, changes it, and returns what it is afterwards.
    async fn act_saved(
        &self,
        instance: &Instance,
        actual: &Actual,
        action: Action<'_>,
        roster: &Roster,
    ) -> Result<Actual, String> {
        let claim = Claim { keys: <_>::default(), ..self.claim(instance) };
        self.ledger.save(&claim, &self.snapshot(instance, actual).await?, false)?;
        let announcement = self.refreshes.announce(roster.followers(&instance.prefix))?;
        let (result, after) =
            (self.driver.act(instance, action).await, self.observe_one(instance).await);
        let is_altered = after.as_ref() != Ok(actual);
        self.altered.borrow_mut().extend(is_altered.then(|| instance.name.clone()));
        announcement.end(is_altered);
        result.and(after)
    }

    pub(super) async fn restore(
        &self,
        of: &Instance,
        revert: &Revert,
        roster: &Roster,
    ) -> Result<(), String> {
        let Target { instance, saved, actual, refusal, .. } = self.target(of, revert).await?;
        if let Some(warning) = refusal {
            let lists = self.spared_lists(&instance, &actual, saved);
            let references = self.spared_references(&instance, &actual, revert);
            if !lists.is_empty() || !references.is_empty() {
                let mut values = instance.values.clone();
                values.retain(|key, _| self.of.setting_at(key).is_some_and(|it| it.identity));
                values.extend(references);
                let spared = Instance { is_present: true, ..instance }.with(values)?;
                self.act_saved(&spared, &actual, Action::Restore(&lists), roster).await?;
            }
            self.reporter.event(of.node.uid, warning).await;
            return Ok(());
        }
        let report_leftovers = async |now: &Actual| {
            if let Some(warning) = self.leftovers(revert, &instance, now) {
                self.reporter.event(of.node.uid, warning).await;
            }
        };
        if saved.is_empty() && self.compare(&instance, &Ok(actual.clone())).is_equal() {
            report_leftovers(&actual).await;
            return Ok(());
        }
        // What a failed attempt has brought back is nobody else's.
        self.ledger.note_removed(&revert.identity, false)?;
        let mut after = self.act_saved(&instance, &actual, Action::Restore(&saved), roster).await?;
        report_leftovers(&after).await;
        self.note_restored(&instance, revert, &after)?;
        // What the module has saved itself, it may have merged with later changes by others.
        let own = instance.values.clone().into_iter().filter(|it| saved.contains_key(&it.0));
        after.settings.get_or_insert_default().extend(own);
        // The original need not have been healthy, so only its settings count.
        let rest = self.compare(&instance, &Ok(Actual { drift: Vec::new(), ..after }));
        if revert.ends && !rest.is_equal() {
            Err(format!("it is not restored: {}", rest.differences.join("; ")))
        } else {
            Ok(())
        }
    }

    /// Reads what a revert leads to. `of` is the tombstone, or the instance that stays.
    pub(super) async fn target(&self, of: &Instance, revert: &Revert) -> Result<Target, String> {
        let load = |number| {
            let version = self.ledger.load(&revert.identity, number);
            version.map(|it| (serde_json::from_slice::<Saved>(&it.data).unwrap_or_default(), it))
        };
        let (mut saved, base) = revert.base().map(load).transpose()?.unwrap_or_default();
        let mut instance = Instance {
            identity: revert.identity.clone(),
            is_enforced: of.is_enforced && !revert.ends,
            ..of.clone()
        };
        let (mut values, mut is_secret) = (base.settings, base.is_secret);
        values.retain(|key, _| {
            self.of.setting_at(key).is_some_and(|it| !it.parameter && !it.irreversible)
        });
        let declared = if revert.ends { Values::new() } else { of.values.clone() };
        let probe = Instance { is_present: false, ..instance.clone() };
        let now = self
            .observe_one(&probe.with(values.clone().into_iter().chain(declared.clone()).collect())?)
            .await?;
        if !revert.is_exact && (now.exists || self.of.process) {
            values.retain(|key, _| {
                self.of.setting_at(key).is_some_and(|it| it.identity || it.required)
            });
            saved.clear();
        }
        // A tombstone is absent, but only a saved state may remove the thing.
        if revert.ends {
            instance.is_present = now.exists;
        }
        // The resource may have moved on to another thing since.
        let identity =
            values.iter().filter(|it| self.of.setting_at(it.0).is_some_and(|it| it.identity));
        let former = identity.fold(instance.clone(), |all, it| all.with_value(it.0, it.1.clone()));
        let mut foreign = self.changed_by_others(&former, revert).await?;
        for (key, number) in revert.versions.iter().filter(|it| !foreign.contains_key(it.0)) {
            let (mut data, mut version) = load(*number)?;
            saved.extend(data.remove_entry(key));
            if !revert.is_exact && self.ledger.is_untouched(&revert.identity, key) {
                // Any change is somebody else's.
                instance.is_present = if key == STATE { now.exists } else { instance.is_present };
                continue;
            }
            values.remove(key);
            values.extend(self.empty_list(key).filter(|_| !version.exists && !revert.ends));
            values.extend(version.settings.remove_entry(key));
            instance.is_present = if key == STATE { version.exists } else { instance.is_present };
            is_secret |= version.is_secret;
        }
        // Somebody else has removed it while Kraken did not enforce it.
        if !(revert.is_exact || now.exists || self.of.process || now.needed_because.is_some())
            && self.ledger.existed(&revert.identity).is_none()
            && revert.ends
        {
            instance.is_present = false;
            saved.clear();
        }
        if now.exists && instance.is_present {
            values.extend(self.merge_lists(&mut foreign, revert)?);
        }
        values.extend(declared);
        let instance = instance.with(values)?;
        let mut actual = self.observe_one(&instance).await?;
        actual = self.with_kept_settings(actual, &instance, revert, &foreign);
        let refusal = self.refusal(&instance, &actual, revert, &foreign);
        let is_removed = refusal.is_none() && actual.exists && !instance.is_present;
        if let Some(why) = actual.kept_because.clone().filter(|_| is_removed) {
            actual = actual.remark(&format!("it is removed although {why}"));
        }
        Ok(Target { instance, saved, actual, is_secret, refusal })
    }
}
