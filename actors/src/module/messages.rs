//! The messages that a module handles. All come from the node's module host.

use std::{collections::BTreeMap, sync::Arc};

use actix::Message;
use kraken_engine::model::{
    id::{AttemptId, Name, Uid},
    object::{Labels, ObjectRef},
    path::{Bindings, Path},
    resource::inspection::{Inspected, Inspection},
    state::State,
    value::Value,
};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{Module, read_config, reporter::Reporter};

/// A request to execute one mutation on one object.
///
/// Respond when the work has succeeded or failed. The step is complete only once the reported state
/// shows the change. The same attempt may arrive twice. Use an async handler, so that the actor can
/// handle other messages meanwhile.
#[derive(Debug, Clone, Message)]
#[rtype(result = "Result<(), MutateError>")]
pub struct Mutate {
    /// The id of this attempt.
    pub attempt: AttemptId,
    /// The mutation's name in the manifest.
    pub mutation: Name,
    /// The names that the wildcards in the mutation's paths match.
    pub bindings: Bindings,
    /// The object, with its desired and actual state.
    pub object: Arc<ObjectView>,
    /// When the attempt times out.
    pub deadline: Instant,
    /// Cancelled when the attempt is no longer wanted, at the latest at the deadline.
    pub cancel: CancellationToken,
    /// Reports progress and actual state.
    pub reporter: Reporter,
}

/// A request to observe objects and report their actual state.
///
/// All objects are polled at the manifest's interval. An object is also polled soon after its Cfg
/// changes, a mutation on it ends, or its agent connects, disconnects or reboots.
#[derive(Debug, Clone, Message)]
#[rtype(result = "()")]
pub struct Poll {
    /// The objects to observe.
    pub objects: Vec<Arc<ObjectView>>,
}

/// A request about the module's resources: a comparison, or their saved versions.
#[derive(Debug, Clone, Message)]
#[rtype(result = "Result<Inspected, String>")]
pub struct Inspect {
    /// The node. For a preview it has the proposed Cfg, which must not be enforced or remembered.
    pub node: Arc<ObjectView>,
    /// The request.
    pub request: Inspection,
}

/// A changed configuration: the module's table as JSON, or null if there is none.
#[derive(Debug, Clone, Message)]
#[rtype(result = "Result<(), ConfigureError>")]
pub struct Configure(pub serde_json::Value);

impl Configure {
    /// Deserializes the configuration. Null gives the default.
    pub fn read<M: Module>(self) -> Result<M::Config, ConfigureError> {
        read_config::<M>(self.0)
    }
}

/// An object with its desired and actual state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectView {
    /// Its unique id, which is never reused.
    pub uid: Uid,
    /// Kind, namespace and name.
    pub key: ObjectRef,
    /// Its labels.
    pub labels: Labels,
    /// The roles in which this node observes it.
    pub lookers: &'static [Looker],
    /// Its desired state.
    pub cfg: State,
    /// Its last reported actual state. Unknown paths are absent.
    pub dsc: BTreeMap<Path, Value>,
}

/// A role in which a node observes an object. It decides which paths the node may report.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Looker {
    /// The node hosts the object: paths that the host sees.
    Host,
    /// The node leads the quorum: paths that the quorum sees.
    Leader,
    /// The node is the object's parent, or stands in for one: paths that a parent sees.
    Parent,
}

impl ObjectView {
    /// The Cfg value at a path.
    pub fn cfg(&self, path: &str) -> Option<&Value> {
        self.cfg.get(path)
    }

    /// The Cfg value at a path, if it is a string.
    pub fn cfg_text(&self, path: &str) -> Option<&str> {
        self.cfg(path)?.as_str()
    }
}

/// Why an attempt failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MutateError {
    /// Trying again may help.
    #[error("{0}")]
    Transient(String),
    /// Trying again without a change of Cfg cannot help.
    #[error("{0}")]
    Permanent(String),
    /// The cancel token was honoured.
    #[error("cancelled")]
    Cancelled,
}

impl MutateError {
    /// An error after which the mutation is retried.
    pub fn transient(error: impl ToString) -> Self {
        Self::Transient(error.to_string())
    }

    /// An error after which the mutation is not retried until Cfg changes.
    pub fn permanent(error: impl ToString) -> Self {
        Self::Permanent(error.to_string())
    }
}

/// Why a configuration was rejected, or a module did not start.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigureError {
    /// A key or a value is wrong.
    #[error("{0}")]
    Invalid(String),
    /// The change needs a restart of the module, which the node then performs.
    #[error("the module must be restarted to apply this configuration")]
    NeedsRestart,
    /// The module could not start; tried again with backoff.
    #[error("{0}")]
    Start(String),
}
