//! Chooses the proxy for a URL.

use std::{
    net::IpAddr,
    sync::{Arc, LazyLock},
};

use hyper::Uri;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};

/// Proxy settings. Loopback addresses never use a proxy.
#[derive(Debug, Clone)]
pub struct Proxies(pub(crate) Arc<Matcher>);

impl Proxies {
    /// Reads `HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY` and `NO_PROXY`, in upper or lower case.
    pub fn from_env() -> Self {
        static MATCHER: LazyLock<Arc<Matcher>> = LazyLock::new(|| Matcher::from_env().into());
        Self(MATCHER.clone())
    }

    pub(crate) fn proxy_for(&self, uri: &Uri) -> Option<Intercept> {
        self.0.intercept(uri).filter(|_| !is_loopback(uri))
    }
}

/// Whether the host of a URL is `localhost` or a loopback address.
pub fn is_loopback(uri: &Uri) -> bool {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}
