//! What a module declares about its type of resource.

use std::{collections::BTreeMap, time::Duration};

use serde::{Deserialize, Serialize};

use super::{BATCHED_MAX, PROCESSES_MAX};
use crate::model::{manifest::Type, state::State, time::whole_ms};

/// A type of resource, such as `users`. Its instances are at `/NAME/KEY/SETTING`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[expect(clippy::struct_excessive_bools, reason = "they are independent properties")]
#[non_exhaustive]
pub struct ResourceType {
    /// The first segment of its paths.
    pub name: String,
    /// The default state, and the state of an instance that is absent or stopped.
    pub states: [String; 2],
    /// Its settings. A key that ends in `/*` takes any names below it.
    pub settings: BTreeMap<String, Setting>,
    /// How many instances may be changed at the same time on one node.
    pub parallel: usize,
    /// Whether instances are changed in batches, one batch at a time.
    pub batch: bool,
    /// What happens to an instance that leaves the node's profiles.
    pub on_leave: OnLeave,
    /// How long a change may take, in milliseconds.
    pub timeout_ms: u64,
    /// The time between two polls, in milliseconds.
    pub poll_ms: u64,
    /// Whether instances are processes. These end by themselves, keep their settings while they
    /// are stopped, and are stopped before other resources are removed.
    pub process: bool,
    /// Whether instances can be restarted or reloaded after a change of another resource.
    pub refresh: bool,
    /// Whether it has urgent work that does not wait for other resources.
    pub recover: bool,
    /// Whether no change can be undone.
    pub irreversible: bool,
    /// Whether the instances of one `forEach` change in the order of their items.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ordered: bool,
    /// Whether the default state applies in profiles only.
    pub explicit_state: bool,
    /// The types whose first attempts get a head start.
    pub yields_to: Vec<String>,
    /// The types whose instance of the same name comes first.
    pub after_namesakes: Vec<String>,
    /// The module that declares it.
    #[serde(skip)]
    pub(crate) module: String,
}

/// One setting of a resource type.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[expect(clippy::struct_excessive_bools, reason = "they are independent properties")]
#[non_exhaustive]
pub struct Setting {
    /// The type of its values.
    #[serde(rename = "type")]
    pub value_type: Type,
    /// A one-sentence description.
    pub doc: String,
    /// Whether it names the thing that is controlled. If it is not set, the instance's key does.
    pub identity: bool,
    /// An ending that makes no difference to the identity, such as `.service`.
    pub suffix: String,
    /// Whether an instance that is to be present must have it.
    pub required: bool,
    /// A regular expression that each value must match as a whole.
    pub pattern: Option<String>,
    /// Whether its value is a template.
    pub template: bool,
    /// Whether its values are left out of reports and previews.
    pub secret: bool,
    /// Whether writing it needs the permission `run`. True by default.
    pub code: bool,
    /// Whether it only says how to make a change, and so is neither compared nor restored.
    pub parameter: bool,
    /// Whether its earlier value cannot be restored.
    pub irreversible: bool,
    /// The type of the resources that its value names, which come first. With several types, the
    /// value has one name for each, separated by colons.
    pub refers_to: Vec<String>,
    /// Whether such a list only adds to what the thing has, so that an undo must take items back.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub additive: bool,
    /// Whether it is a path on the node. Resources at the paths above it come first.
    pub place: Option<Place>,
    /// Where it usually is if it is not set: in this directory, under the key of its resource.
    pub usual_parent: Option<String>,
}

/// What a resource has at a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Place {
    /// A file or a directory.
    Entry,
    /// A file system. Nothing that depends on it is recovered while it is missing.
    Mount,
    /// Something that it only reads. It comes after a resource at that very path too.
    Source,
}

/// What happens to a resource that is no longer declared.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum OnLeave {
    /// It stays as it is.
    Keep,
    /// It is removed if Kraken created it.
    Remove,
    /// It becomes what it was before Kraken managed it.
    Restore,
}

impl Default for ResourceType {
    fn default() -> Self {
        Self::new("")
    }
}

