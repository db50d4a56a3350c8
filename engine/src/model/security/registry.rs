//! The registry of keys, tokens, roles and secrets, and the questions that are asked of it.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::{
    Anchors, Binding, By, Class, Fingerprint, Grant, Mode, Proof, Role, View, views::Views,
};
use crate::model::{id::Name, object::Labels, time::Millis};

/// All of security at one index of the log. A copy costs the same however much it holds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Security {
    /// The index of the entry that changed it last; 0 if none has.
    pub version: u64,
    /// The index of the entry that last ended a key or changed the mode.
    pub revocation: u64,
    /// The index of the entry that enabled it last.
    pub enabled: u64,
    /// What every node knows of it.
    pub anchors: Arc<Anchors>,
    /// The key of the CA, sealed with the root key.
    pub sealed_key: Arc<ByteBuf>,
    /// Which root key that is.
    pub root: Option<Fingerprint>,
    /// Whether its recovery key was shown.
    pub is_recovery_key_shown: bool,
    /// The keys that count.
    pub keys: OrdMap<Fingerprint, Arc<Identity>>,
    /// Keys that never count again.
    pub retired: OrdSet<Fingerprint>,
    /// The nodes that have or had a key.
    pub nodes: OrdMap<Name, NodeKey>,
    /// When subjects or issuers were revoked: their sessions and ID tokens from before are over.
    pub logouts: OrdMap<String, Millis>,
    /// Join tokens and API tokens.
    pub tokens: OrdMap<Name, Arc<Token>>,
    /// Roles besides the built-in ones.
    pub roles: OrdMap<Name, Role>,
    /// Bindings.
    pub bindings: OrdMap<Name, Binding>,
    /// OIDC issuers.
    pub issuers: OrdMap<Name, Issuer>,
    /// Secrets.
    pub secrets: OrdMap<Name, Arc<Secret>>,
    /// The other versions of secrets that a rollout needs.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub other_versions: OrdMap<(Name, u64), Arc<Secret>>,
    /// Until an admin confirms a restore: the hashes of its tokens, and its keys of users.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disabled: Option<OrdSet<Fingerprint>>,
    #[serde(skip)]
    pub(crate) views: Views,
}

/// Whose a key is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The node or user.
    pub name: String,
    /// What it is.
    pub class: Class,
    /// When it enrolled.
    pub since: Millis,
    /// The labels of its token, with which its node is created.
    pub labels: Option<Labels>,
    /// The groups of a user.
    pub groups: Vec<String>,
    /// The OIDC issuer that vouched for a user, and when the key ends.
    pub vouched: Option<(Name, Millis)>,
}

/// Who has the name of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeKey {
    /// Its key.
    pub key: Option<Fingerprint>,
    /// Whether the name is shut out.
    pub is_revoked: bool,
    /// Whether its object was deleted, so that another machine may have the name.
    pub is_deleted: bool,
    /// Another key that was entitled to the name.
    pub claimant: Option<(Fingerprint, Arc<Identity>)>,
}

/// What is kept of a token. Its secret is not.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// Of the secret of an API token; of the public half of a join token.
    pub hash: Fingerprint,
    /// When it ends.
    pub expires: Millis,
    /// Who made it.
    pub maker: By,
    /// What it is good for.
    pub purpose: Purpose,
}

/// What a token is good for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purpose {
    /// Enrolling keys.
    Join {
        /// As what.
        class: Class,
        /// For which names, in order; any new one if there are none.
        names: Arc<[Name]>,
        /// The labels of new nodes.
        labels: Labels,
        /// The groups of users.
        groups: Vec<String>,
        /// How many keys it can still enrol.
        uses: u32,
    },
    /// Calling the API.
    Api {
        /// Its role, besides those that bindings give it.
        role: Option<Name>,
        /// The namespace to which that is confined.
        namespace: Option<Name>,
    },
}

