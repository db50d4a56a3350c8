//! The secrets that the modules of a node have opened. They are in memory only.

use std::{
    collections::BTreeMap,
    fmt,
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use kraken_engine::model::{
    id::{Name, Revision, Uid},
    mutex::lock,
    security::Pin,
    state::State,
    workload::{HOOK_SECRET_PREFIX, JOIN_SECRET_PREFIX},
};
use kraken_tls::{EnrolError, Tls};
use tokio::time::{Instant, timeout};

use super::mask::Opened;

/// How long an answer is waited for if there is one from before.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);

/// The bytes of a secret. Its `Debug` does not show them.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Arc<[u8]>);

/// Why a secret is unavailable.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot open the secret {name}: {why}")]
pub struct SecretError {
    name: String,
    why: String,
}

type Slot = tokio::sync::Mutex<Option<(Instant, Result<Secret, String>)>>;

/// The values of one secret, each with the revision of its [`Pin`].
#[derive(Debug, Default)]
struct Slots {
    current: (Option<Revision>, Arc<Slot>),
    /// A node that a secret has cut off cannot ask for the previous one.
    previous: Option<(Option<Revision>, Arc<Slot>)>,
}

impl Slots {
    fn switch_to(&mut self, pin: Option<Revision>) {
        if self.current.0 != pin {
            let next =
                self.previous.take().filter(|it| it.0 == pin).unwrap_or((pin, Arc::default()));
            self.previous = Some(std::mem::replace(&mut self.current, next));
        }
    }
}

/// Where modules get secrets. The default has none.
#[derive(Debug, Clone, Default)]
pub struct Secrets {
    tls: Tls,
    slots: Arc<Mutex<BTreeMap<Name, Slots>>>,
    opened: Arc<Mutex<Opened>>,
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

impl Secret {
    /// The secret's value.
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }
}

/// Whether it is a hook token or a join token.
fn is_derived(name: &str) -> bool {
    [HOOK_SECRET_PREFIX, JOIN_SECRET_PREFIX].iter().any(|it| name.starts_with(it))
}

impl Secrets {
    /// Stores the kubeconfig of the cluster that owns `machine`. An empty one deletes it.
    #[doc(hidden)]
    pub async fn store_kubeconfig(&self, machine: Uid, text: &str) -> Result<(), String> {
        let stored = Box::pin(self.tls.store_kubeconfig(machine, text)).await;
        stored.map_err(|why| format!("cannot store its kubeconfig: {why}"))
    }

    /// Takes the node's own Cfg. A secret of which it names another version is opened anew.
    pub(crate) fn follow(&self, cfg: &State) {
        let mut all = lock(&self.slots);
        for name in Pin::all(cfg).filter_map(|it| Name::new(it.name).ok()) {
            all.entry(name).or_default();
        }
        for (name, slots) in all.iter_mut() {
            slots.switch_to(Pin::of(cfg, name.as_str()).map(|it| it.since));
        }
    }

    /// Removes a secret from memory.
    pub fn forget(&self, name: &str) {
        self.slots
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .retain(|it, _| it.as_str() != name);
        lock(&self.opened).remove(name);
    }

    /// Replaces each secret that this node has opened with `(secret)`. The node does this for the
    /// errors, events and log lines of all modules.
    pub fn mask(&self, text: impl Into<String>) -> String {
        let mut text = text.into();
        lock(&self.opened).mask(&mut text, false);
        text
    }

    /// Like [`mask`](Self::mask), for an excerpt that may begin or end within a secret.
    pub fn mask_excerpt(&self, text: &mut String) {
        lock(&self.opened).mask(text, true);
    }

    /// Whether this process has opened a secret, and so can mask it.
    pub fn can_mask(&self, name: &Name) -> bool {
        lock(&self.opened).has(name)
    }

    /// Makes sure that a secret is masked before any module gets it.
    async fn remember(&self, name: &Name, bytes: &[u8]) {
        let save = lock(&self.opened).add(name, bytes).filter(|_| !is_derived(name.as_str()));
        if let Some(save) = save
            && let Ok(Err(error)) = tokio::task::spawn_blocking(save).await
        {
            tracing::warn!(%name, %error, "cannot save the hashes of a secret for masking");
            lock(&self.opened).unsaved.insert(name.clone());
        }
    }

    /// `masks` is the folder for the hashes of opened secrets.
    pub(crate) fn of(tls: Tls, masks: PathBuf) -> Self {
        Self { tls, slots: Arc::default(), opened: Arc::new(Mutex::new(Opened::load(masks))) }
    }

    /// These secrets and no others, for tests.
    pub fn fixed(texts: &BTreeMap<Name, String>) -> Self {
        let slot =
            |text: &String| Slot::new(Some((Instant::now(), Ok(Secret(text.as_bytes().into())))));
        let slots = texts.iter().map(|(name, text)| {
            (name.clone(), Slots { current: (None, Arc::new(slot(text))), previous: None })
        });
        let secrets = Self { slots: Arc::new(Mutex::new(slots.collect())), ..Self::default() };
        for (name, text) in texts {
            lock(&secrets.opened).add(name, text.as_bytes());
        }
        secrets
    }

    /// Opens a secret that an object of this node names at a path `../secret` or `../secrets/*`.
    ///
    /// A member is asked unless it has answered within `age`. While none can be reached, its last
    /// answer stands.
    pub async fn open(&self, name: &str, age: Duration) -> Result<Secret, SecretError> {
        // The name comes from Cfg, and a member may derive these for any object.
        if is_derived(name) {
            return Err(SecretError {
                name: name.to_owned(),
                why: "that name is reserved".to_owned(),
            });
        }
        self.fetch(name, age).await
    }

    /// Opens a hook token or a join token.
    #[doc(hidden)]
    pub async fn derived(&self, name: &str, age: Duration) -> Result<String, SecretError> {
        Ok(String::from_utf8_lossy(self.fetch(name, age).await?.bytes()).into_owned())
    }

    async fn fetch(&self, name: &str, age: Duration) -> Result<Secret, SecretError> {
        let failed = |why: String| SecretError { name: name.to_owned(), why };
        let name = Name::new(name).map_err(|error| failed(error.to_string()))?;
        let slot = self
            .slots
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .entry(name.clone())
            .or_default()
            .current
            .1
            .clone();
        let asked = Instant::now();
        let mut slot = slot.lock().await;
        let held = match slot.clone() {
            Some((at, Ok(held))) if at + age > asked => return Ok(held),
            // Who has waited for the same question does not ask it again.
            Some((at, Err(why))) if at > asked => return Err(failed(why)),
            held => held.and_then(|(_, held)| held.ok()),
        };
        let patience = if held.is_some() { REFRESH_TIMEOUT } else { 10 * REFRESH_TIMEOUT };
        let answer = match timeout(patience, Box::pin(self.tls.secret(&name))).await {
            Ok(Ok(bytes)) => {
                self.remember(&name, &bytes).await;
                Ok(Secret(bytes.into()))
            }
            Ok(Err(error @ (EnrolError::Refused(_) | EnrolError::Denied(_)))) => {
                Err(error.to_string())
            }
            Ok(Err(error)) => held.ok_or(error.to_string()),
            Err(_) => held.ok_or("no member answers".to_owned()),
        };
        *slot = Some((Instant::now(), answer.clone()));
        answer.map_err(failed)
    }

    /// Like [`open`](Self::open), for a secret that is a UTF-8 string.
    pub async fn text(&self, name: &str, age: Duration) -> Result<String, SecretError> {
        let text = String::from_utf8(self.open(name, age).await?.bytes().to_vec());
        text.ok().filter(|text| !text.contains('\0')).ok_or_else(|| SecretError {
            name: name.to_owned(),
            why: "it is binary, and text is needed here; deliver it with files/NAME/secret"
                .to_owned(),
        })
    }
}
