//! Krake's clouds and infrastructure providers.
//!
//! A cloud becomes a provider with the module `im`. An infrastructure provider is only a URL and a
//! login, so it is kept as a secret, and copied into the secret of each of its clouds.

use kraken_engine::model::{
    id::Name,
    object::{Labels, Object, ObjectRef},
    state::State,
    time::Millis,
    workload::{
        PROVIDER, SERVES,
        provider::OF_CLUSTERS,
        resource::{items, text},
    },
};
use kraken_types::{json::from_json, time};
use serde_json::{Value as Json, json};

use super::{ANNOTATION, name, number};

/// The secrets of infrastructure providers begin with this.
pub const MANAGER_PREFIX: &str = "krake.im.";
const CLOUD_PREFIX: &str = "krake.cloud.";

/// The name that a resource has here. A global one has no namespace.
pub fn stem(namespace: Option<&str>, resource: &str) -> Result<Name, String> {
    name(&namespace.map_or_else(|| resource.to_owned(), |it| format!("{it}.{resource}")))
}

/// The secret of an infrastructure provider.
pub fn manager_secret(namespace: Option<&str>, resource: &str) -> Result<Name, String> {
    name(&format!("{MANAGER_PREFIX}{}", stem(namespace, resource)?))
}

/// The secret of the provider that a cloud becomes.
pub fn cloud_secret(provider: &Name) -> Result<Name, String> {
    name(&format!("{CLOUD_PREFIX}{provider}"))
}

/// One line of an authorization file of Infrastructure Manager.
fn line(fields: &[(&str, &str)]) -> Result<String, String> {
    let field = |&(key, value): &(&str, &str)| {
        // It would read `file(..)` from its own disk, and splits the header at `\n`.
        let is_special =
            value.starts_with("file(") || value.contains("\\n") || value.trim() != value;
        let quote = ['"', '\''].into_iter().find(|it| !value.contains(*it));
        match quote
            .filter(|_| !is_special && value.chars().all(|it| it.is_ascii() && !it.is_control()))
        {
            _ if value.is_empty() => Err(format!("{key} is missing")),
            Some(quote) => Ok(format!("{key} = {quote}{value}{quote}")),
            None => Err(format!(
                "Infrastructure Manager cannot take this {key}; choose one of plain ASCII, \
                 with one kind of quotes at most"
            )),
        }
    };
    Ok(fields.iter().map(field).collect::<Result<Vec<_>, _>>()?.join("; "))
}

/// The line with the login at an infrastructure provider.
pub fn manager_line(manager: &Json) -> Result<String, String> {
    let (im, kind) = (&manager["spec"]["im"], ("type", "InfrastructureManager"));
    match im["token"].as_str() {
        Some(token) => line(&[kind, ("token", token)]),
        None => {
            line(&[kind, ("username", text(&im["username"])), ("password", text(&im["password"]))])
        }
    }
}

/// A resource as it is stored, with the metadata that the server adds.
fn stored(
    kind: &str,
    resource: &Json,
    (namespace, now): (Option<&str>, Millis),
    before: Option<&Json>,
) -> Json {
    let (metadata, now) = (&resource["metadata"], json!(time::format(now)));
    let kind = if namespace.is_some() { kind.to_owned() } else { format!("Global{kind}") };
    let created = before.map_or(&now, |it| &it["metadata"]["created"]);
    json!({
        "api": "infrastructure", "kind": kind, "spec": resource["spec"],
        "metadata": {
            "name": metadata["name"], "namespace": namespace, "labels": {}, "uid": null,
            "created": created, "modified": now, "deleted": null, "finalizers": [], "owners": [],
        },
    })
}

/// Checks an infrastructure provider, and returns the value of its secret.
pub fn read_manager(
    resource: &Json,
    at: (Option<&str>, Millis),
    before: Option<&Json>,
) -> Result<Json, String> {
    let spec = &resource["spec"];
    if spec["type"] != OF_CLUSTERS || !text(&spec["im"]["url"]).starts_with("http") {
        return Err("spec needs the type im, and a URL at im.url".to_owned());
    }
    let mut manager = stored("InfrastructureProvider", resource, at, before);
    // A client cannot send back what it was not shown.
    for key in ["password", "token"].into_iter().filter(|it| spec["im"][it].is_null()) {
        manager["spec"]["im"][key] = before.map_or(Json::Null, |it| it["spec"]["im"][key].clone());
    }
    manager_line(&manager).map(|_| manager)
}

