//! Both ends of `kraken-enrol/1`: asks for certificates and secrets, and passes requests on.

use std::{
    fs, io,
    net::IpAddr,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::{FutureExt as _, future::BoxFuture};
use kraken_engine::model::{
    id::{ClusterId, Name, Uid},
    security::{Anchors, Class, Denial, Fingerprint, Mode},
};
use kraken_identity::{
    fingerprint,
    key::Key,
    request::{Origin, Reply, Request, Signed, decode, encode},
    seal::Recipient,
    token::JoinToken,
    verdict::{self, Distrust},
};
use kraken_os::text;
use serde::{Serialize, de::DeserializeOwned};
use serde_bytes::ByteBuf;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    time::timeout,
};

use crate::{
    Peer, Protocol, Stream, Tls, TokenSource, config::Verifier, keyring::at, lock, stream::connect,
};

/// Largest request in bytes: that of a node with all the labels that it may have.
const REQUEST_BYTES_MAX: u32 = 32 << 10;
/// Largest reply in bytes.
const REPLY_BYTES_MAX: u32 = 4 << 20;
/// Time to connect and shake hands; likewise to send a message.
const STEP_TIMEOUT: Duration = Duration::from_secs(3);
/// Time for a reply, which may need the quorum.
const REPLY_TIMEOUT: Duration = Duration::from_secs(12);
/// Most relays that a request passes: they may be configured in a circle.
const HOPS_MAX: u8 = 16;

/// What answers the requests that come from an address.
pub type Responder = Arc<dyn Fn(Signed, IpAddr) -> BoxFuture<'static, Reply> + Send + Sync>;

