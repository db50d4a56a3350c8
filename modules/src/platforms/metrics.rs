//! The module `metrics`: queries each metric once an interval, for all who use it.

mod command;

use std::{
    cell::{Cell, OnceCell},
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use hyper::{
    Request,
    header::{AUTHORIZATION, CONTENT_TYPE},
};
use kraken_actors::module::{Kit, Mutate, MutateError, ObjectView};
use kraken_engine::model::{
    id::NAME_BYTES_MAX,
    manifest::Manifest,
    time::whole_ms,
    value::{LIST_ITEMS_MAX, Value},
    workload::{DIGEST, kinds},
};
use serde_json::Value as Json;
use tokio::time::{Instant, timeout};

use crate::runtime::{
    secrets::AGE_FOR_LOOKS,
    tracker::{Backend, Tracked, is_workload, list, report},
    web::{self, Web},
};

const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Metrics {
    kit: Kit,
    web: OnceCell<Web>,
}

/// With when it was asked last.
type Metric = Tracked<Cell<Option<Instant>>>;

/// The result of an instant query.
struct Samples {
    /// Each value with its place.
    values: Value,
    /// The places whose value is NaN or infinite.
    dropped: Vec<String>,
}

fn samples(answer: &Json, by: Option<&str>) -> Result<Samples, String> {
    let result = &answer["data"]["result"];
    let series: Vec<(Option<&str>, &Json)> = match answer["data"]["resultType"].as_str() {
        Some("scalar") => vec![(Some(""), result)],
        Some("vector") => result
            .as_array()
            .into_iter()
            .flatten()
            .map(|it| (by.map_or(Some(""), |by| it["metric"][by].as_str()), &it["value"]))
            .collect(),
        _ => return Err("the query must return an instant vector or a scalar".to_owned()),
    };
    let unnamed = || format!("a series has no name at the label {}", by.unwrap_or_default());
    let series = series.into_iter().map(|(place, sample)| {
        let value = sample[1].as_str().and_then(|it| it.parse().ok());
        Ok((place.ok_or_else(unnamed)?, value.unwrap_or(f64::NAN)))
    });
    Samples::new(series.collect::<Result<_, String>>()?)
}

impl Samples {
    fn new(series: Vec<(&str, f64)>) -> Result<Self, String> {
        let mut values = BTreeMap::new();
        for (place, value) in series {
            if place.len() > NAME_BYTES_MAX {
                return Err(format!("the name of a location is limited to {NAME_BYTES_MAX} bytes"));
            }
            if values.insert(place, Some(value).filter(|it| it.is_finite())).is_some() {
                return Err(
                    "several series have the same location; aggregate them, or name a label in by"
                        .to_owned(),
                );
            }
        }
        if values.len() > LIST_ITEMS_MAX {
            return Err(format!("a metric is limited to {LIST_ITEMS_MAX} series"));
        }
        let dropped = values.iter().filter(|(_, value)| value.is_none());
        Ok(Self {
            dropped: dropped.map(|(place, _)| (*place).to_owned()).collect(),
            values: values
                .into_iter()
                .filter_map(|(place, value)| Some(Value::from(format!("{} {place}", value?))))
                .collect(),
        })
    }
}

impl Metrics {
    /// Runs a metric's query. Returns the name of its source, and the result.
    async fn query(&self, metric: &ObjectView) -> (&'static str, Result<Samples, String>) {
        if metric.cfg.texts("/access/command").next().is_some() {
            return ("its command", command::query(metric, &self.kit).await);
        }
        if metric.cfg("/access/url").is_none() {
            let path = format!("/access/values/{}", metric.cfg_text("/query").unwrap_or_default());
            return (
                "its provider",
                Samples::new(metric.cfg.number(&path).map(|it| ("", it)).into_iter().collect()),
            );
        }
        let samples = timeout(TIMEOUT, self.ask(metric)).await;
        ("Prometheus", samples.unwrap_or_else(|_| Err(format!("no answer within {TIMEOUT:?}"))))
    }

    async fn ask(&self, metric: &ObjectView) -> Result<Samples, String> {
        let (web, text) =
            (self.web.get_or_init(Web::new), |path| metric.cfg_text(path).unwrap_or_default());
        let mut request =
            Request::post(format!("{}/api/v1/query", text("/access/url").trim_end_matches('/')))
                .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        if let Some(secret) = metric.cfg_text("/access/secret") {
            let token = self
                .kit
                .reporter
                .secrets()
                .text(secret, AGE_FOR_LOOKS)
                .await
                .map_err(|why| why.to_string())?;
            request = request.header(AUTHORIZATION, format!("Bearer {}", token.trim()));
        }
        let query = format!("query={}", web::escaped(text("/query")));
        let answer = web.open(request.body(query.into())).await?;
        let status = answer.head.status;
        let answer: Json = serde_json::from_slice(&answer.read().await?).unwrap_or_default();
        if answer["status"] != "success" {
            return Err(format!(
                "{status}: {:.512}",
                answer["error"].as_str().unwrap_or("no answer to a query")
            ));
        }
        samples(&answer, metric.cfg_text("/by"))
    }

    /// The last answer stays when none comes.
    async fn fetch(&self, metric: &Metric) -> Result<(), String> {
        let (view, look) = (metric.view(), self.kit.reporter.look());
        metric.state.set(Some(Instant::now()));
        let (source, samples) = self.query(&view).await;
        let today = whole_ms(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default());
        let news = samples.iter().flat_map(|it| {
            [
                ("/samples", Some(it.values.clone())),
                ("/dropped", list(it.dropped.clone())),
                ("/fetchedMs", Some(Value::count(today))),
            ]
        });
        let result = match &samples {
            Err(why) => Err(why.as_str()),
            // A fixed value is the fallback for a query that may return nothing.
            Ok(it) if it.values.texts().next().is_some() || view.cfg("/value").is_some() => Ok(()),
            Ok(it) if it.dropped.is_empty() => Err("the query returns no series; check its names"),
            Ok(_) => Err("the query returns only NaN or infinity; check it for a division by zero"),
        };
        report(
            &look,
            view.uid,
            news.chain([(DIGEST, view.cfg(DIGEST).filter(|_| result.is_ok()).cloned())]),
        )
        .await;
        result.map_err(|why| format!("{source}: {why}"))
    }
}

impl Backend for Metrics {
    type Config = ();
    type State = Cell<Option<Instant>>;

    fn manifest() -> Manifest {
        kinds::metrics()
    }

    fn new((): (), kit: Kit) -> Self {
        Self { kit, web: OnceCell::new() }
    }

    fn selects(object: &ObjectView) -> bool {
        is_workload(object)
    }

    async fn look(&self, metric: &Metric) {
        let every = Duration::from_millis(
            metric.view().cfg.count("/intervalMs").unwrap_or(kinds::METRIC_INTERVAL_MS),
        );
        // After a failure the engine has it tried again, and shows why.
        if metric.state.get().is_none_or(|last| last.elapsed() >= every) {
            drop(self.fetch(metric).await);
        }
    }

    async fn mutate(&self, metric: &Metric, _: &Mutate) -> Result<(), MutateError> {
        self.fetch(metric).await.map_err(MutateError::Transient)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_answer_has_one_value_for_a_place() {
        let series = |at: &str, value: &str| json!({ "metric": { "at": at }, "value": [1, value] });
        let two = json!([series("east", "1e-1"), series("west", "NaN")]);
        for (sort, result, by, expected) in [
            ("scalar", &json!([1, "2"]), None, "[2 ]"),
            ("vector", &two, Some("at"), "[0.1 east]"),
            ("vector", &two, None, "several series"),
            ("vector", &two, Some("job"), "label job"),
            ("matrix", &two, None, "instant vector"),
        ] {
            let said = samples(&json!({ "data": { "resultType": sort, "result": result } }), by)
                .map_or_else(|why| why, |it| it.values.to_string());
            assert!(said.contains(expected), "{said}");
        }
    }
}
