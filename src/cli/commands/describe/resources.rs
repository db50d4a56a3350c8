//! The resources of a node, one row each. The web page decides their status by the same rules.

use std::collections::{BTreeMap, BTreeSet};

use kraken_client::{Client, EventsQuery};
use kraken_engine::model::{event::EventKind, expression, resource};
use kraken_types::view::{EventView, List, ModuleView, ObjectView};
use serde_json::Value as Json;

use super::{Effective, flat};
use crate::{
    exit::Failure,
    terminal::{
        look::{Ink, Look},
        table,
    },
};

/// How many of a node's events are searched for the errors of its resources.
const RECENT_EVENTS: usize = 1_000;

/// The status of a resource, in the order in which resources are listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Status {
    Failed,
    Drifted,
    Pending,
    Unknown,
    Unmanaged,
    Converged,
}

impl Status {
    fn as_str(self) -> &'static str {
        match self {
            Self::Failed => "Failed",
            Self::Drifted => "Drifted",
            Self::Pending => "Pending",
            Self::Unknown => "Unknown",
            Self::Unmanaged => "Unmanaged",
            Self::Converged => "Converged",
        }
    }

    fn ink(self) -> Option<Ink> {
        match self {
            Self::Failed => Some(Ink::Bad),
            Self::Drifted => Some(Ink::Warning),
            Self::Pending | Self::Unknown | Self::Unmanaged => None,
            Self::Converged => Some(Ink::Good),
        }
    }
}

/// The values of one resource, by key.
type Values<'a> = BTreeMap<&'a str, &'a str>;

/// What the API knows about the resources of a node, besides their values.
struct Findings {
    /// The resource type of each module that has one.
    types: BTreeMap<String, String>,
    /// The resources that have not reached their goal.
    differing: BTreeSet<String>,
    /// The last error of each resource.
    errors: BTreeMap<String, String>,
}

impl Findings {
    async fn fetch(node: &ObjectView, client: &Client) -> Result<Self, Failure> {
        let modules = client.raw_get("/v1/modules").await?.json::<List<ModuleView>>()?.items;
        let why = client.why(&node.kind, &node.name).await?;
        let wanted = EventsQuery {
            object: Some(node.uid.clone()),
            limit: Some(RECENT_EVENTS),
            ..EventsQuery::default()
        };
        let events = client.get_events(&wanted).await?.items;
        let types: BTreeMap<String, String> = modules.iter().filter_map(resource_type).collect();
        let differing =
            why.differences.iter().filter_map(|it| Some(split(&it.path)?.0.to_owned())).collect();
        let errors = errors(node, &events, &types);
        Ok(Self { types, differing, errors })
    }
}

/// A module's name and its resource type. Every type has the key `after`.
fn resource_type(module: &ModuleView) -> Option<(String, String)> {
    let mut names =
        module.paths.iter().filter_map(|it| it.strip_prefix('/')?.strip_suffix("/*/after"));
    Some((module.name.clone(), names.find(|it| !it.contains('/'))?.to_owned()))
}

/// Splits a path into a name such as `files/motd`, and the key below it.
fn split(path: &str) -> Option<(&str, &str)> {
    resource::split(path).map(|(prefix, key)| (prefix.trim_matches('/'), key))
}

/// The resource of a step such as `file/Create(motd)`, and the text that follows the step.
fn split_step<'a>(text: &'a str, types: &BTreeMap<String, String>) -> Option<(String, &'a str)> {
    let (step, rest) = text.split_once(' ').unwrap_or((text, ""));
    let (module, mutation) = step.split_once('/')?;
    let name = mutation.split_once('(')?.1.split([',', ')']).next()?;
    Some((format!("{}/{name}", types.get(module)?), rest))
}

/// The status of a node names only one failed resource, and its events name the others.
fn errors(
    node: &ObjectView,
    events: &[EventView],
    types: &BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    for event in events.iter().filter(|it| it.revision == Some(node.revision)) {
        let Some((name, rest)) = split_step(&event.text, types) else { continue };
        if event.kind == EventKind::StepDone.as_str() {
            found.remove(&name);
        } else if event.kind == EventKind::AttemptFailed.as_str() && rest.starts_with("failed") {
            found.insert(name, rest.split_once(": ").map_or(rest, |it| it.1).to_owned());
        }
    }
    found.extend(node.status.as_ref().and_then(|status| {
        let (name, _) = split_step(status.step.as_deref()?, types)?;
        Some((name, status.last_error.clone()?))
    }));
    found
}

/// Groups paths by the name of their resource.
fn by_name(paths: &BTreeMap<String, String>) -> BTreeMap<&str, Values<'_>> {
    let mut all: BTreeMap<&str, Values<'_>> = BTreeMap::new();
    for (path, value) in paths {
        if let Some((name, key)) = split(path) {
            all.entry(name).or_default().insert(key, value.as_str());
        }
    }
    all
}

