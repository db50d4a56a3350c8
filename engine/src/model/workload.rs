//! Groups, applications and what they are made of: the names that all parts share, and the command
//! by which the leader steers them.

pub mod constraint;
pub mod hooks;
pub mod kinds;
pub mod provider;
pub mod resource;

use serde::{Deserialize, Serialize};

use super::{
    id::{Name, Revision, Term, Uid},
    manifest::{Manifest, NODE_KIND},
    object::{HOST_PATH, Object, ObjectRef},
    path::Path,
    state::State,
    value::Value,
};

/// The kind that holds members of one template.
pub const GROUP: &str = "group";
/// The kind that is laid over templates.
pub const FLAVOUR: &str = "flavour";
/// The kind that limits the namespace of its name.
pub const QUOTA: &str = "quota";
/// The kind of one process.
pub const TASK: &str = "task";
/// The kind of one process that must never run twice.
pub const SOLO: &str = "solo";
/// The kind of a provider's resources.
pub const MACHINE: &str = "machine";
/// The kind of an account or a hypervisor.
pub const PROVIDER: &str = "provider";
/// The kind that says what is to run, and what its place must be like.
pub const APPLICATION: &str = "application";
/// The kind of one application at one place.
pub const PLACEMENT: &str = "placement";
/// The kind of a Kubernetes cluster.
pub const CLUSTER: &str = "cluster";
/// The kind of a number that places have.
pub const METRIC: &str = "metric";
/// The kind of a Prometheus server.
pub const METRICS_PROVIDER: &str = "metricsProvider";

/// The module whose decisions the store derives and the leader steers.
pub const GROUPS_MODULE: &str = "groups";
/// The name of each extension of these kinds, by which they are told from those of users.
const EXTENSION: &str = "kraken.workloads";
/// The namespace whose clusters and metrics serve all.
pub const SYSTEM: &str = "system";

/// The digest of what is asked of an object; of a group, of its template.
pub const DIGEST: &str = "/specDigest";
/// The revision at which the template has changed last.
pub const DIGEST_REVISION: &str = "/specRevision";
/// [`PASS`], or why an object does not serve.
pub const CHECK: &str = "/check";
/// See [`CHECK`].
pub const PASS: &str = "PASS";
/// Whether a machine or a placement is there.
pub const PRESENCE: &str = "/presence";
/// What a provider calls a machine that is to be adopted.
pub const ADOPTS: &str = "/adopts";
/// What a provider calls a machine. It stays in Dsc while listings omit the resource.
pub const RESOURCE_ID: &str = "/resourceId";
/// The resources that a machine has had, the oldest first.
pub const RESOURCE_IDS: &str = "/resourceIds";
/// A short digest of the endpoint and the secret with which a machine was last listed.
pub const LISTED_WITH: &str = "/listedWith";
/// In the actual state that a module is given: the epoch, if the machine was created before it.
pub const RESTORED: &str = "/engine/restored";
/// The path of a group that names the machines it has replaced and not destroyed.
pub const RETAINED: &str = "/retained";
/// The id of a missing resource in whose place another may be created.
pub const RECREATE: &str = "/recreate";
/// The command that one member of a group runs, once.
pub const ONCE: &str = "/once/exec";
/// The exposed Services of an application or a placement, each as `NAME HOST:PORT`.
pub const ADDRESSES: &str = "/addresses";
/// The first place of an application.
pub const STARTS_ON: &str = "/startsOn";
/// The template of a cluster that a provider creates.
pub const TOSCA: &str = "/tosca";
/// The digest of that template, on the machine that stands for the cluster's servers.
pub const TEMPLATE_DIGEST: &str = "/params/template";
/// The digest of the one template that may destroy servers without a drain.
pub const SKIP_DRAIN: &str = "/skipDrain";
/// The only namespace whose clusters a provider creates.
pub const SERVES: &str = "/serves";
/// The parents of the node that a machine becomes.
pub const JOIN_PARENTS: &str = "/join/parents";
/// The check of a machine that its provider lists as switched off.
pub const STOPPED: &str = "it is stopped";
/// With `PLACEMENT_UID.HOOK`, names a derived secret: a line with the hook's token, and the CA.
pub const HOOK_SECRET_PREFIX: &str = "kraken.hook.";
/// With `MACHINE_UID.REQUEST`, names a derived secret: the node's name, a blank and a join token.
pub const JOIN_SECRET_PREFIX: &str = "kraken.join.";

/// The label of a member that has the digest of its template.
pub const TEMPLATE_LABEL: &str = "kraken.template";
/// The label of a member that has the uid of the one that it replaces.
pub const REPLACES_LABEL: &str = "kraken.replaces";
/// The label of what the store has made for its owner: a placement's tasks, a machine's node.
pub const PART_LABEL: &str = "kraken.part";
/// These three, which give an owner power over an object. Only an admin may write them.
pub const MARKS: [&str; 3] = [TEMPLATE_LABEL, REPLACES_LABEL, PART_LABEL];

