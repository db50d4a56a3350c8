//! What a member does with the root key: it keeps the CA, enrols keys and opens secrets.

mod authority;
mod requests;
mod upkeep;
mod workloads;

use std::{
    collections::BTreeSet,
    fs, io,
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError},
};

use kraken_engine::{
    model::{
        command::{Command, Outcome, Proposal, Refusal},
        id::Name,
        reach::Reach,
        security::{By, Fingerprint, Mode, Operation, Security},
    },
    store::Store,
};
use kraken_identity::seal::RootKey;
use kraken_tls::{Tls, write_private};

pub use self::{
    authority::Rotation,
    upkeep::{begin_anew, resume},
};
use crate::{
    audit::Audit,
    clock::Clock,
    quorum::{Consistency, Quorum, QuorumError, read},
    state::StateHandle,
    task,
};

/// The folder of a node's keys, below its data folder.
pub const IDENTITY_FOLDER: &str = "identity";
const AUDIT_FOLDER: &str = "audit";

/// What a registrar works with.
pub struct RegistrarOptions {
    /// The reach of the modules that are compiled in, and so run on every node.
    pub compiled: Vec<Reach>,
    /// The member.
    pub node: Name,
    /// Its data folder.
    pub data: PathBuf,
    /// Its identity.
    pub tls: Tls,
    /// The names and addresses at which clients reach it.
    pub hosts: Vec<String>,
    /// Whether it listens on loopback only.
    pub is_local: bool,
    /// The security mode of a cluster that it creates.
    pub first_mode: Mode,
    /// The quorum.
    pub quorum: Arc<dyn Quorum>,
    /// What it knows of the fleet.
    pub state: StateHandle,
    /// Its clock.
    pub clock: Clock,
}

/// The registrar of a member.
pub struct Registrar {
    options: RegistrarOptions,
    audit: Audit,
    /// The root key that was used last.
    root: Mutex<Option<RootKey>>,
    /// An hour, and which keys have opened which versions of secrets in it.
    opened: Mutex<(u64, BTreeSet<Opening>)>,
}

type Opening = (Fingerprint, Name, u64);

/// Why a change of security is not made.
#[derive(Debug, thiserror::Error)]
pub enum RegistrarError {
    /// The quorum does not answer.
    #[error(transparent)]
    Quorum(#[from] QuorumError),
    /// The store says no.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// It has not got the key from another member yet, or there is none left that has it.
    #[error("this member does not have the root key; after a restore, see kraken ca recover")]
    NoRootKey,
    /// A key cannot be saved.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// A key cannot be made or opened.
    #[error(transparent)]
    Crypto(#[from] kraken_identity::Error),
}

fn conflict(why: &str) -> RegistrarError {
    Refusal::Security(why.to_owned()).into()
}

/// Root keys are never removed: a member that replays its log passes through the older ones.
fn root_file(id: Fingerprint) -> String {
    format!("root-{}.key", id.short())
}

impl Registrar {
    /// One that does nothing by itself until it is told to [`keep`](Self::keep).
    pub fn new(options: RegistrarOptions) -> Arc<Self> {
        let audit = Audit::at(&options.data.join(AUDIT_FOLDER), options.clock);
        Arc::new(Self { options, audit, root: Mutex::default(), opened: Mutex::default() })
    }

    /// The identity of the member.
    pub fn tls(&self) -> &Tls {
        &self.options.tls
    }

    /// Its audit.
    pub fn audit(&self) -> &Audit {
        &self.audit
    }

    /// The names and addresses at which clients reach it.
    pub fn hosts(&self) -> &[String] {
        &self.options.hosts
    }

    /// Whether it has not yet applied what it knew before its restart.
    pub fn is_behind(&self) -> bool {
        self.tls().registry().anchors.version < self.tls().anchors().version
    }

    /// Whether it serves only root and its own user, because no cluster has roles for others yet.
    /// Anybody else could make it create, join or restore a cluster that they control.
    pub fn is_owner_only(&self) -> bool {
        self.options.first_mode == Mode::Required
            && self.tls().mode() != Mode::Required
            && (self.tls().is_founding() || self.options.quorum.status().cluster.is_none())
    }

    /// The root key that a registry is sealed with.
    pub fn root(&self, security: &Security) -> Result<RootKey, RegistrarError> {
        let id =
            security.root.ok_or_else(|| conflict("there is no CA; run kraken security enable"))?;
        let mut held = self.root.lock().unwrap_or_else(PoisonError::into_inner);
        if held.as_ref().is_none_or(|held| held.id() != id) {
            let text =
                fs::read_to_string(self.options.data.join(IDENTITY_FOLDER).join(root_file(id)));
            *held = text.ok().and_then(|text| RootKey::recover(&text)).filter(|it| it.id() == id);
        }
        held.clone().ok_or(RegistrarError::NoRootKey)
    }

    async fn save_root(&self, root: &RootKey) -> io::Result<()> {
        let (folder, root) = (self.options.data.join(IDENTITY_FOLDER), root.clone());
        let line = format!("{}\n", root.recovery_key());
        let save = move || write_private(&folder, &root_file(root.id()), line.as_bytes());
        task::spawn_blocking(save).await?
    }

    /// The store with all that is committed.
    async fn current(&self) -> Result<Store, QuorumError> {
        read(&*self.options.quorum, Consistency::Linearizable, Store::clone).await
    }

    /// Commits a change, and returns once this member has applied it.
    pub async fn change(&self, by: &By, operation: Operation) -> Result<(), RegistrarError> {
        self.commit(by, operation).await?;
        // It is done, whether or not this member hears of it in time.
        drop(self.current().await);
        Ok(())
    }

    async fn commit(&self, by: &By, operation: Operation) -> Result<(), RegistrarError> {
        let RegistrarOptions { quorum, clock, .. } = &self.options;
        // Who has no right writes nothing into the log, and nobody an entry that a member of an
        // older release would stop at.
        let permit = |store: &Store| store.permit_change(by, &operation, clock.wall());
        if read(&**quorum, Consistency::Stale, permit).await?.is_err() {
            read(&**quorum, Consistency::Linearizable, permit).await??;
        }
        let (author, command) = (by.subject.clone(), Command::Secure(Box::new(operation)));
        let proposal =
            Proposal { request: None, author, at: clock.wall(), command, by: Some(by.clone()) };
        match quorum.propose(proposal).await? {
            Outcome::Applied { .. } => Ok(()),
            Outcome::Refused(refusal) => Err(refusal.into()),
        }
    }

    /// The member itself as a caller.
    pub fn engine(&self) -> By {
        By::engine(&self.options.node)
    }
}
