//! The key, the certificate and the anchors of a process, and their files.
//!
//! | file | holds |
//! |---|---|
//! | `key.pem` | the key |
//! | `next-key.pem` | a key that has asked for a name, until it gets it |
//! | `state` | certificate and anchors, as MessagePack: replaced together |
//! | `certificate.pem`, `ca.pem` | copies for other programs; never read |

use std::{
    collections::BTreeSet,
    fs::{self, DirBuilder},
    io::{self, ErrorKind},
    os::unix::fs::DirBuilderExt as _,
    path::Path,
    sync::Arc,
};

use kraken_engine::model::{
    security::{Anchors, Fingerprint},
    time::{Millis, whole_ms},
};
use kraken_identity::{
    ca::{RENEW_AFTER, VALID_FOR},
    fingerprint,
    key::Key,
    pem, verdict,
};
use kraken_os::atomic_file::Fresh;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use tokio_rustls::rustls::{
    crypto::ring::sign::any_ecdsa_type,
    pki_types::{PrivatePkcs8KeyDer, pem::PemObject as _},
    sign::{CertifiedKey, SigningKey},
};

use crate::{Tls, lock, now};

const KEY: &str = "key.pem";
const NEXT_KEY: &str = "next-key.pem";
const STATE: &str = "state";

/// What a process proves itself with, and whom it trusts.
#[derive(Debug, Clone, Default)]
pub struct Keyring {
    pub(crate) key: Option<Arc<Key>>,
    pub(crate) next_key: Option<Arc<Key>>,
    signer: Option<Arc<dyn SigningKey>>,
    pub(crate) state: State,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct State {
    pub(crate) anchors: Arc<Anchors>,
    pub(crate) certificate: Option<Issued>,
    /// The token that was there at the last enrolment. Only another one can pin another CA.
    pub(crate) token: Option<Fingerprint>,
    /// Addresses of members that have spoken TLS.
    pub(crate) spoken: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Issued {
    der: ByteBuf,
    ca: Fingerprint,
    /// By the holder's clock, which may be wrong by years.
    at: Millis,
}

/// Replaces a file, whole or not at all, that only its owner can read.
pub fn write_private(folder: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let path = folder.join(name);
    let write = || {
        DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        Fresh::beside(&path, bytes)?.place(&path)
    };
    write().map_err(|error| at(&path, error))
}

pub(crate) fn at(file: &Path, error: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("{}: {error}", file.display()))
}

fn read<T>(file: &Path, parse: impl Fn(&[u8]) -> Option<T>) -> io::Result<Option<T>> {
    match fs::read(file) {
        Ok(bytes) => parse(&bytes).map(Some).ok_or_else(|| {
            at(file, "it is damaged; restore it, or remove its folder and enrol again")
        }),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(at(file, error)),
    }
}

impl Keyring {
    pub(crate) fn load(folder: &Path) -> io::Result<Self> {
        let key = |pem: &[u8]| {
            let der = PrivatePkcs8KeyDer::from_pem_slice(pem).ok()?;
            Key::from_der(der.secret_pkcs8_der()).ok().map(Arc::new)
        };
        let state = read(&folder.join(STATE), |bytes| rmp_serde::from_slice(bytes).ok())?;
        let next_key = read(&folder.join(NEXT_KEY), key)?;
        let mut keyring = Self { state: state.unwrap_or_default(), next_key, ..Self::default() };
        keyring.set_key(read(&folder.join(KEY), key)?);
        Ok(keyring)
    }

    /// A certificate of another key is dropped.
    fn set_key(&mut self, key: Option<Arc<Key>>) {
        let own = key.as_ref().map(|key| key.public().fingerprint());
        self.state.certificate.take_if(|it| verdict::key_of(&it.der[..].into()).ok() != own);
        let der = key.as_ref().map(|key| PrivatePkcs8KeyDer::from(key.der()));
        self.signer = der.and_then(|der| any_ecdsa_type(&der.into()).ok());
        self.key = key;
    }

