//! Why an object stands where it stands, and what will be done about it.

use std::sync::Arc;

use kraken_engine::{
    explain::{self, Scene},
    fleet::Fleet,
    model::object::Object,
    plan::planner::Planner,
    store::Store,
};
use kraken_types::view::{PlanView, WhyView, plan::ObjectPlan, reference, write::Warned};
use warp::reply::Response;

use super::{family::Family, handlers::Handlers};
use crate::{
    problem::Problem,
    request::call::Call,
    v1::{evaluation::evaluated, warnings},
    wire::{
        offload::offload,
        reply::{json, with_revision},
    },
};

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("objects.why", why);
    handlers.read("objects.plan", plan);
}

/// An object and everything that a decision about it may read.
async fn scene(
    family: &Family,
    name: &str,
    call: &mut Call,
) -> Result<(Arc<Object>, Scene), Problem> {
    let consistency = call.consistency()?;
    std::mem::take(&mut call.query).done()?;
    let held = |store: &Store| {
        let object = family.get(store, name)?.clone();
        Ok::<_, Problem>((object, store.clone()))
    };
    let (object, store) = call.read(consistency, held).await??;
    let subject = object.clone();
    let look = move |fleet: &Fleet| {
        let mut all = fleet.all_dsc();
        all.entry(subject.uid).and_modify(|it| *it = fleet.shown_dsc(&subject));
        all
    };
    Ok((object, Scene::new(store, call.shared.api.state.read(look).await?)))
}

async fn why(mut call: Call) -> Result<Response, Problem> {
    let (family, name) = Family::with_object(&call)?;
    let (object, scene) = scene(&family, &name, &mut call).await?;
    let now = call.shared.api.clock.moment();
    let revision = scene.store.revision();
    let explain = move || Warned {
        reply: WhyView::of(
            &explain::why(scene.subject(&evaluated(&scene, &object)), &mut Planner::new(), now)
                .with_keys(scene.store.security()),
        ),
        warnings: [
            warnings::of_object(&scene.store, &object, scene.subject(&object).dsc),
            warnings::applications::observed(&scene, &object),
        ]
        .concat(),
    };
    Ok(with_revision(json(&offload(explain).await?)?, revision))
}

async fn plan(mut call: Call) -> Result<Response, Problem> {
    let (family, name) = Family::with_object(&call)?;
    let (object, scene) = scene(&family, &name, &mut call).await?;
    let revision = scene.store.revision();
    let (members, now) = (crate::v1::dry_run::members(&call), call.shared.api.clock.moment());
    let plan = move || ObjectPlan {
        object: reference(&object.key),
        revision: object.revision.get(),
        plan: PlanView {
            moves: scene
                .moves([&*object].into_iter(), &members, now)
                .into_values()
                .flatten()
                .collect(),
            ..PlanView::of(&explain::plan(
                scene.subject(&evaluated(&scene, &object)),
                &mut Planner::new(),
            ))
        },
    };
    Ok(with_revision(json(&offload(plan).await?)?, revision))
}
