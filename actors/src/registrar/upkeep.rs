//! What a member sees to by itself: the CA of a new cluster, its own certificate, the root key, and
//! the keys of members that have left.

use std::{collections::BTreeSet, fs, io, path::PathBuf, sync::Arc, time::Duration};

use futures_util::FutureExt as _;
use kraken_engine::model::security::{Class, Fingerprint, Mode, Operation};
use kraken_tls::{EnrolError, Tls, write_private};
use tokio::time::{sleep, timeout};

use super::{Registrar, RegistrarError, Rotation};

/// While this file is in the identity folder, a founder has yet to enable security.
const FOUNDER: &str = "founder";
/// Least and most time between two looks.
const PAUSE_MIN: Duration = Duration::from_millis(40);
const PAUSE_MAX: Duration = Duration::from_millis(400);
/// How long a key that has enrolled as a member has to join, in milliseconds.
const JOIN_WITHIN_MS: u64 = 3_600_000;

fn founder(tls: &Tls) -> Option<PathBuf> {
    Some(tls.options()?.folder.as_ref()?.join(FOUNDER))
}

/// Goes on with a founding that a restart has interrupted.
pub fn resume(tls: &Tls) {
    tls.set_founding(founder(tls).is_some_and(|file| file.exists()));
}

/// Readies a process that is no member to become one. `founds`: of a new cluster with security.
pub async fn begin_anew(tls: &Tls, founds: bool) -> io::Result<()> {
    tls.forget().await?;
    set_founding(tls, founds)
}

fn set_founding(tls: &Tls, founds: bool) -> io::Result<()> {
    match founder(tls) {
        Some(file) if founds => write_private(&file.with_file_name(""), FOUNDER, b"")?,
        Some(file) if file.exists() => fs::remove_file(file)?,
        _ => {}
    }
    resume(tls);
    Ok(())
}

/// What is remembered from one look to the next.
#[derive(Default)]
struct Seen {
    /// Whether the certificate names the hosts of today's configuration.
    has_hosts: bool,
    /// Keys that were in the quorum.
    members: BTreeSet<Fingerprint>,
}

impl Registrar {
    /// Answers requests and sees to all of this, for as long as the process serves.
    pub async fn keep(self: Arc<Self>) {
        let registrar = self.clone();
        self.tls().respond_with(Arc::new(move |signed, from| {
            let registrar = registrar.clone();
            async move { registrar.answer(signed, from, None).await }.boxed()
        }));
        let (mut seen, mut keyrings) = (Seen::default(), self.tls().keyrings());
        loop {
            if let Err(error) = self.look(&mut seen).await {
                tracing::debug!(%error, "security setup is not complete on this member yet");
            }
            sleep(PAUSE_MIN).await;
            if !self.tls().is_founding() {
                keyrings.mark_unchanged();
                drop(timeout(PAUSE_MAX, keyrings.changed()).await);
            }
        }
    }

    async fn look(&self, seen: &mut Seen) -> Result<(), RegistrarError> {
        let tls = self.tls();
        if !self.is_in_quorum(self.options.node.as_str()) || self.is_behind() {
            return Ok(());
        }
        if tls.is_founding() && tls.mode() == Mode::Open {
            self.enable(&self.engine()).await?;
        }
        if tls.is_founding() && self.options.first_mode == Mode::Required {
            self.change(&self.engine(), Operation::Mode(Mode::Required)).await?;
        }
        if tls.registry().root.is_none() {
            return Ok(());
        }
        if self.root(&tls.registry()).is_err() {
            self.get_root_key().await?;
        }
        if !seen.has_hosts || tls.keyring().is_due() {
            let ask = |signed| self.answer(signed, [127, 0, 0, 1].into(), None).map(Ok);
            tls.enrol_by(ask).await.map_err(io::Error::other)?;
            seen.has_hosts = true;
            set_founding(tls, false)?;
        }
        self.retire_former_members(seen).await
    }

    async fn get_root_key(&self) -> Result<(), RegistrarError> {
        let (tls, members) = (self.tls(), self.options.quorum.status().members);
        for other in members.iter().filter(|member| member.name != self.options.node) {
            let ask = async {
                tls.prepare(&other.raft).await?;
                Ok::<_, EnrolError>(
                    String::from_utf8_lossy(&tls.root_key(&other.raft).await?).into_owned(),
                )
            };
            if let Ok(key) = ask.await {
                return self.recover(&key).await;
            }
        }
        // A fleet on one machine is restored from its backup alone, as long as nothing is lost by
        // it.
        let security = tls.registry();
        let is_plain = (security.mode() != Mode::Required || tls.trusts_local_users())
            && !security.is_recovery_key_shown;
        if self.options.is_local && members.len() == 1 && is_plain && security.secrets.is_empty() {
            tracing::info!("the root key is missing and seals no secret: creating a new CA");
            return self.rotate(&self.engine(), Rotation::Lost).await;
        }
        Err(RegistrarError::NoRootKey)
    }

    async fn retire_former_members(&self, seen: &mut Seen) -> Result<(), RegistrarError> {
        let (security, now) = (self.tls().registry(), self.options.clock.wall());
        let leads = self.options.quorum.leadership().borrow().is_ready;
        for (key, (name, class)) in &security.anchors.pins {
            if *class != Class::Member {
                continue;
            }
            let is_old =
                security.keys.get(key).is_some_and(|it| now.since_ms(it.since) > JOIN_WITHIN_MS);
            if self.is_in_quorum(name.as_str()) {
                seen.members.insert(*key);
            } else if leads && (is_old || seen.members.contains(key)) {
                self.change(&self.engine(), Operation::Retire(*key)).await?;
            }
        }
        Ok(())
    }
}
