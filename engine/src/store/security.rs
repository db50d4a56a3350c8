//! Applies changes of security: who may make each, and what it does.

mod enrol;

use std::sync::Arc;

use imbl::OrdMap;

use super::{Store, access::forbidden};
use crate::model::{
    command::{Proposal, Refusal},
    id::{Name, Revision},
    security::{
        Anchors, Binding, By, Class, DEFINITIONS_MAX, Grant, Identity, Issuer, Mode, NewCa,
        Operation, Proof, Purpose, Role, SECRETS_BYTES_MAX, Secret, Security, TOKEN_MS_MAX,
        TOKENS_MAX, Token, Verb, View,
    },
    time::Millis,
};

/// Expired tokens are dropped whenever their number is a multiple of this.
const PRUNE_EVERY: usize = 50;

fn conflict(why: impl Into<String>) -> Refusal {
    Refusal::Security(why.into())
}

impl Store {
    /// What admission would say of a caller's right to a change.
    pub fn permit_change(
        &self,
        by: &By,
        operation: &Operation,
        now: Millis,
    ) -> Result<(), Refusal> {
        let view = self.security.view(by, now).ok_or(Refusal::Unauthenticated)?;
        if matches!(operation, Operation::SecretNow(..)) {
            self.permit_urgency(&view)?;
        }
        self.security.permit(operation, by, &view)
    }

    /// Changes a copy, so that a refusal leaves nothing behind.
    pub(super) fn secure(
        &mut self,
        index: Revision,
        proposal: &Proposal,
        operation: &Operation,
    ) -> Result<(), Refusal> {
        let by = proposal.by.as_ref().ok_or(Refusal::Unauthenticated)?;
        self.permit_change(by, operation, proposal.at)?;
        let mut next = Security { version: index.get(), ..(*self.security).clone() };
        match operation {
            Operation::Ca(new) => {
                next.set_ca(new)?;
                next.anchors_mut().cluster = self.cluster;
            }
            Operation::Mode(mode) => next.set_mode(*mode)?,
            Operation::ShowRecoveryKey if next.is_recovery_key_shown => {
                return Err(conflict(
                    "the recovery key was already shown; kraken ca rotate --compromised creates a \
                     new one",
                ));
            }
            Operation::ShowRecoveryKey => next.is_recovery_key_shown = true,
            Operation::Enrol(asked) => next.enrol(asked, self.uid_for(asked), proposal.at)?,
            Operation::Claim(asked) => next.claim(asked, self.uid_for(asked), proposal.at)?,
            Operation::Accept(node, key) => next.accept(node, *key)?,
            Operation::Revoke(node) | Operation::Reset(node) => {
                if !next.nodes.contains_key(node) {
                    self.node_exists(node)?;
                }
                next.reset(node, matches!(operation, Operation::Revoke(_)));
            }
            Operation::Retire(key) => next.retire(*key),
            Operation::RevokeUser(subject) => next.revoke_user(subject, proposal.at),
            Operation::Boot(node, token) => next.boot(node, token, proposal.at)?,
            Operation::Token(name, Some(token)) => next.add_token(name, token, proposal.at)?,
            Operation::Token(name, None) => put("token", &mut next.tokens, name, None)?,
            Operation::Role(name, role) => next.set_role(name, role.clone())?,
            Operation::Binding(name, binding) => next.set_binding(name, binding.clone())?,
            Operation::Issuer(name, issuer) => {
                next.set_issuer(name, issuer.clone(), proposal.at)?;
            }
            Operation::Secret(name, secret) => next.set_secret(name, secret.as_ref())?,
            Operation::SecretNow(name, secret) => next.set_secret(name, Some(secret))?,
            Operation::RestoreSecret { name, version, .. } => {
                next.restore_secret(name, *version)?;
            }
        }
        let deleted = if let Operation::Secret(name, None) = operation { Some(name) } else { None };
        let name = operation.written_secret().or(deleted);
        if let Some(name) = name.filter(|_| self.stages_any_inputs()) {
            let replaced = self.security.secrets.get(name).cloned();
            // A version that was undone must not pass for the last one of a deleted secret.
            if let Some(last) = deleted.and(replaced.as_ref()).map(|it| it.version) {
                next.retain_other_versions(|other, version| other != name || version <= last);
            }
            next.other_versions.extend(replaced.map(|it| ((name.clone(), it.version), it)));
        }
        self.security = Arc::new(next);
        Ok(())
    }
}

