//! Providers, which create and destroy machines, and the module that calls them.

mod cloud;
mod command;
pub(crate) mod machines;
mod qemu;

use std::{collections::BTreeMap, fs::File, io, sync::Arc, time::Duration};

use futures_util::future::LocalBoxFuture;
use kraken_actors::module::{Kit, ObjectView};
use kraken_engine::model::id::Uid;
use serde::Deserialize;

/// The time limit for a listing.
const LIST_TIMEOUT: Duration = Duration::from_mins(1);
/// The time limit for any other request.
const CHANGE_TIMEOUT: Duration = Duration::from_mins(10);

/// Providers by the name that `module` gives them.
pub(crate) type Providers = BTreeMap<&'static str, Arc<dyn Provider>>;

/// The result of a request to a provider. Write it as `Box::pin(async move { .. })`.
pub type Reply<'a, T> = LocalBoxFuture<'a, Result<T, Failure>>;

/// Creates, lists and destroys the machines of one cloud or hypervisor.
///
/// A provider only sends requests. Kraken decides when, and uses listings to find out what a
/// request did. A listing may take one minute, and any other request ten.
pub trait Provider: Send + Sync {
    /// Lists all resources. It must fail rather than return a part of them.
    fn list<'a>(&'a self, account: &'a Account) -> Reply<'a, Vec<Resource>>;

    /// Creates a resource and, in the same request, tags it with the machine's `/tag`.
    fn create<'a>(
        &'a self,
        account: &'a Account,
        machine: &'a ObjectView,
        request: Creation,
    ) -> Reply<'a, ()>;

    /// Whether it has [`get`](Self::get) and [`create_with_id`](Self::create_with_id).
    fn can_get(&self, _account: &Account) -> bool {
        false
    }

    /// Creates a resource as [`create`](Self::create) does, and returns its id if that is known.
    fn create_with_id<'a>(
        &'a self,
        account: &'a Account,
        machine: &'a ObjectView,
        request: Creation,
    ) -> Reply<'a, Option<String>> {
        Box::pin(async move { self.create(account, machine, request).await.map(|()| None) })
    }

    /// Reads a resource that a listing omits. `None` says that it does not exist.
    fn get<'a>(&'a self, _account: &'a Account, _id: &'a str) -> Reply<'a, Option<Resource>> {
        Box::pin(async {
            Err(refused("the provider declares can_get, but does not implement get"))
        })
    }

    /// Changes the resource `id`. Repeating a change must be harmless.
    fn change<'a>(
        &'a self,
        account: &'a Account,
        machine: &'a ObjectView,
        id: &'a str,
        change: Change,
    ) -> Reply<'a, ()>;
}

/// The settings of one `provider` object.
#[non_exhaustive]
pub struct Account {
    /// The object's name.
    pub name: String,
    /// Its `command`. A compiled-in provider reads its arguments here, such as a region.
    pub command: Vec<String>,
    /// Its `options`.
    pub options: BTreeMap<String, String>,
    /// The name of its secret, to be opened with `kit.reporter.secrets()`.
    pub secret: Option<String>,
    /// Its `lookup`: whether its script has the operation `get`.
    pub has_lookup: bool,
    /// The node, data directory and reporter of the module `machines`.
    pub kit: Kit,
}

/// A request to create a resource.
#[non_exhaustive]
pub struct Creation {
    /// An idempotency token, which is the same when the request is repeated.
    pub token: Uid,
    /// A locked file. Pass it to any process that can outlive the agent: after a restart, Kraken
    /// treats the request as running until the file is closed.
    pub lock: File,
    /// User data for cloud-init. It can contain a join token, so do not log it.
    pub user_data: Option<String>,
}

/// What to do with an existing resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// Set its tag to the machine's `/tag`, to adopt it.
    Tag,
    /// Apply the machine's `/params`.
    Update,
    /// Destroy it.
    Destroy,
}

/// A machine as its provider lists it.
#[derive(Debug, Clone, Default, Deserialize)]
pub struct Resource {
    /// The provider's identifier for it.
    pub id: String,
    /// Its tag; empty if it has none.
    #[serde(default, deserialize_with = "or_default")]
    pub tag: String,
    /// Its network address.
    pub address: Option<String>,
    /// Why it is unhealthy; `None` if it is healthy.
    #[serde(rename = "unwell")]
    pub unhealthy: Option<String>,
    /// The actual values of the machine's `params`.
    #[serde(default, deserialize_with = "or_default")]
    pub params: BTreeMap<String, String>,
    /// The kubeconfig, if the resource is a Kubernetes cluster that is ready.
    pub kubeconfig: Option<String>,
}

/// Why a request failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Failure {
    /// The request is over and will have no further effect.
    #[error("{0}")]
    Refused(String),
    /// The request may have taken effect, or still may. Use this for timeouts and lost connections.
    #[error("{0}")]
    Unsure(String),
}

fn or_default<'de, D: serde::Deserializer<'de>, T: Default + Deserialize<'de>>(
    from: D,
) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

fn refused(why: impl ToString) -> Failure {
    Failure::Refused(why.to_string())
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        refused(error)
    }
}
