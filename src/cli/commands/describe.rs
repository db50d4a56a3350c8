//! `kraken describe`: the desired and the actual state of objects, by resource or by path.

mod resources;

use std::{collections::BTreeMap, time::SystemTime};

use kraken_client::{Client, TargetsQuery};
use kraken_engine::model::manifest::NODE_KIND;
use kraken_types::view::{ObjectView, StatusView};
use serde::Deserialize;
use serde_json::Value as Json;

use self::resources::Resources;
use super::drift;
use crate::{
    cli::{
        complete,
        selection::{Scope, Word},
    },
    exit::Failure,
    remote::{
        fleet::{self, called, link},
        objects::Objects,
    },
    terminal::{
        age,
        console::Console,
        look::Look,
        output::{Format, Output, json, named, yaml},
        table,
    },
};

/// Characters of a value in the table.
const VALUE_CHARS_MAX: usize = 60;

/// Show the desired and the actual state of objects
///
/// On a terminal, a node has one row for each resource, failures first. A pipe or a file gets one
/// row for each path, which scripts can rely on.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The objects: n1, 'n[1-64,70]', @rack=r1, KIND NAME or KIND/NAME
    #[arg(value_name = "OBJECT", required_unless_present = "selector", add = complete::which())]
    words: Vec<Word>,
    #[command(flatten)]
    scope: Scope,
    /// Show one row for each path, also on a terminal
    #[arg(long, conflicts_with_all = ["resources", "search", "diff"])]
    paths: bool,
    /// Show one row for each resource of a node, also in a pipe
    #[arg(long)]
    resources: bool,
    /// Show only the resources with these words in their name, status, profile or values
    #[arg(long, value_name = "WORDS")]
    search: Option<String>,
    /// Also compare the resources with the machine, as `kraken drift` does
    #[arg(long)]
    diff: bool,
    #[command(flatten)]
    output: Output,
}

impl Args {
    /// Describes.
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let (kind, names) = self.scope.objects(client, &self.words).await?;
        let kind = kind.as_str();
        let found = Objects::find(client, kind, Some(&names)).await?;
        for (index, object) in found.items.iter().enumerate() {
            let text = match self.output.output {
                Format::Json => json(object)?,
                Format::Yaml => format!("---\n{}", yaml(object)?),
                Format::Name => format!("{}\n", fleet::reference(object)),
                Format::Table | Format::Wide => {
                    let gap = if index == 0 { "" } else { "\n" };
                    format!("{gap}{}", self.tables(object, client, console).await?)
                }
            };
            console.print(text)?;
        }
        if found.items.is_empty() && names.names().is_none() {
            console.note(super::get::nothing(kind, true));
        }
        names.require(client, kind, &found).await
    }

    /// The status of an object, and its resources or its paths.
    async fn tables(
        &self,
        object: &ObjectView,
        client: &Client,
        console: &Console,
    ) -> Result<String, Failure> {
        let effective = effective(object, client).await?;
        let inherited = effective.as_ref().filter(|it| it.origins.values().any(|it| it != "node"));
        let (look, now) = (console.look_of(self.output.output), SystemTime::now());
        // Scripts read paths from a pipe.
        let is_default = console.is_terminal() && !self.paths;
        let by_resource = is_default || self.resources || self.diff || self.search.is_some();
        let Some(effective) = effective.as_ref().filter(|_| by_resource) else {
            return Ok(describe(object, inherited, now, look));
        };
        let mut resources = Resources::fetch(object, effective, client).await?;
        let mut parts = vec![head(object, now)];
        if let Some(words) = &self.search {
            resources.search(words);
        } else {
            let is_shown = |path: &str| {
                !resources.covers(path)
                    && !is_of_healthy_module(path, &effective.state, object.dsc.as_ref())
            };
            let others = paths(object, inherited, look, is_shown);
            parts.extend((!others.is_empty()).then(|| others.render(look)));
        }
        parts.extend(resources.table(look));
        if self.diff {
            let mut found = client.drift(&TargetsQuery::Names(object.name.clone())).await?;
            drift::complete(&mut found, client).await?;
            for (why, nodes) in &found.estimated {
                console.note(format!("{nodes}: as last reported: {why}"));
            }
            found.items.retain(|it| self.search.is_none() || resources.has(&it.resource));
            // After a search, "no drift" would be wrong for the resources that it has left out.
            if self.search.is_none() || !found.items.is_empty() {
                parts.push(format!("{}\n", drift::format_drift(&found).trim_end()));
            }
        }
        parts.push(resources.summary());
        Ok(parts.join("\n"))
    }
}