/// An infrastructure provider without its credentials.
pub fn show_manager(manager: &Json) -> Json {
    let im = &manager["spec"]["im"];
    let im =
        json!({ "url": im["url"], "username": im["username"], "password": null, "token": null });
    json!({
        "api": manager["api"], "kind": manager["kind"], "metadata": manager["metadata"],
        "spec": { "type": OF_CLUSTERS, "im": im },
    })
}

/// The secret of the infrastructure provider that a cloud names.
pub fn manager_of(cloud: &Json, namespace: Option<&str>) -> Result<Name, String> {
    let reference = &cloud["spec"]["openstack"]["infrastructure_provider"];
    manager_secret(namespace.filter(|_| reference["namespaced"] == true), text(&reference["name"]))
}

/// What decides which servers a cloud's login sees.
pub fn account_of(cloud: &Json, manager: &Json) -> Json {
    let openstack = &cloud["spec"]["openstack"];
    json!([
        openstack["url"],
        openstack["auth"]["password"]["project"],
        manager["spec"]["im"]["username"]
    ])
}

/// A cloud as a provider.
pub struct Cloud {
    /// Its kind and name.
    pub key: ObjectRef,
    /// Its labels.
    pub labels: Labels,
    /// Its desired state.
    pub cfg: State,
    /// Its secret, and the authorization file in that.
    pub secret: (Name, String),
}

fn cloud_line(resource: &Json) -> Result<String, String> {
    let openstack = &resource["spec"]["openstack"];
    let (user, project) =
        (&openstack["auth"]["password"]["user"], &openstack["auth"]["password"]["project"]);
    // In an update, rok sends the password in the metadata.
    let password = user["password"].as_str().unwrap_or(text(&resource["metadata"]["password"]));
    // Infrastructure Manager adds the version itself.
    let host = text(&openstack["url"]).trim_end_matches('/').trim_end_matches("/v3");
    line(&[
        ("id", "cloud"),
        ("type", "OpenStack"),
        ("host", host),
        ("auth_version", "3.x_password"),
        ("username", text(&user["username"])),
        ("password", password),
        ("domain", user["domain_name"].as_str().unwrap_or("Default")),
        ("tenant", text(&project["name"])),
        ("tenant_domain_id", project["domain_id"].as_str().unwrap_or("default")),
    ])
}

/// Translates a cloud that uses `manager`. The other paths of `before` are kept.
pub fn read_cloud(
    resource: &Json,
    manager: &Json,
    at: (Option<&str>, Millis),
    before: Option<&Object>,
) -> Result<Cloud, String> {
    if resource["spec"]["type"] != "openstack" {
        return Err("spec.type must be openstack".to_owned());
    }
    let file = format!("{}\n{}\n", manager_line(manager)?, cloud_line(resource)?);
    let own = stem(at.0, text(&resource["metadata"]["name"]))?;
    let secret = cloud_secret(&own)?;
    let mut shown = stored("Cloud", resource, at, before.and_then(show_cloud).as_ref());
    shown["spec"]["openstack"]["auth"]["password"]["user"]["password"] = Json::Null;
    let mut cfg =
        before.map_or_default(|it| it.cfg.filtered(|path| !path.as_str().starts_with("/metrics/")));
    cfg.put("/module", Some(OF_CLUSTERS.into()));
    cfg.put("/secret", Some(secret.as_str().into()));
    cfg.put("/options/url", Some(text(&manager["spec"]["im"]["url"]).into()));
    cfg.put(SERVES, at.0.map(name).transpose()?.map(|it| it.as_str().into()));
    cfg.put(ANNOTATION, Some(shown.to_string().into()));
    for metric in items(&resource["spec"]["openstack"]["metrics"]) {
        let weight =
            from_json(&number(&metric["weight"])).map_err(|why| format!("metrics: {why}"))?;
        cfg.put(&format!("/metrics/{}", name(text(&metric["name"]))?), Some(weight));
    }
    let labels: Option<Labels> = serde_json::from_value(resource["metadata"]["labels"].clone())
        .map_err(|why| format!("metadata.labels: {why}"))?;
    Ok(Cloud {
        key: ObjectRef::of_fleet(PROVIDER, own),
        labels: labels.unwrap_or_default(),
        cfg,
        secret: (secret, file),
    })
}

/// The cloud that a provider was made from, if any.
pub fn show_cloud(provider: &Object) -> Option<Json> {
    let mut cloud: Json = serde_json::from_str(provider.cfg.text(ANNOTATION)?).ok()?;
    let metadata = cloud.get_mut("metadata")?.as_object_mut()?;
    metadata.insert("labels".to_owned(), json!(provider.labels));
    metadata.insert("uid".to_owned(), json!(provider.uid));
    cloud["status"] = json!({ "state": "ONLINE", "metrics_reasons": {} });
    Some(cloud)
}
