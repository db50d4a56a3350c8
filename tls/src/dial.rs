//! Makes a connection: with TLS wherever both ends can, and never back from it.

use std::{
    io::{self, ErrorKind},
    net::IpAddr,
    sync::{Arc, atomic::Ordering},
};

use kraken_engine::model::security::{Class, Mode};
use kraken_identity::{
    ca::MEMBER_NAME,
    verdict::{self, Distrust},
};
use tokio::net::TcpStream;
use tokio_rustls::{
    TlsConnector,
    rustls::{self, AlertDescription},
};

use crate::{
    EnrolError, Peer, Protocol, Stream, Tls, TokenSource,
    config::{self, Verifier},
    lock, now,
    stream::connect,
};

/// Whether a connection has failed because the server says that the client's key has ended.
pub fn is_own_key_revoked(error: &io::Error) -> bool {
    let cause = error.get_ref().and_then(|it| it.downcast_ref());
    matches!(cause, Some(rustls::Error::AlertReceived(AlertDescription::CertificateRevoked)))
}

impl Tls {
    /// Gets a certificate from where it is about to dial, if one is due. An error says that
    /// dialling is of no use.
    pub async fn prepare(&self, address: &str) -> Result<(), EnrolError> {
        let is_in_doubt = self.0.is_in_doubt.swap(false, Ordering::AcqRel);
        if self.options().is_none() || !is_in_doubt && !self.keyring().is_due() {
            return Ok(());
        }
        match self.enrol(address).await {
            // The cluster does without keys, and this one would only be refused.
            Err(EnrolError::Denied(_)) if self.is_open() => {
                self.change(|keyring| keyring.state.certificate = None);
                Ok(())
            }

            // An old certificate is good enough for who knows the key.
            Err(_) if self.keyring().is_certified() => Ok(()),
            Err(EnrolError::NoTls) if self.is_open() => Ok(()),
            enrolled => enrolled,
        }
    }

    /// Whether nothing says that the cluster has TLS, or it has said that it does without.
    pub(crate) fn is_open(&self) -> bool {
        let has_token = self.options().is_some_and(|it| !matches!(it.token, TokenSource::None));
        self.mode() == Mode::Open && !(has_token && self.anchors().ca.is_empty())
    }

    /// Connects to a member or a relay, from a given address if there is one.
    pub async fn dial(
        &self,
        address: &str,
        protocol: Protocol,
        from: Option<IpAddr>,
    ) -> io::Result<Stream> {
        let stream = self.establish(address, protocol, from, || self.doubt()).await?;
        *lock(&self.0.parent) = Some(address.to_owned());
        let stream = self.track(stream, protocol, Some(address));
        if !stream.peer().is_tls {
            self.0.wake.notify_one();
        }
        Ok(stream)
    }

    /// Connects for one question. Secrets and certificates still come from the last one dialled.
    pub async fn probe(&self, address: &str, from: Option<IpAddr>) -> io::Result<Stream> {
        self.establish(address, Protocol::Sync, from, || ()).await
    }

    /// `on_refusal` is called if the handshake fails.
    async fn establish(
        &self,
        address: &str,
        protocol: Protocol,
        from: Option<IpAddr>,
        on_refusal: impl FnOnce(),
    ) -> io::Result<Stream> {
        let mut tcp = connect(address, from).await?;
        // Members get their certificates one after the other, and need each other meanwhile.
        let may_be_plain = protocol != Protocol::Http
            && (self.is_open()
                || self.is_member()
                    && self.mode() == Mode::Enabled
                    && self.takes_plain(protocol, &Peer::of(&tcp)?)
                    && !self.keyring().state.spoken.contains(address));
        if self.keyring().is_certified() {
            match self.secure(tcp, address, protocol).await {
                Ok(stream) => return Ok(stream),
                Err(EnrolError::NoTls) if may_be_plain => tcp = connect(address, from).await?,
                Err(error) => {
                    on_refusal();
                    let is_distrust = matches!(error, EnrolError::Distrust(_));
                    return Err(io::Error::new(
                        if is_distrust { ErrorKind::InvalidData } else { ErrorKind::Other },
                        error,
                    ));
                }
            }
        } else if !may_be_plain {
            return Err(io::Error::other("there is no certificate here yet"));
        }
        Stream::plain(tcp)
    }

    /// Shakes hands with a server that the anchors know.
    pub(crate) async fn secure(
        &self,
        tcp: TcpStream,
        address: &str,
        protocol: Protocol,
    ) -> Result<Stream, EnrolError> {
        let anchors = self.anchors();
        let is_below =
            self.options().is_some_and(|it| matches!(it.class, Class::Leaf | Class::Relay));
        let verifier = Verifier::of(move |chain| {
            let node = verdict::on_server(chain, &anchors, now())?;
            let fits = is_below || node.class == Class::Member;
            if fits { Ok(node) } else { Err(Distrust::WrongClass(node.class)) }
        });
        let stream = self.shake(tcp, protocol, verifier).await?;
        let is_link = self.is_member() && matches!(protocol, Protocol::Raft | Protocol::Sync);
        if is_link && !self.keyring().state.spoken.contains(address) {
            self.change(|keyring| keyring.state.spoken.extend([address.to_owned()]));
        }
        Ok(stream)
    }

    pub(crate) async fn shake(
        &self,
        tcp: TcpStream,
        protocol: Protocol,
        verifier: Arc<Verifier>,
    ) -> Result<Stream, EnrolError> {
        tcp.set_nodelay(true)?;
        let (mut peer, own) = (Peer::of(&tcp)?, tcp.local_addr()?);
        let config = config::client(protocol, self.keyring().shown(false), verifier.clone())?;
        let name = MEMBER_NAME.try_into().map_err(io::Error::other)?;
        // Boxed, as it is large and would stay part of whoever waits for it.
        let shaken = Box::pin(TlsConnector::from(config).connect(name, tcp)).await;
        match (shaken, verifier.verdict.get().cloned()) {
            (Ok(secured), Some(Ok(node))) => {
                if protocol == Protocol::Enrol && peer.is_loopback {
                    peer.uid = self.local_user(peer.address, own).await;
                }
                let (key, node) = (Some(node.key), Some(node));
                Ok(Stream::secured(secured, Peer { is_tls: true, key, node, ..peer }))
            }
            (_, Some(Err(distrust))) => Err(distrust.into()),
            (Err(error), Some(Ok(_))) => Err(error.into()),
            (_, None) => Err(EnrolError::NoTls),
        }
    }
}
