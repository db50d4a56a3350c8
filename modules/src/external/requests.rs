//! What a program says unasked, and what it asks of the agent.

use std::{rc::Rc, time::Duration};

use kraken_actors::module::reach::{ReachError, Watch, Write};
use kraken_engine::model::{
    id::{Name, Revision, Uid},
    object::{Labels, ObjectRef},
    path::Path,
    selector::Selector,
    state::State,
    value::Value,
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value as Json, json};
use tokio_util::sync::CancellationToken;

use super::{
    session::Session,
    wire::{Ended, Failure, Seen, Shown},
};

/// Requests and watches of a program that may be open.
const REQUESTS_MAX: usize = 32;
/// How long a secret is given out without asking a member again.
const SECRET_AGE: Duration = Duration::from_secs(5);
/// Codes of errors: ours, and those of JSON-RPC 2.0, 5.1.
const REFUSED: i64 = 1;
const UNAVAILABLE: i64 = 2;
const NO_METHOD: i64 = -32_601;
const WRONG_PARAMS: i64 = -32_602;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
enum Notice {
    Observe {
        uid: Uid,
        seen: Seen,
        #[serde(default)]
        age_ms: u64,
    },
    Progress {
        attempt: String,
        text: String,
    },
    Ended(Ended),
    Unwatch {
        watch: Json,
    },
    Event {
        uid: Uid,
        text: String,
    },
    Log {
        text: String,
    },
    Metric {
        name: String,
        /// JSON writes null for what is no number.
        value: Option<f64>,
    },
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
enum Request {
    Secret { name: String },
    Watch { kind: Name, selector: Option<Selector> },
    Write { ops: Vec<Op> },
    Propose { uid: Uid, path: Path, value: Option<Value>, why: String },
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Op {
    kind: Name,
    namespace: Option<Name>,
    name: Name,
    #[serde(default)]
    labels: Labels,
    #[serde(default)]
    cfg: State,
    #[serde(default)]
    delete: bool,
    expect: Option<Revision>,
}

impl From<Op> for Write {
    fn from(Op { kind, namespace, name, labels, cfg, delete, expect }: Op) -> Self {
        Self {
            object: ObjectRef { kind, namespace, name },
            content: (!delete).then_some((labels, cfg)),
            expect,
        }
    }
}

impl From<ReachError> for Failure {
    fn from(error: ReachError) -> Self {
        let code = if matches!(error, ReachError::Refused(_)) { REFUSED } else { UNAVAILABLE };
        Self { code, message: error.to_string() }
    }
}

/// The variant that a method names; `None` if there is none.
fn read<T: DeserializeOwned>(method: &str, params: &str) -> serde_json::Result<Option<T>> {
    match serde_json::from_str(&format!("{{{}:{params}}}", json!(method))) {
        Err(why) if why.to_string().starts_with("unknown variant") => Ok(None),
        read => read.map(Some),
    }
}

impl Session {
    /// While the node does not take it, nothing more is read.
    pub(super) async fn notice(&self, method: &str, params: &str) -> serde_json::Result<()> {
        let reporter = &self.kit.reporter;
        match read(method, params)? {
            Some(Notice::Observe { uid, seen, age_ms }) => {
                self.report(&reporter.look_since(Duration::from_millis(age_ms)), uid, seen).await;
            }
            Some(Notice::Progress { attempt, text }) => {
                if let Some(attempt) = self.attempts.id(&attempt) {
                    reporter.progress(&attempt, self.log.clean(&text)).await;
                }
            }
            Some(Notice::Unwatch { watch }) => {
                self.watches
                    .borrow_mut()
                    .remove(&watch.to_string())
                    .inspect(CancellationToken::cancel);
            }
            Some(Notice::Ended(ended)) => self.end_early(ended),
            Some(Notice::Event { uid, text }) => reporter.event(uid, self.log.clean(&text)).await,
            Some(Notice::Log { text }) => self.log.line(&text).await,
            Some(Notice::Metric { name, value }) => {
                if let Err(why) = reporter.metric(&name, value.unwrap_or(f64::NAN)) {
                    self.log.line(&format!("the metric {name} is dropped: {why}")).await;
                }
            }
            // It may be written for a later release.
            None => {
                self.log
                    .line(&format!("this agent does not support the notification {method}"))
                    .await;
            }
        }
        Ok(())
    }