    pub(crate) fn certify(&mut self, key: Arc<Key>, der: ByteBuf, ca: &[u8]) {
        self.state.certificate = Some(Issued { der, ca: fingerprint(ca), at: now() });
        self.next_key = None;
        self.set_key(Some(key));
    }

    /// Whom it trusts.
    pub fn anchors(&self) -> &Arc<Anchors> {
        &self.state.anchors
    }

    /// The key that was enrolled last.
    pub fn key(&self) -> Option<&Arc<Key>> {
        self.key.as_ref()
    }

    /// Whether there is a certificate.
    pub fn is_certified(&self) -> bool {
        self.state.certificate.is_some()
    }

    /// How long the certificate is still valid, in seconds.
    pub fn seconds_left(&self) -> Option<u64> {
        Some(self.state.certificate.as_ref()?.at.after(VALID_FOR).since(now()).as_secs())
    }

    /// Whether a certificate is missing, old or of a former CA, or the clock was set back by a day.
    pub fn is_due(&self) -> bool {
        self.state.certificate.as_ref().is_none_or(|Issued { ca, at, .. }| {
            *ca != fingerprint(&self.anchors().ca)
                || now().since(*at) >= RENEW_AFTER
                || at.since_ms(now()) > whole_ms(RENEW_AFTER) / 20
        })
    }

    /// What is shown in a handshake. Who enrols knows only the hash of a CA, and needs to see it.
    pub(crate) fn shown(&self, with_cas: bool) -> Option<Arc<CertifiedKey>> {
        let Anchors { ca, former, .. } = &**self.anchors();
        let former = former.as_ref().filter(|former| now() < former.until);
        let mut chain = vec![&self.state.certificate.as_ref()?.der];
        chain.extend(former.map(|former| &former.cross));
        if with_cas {
            chain.extend([ca].into_iter().chain(former.map(|former| &former.ca)));
        }
        let chain = chain.into_iter().map(|der| der.to_vec().into()).collect();
        Some(Arc::new(CertifiedKey::new(chain, self.signer.clone()?)))
    }

    fn save(&self, folder: &Path) -> io::Result<()> {
        let key = |key: &Arc<Key>| pem("PRIVATE KEY", key.der()).into_bytes();
        let certificate = |der: &ByteBuf| pem("CERTIFICATE", der).into_bytes();
        let state = rmp_serde::to_vec_named(&self.state).map_err(io::Error::other)?;
        for (name, bytes) in [
            (KEY, self.key.as_ref().map(key)),
            (STATE, (self.state != State::default()).then_some(state)),
            (NEXT_KEY, self.next_key.as_ref().map(key)),
            ("certificate.pem", self.state.certificate.as_ref().map(|it| certificate(&it.der))),
            ("ca.pem", Some(&self.anchors().ca).filter(|ca| !ca.is_empty()).map(certificate)),
        ] {
            match (bytes, fs::read(folder.join(name)).ok()) {
                (new, held) if new == held => {}
                (Some(new), _) => write_private(folder, name, &new)?,
                (None, _) => fs::remove_file(folder.join(name))?,
            }
        }
        Ok(())
    }
}

impl Tls {
    pub(crate) fn change(&self, change: impl FnOnce(&mut Keyring)) {
        self.0.keyring.send_modify(|keyring| change(Arc::make_mut(keyring)));
    }

    pub(crate) async fn save(&self) -> io::Result<()> {
        let Some(folder) = self.options().and_then(|options| options.folder.clone()) else {
            return Ok(());
        };
        let tls = self.clone();
        let save = move || {
            let _alone = lock(&tls.0.saving);
            tls.keyring().save(&folder)
        };
        tokio::task::spawn_blocking(save).await?
    }

    /// Forgets the cluster, and keeps the key: for a member that begins anew.
    pub async fn forget(&self) -> io::Result<()> {
        self.change(|keyring| keyring.state = State::default());
        self.save().await
    }
}
