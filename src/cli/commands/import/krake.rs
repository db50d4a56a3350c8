//! `kraken import krake`: takes over the clusters, metrics and applications of a running Krake.

mod api;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::SystemTime,
};

use kraken_client::Client;
use kraken_engine::model::{
    object::ObjectRef,
    time::{Millis, whole_ms},
    workload::{
        APPLICATION, CLUSTER, METRICS_PROVIDER, STARTS_ON, SYSTEM, called, key_of,
        resource::{items, text},
    },
};
use kraken_manifest::krake::{self, Context, KINDS, Kind, Translated, take_over};
use kraken_types::json::nest;
use serde_json::{Value as Json, json};

use self::api::{Api, Connection};
use crate::{
    cli::commands::{adopt, kube::set_secret},
    exit::Failure,
    terminal::console::Console,
};

/// Take over the clusters, metrics and applications of a running Krake
///
/// It shows the plan; --apply carries it out. Stop Krake's controllers first, and leave its API
/// running. Objects that exist here already are left alone, so it can be run again.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    connection: Connection,
    /// Write the objects
    #[arg(long)]
    apply: bool,
    /// Also import applications with hooks, which restarts their pods: the URL of krake.listen
    #[arg(long, value_name = "URL")]
    hook_url: Option<String>,
}

/// The transaction that creates objects.
fn creation<'a>(objects: impl IntoIterator<Item = &'a Translated>) -> Json {
    let (preconditions, ops): (Vec<_>, Vec<_>) = objects
        .into_iter()
        .map(|it| {
            let (mut absent, mut put) = (json!(it.key), json!(it.key));
            absent["is"] = json!("absent");
            (put["op"], put["labels"], put["cfg"]) =
                (json!("put"), json!(it.labels), nest(it.cfg.iter()));
            (absent, put)
        })
        .unzip();
    json!({ "preconditions": preconditions, "ops": ops })
}

/// The metrics provider or the cluster without which an object cannot be imported.
fn dependency(Translated { key, cfg, .. }: &Translated) -> Option<ObjectRef> {
    let named = |kind, path| key_of(kind, key.namespace.as_ref(), cfg.text(path)?);
    named(METRICS_PROVIDER, "/provider").or_else(|| named(CLUSTER, STARTS_ON))
}

/// `NAMESPACE/NAME` in Krake, from the metadata of a resource or from a reference to it.
fn origin(named: &Json) -> String {
    format!("{}/{}", text(&named["namespace"]), text(&named["name"]))
}

/// The reference to the cluster on which an application runs, or is about to.
fn cluster_of(app: &Json) -> Option<&Json> {
    ["running_on", "scheduled_to"].iter().map(|it| &app["status"][it]).find(|it| !it.is_null())
}

/// The clusters with applications of other namespaces, which only those in `system` can have here.
fn shared_clusters(apps: &Json) -> BTreeSet<String> {
    items(apps)
        .filter_map(|app| {
            cluster_of(app).filter(|it| it["namespace"] != app["metadata"]["namespace"])
        })
        .map(origin)
        .collect()
}

/// The API server of a cluster, if `kraken kube register` or Krake's API has recorded it.
fn server(cfg: &Json) -> Option<String> {
    let annotations = &cfg["annotations"];
    let krake: Json = serde_json::from_str(text(&annotations["krake"])).unwrap_or_default();
    let theirs = &krake["spec"]["kubeconfig"]["clusters"][0]["cluster"]["server"];
    let url = annotations["server"].as_str().or(theirs.as_str())?;
    Some(url.trim_end_matches('/').to_owned())
}

#[derive(Default)]
struct Plan {
    objects: Vec<Translated>,
    /// Those, and the objects that exist already.
    keys: BTreeSet<ObjectRef>,
    /// The origins of the clusters that go to `system`.
    shared: BTreeSet<String>,
    /// The clusters among the keys, by their origin.
    clusters: BTreeMap<String, ObjectRef>,
}

