//! What a module may tell the agent of its node, and ask of it.

use std::{
    cell::{Cell, OnceCell, RefCell},
    collections::BTreeMap,
    future::poll_fn,
    path::Path,
    rc::Rc,
    time::Duration,
};

use serde::Serialize;
use serde_json::{Value, json};
use tokio::{
    sync::{Notify, mpsc, oneshot, watch},
    task::{JoinError, JoinSet},
};

use crate::{Error, Object, Seen};

type Objects = BTreeMap<String, Object>;

/// The agent of the node. Cheap to clone.
#[derive(Clone)]
pub struct Agent {
    lines: mpsc::Sender<Vec<u8>>,
    pub(crate) state: Rc<State>,
}

#[derive(Default)]
pub(crate) struct State {
    /// The node, and the module's folder.
    pub(crate) place: OnceCell<(String, String)>,
    pub(crate) waiting: RefCell<BTreeMap<u64, oneshot::Sender<Result<Value, Error>>>>,
    pub(crate) watches: RefCell<BTreeMap<u64, watch::Sender<Objects>>>,
    pub(crate) tasks: RefCell<JoinSet<()>>,
    spawned: Notify,
    count: Cell<u64>,
}

/// Labels and Cfg of the objects of a kind, kept up to date until this is dropped.
pub struct Watch(watch::Receiver<Objects>);

impl Watch {
    /// All of them: at once the first time, then after each change.
    pub async fn next(&mut self) -> Result<Vec<Object>, Error> {
        self.0.changed().await?;
        Ok(self.0.borrow_and_update().values().cloned().collect())
    }
}

impl Agent {
    pub(crate) fn new(lines: mpsc::Sender<Vec<u8>>) -> Self {
        Self { lines, state: Rc::default() }
    }

    /// The name of the node.
    pub fn node(&self) -> &str {
        self.state.place.get().map_or("", |(node, _)| node)
    }

    /// A folder of the module's own, which outlives restarts and releases.
    pub fn data(&self) -> &Path {
        Path::new(self.state.place.get().map_or("", |(_, data)| data))
    }

    /// Runs something beside the requests, for as long as the module runs. A panic in it ends the
    /// module, which the agent starts again.
    pub fn spawn(&self, work: impl Future<Output = ()> + 'static) {
        self.state.tasks.borrow_mut().spawn_local(work);
        self.state.spawned.notify_one();
    }

    /// Waits for the end of something that was spawned. Cancel safe.
    pub(crate) async fn next_end(&self) -> Result<(), JoinError> {
        loop {
            match poll_fn(|context| self.state.tasks.borrow_mut().poll_join_next(context)).await {
                Some(ended) => return ended,
                None => self.state.spawned.notified().await,
            }
        }
    }

    /// Reports unasked what a look has shown that began `age` ago.
    pub async fn observe(&self, object: &Object, seen: &Seen, age: Duration) {
        self.notify(
            "observe",
            json!({ "uid": object.uid, "seen": seen, "ageMs": age.as_millis() }),
        )
        .await;
    }

    /// Puts something on the record of an object.
    pub async fn event(&self, object: &Object, text: &str) {
        self.notify("event", json!({ "uid": object.uid, "text": text })).await;
    }

    /// Writes to the module's log.
    pub async fn log(&self, text: &str) {
        self.notify("log", json!({ "text": text })).await;
    }

    /// Sets a metric.
    pub async fn metric(&self, name: &str, value: f64) {
        self.notify("metric", json!({ "name": name, "value": value })).await;
    }

    /// Opens a secret that is in `reach.secrets`.
    pub async fn secret(&self, name: &str) -> Result<String, Error> {
        let answer = self.ask(self.number(), "secret", json!({ "name": name })).await?;
        Ok(answer["text"].as_str().unwrap_or_default().to_owned())
    }

    /// Follows the objects of a kind that is in `reach.watches` or `reach.owns`.
    pub async fn watch(&self, kind: &str, selector: Option<&str>) -> Result<Watch, Error> {
        let (id, (objects, watch)) = (self.number(), watch::channel(Objects::new()));

        self.state.watches.borrow_mut().insert(id, objects.clone());
        let agent = self.clone();
        self.spawn(async move {
            objects.closed().await;
            agent.state.watches.borrow_mut().remove(&id);
            agent.notify("unwatch", json!({ "watch": id })).await;
        });
        self.ask(id, "watch", json!({ "kind": kind, "selector": selector })).await?;
        Ok(Watch(watch))
    }

    /// Writes objects of a kind that is in `reach.owns`, all or none, and returns the revision.
    /// Each has `kind` and `name`, then `cfg` or `delete`, and may have `labels` and `expect`.
    pub async fn write(&self, ops: &[Value]) -> Result<u64, Error> {
        let answer = self.ask(self.number(), "write", json!({ "ops": ops })).await?;
        Ok(answer["revision"].as_u64().unwrap_or_default())
    }

    /// Decides a path that is in `reach.proposes`. Null unsets it.
    pub async fn propose(
        &self,
        object: &Object,
        path: &str,
        value: Value,
        why: &str,
    ) -> Result<(), Error> {
        let params = json!({ "uid": object.uid, "path": path, "value": value, "why": why });
        self.ask(self.number(), "propose", params).await.map(drop)
    }

    fn number(&self) -> u64 {
        self.state.count.replace(self.state.count.get() + 1)
    }

    async fn ask(&self, id: u64, method: &str, params: Value) -> Result<Value, Error> {
        let (answer, answered) = oneshot::channel();
        self.state.waiting.borrow_mut().insert(id, answer);
        self.send(&json!({ "jsonrpc": "2.0", "id": id, "method": method, "params": params })).await;
        answered.await?
    }

    pub(crate) async fn notify(&self, method: &str, params: Value) {
        self.send(&json!({ "jsonrpc": "2.0", "method": method, "params": params })).await;
    }

    pub(crate) async fn send(&self, message: &impl Serialize) {
        let mut line = serde_json::to_vec(message).unwrap_or_default();
        line.push(b'\n');
        // Without an agent the module is about to end.
        drop(self.lines.send(line).await);
    }
}
