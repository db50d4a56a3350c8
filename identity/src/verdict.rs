//! Who the other end of a handshake is. TLS has it prove the key of its first certificate.
//!
//! | its key is | it is |
//! |---|---|
//! | revoked | refused |
//! | pinned, or in the registry | who it is there, whatever the certificate's dates and issuer |
//! | unknown | what its certificate says, if the CA signed it and who asks may not have heard |
//!
//! A known key would get a new certificate for the asking, so its dates protect nothing.

use std::time::Duration;

use kraken_engine::model::{
    id::Name,
    security::{Anchors, Class, Fingerprint, Security},
    time::Millis,
};
use rustls_pki_types::{CertificateDer, UnixTime};
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert, ring::ECDSA_P256_SHA256};

use crate::{
    ca::{MEMBER_NAME, RELAY_NAME},
    fingerprint,
};

/// A node that has proved its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// Its name.
    pub name: Name,
    /// What it is.
    pub class: Class,
    /// Its key.
    pub key: Fingerprint,
}

/// Why a certificate is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Distrust {
    /// It cannot be read, or is of no node.
    #[error("its certificate is not a node certificate")]
    Malformed,
    /// Its key has ended, or was never enrolled.
    #[error("revoked: its key is not valid in this cluster")]
    Revoked,
    /// Another CA has signed it.
    #[error("wrong_ca: its certificate is not from the CA that is pinned here")]
    WrongCa,
    /// An unknown key, out of its dates.
    #[error("its certificate is not valid at this time; compare the clocks")]
    Expired,
    /// It may not serve, or not use this port.
    #[error("it is a {0}")]
    WrongClass(Class),
}

/// The key that a certificate is for.
pub fn key_of(certificate: &CertificateDer<'_>) -> Result<Fingerprint, Distrust> {
    let parsed = EndEntityCert::try_from(certificate).map_err(|_| Distrust::Malformed)?;
    Ok(fingerprint(&parsed.subject_public_key_info()))
}

/// When a certificate expires. webpki gives the date only in the error for a later time.
pub fn expiry(certificate: &[u8]) -> Option<Millis> {
    let certificate = CertificateDer::from(certificate);
    let parsed = EndEntityCert::try_from(&certificate).ok()?;
    let never = UnixTime::since_unix_epoch(Duration::MAX);
    match parsed.verify_for_usage(&[], &[], &[], never, KeyUsage::client_auth(), None, None) {
        Err(webpki::Error::CertExpired { not_after, .. }) => {
            Some(Millis::ZERO.after(Duration::from_secs(not_after.as_secs())))
        }
        _ => None,
    }
}

