//! `docs/metrics.md` tells of each metric that a member gives, by name, type and labels, and of no
//! other.

use std::collections::BTreeMap;

use kraken_engine::{
    model::{
        command::{Command, Op, Outcome, Txn},
        id::Name,
        object::ObjectRef,
        security::By,
        state::State,
    },
    store::{LEVEL, policy},
};

use super::kit::fleet;
use crate::testing::proposal;

const PAGE: &str = include_str!("../../../docs/metrics.md");
/// What the rows of a histogram end in beside its name.
const OF_HISTOGRAMS: &str = "_bucket";
/// The label that only tells one bucket from another.
const BUCKET: &str = "le";

/// Type and labels of metrics by name.
type Metrics = BTreeMap<String, (String, Vec<String>)>;

/// What stands in the table of the page.
pub(super) fn told() -> Metrics {
    let rows = PAGE.lines().filter_map(|line| line.strip_prefix("| `kraken_"));
    let unquoted = |text: &str| text.trim().trim_matches('`').to_owned();
    let row = |row: &str| {
        let cells: Vec<&str> = row.split('|').collect();
        let [name, sort, labels, ..] = cells.as_slice() else { panic!("{row}") };
        let labels = labels.split(',').map(unquoted).filter(|label| !label.is_empty());
        (format!("kraken_{}", unquoted(name)), (unquoted(sort), labels.collect()))
    };
    rows.map(row).collect()
}

/// What a member gives.
fn given(answer: &str) -> Metrics {
    let types = answer.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
    let labels = |name: &str, sort: &str| {
        let end = if sort == "histogram" { OF_HISTOGRAMS } else { "" };
        let start = format!("{name}{end}{{");
        let sample = answer.lines().find_map(|line| line.strip_prefix(&start)?.split_once('}'));
        let pairs = sample.map_or("", |(labels, _)| labels).split("\",");
        let names = pairs.filter_map(|pair| Some(pair.split_once('=')?.0.to_owned()));
        names.filter(|label| label != BUCKET).collect()
    };
    types.map(|(name, sort)| (name.to_owned(), (sort.to_owned(), labels(name, sort)))).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_page_tells_of_each_metric_that_is_given_and_of_no_other() {
    let (fixture, client) = fleet().await;
    let registrar = &fixture.api.registrar;
    fixture.quorum.apply(&proposal(Command::Raise { level: LEVEL }));
    fixture.quorum.apply(&proposal(Command::Declare { manifests: vec![policy::manifest()] }));
    let (object, mut cfg) = (ObjectRef::of_fleet("policy", Name::constant("all")), State::new());
    cfg.put("/scope", Some("all".into()));
    let ops = vec![Op::Put { object, labels: None, owner: None, cfg }];
    let outcome = fixture.quorum.apply(&proposal(Command::Txn(Txn { ops, ..Txn::default() })));
    assert!(matches!(outcome, Outcome::Applied { .. }), "{outcome:?}");
    registrar.enable(&By::engine(&fixture.api.node)).await.unwrap();
    tokio::spawn(registrar.clone().keep());
    registrar.tls().keyrings().wait_for(|keyring| keyring.is_certified()).await.unwrap();
    // The first answer is counted when it has been given.
    client.raw_get("/metrics").await.unwrap();
    let answer = client.raw_get("/metrics").await.unwrap();
    assert_eq!(told(), given(std::str::from_utf8(&answer.body).unwrap()));
}
