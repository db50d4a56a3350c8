//! How a member is, and since when.

use std::sync::Arc;

use super::{Group, claims::has_claims};
use crate::{
    decide::steward::{Missing, ResourceState, Sites, World},
    model::{
        dsc::Dsc,
        id::Uid,
        object::{Object, ObjectRef, OnDelete},
        status::{PhaseName, Status},
        time::Millis,
        value::Value,
        workload::{
            APPLICATION, CHECK, DIGEST, GROUP, MACHINE, PART_LABEL, PASS, PLACEMENT, PRESENCE,
            REPLACES_LABEL, RETAINED, SOLO, STOPPED, TASK, TEMPLATE_LABEL,
            resource::{AT_WORK, JOB_RUNS, ON_REMOVAL, OWNS_CLAIM, title_in},
            site_of,
        },
    },
    store::{
        policy::Standing,
        workload::{
            parts_of,
            spec::Spec,
            template::{is_undrainable, joins},
        },
    },
};

/// How long a member must be well until its last illness is forgotten, in milliseconds: one that
/// crashes again and again is well for moments.
const RECOVERY_MS: u64 = 10_000;

/// From good to bad.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::decide) enum Health {
    /// It has converged, and its check passes.
    Well,
    /// It is on its way, or nothing can be said.
    Pending(String),
    /// It has converged, and does not serve.
    Unready(String),
    Failed(String),
    /// Its node or cluster is not heard of.
    Lost,
}

#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts, kept beside each other")]
pub(in crate::decide) struct Member {
    pub(in crate::decide) object: Arc<Object>,
    pub(in crate::decide) site: Option<ObjectRef>,
    pub(in crate::decide) health: Health,
    /// Since when its health is of this sort.
    pub(super) since: Millis,
    pub(super) unwell_since: Option<Millis>,
    /// It was never steady.
    is_new: bool,
    /// It was well when it was last heard of.
    pub(super) was_well: bool,
    /// It is of a template. What else a group owns counts only for its health.
    pub(super) is_counted: bool,
    /// It is a machine that was replaced and is kept. It counts for nothing.
    pub(super) is_retained: bool,
    pub(super) resource: ResourceState,
    pub(super) is_leaving: bool,
    pub(super) is_outdated: bool,
    pub(super) lacks_parts: bool,
    /// Its manifest has volume claims.
    pub(super) declares_claims: bool,
    /// Its objects were last seen to own some.
    pub(super) owns_claims: bool,
    /// Its cluster has refused its manifest as invalid.
    pub(super) is_refused: bool,
    pub(super) replaces: Option<Uid>,
    /// Why it is left alone.
    pub(super) spared: Option<&'static str>,
    /// Why it cannot stay where it is.
    pub(in crate::decide) eviction: Option<String>,
    /// Of itself and its parts, what is deleted and has nobody to see that it is absent.
    pub(super) stranded: Vec<Arc<Object>>,
}

impl Health {
    pub(in crate::decide) fn why(&self) -> &str {
        match self {
            Self::Well => "it is healthy",
            Self::Pending(why) | Self::Unready(why) | Self::Failed(why) => why,
            Self::Lost => "it has stopped reporting",
        }
    }

    pub(super) fn is_unwell(&self) -> bool {
        matches!(self, Self::Unready(_) | Self::Failed(_))
    }

    /// Of an object with its parts.
    fn of(world: &World<'_>, sites: &Sites, object: &Object, site: Option<&ObjectRef>) -> Self {
        let kind = object.key.kind.as_str();
        match site.filter(|site| !sites.is_up(site)) {
            Some(provider) if kind == MACHINE => {
                return Self::Pending(format!("{provider} is unreachable"));
            }
            Some(_) => return Self::Lost,
            None if !matches!(kind, MACHINE | PLACEMENT) => return Self::own(world, object),
            None => {}
        }
        let own =
            if object.cfg.get("/node").is_some() { Self::Well } else { Self::own(world, object) };
        if own != Self::Well {
            return own;
        }
        let of_part = |part: &Arc<Object>| match &part.key {
            key if !key.is_node() => Self::own(world, part),
            // A mistake in a profile holds up a rollout, and must not have machines replaced.
            key if sites.is_up(key) && joins(&object.cfg) => {
                match Self::own(world, world.store.enforced(part).as_ref()) {
                    Self::Failed(why) => Self::Pending(format!("{key}: {why}")),
                    health => health,
                }
            }
            key if sites.is_up(key) => Self::Well,
            key => Self::Unready(format!("{key} is not attached")),
        };
        parts(world, object).map(of_part).max().unwrap_or(own)
    }