fn is_set(cfg: &Values<'_>, key: &str) -> bool {
    cfg.get(key).is_some_and(|it| *it == "true")
}

/// The status of a resource, and its reason.
fn judge(name: &str, cfg: &Values<'_>, dsc: &Values<'_>, findings: &Findings) -> (Status, String) {
    let seen = |key: &str| dsc.get(key).filter(|it| !it.is_empty()).map(|it| (*it).to_owned());
    let differs = findings.differing.contains(name);
    let is_observed = is_set(cfg, resource::OBSERVED);
    let mismatch = match (dsc.get("state"), cfg.get("state")) {
        (Some(is), Some(should)) if is != should => {
            Some(format!("state is {is}, should be {should}"))
        }
        _ => None,
    };
    let error = findings.errors.get(name).cloned().or_else(|| seen("error"));
    let drift = seen("drift").or_else(|| mismatch.clone().filter(|_| is_observed));
    if let Some(error) = error.filter(|_| differs) {
        (Status::Failed, error)
    } else if !differs && !cfg.contains_key("state") {
        (Status::Unmanaged, "it has no effect without a desired state".to_owned())
    } else if !dsc.contains_key("state") && (differs || is_observed) {
        let reason = seen("error").unwrap_or_else(|| "the node has not reported it".to_owned());
        (Status::Unknown, reason)
    } else if differs && is_set(cfg, resource::LEAVING) {
        (Status::Pending, "it has yet to be cleaned up or restored".to_owned())
    } else if let Some(drift) = drift {
        (Status::Drifted, drift)
    } else if differs {
        (Status::Pending, mismatch.unwrap_or_else(|| "it has earlier settings".to_owned()))
    } else {
        (Status::Converged, String::new())
    }
}

/// One resource.
struct Row {
    status: Status,
    name: String,
    state: String,
    /// The profiles that its values come from, and `node` for the node's own.
    sources: String,
    detail: String,
    /// Everything that a search finds, in lower case.
    text: String,
}

/// The resources whose conditions, loops or expressions have no result. They have no paths.
fn unevaluated(cfg: &Json) -> Vec<Row> {
    let mut rows = Vec::new();
    let lists = [(expression::FAILED, Status::Failed), (expression::PENDING, Status::Unknown)];
    for (path, status) in lists {
        let entries = cfg.pointer(path).and_then(Json::as_array).into_iter().flatten();
        for entry in entries.filter_map(Json::as_str) {
            let (name, detail) =
                entry.split_once(": ").unwrap_or((entry, "the node has not reported its facts"));
            rows.push(Row {
                status,
                name: name.to_owned(),
                state: String::new(),
                sources: String::new(),
                detail: detail.to_owned(),
                text: format!("{name}\n{}\n{detail}", status.as_str()).to_lowercase(),
            });
        }
    }
    rows
}

/// The resources of one node, failures first.
pub(super) struct Resources {
    rows: Vec<Row>,
    /// How many there are without a search.
    total: usize,
}

impl Resources {
    pub(super) async fn fetch(
        node: &ObjectView,
        effective: &Effective,
        client: &Client,
    ) -> Result<Self, Failure> {
        let findings = Findings::fetch(node, client).await?;
        let dsc = node.dsc.as_ref().map_or_default(flat);
        Ok(Self::new(effective, &dsc, &findings))
    }

    fn new(effective: &Effective, dsc: &BTreeMap<String, String>, findings: &Findings) -> Self {
        let cfg = flat(&effective.state);
        let (actual, origins, none) = (by_name(dsc), by_name(&effective.origins), Values::new());
        let mut rows = Vec::new();
        for (name, values) in by_name(&cfg) {
            let top = name.split('/').next().unwrap_or_default();
            if !findings.types.values().any(|it| it == top) {
                continue;
            }
            let seen = actual.get(name).unwrap_or(&none);
            let (status, mut detail) = judge(name, &values, seen, findings);
            if is_set(&values, resource::OBSERVED) {
                let gap = if detail.is_empty() { "" } else { ": " };
                detail = format!("observed{gap}{detail}");
            }
            let mut sources: BTreeSet<&str> =
                origins.get(name).unwrap_or(&none).values().copied().collect();
            sources.remove("default");
            let sources = Vec::from_iter(sources).join(",");
            let state = seen.get("state").copied().unwrap_or_default().to_owned();
            let mut texts =
                vec![name, status.as_str(), state.as_str(), sources.as_str(), detail.as_str()];
            texts.extend(values.values().copied());
            let text = texts.join("\n").to_lowercase();
            rows.push(Row { status, name: name.to_owned(), state, sources, detail, text });
        }
        rows.extend(unevaluated(&effective.state));
        rows.sort_by(|one, other| (one.status, &one.name).cmp(&(other.status, &other.name)));
        Self { total: rows.len(), rows }
    }

