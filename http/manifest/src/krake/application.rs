//! Krake's applications.

use kraken_engine::model::{
    object::ObjectRef,
    state::State,
    workload::{
        STARTS_ON, called, hooks,
        resource::{self, CRD, DELETION_POLICY, NAMESPACE, custom_group, items, keep_reason, text},
    },
};
use serde_json::{Value as Json, json};

use super::{Context, Translated, is_empty, number, texts};
use crate::kubernetes::Objects;

pub(super) fn read(app: &mut Translated, spec: &Json, context: &Context<'_>) -> Result<(), String> {
    let field = ["manifest", "tosca", "csar"].into_iter().find(|it| !is_empty(&spec[it]));
    let field = field.ok_or("spec needs a manifest or a TOSCA template")?;
    if spec[field].is_string() {
        return Err("members do not fetch URLs; use kraken app create NAME -f URL".to_owned());
    }
    let mut objects = Objects::default();
    objects.add(&format!("spec.{field}"), spec[field].to_string().as_bytes())?;
    if app.annotation["imported"] == true {
        objects.items.iter_mut().for_each(allow_deletion);
    }
    app.set("/manifest", &json!(objects.manifest()?))?;
    let schemas = &spec["observer_schema"];
    if !is_empty(schemas) || !is_empty(&app.annotation["spec"]["observer_schema"]) {
        app.set("/leave", &json!(unobserved(&objects.items, schemas)))?;
    }
    app.remember(spec, &["observer_schema"]);
    let constraints = &spec["constraints"];
    app.set_constraints(&constraints["cluster"])?;
    app.set("/constraints/resources", &constraints["cluster"]["custom_resources"])?;
    let stays = match &constraints["migration"] {
        Json::Null => false,
        Json::Bool(moves) => !moves,
        _ => return Err("spec.constraints.migration must be true or false".to_owned()),
    };
    if stays != (app.cfg.text("/migration") == Some("OFF")) {
        app.set("/migration", &json!(stays.then_some("OFF")))?;
    }
    read_hooks(app, spec, context)
}

fn read_hooks(app: &mut Translated, spec: &Json, context: &Context<'_>) -> Result<(), String> {
    let url = json!(app.cfg.text(hooks::URL).or(context.hook_url));
    // For one that runs already, more files would restart its pods.
    let has_certificate =
        app.cfg.is_true(hooks::CERTIFICATE) || context.before.is_none() && context.has_certificates;
    app.set("/hooks", &Json::Null)?;
    for hook in items(&spec["hooks"]) {
        if url.is_null() {
            return Err(
                "it has hooks, so its pods must restart to get new tokens; --hook-url allows that"
                    .to_owned(),
            );
        }
        app.set(hooks::URL, &url)?;
        app.set(hooks::CERTIFICATE, &json!(has_certificate.then_some(true)))?;
        // In an update, rok sends the name of a hook in a list, with its grace time.
        match text(hook.get(0).unwrap_or(hook)) {
            "complete" => app.set(hooks::COMPLETE, &json!(true))?,
            "shutdown" => {
                let count = |value: &Json| match number(value) {
                    Json::Null => Ok(None),
                    value => value.as_u64().map(Some).ok_or_else(|| {
                        format!("the shutdown hook needs a whole number, not {value}")
                    }),
                };
                let seconds = count(hook.get(1).unwrap_or(&spec["shutdown_grace_time"]))?;
                let strategy = spec["shutdown_failure_strategy"].as_str().unwrap_or("give_up");
                app.set(hooks::SHUTDOWN, &json!(strategy.to_uppercase()))?;
                app.set(hooks::GRACE_MS, &json!(seconds.map(|it| it.saturating_mul(1_000))))?;
                let retries = count(&spec["shutdown_retry_count"])?;
                app.set(hooks::TRIES, &json!(retries.map(|it| it.saturating_add(1))))?;
            }
            _ => return Err(format!("spec.hooks: {hook} is neither complete nor shutdown")),
        }
    }
    Ok(())
}

