//! The permissions needed to run commands on a node and to read its logs.

use std::sync::Arc;

use super::paths::{names_machine, names_secret};
use crate::{
    model::{
        command::Refusal,
        object::Object,
        security::{Verb, View},
    },
    store::{Store, access::forbidden},
};

impl Store {
    /// A command can do all that the agent can, and a log can contain any secret of its node.
    pub fn permit_shell(&self, node: &Arc<Object>) -> Result<(), Refusal> {
        let view: Option<&View> = self.view.as_deref();
        let Some(view) = view.filter(|view| !view.is_admin()) else { return Ok(()) };
        let key = &node.key;
        let refuse =
            |why: &str| Err(forbidden(view, &format!("run commands or read logs on {key}{why}")));
        for verb in [Verb::Run, Verb::Update] {
            let mut grants = view.grants.iter().filter(|it| it.reaches(verb, key, &node.labels));
            if !grants.any(|it| it.rule.paths.is_empty() && it.rule.except.is_empty()) {
                return refuse(&format!(" without the verb {verb} on all of its paths"));
            }
        }
        if self.is_on_member(node) {
            return refuse(": on a member only an admin may");
        }
        for (path, secret) in self.enforced(node).cfg.iter() {
            if names_secret(&self.catalog, key, path)
                && !names_machine(key, path)
                && view.on_secret(Verb::Use, secret.as_str().unwrap_or_default()).is_none()
            {
                return refuse(&format!(" without the use of its secret {secret}"));
            }
        }
        Ok(())
    }
}
