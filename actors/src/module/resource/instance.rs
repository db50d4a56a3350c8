//! The desired and the actual state of one resource.

use std::{collections::BTreeMap, sync::Arc};

use kraken_engine::model::{resource, value::Value};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value as Json;
use tokio_util::sync::CancellationToken;

use super::{Refresh, ResourceType, Values};
use crate::module::ObjectView;

/// The desired state of one resource.
#[derive(Clone)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Instance<S = Values> {
    /// Its key in Cfg.
    pub name: String,
    /// The thing that it controls: its identity settings, or else its key.
    pub identity: String,
    /// Whether it is to exist, or to run.
    pub is_present: bool,
    /// Its declared settings, with templates rendered.
    pub settings: S,
    /// Whether Cfg enforces it. It does not in a preview, in observe mode, or while it is removed
    /// or restored after it has left.
    pub is_enforced: bool,
    /// Whether it is observed for a routine poll, which a type with a costly check may answer from
    /// memory. A step, a preview and a drift report need the current state.
    pub is_polled: bool,
    /// The restart and the reload that are due, each with an id that is new for each change.
    pub refreshes: BTreeMap<Refresh, String>,
    /// The settings that it has had since it was declared, and that a write has removed.
    pub unset: Vec<String>,
    /// Whether an undo is taking it, or some of its settings, back.
    pub is_undone: bool,
    /// The node, with its other resources.
    pub node: Arc<ObjectView>,
    pub(super) values: Values,
    pub(super) prefix: String,
    pub(super) outdated: CancellationToken,
    /// Whether it leaves without ever having been valid, so that there is nothing to take back.
    pub(super) is_void: bool,
}

impl<S: Serialize + DeserializeOwned + Default> Instance<S> {
    /// Reads an instance from a node's Cfg. Templates are not rendered.
    pub fn of(of: &ResourceType, node: &Arc<ObjectView>, name: &str) -> Result<Self, String> {
        let (cfg, prefix) = (&node.cfg, format!("/{}/{name}/", of.name));
        let declared = cfg.below(&prefix).filter(|it| of.setting_at(it.0).is_some());
        let values = declared.map(|(key, value)| (key.to_owned(), value.clone())).collect();
        let empty = Self {
            name: name.to_owned(),
            identity: of.identity(cfg, &prefix),
            is_present: !of.is_absent(cfg, &prefix),
            settings: S::default(),
            is_enforced: resource::is_enforced(cfg, &prefix),
            is_polled: false,
            refreshes: BTreeMap::new(),
            unset: Vec::new(),
            is_undone: resource::undo_mark(cfg, &prefix).is_some(),
            node: node.clone(),
            values: Values::new(),
            prefix,
            outdated: CancellationToken::new(),
            is_void: false,
        };
        empty.with(values)
    }

    pub(super) fn with(self, values: Values) -> Result<Self, String> {
        let read = || {
            let mut all = serde_json::to_value(S::default())?;
            if let (Some(all), Json::Object(set)) =
                (all.as_object_mut(), serde_json::to_value(&values)?)
            {
                all.extend(set);
            }
            serde_json::from_value(all)
        };
        let settings =
            read().map_err(|error| format!("its settings do not fit the module: {error}"))?;
        Ok(Self { settings, values, ..self })
    }
}

impl Instance {
    /// A copy with another value of one setting.
    pub fn with_value(&self, key: &str, value: Value) -> Self {
        let mut copy = self.clone();
        copy.values.insert(key.to_owned(), value.clone());
        copy.settings.insert(key.to_owned(), value);
        copy
    }

    /// A copy with typed settings.
    pub(super) fn typed<S: Serialize + DeserializeOwned + Default>(
        &self,
    ) -> Result<Instance<S>, String> {
        let it = self.clone();
        let empty = Instance {
            name: it.name,
            identity: it.identity,
            is_present: it.is_present,
            settings: S::default(),
            is_enforced: it.is_enforced,
            is_polled: it.is_polled,
            refreshes: it.refreshes,
            unset: it.unset,
            is_undone: it.is_undone,
            node: it.node,
            values: it.values,
            prefix: it.prefix,
            outdated: it.outdated,
            is_void: it.is_void,
        };
        empty.with(it.settings)
    }
}

impl<S> Instance<S> {
    /// The prefix of its paths, such as `/users/deploy/`.
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// A declared setting.
    pub fn value(&self, key: &str) -> Option<&Value> {
        self.values.get(key)
    }

    /// A declared setting that is a string.
    pub fn text(&self, key: &str) -> Option<&str> {
        self.value(key)?.as_str()
    }

    /// The same, or an error that asks for it.
    pub fn required(&self, key: &str) -> Result<&str, String> {
        self.text(key).ok_or_else(|| format!("set {}{key}", self.prefix))
    }

    /// A declared setting that is true or false.
    pub fn flag(&self, key: &str) -> Option<bool> {
        self.value(key)?.as_bool()
    }

    /// A declared setting that is a list of strings.
    pub fn list(&self, key: &str) -> Option<Vec<&str>> {
        Some(self.value(key)?.texts().collect())
    }

    /// Awaits work that is safe to abandon, unless a write changes the instance meanwhile.
    pub async fn unless_outdated(
        &self,
        work: impl Future<Output = super::Result>,
    ) -> super::Result {
        let result = self.outdated.run_until_cancelled(work).await;
        result.unwrap_or_else(|| Err("its desired state has changed".into()))
    }

