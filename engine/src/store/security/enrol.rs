//! The keys of nodes and users: who gets one, and how one ends.
//!
//! | the name is | token | on a member's machine | trusted network |
//! |---|---|---|---|
//! | new | if it has that name, or none | yes | no |
//! | a node without a key | if it has that name | yes | once, if older than `security enable` |
//! | taken | no: it is noted as a claimant | if its node is away | no |
//! | revoked | no | no | no |

use std::sync::Arc;

use super::conflict;
use crate::{
    model::{
        command::Refusal,
        id::{Name, Revision, Uid},
        security::{
            Authority, Class, Denial, Enrolment, Fingerprint, Identity, Mode, NodeKey, Purpose,
            Security, Token,
        },
        time::Millis,
    },
    store::{Change, Store},
};

impl Store {
    /// The node of the name that is asked for.
    pub(super) fn uid_for(&self, asked: &Enrolment) -> Option<Uid> {
        Some(self.node(&Name::new(&asked.name).ok()?)?.uid)
    }

    /// What admission would say to an enrolment, so that strangers write nothing into the log.
    pub fn check_enrolment(&self, asked: &Enrolment, now: Millis) -> Result<(), Denial> {
        if self.security.is_enrolled(asked) {
            return Ok(());
        }
        self.security.decide(asked, self.uid_for(asked), now).map(drop)
    }

    /// Retires the keys of all members but the one that begins a new epoch, so that the others can
    /// enrol again under their names.
    pub fn retire_other_members(&mut self, survivor: &str) {
        for (key, (name, class)) in &self.security.anchors.clone().pins {
            if *class == Class::Member && name.as_str() != survivor {
                Arc::make_mut(&mut self.security).retire(*key);
            }
        }
    }

    /// Frees the names of nodes that are deleted. Once security is required, a node that is created
    /// anew does not belong to the machine that had its name.
    pub(in crate::store) fn follow_nodes(&mut self, changes: &[Change]) {
        for change in changes.iter().filter(|change| change.object().key.is_node()) {
            let (name, is_deleted) =
                (&change.object().key.name, matches!(change, Change::Removed(_)));
            if self.security.nodes.get(name).is_some_and(|held| held.is_deleted != is_deleted) {
                let security = Arc::make_mut(&mut self.security);
                security.version = self.revision.get();
                security.nodes.entry(name.clone()).or_default().is_deleted = is_deleted;
                let key = security
                    .key_of(name)
                    .filter(|(_, of)| of.class != Class::Member)
                    .map(|(key, _)| key);
                if let Some(key) = key.filter(|_| !is_deleted && security.mode() == Mode::Required)
                {
                    security.forget(key);
                }
            }
        }
    }
}

impl Security {
    fn node_of(&self, asked: &Enrolment) -> Option<&NodeKey> {
        self.nodes.get(&Name::new(&asked.name).ok()?).filter(|_| asked.class != Class::User)
    }

    /// Whether the key has what it asks for already.
    pub fn is_enrolled(&self, asked: &Enrolment) -> bool {
        let held = self.keys.get(&asked.key);
        held.is_some_and(|held| held.name == asked.name && held.class.includes(asked.class))
    }

    fn decide(&self, asked: &Enrolment, uid: Option<Uid>, now: Millis) -> Result<Identity, Denial> {
        let identity = self.entitle(asked, uid, now)?;
        let held = self.node_of(asked).and_then(|node| {
            // Deleting the object of a member or relay does not end what it serves.
            node.key.filter(|key| !node.is_deleted || self.anchors.pins.contains_key(key))
        });
        let is_free = held.is_none_or(|held| {
            held == asked.key || asked.authority == Authority::Local { replaces: Some(held) }
        });
        if is_free { Ok(identity) } else { Err(Denial::NameTaken(asked.name.clone())) }
    }

    /// What the key would be if the name were free.
    fn entitle(
        &self,
        asked: &Enrolment,
        uid: Option<Uid>,
        now: Millis,
    ) -> Result<Identity, Denial> {
        let (name, class, node) = (asked.name.clone(), asked.class, self.node_of(asked));
        if node.is_some_and(|node| node.is_revoked) {
            return Err(Denial::Revoked(name));
        }
        let is_other = |held: &Arc<Identity>| {
            held.name != name || (held.class == Class::User) != (class == Class::User)
        };
        if self.retired.contains(&asked.key) || self.keys.get(&asked.key).is_some_and(is_other) {
            return Err(Denial::Retired);
        }
        let plain =
            Identity { name, class, since: now, labels: None, groups: Vec::new(), vouched: None };
        let enabled = Uid::derive(self.anchors.cluster, Revision::new(self.enabled), 0);
        let is_older = uid.is_some_and(|uid| uid < enabled);
        match (&asked.authority, class) {
            (Authority::Token(_, hash), _) if self.has_disabled(hash) => Err(Denial::TokenSpent(
                "the token is disabled until an admin confirms the restore".to_owned(),
            )),
            (Authority::Token(id, hash), _) => {
                let token = self.tokens.get(id).filter(|token| token.hash == *hash);
                let token = token.ok_or_else(|| "the token has expired or was deleted".to_owned());
                let is_expected = uid.is_some() && node.is_none_or(|node| node.key.is_none());
                token
                    .and_then(|token| redeem(token, asked, plain, is_expected))
                    .map_err(Denial::TokenSpent)
            }
            (Authority::Issuer { issuer, groups, expires }, Class::User) => {
                let vouched = Some((issuer.clone(), *expires));
                Ok(Identity { groups: groups.clone(), vouched, ..plain })
            }
            (Authority::Local { .. }, Class::Leaf | Class::Relay | Class::Member) => Ok(plain),
            (Authority::Network, Class::Leaf | Class::Relay | Class::Member)
                if is_older && node.is_none() && self.mode() == Mode::Enabled =>
            {
                Ok(plain)
            }
            _ => Err(Denial::TokenNeeded(plain.name)),
        }
    }

