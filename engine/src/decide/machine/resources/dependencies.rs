//! Whether the dependencies of a resource hold it back.

use std::{
    collections::{BTreeSet, VecDeque},
    iter,
};

use super::{Resource, Resources, is_reached, reports};
use crate::{
    model::{
        expression,
        resource::{self, Place, Wait},
        state::State,
        status::PhaseName,
    },
    plan::view::Subject,
};

fn is_withheld(cfg: &State, prefix: &str) -> bool {
    cfg.texts(expression::WITHHELD).any(|it| it == prefix)
}

impl Resources {
    /// The dependencies of a resource that hold it back. One in Ansible's dialect, or of an ordered
    /// type, also waits for the dependencies of those that have converged.
    fn unmet<'a>(&'a self, prefix: &str, subject: Subject<'a>) -> impl Iterator<Item = &'a str> {
        let cfg = &subject.object.cfg;
        let is_transitive = self.dependencies.contains_key(prefix)
            && (expression::is_ansible(cfg, prefix)
                || self.all.get(prefix).is_some_and(|it| it.of.ordered));
        let is_met = move |wait: &Wait| match self.all.get(&*wait.on) {
            Some(other) => other.is_converged(subject.dsc) || wait.is_soft && other.has_failed(),
            None => subject.catalog.node_schema().is_none_or(|schema| {
                let goal = schema.goal(&subject.object.cfg.section(&wait.on), false);
                goal.iter().all(|it| is_reached(it, subject.dsc))
            }),
        };
        let waits = |prefix: &str| self.dependencies.get(prefix).into_iter().flatten();
        let (mut open, mut followed) = (waits(prefix).collect::<VecDeque<_>>(), BTreeSet::new());
        iter::from_fn(move || {
            while let Some(wait) = open.pop_front() {
                let is_followed = is_transitive && !wait.is_soft;
                if !is_met(wait) || is_followed && is_withheld(cfg, &wait.on) {
                    return Some(wait.on.as_str());
                }
                if is_followed && followed.insert(&wait.on) {
                    open.extend(waits(&wait.on));
                }
            }
            None
        })
    }

    pub(super) fn unmet_dependency(&self, prefix: &str, subject: Subject<'_>) -> Option<String> {
        if is_withheld(&subject.object.cfg, prefix) {
            return Some("the result of an expression".to_owned());
        }
        Some(self.unmet(prefix, subject).next()?.trim_matches('/').to_owned())
    }

    /// Whether a resource has urgent work that goes ahead of its dependencies. A process still lets
    /// them make their first attempt, and is never started without its file systems.
    pub(super) fn may_recover(
        &self,
        prefix: &str,
        resource: &Resource,
        subject: Subject<'_>,
    ) -> bool {
        let is_urgent = if resource.of.recover {
            reports(subject.dsc, prefix, resource::URGENT)
                && resource::is_enforced(&resource.cfg, prefix)
        } else {
            resource.has_ended(prefix, subject.dsc)
        };
        let is_passed = |other: &str| {
            self.all.get(other).is_none_or(|it| {
                it.has_failed() || it.status().is_some_and(|it| it.phase == PhaseName::Waiting)
            })
        };
        is_urgent
            && (!resource.of.process
                || self.unmet(prefix, subject).all(is_passed) && !self.lacks_mount(prefix, subject))
    }

    /// Whether a resource waits for a mount, directly or through others.
    fn lacks_mount(&self, prefix: &str, subject: Subject<'_>) -> bool {
        let (mut open, mut found) = (vec![prefix], BTreeSet::new());
        while let Some(next) = open.pop() {
            open.extend(self.unmet(next, subject).filter(|it| found.insert(*it)));
        }
        let types =
            found.into_iter().filter_map(|it| subject.catalog.node_schema()?.resource_type(it));
        types.into_iter().any(|it| it.settings.values().any(|it| it.place == Some(Place::Mount)))
    }
}