fn describe(
    object: &ObjectView,
    inherited: Option<&Effective>,
    now: SystemTime,
    look: Look,
) -> String {
    let (head, paths) = (head(object, now), paths(object, inherited, look, |_| true));
    if paths.is_empty() { head } else { format!("{head}\n{}", paths.render(look)) }
}

fn head(object: &ObjectView, now: SystemTime) -> String {
    let mut lines = vec![
        ("kind", object.kind.clone()),
        ("name", called(object)),
        ("uid", object.uid.clone()),
        ("labels", labels(object)),
        ("owner", object.owner.clone().unwrap_or_default()),
        ("revision", object.revision.to_string()),
        ("created", object.created.clone()),
        ("link", link(object).to_owned()),
    ];
    if object.deleting {
        lines.push(("deleting", "yes".to_owned()));
    }
    if let Some(host) = &object.former_host {
        lines.push(("still on", host.clone()));
    }
    if let Some(frozen) = &object.frozen {
        let ago = age::since(&frozen.since, now);
        lines.push(("frozen", format!("by {} ({}), {ago} ago", frozen.by, frozen.scope)));
    }
    lines.extend(object.status.iter().flat_map(|status| status_lines(status, now)));
    named(lines)
}

fn labels(object: &ObjectView) -> String {
    let labels: Vec<String> = object.labels.iter().map(|(k, v)| format!("{k}={v}")).collect();
    labels.join(",")
}

/// A status as names and values; empty values say nothing.
pub(crate) fn status_lines(status: &StatusView, now: SystemTime) -> Vec<(&'static str, String)> {
    let text = |text: &Option<String>| text.clone().unwrap_or_default();
    let attempts = if status.attempts == 0 { String::new() } else { status.attempts.to_string() };
    let since = age::since(&status.since, now);
    let retry = status.next_retry.as_ref().map(|at| age::until(at, now));
    // What backs off does so for its last error.
    let reason = status.reason.clone().filter(|_| status.reason != status.last_error);
    vec![
        ("phase", format!("{} for {since}, as of revision {}", status.phase, status.revision)),
        ("step", text(&status.step)),
        ("reason", text(&reason)),
        ("waits for", text(&status.waits_for)),
        ("failures", attempts),
        ("error", text(&status.last_error)),
        ("retry", retry.unwrap_or_default()),
    ]
}

fn paths(
    object: &ObjectView,
    inherited: Option<&Effective>,
    look: Look,
    is_shown: impl Fn(&str) -> bool,
) -> table::Rows<4> {
    let mut rows = table::table(["PATH", "CFG", "DSC", inherited.map_or("", |_| "FROM")]);
    let cfg = inherited.map(|it| &it.state).or(object.cfg.as_ref()).map_or_default(flat);
    let dsc = object.dsc.as_ref().map_or_default(flat);
    let all: std::collections::BTreeSet<&String> = cfg.keys().chain(dsc.keys()).collect();
    let stale = object.stale.clone().unwrap_or_default();
    for path in all.into_iter().filter(|it| is_shown(it.as_str())) {
        let shown = |values: &BTreeMap<String, String>| {
            values.get(path).map_or_default(|value| look.short(value, VALUE_CHARS_MAX))
        };
        let mark = if stale.contains(path) { "stale" } else { " " };
        let origin = inherited.and_then(|it| it.origins.get(path));
        let mark = origin
            .map_or_else(|| mark.to_owned(), |it| format!("{it} {mark}").trim_end().to_owned());
        rows.row([path.clone(), shown(&cfg), shown(&dsc), mark].map(table::text));
    }
    rows
}

/// Whether a path belongs to a module that runs, has never restarted, and has no desired state.
fn is_of_healthy_module(path: &str, cfg: &Json, dsc: Option<&Json>) -> bool {
    let Some((name, _)) = path.strip_prefix("/modules/").and_then(|it| it.split_once('/')) else {
        return false;
    };
    let healthy = serde_json::json!({ "restarts": 0, "state": "RUN" });
    cfg["modules"][name].is_null() && dsc.is_some_and(|it| it["modules"][name] == healthy)
}

