//! Evaluates the expressions of nodes as they would, with the facts that they have reported.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use kraken_engine::{
    explain::Scene,
    model::{
        dsc::Dsc,
        expression::{self, Evaluation, FAILED, PENDING, Results, Unknown},
        object::Object,
        resource,
        schema::Schema,
        state::State,
    },
};
use kraken_template::Expressions;

/// How long one request may evaluate. Nodes that come later keep their prototypes.
const EVALUATION_TIMEOUT: Duration = Duration::from_secs(15);

/// Evaluates nodes one after the other. Equal expressions of neighbours are evaluated once.
pub(super) struct Evaluator<'a> {
    scene: &'a Scene,
    since: Instant,
    last: [(Expressions, Results); 2],
}

/// The instances of prototypes, by the prefix of each.
pub(super) type Instances = BTreeMap<String, Result<State, Unknown>>;

/// Makes the instances of nodes one after the other, without the rest of their Cfg. Equal
/// expressions of neighbours are evaluated once.
#[derive(Default)]
pub(super) struct Expander {
    last: (Expressions, Results),
}

impl Expander {
    /// `expressions` are those of the effective `cfg`, or some of them. Blocks.
    pub(super) fn expand(
        &mut self,
        schema: &Schema,
        cfg: &State,
        expressions: Expressions,
    ) -> Instances {
        let results = expressions.evaluate((&self.last.0, &self.last.1));
        self.last = (expressions, results);
        let expand = |prefix: &str, outcomes: &[_]| {
            expression::instances(schema, cfg, prefix, outcomes).map_err(Unknown::Failed)
        };
        let all = self.last.1.iter().map(|(prefix, result)| {
            let outcomes = result.as_ref().map_err(Clone::clone);
            (prefix.clone(), outcomes.and_then(|it| expand(prefix, it)))
        });
        all.collect()
    }
}

/// The prefixes of the instances that a node reports of a prototype, given as `/TYPE/NAME`.
pub(super) fn reported_instances<'a>(
    dsc: &'a Dsc,
    start: &'a str,
) -> impl Iterator<Item = &'a str> {
    let reported = dsc.section(start).filter(|it| it.1.value.is_some());
    let states = reported.map(|it| it.0.as_str()).filter(|it| it.ends_with("/state"));
    states.filter_map(|it| it.strip_suffix("state")).filter(|it| {
        let rest = &it[start.len()..];
        rest == "/" || rest.starts_with(resource::TREE_SEPARATOR)
    })
}

pub(super) fn has_prototypes(cfg: &State) -> bool {
    expression::prototypes(cfg).next().is_some()
}

/// A node ignores a prototype without a result if it is only observed. A report must not, so this
/// lists those that would have none if they were enforced.
fn add_observed_unknowns(
    schema: &Schema,
    declared: &State,
    results: &Results,
    evaluated: &mut State,
) {
    if !results.keys().any(|it| resource::is_observed(declared, it)) {
        return;
    }
    let enforced = declared.filtered(|it| !it.as_str().ends_with(resource::OBSERVED));
    let strict = Evaluation::default().advance(schema, (None, &enforced), results);
    for path in [FAILED, PENDING] {
        evaluated.put(path, strict.get(path).cloned());
    }
}

impl<'a> Evaluator<'a> {
    pub(super) fn new(scene: &'a Scene) -> Self {
        Self { scene, since: Instant::now(), last: <_>::default() }
    }

    /// A node with its effective Cfg, and instances in place of its prototypes. Blocks.
    pub(super) fn evaluate(&mut self, node: Arc<Object>) -> Arc<Object> {
        self.transition(None, node).1
    }

    /// The same for a node before and after a write, with the tombstones of that. Blocks.
    pub(super) fn transition(
        &mut self,
        old: Option<Arc<Object>>,
        new: Arc<Object>,
    ) -> (Option<Arc<Object>>, Arc<Object>) {
        let is_needed = old.iter().chain([&new]).any(|it| has_prototypes(&it.cfg));
        let schema = self.scene.store.catalog().node_schema();
        let Some(schema) =
            schema.filter(|_| is_needed && self.since.elapsed() < EVALUATION_TIMEOUT)
        else {
            return (old, new);
        };
        let (dsc, mut evaluation) = (self.scene.dsc(new.uid), Evaluation::default());
        let mut advance = |last: &mut (Expressions, Results), earlier, node: &Object| {
            let expressions = Expressions::of(schema, node, dsc);
            let results = expressions.evaluate((&last.0, &last.1));
            let mut cfg = evaluation.advance(schema, (earlier, &node.cfg), &results);
            add_observed_unknowns(schema, &node.cfg, &results, &mut cfg);
            *last = (expressions, results);
            Arc::new(node.with_cfg(cfg))
        };
        let old = old.map(|it| advance(&mut self.last[0], None, &it));
        let new = advance(&mut self.last[1], old.as_ref().map(|it| &it.cfg), &new);
        (old, new)
    }
}

/// One node with the Cfg that it is to act on. Blocks.
pub(super) fn evaluated(scene: &Scene, node: &Arc<Object>) -> Arc<Object> {
    Evaluator::new(scene).evaluate(scene.store.effective(node))
}