/// Sets or deletes an entry.
fn put<T: Clone>(
    what: &str,
    all: &mut OrdMap<Name, T>,
    name: &Name,
    value: Option<T>,
) -> Result<(), Refusal> {
    let Some(value) = value else {
        return all.remove(name).map(drop).ok_or(Refusal::NoSuchThing(format!("{what} {name}")));
    };
    all.insert(name.clone(), value);
    if all.len() > DEFINITIONS_MAX {
        return Err(conflict(format!("there are {DEFINITIONS_MAX} {what}s; delete one first")));
    }
    Ok(())
}

impl Security {
    fn permit(&self, operation: &Operation, by: &By, view: &View) -> Result<(), Refusal> {
        let unless = |may: bool, what: &str| if may { Ok(()) } else { Err(forbidden(view, what)) };
        let admin = || unless(view.is_admin(), "do this without the role admin");
        let manage = || unless(view.may(Verb::Manage), "manage");
        match operation {
            // Users log themselves out.
            Operation::RevokeUser(subject) if *subject == by.subject => Ok(()),
            Operation::Retire(key)
                if by.proof == Proof::Key(*key) && !self.anchors.pins.contains_key(key) =>
            {
                Ok(())
            }
            Operation::Enrol(_)
            | Operation::Claim(_)
            | Operation::Boot(..)
            | Operation::Retire(_) => {
                unless(by.proof == Proof::Engine, "do what only members may do")
            }
            // Join tokens too: a key gets the secrets of its node, or the rights of its user.
            Operation::Ca(_)
            | Operation::Mode(_)
            | Operation::ShowRecoveryKey
            | Operation::Accept(..)
            | Operation::RevokeUser(_)
            | Operation::Token(_, Some(Token { purpose: Purpose::Join { .. }, .. }))
            | Operation::Issuer(..) => admin(),

            Operation::Revoke(_) | Operation::Reset(_) => manage(),
            Operation::Secret(name, _)
            | Operation::SecretNow(name, _)
            | Operation::RestoreSecret { name, .. } => {
                unless(view.on_secret(Verb::Seal, name.as_str()).is_some(), &format!("seal {name}"))
            }
            Operation::Role(name, role) => {
                let both = role.iter().chain(self.roles.get(name)).cloned();
                may_grant(view, None, both.flat_map(|role| Grant::of(role, None, "", None)))
            }
            Operation::Binding(name, None) if !self.bindings.contains_key(name) => {
                may_grant(view, None, [])
            }
            Operation::Binding(name, binding) => {
                binding.iter().chain(self.bindings.get(name)).try_for_each(|binding| {
                    let namespace = binding.namespace.as_ref();
                    may_grant(view, namespace, self.grants("", &binding.role, namespace))
                })
            }
            Operation::Token(name, None) => {
                let held = self.tokens.get(name);
                if held.is_some_and(|held| held.maker.subject == by.subject) {
                    Ok(())
                } else {
                    admin()
                }
            }

            Operation::Token(_, Some(Token { purpose: Purpose::Api { role, namespace }, .. })) => {
                unless(!matches!(by.proof, Proof::Token(..)), "create API tokens with a token")?;
                let grants = role.iter().flat_map(|role| self.grants("", role, namespace.as_ref()));
                may_grant(view, namespace.as_ref(), grants)
            }
        }
    }

