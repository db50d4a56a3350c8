//! Manifests: what a module declares that it can discover and change. Plain data, written in Rust
//! with the builders here or in YAML; checked as a whole when a
//! [`Catalog`](crate::plan::catalog::Catalog) is built of them, so that every error names module,
//! mutation and path.

mod builder;

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::model::{earlier, resource::ResourceType, value::Value};

/// What the manual says of a path whose field `code` is set.
pub(crate) const NEEDS_RUN: &str = "Writing it needs the verb run.";
/// The kind of the machines that run agents.
pub const NODE_KIND: &str = "node";
/// The default timeout of an attempt, in milliseconds.
pub const TIMEOUT_MS_DEFAULT: u64 = 30_000;
/// The default expected duration of a mutation, in milliseconds.
pub const COST_MS_DEFAULT: u64 = 1_000;

/// The paths, kinds and mutations that a module declares.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self", rename_all = "camelCase", deny_unknown_fields)]
pub struct Manifest {
    /// The module's name, unique in the fleet.
    pub module: String,
    /// A one-sentence description.
    #[serde(default)]
    pub doc: String,
    /// The paths that it adds to kinds.
    #[serde(default)]
    pub extensions: Vec<Extension>,
    /// Patterns of the paths that it discovers.
    #[serde(default)]
    pub discovers: Vec<String>,
    /// The mutations that it executes.
    #[serde(default)]
    pub mutations: Vec<MutationSpec>,
    /// The poll interval in milliseconds. With 0, objects are polled only after changes.
    #[serde(default)]
    pub poll_ms: u64,
    /// The properties of its kinds.
    #[serde(default)]
    pub kinds: Vec<KindSpec>,
    /// Expected durations in milliseconds by `module/Mutation`, such as measured medians. They take
    /// the place of what the mutations declare, whichever module declares them.
    #[serde(default)]
    pub costs: BTreeMap<String, u64>,
    /// Combinations of values that the engine must prove reachable.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub goals: Vec<GoalSpec>,
}

impl Serialize for Manifest {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, serializer)
    }
}

impl<'de> Deserialize<'de> for Manifest {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::deserialize(deserializer).map(earlier::convert_manifest)
    }
}

/// A goal with a name: values that are to be reached together, from wherever the mutations of
/// their paths lead.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct GoalSpec {
    /// The name, unique within the module.
    pub name: String,
    /// The kind of object; `node` where absent.
    #[serde(default = "node_kind")]
    pub kind: String,
    /// A one-sentence description.
    #[serde(default)]
    pub doc: String,
    /// The desired values, by path.
    pub values: BTreeMap<String, Value>,
}

/// The properties of a kind. By default a kind has no namespaces.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct KindSpec {
    /// The kind.
    pub name: String,
    /// Whether names of its objects live in namespaces.
    #[serde(default)]
    pub namespaced: bool,
    /// For objects that must never run twice: how long a host may run one without contact to the
    /// quorum, in milliseconds.
    #[serde(default)]
    pub singleton_lease_ms: Option<u64>,
}

/// Paths added to a kind of object.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Extension {
    /// The extension's name.
    pub name: String,
    /// The kind of object; `node` where absent.
    #[serde(default = "node_kind")]
    pub kind: String,
    /// The paths.
    pub paths: Vec<PathSpec>,
    /// The resource type that the paths of its module form.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resource: Option<Box<ResourceType>>,
}

fn node_kind() -> String {
    NODE_KIND.to_owned()
}

/// One path, or one pattern of paths, of a kind.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PathSpec {
    /// The pattern.
    pub path: String,
    /// The type of its values.
    #[serde(rename = "type")]
    pub value_type: Type,
    /// The unit of its numbers, for people.
    #[serde(default)]
    pub unit: Option<String>,
    /// A one-sentence description.
    #[serde(default)]
    pub doc: String,
    /// Who sets it in Cfg.
    #[serde(default)]
    pub set_by: SetBy,
    /// Who sees it in Dsc.
    #[serde(default)]
    pub seen_by: SeenBy,
    /// After how long an observation is stale, in milliseconds; absent: never by itself.
    #[serde(default)]
    pub ttl_ms: Option<u64>,
    /// Predicates (`=` and `in`, on this object) while which the value is known.
    #[serde(default)]
    pub known_while: Vec<String>,
    /// The value that means "not there": the goal when the object is deleted.
    #[serde(default)]
    pub absent: Option<Value>,
    /// Patterns of Cfg paths of which this path's wanted value is the digest. A module that applies
    /// them all at once discovers here the digest of what it has applied.
    #[serde(default)]
    pub digest_of: Vec<String>,
    /// How often the path may return to a value within ten minutes before it is quarantined; 6 by
    /// default. Use [`u32::MAX`] for something that ends by itself, such as a process.
    #[serde(default)]
    pub flaps_max: Option<u32>,
    /// Whether the path decides which code runs, or as which user. Writing it needs the permission
    /// `run`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub code: bool,
    /// The advice that users get if no module can change the path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remedy: Option<String>,
}

