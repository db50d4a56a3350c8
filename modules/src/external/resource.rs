//! A resource type whose methods are requests to a program.

use std::{rc::Rc, time::Duration};

use kraken_actors::module::{
    Resource,
    resource::{Actual, Instance, Refresh, Result, Saved, Values},
};
use kraken_engine::model::value::Value;
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::session::{LOOK_TIMEOUT, Session};

/// Most instances of one request.
const INSTANCES_MAX: usize = 256;

pub(super) struct ProgramResource {
    pub(super) session: Rc<Session>,
    /// How long a change may take.
    pub(super) timeout: Duration,
}

#[derive(Deserialize)]
struct Answers {
    results: Vec<Answer>,
}

/// The result for one instance.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Answer {
    error: Option<String>,
    exists: Option<bool>,
    settings: std::collections::BTreeMap<String, Option<Value>>,
    drift: Vec<String>,
    urgent: bool,
    saved: Saved,
}

impl ProgramResource {
    /// `extra` has further fields of each instance.
    async fn ask(
        &self,
        action: &str,
        all: &[Instance],
        extra: &Json,
    ) -> Result<Vec<Result<Answer>>> {
        let (session, mut results) = (&self.session, Vec::new());
        let within = if matches!(action, "observe" | "save") { LOOK_TIMEOUT } else { self.timeout };
        let show = |it: &Instance| {
            json!({
                "name": it.name, "identity": it.identity, "present": it.is_present,
                "settings": it.settings, "saved": extra["saved"], "how": extra["how"],
            })
        };
        for part in all.chunks(INSTANCES_MAX) {
            let _turn = session.turns.acquire().await;
            let params =
                json!({ "action": action, "instances": part.iter().map(show).collect::<Json>() });
            let answers: Answers = session.ask("resource", params, within).await?;
            if answers.results.len() != part.len() {
                return Err(
                    format!("the program has not answered {action} for each instance").into()
                );
            }
            let read = |mut it: Answer| {
                it.error.take().map_or(Ok(it), |why| Err(session.log.clean(&why).into()))
            };
            results.extend(answers.results.into_iter().map(read));
        }
        Ok(results)
    }

    async fn ask_one(&self, action: &str, instance: &Instance, extra: Json) -> Result<Answer> {
        self.ask(action, std::slice::from_ref(instance), &extra).await?.swap_remove(0)
    }
}

fn actual(answer: Answer) -> Result<Actual> {
    let exists = answer.exists.ok_or("the program has not said whether it exists")?;
    let settings = answer.settings.into_iter().filter_map(|(key, value)| Some((key, value?)));
    Ok(Actual::new(exists, settings.collect()).drift(answer.drift).urgent(answer.urgent))
}

impl Resource for ProgramResource {
    type Settings = Values;

    async fn observe(&self, instance: &Instance) -> Result<Actual> {
        actual(self.ask_one("observe", instance, Json::Null).await?)
    }

    async fn observe_all(&self, all: &[Instance]) -> Result<Vec<Result<Actual>>> {
        Ok(self.ask("observe", all, &Json::Null).await?.into_iter().map(|it| actual(it?)).collect())
    }

    async fn apply(&self, instance: &Instance) -> Result {
        self.ask_one("apply", instance, Json::Null).await.map(drop)
    }

    async fn apply_all(&self, all: &[Instance]) -> Vec<Result> {
        match self.ask("apply", all, &Json::Null).await {
            Ok(results) => results.into_iter().map(|it| it.map(drop)).collect(),
            Err(why) => all.iter().map(|_| Err(why.to_string().into())).collect(),
        }
    }

    async fn save(&self, instance: &Instance) -> Result<Saved> {
        Ok(self.ask_one("save", instance, Json::Null).await?.saved)
    }

    async fn restore(&self, instance: &Instance, saved: &Saved) -> Result {
        self.ask_one("restore", instance, json!({ "saved": saved })).await.map(drop)
    }

    async fn refresh(&self, instance: &Instance, how: Refresh) -> Result {
        self.ask_one("refresh", instance, json!({ "how": how.as_str() })).await.map(drop)
    }

    async fn recover(&self, instance: &Instance) -> Result {
        self.ask_one("recover", instance, Json::Null).await.map(drop)
    }
}