/// An OpenID Connect provider whose users may log in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Issuer {
    /// Its issuer identifier.
    pub url: String,
    /// The client as which it knows this cluster.
    pub client_id: String,
    /// The claim that names a user; `sub` if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name_claim: Option<String>,
    /// The claim that lists a user's groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups_claim: Option<String>,
    /// Scopes to ask for besides `openid`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scopes: Vec<String>,
    /// The "secret" that some providers issue to public clients. It is not confidential: anyone
    /// who wants to log in can read it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public_client_secret: Option<String>,
}

/// A sealed secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret {
    /// Counts from 1.
    pub version: u64,
    /// The root key that opens it.
    pub root: Fingerprint,
    /// Nonce, ciphertext and tag.
    pub sealed: ByteBuf,
}

/// Why a node or a key is not let in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Denial {
    /// Another key has the name.
    #[error(
        "name_taken: {0} has another key; give this machine a unique name, or choose a key with \
         kraken node accept or kraken node reset"
    )]
    NameTaken(String),
    /// The token does not count.
    #[error("token_spent: {0}; create another with kraken token create")]
    TokenSpent(String),
    /// There is no token.
    #[error(
        "token_needed: {0} has no key here; create a token with kraken token create, and name its \
         file in agent.token_file or cluster.token_file"
    )]
    TokenNeeded(String),
    /// The name is shut out.
    #[error(
        "revoked: {0} was revoked; to admit it again, run kraken node reset and use a new token"
    )]
    Revoked(String),
    /// The key never counts again; another may.
    #[error("revoked: this key is no longer valid")]
    Retired,
    /// It belongs elsewhere.
    #[error("wrong_ca: {0}")]
    WrongCa(String),
}

impl Purpose {
    /// One enrolment of one leaf.
    pub fn for_leaf(node: Name) -> Self {
        Self::Join {
            class: Class::Leaf,
            names: [node].into(),
            labels: Labels::new(),
            groups: Vec::new(),
            uses: 1,
        }
    }
}

impl Identity {
    /// What bindings and the audit call it.
    pub fn subject(&self) -> String {
        self.class.subject(&self.name)
    }
}

impl Security {
    /// The number of the next version of a secret. That of an undone one is not used again.
    pub fn next_version(&self, name: &Name) -> u64 {
        let others = self.other_versions.keys().filter(|it| it.0 == *name).map(|it| it.1);
        others.chain(self.secrets.get(name).map(|it| it.version)).max().unwrap_or_default() + 1
    }

    /// The last version of a deleted secret, if it is kept.
    pub(crate) fn deleted_version(&self, name: &Name) -> Option<u64> {
        let kept = self.other_versions.keys().filter(|it| it.0 == *name).map(|it| it.1);
        kept.max().filter(|_| !self.secrets.contains_key(name))
    }

    /// One version of a secret.
    pub fn secret_version(&self, name: &Name, version: u64) -> Option<&Arc<Secret>> {
        let current = self.secrets.get(name).filter(|it| it.version == version);
        current.or_else(|| self.other_versions.get(&(name.clone(), version)))
    }

    /// How strict the cluster is.
    pub fn mode(&self) -> Mode {
        self.anchors.mode
    }

    /// Whether nothing was ever asked of it, so that it need not be stored.
    pub fn is_unused(&self) -> bool {
        self.version == 0
    }

    /// The key of a node, and what is known of it.
    pub fn key_of(&self, node: &Name) -> Option<(Fingerprint, &Arc<Identity>)> {
        let key = self.nodes.get(node)?.key?;
        Some((key, self.keys.get(&key)?))
    }

    /// Whether a node may be attached as `class`, with the key that it proved or without TLS.
    pub fn admit(&self, node: &Name, class: Class, key: Option<Fingerprint>) -> Result<(), Denial> {
        let name = node.to_string();
        if self.nodes.get(node).is_some_and(|held| held.is_revoked) {
            return Err(Denial::Revoked(name));
        }
        match (key, self.key_of(node), self.mode()) {
            (Some(key), Some((held, of)), _) if key == held && of.class.includes(class) => Ok(()),
            (None, _, Mode::Open) | (None, None, Mode::Enabled) => Ok(()),
            (_, Some((held, _)), _) if key != Some(held) => Err(Denial::NameTaken(name)),
            _ => Err(Denial::TokenNeeded(name)),
        }
    }

