//! Who asked last on a connection. The same token or key is the same caller, as long as their
//! rights hold.

use std::sync::{Arc, Mutex};

use hyper::{HeaderMap, header::AUTHORIZATION};
use kraken_engine::model::{
    mutex::lock,
    security::{Proof, Security},
    time::Millis,
};

use super::Caller;

/// The last caller, and their `Authorization` if they had one.
#[derive(Default)]
pub(super) struct Recent(Mutex<Option<Last>>);

struct Last {
    authorization: Option<Box<[u8]>>,
    caller: Arc<Caller>,
}

fn authorization(headers: &HeaderMap) -> Option<&[u8]> {
    headers.get(AUTHORIZATION).map(hyper::header::HeaderValue::as_bytes)
}

/// Takes the same time wherever they differ: behind a proxy, many share a connection.
fn are_equal(one: &[u8], other: &[u8]) -> bool {
    let differ = one.iter().zip(other).fold(0, |differ, (one, other)| differ | (one ^ other));
    one.len() == other.len() && std::hint::black_box(differ) == 0
}

impl Recent {
    /// Who a request with these headers is from, if that is known.
    pub(super) fn get(
        &self,
        headers: &HeaderMap,
        registry: impl FnOnce() -> (Arc<Security>, Millis),
    ) -> Option<Arc<Caller>> {
        let known = lock(&self.0);
        let Last { authorization: last, caller } = known.as_ref()?;
        let is_same = match (last, authorization(headers)) {
            (Some(last), Some(now)) => are_equal(last, now),
            (last, now) => last.is_none() && now.is_none(),
        };
        let (security, now) = is_same.then(registry)?;
        caller.granted(&security, now).map(|_| caller.clone())
    }

    /// Remembers who has shown an API token or a key. A browser session has more to show.
    pub(super) fn put(&self, headers: &HeaderMap, caller: &Arc<Caller>) {
        if caller.lasts.is_none() && matches!(caller.by.proof, Proof::Token(..) | Proof::Key(_)) {
            let authorization = authorization(headers).map(Box::from);
            *lock(&self.0) = Some(Last { authorization, caller: caller.clone() });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use kraken_engine::model::{
        id::Name,
        security::{By, Fingerprint, Purpose, Token},
    };
    use kraken_tls::Peer;

    use super::*;

    #[test]
    fn a_caller_is_known_by_the_same_token_until_that_ends_or_the_registry_changes() {
        let (name, hash, expires) =
            (Name::new("ci").unwrap(), Fingerprint([1; 32]), Millis::new(9));
        let (maker, mut security) = (By::new("local/root", Proof::Owner), Security::default());
        let purpose = Purpose::Api { role: None, namespace: None };
        security.tokens.insert(name.clone(), Arc::new(Token { hash, expires, maker, purpose }));
        let (changed, security) = (Arc::new(security.clone()), Arc::new(security));
        let address = (Ipv4Addr::LOCALHOST, 1).into();
        let peer =
            Peer { address, is_loopback: true, uid: None, is_tls: true, key: None, node: None };
        let mut caller = Caller::new(By::new("token/ci", Proof::Token(name, hash)), &peer);
        caller.grant(&security, Millis::ZERO).unwrap();
        let headers = |value: Option<&'static str>| {
            value.map(|it| (AUTHORIZATION, it.parse().unwrap())).into_iter().collect::<HeaderMap>()
        };
        let recent = Recent::default();
        recent.put(&headers(Some("Bearer one")), &Arc::new(caller));
        for (sent, registry, now, is_known) in [
            (Some("Bearer one"), &security, 8, true),
            (Some("Bearer one"), &security, 9, false),
            (Some("Bearer one"), &changed, 8, false),
            (Some("Bearer two"), &security, 8, false),
            (Some("Bearer on"), &security, 8, false),
            (None, &security, 8, false),
        ] {
            let known = recent.get(&headers(sent), || (registry.clone(), Millis::new(now)));
            assert_eq!(known.is_some(), is_known, "{sent:?} at {now}");
        }
    }
}
