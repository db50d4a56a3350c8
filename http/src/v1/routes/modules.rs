//! Modules: what is declared, and what operators add to it and take from it.

use bytes::Bytes;
use kraken_actors::quorum::Consistency;
use kraken_engine::{
    model::{command::Command, manifest::Manifest, program::Declarations, workload::is_workload},
    plan::{
        catalog::{
            Catalog,
            yielding::{displaces_workloads, without_displaced},
        },
        check::{Finding, Severity, Source, check},
    },
    store::Store,
};
use kraken_manifest::{declaration, parse};
use kraken_types::{
    problem::{FAULTS_MAX, Fault},
    view::{List, ModuleView},
};
use warp::{http::StatusCode, reply::Response};

use super::{handlers::Handlers, write::written};
use crate::{
    problem::Problem,
    request::call::{Call, Done},
    v1::warnings,
    wire::{
        offload::offload,
        reply::{self, with_revision},
    },
};

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("modules.list", list);
    handlers.read("modules.get", |call| get(call.name(), call));
    handlers.write("modules.add", add);
    handlers.write("modules.withdraw", |call, _| withdraw(call.name(), call));
}

/// Reads the declarations of a body; none where it is empty.
pub(super) fn sources(body: &Bytes) -> Result<Vec<Source>, Problem> {
    declaration::read(&parse::text(body)?, None).map_err(Problem::BadBody)
}

/// What is declared now.
pub(super) struct Declared(Vec<Source>);

impl Declared {
    pub(super) fn of(store: &Store) -> Self {
        Self(store.manifests().values().cloned().map(Source::from).collect())
    }

    fn make_way(&mut self, sources: &[Source]) {
        let held: Vec<Manifest> = self.0.iter().map(|it| it.manifest.clone()).collect();
        let theirs: Vec<&Manifest> = sources.iter().map(|it| &it.manifest).collect();
        self.0 = without_displaced(&held, &theirs).into_iter().map(Source::from).collect();
        let yields = sources.iter().any(|it| displaces_workloads(&it.manifest, &held));
        self.0.retain(|held| {
            !(yields && is_workload(&held.manifest)
                || sources.iter().any(|it| it.manifest.module == held.manifest.module))
        });
    }

    /// What is found once these are declared too, in place of those of the same module.
    pub(super) fn with(mut self, sources: Vec<Source>) -> Vec<Finding> {
        self.make_way(&sources);
        self.0.extend(sources);
        check(&self.0)
    }

    /// The catalog of all of them together; fails with what is wrong.
    fn catalog(mut self, sources: &[Source]) -> Result<Catalog, Problem> {
        let manifests: Vec<Manifest> = sources.iter().map(|s| s.manifest.clone()).collect();
        self.make_way(sources);
        let held = self.0.into_iter().map(|source| source.manifest);
        let all: Vec<Manifest> = held.chain(manifests).collect();
        Catalog::build(&all).map_err(|problems| {
            let faults = problems.iter().map(Fault::new);
            Problem::Invalid(faults.take(FAULTS_MAX).collect())
        })
    }
}

/// Checks declarations with their places, for people; the store checks again. Answers with the
/// catalog that they would make.
pub(super) async fn vet(call: &Call, sources: &[Source]) -> Result<Catalog, Problem> {
    let declared = call.read(Consistency::Linearizable, Declared::of).await?;
    let (found, catalog) = {
        let (again, sources) = (Declared(declared.0.clone()), sources.to_vec());
        let both = move || (declared.with(sources.clone()), again.catalog(&sources));
        offload(both).await?
    };
    let errors: Vec<Finding> = found
        .into_iter()
        .filter(|finding| finding.severity == Severity::Error)
        .filter(|finding| sources.iter().any(|s| s.manifest.module == finding.module))
        .collect();
    if errors.is_empty() { catalog } else { Err(Problem::Invalid(declaration::faults(&errors))) }
}

/// Declares modules.
pub(super) async fn declare(
    call: &Call,
    declared: Declarations,
) -> Result<(Done, Vec<String>), Problem> {
    let lost = call.read(Consistency::Stale, |store| lost_protections(store, &declared)).await?;
    let (done, warnings) = warnings::propose(call, declared.into()).await?;
    Ok((done, [lost, warnings].concat()))
}

/// A warning for each path that needs the permission `run` now, and would no longer.
fn lost_protections(store: &Store, declared: &Declarations) -> Vec<String> {
    let mut warnings = Vec::new();
    for manifest in &declared.manifests {
        let held =
            store.manifests().get(&manifest.module).into_iter().flat_map(|it| &it.extensions);
        for old in held {
            let new = manifest.extensions.iter().filter(|it| it.kind == old.kind);
            let lost = new.flat_map(|it| &it.paths).filter(|new| {
                !new.code && old.paths.iter().any(|old| old.code && old.path == new.path)
            });
            warnings.extend(lost.map(|it| {
                format!("{} no longer needs the verb run; to keep that, add code: true", it.path)
            }));
        }
    }
    warnings
}

async fn add(mut call: Call, body: Bytes) -> Result<Response, Problem> {
    std::mem::take(&mut call.query).done()?;
    let sources = offload(move || sources(&body)).await??;
    if sources.is_empty() {
        return Err(Problem::body("send at least one document of kind module or extension"));
    }
    vet(&call, &sources).await?;
    let done = declare(&call, declaration::declarations(sources)?).await?;
    written(done, StatusCode::OK)
}

async fn withdraw(name: String, mut call: Call) -> Result<Response, Problem> {
    let force = call.query.flag("force")?;
    std::mem::take(&mut call.query).done()?;
    let modules = vec![name.chars().take(128).collect()];
    let done = warnings::propose(&call, Command::Withdraw { modules, force }).await?;
    written(done, StatusCode::OK)
}

async fn list(mut call: Call) -> Result<Response, Problem> {
    let consistency = call.consistency()?;
    std::mem::take(&mut call.query).done()?;
    let held = |store: &Store| {
        let manifests: Vec<Manifest> = store.manifests().values().cloned().collect();
        (store.revision(), manifests, store.added().clone())
    };
    let (revision, manifests, added) = call.read(consistency, held).await?;
    let item = |manifest: &Manifest| ModuleView::of(manifest, added.contains(&manifest.module));
    let items = manifests.iter().map(item).collect();
    let body = List { revision: revision.get(), items, r#continue: None };
    Ok(with_revision(reply::json(&body)?, revision))
}

async fn get(name: String, mut call: Call) -> Result<Response, Problem> {
    let consistency = call.consistency()?;
    std::mem::take(&mut call.query).done()?;
    let held = |store: &Store| (store.revision(), store.manifests().get(&name).cloned());
    let (revision, manifest) = call.read(consistency, held).await?;
    let shown: String = name.chars().take(128).collect();
    let manifest = manifest.ok_or_else(|| Problem::NoSuchThing(format!("module {shown}")))?;
    Ok(with_revision(reply::json(&manifest)?, revision))
}