/// A nested state as paths and values.
fn flat(state: &Json) -> BTreeMap<String, String> {
    fn walk(at: &str, value: &Json, into: &mut BTreeMap<String, String>) {
        if let Some(titles) = super::plan::manifest_titles(at, value) {
            let width = titles.len().to_string().len();
            return into
                .extend((1..).zip(titles).map(|(n, it)| (format!("{at}[{n:0width$}]"), it)));
        }
        match value {
            Json::Object(below) => {
                for (key, value) in below {
                    // The value of a path that has others below it stands at the empty key.
                    let path = if key.is_empty() { at.to_owned() } else { format!("{at}/{key}") };
                    walk(&path, value, into);
                }
            }
            Json::String(text) => drop(into.insert(at.to_owned(), text.clone())),
            value => drop(into.insert(at.to_owned(), value.to_string())),
        }
    }
    let mut paths = BTreeMap::new();
    walk("", state, &mut paths);
    paths
}

/// A node's effective Cfg, and where each value comes from.
#[derive(Deserialize)]
struct Effective {
    state: Json,
    origins: BTreeMap<String, String>,
}

/// The effective Cfg of a node.
async fn effective(object: &ObjectView, client: &Client) -> Result<Option<Effective>, Failure> {
    if object.kind != NODE_KIND {
        return Ok(None);
    }
    let effective: Effective =
        match client.raw_get(&format!("/v1/nodes/{}?view=effective", object.name)).await {
            Err(error) if error.code() == Some("no_such_object") => return Ok(None),
            response => response?.json()?,
        };
    Ok(Some(effective))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_is_asked_stands_beside_what_was_seen() {
        let object: ObjectView = serde_json::from_value(json!({
            "kind": "node", "name": "n1", "uid": "u1", "labels": { "rack": "r1" },
            "owner": null, "revision": 9, "created": "1970-01-01T00:00:00.000Z",
            "frozen": {
                "by": "ann", "scope": "all", "since": "1970-01-01T00:00:00.000Z", "revision": 8,
            },
            "cfg": { "services": { "web": { "state": "RUN", "args": ["-v"] } } },
            "dsc": { "link": "UP", "services": { "web": { "state": "STOP", "pid": 7 } } },
            "stale": ["/services/web/pid"],
            "status": {
                "phase": "Frozen", "revision": 9, "step": "service/Start(web)",
                "reason": "frozen by ann", "waitsFor": null,
                "since": "1970-01-01T00:00:00.000Z", "attempts": 0, "lastError": null,
                "nextRetry": null,
            },
        }))
        .unwrap();
        let now = SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(30);
        insta::assert_snapshot!(describe(&object, None, now, Look::default()), @r#"
        kind:      node
        name:      n1
        uid:       u1
        labels:    rack=r1
        revision:  9
        created:   1970-01-01T00:00:00.000Z
        link:      UP
        frozen:    by ann (all), 30s ago
        phase:     Frozen for 30s, as of revision 9
        step:      service/Start(web)
        reason:    frozen by ann

        PATH                  CFG      DSC
        /link                 -        UP
        /services/web/args    ["-v"]   -
        /services/web/pid     -        7      stale
        /services/web/state   RUN      STOP
        "#);
    }

    #[test]
    fn paths_are_whole_where_the_terminal_is_narrow() {
        let mac = "the address of an interface that is as long as all that";
        let object: ObjectView = serde_json::from_value(json!({
            "kind": "node", "name": "n1", "uid": "u1", "revision": 9, "created": "",
            "dsc": { "host": { "interfaces": { "eth0": { "mac": mac, "mtu": 1500 } } } },
        }))
        .unwrap();
        let look = Look { columns: Some(60), ..Look::default() };
        insta::assert_snapshot!(paths(&object, None, look, |_| true).render(look), @r"
        PATH                        CFG   DSC
        /host/interfaces/eth0/mac   -     the address of an int…
        /host/interfaces/eth0/mtu   -     1500
        ");
    }
}