    fn own(world: &World<'_>, object: &Object) -> Self {
        let (dsc, kind) = (world.dsc(object.uid), world.store.workload_kind(&object.key));
        let text = |path| dsc.value(path).and_then(Value::as_str);
        let resource = ResourceState::of(world, object);
        if resource.missing.is_some() && !resource.may_recreate {
            return Self::Pending("its provider no longer lists it".to_owned());
        }
        let status = Status::of_object(object, dsc).filter(|it| it.revision >= object.revision);
        let Some(Status { phase, last_error, reason, step, .. }) = status else {
            return Self::Pending("it has not answered yet".to_owned());
        };
        let has_failed = last_error.is_some()
            || matches!(phase, PhaseName::Stuck | PhaseName::Quarantined | PhaseName::BackingOff);
        let why = || last_error.or(reason).or(step).unwrap_or_else(|| phase.to_string());
        let has_arrived = match kind {
            Some(TASK | SOLO) => text("/state") == Some("RUN"),
            Some(PLACEMENT) => text(PRESENCE) == Some("PRESENT"),
            _ => false,
        };
        let is_checked = || match kind {
            Some(TASK | SOLO) => {
                text("/state") == Some("RUN") && object.cfg.below("/health/").next().is_some()
            }
            Some(MACHINE | PLACEMENT) => text(PRESENCE) == Some("PRESENT"),
            _ => false,
        };
        match phase {
            PhaseName::Converged if runs_job(world, object) => {
                Self::Pending(text(CHECK).unwrap_or_default().to_owned())
            }
            PhaseName::Converged if is_checked() && text(CHECK) != Some(PASS) => {
                Self::Unready(text(CHECK).unwrap_or("it has not been checked yet").to_owned())
            }
            PhaseName::Converged => Self::Well,
            // These heal themselves.
            _ if matches!(kind, Some(GROUP | APPLICATION)) => Self::Pending(why()),
            _ if text(PRESENCE) == Some("UNSURE") => {
                Self::Pending("checking whether an earlier attempt created it".to_owned())
            }
            _ if serves_despite_errors(world, object) => Self::Pending(why()),
            // A retry reports its result before it ends, and has the earlier error until then.
            PhaseName::InFlight if has_arrived => Self::Pending(why()),
            // Another writer is no sign that it cannot run here: it has its time to be repaired.
            _ if has_failed && phase != PhaseName::Frozen && text(PRESENCE) == Some("DRIFTED") => {
                Self::Unready(why())
            }
            _ if has_failed && phase != PhaseName::Frozen => Self::Failed(why()),
            _ => Self::Pending(why()),
        }
    }
}

fn parts<'a>(
    world: &World<'a>,
    object: &Object,
) -> impl Iterator<Item = &'a Arc<Object>> + use<'a> {
    world.store.owned_by(object.uid).filter(|it| it.label(PART_LABEL).is_some())
}

/// Whether an object that has not converged still serves, as after an update that failed without
/// stopping anything. Replacing it would trade what works for what does not.
fn serves_despite_errors(world: &World<'_>, object: &Object) -> bool {
    let text = |path| world.dsc(object.uid).value(path).and_then(Value::as_str);
    let is_outdated = text(DIGEST) != object.cfg.text(DIGEST);
    match world.store.workload_kind(&object.key) {
        Some(PLACEMENT) => is_outdated && text(PRESENCE) == Some("PRESENT"),
        Some(MACHINE) => text(CHECK) == Some(PASS) && text(PRESENCE) != Some("UNTAGGED"),
        Some(TASK | SOLO) => is_outdated && text("/state") == Some("RUN"),
        _ => false,
    }
}

/// Says so if an operator has frozen or protected a replica, or its node.
pub fn spared_by_operator(replica: &Object, node: Option<&Object>) -> Option<&'static str> {
    if replica.frozen.is_some() || node.is_some_and(|it| it.frozen.is_some()) {
        Some("is frozen")
    } else if replica.is_protected() {
        Some("is protected")
    } else {
        node.is_some_and(Object::is_protected).then_some("has a node with the label protect=true")
    }
}

