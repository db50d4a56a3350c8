//! The status that a member shows beside the values that it holds.
//!
//! The leader's word and the values that it rests on reach another member by different
//! connections, so that either may come first. Until both have, the object has not converged there.

use crate::{
    model::{
        dsc::Dsc,
        inherit,
        manifest::Manifest,
        mutation::{Context, Lane},
        object::{HOST_PATH, Object},
        path::Path,
        program,
        resource::{self, ResourceType},
        status::{PhaseName, Status},
        time::{Millis, Moment},
        workload::{APPLICATION, GROUP},
    },
    plan::{
        catalog::{Catalog, KindCatalog},
        view::shown,
    },
};

/// The start of 2020. An earlier time comes from a clock that was never set.
const PLAUSIBLE_FROM: Millis = Millis::new(1_577_836_800_000);

/// What the deciders said of an object. The leader's `Converged` is shown as `Waiting` while a
/// value that it rests on is not as asked here.
pub fn status(object: &Object, dsc: &Dsc, catalog: &Catalog, now: Moment) -> Option<Status> {
    let told = with_clock_note(Status::told(object, dsc, now)?, object, now);
    let told = with_module_note(told, object, dsc, catalog);
    let is_claimed = told.is_converged_at(object.revision)
        && Status::of_lane(dsc, Lane::Quorum).is_some_and(|it| it.is_converged_at(object.revision));
    let kind = catalog.kind(&object.key.kind).filter(|_| is_claimed);
    let Some(path) = kind.and_then(|kind| unconfirmed(kind, object, dsc)) else {
        return Some(told);
    };
    Some(Status {
        phase: PhaseName::Waiting,
        reason: Some(format!("this member has no report yet that {path} has the desired value")),
        waits_for: Some("the next report of it".to_owned()),
        ..told
    })
}

/// Explains an age of decades, which is all that users would otherwise see of an unset clock.
fn with_clock_note(status: Status, object: &Object, now: Moment) -> Status {
    let is_unset = status.since > Millis::ZERO
        && status.since < PLAUSIBLE_FROM
        && now.ahead.day(now.steady) >= PLAUSIBLE_FROM;
    let Some(host) = object.host().filter(|_| is_unset) else { return status };
    let note = format!("the clock of {host} showed a date before 2020; check timedatectl there");
    with_note(status, note)
}

/// Names the modules that do not run on a converged node. One that is stopped is in its desired
/// state. If one has failed, nobody knows whether what it manages still is, so the node waits.
fn with_module_note(status: Status, node: &Object, dsc: &Dsc, catalog: &Catalog) -> Status {
    if status.phase != PhaseName::Converged {
        return status;
    }
    let modules: Vec<&str> = program::halted(dsc).collect();
    let note = match &*modules {
        [] => return status,
        [one] => format!("the module {one} is not running, so nothing that it manages is checked"),
        all => format!(
            "the modules {} are not running, so nothing that they manage is checked",
            all.join(", ")
        ),
    };
    let status = with_note(status, note);
    let Some(failed) = failed_module(node, dsc, catalog) else {
        return status;
    };
    let waits_for = Some(format!("the module {failed}, which has failed, to run again"));
    Status { phase: PhaseName::Waiting, waits_for, ..status }
}

/// A module that has failed after it has reported a resource, or a value that it enforces.
pub(super) fn failed_module<'a>(node: &Object, dsc: &'a Dsc, catalog: &Catalog) -> Option<&'a str> {
    let is_reported = |prefix: &str| dsc.section(prefix).any(|it| it.1.value.is_some());
    let is_enforced = |pattern: &String| {
        let prefix = pattern.split('*').next().unwrap_or_default();
        // The goal of a node with profiles cannot be derived from its own Cfg.
        let is_declared = node.cfg.starting_with(prefix).next().is_some()
            || resource::exists(&node.cfg, inherit::PREFIX);
        is_declared && (dsc.value(prefix).is_some() || prefix.ends_with('/') && is_reported(prefix))
    };
    let manages = |manifest: &Manifest| {
        if let Some(of) = ResourceType::of_manifest(manifest) {
            return is_reported(&format!("/{}/", of.name));
        }
        let own = manifest.mutations.iter().filter(|it| it.context == Context::Itself);
        own.flat_map(|it| it.changes.keys()).any(is_enforced)
    };
    program::halted(dsc).find(|module| {
        let manifest = || catalog.manifests().iter().find(|it| it.module.as_str() == *module);
        program::has_failed(dsc, module) && manifest().is_some_and(&manages)
    })
}

fn with_note(status: Status, note: String) -> Status {
    let reason = status.reason.as_ref().map(|reason| format!("{reason}; {note}"));
    Status { reason: reason.or(Some(note)), ..status }
}

/// The first path that a decider must have seen to be as asked, and that is not so here.
fn unconfirmed(kind: &KindCatalog, object: &Object, dsc: &Dsc) -> Option<Path> {
    // The goal of a node with profiles cannot be derived from its own Cfg.
    if object.is_leaving()
        || is_steered(kind, object)
        || kind.schema.is_observing(&object.cfg)
        || resource::exists(&object.cfg, inherit::PREFIX)
    {
        return None;
    }
    let is_observed = |path: &Path| kind.schema.rule_at(path).is_some_and(|rule| rule.discovered);
    // Nor can that of resources with defaults or derived inputs.
    let derived = resource::with_derived_goal(&kind.schema, &object.cfg);
    let cfg = resource::without(&object.cfg, |prefix| derived.contains(prefix));
    let mut goal = kind.schema.goal(&cfg, false).into_iter();
    let differs =
        goal.find(|(path, asked)| is_observed(path) && shown(kind, dsc, path) != Some(asked));
    differs.map(|(path, _)| path)
}

/// Whether an object is a group, an application or a task without a place: its status follows from
/// other objects.
pub(super) fn is_steered(kind: &KindCatalog, object: &Object) -> bool {
    let has_no_place =
        kind.schema.rule_at(&Path::constant(HOST_PATH)).is_some() && object.host().is_none();
    kind.schema.is_workload()
        && (matches!(object.key.kind.as_str(), GROUP | APPLICATION)
            || object.cfg.get("/node").is_some()
            || has_no_place)
}
