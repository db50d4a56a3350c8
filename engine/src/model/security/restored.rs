//! The credentials of a restored cluster. Any of them may have been revoked after the backup, so
//! they are disabled until an admin confirms the restore. Nodes keep their keys, because the admin
//! needs their reports.

use super::{By, Class, Fingerprint, Proof, Purpose, Security};
use crate::model::time::Millis;

impl Security {
    /// Whether a restore has yet to be confirmed. Until then no browser session counts.
    pub fn is_unconfirmed(&self) -> bool {
        self.disabled.is_some()
    }

    /// Disables all tokens and keys of users that there are now.
    pub(crate) fn disable_credentials(&mut self) {
        let users = self.keys.iter().filter(|(_, of)| of.class == Class::User).map(|it| *it.0);
        self.disabled = Some(self.tokens.values().map(|it| it.hash).chain(users).collect());
    }

    /// Whether this hash of a token, or this key, is disabled.
    pub(crate) fn has_disabled(&self, fingerprint: &Fingerprint) -> bool {
        self.disabled.as_ref().is_some_and(|all| all.contains(fingerprint))
    }

    /// Whether a caller's credential is disabled.
    pub fn is_disabled(&self, by: &By) -> bool {
        match &by.proof {
            Proof::Key(fingerprint) | Proof::Token(_, fingerprint) => {
                self.has_disabled(fingerprint)
            }
            Proof::Issuer(_) => self.is_unconfirmed(),
            Proof::Engine | Proof::Owner | Proof::Plain | Proof::Local => false,
        }
    }

    /// What a confirmation would give access again, one line each.
    pub fn disabled_credentials(&self, now: Millis) -> Vec<String> {
        if !self.is_unconfirmed() {
            return Vec::new();
        }
        let tokens = self.tokens.iter().filter(|it| self.has_disabled(&it.1.hash));
        let tokens = tokens.filter(|it| now < it.1.expires).filter_map(|(name, token)| {
            let purpose = match &token.purpose {
                Purpose::Join { uses: 0, .. } => return None,
                Purpose::Join { class, .. } => format!("enrols a {class}"),
                Purpose::Api { role: Some(role), .. } => format!("role {role}"),
                Purpose::Api { role: None, .. } => "the roles of its bindings".to_owned(),
            };
            Some(format!("token {name}: {purpose}, created by {}", token.maker.subject))
        });
        let users = self.keys.iter().filter(|it| self.has_disabled(it.0));
        let users = users.map(|(key, of)| format!("user {}: key {}", of.name, key.short()));
        let issuers = self.issuers.iter().map(|(name, it)| format!("issuer {name}: {}", it.url));
        let bindings = self.bindings.iter().map(|(name, it)| {
            format!("binding {name}: role {} for {}", it.role, it.subjects.join(", "))
        });
        tokens.chain(users).chain(issuers).chain(bindings).collect()
    }
}