/// Why a group leaves a replica alone, if it does.
fn spared(
    (world, sites): (&World<'_>, &Sites),
    object: &Object,
    site: Option<&ObjectRef>,
) -> Option<&'static str> {
    let node = node_of(world, object);
    if site.is_some_and(|it| sites.is_frozen(it)) {
        Some("is frozen")
    } else if let Some(why) = spared_by_operator(object, node.map(Arc::as_ref)) {
        Some(why)
    } else if has_unknown_jobs(object, world.dsc(object.uid)) {
        Some("was adopted, so Kraken cannot drain it; delete it, or label it protect=false")
    } else {
        let is_via = node.is_some_and(|it| object.cfg.text("/via") == Some(it.key.name.as_str()));
        is_via.then_some("is the node through which its provider is reached")
    }
}

/// Whether a running machine may be a node with jobs, which Kraken does not know as its node.
fn has_unknown_jobs(machine: &Object, dsc: &Dsc) -> bool {
    let text = |path| dsc.value(path).and_then(Value::as_str);
    is_undrainable(machine) && text(PRESENCE) != Some("ABSENT") && text(CHECK) != Some(STOPPED)
}

/// The node that a machine has become.
pub(super) fn node_of<'a>(world: &World<'a>, machine: &Object) -> Option<&'a Arc<Object>> {
    parts(world, machine).find(|it| it.key.is_node())
}

fn lacks_parts(world: &World<'_>, object: &Object) -> bool {
    !object.deleting
        && parts_of(object)
            .is_some_and(|all| all.iter().any(|(key, ..)| world.store.find(key).is_none()))
}

/// Whether a placement was last seen with a Kubernetes Job at work. Its check may name the drift of
/// another object instead.
pub(super) fn runs_job(world: &World<'_>, object: &Object) -> bool {
    let dsc = world.dsc(object.uid);
    let is_busy_job = |line: &str| line.ends_with(AT_WORK) && title_in(line).starts_with("Job ");
    object.key.kind.as_str() == PLACEMENT
        && (dsc.texts(ON_REMOVAL).any(is_busy_job)
            || dsc.value(CHECK).and_then(Value::as_str).is_some_and(|it| it.ends_with(JOB_RUNS)))
}

fn is_refused(world: &World<'_>, object: &Object) -> bool {
    world.store.workload_kind(&object.key) == Some(PLACEMENT)
        && Status::of(world.dsc(object.uid)).is_some_and(|status| {
            status.phase == PhaseName::Quarantined
                && status.step.as_deref() == Some("kubernetes/Deploy")
        })
}

fn stranded(world: &World<'_>, object: &Arc<Object>, site: Option<&ObjectRef>) -> Vec<Arc<Object>> {
    if !object.deleting {
        return Vec::new();
    }
    if site.is_some_and(|site| world.store.find(site).is_none()) {
        // An owner goes with the last of its parts.
        let parts: Vec<_> = parts(world, object).cloned().collect();
        return if parts.is_empty() { vec![object.clone()] } else { parts };
    }
    let is_destroyed =
        world.dsc(object.uid).value(PRESENCE).and_then(Value::as_str) == Some("ABSENT");
    parts(world, object).filter(|part| is_destroyed && part.key.is_node()).cloned().collect()
}

