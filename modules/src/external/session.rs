//! One run of a program: what the agent asks of it, and whose turn it is.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    future::pending,
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use futures_util::{FutureExt as _, future::LocalBoxFuture};
use kraken_actors::{
    module::{ConfigureError, Kit, ObjectView, Stopping},
    task,
};
use kraken_engine::model::{
    id::{Name, Uid},
    program::Program,
    value::Value,
};
use serde::de::IgnoredAny;
use serde_json::{Value as Json, json};
use tokio::{
    sync::{Semaphore, watch},
    task::JoinHandle,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use super::{
    attempts::Attempts,
    connection::{Connection, Lines},
    log::Log,
    looks::Looks,
    wire::{LINE_BYTES_MAX, Named, PROTOCOL},
};

/// Time for `initialize` and for `discover`: within the 30 s that the host gives.
pub(super) const LOOK_TIMEOUT: Duration = Duration::from_secs(28);
/// Time for `ping` and for `configure`.
const PING_TIMEOUT: Duration = Duration::from_secs(10);
const PING_EVERY: Duration = Duration::from_secs(5);
/// How long a configuration waits for its turn; likewise, the time for `shutdown`.
const TURN_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) struct Session {
    pub(super) program: Arc<Program>,
    pub(super) kit: Kit,
    pub(super) named: Named,
    pub(super) log: Log,
    pub(super) connection: Connection,
    pub(super) attempts: Attempts,
    /// A place for each request that the program takes at a time.
    pub(super) turns: Arc<Semaphore>,
    /// Its own requests and watches that are open.
    pub(super) requests: Cell<usize>,
    /// Objects that wait to be looked at.
    pub(super) unseen: RefCell<BTreeMap<Uid, Arc<ObjectView>>>,
    pub(super) looks: Looks,
    /// What ends each of its watches, by the id of the request.
    pub(super) watches: RefCell<BTreeMap<String, CancellationToken>>,
    fault: watch::Sender<Option<String>>,
    is_ending: Cell<bool>,
    closed: CancellationToken,
}

impl Session {
    pub(super) fn new(program: Arc<Program>, mut kit: Kit) -> (Rc<Self>, Lines) {
        kit.data = std::path::absolute(&kit.data).unwrap_or(kit.data);
        let (connection, lines) = Connection::new();
        let session = Self {
            looks: Looks::of(&program.manifest),
            watches: RefCell::default(),
            named: Named::of(&program.manifest),
            log: Log::new(kit.reporter.clone()),
            turns: Arc::new(Semaphore::new(program.spec.parallel.unwrap_or(1))),
            attempts: Attempts::default(),
            requests: Cell::new(0),
            unseen: RefCell::default(),
            fault: watch::Sender::default(),
            is_ending: Cell::new(false),
            closed: CancellationToken::new(),
            connection,
            program,
            kit,
        };
        (Rc::new(session), lines)
    }

    /// Work that is dropped when the run is over.
    pub(super) fn while_open<T: 'static>(
        &self,
        work: impl Future<Output = T> + 'static,
    ) -> LocalBoxFuture<'static, Option<T>> {
        self.closed.clone().run_until_cancelled_owned(work).boxed_local()
    }

    pub(super) fn spawn<T: 'static>(
        &self,
        work: impl Future<Output = T> + 'static,
    ) -> JoinHandle<Option<T>> {
        task::spawn_local(self.while_open(work))
    }

    pub(super) fn close(&self) {
        self.closed.cancel();
    }

    /// Has the program killed. The caller is dropped with it.
    pub(super) async fn give_up<T>(&self, why: String) -> T {
        self.fault.send_modify(|fault| *fault = fault.take().or(Some(why)));
        pending().await
    }

    pub(super) async fn given_up(&self) -> String {
        let mut faults = self.fault.subscribe();
        faults.wait_for(Option::is_some).await.ok().and_then(|why| why.clone()).unwrap_or_default()
    }

    pub(super) fn ended(&self, why: &str) {
        if !self.is_ending.get() {
            self.kit.reporter.fail(why);
        }
    }

    /// The whole configuration, of what is set.
    fn config(&self, set: Json) -> Result<Json, String> {
        let set: Option<BTreeMap<Name, Value>> =
            serde_json::from_value(set).map_err(|why| why.to_string())?;
        let set = set.unwrap_or_default();
        match set.keys().find(|key| !self.program.config.contains_key(*key)) {
            Some(key) => Err(format!("config of module.yaml has no key {key}")),
            None => Ok(json!(self.program.configured(&set))),
        }
    }

    pub(super) async fn initialize(self: &Rc<Self>, config: Json) -> Result<(), String> {
        let params = json!({
            "protocol": [PROTOCOL, PROTOCOL],
            "node": self.kit.node,
            "data": self.kit.data.to_string_lossy(),
            "config": self.config(config)?,
            "parallel": self.turns.available_permits(),
            "lineBytesMax": LINE_BYTES_MAX,
        });
        let answer: Json = self.ask("initialize", params, LOOK_TIMEOUT).await?;
        if answer["protocol"] != PROTOCOL {
            return Err(format!(
                "it speaks protocol {}, and this agent {PROTOCOL}",
                answer["protocol"]
            ));
        }
        self.spawn(self.clone().ping());
        Ok(())
    }

    async fn ping(self: Rc<Self>) {
        let all = self.program.spec.parallel.unwrap_or(1);
        loop {
            sleep(PING_EVERY).await;
            self.log.flush();
            if self.turns.available_permits() == all {
                let _turn = self.turns.acquire().await;
                // An error is a sign of life too.
                drop(self.ask::<IgnoredAny>("ping", json!({}), PING_TIMEOUT).await);
            }
        }
    }

    pub(super) async fn configure(self: Rc<Self>, config: Json) -> Result<(), ConfigureError> {
        let params = json!({ "config": self.config(config).map_err(ConfigureError::Invalid)? });
        let turn = timeout(TURN_TIMEOUT, self.turns.acquire()).await;
        let _turn = turn.map_err(|_| ConfigureError::Start("the program is busy".to_owned()))?;
        self.ask::<IgnoredAny>("configure", params, PING_TIMEOUT)
            .await
            .map(drop)
            .map_err(ConfigureError::Invalid)
    }

    pub(super) async fn shutdown(self: Rc<Self>, why: Stopping) {
        self.is_ending.set(true);
        let params = json!({ "why": if why == Stopping::Node { "node" } else { "module" } });
        // Its attempts are cancelled, and have a second to end.
        let all = u32::try_from(self.program.spec.parallel.unwrap_or(1)).unwrap_or(1);
        if let Ok(_turns) = timeout(TURN_TIMEOUT / 2, self.turns.acquire_many(all)).await {
            drop(self.ask::<IgnoredAny>("shutdown", params, TURN_TIMEOUT).await);
        }
    }
}