/// Most moves of one command.
pub const MOVES_MAX: usize = 1_000;
/// Most members of one group.
pub const SIZE_MAX: usize = 10_000;

/// What the leader has decided about one group, one application, or one task without a host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Steer {
    /// The term of the leader; refused in an entry of another.
    pub term: Term,
    /// The object.
    pub uid: Uid,
    /// Its revision. Each command moves that, so that no decision is carried out twice.
    pub revision: Revision,
    /// Paths of it to set, or to unset.
    pub decisions: Vec<(Path, Option<Value>)>,
    /// All or none are made.
    pub moves: Vec<Move>,
}

/// One change of a group's members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// What is done.
    pub action: Action,
    /// What for.
    pub cause: Cause,
}

/// What is done. Members are made of the template that the store has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Creates a member.
    Raise {
        /// Its node, cluster or zone.
        place: Option<String>,
        /// The member that goes when this one is well.
        replaces: Option<Uid>,
    },
    /// Gives a member at a revision the template, and perhaps another place.
    Update(Uid, Revision, Option<String>),
    /// Deletes a member at a revision.
    Retire(Uid, Revision),
    /// Removes a deleted member whose place does not exist any more.
    Abandon(Uid, Revision),
    /// Makes a member of a provider's resource.
    Adopt(String),
    /// Has a provider's resource destroyed.
    Destroy(String),
}

/// Why a move is made, which says what of the policies holds for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// It disrupts nothing that serves, or ends what was admitted before: none.
    Upkeep,
    /// The group shrinks, or a member changes its place: all but the stages of a rollout.
    Balance,
    /// The template has changed: all.
    Rollout,
}

/// Whether a manifest declares some of these kinds.
pub fn is_workload(manifest: &Manifest) -> bool {
    manifest.extensions.first().is_some_and(|it| it.name == EXTENSION)
}

/// Whether a path of a machine's Dsc identifies its resources.
pub fn is_resource_id(path: &Path) -> bool {
    matches!(path.as_str(), RESOURCE_ID | RESOURCE_IDS | LISTED_WITH)
}

/// Whether the engine has made an object and keeps it.
pub fn is_managed(object: &Object) -> bool {
    object.owner.is_some()
        && (object.label(TEMPLATE_LABEL).is_some() || object.label(PART_LABEL).is_some())
}

/// Below which path objects of a kind hold the Cfg of other objects.
pub fn nests_below(kind: &str) -> Option<&'static str> {
    match kind {
        GROUP => Some("/template/cfg/"),
        APPLICATION | PLACEMENT => Some("/tasks/"),
        FLAVOUR => Some("/"),
        _ => None,
    }
}

/// The path that such a path is in the other object.
pub fn nested_path(kind: &str, path: &Path) -> Option<Path> {
    let rest = path.as_str().strip_prefix(nests_below(kind)?)?;
    let rest = if matches!(kind, APPLICATION | PLACEMENT) { rest.split_once('/')?.1 } else { rest };
    Path::new(format!("/{rest}")).ok()
}

/// The object of a kind that `NAME` or `NAMESPACE/NAME` means.
pub fn key_of(kind: &str, namespace: Option<&Name>, text: &str) -> Option<ObjectRef> {
    let (namespace, name) = match text.split_once('/') {
        Some((namespace, name)) => (Some(Name::new(namespace).ok()?), name),
        None => (namespace.cloned(), text),
    };
    Some(ObjectRef { kind: Name::new(kind).ok()?, namespace, name: Name::new(name).ok()? })
}

/// `NAME`, or `NAMESPACE/NAME`.
pub fn called(key: &ObjectRef) -> String {
    key.namespace
        .as_ref()
        .map_or_else(|| key.name.to_string(), |namespace| format!("{namespace}/{}", key.name))
}

/// The node, cluster or provider on which an object of a kind with this Cfg depends.
pub fn site_of(kind: &str, cfg: &State) -> Option<ObjectRef> {
    let named = |kind, path| key_of(kind, None, cfg.text(path)?);
    match kind {
        MACHINE => named(PROVIDER, "/provider"),
        PLACEMENT => named(CLUSTER, "/cluster").or_else(|| named(NODE_KIND, "/node")),
        _ => named(NODE_KIND, HOST_PATH),
    }
}

/// The address of a virtual machine's card: locally administered, and drawn from its uid.
pub fn mac_of(uid: Uid) -> String {
    let bytes = xxhash_rust::xxh3::xxh3_64(&uid.to_bytes()).to_be_bytes();
    bytes.iter().take(5).fold("52".to_owned(), |mac, byte| format!("{mac}:{byte:02x}"))
}

/// The name of the secret that holds the kubeconfig of a cluster that a provider has created.
pub fn kubeconfig_secret(cluster: Uid) -> String {
    format!("kubeconfig.{cluster}")
}
