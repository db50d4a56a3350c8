//! Answers what nodes and users ask over `kraken-enrol/1`: certificates, secrets, the root key.

use std::{net::IpAddr, sync::PoisonError, time::Duration};

use kraken_engine::{
    fleet::{Fleet, sync::namesake::AWAY_MS},
    model::{
        boot::HOST_KEY_SECRET,
        command::Refusal,
        event::{EventKind, Happening},
        id::{ClusterId, Name},
        object::Object,
        security::{
            Authority, Class, Denial, Enrolment, Fingerprint, Mode, Operation, Purpose, Security,
        },
        time::Millis,
    },
    store::{Store, may_open},
};
use kraken_identity::{
    ca::Subject,
    key::PublicKey,
    request::{Origin, Reply, Request, Signed, Verified},
    seal::Envelope,
};
use tokio::time::timeout;

use super::{Registrar, RegistrarError};
use crate::quorum::{Consistency, QuorumError, read};

/// The audit notes a node's uses of one version of a secret once in this time.
const NOTE_USES_EVERY_MS: u64 = 3_600_000;
/// How long a member waits to apply an enrolment that is committed.
const APPLIED_WITHIN: Duration = Duration::from_secs(5);

impl From<Denial> for RegistrarError {
    fn from(denial: Denial) -> Self {
        Refusal::Denied(denial).into()
    }
}

pub(super) fn refused(why: impl Into<String>) -> RegistrarError {
    Refusal::Forbidden(why.into()).into()
}

impl Registrar {
    /// Answers a request. `vouched`: the name that an OIDC issuer has given who asks.
    pub async fn answer(
        &self,
        signed: Signed,
        from: IpAddr,
        vouched: Option<(String, Authority)>,
    ) -> Reply {
        let Ok(verified) = signed.verify() else {
            return Reply::Refused("the signature is invalid".to_owned());
        };
        if self.is_behind() {
            return Reply::Unavailable("this member has not caught up yet".to_owned());
        }
        let key = verified.key.fingerprint();
        let (action, answer) = match &verified.request {
            Request::Certificate { name, class, .. } => {
                let answer = self.certificate(&verified, &signed, from, vouched).await;
                (format!("enrol {class} {name}"), answer)
            }
            // A stranger is worth no question to the quorum.
            _ if !self.tls().registry().keys.contains_key(&key) => {
                return Reply::Unavailable("this key is not known here".to_owned());
            }
            Request::RootKey(to) => {
                ("get the root key".to_owned(), self.root_key(key, to, from).await)
            }
            Request::Kubeconfig(machine, text, to) => {
                let stored = self.store_kubeconfig((key, from), *machine, text).await;
                ("store a kubeconfig".to_owned(), stored.and_then(|()| self.sealed(to, &[])))
            }
            Request::Secret(name, to) => {
                (format!("open secret {name}"), self.secret(key, name, to, from).await)
            }
        };
        match answer {
            Ok(reply) => reply,
            Err(RegistrarError::Refused(refusal)) => {
                let known = self.tls().registry().keys.get(&key).map(|it| it.subject());
                let by = known.unwrap_or_else(|| format!("key/{}", key.short()));
                self.audit.note(&by, from, &action, Some(refusal.to_string())).await;
                match refusal {
                    // A node that is denied tries without a key, which only hides this cause.
                    Refusal::Denied(denial @ Denial::TokenNeeded(_))
                        if self.tls().mode() == Mode::Required =>
                    {
                        Reply::Refused(denial.to_string())
                    }
                    Refusal::Denied(denial) => Reply::Denied(denial),
                    refusal => Reply::Refused(refusal.to_string()),
                }
            }
            Err(error) => Reply::Unavailable(error.to_string()),
        }
    }

    async fn certificate(
        &self,
        verified: &Verified,
        signed: &Signed,
        from: IpAddr,
        vouched: Option<(String, Authority)>,
    ) -> Result<Reply, RegistrarError> {
        let Request::Certificate { name, class, labels, cluster } = verified.request.clone() else {
            return Err(refused("this is not a certificate request"));
        };
        let (key, mut security) = (verified.key.fingerprint(), self.tls().registry());
        if ![ClusterId::default(), security.anchors.cluster].contains(&cluster) {
            return Err(Denial::WrongCa(format!("{name} has enrolled in another cluster")).into());
        }
        // No token is spent on a certificate that cannot be issued.
        self.root(&security)?;
        let token = verified.token.clone().map(|(id, hash)| Authority::Token(id, hash));
        // No relay has passed it on, nor has a port taken it: this member asks itself.
        let is_own = signed.hops == 0 && vouched.is_none();
        let (name, authority) = match (class, vouched) {
            (Class::User, Some((name, authority))) => (name, Some(authority)),
            (_, Some(_)) => return Err(refused("an issuer can authenticate only users")),
            (Class::User, None) => {
                security = self.current().await?.security().clone();
                (user_of(&security, key, verified)?, token)
            }
            (_, None) => {
                let node = Name::new(&name).map_err(|error| refused(error.to_string()))?;
                let origin = (!is_own).then_some(signed.origin);
                (
                    name,
                    if token.is_some() {
                        token
                    } else {
                        self.authority(&node, class, origin).await
                    },
                )
            }
        };
        let asked =
            Enrolment { name, class, key, labels, authority: authority.unwrap_or(Authority::None) };
        if !security.is_enrolled(&asked) {
            self.enrol(&asked, from).await?;
        }
        self.issue(&verified.key, is_own)
    }

