//! Makes, rotates and recovers the CA, and seals secrets.

use std::collections::BTreeMap;

use kraken_engine::{
    model::{
        id::Name,
        security::{By, Class, FormerCa, Mode, NewCa, Operation, Secret, Security},
    },
    store::Store,
};
use kraken_identity::{
    ca::{Ca, VALID_FOR},
    key::Key,
    seal::{Context, RootKey},
};

use super::{Registrar, RegistrarError, conflict};

/// Why the CA is replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rotation {
    /// In due course: the old one signs the new one, and counts until its certificates expire.
    Planned,
    /// Somebody may have the root key: it is replaced too, and the old CA ends at once.
    Compromised,
    /// Likewise, and if the root key is lost, the secrets are given up.
    Lost,
}

impl Registrar {
    pub(super) fn ca(&self, security: &Security) -> Result<Ca, RegistrarError> {
        let cluster = security.anchors.cluster;
        let der = self.root(security)?.open(Context::CaKey(cluster), &security.sealed_key)?;
        Ok(Ca { cluster, key: Key::from_der(&der)? })
    }

    /// Makes the CA if there is none, and has nodes use it.
    pub async fn enable(&self, by: &By) -> Result<(), RegistrarError> {
        let store = self.current().await?;
        if store.security().root.is_none() {
            self.replace_ca(by, &store, Rotation::Lost).await?;
        }
        self.change(by, Operation::Mode(Mode::Enabled)).await
    }

    /// Replaces the CA.
    pub async fn rotate(&self, by: &By, rotation: Rotation) -> Result<(), RegistrarError> {
        let store = self.current().await?;
        match self.root(store.security()) {
            Err(RegistrarError::NoRootKey) if rotation == Rotation::Lost => {}
            Err(error) => return Err(error),
            Ok(_) => {}
        }
        self.replace_ca(by, &store, rotation).await?;
        // Who has enrolled as a member and not joined yet would be given the new root key.
        let pins = store.security().anchors.pins.iter().filter(|_| rotation != Rotation::Planned);
        for (key, (name, class)) in pins {
            if *class == Class::Member && !self.is_in_quorum(name.as_str()) {
                self.change(&self.engine(), Operation::Retire(*key)).await?;
            }
        }
        Ok(())
    }

    async fn replace_ca(
        &self,
        by: &By,
        store: &Store,
        rotation: Rotation,
    ) -> Result<(), RegistrarError> {
        let (security, cluster, now) =
            (store.security(), store.cluster(), self.options.clock.wall());
        let (ca, replaces) = (Ca { cluster, key: Key::generate()? }, security.anchors.ca.clone());
        let (mut former, mut secrets) = (None, BTreeMap::new());
        let root = if rotation == Rotation::Planned {
            let cross = self.ca(security)?.certify(&ca, now)?.into();
            former = Some(FormerCa { ca: replaces.clone(), cross, until: now.after(VALID_FOR) });
            self.root(security)?
        } else {
            let root = RootKey::generate()?;
            self.save_root(&root).await?;
            for (name, held) in &security.secrets {
                let plain = match self.open(security, name, held) {
                    Err(RegistrarError::NoRootKey) if rotation == Rotation::Lost => None,
                    plain => Some(plain?),
                };
                let sealed = plain.map(|plain| seal(&root, security, (name, held.version), &plain));
                secrets.insert(name.clone(), sealed.transpose()?);
            }
            root
        };
        let sealed_key = root.seal(Context::CaKey(cluster), ca.key.der())?;
        let ca = ca.certify(&ca, now)?.into();
        let new = NewCa { replaces, ca, sealed_key, root: root.id(), former, secrets };
        self.change(by, Operation::Ca(new)).await
    }

    /// The recovery key, the first time that it is asked for.
    pub async fn recovery_key(&self, by: &By) -> Result<String, RegistrarError> {
        let root = self.root(self.current().await?.security())?;
        self.change(by, Operation::ShowRecoveryKey).await?;
        Ok(root.recovery_key())
    }

    /// Gives this member the root key.
    pub async fn recover(&self, recovery_key: &str) -> Result<(), RegistrarError> {
        let id = self.tls().registry().root;
        let root = RootKey::recover(recovery_key).filter(|root| Some(root.id()) == id);
        let root = root.ok_or_else(|| conflict("that is not the recovery key of this cluster"))?;
        Ok(self.save_root(&root).await?)
    }

    /// Seals the next version of a secret, and commits it.
    pub async fn set_secret(
        &self,
        by: &By,
        name: &Name,
        plain: &[u8],
    ) -> Result<(), RegistrarError> {
        let secret = self.seal_next(name, plain).await?;
        self.change(by, Operation::Secret(name.clone(), Some(secret))).await
    }

    /// Seals the next version of a secret.
    pub async fn seal_next(&self, name: &Name, plain: &[u8]) -> Result<Secret, RegistrarError> {
        let security = self.current().await?.security().clone();
        seal(&self.root(&security)?, &security, (name, security.next_version(name)), plain)
    }

    /// The value of a secret, if it is set. The caller has checked who asks.
    pub fn reveal(
        &self,
        security: &Security,
        name: &Name,
    ) -> Result<Option<String>, RegistrarError> {
        let plain =
            security.secrets.get(name).map(|it| self.open(security, name, it)).transpose()?;
        Ok(plain.map(|it| String::from_utf8_lossy(&it).into_owned()))
    }

    pub(super) fn open(
        &self,
        security: &Security,
        name: &Name,
        secret: &Secret,
    ) -> Result<Vec<u8>, RegistrarError> {
        let context = Context::Secret(security.anchors.cluster, name, secret.version);
        Ok(self.root(security)?.open(context, &secret.sealed)?)
    }
}

fn seal(
    root: &RootKey,
    security: &Security,
    (name, version): (&Name, u64),
    plain: &[u8],
) -> Result<Secret, RegistrarError> {
    let sealed = root.seal(Context::Secret(security.anchors.cluster, name, version), plain)?;
    Ok(Secret { version, root: root.id(), sealed })
}