impl ResourceType {
    /// A type whose instances are `PRESENT` or `ABSENT`, and are polled every five seconds.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            states: ["PRESENT", "ABSENT"].map(str::to_owned),
            settings: BTreeMap::new(),
            parallel: PROCESSES_MAX,
            batch: false,
            on_leave: OnLeave::Remove,
            timeout_ms: 300_000,
            poll_ms: 5_000,
            process: false,
            refresh: false,
            recover: false,
            irreversible: false,
            ordered: false,
            explicit_state: false,
            yields_to: Vec::new(),
            after_namesakes: Vec::new(),
            module: name.to_owned(),
        }
    }

    /// Adds a setting.
    pub fn setting(mut self, key: &str, setting: Setting) -> Self {
        self.settings.insert(key.to_owned(), setting);
        self
    }

    /// Sets the default state and the other one.
    pub fn states(self, states: [&str; 2]) -> Self {
        Self { states: states.map(str::to_owned), ..self }
    }

    /// Sets how many instances may be changed at the same time.
    pub fn parallel(self, parallel: usize) -> Self {
        Self { parallel, ..self }
    }

    /// Has instances changed in batches.
    pub fn batch(self) -> Self {
        Self { batch: true, parallel: BATCHED_MAX, ..self }
    }

    /// Sets what happens to an instance that leaves the node's profiles.
    pub fn on_leave(self, on_leave: OnLeave) -> Self {
        Self { on_leave, ..self }
    }

    /// Sets how long a change may take.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout_ms: whole_ms(timeout), ..self }
    }

    /// Sets the time between two polls.
    pub fn poll(self, interval: Duration) -> Self {
        Self { poll_ms: whole_ms(interval), ..self }
    }

    /// Makes instances processes, with the states `RUN` and `STOP`.
    pub fn process(self) -> Self {
        Self { process: true, ..self.states(["RUN", "STOP"]) }
    }

    /// Lets other resources restart or reload instances.
    pub fn refresh(self) -> Self {
        Self { refresh: true, ..self }
    }

    /// Lets urgent work pass the order of resources.
    pub fn recover(self) -> Self {
        Self { recover: true, ..self }
    }

    /// Marks all changes as impossible to undo.
    pub fn irreversible(self) -> Self {
        Self { irreversible: true, on_leave: OnLeave::Keep, ..self }
    }

    /// Has the instances of one `forEach` change in the order of their items.
    pub fn ordered(self) -> Self {
        Self { ordered: true, ..self }
    }

    /// Limits the default state to profiles.
    pub fn explicit_state(self) -> Self {
        Self { explicit_state: true, ..self }
    }

    /// Gives the first attempts of another type a head start.
    pub fn yields_to(mut self, name: &str) -> Self {
        self.yields_to.push(name.to_owned());
        self
    }

    /// Has each instance wait for the one of the same name in another type.
    pub fn after_namesake(mut self, name: &str) -> Self {
        self.after_namesakes.push(name.to_owned());
        self
    }

    /// The module that manages it.
    pub fn module(&self) -> &str {
        &self.module
    }

    /// The setting that a key such as `shell` or `dropIns/limits` belongs to.
    pub fn setting_at(&self, key: &str) -> Option<&Setting> {
        let below = || self.settings.get(&format!("{}/*", key.rsplit_once('/')?.0));
        self.settings.get(key).or_else(below)
    }

    /// Whether the value of a key is rendered as a template.
    pub fn is_template(&self, key: &str) -> bool {
        if self.name == "files" {
            return key == "template";
        }
        self.setting_at(key).is_some_and(|it| it.template)
    }

    /// Whether an instance is to be absent or stopped.
    pub fn is_absent(&self, cfg: &State, prefix: &str) -> bool {
        cfg.text(&format!("{prefix}state")) == Some(&self.states[1])
    }

    /// The thing that an instance controls, such as a path or the name of a unit.
    pub fn identity(&self, cfg: &State, prefix: &str) -> String {
        let name = prefix.split('/').nth(2).unwrap_or_default();
        let part = |(key, setting): (&String, &Setting)| {
            let value = cfg.get(&format!("{prefix}{key}")).map(ToString::to_string);
            let value = value.as_deref().filter(|it| !it.is_empty()).unwrap_or(name);
            let value = value.strip_suffix(&setting.suffix).unwrap_or(value);
            if setting.place.is_some() { normal_path(value, name) } else { value.to_owned() }
        };
        let parts: Vec<String> =
            self.settings.iter().filter(|it| it.1.identity).map(part).collect();
        if parts.is_empty() { name.to_owned() } else { parts.join(" ") }
    }
}

/// A path without empty segments, and with the key of its resource in place of its variable.
pub(super) fn normal_path(path: &str, name: &str) -> String {
    let segments: Vec<&str> = path.split('/').filter(|it| !matches!(*it, "" | ".")).collect();
    let root = if path.starts_with('/') { "/" } else { "" };
    [root, &segments.join("/")].concat().replace("${file.name}", name)
}

impl Default for Setting {
    fn default() -> Self {
        Self::text("")
    }
}

impl Setting {
    /// A setting with its description.
    pub fn new(value_type: Type, doc: &str) -> Self {
        Self {
            value_type,
            doc: doc.to_owned(),
            identity: false,
            suffix: String::new(),
            required: false,
            pattern: None,
            template: false,
            secret: false,
            code: true,
            parameter: false,
            irreversible: false,
            refers_to: Vec::new(),
            additive: false,
            place: None,
            usual_parent: None,
        }
    }

    /// A setting whose value is a string.
    pub fn text(doc: &str) -> Self {
        Self::new(Type::Text, doc)
    }

    /// Makes it a part of the identity.
    pub fn identity(self) -> Self {
        Self { identity: true, ..self }
    }

    /// Sets an ending that makes no difference to the identity.
    pub fn suffix(self, suffix: &str) -> Self {
        Self { suffix: suffix.to_owned(), ..self }
    }

    /// Requires it of each instance that is to be present.
    pub fn required(self) -> Self {
        Self { required: true, ..self }
    }

    /// Refuses values that do not match a regular expression.
    pub fn pattern(self, pattern: &str) -> Self {
        Self { pattern: Some(pattern.to_owned()), ..self }
    }

    /// Has its value rendered as a template.
    pub fn template(self) -> Self {
        Self { template: true, ..self }
    }

    /// Leaves its values out of reports and previews.
    pub fn secret(self) -> Self {
        Self { secret: true, ..self }
    }

    /// Exempts it from comparing and restoring.
    pub fn parameter(self) -> Self {
        Self { parameter: true, ..self }
    }

    /// Marks its changes as impossible to undo.
    pub fn irreversible(self) -> Self {
        Self { irreversible: true, ..self }
    }

    /// Adds a type whose instances its value names.
    pub fn refers_to(mut self, name: &str) -> Self {
        self.refers_to.push(name.to_owned());
        self
    }

    /// Has a list of references only add to what the thing has.
    pub fn additive(self) -> Self {
        Self { additive: true, ..self }
    }

    /// Makes an instance without this setting wait for the mounts of `directory/KEY`.
    pub fn usual_parent(self, directory: &str) -> Self {
        Self { usual_parent: Some(directory.to_owned()), ..self }
    }

    /// Makes it a path on the node.
    pub fn place(self, place: Place) -> Self {
        Self { place: Some(place), ..self }
    }
}