    /// Keeps the resources that contain all words of a search.
    pub(super) fn search(&mut self, words: &str) {
        let words = words.to_lowercase();
        self.rows.retain(|row| words.split_whitespace().all(|word| row.text.contains(word)));
    }

    /// Whether a resource such as `files/motd` has a row.
    pub(super) fn has(&self, name: &str) -> bool {
        self.rows.iter().any(|it| it.name == name)
    }

    /// Whether a path belongs to a resource that has a row.
    pub(super) fn covers(&self, path: &str) -> bool {
        split(path).is_some_and(|(name, _)| self.has(name))
    }

    pub(super) fn table(&self, look: Look) -> Option<String> {
        let mut rows = table::table(["RESOURCE", "STATUS", "STATE", "FROM", "DETAIL"]);
        for row in &self.rows {
            rows.row([
                table::text(&row.name),
                table::inked(row.status.as_str(), row.status.ink()),
                table::text(&row.state),
                table::text(&row.sources),
                table::text(&row.detail),
            ]);
        }
        (!rows.is_empty()).then(|| rows.render(look))
    }

    /// How many resources have each status. It comes last, where a long table cannot hide it.
    pub(super) fn summary(&self) -> String {
        let counts: Vec<String> = self
            .rows
            .chunk_by(|one, other| one.status == other.status)
            .map(|same| format!("{} {}", same.len(), same[0].status.as_str().to_lowercase()))
            .collect();
        let (shown, total) = (self.rows.len(), self.total);
        let some = if shown == total { String::new() } else { format!("{shown} of ") };
        let noun = if total == 1 { "resource" } else { "resources" };
        let gap = if counts.is_empty() { "" } else { ": " };
        format!("{some}{total} {noun}{gap}{}; --paths shows all paths\n", counts.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn types() -> BTreeMap<String, String> {
        BTreeMap::from([("file".to_owned(), "files".to_owned())])
    }

    fn resources() -> Resources {
        let present = json!({ "state": "PRESENT" });
        let effective: Effective = serde_json::from_value(json!({
            "state": {
                "files": {
                    "a": { "state": "PRESENT", "path": "/etc/Motd" }, "b": present, "c": present,
                    "d": { "state": "PRESENT", "kraken.observed": true }, "e": present,
                    "f": { "path": "f" },
                },
                "effective": { "failedExpressions": ["files/g: when: x is undefined"] },
                "vars": { "ntp": { "server": "one" } },
            },
            "origins": {
                "/files/a/path": "profile/base", "/files/a/state": "default",
                "/files/e/path": "profile/web", "/files/e/state": "node",
            },
        }))
        .unwrap();
        let dsc = flat(&json!({ "files": {
            "a": present, "c": { "state": "ABSENT" }, "e": { "state": "ABSENT" },
            "d": { "state": "DRIFTED", "drift": "content differs" },
        } }));
        let findings = Findings {
            types: types(),
            differing: ["files/b", "files/c", "files/e"].map(str::to_owned).into(),
            // The error of a resource that has converged since does not count.
            errors: ["files/a", "files/e"].map(|it| (it.to_owned(), "no space".to_owned())).into(),
        };
        Resources::new(&effective, &dsc, &findings)
    }

    #[test]
    fn each_resource_has_one_row_and_failures_come_first() {
        let resources = resources();
        insta::assert_snapshot!(resources.table(Look::default()).unwrap(), @r"
        RESOURCE   STATUS      STATE     FROM               DETAIL
        files/e    Failed      ABSENT    node,profile/web   no space
        files/g    Failed      -         -                  when: x is undefined
        files/d    Drifted     DRIFTED   -                  observed: content differs
        files/c    Pending     ABSENT    -                  state is ABSENT, should be PRESENT
        files/b    Unknown     -         -                  the node has not reported it
        files/f    Unmanaged   -         -                  it has no effect without a desired state
        files/a    Converged   PRESENT   profile/base       -
        ");
        assert!(resources.summary().starts_with("7 resources: 2 failed, 1 drifted, 1 pending"));
        assert!(resources.covers("/files/a/path") && !resources.covers("/vars/ntp/server"));
    }

    #[test]
    fn search_matches_all_words_in_names_statuses_sources_and_values() {
        for (words, summary) in [
            ("/etc/motd", "1 of 7 resources: 1 converged;"),
            ("FAILED profile/web", "1 of 7 resources: 1 failed;"),
            ("failed profile/base", "0 of 7 resources;"),
        ] {
            let mut resources = resources();
            resources.search(words);
            assert!(resources.summary().starts_with(summary), "{words}: {}", resources.summary());
        }
    }

    #[test]
    fn step_names_its_resource() {
        let found = split_step("file/Create(motd) failed (try 1): no space", &types());
        assert_eq!(found, Some(("files/motd".to_owned(), "failed (try 1): no space")));
        for text in ["power/On", "service/Start(web)", "converged at revision 3"] {
            assert_eq!(split_step(text, &types()), None, "{text}");
        }
    }
}
