//! Requests in a file, a line each, and whether an answer of today has all that one of then had.

use std::{collections::BTreeMap, str::FromStr};

use anyhow::{Context as _, Result};
use kraken_http::client::Call;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::edge::{Edge, call};

/// Members of answers that tell of the machine or of the moment.
const OF_THE_MOMENT: [&str; 3] = ["dsc", "dscAgeMs", "status"];

/// A request as it stands in a file: `METHOD PATH`, and what it sends.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Request {
    pub(super) method: String,
    /// With its query.
    pub(super) path: String,
    /// What is sent, if anything is: JSON, or YAML in a text.
    #[serde(default, skip_serializing_if = "Json::is_null")]
    body: Json,
}

impl FromStr for Request {
    type Err = anyhow::Error;

    fn from_str(line: &str) -> Result<Self> {
        let mut words = line.splitn(3, ' ');
        let mut word = || words.next().map(str::to_owned);
        let (method, path) = (word().context("no method")?, word().context("no path")?);
        let body = word().map(|text| serde_json::from_str(&text)).transpose()?.unwrap_or_default();
        Ok(Self { method, path, body })
    }
}

impl Request {
    /// Whether it asks for history.
    pub(super) fn is_of_the_past(&self) -> bool {
        self.path.contains("/history") || self.path.contains("/revisions")
    }

    pub(super) fn call(&self) -> Result<Call> {
        let call = call(&self.method, &self.path)?;
        Ok(match &self.body {
            Json::Null => call,
            Json::String(yaml) => call.body("application/yaml", yaml.clone()),
            json => call.json(json),
        })
    }
}

/// A request and what came back.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Exchange {
    #[serde(flatten)]
    pub(super) request: Request,
    pub(super) status: u16,
    /// The body, where that is JSON.
    pub(super) answer: Json,
}

/// Asks one after the other.
pub(super) async fn ask(edge: &Edge, requests: &[Request]) -> Result<Vec<Exchange>> {
    let mut exchanges = Vec::new();
    for request in requests {
        let answer = edge.ask(request.call()?).await?;
        let (request, status) = (request.clone(), answer.status);
        exchanges.push(Exchange { request, status, answer: answer.body });
    }
    Ok(exchanges)
}

/// What a release answered.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Answers {
    /// What is stored, which must be the same for ever.
    pub(super) stored: Vec<Exchange>,
    /// What clients were told: each part must be there, of the same sort.
    pub(super) clients: Vec<Exchange>,
}

/// How much of an answer must be as it was.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Hold {
    Value,
    Sort,
}

impl Answers {
    /// What was there then and is not now; what is new is no difference.
    pub(super) fn differences(&self, now: &Self) -> Vec<String> {
        let mut found = Vec::new();
        for (then, now, hold) in
            [(&self.stored, &now.stored, Hold::Value), (&self.clients, &now.clients, Hold::Sort)]
        {
            for (then, now) in then.iter().zip(now) {
                let what = format!("{} {}", then.request.method, then.request.path);
                if then.status == now.status {
                    then.answer_is_in(now, &what, hold, &mut found);
                } else {
                    found.push(format!(
                        "{what}: {}, not {}: {}",
                        now.status, then.status, now.answer
                    ));
                }
            }
        }
        found
    }
}

impl Exchange {
    /// The freeze of a restore and its confirmation move the revision of each object.
    pub(super) fn forget_object_revisions(&mut self) {
        let forget = |object: &mut Json| {
            let fields = object.as_object_mut().filter(|it| it.contains_key("uid"));
            drop(fields.and_then(|it| it.remove("revision")));
        };
        forget(&mut self.answer);
        let items = self.answer.get_mut("items").and_then(Json::as_array_mut);
        items.into_iter().flatten().for_each(forget);
    }

    fn answer_is_in(&self, now: &Self, what: &str, hold: Hold, found: &mut Vec<String>) {
        let (mut then, mut now) = (self.answer.clone(), now.answer.clone());
        for answer in [&mut then, &mut now] {
            gather_paths(answer);
            // The first revision in an answer is that of the fleet, which goes on.
            if answer.get("items").is_some()
                && let Some(members) = answer.as_object_mut()
            {
                members.remove("revision");
            }
        }
        compare(what, &then, &now, hold, found);
    }
}

/// Gives fields to what earlier releases had at the end of a path's description.
fn split_description(path: &mut Json) {
    let whole = path["doc"].as_str().unwrap_or_default().to_owned();
    let (doc, remedy) = whole.split_once("\nRemedy: ").unwrap_or((&whole, ""));
    if !remedy.is_empty() {
        (path["doc"], path["remedy"]) = (doc.trim_end().into(), remedy.into());
    }
    if let Some(doc) = doc.strip_suffix("Writing it needs the verb run.") {
        (path["doc"], path["code"]) = (doc.trim_end().into(), true.into());
    }
}

