//! Apply: manifests of any kinds, many documents, created or updated in one transaction or not at
//! all. Declarations of modules among them are committed first, once everything is known to fit.

mod sets;

use bytes::Bytes;
use kraken_actors::quorum::Consistency;
use kraken_engine::{
    explain::change::CHANGE_OPS_MAX,
    model::{
        command::{Command, OPS_MAX, Txn},
        footprint::EXPANDED_BYTES_MAX,
    },
    plan::catalog::Catalog,
    store::Store,
};
use kraken_manifest::{
    declaration::declarations,
    document::{self, Defaults, Document, Whole},
    parse,
    validation::Sense,
};
use kraken_types::{
    problem::{FAULTS_MAX, Fault},
    view::plan::Declares,
};
use warp::{http::StatusCode, reply::Response};

use self::sets::SetOptions;
use super::{
    checkouts,
    handlers::Handlers,
    modules::{declare, vet},
    objects::puts_within,
    write::{Basis, WriteOptions},
};
use crate::{
    problem::Problem,
    request::{call::Call, memory::BODY_BYTES_SMALL},
    wire::offload::offload,
};

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.write("apply", apply);
}

async fn apply(mut call: Call, body: Bytes) -> Result<Response, Problem> {
    let mut options = WriteOptions::of_many(&mut call).await?;
    let sets = SetOptions::take(&mut call.query)?;
    let checkout = checkouts::take(&mut call.query)?;
    std::mem::take(&mut call.query).done()?;
    let trees = offload(move || parse::trees(&body)).await??;
    if let [tree] = trees.as_slice()
        && document::is_old_list(tree)
        && sets == SetOptions::default()
    {
        let txn = (call.shared.translate_legacy_list)(&call, tree.clone()).await?;
        judge(&call, |sense| sense.faults(&txn)).await?;
        return options.write(&call, Txn { checkout, ..txn }, StatusCode::OK).await;
    }
    let Whole { sources, mut documents } =
        offload(move || document::read_all(trees, EXPANDED_BYTES_MAX)).await??;
    if sources.is_empty() || sets.deletes() {
        if !sets.deletes() {
            check(&call, &mut documents).await?;
        } else if sources.is_empty() {
            check_kinds(&call, &documents).await?;
        }
        options.warnings.extend(sources.iter().map(|it| {
            format!("module {} stays declared; see `kraken module`", it.manifest.module)
        }));
        let catalog = call.read(Consistency::Stale, |store| store.catalog().clone()).await?;
        for document in &mut documents {
            document.default_namespace(&catalog);
        }
        let txn = txn(documents, &mut options).await?;
        let txn = sets.adjust(&call, txn, &mut options.warnings).await?;
        return options.write(&call, Txn { checkout, ..txn }, StatusCode::OK).await;
    }
    let catalog = vet(&call, &sources).await?;
    check_against(&call, &catalog, &mut documents).await?;
    let txn = Txn { checkout, ..txn(documents, &mut options).await? };
    let mut txn = sets.adjust(&call, txn, &mut options.warnings).await?;
    let modules = declarations(sources)?;
    let manifests = &modules.manifests;
    if options.is_dry() {
        options.basis.check(&call, &txn).await?;
        return options.plan(&call, modules, txn).await;
    }
    // Of a request that comes again nobody knows what was new the first time.
    options.declared = manifests.iter().map(|manifest| manifest.module.clone()).collect();
    call.part = OBJECTS;
    if let Some(done) = call.earlier().await? {
        return options.written(done, StatusCode::OK);
    }
    call.part = "";
    options.basis.check(&call, &txn).await?;
    options.pin(&call, &mut txn).await?;
    if call.earlier().await?.is_none() {
        let news = |store: &Store| Declares::of(store, manifests);
        let news = call.read(Consistency::Linearizable, news).await?;
        options.declared = news.into_iter().map(|news| news.module).collect();
    }
    // A checked commit comes first, so that one that is refused declares nothing. Any other may be
    // older than the recorded one, which it replaces only together with the objects.
    if txn.checkout.as_ref().is_some_and(|it| it.follows.is_some()) {
        record_commit(&mut call, &txn).await?;
    }
    let (declared, warnings) = declare(&call, modules).await?;
    options.warnings.extend(warnings);
    if txn.ops.is_empty() {
        record_commit(&mut call, &txn).await?;
        return options.written(declared, StatusCode::OK);
    }
    call.part = OBJECTS;
    options.write(&call, txn, StatusCode::OK).await
}

