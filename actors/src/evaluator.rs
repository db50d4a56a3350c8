//! Evaluates the expressions in the node's own Cfg, whenever that or its facts change.
//!
//! The result is on disk before the node acts on it, so that no instance is forgotten that may
//! have changed the machine.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use kraken_engine::{
    fleet::Fleet,
    model::{
        dsc::Dsc,
        expression::{Evaluation, Results, Unknown},
        id::Uid,
        mutation::Lane,
        object::Object,
        state::State,
        status::Status,
    },
    plan::catalog::Catalog,
};
use kraken_os::atomic_file;
use kraken_template::Expressions;
use tokio_util::sync::CancellationToken;

use crate::{state::StateHandle, task};

/// The file of the last evaluation, in the node's data folder.
const FILE: &str = "instances";
/// How soon a failed evaluation is repeated. The process that evaluates may have been killed.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// What an evaluation reads.
struct Inputs {
    node: Arc<Object>,
    /// What the node acts on now.
    earlier: Option<Arc<Object>>,
    dsc: Arc<Dsc>,
    catalog: Arc<Catalog>,
}

#[derive(Default)]
struct Evaluator {
    file: PathBuf,
    /// The node and its evaluation, as on disk.
    kept: (Option<Uid>, Evaluation),
    /// The version of the node, the digest of the catalog and the facts of the last evaluation.
    basis: Option<(Arc<Object>, u64, State)>,
    expressions: Expressions,
    results: Results,
}

/// Starts the evaluator. Call it before the node gets any Cfg.
pub(crate) async fn start(data: &Path, state: StateHandle, stop: CancellationToken) {
    let file = data.join(FILE);
    let kept = read(&file).unwrap_or_else(|error| {
        tracing::warn!(%error, file = %file.display(), "earlier instances stay as they are");
        <_>::default()
    });
    if !kept.1.is_empty() {
        state.change(|node, _| node.fleet.await_evaluation()).await.ok();
    }
    let (dirty, mut evaluator) =
        (state.watch_own().await, Evaluator { file, kept, ..<_>::default() });
    task::spawn_local(stop.run_until_cancelled_owned(async move {
        loop {
            if !evaluator.has_failed() {
                dirty.marked().await;
            } else if tokio::time::timeout(RETRY_DELAY, dirty.marked()).await.is_err() {
                evaluator.basis = None;
            }
            dirty.take();
            let Ok(inputs) = state.read(Inputs::read).await else { return };
            let Some(inputs) = inputs.filter(|it| evaluator.is_due(it)) else { continue };
            let work = task::spawn_blocking(move || (evaluator.evaluate(&inputs), evaluator));
            let Ok((evaluated, same)) = work.await else { return };
            evaluator = same;
            if let Some(node) = evaluated {
                state.change(|own, _| own.set_evaluated(node)).await.ok();
            }
        }
    }));
}

fn read(file: &Path) -> io::Result<(Option<Uid>, Evaluation)> {
    match std::fs::read(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(<_>::default()),
        bytes => serde_json::from_slice(&zstd::decode_all(&bytes?[..])?).map_err(io::Error::other),
    }
}

fn write(file: &Path, kept: &(Option<Uid>, Evaluation)) -> io::Result<()> {
    atomic_file::rewrite(file, &zstd::encode_all(&serde_json::to_vec(kept)?[..], 1)?).map(drop)
}

impl Inputs {
    fn read(fleet: &Fleet) -> Option<Self> {
        let uid = fleet.evaluating()?;
        Some(Self {
            node: fleet.object(uid)?.clone(),
            earlier: fleet.acted_on(uid).cloned(),
            dsc: fleet.dsc(uid),
            catalog: fleet.catalog().clone(),
        })
    }

    fn facts(&self) -> State {
        let mut facts = State::new();
        for (path, seen) in self.dsc.section("/host/") {
            facts.put(path.as_str(), seen.value.clone());
        }
        facts
    }

    fn has_converged(&self) -> bool {
        let status = Status::of_lane(&self.dsc, Lane::Itself);
        status.is_some_and(|it| it.is_converged_at(self.node.revision))
    }
}

impl Evaluator {
    fn has_failed(&self) -> bool {
        self.results.values().any(|it| matches!(it, Err(Unknown::Failed(_))))
    }

    fn is_current(&self, inputs: &Inputs) -> bool {
        self.basis.as_ref().is_some_and(|(node, catalog, facts)| {
            Arc::ptr_eq(node, &inputs.node)
                && *catalog == inputs.catalog.digest()
                && *facts == inputs.facts()
        })
    }

    fn is_due(&self, inputs: &Inputs) -> bool {
        !self.is_current(inputs) || self.kept.1.has_departures() && inputs.has_converged()
    }

    /// The object to act on, if that has changed. Blocks.
    fn evaluate(&mut self, inputs: &Inputs) -> Option<Arc<Object>> {
        let Inputs { node, dsc, .. } = inputs;
        let schema = inputs.catalog.node_schema()?;
        let earlier = inputs.earlier.as_ref().map(|it| &it.cfg);
        // Nothing is removed for a node that was deleted, and has registered again.
        let is_same_node = self.kept.0 == Some(node.uid);
        let mut evaluation = if is_same_node { self.kept.1.clone() } else { Evaluation::default() };
        let settled = earlier.filter(|_| inputs.has_converged());
        let settled = settled.and_then(|it| evaluation.settle(schema, it, dsc));
        if settled.is_none() && self.is_current(inputs) {
            return None;
        }
        let expressions = Expressions::of(schema, node, dsc);
        self.results = expressions.evaluate((&self.expressions, &self.results));
        self.expressions = expressions;
        self.basis = Some((node.clone(), inputs.catalog.digest(), inputs.facts()));
        let (before, states) = (evaluation.clone(), (settled.as_ref().or(earlier), &node.cfg));
        let mut cfg = evaluation.advance(schema, states, &self.results);
        let kept = (Some(node.uid), evaluation);
        if kept != self.kept
            && let Err(error) = write(&self.file, &kept)
        {
            let why = format!("cannot write {}: {error}", self.file.display());
            tracing::warn!("{why}");
            self.results.values_mut().for_each(|it| *it = Err(Unknown::Failed(why.clone())));
            cfg = before.clone().advance(schema, states, &self.results);
        } else {
            self.kept = kept;
        }
        Evaluation::number(earlier, &mut cfg);
        let evaluated = node.with_cfg(cfg);
        (inputs.earlier.as_deref() != Some(&evaluated)).then(|| Arc::new(evaluated))
    }
}