    pub(super) async fn request(self: &Rc<Self>, id: Json, method: &str, params: &str) {
        let (code, message) = match read(method, params) {
            _ if self.requests.get() >= REQUESTS_MAX => {
                (UNAVAILABLE, format!("{REQUESTS_MAX} requests and watches are open"))
            }
            Ok(None) => (NO_METHOD, format!("there is no method {method}")),
            Err(why) => (WRONG_PARAMS, why.to_string()),
            Ok(Some(request)) => {
                let own = self.clone();
                self.requests.update(|open| open + 1);
                return drop(self.spawn(async move {
                    if let Some(answer) = own.serve(&id, request).await.transpose() {
                        own.respond(&id, answer.map_err(Failure::from)).await;
                    }
                    own.requests.update(|open| open - 1);
                }));
            }
        };
        self.respond(&id, Err(Failure { code, message })).await;
    }

    async fn respond(&self, id: &Json, answer: Result<Json, Failure>) {
        let (key, answer) =
            answer.map_or_else(|error| ("error", json!(error)), |result| ("result", result));
        self.connection.send(json!({ "jsonrpc": "2.0", "id": id, key: answer })).await;
    }

    /// `None`: a watch, which was answered when it began, is over.
    async fn serve(&self, id: &Json, request: Request) -> Result<Option<Json>, ReachError> {
        let members = self.kit.reporter.reach();
        let leak =
            || ReachError::Refused("it contains a secret, which everyone could read".to_owned());
        let revision = match request {
            Request::Secret { name } if !self.program.reach.has_secret(&name) => {
                return Err(ReachError::Refused(format!(
                    "{name} is not in reach.secrets of the module"
                )));
            }
            Request::Secret { name } => {
                let text = self.kit.reporter.secrets().text(&name, SECRET_AGE).await;
                let text = text.map_err(|why| ReachError::Unavailable(why.to_string()))?;
                let text = text.trim_end_matches(['\r', '\n']);
                self.log.hide(text);
                return Ok(Some(json!({ "text": text })));
            }
            Request::Watch { kind, selector } => {
                let watch = members.watch(kind.clone(), selector).await?;
                let end = self.watches.borrow_mut().entry(id.to_string()).or_default().clone();
                self.respond(id, Ok(json!({ "watch": id }))).await;
                let Some(why) = end.run_until_cancelled(self.follow(id, watch)).await else {
                    return Ok(None);
                };
                // It would go on with what is no longer so.
                return self.give_up(format!("its watch of {kind} has ended: {why}")).await;
            }
            Request::Write { ops }
                if ops.iter().any(|op| {
                    op.cfg.iter().any(|(_, it)| self.log.is_betrayed_by(it))
                        || op.labels.values().any(|it| self.log.betrays(it))
                }) =>
            {
                return Err(leak());
            }
            Request::Propose { value: Some(value), .. } if self.log.is_betrayed_by(&value) => {
                return Err(leak());
            }
            Request::Write { ops } => {
                members.write(ops.into_iter().map(Write::from).collect()).await?
            }
            Request::Propose { uid, path, value, why } => {
                members.propose(uid, path, value, &self.log.clean(&why)).await?
            }
        };
        Ok(Some(json!({ "revision": revision })))
    }

    async fn follow(&self, id: &Json, mut watch: Watch) -> ReachError {
        let (mut put, mut gone): (Vec<_>, _) = (watch.objects().cloned().collect(), Vec::new());
        loop {
            let objects: Vec<Shown<'_>> = put.iter().map(Shown::watched).collect();
            self.connection
                .notify("watched", json!({ "watch": id, "objects": objects, "gone": gone }))
                .await;
            match watch.changed().await {
                Ok(changes) => (put, gone) = (changes.put, changes.gone),
                Err(why) => return why,
            }
        }
    }
}