/// The type of a path's values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Type {
    /// True or false.
    Bool,
    /// A whole number within bounds, both included.
    Int {
        /// The minimum.
        min: i64,
        /// The maximum.
        max: i64,
    },
    /// A number.
    Float,
    /// Any string.
    Text,
    /// One of these strings.
    Enum(Vec<String>),
    /// A list of strings.
    Texts,
    /// A count such as 2, or a percentage such as `10%`.
    Share,
}

impl Type {
    /// An enumeration of these values.
    pub fn enum_of<const N: usize>(values: [&str; N]) -> Self {
        Self::Enum(values.map(str::to_owned).to_vec())
    }

    /// Any whole number from 0.
    pub const fn count() -> Self {
        Self::Int { min: 0, max: i64::MAX }
    }
}

/// Who sets a path in Cfg.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum SetBy {
    /// People and their programs.
    #[default]
    User,
    /// One module, as a decision.
    Module(String),
    /// Nobody: it is only discovered.
    Nobody,
}

/// Which node observes a path and reports it in Dsc.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum SeenBy {
    /// The node that hosts the object.
    #[default]
    Itself,
    /// The parent of the node.
    Parent,
    /// The leader of the quorum.
    Control,
    /// No node: the path is only an input.
    Nobody,
}

/// Where a mutation runs, and which node decides to start it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Context {
    /// On the node that hosts the object, which also decides it, even while cut off.
    #[default]
    Itself,
    /// On the node, decided by the leader.
    Node,
    /// On the node's parent or on a member, decided by the leader.
    Parent,
    /// On the leader, decided by the leader.
    Control,
}

impl Context {
    /// The name in declarations and JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Itself => "self",
            Self::Node => "node",
            Self::Parent => "parent",
            Self::Control => "control",
        }
    }
}

/// A change of state that a module can execute.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct MutationSpec {
    /// The name, unique within the module.
    pub name: String,
    /// The kind of object; `node` where absent.
    #[serde(default = "node_kind")]
    pub kind: String,
    /// Where it runs.
    #[serde(default)]
    pub context: Context,
    /// What it changes, by pattern.
    pub changes: BTreeMap<String, ChangeSpec>,
    /// Predicates that must all hold.
    #[serde(default)]
    pub requires: Vec<String>,
    /// Predicates none of which may hold.
    #[serde(default)]
    pub excludes: Vec<String>,
    /// How long an attempt may take, in milliseconds.
    #[serde(default = "timeout_default")]
    pub timeout_ms: u64,
    /// The values that are assumed after a failure, until others are reported.
    #[serde(default)]
    pub fail_to: BTreeMap<String, Value>,
    /// Expected duration in milliseconds: the planner's weight.
    #[serde(default = "cost_default")]
    pub cost_ms: u64,
    /// Whether it interrupts the object's workload. Policies apply to such mutations.
    #[serde(default)]
    pub disruptive: bool,
    /// Whether an attempt may be cancelled.
    #[serde(default)]
    pub cancellable: bool,
    /// Values that changed paths may show on the way.
    #[serde(default)]
    pub via: BTreeMap<String, Vec<Value>>,
    /// The retry policy.
    #[serde(default)]
    pub retry: Retry,
}

fn timeout_default() -> u64 {
    TIMEOUT_MS_DEFAULT
}

fn cost_default() -> u64 {
    COST_MS_DEFAULT
}

/// What a mutation does to one path.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ChangeSpec {
    /// Where it starts from.
    pub from: From,
    /// Where it leads.
    pub to: To,
}

/// The values from which a change starts.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum From {
    /// Any value, unknown included.
    Any,
    /// Unknown only: the mutation is a discovery.
    Unknown,
    /// One of these.
    In(Vec<Value>),
}

/// The value to which a change leads.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum To {
    /// Whatever Cfg says.
    Cfg,
    /// This value.
    Value(Value),
}

impl<V: Into<Value>> std::convert::From<V> for From {
    fn from(value: V) -> Self {
        Self::In(vec![value.into()])
    }
}

impl<V: Into<Value>> std::convert::From<V> for To {
    fn from(value: V) -> Self {
        Self::Value(value.into())
    }
}

impl From {
    /// Any of these values.
    pub fn one_of<const N: usize>(values: [&str; N]) -> Self {
        Self::In(values.map(Value::from).to_vec())
    }
}

/// How soon a failed mutation is tried again, and how often it may fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Retry {
    /// Failures after which the object counts as failed. A disruptive mutation is then left alone,
    /// any other goes on being tried.
    pub attempts_max: u32,
    /// The first wait, in milliseconds; it doubles with each failure.
    pub backoff_initial_ms: u64,
    /// The longest wait, in milliseconds.
    pub backoff_max_ms: u64,
}

impl Default for Retry {
    fn default() -> Self {
        Self { attempts_max: 5, backoff_initial_ms: 1_000, backoff_max_ms: 60_000 }
    }
}
