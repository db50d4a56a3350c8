//! Warnings about requests that succeed but may not do what the caller intends.
//!
//! A source is a pure function in a file below `warnings/`, listed in [`OBJECT_SOURCES`] or
//! [`WRITE_SOURCES`]. It reads the store with the caller's permissions, so it cannot name a hidden
//! object. A warning never fails a request and is not stored.

pub(crate) mod applications;
mod dialects;
mod groups;
pub(crate) mod instances;
mod machines;
mod network;
mod originals;
mod policies;
mod power;
mod profiles;
mod quorum;
mod removals;
mod report;
mod request;
mod rollouts;
mod scope;
mod selectors;
mod settings;
mod side_effects;
mod slips;
pub(crate) mod unapplied;

use kraken_engine::{
    model::{data::Tag, dsc::Dsc, object::Object, resource, state::State},
    store::{Store, history::Remains},
};

use self::report::Report;
pub(crate) use self::{request::propose, scope::Scope, selectors::check as of_selector};

/// Finds settings of one object that have no effect. It runs for every object of every write, so
/// it returns early for other kinds.
type ObjectSource = fn(&Store, &Object, &mut Vec<Finding>);

/// Sources for `why`, writes and plans.
const OBJECT_SOURCES: &[ObjectSource] = &[
    // One source a line.
    applications::ignored,
    settings::ignored,
    settings::invalid,
    settings::unchecked,
    slips::misplaced,
    profiles::references,
    dialects::traps,
    network::interfaces,
    network::boot,
    network::disks,
    groups::ineffective,
    policies::ignored,
    power::ignored,
    selectors::stored,
];

/// Sources for writes and plans only, which compare the old state with the new one.
const WRITE_SOURCES: &[fn(&Write<'_>, &mut Report)] = &[
    // One source a line.
    selectors::requested,
    slips::misspelt,
    groups::placed_tasks,
    policies::bypassed,
    quorum::disrupted,
    network::readdressed,
    removals::redeclared,
    removals::omitted,
    removals::left_behind,
    side_effects::departures,
    side_effects::unscheduled,
    machines::shrinking,
    machines::unprotected,
    machines::deleted_groups,
    side_effects::scaling_down,
    profiles::inherited,
    profiles::not_undone,
    profiles::restored_late,
    profiles::overtaken_undo,
    profiles::suspended,
    profiles::only_observed,
    rollouts::held,
    rollouts::staged_revocation,
    rollouts::released,
];

/// A warning about one object.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Finding {
    /// A write repeats an existing finding only if it sets a path that starts with this.
    prefix: String,
    /// Cause and remedy, without the object's name: objects with the same text share a line.
    text: String,
}

impl Finding {
    fn new(prefix: impl Into<String>, text: impl Into<String>) -> Self {
        Self { prefix: prefix.into(), text: text.into() }
    }

    /// Whether it is about a resource whose settings are not known before they are evaluated.
    fn is_of_expression(&self, cfg: &State) -> bool {
        let prefix = resource::split(&self.prefix).map(|it| it.0);
        prefix.is_some_and(|it| cfg.below(it).any(|it| Tag::of(it.1) == Some(Tag::Expression)))
    }
}

/// A write or a plan, as sources see it.
struct Write<'a> {
    scope: &'a Scope,
    before: &'a Store,
    /// For looking up other objects. The written ones are in `edits`.
    after: &'a Store,
    edits: &'a [Edit<'a>],
}

/// An object that a write names or selects, whether or not it changes.
struct Edit<'a> {
    /// `None` if it is created.
    before: Option<&'a Object>,
    /// `None` if it is removed.
    after: Option<&'a Object>,
    /// Whether its whole Cfg is replaced, as by a manifest.
    replaces: bool,
}

