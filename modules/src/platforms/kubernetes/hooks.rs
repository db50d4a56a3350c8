//! The complete and shutdown hooks. Variables and paths have Krake's names, so that images that
//! were built for it work unchanged.

use std::{sync::Arc, time::Duration};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use hyper::Request;
use kraken_actors::module::{ObjectView, secrets::Secrets};
use kraken_engine::model::{
    id::Name,
    workload::{
        APPLICATION, HOOK_SECRET_PREFIX,
        hooks::{self, CONFIRMED},
        resource::text,
    },
};
use rcgen::{CertificateParams, KeyPair, PKCS_ED25519};
use serde_json::{Value as Json, json};
use sha2::{Digest as _, Sha256};
use tokio::time::{sleep, timeout};

use super::{
    api::Error,
    deploy::{Deployment, PAUSE},
    inventory::Inventory,
    object,
};
use crate::runtime::{secrets::AGE_FOR_LOOKS, web::Web};

/// The status of the error for a shutdown that was not confirmed. No server sends it.
pub(super) const GAVE_UP: u16 = 1;

/// One hook of one placement.
pub(super) struct Hook {
    name: &'static str,
    /// The name of the Secret that holds the rest.
    secret: String,
    url: String,
    token: String,
    ca: String,
    /// A client certificate and its key, in PEM.
    identity: Option<[String; 2]>,
}

/// What precedes the seed of an Ed25519 key in PKCS #8 (RFC 8410).
const ED25519_PREFIX: [u8; 16] = [48, 46, 2, 1, 0, 48, 5, 6, 3, 43, 101, 112, 4, 34, 4, 32];

/// Krake's sample hook verifies the server only if it finds a client certificate. This one grants
/// nothing. With Ed25519 every node derives the same bytes from a token, so it never drifts.
fn identity(token: &str) -> Result<[String; 2], rcgen::Error> {
    let der = [&ED25519_PREFIX[..], &Sha256::digest(format!("certificate {token}"))].concat();
    let key = KeyPair::from_pkcs8_der_and_sign_algo(&der.as_slice().into(), &PKCS_ED25519)?;
    let certificate = CertificateParams::default().self_signed(&key)?;
    let pem = |label: &str, der: &[u8]| {
        let lines: Vec<_> = der.chunks(48).map(|it| BASE64_STANDARD.encode(it)).collect();
        format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", lines.join("\n"))
    };
    Ok([pem("CERTIFICATE", certificate.der()), pem("PRIVATE KEY", &der)])
}

fn secret_name(placement: &ObjectView, hook: &str) -> String {
    format!("{HOOK_SECRET_PREFIX}{}.{hook}", placement.uid)
}

/// The hooks of a placement, with their tokens.
pub(super) async fn load(placement: &ObjectView, secrets: &Secrets) -> Result<Vec<Hook>, Error> {
    let mut all = Vec::new();
    for name in hooks::enabled(&placement.cfg) {
        let derived = Box::pin(secrets.derived(&secret_name(placement, name), AGE_FOR_LOOKS)).await;
        let derived = derived.map_err(|why| why.to_string())?;
        let (token, ca) = derived.split_once('\n').unwrap_or_default();
        let base = placement.cfg_text(hooks::URL).unwrap_or_default().trim_end_matches('/');
        let namespace = placement.key.namespace.as_ref().map_or("", Name::as_str);
        let application =
            placement.key.name.as_str().rsplit_once('-').map_or(APPLICATION, |it| it.0);
        let identity = placement.cfg.is_true(hooks::CERTIFICATE).then(|| identity(token));
        all.push(Hook {
            name,
            identity: identity.transpose().map_err(|why| why.to_string())?,
            secret: format!("kraken-{name}-{}", placement.uid),
            url: format!(
                "{base}/kubernetes/namespaces/{namespace}/applications/{application}/{name}"
            ),
            token: token.to_owned(),
            ca: ca.to_owned(),
        });
    }
    Ok(all)
}

pub(super) fn forget(placement: &ObjectView, secrets: &Secrets) {
    hooks::enabled(&placement.cfg).for_each(|it| secrets.forget(&secret_name(placement, it)));
}

fn pod_spec(object: &mut Json) -> Option<&mut Json> {
    let pointer = match text(&object["kind"]) {
        "Pod" => "/spec",
        "CronJob" => "/spec/jobTemplate/spec/template/spec",
        "Deployment"
        | "StatefulSet"
        | "DaemonSet"
        | "ReplicaSet"
        | "ReplicationController"
        | "Job" => "/spec/template/spec",
        _ => return None,
    };
    object.pointer_mut(pointer).filter(|spec| spec["containers"].is_array())
}