    /// A role, built in or not.
    pub fn role(&self, name: &Name) -> Option<Role> {
        Role::built_in(name.as_str()).or_else(|| self.roles.get(name).cloned())
    }

    /// What a role grants through a binding or a token.
    pub fn grants(&self, through: &str, role: &Name, namespace: Option<&Name>) -> Vec<Grant> {
        let source = format!("{through} (role {role})");
        self.role(role).map_or_default(|rules| Grant::of(rules, Some(role), &source, namespace))
    }

    /// Whether roles are not held against a caller, as far as objects go.
    pub fn exempts(&self, by: &By) -> bool {
        match by.proof {
            Proof::Engine | Proof::Owner => true,
            Proof::Plain => self.mode() != Mode::Required,
            Proof::Local | Proof::Key(_) | Proof::Token(..) | Proof::Issuer(_) => false,
        }
    }

    /// What roles grant a caller; `None` if their credential no longer counts.
    pub fn view(&self, by: &By, now: Millis) -> Option<Arc<View>> {
        let token =
            if let Proof::Token(name, _) = &by.proof { self.tokens.get(name) } else { None };
        let make = || token.map_or_else(|| self.bound(by), |token| self.delegated(by, token));
        (now < self.counts_until(by)?).then(|| self.views.get(self.version, by, make))
    }

    /// When a caller's credential ends, unless the registry changes; `None` if it is not known.
    pub fn counts_until(&self, by: &By) -> Option<Millis> {
        if self.is_disabled(by) {
            return None;
        }
        match &by.proof {
            Proof::Engine | Proof::Owner | Proof::Plain | Proof::Local => Some(Millis::NEVER),
            Proof::Issuer(issuer) => self.issuers.contains_key(issuer).then_some(Millis::NEVER),
            Proof::Key(key) => match &self.keys.get(key)?.vouched {
                Some((issuer, end)) => self.issuers.contains_key(issuer).then_some(*end),
                None => Some(Millis::NEVER),
            },
            Proof::Token(name, hash) => {
                let token = self.tokens.get(name).filter(|held| held.hash == *hash)?;
                matches!(token.purpose, Purpose::Api { .. }).then_some(token.expires)
            }
        }
    }

    /// Whether a browser session or an ID token that began at a moment was ended since.
    pub fn is_logged_out(&self, by: &By, since: Millis) -> bool {
        let has_ended = |subject: &str| self.logouts.get(subject).is_some_and(|at| *at >= since);
        has_ended(&by.subject)
            || matches!(&by.proof, Proof::Issuer(name) if has_ended(&Self::issuer_subject(name)))
    }

    pub(crate) fn issuer_subject(issuer: &Name) -> String {
        format!("issuer/{issuer}")
    }

    /// The rights of a token. What its maker has lost since, it has lost too.
    fn delegated(&self, by: &By, token: &Token) -> View {
        let (mut view, maker) = (self.bound(by), self.bound(&token.maker));
        if let Purpose::Api { role: Some(role), namespace } = &token.purpose {
            view.grants.extend(self.grants("the token", role, namespace.as_ref()));
        }
        for grant in &mut view.grants {
            let given = grant.clone();
            grant.rule.verbs.retain(|verb| maker.holds(*verb, &given));
        }
        view.grants.retain(|grant| !grant.rule.verbs.is_empty());
        view
    }

    fn bound(&self, by: &By) -> View {
        if matches!(by.proof, Proof::Engine | Proof::Owner) {
            return View::admin(&by.subject, "being root or the user of the daemon (role admin)");
        }
        let own = self.bindings.iter().filter(|(_, one)| one.subjects.iter().any(|it| by.is(it)));
        // A local user has no credential that could be disabled.
        let own = own.filter(|_| !(self.is_unconfirmed() && by.proof == Proof::Plain));
        let grants = own.flat_map(|(name, Binding { role, namespace, .. })| {
            self.grants(&format!("binding {name}"), role, namespace.as_ref())
        });
        View { subject: by.subject.clone(), grants: grants.collect() }
    }
}
