//! Keeps a rollback from undoing what others have done to a thing while Kraken did not enforce it.

use std::collections::{BTreeMap, BTreeSet};

use kraken_engine::model::{manifest::Type, resource, value::Value};

use super::{Core, is_undone};
use crate::module::resource::{
    Actual, Instance, Saved, Values,
    comparison::is_same,
    ledger::{Revert, STATE},
};

/// The settings that others have changed: as Kraken left each, and as it is now.
pub(super) type Foreign = BTreeMap<String, (Value, Option<Value>)>;

/// A list without what Kraken has added, and with what it has taken away.
fn without_own_changes(original: &Value, left: &Value, now: &Value) -> Value {
    let [original, left, now] = [original, left, now].map(|it| it.texts().collect::<BTreeSet<_>>());
    let kept = now.into_iter().filter(|it| original.contains(it) || !left.contains(it));
    let all: BTreeSet<&str> = kept.chain(original.difference(&left).copied()).collect();
    all.into_iter().map(Value::from).collect()
}

/// Whether the whole file of an edit is restored first, to what it was between two of Kraken's
/// changes. Then nobody else has changed it.
fn precedes_file(edit: &Instance) -> bool {
    let mark = resource::undo_mark(&edit.node.cfg, &edit.prefix);
    mark.is_some_and(|it| it.texts().any(|it| it == resource::PRECEDES_FILE))
}

impl Core {
    /// Takes from `foreign` the lists of references, such as a user's groups, and returns them with
    /// only the changes of others.
    pub(super) fn merge_lists(
        &self,
        foreign: &mut Foreign,
        revert: &Revert,
    ) -> Result<Values, String> {
        let mut merged = Values::new();
        for (key, number) in &revert.versions {
            let is_set = self.of.setting_at(key).is_some_and(|it| !it.refers_to.is_empty());
            if let Some((left @ Value::List(_), Some(now))) = foreign.get(key).filter(|_| is_set)
                && !self.ledger.is_untouched(&revert.identity, key)
                && let Some(original) =
                    self.ledger.load(&revert.identity, *number)?.settings.get(key)
            {
                merged.insert(key.clone(), without_own_changes(original, left, now));
                foreign.remove(key);
            }
        }
        Ok(merged)
    }

    /// What a list of references goes back to if its thing was created with it.
    pub(super) fn empty_list(&self, key: &str) -> Option<(String, Value)> {
        let list = self.of.setting_at(key).filter(|it| it.value_type == Type::Texts)?;
        (!list.refers_to.is_empty()).then(|| (key.to_owned(), Value::from_iter([])))
    }

    /// Whether a setting of a thing that stays has no earlier value, because the thing was created
    /// with it.
    pub(super) fn is_initial(&self, revert: &Revert, key: &str) -> bool {
        let original = self.ledger.load(&revert.identity, revert.versions[key]);
        !revert.ends
            && !self.of.process
            && !self.has_saved(revert, key)
            && original.is_ok_and(|it| !it.exists)
    }

    /// Adds a remark for each setting that a revert leaves as it is.
    pub(super) fn with_kept_settings(
        &self,
        actual: Actual,
        target: &Instance,
        revert: &Revert,
        foreign: &Foreign,
    ) -> Actual {
        let changed = foreign.keys().filter(|it| revert.versions.contains_key(*it));
        let changed =
            changed.map(|key| format!("{key} stays, because somebody has changed it since"));
        let initial =
            Self::surplus(revert, target, &actual).filter(|it| self.is_initial(revert, it));
        let initial =
            initial.map(|key| format!("{key} stays, because it has no earlier value; declare one"));
        let remarks: Vec<String> = changed.chain(initial).collect();
        remarks.iter().fold(actual, |actual, it| actual.remark(it))
    }

    /// Records restored settings as Kraken's own work, so that a further rollback does not spare
    /// them. A restored list may contain the changes of others.
    pub(super) fn note_restored(
        &self,
        target: &Instance,
        revert: &Revert,
        now: &Actual,
    ) -> Result<(), String> {
        let Some(mut left) = self.ledger.left(&revert.identity) else { return Ok(()) };
        let restored = now.settings.iter().flatten().filter(|(key, value)| {
            revert.versions.contains_key(*key)
                && target.value(key).is_some()
                && !matches!(value, Value::List(_))
        });
        left.extend(restored.map(|(key, value)| (key.clone(), value.clone())));
        self.ledger.note_left(&revert.identity, &left)
    }

    /// Whether a rollback finds a thing that has left earlier. An operator who restores a version
    /// has chosen it.
    fn has_left_earlier(&self, target: &Instance) -> bool {
        resource::undo_mark(&target.node.cfg, &target.prefix).is_some_and(|mark| {
            self.ledger.existed(&target.identity).is_none()
                || mark.texts().any(|it| it == resource::LEAVING)
        })
    }

    /// Whether the module has saved a setting itself.
    fn has_saved(&self, revert: &Revert, key: &str) -> bool {
        let number = revert.versions.get(key).copied().or(revert.base());
        let version = number.and_then(|it| self.ledger.load(&revert.identity, it).ok());
        let saved = version.and_then(|it| serde_json::from_slice::<Saved>(&it.data).ok());
        saved.is_some_and(|it| it.contains_key(key))
    }