impl Member {
    /// A member as it is now. `is_new`: for one that was not known before.
    pub(in crate::decide) fn observe(
        (world, sites): (&World<'_>, &Sites),
        group: &Group,
        object: &Arc<Object>,
        before: Option<&Self>,
        is_new: bool,
    ) -> Self {
        let (now, spec, template) = (world.now.steady, &group.spec, object.label(TEMPLATE_LABEL));
        let site = site_of(object.key.kind.as_str(), &object.cfg);
        let lacks_parts = lacks_parts(world, object);
        let incomplete = if lacks_parts {
            Health::Pending("a part of it is missing".to_owned())
        } else {
            Health::Well
        };
        let health = Health::of(world, sites, object, site.as_ref()).max(incomplete);
        let alike = before.filter(|it| {
            std::mem::discriminant(&it.health) == std::mem::discriminant(&health)
                && it.object.generation == object.generation
        });
        let has_recovered = |it: &&Self| {
            it.health == Health::Well && now >= it.since.after_ms(RECOVERY_MS.min(spec.grace_ms))
        };
        let unwell_since = before
            .filter(|it| !has_recovered(it) && it.object.generation == object.generation)
            .and_then(|it| it.unwell_since);
        let is_retained = !object.deleting
            && group.object.cfg.texts(RETAINED).any(|name| name == object.key.name.as_str());
        Self {
            since: alike.map_or(now, |it| it.since),
            unwell_since: unwell_since
                .or(health.is_unwell().then_some(now))
                .filter(|_| health != Health::Lost && !runs_job(world, object)),
            is_new: before.map_or(is_new && object.on_delete == OnDelete::Cascade, |it| {
                it.is_new
                    && !it.is_steady(spec, now)
                    && (!it.was_well || it.object.generation == object.generation)
            }),
            was_well: health == Health::Well
                || !health.is_unwell() && before.is_some_and(|it| it.was_well),
            is_counted: template.is_some() && !is_retained,
            is_retained,
            resource: ResourceState::of(world, object),
            is_leaving: object.deleting,
            is_outdated: template != group.object.cfg.text(DIGEST),
            replaces: object.label(REPLACES_LABEL).and_then(|uid| uid.parse().ok()),
            spared: spared((world, sites), object, site.as_ref()),
            stranded: stranded(world, object, site.as_ref()),
            declares_claims: alike.map_or_else(|| has_claims(&object.cfg), |it| it.declares_claims),
            owns_claims: world.dsc(object.uid).value(ON_REMOVAL).map_or_else(
                || before.is_some_and(|it| it.owns_claims),
                |all| all.texts().any(|it| it.contains(OWNS_CLAIM)),
            ),
            is_refused: health.is_unwell() && is_refused(world, object),
            eviction: None,
            lacks_parts,
            object: object.clone(),
            site,
            health,
        }
    }

    pub(super) fn is_steady(&self, spec: &Spec, now: Millis) -> bool {
        self.health == Health::Well && now >= self.since.after_ms(spec.steady_ms)
    }

    pub(super) fn is_missing(&self) -> bool {
        self.resource.missing.is_some()
    }

    pub(super) fn has_vanished(&self) -> bool {
        self.resource.missing == Some(Missing::Confirmed)
    }

    /// Whether it counts towards a mass failure. One that is still starting does not.
    pub(super) fn is_failing(&self, spec: &Spec, now: Millis) -> bool {
        let has_failed = !self.is_new && self.unwell_since.is_some();
        match self.health {
            _ if self.is_missing() => true,
            Health::Lost => true,
            // A process in a crash loop is healthy for moments.
            Health::Well => has_failed && !self.is_steady(spec, now),
            _ => has_failed,
        }
    }

    /// When it is replaced, if it stays as it is.
    pub(super) fn due(&self, spec: &Spec) -> Option<Millis> {
        match self.health {
            Health::Lost => Some(self.since.after_ms(spec.unreachable_ms)),
            Health::Unready(_) | Health::Failed(_) => {
                Some(self.unwell_since?.after_ms(spec.grace_ms))
            }
            Health::Well | Health::Pending(_) => None,
        }
    }

    pub(super) fn is_overdue(&self, spec: &Spec, now: Millis) -> bool {
        self.due(spec).is_some_and(|due| now >= due)
    }

    pub(super) fn has_failed_to_come(&self, spec: &Spec, now: Millis) -> bool {
        self.is_new
            && (matches!(self.health, Health::Failed(_))
                || self.health.is_unwell() && self.is_overdue(spec, now))
    }

    /// Where it stands for policies, unless it is settled.
    pub(in crate::decide) fn standing(&self, spec: &Spec, now: Millis) -> Option<Standing> {
        match self.health {
            _ if self.is_retained => Some(Standing::Parted),
            Health::Lost => Some(Standing::Parted),
            Health::Failed(_) => Some(Standing::Failed),
            _ if self.is_overdue(spec, now) => Some(Standing::Failed),
            _ => (self.is_leaving || !self.is_steady(spec, now)).then_some(Standing::UnderWay),
        }
    }
}
