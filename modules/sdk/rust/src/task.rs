//! One attempt at a mutation.

use std::{collections::BTreeMap, time::Duration};

use serde::Deserialize;
use serde_json::{Value, json};
use tokio::{sync::watch, time::timeout};

use crate::{Agent, Object, error::Error};

/// The end of an attempt, as the protocol has it.
pub(crate) fn as_sent(outcome: &Result<(), Error>) -> Value {
    outcome.as_ref().err().map_or(json!({}), |error| json!(error))
}

#[derive(Deserialize)]
pub(crate) struct Item {
    pub(crate) attempt: String,
    bindings: Vec<String>,
    to: BTreeMap<String, Value>,
    object: Object,
}

/// One attempt at a mutation of one object.
pub struct Task {
    pub(crate) mutation: String,
    pub(crate) item: Item,
    pub(crate) cancelled: watch::Receiver<bool>,
    pub(crate) agent: Agent,
}

impl Task {
    /// The name of the mutation.
    pub fn mutation(&self) -> &str {
        &self.mutation
    }

    /// The object.
    pub fn object(&self) -> &Object {
        &self.item.object
    }

    /// What the stars of the mutation's paths stand for.
    pub fn bindings(&self) -> &[String] {
        &self.item.bindings
    }

    /// The value to which the mutation leads a path; null if it does not change it.
    pub fn to(&self, path: &str) -> &Value {
        self.item.to.get(path).unwrap_or(&Value::Null)
    }

    /// The agent.
    pub fn agent(&self) -> &Agent {
        &self.agent
    }

    /// Tells people how far it is.
    pub async fn progress(&self, text: &str) {
        self.agent.notify("progress", json!({ "attempt": self.item.attempt, "text": text })).await;
    }

    /// Ends it before the rest of its batch. The answer for the batch still lists it.
    pub async fn end(&self, outcome: &Result<(), Error>) {
        let mut ended = as_sent(outcome);
        ended["attempt"] = self.item.attempt.as_str().into();
        self.agent.notify("ended", ended).await;
    }

    /// Whether it was cancelled, or is late. It then has a second to end.
    pub fn is_cancelled(&self) -> bool {
        *self.cancelled.borrow()
    }

    /// Waits. Fails as soon as the attempt is cancelled, or is late.
    pub async fn sleep(&self, time: Duration) -> Result<(), Error> {
        match timeout(time, self.cancelled.clone().wait_for(|is| *is)).await {
            Ok(_) => Err(Error::cancelled()),
            Err(_) => Ok(()),
        }
    }

    /// Asks each second until something holds.
    pub async fn until(&self, mut holds: impl FnMut() -> Result<bool, Error>) -> Result<(), Error> {
        while !holds()? {
            self.sleep(Duration::from_secs(1)).await?;
        }
        Ok(())
    }
}