    /// Whether a template of it names a secret.
    pub fn has_secrets(&self) -> bool {
        resource::exists(&self.node.cfg, &format!("{}secrets/", self.prefix))
    }
}

/// The actual state of one resource.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Actual<S = Values> {
    /// Whether it exists, or runs.
    pub exists: bool,
    /// Its settings. Where a value means the same as the declared one, return the declared one.
    pub settings: Option<S>,
    /// The differences that no setting shows.
    pub drift: Vec<String>,
    /// See [`diff`](Self::diff).
    pub diff: Vec<String>,
    /// See [`remark`](Self::remark).
    pub remarks: Vec<String>,
    /// See [`keep`](Self::keep).
    pub kept_because: Option<String>,
    /// See [`needed`](Self::needed).
    pub needed_because: Option<String>,
    /// See [`unsaved`](Self::unsaved).
    pub unsaved_because: Option<String>,
    /// See [`urgent`](Self::urgent).
    pub is_urgent: bool,
    /// Whether the module's own records say that it created the instance. It counts only while the
    /// ledger knows nothing of the instance.
    pub was_created: bool,
    /// Whether a refresh does nothing to it, so that plans announce none.
    pub skips_refresh: bool,
    /// What a plan adds if the thing is restarted, such as what else that restarts.
    pub restart_remark: Option<String>,
    /// Whether it is restarted in place of a reload, so that plans announce a restart.
    pub cannot_reload: bool,
    /// Whether its settings may hold a secret or are [private](Self::private), so that plans and
    /// drift reports do not show them.
    pub is_secret: bool,
}

impl<S> Actual<S> {
    /// An instance that does not exist.
    pub fn absent() -> Self {
        Self {
            exists: false,
            settings: None,
            drift: Vec::new(),
            diff: Vec::new(),
            remarks: Vec::new(),
            kept_because: None,
            needed_because: None,
            unsaved_because: None,
            is_urgent: false,
            was_created: false,
            skips_refresh: false,
            is_secret: false,
            restart_remark: None,
            cannot_reload: false,
        }
    }

    /// An instance that exists.
    pub fn present(settings: S) -> Self {
        Self::new(true, settings)
    }

    /// An instance that has settings in both states, as a stopped process has.
    pub fn new(exists: bool, settings: S) -> Self {
        Self { exists, settings: Some(settings), ..Self::absent() }
    }

    /// Adds differences, such as "its installation is incomplete".
    pub fn drift(mut self, differences: impl IntoIterator<Item = String>) -> Self {
        self.drift.extend(differences);
        self
    }

    /// Says how a change would edit a file. Plans show the changed lines, in place of the diffs of
    /// settings. Those lines must contain no secret.
    pub fn diff(self, file: &str, old: &str, new: &str) -> Self {
        Self { diff: super::comparison::diff_with_context(file, (old, new), 0), ..self }
    }

    /// Adds a hint for plans that is no difference, such as a name that may be a typo.
    pub fn remark(mut self, text: &str) -> Self {
        self.remarks.push(text.to_owned());
        self
    }

    /// Says why a rollback must neither remove nor start an instance that has left earlier, such as
    /// "it has a password".
    pub fn keep(self, why: Option<String>) -> Self {
        Self { kept_because: why, ..self }
    }

    /// Says why no rollback may remove an instance, such as "it has members", or create an absent
    /// one that lives on under another name.
    pub fn needed(self, why: Option<String>) -> Self {
        Self { needed_because: why, ..self }
    }

    /// Says whether its settings come from a file that not every user can read. Reports and plans
    /// then name what differs, without the values.
    pub fn private(self, is_private: bool) -> Self {
        Self { is_secret: self.is_secret || is_private, ..self }
    }

    /// Says why the instance that was observed cannot be restored, such as "no copy was saved". A
    /// rollback then leaves it as it is, with a warning.
    pub fn unsaved(self, why: Option<String>) -> Self {
        Self { unsaved_because: why, ..self }
    }

    /// Says whether it has work that must not wait for other resources, such as revoking access.
    pub fn urgent(self, is_urgent: bool) -> Self {
        Self { is_urgent, ..self }
    }
}

impl<S: Serialize> Actual<S> {
    pub(super) fn untyped(self) -> Result<Actual, String> {
        let Self {
            exists,
            drift,
            diff,
            remarks,
            kept_because,
            needed_because,
            unsaved_because,
            is_urgent,
            was_created,
            skips_refresh,
            restart_remark,
            cannot_reload,
            is_secret,
            ..
        } = self;
        let read = serde_json::to_value(self.settings).and_then(serde_json::from_value);
        let all: Option<BTreeMap<String, Option<Value>>> =
            read.map_err(|error| format!("its actual settings are invalid: {error}"))?;
        let set = all.into_iter().flatten().filter_map(|(key, value)| Some((key, value?)));
        Ok(Actual {
            exists,
            settings: Some(set.collect()),
            drift,
            diff,
            remarks,
            kept_because,
            needed_because,
            unsaved_because,
            is_urgent,
            was_created,
            skips_refresh,
            restart_remark,
            cannot_reload,
            is_secret,
        })
    }
}
