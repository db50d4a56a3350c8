//! Who asks, as the member that authenticated them says.

use serde::{Deserialize, Serialize};

use super::Fingerprint;
use crate::model::id::Name;

/// An authenticated caller.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct By {
    /// `user/NAME`, `local/NAME`, `token/NAME`, `node/NAME` or `anonymous`.
    pub subject: String,
    /// The groups that it is in, without `group/`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    /// What it showed. Apply checks that this still counts.
    pub proof: Proof,
}

/// How a caller was recognised.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Proof {
    /// It is the engine of a member.
    Engine,
    /// The kernel says that it is root, or the user of the daemon.
    Owner,
    /// It came without TLS or credential, which is enough until security is required.
    Plain,
    /// The kernel named it when its browser session began.
    Local,
    /// An enrolled key.
    Key(Fingerprint),
    /// An API token, by name and hash.
    Token(Name, Fingerprint),
    /// An ID token of this OIDC issuer.
    Issuer(Name),
}

impl By {
    /// A caller that is in no group.
    pub fn new(subject: impl Into<String>, proof: Proof) -> Self {
        Self { subject: subject.into(), groups: Vec::new(), proof }
    }

    /// The engine of a member.
    pub fn engine(member: &Name) -> Self {
        Self::new(format!("node/{member}"), Proof::Engine)
    }

    /// Whether a subject of a binding means this caller.
    pub fn is(&self, subject: &str) -> bool {
        match subject.strip_prefix("group/") {
            Some(group) => self.groups.iter().any(|own| own == group),
            None => self.subject == subject,
        }
    }
}