    /// The settings that a thing has, and that a revert takes away.
    pub(super) fn surplus<'a>(
        revert: &'a Revert,
        target: &Instance,
        now: &Actual,
    ) -> impl Iterator<Item = &'a str> {
        let is_set = |key: &str| now.settings.as_ref().is_some_and(|it| it.contains_key(key));
        let keys = revert.versions.keys().map(String::as_str);
        keys.filter(move |key| target.value(key).is_none() && is_set(key))
    }

    /// Says so if a restored thing still has settings that its original did not have.
    pub(super) fn leftovers(&self, revert: &Revert, of: &Instance, now: &Actual) -> Option<String> {
        let is_new = |key: &&str| {
            let original = self.ledger.load(&revert.identity, revert.versions[*key]);
            original.is_ok_and(|it| it.exists && !it.settings.contains_key(*key))
        };
        let keys: Vec<&str> = Self::surplus(revert, of, now).filter(is_new).collect();
        (now.exists && !keys.is_empty()).then(|| {
            format!(
                "{} keeps {}; to unset a setting, its type needs `save` and `restore`",
                revert.identity,
                keys.join(", ")
            )
        })
    }

    /// The settings that are no longer as Kraken left them. A module merges the lists that it saves
    /// itself, such as SSH keys, whose file may be hidden by a mount.
    pub(super) async fn changed_by_others(
        &self,
        target: &Instance,
        revert: &Revert,
    ) -> Result<Foreign, String> {
        let left = self.ledger.left(&revert.identity);
        let left = left.filter(|_| !precedes_file(target) && self.has_left_earlier(target));
        let Some(mut left) = left.filter(|_| !self.ledger.is_removed(&revert.identity)) else {
            return Ok(Foreign::new());
        };
        left.retain(|key, _| {
            self.of
                .setting_at(key)
                .is_some_and(|it| !it.irreversible && !it.parameter && !it.identity)
        });
        left.retain(|key, value| !matches!(value, Value::List(_)) || !self.has_saved(revert, key));
        let values = target.values.clone().into_iter().chain(left.clone()).collect();
        let now = self
            .observe_one(&Instance { is_present: true, ..target.clone() }.with(values)?)
            .await?;
        let settings = now.settings.unwrap_or_default();
        left.retain(|key, value| {
            now.exists && !settings.get(key).is_some_and(|it| is_same(it, value))
        });
        Ok(left
            .into_iter()
            .map(|(key, left)| (key.clone(), (left, settings.get(&key).cloned())))
            .collect())
    }

    /// What is still restored of a thing that is spared from its removal: the lists that its module
    /// merges, such as SSH keys.
    pub(super) fn spared_lists(&self, target: &Instance, now: &Actual, mut saved: Saved) -> Saved {
        let is_list =
            |key: &str| self.of.setting_at(key).is_some_and(|it| it.value_type == Type::Texts);
        saved.retain(|key, _| self.is_spared(target, now) && is_list(key));
        saved
    }

    /// Its lists of references without those that Kraken has added, such as a user's groups.
    pub(super) fn spared_references(
        &self,
        target: &Instance,
        now: &Actual,
        revert: &Revert,
    ) -> Values {
        let left = self.ledger.left(&target.identity).filter(|_| self.is_spared(target, now));
        let (left, none) = (left.unwrap_or_default(), Value::from_iter([]));
        let rest = |(key, left): (String, Value)| {
            self.of.setting_at(&key).filter(|it| !it.refers_to.is_empty())?;
            let has = now.settings.as_ref()?.get(&key).filter(|it| matches!(it, Value::List(_)))?;
            let rest = without_own_changes(&none, &left, has);
            (revert.versions.contains_key(&key) && !is_same(&rest, has)).then_some((key, rest))
        };
        left.into_iter().filter_map(rest).collect()
    }

    /// Whether a thing that is not removed is one that Kraken has created, or has another name now.
    fn is_spared(&self, target: &Instance, now: &Actual) -> bool {
        if now.exists {
            !target.is_present && !self.ledger.is_removed(&target.identity)
        } else {
            now.needed_because.is_some()
        }
    }

    /// Why a thing stays as it is, if it does. It may be another one of the same name.
    pub(super) fn refusal(
        &self,
        target: &Instance,
        actual: &Actual,
        revert: &Revert,
        foreign: &Foreign,
    ) -> Option<String> {
        let (identity, is_switched) = (&revert.identity, actual.exists != target.is_present);
        let changed = "somebody has changed it since Kraken managed it";
        let is_required = |key: &String| self.of.setting_at(key).is_some_and(|it| it.required);
        let mut settings = revert.versions.keys().filter(|it| *it != STATE);
        if let Some(why) = actual.unsaved_because.as_ref().filter(|_| is_undone(target)) {
            return Some(format!("{identity} is not restored, because {why}"));
        }
        let why = match &actual.kept_because {
            _ if (is_switched || !actual.exists)
                && is_undone(target)
                && let Some(why) = &actual.needed_because =>
            {
                why
            }
            _ if precedes_file(target) || !self.has_left_earlier(target) => return None,
            _ if actual.exists && self.ledger.is_removed(identity) => {
                return Some(format!(
                    "{identity} is not restored, because it has been made anew since Kraken \
                     removed it"
                ));
            }
            Some(why) if is_switched => why,
            _ if foreign.is_empty() => return None,
            _ if is_switched
                || foreign.keys().any(is_required)
                || settings.all(|it| foreign.contains_key(it)) =>
            {
                changed
            }
            _ => return None,
        };
        Some(if actual.exists && is_switched {
            format!(
                "{identity} is not removed, because {why}; to remove it, declare it {}",
                self.of.states[1]
            )
        } else {
            format!("{identity} is not restored, because {why}")
        })
    }
}
