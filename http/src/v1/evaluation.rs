//! Evaluates the expressions of nodes as they would, with the facts that they have reported.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use kraken_engine::{
    explain::Scene,
    model::{
        expression::{self, Evaluation, FAILED, PENDING, Results},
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