/// The fields that objects set and their observer schemas leave out.
fn unobserved(objects: &[Json], schemas: &Json) -> Vec<String> {
    fn walk(at: &str, value: &Json, schema: &Json, found: &mut Vec<String>) {
        let fields = value
            .as_object()
            .into_iter()
            .flatten()
            .map(|(key, it)| (key.clone(), it, schema.get(key)));
        let listed =
            items(value).enumerate().map(|(index, it)| (index.to_string(), it, schema.get(index)));
        for (key, value, below) in fields.chain(listed).filter(|_| !schema.is_null()) {
            match below {
                Some(below) => walk(&format!("{at}{key}."), value, below, found),
                None => found.push(format!("{at}{key}")),
            }
        }
    }
    let mut found = Vec::new();
    for object in objects {
        let is_its = |it: &&Json| {
            it["kind"] == object["kind"] && it["metadata"]["name"] == object["metadata"]["name"]
        };
        items(schemas).filter(is_its).for_each(|schema| walk("", object, schema, &mut found));
    }
    // Kraken's own label and annotation are in the metadata.
    found.retain(|field| !field.starts_with("metadata."));
    found
}

/// An adopted object would otherwise outlive its application. What may hold data still does.
fn allow_deletion(object: &mut Json) {
    let may_hold_data = keep_reason(object, false).is_some()
        || custom_group(object).is_some()
        || [NAMESPACE, CRD].contains(&text(&object["kind"]));
    let annotations = &object["metadata"]["annotations"];
    if !may_hold_data && (annotations.is_null() || annotations.is_object()) {
        object["metadata"]["annotations"][DELETION_POLICY] = "delete".into();
    }
}

/// Annotates a new manifest like the first, if the application with this Cfg was imported.
pub fn keep_deletable(cfg: &Json, objects: &mut [Json]) {
    let annotation = serde_json::from_str::<Json>(text(&cfg["annotations"]["krake"]));
    if annotation.is_ok_and(|it| it["imported"] == true) {
        objects.iter_mut().for_each(allow_deletion);
    }
}

/// Makes an application adopt the objects that Krake has deployed for it on a cluster.
pub fn take_over(app: &mut Translated, cluster: &ObjectRef) -> Result<(), String> {
    let mut objects = resource::manifest(&app.cfg);
    objects.iter_mut().for_each(allow_deletion);
    app.annotation["imported"] = true.into();
    app.set(super::ANNOTATION, &app.annotation.to_string().into())?;
    app.set("/manifest", &objects.iter().map(Json::to_string).collect())?;
    app.set("/adopt", &json!(true))?;
    app.set(STARTS_ON, &json!(called(cluster)))
}

pub(super) fn show(cfg: &State) -> Json {
    let cluster = json!({
        "labels": texts(cfg, "/constraints/labels"),
        "metrics": texts(cfg, "/constraints/metrics"),
        "custom_resources": texts(cfg, "/constraints/resources"),
    });
    json!({
        "manifest": resource::manifest(cfg), "tosca": {}, "csar": null, "observer_schema": [],
        "constraints": { "migration": cfg.text("/migration") != Some("OFF"), "cluster": cluster },
        "hooks": hooks::enabled(cfg).collect::<Vec<_>>(),
        "shutdown_grace_time": cfg.count(hooks::GRACE_MS).map(|ms| ms.div_ceil(1_000)),
        "shutdown_failure_strategy": cfg.text(hooks::SHUTDOWN).map(str::to_lowercase),
        "shutdown_retry_count": cfg.count(hooks::TRIES).map(|tries| tries.saturating_sub(1)),
        "backoff": 1, "backoff_delay": 1, "backoff_limit": -1,
        "storage_migration": "none", "auto_cluster_create": false,
    })
}