    pub(super) fn anchors_mut(&mut self) -> &mut Anchors {
        let anchors = Arc::make_mut(&mut self.anchors);
        anchors.version = self.version;
        anchors
    }

    fn set_ca(&mut self, new: &NewCa) -> Result<(), Refusal> {
        if new.replaces != self.anchors.ca {
            return Err(conflict("the CA has changed meanwhile; try again"));
        }
        if self.root != Some(new.root) {
            let is_carried = |(name, held): (&Name, &Arc<Secret>)| {
                let new = new.secrets.get(name);
                new.is_some_and(|new| new.as_ref().is_none_or(|new| new.version == held.version))
            };
            if new.secrets.len() != self.secrets.len() || !self.secrets.iter().all(is_carried) {
                return Err(conflict("a secret has changed meanwhile; try again"));
            }
            let kept = new.secrets.clone().into_iter();
            self.secrets = kept.filter_map(|(name, new)| Some((name, Arc::new(new?)))).collect();
            self.drop_tokens(|token| matches!(token.purpose, Purpose::Join { .. }));
            self.other_versions.clear();
            self.is_recovery_key_shown = false;
            self.revocation = self.version;
        }
        (self.root, self.sealed_key) = (Some(new.root), Arc::new(new.sealed_key.clone()));
        let anchors = self.anchors_mut();
        (anchors.ca, anchors.former) = (new.ca.clone(), new.former.clone());
        Ok(())
    }

    fn set_mode(&mut self, mode: Mode) -> Result<(), Refusal> {
        match (self.mode(), mode) {
            (held, asked) if held == asked => return Ok(()),
            (Mode::Required, _) => {
                return Err(conflict("security is required and cannot be turned off"));
            }
            (Mode::Open, Mode::Required) => {
                return Err(conflict("run kraken security enable first"));
            }
            _ if self.root.is_none() => return Err(conflict("there is no CA")),
            _ => {}
        }
        if self.mode() == Mode::Open {
            self.enabled = self.version;
        }
        self.anchors_mut().mode = mode;
        self.revocation = self.version;
        Ok(())
    }

    fn add_token(&mut self, name: &Name, token: &Token, now: Millis) -> Result<(), Refusal> {
        if token.expires > now.after_ms(TOKEN_MS_MAX) {
            return Err(Refusal::Unfit("a token is valid for at most a year".to_owned()));
        }
        if self.tokens.get(name).is_some_and(|held| now < held.expires) {
            return Err(conflict(format!("there is a token {name}; delete it first")));
        }
        if let Purpose::Api { role: Some(role), .. } = &token.purpose {
            self.role(role).ok_or(Refusal::NoSuchThing(format!("role {role}")))?;
        }
        if self.tokens.len().is_multiple_of(PRUNE_EVERY) {
            self.drop_tokens(|held| held.expires <= now);
        }
        if self.tokens.len() >= TOKENS_MAX {
            return Err(conflict(format!("there are {TOKENS_MAX} tokens; delete one first")));
        }
        self.tokens.insert(name.clone(), Arc::new(token.clone()));
        Ok(())
    }

    fn drop_tokens(&mut self, is_over: impl Fn(&Token) -> bool) {
        for (name, _) in self.tokens.clone().iter().filter(|(_, token)| is_over(token)) {
            self.tokens.remove(name);
        }
    }

    fn retire_users(&mut self, is_meant: impl Fn(&Identity) -> bool) {
        for (key, of) in &self.keys.clone() {
            if of.class == Class::User && is_meant(of) {
                self.retire(*key);
            }
        }
    }

    fn revoke_user(&mut self, subject: &str, now: Millis) {
        let name = subject.strip_prefix("user/");
        self.retire_users(|user| Some(user.name.as_str()) == name);
        self.drop_tokens(|token| {
            let is_for = matches!(&token.purpose, Purpose::Join { class: Class::User, names, .. }
                if names.iter().any(|named| Some(named.as_str()) == name));
            is_for || token.maker.subject == subject
        });
        self.logouts.insert(subject.to_owned(), now);
    }