impl Write<'_> {
    fn warnings(&self) -> Vec<String> {
        let mut lines = Vec::new();
        // Each source has its own limit, so that one cannot crowd out the others.
        for source in WRITE_SOURCES {
            lines.extend(Report::collect(|report| source(self, report)));
        }
        for source in OBJECT_SOURCES {
            lines.extend(Report::collect(|report| self.report_findings(*source, report)));
        }
        lines
    }

    /// Reports the findings that are new, or about paths that this write sets.
    fn report_findings(&self, source: ObjectSource, report: &mut Report) {
        for edit in self.edits {
            let Some(object) = edit.after else { continue };
            let mut old = None;
            for finding in findings(source, self.after, Some(object)) {
                let find_old = || findings(source, self.before, edit.before);
                if edit.replaces
                    || self.scope.sets(&finding.prefix)
                    || !old.get_or_insert_with(find_old).contains(&finding)
                {
                    report.object(&object.key, finding.text);
                }
            }
        }
    }
}

fn findings(source: ObjectSource, store: &Store, object: Option<&Object>) -> Vec<Finding> {
    let mut found = Vec::new();
    if let Some(object) = object.filter(|object| !object.deleting) {
        let inherited = profiles::with_inherited(store, object);
        let object = inherited.as_ref().unwrap_or(object);
        source(store, object, &mut found);
        found.retain(|it| !it.is_of_expression(&object.cfg));
    }
    found
}

/// The warnings of a write or a plan that leads from one store to the other.
pub(crate) fn of_write(scope: &Scope, before: &Store, after: &Store) -> Vec<String> {
    Write { scope, before, after, edits: &scope.edits(before, after) }.warnings()
}

/// Those of them that a person is asked about.
pub(crate) fn side_effects(scope: &Scope, before: &Store, after: &Store) -> Vec<String> {
    let write = Write { scope, before, after, edits: &scope.edits(before, after) };
    [
        side_effects::all_departures,
        profiles::restored_late,
        machines::shrinking,
        machines::unprotected,
        side_effects::scaling_down,
        rollouts::released,
    ]
    .into_iter()
    .flat_map(|source| Report::collect(|it| source(&write, it)))
    .collect()
}

/// The warnings of an undo about resources that have left before it: those with `onLeave: KEEP`,
/// instances, irreversible ones, and those that an earlier rollback may have restored.
pub(crate) fn of_interim(remains: &Remains, has_overshot: bool) -> Vec<String> {
    let Remains { kept, unrestored: gone, lasting } = remains;
    let lasting = (!lasting.is_empty()).then(|| {
        format!("the effects that {} had meanwhile are not undone", report::list(lasting))
    });
    let gone = (!gone.is_empty()).then(|| {
        format!(
            "{} may have had other instances or settings meanwhile, which this does not \
             restore; `kraken resource saved NODE RESOURCE` finds their originals",
            report::list(gone)
        )
    });
    let list = report::list(kept.iter().map(String::as_str));
    let kept = (!kept.is_empty()).then(|| {
        format!(
            "this leaves {list} unchanged, because of onLeave: KEEP; `kraken resource restore` \
             brings back an original"
        )
    });
    let overshot = "an earlier rollback went further back; undeclared resources that it has already \
                    restored stay so, and `kraken resource saved` lists their versions";
    [kept, gone, lasting, has_overshot.then(|| overshot.to_owned())].into_iter().flatten().collect()
}

/// The warnings that `why` shows for an object.
pub(crate) fn of_object(store: &Store, object: &Object, dsc: &Dsc) -> Vec<String> {
    let found = OBJECT_SOURCES.iter().map(|source| findings(*source, store, Some(object)));
    let lines = |found: Vec<Finding>| {
        Report::collect(|report| found.into_iter().for_each(|it| report.general(it.text)))
    };
    let effective = store.effective_cfg(object).map(|cfg| object.with_cfg(cfg));
    let object = effective.as_ref().unwrap_or(object);
    let standing = [
        removals::unsupervised(object, dsc),
        policies::unprotected(store, object),
        rollouts::failed(store, object),
        rollouts::waiting(store, object),
        side_effects::leaving_scheduler(object),
    ];
    found
        .flat_map(lines)
        .chain(standing.into_iter().flatten())
        .chain(power::reported(object, dsc))
        .collect()
}
