//! The responses to plans and checks.

use std::collections::{BTreeMap, BTreeSet};

use kraken_engine::{model::manifest::Manifest, plan::check::Finding, store::Store};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::{
    schema,
    view::{ChangeView, LabelChange, ModuleView, PlanView, TurnView},
};

/// Most waves that an answer names one by one.
pub const WAVES_SHOWN_MAX: usize = 1_000;

/// What a write would do.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = super::write::document_warnings)]
pub struct DryRun {
    /// The revision from which it was planned: give it as `expect` to write exactly this.
    pub revision: u64,
    /// Every object that would change, in order of name.
    pub objects: Vec<Planned>,
    /// When what would be done, as far as that can be foreseen.
    #[serde(default)]
    pub outlook: Outlook,
}

/// When a whole change would be done.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Outlook {
    /// How many objects would change and have nothing done for them.
    pub still: usize,
    /// How many objects the change does not touch.
    pub untouched: usize,
    /// When all would be done, in milliseconds from now, pauses aside.
    pub ends_after_ms: u64,
    /// How many waves of disruptive steps the policies make of it.
    pub wave_count: usize,
    /// The first of the waves, at most 1,000.
    pub waves: Vec<WaveView>,
    /// How often a rollout would pause for a person, by policy.
    pub pauses: BTreeMap<String, usize>,
    /// How many objects would not be let through as things are.
    pub held: usize,
    /// Whether there was too much to ask, so that the last are not foreseen.
    pub cut: bool,
    /// How many writes it takes; more than one has to be sent in parts.
    pub writes: usize,
    /// What would be declared before that: modules that are new, or other than they were.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub declares: Vec<Declares>,
    /// The templates that nodes could not render.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unrenderable: Vec<String>,
    /// The resources that are certain to fail, each with the first such node and the reason.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub invalid: Vec<String>,
    /// What would be stopped, removed or released without being asked for.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub side_effects: Vec<String>,
}

/// A module that would be declared.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Declares {
    /// Its name; that of an extension where paths alone are declared.
    pub module: String,
    /// Whether it is declared already, and would change.
    pub again: bool,
    /// The kinds that it extends.
    pub kinds: BTreeSet<String>,
    /// The paths that it declares.
    pub paths: Vec<String>,
    /// What it can change, by name.
    pub mutations: Vec<String>,
}

impl Declares {
    /// Those of some manifests that are not declared as they are.
    pub fn of(store: &Store, manifests: &[Manifest]) -> Vec<Self> {
        let held = |manifest: &Manifest| store.manifests().get(&manifest.module);
        let news = manifests.iter().filter(|manifest| held(manifest) != Some(*manifest));
        let declares = |manifest: &Manifest| {
            let ModuleView { name, kinds, paths, mutations, .. } = ModuleView::of(manifest, true);
            Self { module: name, again: held(manifest).is_some(), kinds, paths, mutations }
        };
        news.map(declares).collect()
    }
}

/// Objects that would be disrupted together.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Wave")]
pub struct WaveView {
    /// How many.
    pub objects: usize,
    /// When they would begin, in milliseconds from now.
    pub begins_after_ms: u64,
    /// When the last of them would be done, in milliseconds from now.
    pub ends_after_ms: u64,
}

/// What a write would do to one object.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Planned {
    /// The object, `kind/name`.
    pub object: String,
    /// What would become of it.
    pub change: Kind,
    /// What its Cfg would lose and gain; null is nothing.
    pub cfg: Vec<ChangeView>,
    /// What its labels would lose and gain; null is nothing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub labels: Vec<LabelChange>,
    /// What else would become of it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub also: Vec<TurnView>,
    /// What would then be done; nothing for an object that is removed at once.
    pub plan: PlanView,
    /// In which wave of disruptive steps, from 1; absent where nothing of it is disruptive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wave: Option<usize>,
    /// What would hold it as things are: a policy, or a freeze.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held: Option<String>,
}

/// What would become of an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "PlannedChange")]
pub enum Kind {
    /// It would be created.
    Create,
    /// It would be changed.
    Update,
    /// It would be marked for removal, or removed.
    Delete,
}

/// A line of an answer that is streamed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "camelCase")]
#[schemars(rename = "PlanLine")]
pub enum Line {
    /// So many objects are planned, of so many.
    Progress {
        /// How many are planned.
        done: usize,
        /// How many are to be.
        of: usize,
    },
    /// What would be done to one object.
    Object(Box<Planned>),
    /// The last line: the rest of the answer.
    #[serde(rename_all = "camelCase")]
    #[schemars(transform = super::write::document_warnings)]
    End {
        /// The revision from which it was planned.
        revision: u64,
        /// When what would be done.
        outlook: Box<Outlook>,
    },
    /// The last line where it could not be planned: a problem.
    Problem {
        /// The problem, as its own answer would hold it.
        problem: Json,
    },
}

/// What will be done for one object.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ObjectPlan {
    /// The object, `kind/name`.
    pub object: String,
    /// The Cfg revision that is planned for.
    pub revision: u64,
    /// The plan.
    #[serde(flatten)]
    pub plan: PlanView,
}

/// What was found in declarations.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Checked {
    /// The revision of what is declared.
    pub revision: u64,
    /// Errors first, then warnings.
    #[schemars(with = "Vec<schema::Finding>")]
    pub findings: Vec<Finding>,
}
