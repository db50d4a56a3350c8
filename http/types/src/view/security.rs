//! What the routes about security take and answer.

use std::collections::BTreeMap;

use kraken_engine::model::{id::Name, object::Labels};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How a node stands with its key.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub enum KeyState {
    /// It has its key.
    Active,
    /// It is in Cfg, and has no key.
    #[default]
    Expected,
    /// Two machines claim its name. The one that is attached goes on.
    Duplicate,
    /// It is shut out.
    Revoked,
}

/// How far security has come.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Security")]
pub struct SecurityView {
    /// `open`, `enabled` or `required`.
    pub mode: String,
    /// The SHA-256 of the CA's certificate.
    pub ca: Option<String>,
    /// Seconds until that certificate expires; 0 if it has expired.
    pub ca_seconds_left: Option<u64>,
    /// Whether somebody has taken the recovery key.
    pub is_recovery_key_shown: bool,
    /// How many nodes are in each state.
    pub nodes: BTreeMap<KeyState, usize>,
    /// What each member says.
    pub members: Vec<MemberSecurity>,
    /// What stands in the way of requiring it.
    pub obstacles: Vec<String>,
}

/// What one member says of its security.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MemberSecurity {
    /// The member.
    pub name: String,
    /// Whether it has answered.
    pub answers: bool,
    /// Whether it can issue certificates and open secrets.
    pub has_root_key: bool,
    /// How long its certificate is still valid.
    pub certificate_seconds_left: Option<u64>,
    /// How long the certificate in `http.certificate` is still valid, if one is configured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http_certificate_seconds_left: Option<u64>,
    /// From where nodes are connected without TLS.
    pub plain: Vec<String>,
    /// Whom it would have refused in the last ten minutes.
    pub tolerated: Vec<ToleratedView>,
}

/// A caller that gets through only until security is required.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Tolerated")]
pub struct ToleratedView {
    /// Who.
    pub subject: String,
    /// From which address.
    pub from: String,
    /// How many requests.
    pub count: u64,
    /// When the last one came.
    pub at: String,
    /// What that was.
    pub last: String,
}

/// The certificate of the CA.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Ca")]
pub struct CaView {
    /// As PEM.
    pub certificate: String,
    /// Its SHA-256.
    pub fingerprint: String,
}

/// What opens the CA and the secrets of a backup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryKey {
    /// `kr1.` and 43 characters.
    pub key: String,
}

/// The credentials of a cluster that a provider has created.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KubeconfigView {
    /// The file, as the cluster's template outputs it.
    pub kubeconfig: String,
}

/// A node, or a key of a user.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Key")]
pub struct KeyView {
    /// The node or user.
    pub name: String,
    /// `leaf`, `relay`, `member` or `user`.
    pub class: Option<String>,
    /// How it stands.
    pub state: KeyState,
    /// The fingerprint of its key.
    pub key: Option<String>,
    /// When that was enrolled.
    pub since: Option<String>,
    /// Another key that asks for the name.
    pub claimant: Option<String>,
    /// Whether an agent of that name has been attached.
    pub was_attached: bool,
}

/// A token that is asked for.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct NewToken {
    /// `leaf`, `relay`, `member`, `user` or `program`.
    pub r#for: String,
    /// Its name; twelve random digits if absent.
    #[schemars(with = "Option<String>")]
    pub name: Option<Name>,
    /// How long it lasts: an hour, or 90 days for a program; at most a year.
    pub ttl_ms: Option<u64>,
    /// The nodes that it can enrol, as a node set; any new ones if absent.
    pub nodes: Option<String>,
    /// The labels of nodes that it creates.
    #[schemars(with = "BTreeMap<String, String>")]
    pub labels: Labels,
    /// The user that it enrols.
    #[schemars(with = "Option<String>")]
    pub user: Option<Name>,
    /// That user's groups.
    #[schemars(with = "Vec<String>")]
    pub groups: Vec<Name>,
    /// How many keys it enrols; one for each name if absent.
    pub uses: Option<u32>,
    /// The role of a program.
    #[schemars(with = "Option<String>")]
    pub role: Option<Name>,
    /// The namespace to which that is confined.
    #[schemars(with = "Option<String>")]
    pub namespace: Option<Name>,
}

/// A token.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Token")]
pub struct TokenView {
    /// Its name.
    pub name: String,
    /// `leaf`, `relay`, `member`, `user` or `program`.
    pub r#for: String,
    /// What it is good for.
    pub scope: String,
    /// How many keys it can still enrol.
    pub uses: Option<u32>,
    /// When it ends.
    pub expires: String,
    /// Who made it.
    pub maker: String,
    /// The token itself, only when it is made.
    pub token: Option<String>,
}

/// Who the caller is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Who")]
pub struct WhoView {
    /// The name by which bindings and the audit know them.
    pub subject: String,
    /// Their groups.
    pub groups: Vec<String>,
    /// What they have shown.
    pub credential: String,
    /// Their roles, and where each comes from.
    pub roles: Vec<String>,
    /// `open`, `enabled` or `required`.
    pub mode: String,
    /// Whether they may do more than their roles say, until security is required.
    pub is_tolerated: bool,
    /// In a browser session: what writes carry as `Kraken-Csrf`.
    pub csrf: Option<String>,
}

/// Whether the caller may do something.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Can")]
pub struct CanView {
    /// Whether they may.
    pub allowed: bool,
    /// The binding that allows it, or what is missing.
    pub why: String,
}

/// Something that somebody did or tried.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "AuditEntry")]
pub struct AuditView {
    /// When.
    pub time: String,
    /// Who.
    pub by: String,
    /// What.
    pub action: String,
    /// Why it was refused.
    pub refused: Option<String>,
    /// From which address; not kept of writes of objects.
    pub from: Option<String>,
    /// The member that has noted it.
    pub member: Option<String>,
    /// The revision of a write of objects.
    pub revision: Option<u64>,
}

/// The newest entries of the audit.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Audit")]
pub struct AuditList {
    /// The oldest first.
    pub items: Vec<AuditView>,
    /// Members that did not answer, and whose entries are missing.
    pub missing: Vec<String>,
}

/// An OIDC issuer at which people can log in.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Way")]
pub struct WayView {
    /// Its name here.
    pub name: String,
    /// Its issuer identifier.
    pub url: String,
    /// The client as which it knows this cluster.
    pub client_id: String,
    /// The scopes to ask for.
    pub scope: String,
    /// The secret that the issuer requires even of a public client. It is not confidential.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public_client_secret: Option<String>,
}

/// A link that begins a browser session.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Link")]
pub struct LinkView {
    /// It works once, for a minute.
    pub url: String,
}
