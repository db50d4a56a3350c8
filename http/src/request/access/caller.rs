//! Who asks, and what they see at a given moment.

use std::{
    net::IpAddr,
    sync::{Arc, Weak},
    time::Duration,
};

use kraken_engine::{
    model::{
        security::{By, Fingerprint, Mode, Proof, Security, Verb, View},
        time::Millis,
    },
    store::history::attribution,
};
use kraken_tls::Peer;
use tokio::time::{sleep, timeout};

use super::session;
use crate::{
    problem::Problem,
    request::{Shared, call::ANONYMOUS},
};

/// Least and most time between two looks at the rights of who holds a stream.
const RECHECK_MIN: Duration = Duration::from_millis(100);
const RECHECK_MAX: Duration = Duration::from_secs(5);

/// An authenticated caller.
#[derive(Debug, Clone)]
pub(crate) struct Caller {
    pub(crate) by: By,
    pub(crate) from: IpAddr,
    /// When a browser session or an ID token began, and when it ends.
    pub(crate) lasts: Option<(Millis, Millis)>,
    /// Of a browser session: what its writes must carry, and the root key that has sealed it.
    pub(crate) session: Option<(String, Fingerprint)>,
    /// Their rights as they were found at first: a request asks for them several times.
    pub(super) granted: Option<Granted>,
    /// Whether the request only plans a write.
    pub(crate) is_planning: bool,
}

/// Rights, and how long they hold.
#[derive(Debug, Clone)]
pub(super) struct Granted {
    /// While it is held so, a registry cannot change in its place, nor another one take that.
    registry: Weak<Security>,
    until: Millis,
    view: Arc<View>,
    is_admin: bool,
}

impl Caller {
    pub(crate) fn new(by: By, peer: &Peer) -> Self {
        Self {
            by,
            from: peer.address.ip(),
            lasts: None,
            session: None,
            granted: None,
            is_planning: false,
        }
    }

    pub(crate) fn anonymous(peer: &Peer, proof: Proof) -> Self {
        Self::new(By::new(ANONYMOUS, proof), peer)
    }

    /// The name under which their writes are recorded. The name that they claim stands alone only
    /// if they have no credential and need none.
    pub(crate) fn author(&self, claimed: Option<&str>, mode: Mode) -> String {
        let claimed = claimed.unwrap_or(ANONYMOUS);
        if mode != Mode::Required && matches!(self.by.proof, Proof::Owner | Proof::Plain) {
            return claimed.to_owned();
        }
        attribution(&self.by.subject, claimed)
    }

    /// Finds their rights, unless their credential has ended.
    pub(super) fn grant(&mut self, security: &Arc<Security>, now: Millis) -> Result<(), Problem> {
        let view = self.rights(security, now)?;
        let until = security.counts_until(&self.by).unwrap_or(now);
        let until = self.lasts.map_or(until, |(_, end)| until.min(end));
        let registry = Arc::downgrade(security);
        self.granted = Some(Granted { registry, until, is_admin: view.is_admin(), view });
        Ok(())
    }

    /// The rights that were found at first, if they still hold.
    pub(super) fn granted(&self, security: &Security, now: Millis) -> Option<&Granted> {
        let holds = |it: &&Granted| std::ptr::eq(it.registry.as_ptr(), security) && now < it.until;
        self.granted.as_ref().filter(holds)
    }

    /// What roles grant them, unless their credential has ended.
    pub(crate) fn rights(&self, security: &Security, now: Millis) -> Result<Arc<View>, Problem> {
        if let Some(granted) = self.granted(security, now) {
            return Ok(granted.view.clone());
        }
        if security.is_disabled(&self.by) || self.lasts.is_some() && security.is_unconfirmed() {
            return Err(Problem::unauthenticated(
                "the cluster was restored, and this credential is disabled until root on a member \
                 runs `kraken cluster confirm`",
            ));
        }
        let is_current = |(since, until)| now < until && !security.is_logged_out(&self.by, since);
        let counts = self.lasts.is_none_or(is_current)
            && self.session.as_ref().is_none_or(|(csrf, root)| {
                Some(*root) == security.root
                    && !security.logouts.contains_key(&session::subject(csrf))
            });
        let view = security.view(&self.by, now).filter(|_| counts);
        view.ok_or_else(|| Problem::unauthenticated("the credential has expired or was revoked"))
    }

    /// The view through which they read and plan; none if nothing is kept from them. With the verb
    /// `plan`, a plan is that of an admin.
    pub(crate) fn view(
        &self,
        security: &Security,
        now: Millis,
    ) -> Result<Option<Arc<View>>, Problem> {
        let plans_all =
            |view: &View| self.is_planning && view.may(Verb::Plan) && view.may(Verb::Read);
        Ok(self.own_view(security, now)?.filter(|view| !plans_all(view)))
    }

    /// The same by their own permissions, which decide what a plan may ask of nodes.
    pub(crate) fn own_view(
        &self,
        security: &Security,
        now: Millis,
    ) -> Result<Option<Arc<View>>, Problem> {
        if self.lasts.is_none() && security.exempts(&self.by) {
            return Ok(None);
        }
        if let Some(Granted { view, is_admin, .. }) = self.granted(security, now) {
            return Ok((!is_admin).then(|| view.clone()));
        }
        Ok(Some(self.rights(security, now)?).filter(|view| !view.is_admin()))
    }

    /// Ends when their rights are no longer what they are now. A stream ends with it, and its
    /// client asks anew.
    pub(crate) fn until_changed(
        self: Arc<Self>,
        shared: &Shared,
    ) -> impl Future<Output = ()> + use<> {
        let (tls, clock) = (shared.api.registrar.tls().clone(), shared.api.clock);
        let mut registries = tls.registries();
        let look = move || self.view(&tls.registry(), clock.wall()).ok();
        let first = look();
        async move {
            while first.is_some() && look() == first {
                sleep(RECHECK_MIN).await;
                drop(timeout(RECHECK_MAX, registries.changed()).await);
            }
        }
    }
}