    /// What entitles a node that has no token. `origin`: none for this member itself.
    async fn authority(
        &self,
        node: &Name,
        class: Class,
        origin: Option<Origin>,
    ) -> Option<Authority> {
        let is_member = self.is_in_quorum(node.as_str());
        let security = self.tls().registry();
        let held = security.key_of(node);
        match origin {
            None => Some(Authority::Local { replaces: held.map(|(key, _)| key) }),
            Some(Origin::Remote) => None,
            Some(_) if is_member && class != Class::Member => None,
            Some(Origin::TrustedNetwork) if class == Class::Member => {
                is_member.then_some(Authority::Network)
            }
            Some(Origin::TrustedNetwork) => Some(Authority::Network),
            Some(Origin::Owner) => {
                let replaces = match held {
                    Some((key, _))
                        if class == Class::Member
                            && self.tls().anchors().pins.contains_key(&key) =>
                    {
                        Some(key)
                    }
                    // Only a key that came without a token gives way to another without one.
                    Some((key, of))
                        if of.labels.is_none() && self.is_away(node, of.since).await =>
                    {
                        Some(key)
                    }
                    _ => None,
                };
                Some(Authority::Local { replaces: replaces.filter(|_| !is_member) })
            }
        }
    }

    pub(super) fn is_in_quorum(&self, name: &str) -> bool {
        self.options.quorum.status().members.iter().any(|member| member.name.as_str() == name)
    }

    /// Whether a node has been away for so long that another machine may have its name.
    async fn is_away(&self, node: &Name, enrolled: Millis) -> bool {
        let (node, clock) = (node.clone(), self.options.clock);
        let is_away = move |fleet: &Fleet| {
            let held =
                fleet.node(&node).and_then(|it| fleet.holder(it.uid, Millis::ZERO, clock.steady()));
            held.is_none_or(|held| held.parent.is_none() && held.away_ms >= AWAY_MS)
        };
        clock.wall().since_ms(enrolled) >= AWAY_MS
            && self.options.state.read(is_away).await.unwrap_or(false)
    }

    async fn enrol(&self, asked: &Enrolment, from: IpAddr) -> Result<(), RegistrarError> {
        let (quorum, now) = (&*self.options.quorum, self.options.clock.wall());
        let check = |store: &Store| store.check_enrolment(asked, now);
        let checked = match read(quorum, Consistency::Stale, check).await? {
            Ok(()) => Ok(()),
            // The token may be newer than what this member has applied.
            Err(_) => read(quorum, Consistency::Linearizable, check).await?,
        };
        let node = Name::new(&asked.name).ok();
        if let (Err(Denial::NameTaken(_)), Some(node)) = (&checked, &node)
            && self.tls().registry().nodes.get(node).is_some_and(|held| held.claimant.is_none())
        {
            self.change(&self.engine(), Operation::Claim(asked.clone())).await?;
        }
        checked?;
        self.commit(&self.engine(), Operation::Enrol(asked.clone())).await?;
        // Cheaper than to ask the leader how far the log is.
        let mut registries = self.tls().registries();
        drop(timeout(APPLIED_WITHIN, registries.wait_for(|it| it.is_enrolled(asked))).await);
        let how = match &asked.authority {
            Authority::Token(id, _) => format!("by token {id}"),
            Authority::Issuer { issuer, .. } => format!("by issuer {issuer}"),
            Authority::Local { .. } => "from a member's own machine".to_owned(),
            Authority::Network | Authority::None => "on trust in the network".to_owned(),
        };
        let action = format!("enrol key {} {how}", asked.key.short());
        self.audit.note(&asked.class.subject(&asked.name), from, &action, None).await;
        if let Some(node) = node.filter(|_| asked.authority == Authority::Network) {
            let (state, text) =
                (&self.options.state, format!("{node} got its first key {how}, from {from}"));
            let uid =
                state.read(move |fleet| fleet.node(&node).map(|it| it.uid)).await.ok().flatten();
            state
                .record(Happening {
                    kind: EventKind::Link,
                    uid,
                    revision: None,
                    attempt: None,
                    text,
                })
                .await;
        }
        Ok(())
    }