/// What a chain says, if one of the CAs has signed it. Without `now`, dates do not matter.
fn signed(
    chain: &[CertificateDer<'_>],
    cas: &[&[u8]],
    now: Option<Millis>,
) -> Result<Node, Distrust> {
    let (first, rest) = chain.split_first().ok_or(Distrust::Malformed)?;
    let parsed = EndEntityCert::try_from(first).map_err(|_| Distrust::Malformed)?;
    let cas: Vec<CertificateDer<'_>> = cas.iter().map(|ca| (*ca).into()).collect();
    let cas: Vec<_> = cas.iter().flat_map(anchor_from_trusted_cert).collect();
    let verify = |time| {
        let usage = KeyUsage::client_auth();
        parsed.verify_for_usage(&[ECDSA_P256_SHA256], &cas, rest, time, usage, None, None).map(drop)
    };
    let at = |ms| UnixTime::since_unix_epoch(Duration::from_millis(ms));
    let verified = match verify(at(now.map_or(u64::MAX, Millis::get))) {
        Err(webpki::Error::CertExpired { not_after, .. }) if now.is_none() => verify(not_after),
        verified => verified,
    };
    verified.map_err(|error| match error {
        webpki::Error::CertExpired { .. } | webpki::Error::CertNotValidYet { .. } => {
            Distrust::Expired
        }
        _ => Distrust::WrongCa,
    })?;
    let name = |uri: &str| {
        let (_cluster, path) = uri.strip_prefix("spiffe://")?.split_once('/')?;
        Name::new(path.strip_prefix("node/")?).ok()
    };
    let class = parsed.valid_dns_names().find_map(|name| match name {
        MEMBER_NAME => Some(Class::Member),
        RELAY_NAME => Some(Class::Relay),
        _ => None,
    });
    let name = parsed.valid_uri_names().find_map(name).ok_or(Distrust::Malformed)?;
    Ok(Node { name, class: class.unwrap_or(Class::Leaf), key: key_of(first)? })
}

fn cas(anchors: &Anchors, now: Millis) -> Vec<&[u8]> {
    let former = anchors.former.iter().filter(|former| now < former.until);
    [&anchors.ca[..]].into_iter().chain(former.map(|former| &former.ca[..])).collect()
}

fn pinned(key: Fingerprint, anchors: &Anchors) -> Result<Option<Node>, Distrust> {
    if anchors.revoked.contains(&key) {
        return Err(Distrust::Revoked);
    }
    Ok(anchors.pins.get(&key).cloned().map(|(name, class)| Node { name, class, key }))
}

fn serving(node: Node) -> Result<Node, Distrust> {
    if node.class.serves() { Ok(node) } else { Err(Distrust::WrongClass(node.class)) }
}

/// The verdict on a server, of somebody who has enrolled.
pub fn on_server(
    chain: &[CertificateDer<'_>],
    anchors: &Anchors,
    now: Millis,
) -> Result<Node, Distrust> {
    let known = pinned(key_of(chain.first().ok_or(Distrust::Malformed)?)?, anchors)?;
    serving(known.map_or_else(|| signed(chain, &cas(anchors, now), Some(now)), Ok)?)
}

/// The verdict on a server at the first enrolment, when the clock may not be set yet. The server
/// shows its CA, and a token says which that must be. Without one, any is taken.
pub fn on_first_server(
    chain: &[CertificateDer<'_>],
    ca: Option<Fingerprint>,
) -> Result<Node, Distrust> {
    let shown = chain.iter().skip(1).map(AsRef::as_ref);
    let cas: Vec<&[u8]> = shown.filter(|one| ca.is_none_or(|ca| ca == fingerprint(one))).collect();
    serving(signed(chain, &cas, None)?)
}

/// The verdict on a client. A relay has no registry: it leaves the last word to a member.
pub fn on_client(
    chain: &[CertificateDer<'_>],
    anchors: &Anchors,
    registry: Option<&Security>,
    now: Millis,
) -> Result<Node, Distrust> {
    let key = key_of(chain.first().ok_or(Distrust::Malformed)?)?;
    if let Some(node) = pinned(key, anchors)? {
        return Ok(node);
    }
    let Some(registry) = registry else { return signed(chain, &cas(anchors, now), None) };
    match registry.keys.get(&key) {
        Some(known) if known.class == Class::User => Err(Distrust::WrongClass(Class::User)),
        Some(known) => {
            let name = Name::new(&known.name).map_err(|_| Distrust::Malformed)?;
            Ok(Node { name, class: known.class, key })
        }
        // A member that was away must hear of a new one from that very one, if it leads.
        None => Some(signed(chain, &cas(anchors, now), Some(now))?)
            .filter(|node| node.class == Class::Member)
            .ok_or(Distrust::Revoked),
    }
}

/// Whether anchors that a server has sent replace those that are held. Only a pinned key can
/// bring a new CA: the old one may be why there is a new one.
pub fn takes_anchors(held: &Anchors, sent: &Anchors, sender: Fingerprint) -> bool {
    let may_say = held.pins.contains_key(&sender) || sent.ca == held.ca;
    sent.cluster == held.cluster && sent.version > held.version && may_say
}