/// Why there is no certificate or secret.
#[derive(Debug, thiserror::Error)]
pub enum EnrolError {
    /// The other end is of an older release, has no certificate, is too busy, or is a proxy.
    #[error(
        "it does not accept Kraken's TLS handshake; if it is a proxy or load balancer, make it \
         pass TCP through, and otherwise run kraken security status on a member"
    )]
    NoTls,
    /// The other end is not who it should be.
    #[error(transparent)]
    Distrust(#[from] Distrust),
    /// The key is not let in.
    #[error(transparent)]
    Denied(#[from] Denial),
    /// Asking again does not help.
    #[error("{0}")]
    Refused(String),
    /// It may work later.
    #[error(transparent)]
    Unavailable(#[from] io::Error),
}

impl From<kraken_identity::Error> for EnrolError {
    fn from(error: kraken_identity::Error) -> Self {
        Self::Unavailable(error.into())
    }
}

impl From<Reply> for EnrolError {
    fn from(reply: Reply) -> Self {
        match reply {
            Reply::Denied(denial) => Self::Denied(denial),
            Reply::Refused(why) => Self::Refused(why),
            Reply::Unavailable(why) => io::Error::other(why).into(),
            Reply::Certificate(..) | Reply::Sealed(_) => {
                io::Error::other("it sent an unexpected response").into()
            }
        }
    }
}

/// Why a server is believed.
#[derive(Debug, Clone, Copy)]
enum Trust {
    Anchors,
    /// A token names its CA; without one it is the first that answers.
    First(Option<Fingerprint>),
}

async fn send(stream: &mut Stream, message: &impl Serialize) -> io::Result<()> {
    let body = encode(message);
    let length = u32::try_from(body.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes()[..], &body].concat()).await?;
    stream.flush().await
}

async fn receive<T: DeserializeOwned>(stream: &mut Stream, bytes_max: u32) -> io::Result<T> {
    let length = stream.read_u32().await?;
    if length > bytes_max {
        return Err(io::Error::other(format!("a message is limited to {bytes_max} bytes")));
    }
    let mut body = vec![0; length as usize];
    stream.read_exact(&mut body).await?;
    decode(&body).map_err(io::Error::other)
}

async fn exchange(mut stream: Stream, signed: &Signed) -> io::Result<Reply> {
    timeout(STEP_TIMEOUT, send(&mut stream, signed)).await??;
    timeout(REPLY_TIMEOUT, receive(&mut stream, REPLY_BYTES_MAX)).await?
}

impl TokenSource {
    /// The token, as it is now.
    pub fn read(&self) -> io::Result<Option<JoinToken>> {
        match self {
            Self::None => Ok(None),
            Self::Given(token) => Ok(Some(token.clone())),
            Self::File(file) => {
                let bytes = fs::read(file).map_err(|error| at(file, error))?;
                let text = text::read(&bytes).map_err(|error| at(file, error))?;
                text.parse().map(Some).map_err(|error| at(file, error))
            }
        }
    }
}

impl Tls {
    /// Has a member answer requests. A relay needs none: it asks its parent.
    pub fn respond_with(&self, responder: Responder) {
        self.0.responder.get_or_init(|| responder);
    }

    pub(crate) async fn answer(&self, mut stream: Stream, origin: Origin) -> io::Result<()> {
        let mut signed: Signed =
            timeout(STEP_TIMEOUT, receive(&mut stream, REQUEST_BYTES_MAX)).await??;
        (signed.origin, signed.hops) = (signed.origin.min(origin), signed.hops.saturating_add(1));
        let reply = self.pass_up(signed, stream.peer().address.ip()).await;
        let reply = reply.unwrap_or_else(|error| Reply::Unavailable(error.to_string()));
        timeout(STEP_TIMEOUT, send(&mut stream, &reply)).await?
    }

    async fn pass_up(&self, signed: Signed, from: IpAddr) -> Result<Reply, EnrolError> {
        if let Some(responder) = self.0.responder.get() {
            return Ok(responder(signed, from).await);
        }
        let parent =
            lock(&self.0.parent).clone().filter(|_| !self.is_member() && signed.hops < HOPS_MAX);
        let parent =
            parent.ok_or_else(|| io::Error::other("no member can be reached from here"))?;
        Ok(exchange(self.reach(&parent, Trust::Anchors).await?, &signed).await?)
    }

    async fn reach(&self, address: &str, trust: Trust) -> Result<Stream, EnrolError> {
        let reach = async {
            let tcp = connect(address, None).await?;
            let Trust::First(ca) = trust else {
                return self.secure(tcp, address, Protocol::Enrol).await;
            };
            let stream = self
                .shake(
                    tcp,
                    Protocol::Enrol,
                    Verifier::of(move |chain| verdict::on_first_server(chain, ca)),
                )
                .await?;
            let wants_member =
                self.options().is_some_and(|it| matches!(it.class, Class::Member | Class::User));
            match &stream.peer().node {
                Some(node) if wants_member && node.class != Class::Member => {
                    Err(Distrust::WrongClass(node.class).into())
                }
                _ => Ok(stream),
            }
        };
        timeout(STEP_TIMEOUT, reach).await.map_err(io::Error::from)?
    }

    /// Gets a certificate from a member or through a relay: the first, or the next.
    pub async fn enrol(&self, address: &str) -> Result<(), EnrolError> {
        let mut told = self.0.enrolling.lock().await;
        let enrolled = self.enrol_at(address).boxed().await;
        match &enrolled {
            Ok(()) => told.clear(),
            Err(EnrolError::NoTls) if self.is_open() => {}
            Err(EnrolError::Unavailable(error)) => tracing::debug!(address, %error, "not enrolled"),
            Err(error) if *told == error.to_string() => {}
            Err(error) => {
                *told = error.to_string();
                tracing::warn!("no certificate from {address}: {error}");
            }
        }
        enrolled
    }

    async fn enrol_at(&self, address: &str) -> Result<(), EnrolError> {
        let keyring = self.keyring();
        let is_new = keyring.anchors().ca.is_empty();
        let token = match self.options().map_or(Ok(None), |options| options.token.read()) {
            Err(error) if is_new => return Err(EnrolError::Refused(error.to_string())),
            // The file may be removed once it has served.
            token => token.unwrap_or_default(),
        };
        let mark = token.as_ref().map(|token| token.seed.hash());
        let named = token.as_ref().map(|token| token.ca);
        let mut trust = if is_new { Trust::First(named) } else { Trust::Anchors };
        let mut stream = self.reach(address, trust).await;
        if let Err(EnrolError::Distrust(distrust)) = stream
            && !is_new
            && !self.is_member()
        {
            // The cluster may have been restored without its root key. A new token says so, and
            // so does a server of a trusted local user.
            let is_renamed = mark.is_some() && mark != keyring.state.token;
            trust = Trust::First(named);
            let again = self.reach(address, trust).await.ok();
            let again =
                again.filter(|again| is_renamed || mark.is_none() && again.peer().is_owner());
            stream = again
                .filter(|_| matches!(distrust, Distrust::WrongCa | Distrust::Expired))
                .ok_or(distrust.into());
        }
        let stream = stream?;
        let (server, mut first) = (stream.peer().clone(), Some(stream));
        let ask = |signed: Signed| {
            let (first, server) = (first.take(), server.key);
            async move {
                let stream = match first {
                    Some(first) => first,
                    None => self.reach(address, trust).await?,
                };
                if stream.peer().key != server {
                    return Err(io::Error::other("another server has answered").into());
                }
                Ok(exchange(stream, &signed).await?)
            }
        };
        let (key, certificate, anchors) = self.request(token.as_ref(), ask).await?;
        match trust {
            Trust::Anchors => self.hear(&anchors, &server),
            Trust::First(Some(ca)) if !names(&anchors, ca) => return Err(Distrust::WrongCa.into()),
            Trust::First(_) => self.change(|keyring| keyring.state.anchors = anchors.clone()),
        }
        self.change(|keyring| {
            keyring.certify(key, certificate, &anchors.ca);
            keyring.state.token = mark;
        });
        Ok(self.save().await?)
    }

    /// Gets a certificate by a way that the caller trusts: a member from itself, a user over HTTPS.
    pub async fn enrol_by<F>(&self, ask: impl FnMut(Signed) -> F) -> Result<(), EnrolError>
    where
        F: Future<Output = Result<Reply, EnrolError>>,
    {
        let _alone = self.0.enrolling.lock().await;
        let (key, certificate, anchors) = self.request(None, ask).await?;
        self.change(|keyring| {
            keyring.certify(key, certificate, &anchors.ca);
            if anchors.version > keyring.anchors().version {
                keyring.state.anchors = anchors;
            }
        });
        Ok(self.save().await?)
    }

    /// Asks with the key that there is, and with a new one if that has ended. The old one is kept
    /// until the new one has a name: who says that it has ended may lie.
    async fn request<F>(
        &self,
        token: Option<&JoinToken>,
        mut ask: impl FnMut(Signed) -> F,
    ) -> Result<(Arc<Key>, ByteBuf, Arc<Anchors>), EnrolError>
    where
        F: Future<Output = Result<Reply, EnrolError>>,
    {
        let options = self.options().ok_or(EnrolError::NoTls)?;
        let cluster: ClusterId = self.anchors().cluster;
        let (name, labels) = (options.name.clone(), options.labels.clone());
        let request = Request::Certificate { name, class: options.class, labels, cluster };
        let mut held = self.keyring().key.clone();
        loop {
            let is_next = held.is_none();
            let key = match held.take() {
                Some(key) => key,
                None => self.next_key().await?,
            };
            match ask(request.sign(&key, token)?).await? {
                Reply::Certificate(der, anchors) => return Ok((key, der, Arc::new(*anchors))),
                Reply::Denied(Denial::Retired) if is_next => {
                    self.change(|keyring| keyring.next_key = None);
                    return Err(Denial::Retired.into());
                }
                Reply::Denied(Denial::Retired) => {}
                other => return Err(other.into()),
            }
        }
    }

    /// A key is on disk before anybody hears of it.
    async fn next_key(&self) -> Result<Arc<Key>, EnrolError> {
        let key =
            self.keyring().next_key.clone().map_or_else(|| Key::generate().map(Arc::new), Ok)?;
        self.change(|keyring| keyring.next_key = Some(key.clone()));
        self.save().await.map_err(|error| EnrolError::Refused(error.to_string()))?;
        Ok(key)
    }

    /// Takes anchors that a parent has sent. Without TLS they only say that it is time to enrol.
    pub fn hear(&self, anchors: &Anchors, from: &Peer) {
        let Some(sender) = from.key else {
            self.0.is_invited.store(anchors.mode != Mode::Open, Ordering::Release);
            return self.0.wake.notify_one();
        };
        self.0.keyring.send_if_modified(|keyring| {
            let takes = verdict::takes_anchors(keyring.anchors(), anchors, sender);
            if takes {
                Arc::make_mut(keyring).state.anchors = Arc::new(anchors.clone());
            }
            takes
        });
    }

    /// Opens a secret that an object in this node's charge names.
    pub async fn secret(&self, name: &Name) -> Result<Vec<u8>, EnrolError> {
        let (recipient, signed) = self.sealed_request(|to| Request::Secret(name.clone(), to))?;
        self.unseal(recipient, self.pass_up(signed, [127, 0, 0, 1].into()).await?)
    }

    /// Opens a secret at a member, before this node has a parent. Enrols first if necessary.
    pub async fn secret_from(&self, address: &str, name: &Name) -> Result<Vec<u8>, EnrolError> {
        self.prepare(address).await?;
        *lock(&self.0.parent) = Some(address.to_owned());
        self.secret(name).await
    }

    /// Asks another member for the root key.
    pub async fn root_key(&self, address: &str) -> Result<Vec<u8>, EnrolError> {
        let (recipient, signed) = self.sealed_request(Request::RootKey)?;
        self.unseal(recipient, exchange(self.reach(address, Trust::Anchors).await?, &signed).await?)
    }

    /// Stores the kubeconfig that a machine has produced, or deletes it if it is empty. Only a
    /// member can, so that it never passes a relay.
    pub async fn store_kubeconfig(&self, machine: Uid, text: &str) -> Result<(), EnrolError> {
        if !self.is_member() {
            return Err(EnrolError::Refused(
                "only members store kubeconfigs; unset the provider's via".to_owned(),
            ));
        }
        let (recipient, signed) =
            self.sealed_request(|to| Request::Kubeconfig(machine, text.to_owned(), to))?;
        self.unseal(recipient, self.pass_up(signed, [127, 0, 0, 1].into()).await?).map(drop)
    }

    fn sealed_request(
        &self,
        request: impl Fn(ByteBuf) -> Request,
    ) -> Result<(Recipient, Signed), EnrolError> {
        let none = || io::Error::other("this node has no key; see kraken security status");
        let (key, recipient) =
            (self.keyring().key.clone().ok_or_else(none)?, Recipient::generate()?);
        let signed = request(recipient.public.clone()).sign(&key, None)?;
        Ok((recipient, signed))
    }

    fn unseal(&self, recipient: Recipient, reply: Reply) -> Result<Vec<u8>, EnrolError> {
        let Reply::Sealed(envelope) = reply else { return Err(reply.into()) };
        match self.anchors().pins.get(&envelope.sender.fingerprint()) {
            Some((_, Class::Member)) => Ok(recipient.open(&envelope)?),
            _ => Err(io::Error::other("the answer is not from a member").into()),
        }
    }
}

/// Whether a CA is that of some anchors, or was until its rotation.
fn names(anchors: &Anchors, ca: Fingerprint) -> bool {
    let former = anchors.former.iter().map(|former| &former.ca);
    former.chain([&anchors.ca]).any(|held| fingerprint(held) == ca)
}