    /// Under the same name, another provider has other users.
    fn set_issuer(&mut self, name: &Name, new: Option<Issuer>, now: Millis) -> Result<(), Refusal> {
        let url = new.as_ref().map(|new| &new.url);
        if self.issuers.get(name).is_some_and(|held| Some(&held.url) != url) {
            let users = format!("user/{name}:");
            self.retire_users(|user| user.vouched.as_ref().is_some_and(|(by, _)| by == name));
            self.drop_tokens(|token| token.maker.subject.starts_with(&users));
            self.logouts.insert(Self::issuer_subject(name), now);
        }
        put("issuer", &mut self.issuers, name, new)
    }

    fn set_role(&mut self, name: &Name, role: Option<Role>) -> Result<(), Refusal> {
        if Role::built_in(name.as_str()).is_some() {
            return Err(conflict(format!("the role {name} is built in; choose another name")));
        }
        role.iter().try_for_each(Role::check).map_err(Refusal::Unfit)?;
        let user = self.bindings.iter().find(|(_, binding)| binding.role == *name);
        if let (None, Some((binding, _))) = (&role, user) {
            return Err(conflict(format!("the binding {binding} grants {name}; delete it first")));
        }
        put("role", &mut self.roles, name, role)
    }

    fn set_binding(&mut self, name: &Name, binding: Option<Binding>) -> Result<(), Refusal> {
        if let Some(binding @ Binding { role, .. }) = &binding {
            binding.check().map_err(Refusal::Unfit)?;
            self.role(role).ok_or(Refusal::NoSuchThing(format!("role {role}")))?;
        }
        put("binding", &mut self.bindings, name, binding)
    }

    fn restore_secret(&mut self, name: &Name, version: u64) -> Result<(), Refusal> {
        let gone = || conflict(format!("version {version} of the secret {name} is no longer kept"));
        let secret = self.secret_version(name, version).ok_or_else(gone)?.clone();
        self.other_versions.remove(&(name.clone(), version));
        self.secrets.insert(name.clone(), secret);
        Ok(())
    }

    pub(super) fn retain_other_versions(&mut self, is_kept: impl Fn(&Name, u64) -> bool) {
        let all = std::mem::take(&mut self.other_versions).into_iter();
        self.other_versions = all.filter(|((name, version), _)| is_kept(name, *version)).collect();
    }

    fn set_secret(&mut self, name: &Name, secret: Option<&Secret>) -> Result<(), Refusal> {
        let next = self.next_version(name);
        if secret.is_some_and(|new| new.version != next || Some(new.root) != self.root) {
            return Err(conflict(format!(
                "{name} or the root key has changed meanwhile; try again"
            )));
        }
        put("secret", &mut self.secrets, name, secret.cloned().map(Arc::new))?;
        if self.secrets.values().map(|held| held.sealed.len()).sum::<usize>() > SECRETS_BYTES_MAX {
            return Err(conflict(format!(
                "secrets are limited to {SECRETS_BYTES_MAX} bytes in total"
            )));
        }
        Ok(())
    }
}

/// Nobody grants, or takes away, what they lack.
fn may_grant(
    view: &View,
    namespace: Option<&Name>,
    grants: impl IntoIterator<Item = Grant>,
) -> Result<(), Refusal> {
    let there = Grant {
        source: String::new(),
        role: None,
        namespace: namespace.cloned(),
        rule: <_>::default(),
    };
    if !view.holds(Verb::Grant, &there) {
        return Err(forbidden(view, "grant"));
    }
    for grant in grants {
        if let Some(verb) = grant.rule.verbs.iter().find(|verb| !view.holds(**verb, &grant)) {
            return Err(forbidden(view, &format!("grant more of {verb} than they have")));
        }
    }
    Ok(())
}
