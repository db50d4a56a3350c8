//! How much a namespace may have, and the fleet.

use std::collections::BTreeSet;

use super::{fault, refuse, spec::Spec};
use crate::{
    model::{
        command::Refusal,
        id::Name,
        object::{Object, ObjectRef},
        state::State,
        workload::{APPLICATION, CLUSTER, GROUP, MACHINE, METRIC, QUOTA},
    },
    store::{Store, txn::Staged},
};

/// Groups of a fleet; likewise, applications.
const GROUPS_MAX: usize = 10_000;
/// Clusters of a fleet; likewise, metrics.
const CLUSTERS_MAX: usize = 1_000;

/// One line of a quota.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Line {
    namespace: Name,
    kind: Name,
    provider: Option<String>,
    most: usize,
}

/// What the tightest line of a quota leaves.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Room {
    /// How many more there may be.
    pub left: usize,
    /// What to say when they are there.
    pub full: String,
}

impl Line {
    fn all(quota: &Object, kind: &Name, cfg: &State) -> Vec<Self> {
        let provider = cfg.text("/provider").filter(|_| kind.as_str() == MACHINE);
        let paths = [
            Some((format!("/kinds/{kind}"), None)),
            provider.map(|it| (format!("/providers/{it}"), Some(it.to_owned()))),
        ];
        let line = |(path, provider): (String, _)| {
            Some(Self {
                namespace: quota.key.name.clone(),
                kind: kind.clone(),
                provider,
                most: quota.cfg.count(&path)?.try_into().ok()?,
            })
        };
        paths.into_iter().flatten().filter_map(line).collect()
    }

    fn counts(&self, kind: &Name, cfg: &State) -> bool {
        *kind == self.kind
            && (self.provider.is_none() || self.provider.as_deref() == cfg.text("/provider"))
    }

    fn used<'a>(&self, objects: impl Iterator<Item = &'a Object>) -> usize {
        objects.filter(|it| !it.deleting && self.counts(&it.key.kind, &it.cfg)).count()
    }

    fn told(&self, used: usize) -> String {
        let at = self.provider.as_ref().map_or_default(|it| format!(" at {it}"));
        format!("quota {}: {used} of {} {}s{at}", self.namespace, self.most, self.kind)
    }
}

fn key_of_quota(of: &ObjectRef) -> Option<ObjectRef> {
    Some(ObjectRef::of_fleet(QUOTA, of.namespace.clone()?))
}

impl Store {
    /// The quota of an object's namespace.
    pub fn quota_of(&self, of: &ObjectRef) -> Option<&Object> {
        Some(self.objects.get(self.keys.get(&key_of_quota(of)?)?)?)
    }

    /// The room that a group has for members of a kind and a Cfg.
    pub fn room(&self, group: &ObjectRef, kind: &Name, cfg: &State) -> Option<Room> {
        let room = |line: Line| {
            let held = self
                .keys
                .of_kind(kind.as_str(), Some(&line.namespace))
                .filter_map(|uid| Some(&**self.objects.get(&uid)?));
            Room { left: line.most.saturating_sub(line.used(held)), full: line.told(line.most) }
        };
        Line::all(self.quota_of(group)?, kind, cfg).into_iter().map(room).min()
    }
}

impl Staged<'_> {
    pub(super) fn quota_of(&self, of: &ObjectRef) -> Option<&Object> {
        self.named(&key_of_quota(of)?)
            .filter(|quota| self.store.workload_kind(&quota.key).is_some())
    }

    /// The size that a group is given by hand, and the lines that count its members.
    fn claim(&self, group: &Object) -> Option<(usize, Vec<Line>)> {
        let (quota, spec, template) =
            (self.quota_of(&group.key)?, Spec::read(group).ok()?, self.template(group).ok()??);
        Some((spec.size.max(spec.bounds.0), Line::all(quota, &template.kind, &template.cfg)))
    }

    /// Refuses growth beyond a quota or a limit. Each is counted once, however much is written.
    pub(super) fn check_quotas(&self) -> Result<(), Refusal> {
        let (mut kinds, mut counted, mut summed) =
            (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for object in self.touched.values().flatten().filter(|it| it.key.namespace.is_some()) {
            let (before, kind) =
                (self.store.objects.get(&object.uid), self.store.workload_kind(&object.key));
            let hold = |path, line: &Line, used| {
                (used <= line.most).then_some(()).ok_or_else(|| {
                    refuse(object)(fault(path, format!("it would exceed {}", line.told(used))))
                })
            };
            let lines = self
                .quota_of(&object.key)
                .filter(|_| before.is_none())
                .map(|quota| Line::all(quota, &object.key.kind, &object.cfg));
            for line in lines.iter().flatten().filter(|line| counted.insert((*line).clone())) {
                hold(
                    "name",
                    line,
                    line.used(self.all_of(line.kind.as_str(), Some(&line.namespace))),
                )?;
            }
            kinds.extend(kind.filter(|_| before.is_none()));
            let Some((size, lines)) = self.claim(object).filter(|_| kind == Some(GROUP)) else {
                continue;
            };
            let has_grown = before
                .and_then(|it| self.claim(it))
                .is_none_or(|held| held.0 < size || held.1 != lines);
            for line in lines.iter().filter(|line| has_grown && summed.insert((*line).clone())) {
                let claims = self
                    .all_of(GROUP, Some(&line.namespace))
                    .filter(|it| !it.deleting)
                    .filter_map(|it| self.claim(it));
                hold(
                    "/size",
                    line,
                    claims.filter(|(_, lines)| lines.contains(line)).map(|(size, _)| size).sum(),
                )?;
            }
        }
        for (kind, most) in [
            (GROUP, GROUPS_MAX),
            (APPLICATION, GROUPS_MAX),
            (CLUSTER, CLUSTERS_MAX),
            (METRIC, CLUSTERS_MAX),
        ] {
            if kinds.contains(kind) && self.all_of(kind, None).count() > most {
                return Err(Refusal::Limit {
                    what: format!("the number of {kind}s"),
                    limit: most as u64,
                });
            }
        }
        Ok(())
    }
}
