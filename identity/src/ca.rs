//! The certificate authority of a cluster, and what its certificates say.

use std::time::Duration;

use kraken_engine::model::{
    id::{ClusterId, Name},
    security::Class,
    time::Millis,
};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyUsagePurpose, SanType, date_time_ymd,
};

use crate::{
    Error,
    key::{Key, PublicKey},
    random, to_text,
};

/// How long a certificate is valid.
pub const VALID_FOR: Duration = Duration::from_hours(30 * 24);
/// When its holder asks for the next.
pub const RENEW_AFTER: Duration = Duration::from_hours(20 * 24);
const CA_VALID_FOR: Duration = Duration::from_hours(3_653 * 24);
/// For clients whose clock is somewhat behind.
const BACKDATED_BY: Duration = Duration::from_hours(1);

/// The DNS name by which a certificate says that it is a member's. No host has it: RFC 6761.
pub const MEMBER_NAME: &str = "member.kraken.invalid";
/// Likewise of a relay.
pub const RELAY_NAME: &str = "relay.kraken.invalid";

/// A CA that can sign.
#[derive(Debug)]
pub struct Ca {
    /// Its cluster.
    pub cluster: ClusterId,
    /// Its key.
    pub key: Key,
}

/// To whom a certificate is issued.
#[derive(Debug, Clone, Copy)]
pub struct Subject<'a> {
    /// The node or user.
    pub name: &'a str,
    /// What it is.
    pub class: Class,
    /// Its key.
    pub key: &'a PublicKey,
    /// Names and addresses of a member, for clients that check them.
    pub hosts: &'a [String],
}

fn dated(name: &str, now: Millis, valid_for: Duration) -> Result<CertificateParams, Error> {
    let now = date_time_ymd(1970, 1, 1) + Duration::from_millis(now.get());
    let mut params = CertificateParams::default();
    // RFC 5280 limits a common name to 64 characters, and asks for a serial that is never repeated.
    params.distinguished_name.push(DnType::CommonName, name.chars().take(64).collect::<String>());
    params.serial_number = Some(random::<16>()?.to_vec().into());
    (params.not_before, params.not_after) = (now - BACKDATED_BY, now + valid_for);
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

impl Ca {
    fn params(&self, now: Millis) -> Result<CertificateParams, Error> {
        let name = format!("Kraken CA {}", self.key.public().fingerprint().short());
        let mut params = dated(&name, now, CA_VALID_FOR)?;
        // Room for a successor that it signs.
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Ok(params)
    }

    fn sign(&self, params: &CertificateParams, key: &PublicKey) -> Result<Vec<u8>, Error> {
        let issuer = Issuer::new(self.params(Millis::ZERO)?, &self.key.0);
        Ok(params.signed_by(key, &issuer)?.der().to_vec())
    }

    /// The certificate of a CA: of itself, or of its successor.
    pub fn certify(&self, ca: &Self, now: Millis) -> Result<Vec<u8>, Error> {
        self.sign(&ca.params(now)?, &ca.key.public())
    }

    /// The certificate of a node or a user.
    pub fn issue(&self, subject: Subject<'_>, now: Millis) -> Result<Vec<u8>, Error> {
        let Subject { name, class, key, hosts } = subject;
        let mut params = dated(name, now, VALID_FOR)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        let (kind, server) = match class {
            Class::Member => ("node", Some(MEMBER_NAME)),
            Class::Relay => ("node", Some(RELAY_NAME)),
            Class::Leaf => ("node", None),
            Class::User => ("user", None),
        };
        // What an issuer calls a user need not fit into a URI.
        let name = Name::new(name).map_or_else(|_| to_text(name.as_bytes()), String::from);
        let uri = format!("spiffe://{:x}/{kind}/{name}", self.cluster.get());
        params.subject_alt_names = vec![SanType::URI(uri.try_into()?)];
        if let Some(server) = server {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
            for host in hosts.iter().map(String::as_str).chain([server]) {
                let address = host.parse().map(SanType::IpAddress).ok();
                let name = || host.try_into().map(SanType::DnsName).ok();
                params.subject_alt_names.extend(address.or_else(name));
            }
        }
        self.sign(&params, key)
    }
}
