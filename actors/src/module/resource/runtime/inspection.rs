//! Answers previews, drift reports and requests for saved versions.

use std::{collections::BTreeMap, sync::Arc};

use kraken_engine::model::resource::inspection::{Comparison, Inspected, Inspection};

use super::{Core, is_leaving, is_undone, reverts::Target};
use crate::module::{
    Inspect, MutateError, ObjectView,
    resource::{Actual, Instance, STILL_RUNNING, ledger::Revert, roster::Roster},
};

impl Core {
    pub(super) async fn inspect(
        &self,
        Inspect { node, request }: Inspect,
    ) -> Result<Inspected, String> {
        let (reference, number) = match &request {
            _ if self.is_displaced(&node) => return Ok(Inspected::Compared(BTreeMap::new())),
            Inspection::Compare { prefixes, is_plan, .. } => {
                let results = self.compare_all(&node, prefixes, *is_plan).await;
                return Ok(Inspected::Compared(results));
            }
            Inspection::List(reference) => (reference, None),
            Inspection::Read(reference, number) | Inspection::Restore(reference, number) => {
                (reference, Some(*number))
            }
        };
        let claim = self.ledger.find(reference)?;
        let mut versions = self.ledger.list(&self.of, &claim.identity);
        if let Some(number) = number {
            self.ledger.load(&claim.identity, number)?;
            versions.retain(|it| it.number == number);
        }
        if let Inspection::Restore(_, number) = request {
            let mut roster = self.read_roster(&node);
            self.ledger.add_former_followers(&claim, &mut roster);
            let revert = self.ledger.revert_to(&claim.identity, number, &roster)?;
            self.restore(&Instance::of(&self.of, &node, &claim.name)?, &revert, &roster).await?;
        }
        Ok(Inspected::Saved(claim.identity, versions))
    }

    async fn compare_all(
        &self,
        node: &Arc<ObjectView>,
        prefixes: &[String],
        is_plan: bool,
    ) -> BTreeMap<String, Comparison> {
        let (roster, mut all, mut results) = (self.read_roster(node), Vec::new(), BTreeMap::new());
        for prefix in prefixes {
            let name = prefix.split('/').nth(2).unwrap_or_default();
            match self.instance(node, name, &roster).await {
                Ok(instance) if instance.is_void => {
                    results.insert(prefix.clone(), Comparison::default());
                }
                Ok(instance) => all.push(Instance { is_enforced: false, ..instance }),
                Err(MutateError::Permanent(why)) => {
                    results.insert(prefix.clone(), Comparison::invalid(why));
                }
                Err(why) => drop(results.insert(prefix.clone(), Comparison::failed(why))),
            }
        }
        let mut changing = Vec::new();
        for (instance, seen) in all.iter().zip(self.observe(&all).await) {
            let mut result = self.compare(instance, &seen);
            result.is_blocked = seen.as_ref().is_err_and(|it| it != STILL_RUNNING);
            if !is_plan && result.is_equal() && !is_leaving(instance) {
                let due = instance.refreshes.last_key_value();
                result.differences.extend(due.map(|it| format!("it needs a {}", it.0.as_str())));
            }
            // A revert of its settings is previewed in its place. An undo mark alone may be spent.
            let is_reverted = || self.reverts(instance, &roster).iter().any(|it| !it.ends);
            if !is_leaving(instance) && !result.differences.is_empty() && !is_reverted() {
                changing.push(Instance { is_enforced: true, ..instance.clone() });
            }
            let is_needed =
                self.of.process && seen.as_ref().is_ok_and(|it| it.needed_because.is_some());
            if is_leaving(instance)
                && (is_undone(instance) || is_needed || !self.was_created(instance, &roster))
            {
                let Comparison { state, warnings, .. } = result;
                result = Comparison { state, warnings, ..Comparison::default() };
            }
            let due = instance.refreshes.last_key_value().filter(|_| is_leaving(instance));
            result.warnings.extend(due.map(|it| format!("an earlier {} is due", it.0.as_str())));
            if let Err(why) = self.add_reverts(instance, &roster, &mut result, &mut changing).await
            {
                result = Comparison { is_blocked: seen.is_err(), ..Comparison::failed(why) };
            }
            if let Ok(seen) = seen {
                (result.skips_refresh, result.cannot_reload, result.restart_remark) =
                    (seen.skips_refresh, seen.cannot_reload, seen.restart_remark);
            }
            result.missing_original = self.missing_original(instance);
            results.insert(instance.prefix.clone(), result);
        }
        if is_plan && !changing.is_empty() {
            for (name, remark) in self.driver.preview(&changing).await.unwrap_or_default() {
                let result = results.entry(format!("/{}/{name}/", self.of.name));
                result.and_modify(|it| it.warnings.push(remark));
            }
        }
        results
    }

    /// Names the settings that a revert takes away, as the original did not have them.
    fn unset(&self, revert: &Revert, target: &Instance, actual: &Actual) -> Vec<String> {
        Self::surplus(revert, target, actual)
            .filter(|key| !self.ledger.is_untouched(&revert.identity, key))
            .filter(|key| !self.is_initial(revert, key))
            .map(|key| format!("{key} is set, should be unset"))
            .collect()
    }

    /// `changing` gets the things that the reverts change.
    async fn add_reverts(
        &self,
        of: &Instance,
        roster: &Roster,
        result: &mut Comparison,
        changing: &mut Vec<Instance>,
    ) -> Result<(), String> {
        let reverts = self.reverts(of, roster);
        for revert in reverts.clone() {
            let Target { instance, actual, is_secret, saved, refusal } =
                self.target(of, &revert).await?;
            if refusal.is_some() {
                let lists = self.spared_lists(&instance, &actual, saved).into_keys();
                let lists =
                    lists.chain(self.spared_references(&instance, &actual, &revert).into_keys());
                let lists = lists.map(|key| format!("it loses what Kraken has added to {key}"));
                result.warnings.extend(refusal.into_iter().chain(lists));
                continue;
            }
            let now = self.driver.save(&instance).await?;
            let is_switched = actual.exists != instance.is_present;
            result.warnings.extend(actual.drift.iter().filter(|_| is_switched).cloned());
            let drift =
                if is_switched { Vec::new() } else { self.unset(&revert, &instance, &actual) };
            // A restore need not edit a file as a change would.
            let diff = Vec::new();
            let mut found = self.compare(&instance, &Ok(Actual { drift, diff, ..actual }));
            if is_switched || !found.is_equal() {
                changing.push(instance.clone());
            }
            let differs = saved.iter().any(|(key, data)| now.get(key) != Some(data));
            if if found.is_equal() { differs } else { is_secret } {
                (found.differences, found.diff) =
                    (vec!["it differs from its saved version".to_owned()], Vec::new());
            }
            if !revert.ends {
                *result = Comparison { state: result.state.take(), ..Comparison::default() };
            }
            let other = if revert.identity == of.identity && reverts.len() == 1 {
                String::new()
            } else {
                format!("{}: ", revert.identity)
            };
            result.refreshes |= !found.is_equal();
            result.differences.extend(found.differences.iter().map(|it| format!("{other}{it}")));
            result.diff.extend(found.diff);
            found.warnings.retain(|it| !result.warnings.contains(it));
            result.warnings.extend(found.warnings);
        }
        Ok(())
    }
}
