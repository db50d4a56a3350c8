//! The requests of one node to one provider: it limits them, and shares listings among machines.

use std::{collections::BTreeMap, rc::Rc, sync::Arc, time::Duration};

use kraken_actors::module::{Kit, ObjectView};
use kraken_engine::model::workload::{
    PROVIDER,
    kinds::{LIST_MS, SETTLE_MS},
};
use tokio::{
    sync::{Mutex, Semaphore},
    time::{Instant, timeout},
};
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    providers::{
        Account, CHANGE_TIMEOUT, Change, Creation, Failure, LIST_TIMEOUT, Provider, Providers,
        Reply, Resource, refused,
    },
    runtime::secrets::AGE_FOR_LOOKS,
};

/// Requests to one provider at a time, from one node.
const REQUESTS_MAX: usize = 8;
/// Resources of one listing.
const RESOURCES_MAX: usize = 50_000;
/// Bytes of an id or a tag.
const ID_BYTES_MAX: usize = 512;
/// Time for a provider to report a timeout itself, with more detail.
const TIMEOUT_GRACE: Duration = Duration::from_secs(5);

/// How a provider is reached.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Access {
    name: String,
    pub(super) module: String,
    command: Vec<String>,
    options: BTreeMap<String, String>,
    secret: Option<String>,
    has_lookup: bool,
    pub(super) settle: Duration,
    pub(super) every: Duration,
    /// How long listings must omit a resource until it counts as gone.
    pub(super) missing: Duration,
}

pub(super) struct Listing {
    pub(super) begun: Instant,
    /// A digest of the endpoint and the secret with which it was made. It goes into Dsc, so it is
    /// too short to confirm a guess of the secret.
    pub(super) credentials: Option<u16>,
    pub(super) by_id: BTreeMap<String, Resource>,
    pub(super) by_tag: BTreeMap<String, Vec<Resource>>,
}

type Listed = Result<Rc<Listing>, Failure>;

pub(super) struct Session {
    pub(super) access: Access,
    provider: Option<Arc<dyn Provider>>,
    account: Account,
    /// All who wait for a listing share the next one.
    last: Mutex<Option<(Instant, Listed)>>,
    requests: Semaphore,
}

impl Access {
    /// That of a provider, or the copy in one of its machines.
    pub(super) fn of(view: &ObjectView) -> Self {
        let (cfg, top) =
            (&view.cfg, if view.key.kind.as_str() == PROVIDER { "" } else { "/access" });
        let at = |key| format!("{top}/{key}");
        let span = |key| cfg.count(&at(key)).map(Duration::from_millis);
        let settle = span("settleMs").unwrap_or(Duration::from_millis(SETTLE_MS));
        let every = span("listMs").unwrap_or(Duration::from_millis(LIST_MS));
        Self {
            name: cfg.text("/provider").unwrap_or(view.key.name.as_str()).to_owned(),
            module: cfg.text(&at("module")).unwrap_or("command").to_owned(),
            command: cfg.texts(&at("command")).map(str::to_owned).collect(),
            options: cfg
                .below(&at("options/"))
                .map(|(key, value)| (key.to_owned(), value.to_string()))
                .collect(),
            secret: cfg.text(&at("secret")).map(str::to_owned),
            has_lookup: cfg.is_true(&at("lookup")),
            missing: span("missingMs").unwrap_or(2 * (settle + every)),
            settle,
            every,
        }
    }
}

impl Resource {
    /// The first of its parameters that is not as it is asked.
    pub(super) fn drift(&self, machine: &ObjectView) -> Option<String> {
        let seen = |key: &str| self.params.get(key).map(String::as_str);
        let (key, _) =
            machine.cfg.below("/params/").find(|(key, asked)| seen(key) != asked.as_str())?;
        Some(format!("params/{key} is {}", seen(key).unwrap_or("not listed")))
    }
}

fn check_size(all: &[Resource]) -> Result<(), Failure> {
    let is_long = |it: &Resource| {
        [Some(&it.id), Some(&it.tag), it.address.as_ref(), it.unhealthy.as_ref()]
            .into_iter()
            .flatten()
            .any(|text| text.len() > ID_BYTES_MAX)
    };
    if all.len() > RESOURCES_MAX || all.iter().any(is_long) {
        return Err(refused(format!(
            "a listing is limited to {RESOURCES_MAX} resources, a string to {ID_BYTES_MAX} bytes"
        )));
    }
    Ok(())
}