/// Adds an item to a list, in place of one with the same name.
fn add(parent: &mut Json, list: &str, item: Json) {
    let Some(parent) = parent.as_object_mut() else { return };
    match parent.entry(list).or_insert(Json::Null) {
        Json::Array(items) => {
            items.retain(|it| it["name"] != item["name"]);
            items.push(item);
        }
        list @ Json::Null => *list = json!([item]),
        _ => {}
    }
}

impl Hook {
    /// Gives every container the hook's URL, token and CA.
    pub(super) fn inject(&self, objects: &mut Vec<Json>) {
        let (name, mut namespaces) = (self.name, std::collections::BTreeSet::new());
        let volume = format!("kraken-{name}");
        let mut files = vec![json!({ "key": "ca", "path": "ca-bundle.pem" })];
        let mut data = json!({ "url": self.url, "token": self.token, "ca": self.ca });
        for (key, pem) in ["cert", "key"].into_iter().zip(self.identity.iter().flatten()) {
            files.push(json!({ "key": key, "path": format!("{key}.pem") }));
            data[key] = pem.as_str().into();
        }
        for object in objects.iter_mut() {
            let namespace = text(&object["metadata"]["namespace"]).to_owned();
            let Some(spec) = pod_spec(object) else { continue };
            let source = json!({ "secretName": self.secret, "items": files });
            add(spec, "volumes", json!({ "name": volume, "secret": source }));
            for container in spec["containers"].as_array_mut().into_iter().flatten() {
                for key in ["url", "token"] {
                    let variable = format!("krake_{name}_{key}").to_uppercase();
                    let source = json!({ "secretKeyRef": { "name": self.secret, "key": key } });
                    add(container, "env", json!({ "name": variable, "valueFrom": source }));
                }
                let folder = format!("/etc/krake_{name}_cert");
                add(container, "volumeMounts", json!({ "name": volume, "mountPath": folder }));
            }
            namespaces.insert(namespace);
        }
        objects.extend(namespaces.into_iter().map(|namespace| {
            json!({
                    "apiVersion": "v1", "kind": "Secret",
                    "metadata": { "name": self.secret, "namespace": namespace },
                    "stringData": data,
            })
        }));
        object::sort(objects);
    }
}

fn shutdown_service(objects: &[Json]) -> Option<&Json> {
    objects.iter().find(|it| {
        it["kind"] == "Service"
            && it["metadata"]["name"] == "shutdown"
            && matches!(text(&it["spec"]["type"]), "NodePort" | "LoadBalancer")
    })
}

impl Deployment<'_> {
    pub(super) fn check_hooks(&self, objects: &[Json]) -> Result<(), Error> {
        if self.view.cfg(hooks::SHUTDOWN).is_some() && shutdown_service(objects).is_none() {
            let why = "hooks/shutdown needs a NodePort or LoadBalancer Service named shutdown";
            return Err(Error { status: 422, text: why.to_owned() });
        }
        Ok(())
    }

    /// Asks the application to shut down, and waits until `latest` shows that it has confirmed.
    pub(super) async fn shut_down(
        &self,
        latest: impl Fn() -> Arc<ObjectView>,
    ) -> Result<(), Error> {
        let is_confirmed = || latest().cfg.is_true(CONFIRMED);
        let Some(strategy) = self.view.cfg_text(hooks::SHUTDOWN).filter(|_| !is_confirmed()) else {
            return Ok(());
        };
        let objects = self.objects()?;
        let Some(service) = shutdown_service(&objects) else { return Ok(()) };
        let was_deployed = !Inventory::load(self.api, self.view).await?.digest.is_empty();
        let live = self.api.find(service).await?.filter(|it| was_deployed && self.is_ours(it));
        let Some(address) = live.and_then(|it| object::address(&it, self.api.host())) else {
            return Ok(());
        };
        let (tries, grace_ms) = hooks::shutdown_budget(&self.view.cfg);
        let (web, mut cause) = (Web::new(), "no response".to_owned());
        for _ in 0..tries {
            let request = async {
                let put = Request::put(format!("http://{address}/shutdown")).body(<_>::default());
                cause = web.open(put).await.map_or_else(|why| why, |it| it.head.status.to_string());
                std::future::pending::<()>().await;
            };
            let confirmation = async {
                while !is_confirmed() {
                    sleep(PAUSE).await;
                }
            };
            tokio::select! {
                () = request => {}
                confirmed = timeout(Duration::from_millis(grace_ms), confirmation) => {
                    if confirmed.is_ok() {
                        return Ok(());
                    }
                }
            }
        }
        let why = format!("it has not confirmed its shutdown ({tries} tries; {address}: {cause})");
        if strategy == "DELETE" {
            self.reporter.event(self.view.uid, format!("{why}, and is removed anyway")).await;
            return Ok(());
        }
        let text =
            format!("{why}; retry, or delete its Service shutdown and retry to skip the hook");
        Err(Error { status: GAVE_UP, text })
    }
}
