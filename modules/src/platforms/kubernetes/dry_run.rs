//! The server-side dry run of a whole manifest.
//!
//! The API server checks each object against the cluster as it is, not as the objects before it
//! would leave it. An object that needs a new namespace or a new or changed definition therefore
//! waits, and is checked again once only those have been applied.

use hyper::Method;
use kraken_engine::model::workload::resource::{CRD, NAMESPACE, holds, text};
use serde_json::Value as Json;

use super::{
    api::{Error, JSON},
    deploy::Deployment,
    inventory::Inventory,
    job,
    object::{self, DRY_RUN, called, essence},
};

/// An object that has passed, and that applying would create or change.
#[derive(Clone, Copy)]
pub(super) struct Change<'a> {
    pub(super) object: &'a Json,
    pub(super) is_new: bool,
}

pub(super) struct DryRun<'a> {
    /// Objects that have not passed yet.
    waiting: Vec<&'a Json>,
    changes: Vec<Change<'a>>,
    has_webhooks: bool,
}

impl Change<'_> {
    fn must_precede(&self, object: &Json, kind: &str) -> bool {
        self.object["kind"] == kind && holds(self.object, object) && (self.is_new || kind == CRD)
    }

    /// Whether the server may have refused a later object only because this is not applied yet.
    fn explains(&self, why: &Error) -> bool {
        let (name, says) =
            (text(&self.object["metadata"]["name"]), |it: &str| why.text.contains(it));
        let kind = text(&self.object["kind"]);
        match kind {
            NAMESPACE => says("violates PodSecurity"),
            "Service" if says("already allocated") => !self.is_new,
            "ResourceQuota" => says(&format!("quota: {name}")),
            "PriorityClass" => says(&format!("no PriorityClass with name {name} ")),
            "StorageClass" if says("must support resize") => true,
            "RoleBinding" | "ClusterRoleBinding" => {
                let user = |subject: &Json| format!("{}\" cannot", text(&subject["name"]));
                self.object["subjects"]
                    .as_array()
                    .is_some_and(|all| all.iter().any(|it| says(&user(it))))
            }
            _ => {
                says(&format!("\"{name}\" not found"))
                    && why.text.to_lowercase().contains(&kind.to_lowercase())
            }
        }
    }
}

impl<'a> DryRun<'a> {
    pub(super) fn new(objects: &'a [Json]) -> Self {
        Self {
            waiting: objects.iter().collect(),
            changes: Vec::new(),
            has_webhooks: objects
                .iter()
                .any(|it| text(&it["kind"]).ends_with("WebhookConfiguration")),
        }
    }

    /// Takes the namespaces or definitions that objects wait for. The caller applies them.
    pub(super) fn take_prerequisites(&mut self, kind: &str) -> Vec<Change<'a>> {
        let is_needed =
            |it: &mut Change<'a>| self.waiting.iter().any(|object| it.must_precede(object, kind));
        self.changes.extract_if(.., is_needed).collect()
    }

    /// Checks every waiting object that can be checked now. Writes nothing to the cluster.
    pub(super) async fn check(
        &mut self,
        deployment: &Deployment<'_>,
        inventory: &mut Inventory,
    ) -> Result<(), Error> {
        let mut at = 0;
        while let Some(object) = self.waiting.get(at).copied() {
            match self.passes(deployment, inventory, object).await {
                Ok(false) => at += 1,
                Err(why) if !self.is_inconclusive(&why) => return Err(why.of(&called(object))),
                _ => {
                    self.waiting.remove(at);
                }
            }
        }
        Ok(())
    }

    fn is_inconclusive(&self, why: &Error) -> bool {
        why.text.contains("does not support dry run")
            // The manifest may be the one that repairs its own webhook.
            || self.has_webhooks && why.text.contains("failed calling webhook")
            || self.changes.iter().any(|it| it.explains(why))
    }

    /// `false` if the object has to wait.
    async fn passes(
        &mut self,
        deployment: &Deployment<'_>,
        inventory: &mut Inventory,
        object: &'a Json,
    ) -> Result<bool, Error> {
        let waits_for = |kind| self.changes.iter().any(|it| it.must_precede(object, kind));
        if object["metadata"]["annotations"][DRY_RUN] == "skip" {
            self.changes.push(Change { object, is_new: true });
            return Ok(true);
        }
        if waits_for(CRD) {
            return Ok(false);
        }
        let (api, view) = (deployment.api, deployment.view);
        let path = api.require_path(object).await?;
        if waits_for(NAMESPACE) && path.split('/').nth_back(3) == Some("namespaces") {
            return validate_elsewhere(deployment, object).await.map(|()| false);
        }
        let live = api.get(&path).await?;
        if deployment.admit(inventory, &path, object, live.as_ref())? {
            let sent = object::leaving(object, live.as_ref(), view.cfg.texts("/leave"));
            let applied = match (api.apply(&path, &sent, true).await, &live) {
                (Err(why), Some(live)) if job::needs_recreation(object, &why) => {
                    job::check_ended(live)?;
                    return validate_elsewhere(deployment, object).await.map(|()| true);
                }
                (applied, _) => applied?,
            };
            let content =
                |it: &Json| if object["kind"] == CRD { it["spec"].clone() } else { essence(it) };
            if live.as_ref().map(content) != Some(content(&applied)) {
                self.changes.push(Change { object, is_new: live.is_none() });
            }
        }
        Ok(true)
    }
}

/// Validates an object that cannot be created yet, in the namespace of the kubeconfig.
/// Name conflicts and admission policies there say nothing about the object, and are ignored.
async fn validate_elsewhere(deployment: &Deployment<'_>, object: &Json) -> Result<(), Error> {
    let (api, mut object) = (deployment.api, object.clone());
    object["metadata"]["namespace"] = "".into();
    let path = api.require_path(&object).await?;
    let (collection, _) = path.rsplit_once('/').unwrap_or_default();
    let path = format!("{collection}?dryRun=All&fieldValidation=Strict");
    match api.ask(Method::POST, &path, JSON, Some(&object)).await {
        Err(why) if why.is_invalid() && !why.text.contains(" denied ") => Err(why),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_refusal_that_an_earlier_object_resolves_is_ignored() {
        for (kind, message, expected) in [
            ("ServiceAccount", r#"403 forbidden: serviceaccount "web" not found"#, true),
            ("ServiceAccount", r#"403 forbidden: serviceaccount "wbe" not found"#, false),
            ("ServiceAccount", r#"404 namespaces "web" not found"#, false),
            ("Role", r#"404 roles.rbac.authorization.k8s.io "web" not found"#, true),
            ("ResourceQuota", "403 forbidden: exceeded quota: web, requested: pods=1", true),
            ("ConfigMap", "422 spec.selector: Invalid value: field is immutable", false),
        ] {
            let object = &json!({ "kind": kind, "metadata": { "name": "web" } });
            let change = Change { object, is_new: true };
            assert_eq!(change.explains(&message.to_owned().into()), expected, "{message}");
        }
    }
}
