//! Keeps a rollback from undoing what others have done to a thing while Kraken did not enforce it.

use std::collections::BTreeSet;

use super::{Core, is_undone};
use crate::module::resource::{
    Actual, Instance,
    comparison::is_same,
    ledger::{Revert, STATE},
};

impl Core {
    /// Whether a rollback finds a thing that has left earlier. An operator who restores a version
    /// has chosen it.
    fn has_left_earlier(&self, target: &Instance) -> bool {
        is_undone(target) && self.ledger.existed(&target.identity).is_none()
    }

    /// The settings that are no longer as Kraken left them.
    pub(super) async fn changed_by_others(
        &self,
        target: &Instance,
        revert: &Revert,
    ) -> Result<BTreeSet<String>, String> {
        let left = self.ledger.left(&revert.identity).filter(|_| self.has_left_earlier(target));
        let Some(mut left) = left.filter(|_| !self.ledger.is_removed(&revert.identity)) else {
            return Ok(BTreeSet::new());
        };
        left.retain(|key, _| {
            self.of
                .setting_at(key)
                .is_some_and(|it| !it.irreversible && !it.parameter && !it.identity)
        });
        let values = target.values.clone().into_iter().chain(left.clone()).collect();
        let now = self
            .observe_one(&Instance { is_present: true, ..target.clone() }.with(values)?)
            .await?;
        let settings = now.settings.unwrap_or_default();
        left.retain(|key, value| {
            now.exists && !settings.get(key).is_some_and(|it| is_same(it, value))
        });
        Ok(left.into_keys().collect())
    }

    /// Why a thing stays as it is, if it does. It may be another one of the same name.
    pub(super) fn refusal(
        &self,
        target: &Instance,
        actual: &Actual,
        revert: &Revert,
        foreign: &BTreeSet<String>,
    ) -> Option<String> {
        let (identity, is_switched) = (&revert.identity, actual.exists != target.is_present);
        let changed = "somebody has changed it since Kraken managed it";
        let is_required = |key: &String| self.of.setting_at(key).is_some_and(|it| it.required);
        let mut settings = revert.versions.keys().filter(|it| *it != STATE);
        let why = match &actual.kept_because {
            _ if is_switched
                && is_undone(target)
                && let Some(why) = &actual.needed_because =>
            {
                why
            }
            _ if !self.has_left_earlier(target) => return None,
            _ if actual.exists && self.ledger.is_removed(identity) => {
                return Some(format!(
                    "{identity} is not restored, because it has been made anew since Kraken \
                     removed it"
                ));
            }
            Some(why) if is_switched => why,
            _ if foreign.is_empty() => return None,
            _ if is_switched
                || foreign.iter().any(is_required)
                || settings.all(|it| foreign.contains(it)) =>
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