    pub(super) fn enrol(
        &mut self,
        asked: &Enrolment,
        uid: Option<Uid>,
        now: Millis,
    ) -> Result<(), Denial> {
        // A request that is repeated counts once.
        if self.is_enrolled(asked) {
            return Ok(());
        }
        let identity = self.decide(asked, uid, now)?;
        if identity.vouched.is_some() {
            let is_over = |of: &Identity| of.vouched.as_ref().is_some_and(|(_, end)| *end <= now);
            for (key, _) in self.keys.clone().iter().filter(|(_, of)| is_over(of)) {
                self.keys.remove(key);
            }
        }
        if let Authority::Token(id, _) = &asked.authority
            && let Some(token) = self.tokens.get_mut(id)
            && let Purpose::Join { uses, .. } = &mut Arc::make_mut(token).purpose
        {
            *uses -= 1;
        }
        self.register(asked.key, Arc::new(identity));
        Ok(())
    }

    fn register(&mut self, key: Fingerprint, identity: Arc<Identity>) {
        if let Some(name) = Name::new(&identity.name).ok().filter(|_| identity.class != Class::User)
        {
            if let Some((held, _)) = self.key_of(&name).filter(|(held, _)| *held != key) {
                self.forget(held);
            }
            if identity.class.serves() {
                self.anchors_mut().pins.insert(key, (name.clone(), identity.class));
            }
            self.nodes.insert(name, NodeKey { key: Some(key), ..NodeKey::default() });
        }
        self.keys.insert(key, identity);
    }

    /// Ends a key. That of a leaf leaves no trace: a machine without a disk has one for each boot.
    fn forget(&mut self, key: Fingerprint) {
        let Some(identity) = self.keys.remove(&key) else { return };
        self.revocation = self.version;
        let node = Name::new(&identity.name).ok().and_then(|name| self.nodes.get_mut(&name));
        if let Some(node) = node.filter(|node| node.key == Some(key)) {
            node.key = None;
        }
        if self.anchors.pins.contains_key(&key) {
            self.anchors_mut().pins.remove(&key);
            self.anchors_mut().revoked.insert(key);
            self.retired.insert(key);
        }
    }

    pub(super) fn retire(&mut self, key: Fingerprint) {
        self.forget(key);
        self.retired.insert(key);
    }

    pub(super) fn reset(&mut self, node: &Name, is_revoked: bool) {
        if let Some((key, _)) = self.key_of(node) {
            self.retire(key);
        }
        self.revocation = self.version;
        self.nodes.insert(node.clone(), NodeKey { is_revoked, ..NodeKey::default() });
    }

    pub(super) fn claim(
        &mut self,
        asked: &Enrolment,
        uid: Option<Uid>,
        now: Millis,
    ) -> Result<(), Denial> {
        let identity = Arc::new(self.entitle(asked, uid, now)?);
        if let Some(node) = Name::new(&asked.name).ok().and_then(|name| self.nodes.get_mut(&name)) {
            node.claimant = Some((asked.key, identity));
        }
        Ok(())
    }

    pub(super) fn accept(&mut self, name: &Name, key: Fingerprint) -> Result<(), Refusal> {
        let node = self.nodes.get_mut(name).map(|node| (node.key, node.claimant.take()));
        match node {
            Some((Some(held), _)) if held == key => {}
            Some((held, Some((claimant, identity))))
                if claimant == key
                    && !self.keys.contains_key(&key)
                    && !self.retired.contains(&key) =>
            {
                if let Some(held) = held {
                    self.retire(held);
                }
                self.register(key, identity);
            }
            _ => return Err(conflict(format!("that key has not requested the name {name}"))),
        }
        Ok(())
    }

    pub(super) fn boot(&mut self, node: &Name, token: &Token, now: Millis) -> Result<(), Refusal> {
        let id = Name::constant(&token.hash.short());
        if self.tokens.contains_key(&id) {
            return Ok(());
        }
        if self.nodes.get(node).is_some_and(|held| held.is_revoked) {
            return Err(Denial::Revoked(node.to_string()).into());
        }
        match self.key_of(node) {
            Some((_, held)) if held.class.serves() => {
                return Err(Denial::NameTaken(node.to_string()).into());
            }
            Some((held, _)) => self.forget(held),
            None => {}
        }
        self.add_token(&id, token, now)
    }
}

/// What a token makes of a key, or why it does not count.
fn redeem(
    token: &Token,
    asked: &Enrolment,
    plain: Identity,
    is_expected: bool,
) -> Result<Identity, String> {
    let Purpose::Join { class, names, labels, groups, uses } = &token.purpose else {
        return Err("it is an API token".to_owned());
    };
    let name = &asked.name;
    let is_named = names.binary_search_by(|named| named.as_str().cmp(name)).is_ok();
    let strange = asked.labels.iter().find(|(label, value)| labels.get(*label) != Some(value));
    Err(if token.expires <= plain.since {
        "the token has expired".to_owned()
    } else if *uses == 0 {
        "the token is used up".to_owned()
    } else if *class != asked.class {
        format!("the token is for a {class}, and this is a {}", asked.class)
    } else if !is_named && (is_expected || !names.is_empty() || *class == Class::User) {
        // A node that is in Cfg has labels and secrets which the maker of the token did not choose.
        format!("the token does not name {name}")
    } else if let Some((label, value)) = strange.filter(|_| !is_expected) {
        format!("the token does not grant the label {label}={value}")
    } else {
        return Ok(Identity { labels: Some(labels.clone()), groups: groups.clone(), ..plain });
    })
}