/// Lists the paths of a module by kind. It does not matter which of its extensions declares one.
fn gather_paths(module: &mut Json) {
    let extensions = module.get_mut("extensions").and_then(Json::as_array_mut);
    let (mut kinds, mut resource) = (BTreeMap::<String, Vec<Json>>::new(), None);
    for extension in extensions.into_iter().flatten().filter_map(Json::as_object_mut) {
        resource = resource.or(extension.remove("resource"));
        if let Some(Json::Array(mut paths)) = extension.remove("paths") {
            // Format 4 had the resource type as JSON in the only value of a path.
            let is_type = |it: &mut Json| it["path"].to_string().contains("/kraken.type");
            let encoded = paths.extract_if(.., is_type).last();
            resource = resource.or_else(|| encoded?["type"]["enum"][0].as_str()?.parse().ok());
            paths.iter_mut().for_each(split_description);
            let kind = extension.get("kind").map_or_default(Json::to_string);
            kinds.entry(kind).or_default().extend(paths);
        }
    }
    if let Some(resource) = resource {
        module["resource"] = resource;
    }
    for (kind, paths) in kinds {
        module[format!("{kind} /paths")] = paths.into();
    }
}

/// Looks for what is there `then` and not `now`.
fn compare(place: &str, then: &Json, now: &Json, hold: Hold, found: &mut Vec<String>) {
    match (then, now) {
        (Json::Object(then), Json::Object(now)) => {
            for (key, then) in then.iter().filter(|(key, _)| !OF_THE_MOMENT.contains(&key.as_str()))
            {
                let place = format!("{place} /{key}");
                match now.get(key) {
                    Some(now) => compare(&place, then, now, hold, found),
                    None => found.push(format!("{place} is missing; it was {then}")),
                }
            }
        }
        (Json::Array(then), Json::Array(now)) if hold == Hold::Sort => {
            if let (Some(then), Some(now)) = (then.first(), now.first()) {
                compare(&format!("{place} [0]"), then, now, hold, found);
            }
        }
        (Json::Array(then), Json::Array(now)) => {
            // The lists of paths in a declaration have no order.
            let is_of_paths = place.starts_with("GET /v1/modules/")
                && ["/paths", "/digestOf", "/discovers"].iter().any(|it| place.ends_with(it));
            for (index, then) in then.iter().enumerate() {
                let place = format!("{place} [{index}]");
                let is_same = |now: &&Json| path_of(now) == path_of(then);
                match if is_of_paths { now.iter().find(is_same) } else { now.get(index) } {
                    Some(now) => compare(&place, then, now, hold, found),
                    None => found.push(format!("{place} is missing; it was {then}")),
                }
            }
        }
        // What may be absent is null, and may be there today.
        (Json::Null, _) | (_, Json::Null) if hold == Hold::Sort => {}
        (then, now) if hold == Hold::Sort && is_alike(then, now) => {}
        (then, now) if then == now => {}
        (then, now) => found.push(format!("{place} is {now}; it was {then}")),
    }
}

/// A path, or that of its declaration.
fn path_of(item: &Json) -> &Json {
    item.get("path").unwrap_or(item)
}

fn is_alike(then: &Json, now: &Json) -> bool {
    std::mem::discriminant(then) == std::mem::discriminant(now)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn answered(status: u16, answer: Json) -> Vec<Exchange> {
        vec![Exchange { request: "GET /x".parse().unwrap(), status, answer }]
    }

    /// How many differences there are in what is stored, and in what clients are told.
    fn found(then: &Json, status: u16, now: &Json) -> (usize, usize) {
        let [stored, clients] = [true, false].map(|is_stored| {
            let of = |status, answer: &Json| {
                let (answers, none) = (answered(status, answer.clone()), Vec::new());
                let (stored, clients) = if is_stored { (answers, none) } else { (none, answers) };
                Answers { stored, clients }
            };
            of(200, then).differences(&of(status, now)).len()
        });
        (stored, clients)
    }

    #[test]
    fn what_is_gone_is_told_and_what_is_new_is_not() {
        let then =
            json!({ "revision": 3, "items": [{ "name": "n1", "cfg": { "a": "1" }, "dsc": 1 }] });
        let one = |item: Json| json!({ "revision": 9, "items": [item], "more": true });
        for (now, told) in [
            (one(json!({ "name": "n1", "cfg": { "a": "1", "b": "2" } })), (0, 0)),
            (one(json!({ "name": "n1", "cfg": { "a": "2" } })), (1, 0)),
            (one(json!({ "name": "n1", "cfg": { "a": 1 } })), (1, 1)),
            (one(json!({ "name": "n1" })), (1, 1)),
            (json!({ "items": [] }), (1, 0)),
            (json!({}), (1, 1)),
        ] {
            assert_eq!(found(&then, 200, &now), told, "{now}");
        }
        assert_eq!(found(&then, 404, &then), (1, 1));
    }
}