async fn within<T>(limit: Duration, reply: Reply<'_, T>) -> Result<T, Failure> {
    let result = timeout(limit + TIMEOUT_GRACE, reply).await;
    result.map_err(|_| Failure::Unsure(format!("no answer within {limit:?}")))?
}

impl Session {
    pub(super) fn new(access: Access, providers: &Providers, kit: Kit) -> Self {
        let Access { name, command, options, secret, has_lookup, .. } = access.clone();
        Self {
            provider: providers.get(access.module.as_str()).cloned(),
            account: Account { name, command, options, secret, has_lookup, kit },
            access,
            last: Mutex::default(),
            requests: Semaphore::new(REQUESTS_MAX),
        }
    }

    fn provider(&self) -> Result<&dyn Provider, Failure> {
        let (node, module) = (&self.account.kit.node, &self.access.module);
        self.provider.as_deref().ok_or_else(|| {
            refused(format!(
                "{node} has no provider {module}; install the same binary on all nodes"
            ))
        })
    }

    /// A listing that began at or after a moment.
    pub(super) async fn list(&self, after: Instant) -> Listed {
        let mut last = self.last.lock().await;
        if let Some((_, listed)) = last.as_ref().filter(|(begun, _)| *begun >= after) {
            return listed.clone();
        }
        let (begun, credentials) = (Instant::now(), self.credentials().await);
        let listed = self.resources().await.map(|resources| {
            let mut by_tag = BTreeMap::<_, Vec<_>>::new();
            // Pages of a provider may overlap, and a resource is not its own double.
            let by_id: BTreeMap<_, _> =
                resources.into_iter().map(|it| (it.id.clone(), it)).collect();
            for resource in by_id.values().cloned() {
                by_tag.entry(resource.tag.clone()).or_default().push(resource);
            }
            Rc::new(Listing { begun, credentials, by_id, by_tag })
        });
        last.insert((begun, listed)).1.clone()
    }

    pub(super) async fn credentials(&self) -> Option<u16> {
        let endpoints = ["endpoint", "url"].iter().filter_map(|it| self.access.options.get(*it));
        // A site's own program may take its account from any argument or option.
        let own = self.access.command.iter().chain(self.access.options.values());
        let own = own.filter(|_| self.access.module == "command");
        let mut bytes: Vec<u8> = endpoints.chain(own).flat_map(|it| it.bytes()).collect();
        if let Some(name) = &self.access.secret {
            let secrets = self.account.kit.reporter.secrets();
            bytes.extend(Box::pin(secrets.open(name, AGE_FOR_LOOKS)).await.ok()?.bytes());
        }
        u16::try_from(xxh3_64(&bytes) >> 48).ok()
    }

    async fn resources(&self) -> Result<Vec<Resource>, Failure> {
        let all = within(LIST_TIMEOUT, self.provider()?.list(&self.account)).await?;
        check_size(&all).map(|()| all)
    }

    pub(super) fn can_get(&self) -> bool {
        self.provider().is_ok_and(|it| it.can_get(&self.account))
    }

    pub(super) async fn get(&self, id: &str) -> Result<Option<Resource>, Failure> {
        let _turn = self.requests.acquire().await;
        let found = within(LIST_TIMEOUT, self.provider()?.get(&self.account, id)).await?;
        check_size(found.as_slice()).map(|()| found)
    }

    /// Returns the id of the new resource, if that can be looked up.
    pub(super) async fn create(
        &self,
        machine: &ObjectView,
        request: Creation,
    ) -> Result<Option<String>, Failure> {
        let _turn = self.requests.acquire().await;
        let created = self.provider()?.create_with_id(&self.account, machine, request);
        let is_valid = |id: &String| self.can_get() && (1..=ID_BYTES_MAX).contains(&id.len());
        Ok(within(CHANGE_TIMEOUT, created).await?.filter(is_valid))
    }

    pub(super) async fn change(
        &self,
        change: Change,
        machine: &ObjectView,
        id: &str,
    ) -> Result<(), Failure> {
        let _turn = self.requests.acquire().await;
        within(CHANGE_TIMEOUT, self.provider()?.change(&self.account, machine, id, change)).await
    }
}