    fn issue(&self, key: &PublicKey, is_own: bool) -> Result<Reply, RegistrarError> {
        let security = self.tls().registry();
        let late = || QuorumError::Unavailable("this member has not caught up yet".to_owned());
        let known = security.keys.get(&key.fingerprint()).ok_or_else(late)?;
        // Nobody else says which hosts they are, or a relay could pass for a member with curl.
        let hosts = if is_own { self.hosts() } else { &[] };
        let subject = Subject { name: &known.name, class: known.class, key, hosts };
        let certificate = self.ca(&security)?.issue(subject, self.options.clock.wall())?;
        Ok(Reply::Certificate(certificate.into(), Box::new((*security.anchors).clone())))
    }

    fn sealed(&self, to: &[u8], plain: &[u8]) -> Result<Reply, RegistrarError> {
        let own = self.tls().keyring().key().cloned().ok_or(RegistrarError::NoRootKey)?;
        Ok(Reply::Sealed(Envelope::seal(&own, to, plain)?))
    }

    async fn root_key(
        &self,
        key: Fingerprint,
        to: &[u8],
        from: IpAddr,
    ) -> Result<Reply, RegistrarError> {
        let security = self.current().await?.security().clone();
        let asker = security
            .keys
            .get(&key)
            .filter(|it| it.class == Class::Member && self.is_in_quorum(&it.name));
        let asker = asker.ok_or_else(|| refused("only members of the quorum get the root key"))?;
        let reply = self.sealed(to, self.root(&security)?.recovery_key().as_bytes())?;
        self.audit.note(&asker.subject(), from, "get the root key", None).await;
        Ok(reply)
    }

    async fn secret(
        &self,
        key: Fingerprint,
        name: &Name,
        to: &[u8],
        from: IpAddr,
    ) -> Result<Reply, RegistrarError> {
        let store = self.current().await?;
        let security = store.security().clone();
        let asker = security.keys.get(&key).filter(|it| it.class != Class::User);
        let asker = asker.ok_or(Denial::Retired)?;
        if name.as_str() == HOST_KEY_SECRET && !security.secrets.contains_key(name) {
            return self.sealed(to, &self.root(&security)?.host_key_seed(&asker.name));
        }
        let (node, wanted) = (Name::constant(&asker.name), name.clone());
        let is_in_reach = store.lets_program_open(&node, name.as_str())
            || self.options.compiled.iter().any(|reach| reach.has_secret(name.as_str()));
        let names_it = move |fleet: &Fleet| {
            fleet.charges_of(&node).any(|it| may_open(fleet.catalog(), it, &node, wanted.as_str()))
        };
        // Members act for all machines, and have the root key anyway.
        let is_member = asker.class == Class::Member && self.is_in_quorum(&asker.name);
        let acts_for = |it: &Object| is_member || it.is_reached_via(&Name::constant(&asker.name));
        if let Some(derived) = self.derived_secret(&store, name, acts_for).await? {
            return self.sealed(to, derived.as_bytes());
        }
        if !is_member && !is_in_reach && !self.options.state.read(names_it).await.unwrap_or(false) {
            return Err(refused(format!("nothing on {} names the secret {name}", asker.name)));
        }
        let secret = store.secret_for(&Name::constant(&asker.name), name).ok_or_else(|| {
            refused(if security.secrets.contains_key(name) {
                format!("the version of the secret {name} that a rollout holds it on is gone")
            } else {
                format!("there is no secret {name}; see kraken secret set")
            })
        })?;
        let reply = self.sealed(to, &self.open(&security, name, secret)?)?;
        if self.is_first_opening((key, name.clone(), secret.version)) {
            let action = format!("open secret {name}, version {}", secret.version);
            self.audit.note(&asker.subject(), from, &action, None).await;
        }
        Ok(reply)
    }

    fn is_first_opening(&self, opening: super::Opening) -> bool {
        let mut opened = self.opened.lock().unwrap_or_else(PoisonError::into_inner);
        let period = self.options.clock.steady().get() / NOTE_USES_EVERY_MS;
        if std::mem::replace(&mut opened.0, period) != period {
            opened.1.clear();
        }
        opened.1.insert(opening)
    }
}

/// Who a user is: whom their key is known as, or whom their token names.
fn user_of(security: &Security, key: Fingerprint, verified: &Verified) -> Result<String, Denial> {
    if let Some(known) = security.keys.get(&key) {
        return Ok(known.name.clone());
    }
    let (id, hash) = verified.token.as_ref().ok_or(Denial::Retired)?;
    match security.tokens.get(id).filter(|token| token.hash == *hash).map(|token| &token.purpose) {
        Some(Purpose::Join { names, .. }) => Ok(names.first().map_or_default(Name::to_string)),
        _ => Err(Denial::TokenSpent("the token has expired or was deleted".to_owned())),
    }
}
