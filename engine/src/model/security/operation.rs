//! What may be asked of the registry of identities, roles and secrets.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::{Binding, Class, Fingerprint, FormerCa, Issuer, Mode, Role, Secret, Token};
use crate::model::{
    id::{Name, Revision, Uid},
    object::Labels,
    time::Millis,
};

/// One change of security. Where it holds an option, `None` deletes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Sets the first CA, or the next.
    Ca(NewCa),
    /// Sets the mode.
    Mode(Mode),
    /// Notes that the recovery key is shown; refused the second time.
    ShowRecoveryKey,
    /// Registers a key.
    Enrol(Enrolment),
    /// Notes that a second key asks for a name that is taken.
    Claim(Enrolment),
    /// Decides which of two keys has the name of a node.
    Accept(Name, Fingerprint),
    /// Shuts a node out, until it is reset.
    Revoke(Name),
    /// Forgets the key of a node, so that it can enrol anew.
    Reset(Name),
    /// Ends the key of a member that has left the quorum.
    Retire(Fingerprint),
    /// Ends the keys, browser sessions and tokens of a subject.
    RevokeUser(String),
    /// Replaces the key of a machine that has booted by a token for its next one.
    Boot(Name, Token),
    /// Makes or deletes a token.
    Token(Name, Option<Token>),
    /// Sets or deletes a role.
    Role(Name, Option<Role>),
    /// Sets or deletes a binding.
    Binding(Name, Option<Binding>),
    /// Sets or deletes an OIDC issuer.
    Issuer(Name, Option<Issuer>),
    /// Sets or deletes a secret.
    Secret(Name, Option<Secret>),
    /// Sets a secret, and skips the stages of policies.
    SecretNow(Name, Secret),
    /// Makes an earlier version of a secret the current one.
    RestoreSecret {
        /// The secret.
        name: Name,
        /// The version.
        version: u64,
        /// The policy and the write that it undoes.
        rollout: Option<(Uid, Revision)>,
    },
}

impl Operation {
    /// The secret to which it gives another value.
    pub fn written_secret(&self) -> Option<&Name> {
        match self {
            Self::Secret(name, Some(_))
            | Self::SecretNow(name, _)
            | Self::RestoreSecret { name, .. } => Some(name),
            _ => None,
        }
    }
}

/// A CA with its key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewCa {
    /// The certificate of the CA that it replaces; refused if that is not the present one.
    pub replaces: ByteBuf,
    /// Its certificate.
    pub ca: ByteBuf,
    /// Its key, sealed with the root key.
    pub sealed_key: ByteBuf,
    /// Which root key that is.
    pub root: Fingerprint,
    /// The CA before it, if that still counts.
    pub former: Option<FormerCa>,
    /// With a new root key: all secrets, sealed with it; `None` for one that is lost.
    pub secrets: BTreeMap<Name, Option<Secret>>,
}

/// A key that asks for a name. A member has verified the signatures.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enrolment {
    /// The node or user.
    pub name: String,
    /// As what.
    pub class: Class,
    /// The key.
    pub key: Fingerprint,
    /// The labels that the node's configuration gives it.
    pub labels: Labels,
    /// Why it may.
    pub authority: Authority,
}

/// What entitles a key to a name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Authority {
    /// Nothing: only a key that has the name already gets a certificate.
    None,
    /// A join token, by name and the fingerprint of its public half.
    Token(Name, Fingerprint),
    /// It runs on the machine of a member.
    Local {
        /// The key that has the name, if its node is away.
        replaces: Option<Fingerprint>,
    },
    /// It comes over a network that is configured as trusted.
    Network,
    /// An OIDC issuer vouches for a user.
    Issuer {
        /// Which.
        issuer: Name,
        /// The user's groups.
        groups: Vec<String>,
        /// When the key ends.
        expires: Millis,
    },
}