impl Plan {
    /// Adds an object if the store would accept it. Returns what happens to it.
    async fn add(
        &mut self,
        object: Translated,
        origin: String,
        client: &Client,
    ) -> Result<String, Failure> {
        let (key, needed) = (object.key.clone(), dependency(&object));
        if self.keys.contains(&key) {
            return Err(Failure::failed(format!("another resource becomes {key} too")));
        }
        if let Some(needed) = needed.as_ref().filter(|it| !self.keys.contains(it)) {
            return Err(Failure::failed(format!("it needs {needed}")));
        }
        let mut line = if let Ok(held) = client.get(key.kind.as_str(), &called(&key)).await {
            // Its applications would be deployed a second time, on that other cluster.
            if let Some(ours) = held.cfg.as_ref().and_then(server)
                && server(&nest(object.cfg.iter())).is_some_and(|theirs| theirs != ours)
            {
                return Err(Failure::failed(format!("{key} exists with another server, {ours}")));
            }
            format!("keep {key}: it exists here")
        } else {
            let before = self.objects.iter().filter(|it| Some(&it.key) == needed.as_ref());
            adopt::plan(client, &creation(before.chain([&object]))).await?;
            let line = match object.cfg.text(STARTS_ON) {
                Some(cluster) => format!("adopt {key} on {cluster}"),
                None => format!("create {key}"),
            };
            self.objects.push(object);
            line
        };
        if key.kind.as_str() == CLUSTER {
            if self.shared.contains(&origin) {
                line = format!("{line} (applications of other namespaces run on {origin})");
            }
            self.clusters.insert(origin, key.clone());
        }
        self.keys.insert(key);
        Ok(line)
    }
}

impl Args {
    async fn translate(
        &self,
        kind: Kind,
        resource: &Json,
        plan: &Plan,
    ) -> Result<Translated, String> {
        let metadata = &resource["metadata"];
        if !metadata["deleted"].is_null() {
            return Err("Krake is deleting it".to_owned());
        }
        let now = Millis::new(whole_ms(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()));
        let is_shared = kind.ours == CLUSTER && plan.shared.contains(&origin(metadata));
        let context = Context {
            namespace: if is_shared { SYSTEM } else { text(&metadata["namespace"]) },
            before: None,
            hook_url: self.hook_url.as_deref(),
            has_certificates: false,
            now,
        };
        let mut object = krake::read(kind, resource, &context)?;
        match (kind.ours, &object.kubeconfig) {
            (APPLICATION, _) => {
                let (next, theirs) =
                    (&resource["status"]["scheduled_to"], cluster_of(resource).map(origin));
                if !next.is_null() && Some(origin(next)) != theirs {
                    return Err("Krake is moving it; let that finish first".to_owned());
                }
                if let Some(theirs) = theirs {
                    let cluster = plan.clusters.get(&theirs);
                    take_over(
                        &mut object,
                        cluster.ok_or(format!("its cluster {theirs} is not imported"))?,
                    )?;
                }
            }
            (CLUSTER, Some(text)) => kraken_modules::check_kubeconfig(text, false).await?,
            (CLUSTER, None) => return Err("it has no kubeconfig yet".to_owned()),
            _ => {}
        }
        Ok(object)
    }

    pub(super) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let (api, mut plan, mut skipped) = (Api::new(&self.connection)?, Plan::default(), 0);
        client.ready().await?;
        if self.apply {
            console.note("checking that Krake's controllers are stopped");
            api.check_controllers().await?;
        }
        // Each object is planned alone, which would warn about the others that are missing.
        let quiet = client.clone().on_warning(|_| {});
        let mut lists = Vec::new();
        for kind in KINDS {
            let list = api.list(kind).await?;
            if kind.ours == APPLICATION {
                plan.shared = shared_clusters(&list);
            }
            lists.push((kind, list));
        }
        for (kind, list) in lists {
            for resource in items(&list).filter(|it| it["metadata"]["namespace"] != api::PROBE) {
                let origin = origin(&resource["metadata"]);
                let added = async {
                    let object = self.translate(kind, resource, &plan).await;
                    plan.add(object.map_err(Failure::failed)?, origin.clone(), &quiet).await
                };
                match added.await {
                    Ok(line) => console.print(line)?,
                    Err(why) => {
                        console.note(format!(
                            "not imported: {} {origin}: {}",
                            kind.name,
                            why.words().unwrap_or_default()
                        ));
                        skipped += 1;
                    }
                }
            }
        }
        for object in plan.objects.iter().filter(|_| self.apply) {
            if let Some((name, text)) = object.cfg.text("/secret").zip(object.kubeconfig.clone()) {
                set_secret(client, name, text).await?;
            }
            client.txn(&creation([object])).await?;
        }
        console.note(if self.apply {
            "done; follow it with kraken get app"
        } else {
            "nothing was changed; stop Krake's controllers, and add --apply"
        });
        if skipped > 0 {
            return Err(Failure::failed(format!(
                "{skipped} of Krake's resources cannot be imported"
            )));
        }
        Ok(())
    }
}
