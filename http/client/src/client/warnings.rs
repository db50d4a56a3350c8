//! Passes the warnings in replies to writes and plans on to the client's user.

use std::sync::Arc;

use serde::Deserialize;

use super::{Answer, Client};

/// Receives each warning.
pub(super) type Handler = Arc<dyn Fn(&str) + Send + Sync>;

#[derive(Deserialize)]
struct Reply {
    warnings: Vec<String>,
}

impl Client {
    /// A client that calls `handler` with each warning in the reply to a write, a plan or a list.
    #[must_use]
    pub fn on_warning(self, handler: impl Fn(&str) + Send + Sync + 'static) -> Self {
        Self { on_warning: Some(Arc::new(handler)), ..self }
    }

    pub(super) fn warn_of(&self, answer: &Answer) {
        if self.on_warning.is_some()
            && let Ok(Reply { warnings }) = answer.json()
        {
            self.warn(&warnings);
        }
    }

    pub(super) fn warn(&self, warnings: &[String]) {
        let Some(handler) = &self.on_warning else { return };
        for warning in warnings {
            handler(warning);
        }
    }
}