/// Records the commit of a transaction, if it has one, without its objects.
async fn record_commit(call: &mut Call, txn: &Txn) -> Result<(), Problem> {
    if txn.checkout.is_some() {
        call.part = CHECKOUT;
        let checkout = txn.checkout.clone();
        call.propose(Command::Txn(Txn { checkout, ..Txn::default() })).await?;
        call.part = "";
    }
    Ok(())
}

/// Completes and checks documents by a catalog that has the declarations of the same request.
async fn check_against(
    call: &Call,
    catalog: &Catalog,
    documents: &mut [Document],
) -> Result<(), Problem> {
    let store = Box::new(call.read(Consistency::Stale, Store::clone).await?);
    let sense = Sense { catalog, meaning: call.shared.api.meaning, store: Some(&store) };
    for document in &mut *documents {
        document.default_namespace(catalog);
        document.add_implied(Some(catalog));
    }
    let faults = faults(sense, documents);
    if faults.is_empty() { Ok(()) } else { Err(Problem::Invalid(faults)) }
}

/// The part of a request that records its commit.
const CHECKOUT: &str = " checkout";
/// The part of a request that writes objects, after declarations.
const OBJECTS: &str = " objects";

/// What writes the objects of documents. More can be planned than can be written at once.
async fn txn(documents: Vec<Document>, options: &mut WriteOptions) -> Result<Txn, Problem> {
    let limit = if options.is_dry() { CHANGE_OPS_MAX } else { OPS_MAX };
    let read =
        move || puts_within(&documents, limit).map(|it| (it, Basis::of_manifests(&documents)));
    let (ops, basis) = offload(read).await??;
    options.basis = basis;
    Ok(Txn { ops, ..Txn::default() })
}

/// Reads manifests; large ones where that holds up nobody.
pub(super) async fn read(body: &Bytes, defaults: &Defaults) -> Result<Vec<Document>, Problem> {
    if body.len() <= BODY_BYTES_SMALL {
        return Ok(document::read(body, defaults)?);
    }
    let (body, defaults) = (body.clone(), defaults.clone());
    Ok(offload(move || document::read(&body, &defaults)).await??)
}

/// Checks documents against what is declared, and says all that is wrong with the places where it
/// stands. The store checks again; this is for people.
pub(super) async fn check(call: &Call, documents: &mut [Document]) -> Result<(), Problem> {
    if documents.iter().any(Document::has_implied) {
        let catalog = call.read(Consistency::Linearizable, |store| store.catalog().clone()).await?;
        for document in documents.iter_mut() {
            document.add_implied(Some(&catalog));
        }
    }
    judge(call, |sense| faults(sense, documents)).await
}

/// Refuses manifests of kinds that are not declared.
async fn check_kinds(call: &Call, documents: &[Document]) -> Result<(), Problem> {
    judge(call, |sense| Vec::from_iter(documents.iter().find_map(|it| sense.kind_fault(&it.kind))))
        .await
}

/// Refuses what is found wrong with what is declared now.
pub(crate) async fn judge(
    call: &Call,
    faults: impl Fn(Sense<'_>) -> Vec<Fault>,
) -> Result<(), Problem> {
    let meaning = call.shared.api.meaning;
    let of = |store: &Store| store.catalog().clone();
    let held = call.read(Consistency::Stale, of).await?;
    if faults(Sense { catalog: &held, meaning, store: None }).is_empty() {
        return Ok(());
    }
    // What this member holds may be older than what is declared: nobody is told a fault by it.
    let store = call.read(Consistency::Linearizable, |store| Box::new(store.clone())).await?;
    let catalog = store.catalog();
    if catalog.kinds().next().is_none() {
        let why = "the members have not declared their modules yet";
        return Err(Problem::Unavailable(why.to_owned()));
    }
    let faults = faults(Sense { catalog, meaning, store: Some(&store) });
    if faults.is_empty() { Ok(()) } else { Err(Problem::Invalid(faults)) }
}

fn faults(sense: Sense<'_>, documents: &[Document]) -> Vec<Fault> {
    let of = |document: &Document| document.misfits(sense);
    documents.iter().flat_map(of).take(FAULTS_MAX).collect()
}
