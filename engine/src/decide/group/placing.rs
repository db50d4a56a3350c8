//! Whether a member may be raised now, and where.

use std::collections::{BTreeSet, VecDeque};

use super::{Health, Member, Round};
use crate::{
    decide::scheduler::{Load, Search, Spread},
    model::{
        manifest::NODE_KIND,
        object::{Object, ObjectRef},
        reason::ReasonCode,
        value::Value,
        workload::{
            Action, CLUSTER, Cause, MACHINE, MOVES_MAX, PRESENCE, STARTS_ON, called, key_of,
            site_of,
        },
    },
    store::workload::Room,
};

/// The status of an application that [is pinned](Round::is_pinned).
pub(super) const PINNED: &str = "it does not move because it has volume claims; \
    set migration to MAKE_FIRST or BREAK_FIRST to let it move without its data";

/// What a round has found out for raising.
#[derive(Debug, Default)]
pub(super) struct Placer {
    /// The next places, once they were sought.
    next: Option<VecDeque<String>>,
    quota: std::cell::OnceCell<Option<Room>>,
    pub(super) raised: usize,
    /// The place for the sake of which an application moves.
    pub(super) better: Option<String>,
}

impl<'a> Round<'a> {
    pub(super) fn search(&self) -> Search<'a> {
        let needs = self.group.template.as_ref().map(|it| Load::needed_by(&it.cfg));
        Search {
            ask: &self.group.ask,
            uid: self.group.object.uid,
            needs: needs.unwrap_or_default(),
        }
    }

    fn place_of(&self, member: &'a Member) -> Option<&'a str> {
        member.object.cfg.text(self.group.place_path?)
    }

    /// The failure domains of a member, from the widest.
    pub(super) fn domains_of(&self, member: &'a Member) -> Vec<String> {
        let node = member.site.as_ref().and_then(|site| self.scope.places.get(site));
        let labels = node.iter().flat_map(|node| {
            self.group
                .spec
                .spread
                .iter()
                .map(|label| node.object.labels.get(label).cloned().unwrap_or_default())
        });
        labels.chain(self.place_of(member).map(str::to_owned)).collect()
    }

    /// Where an application may go: two placements at one place would have the same objects.
    pub(super) fn is_free(&self, avoids_failures: bool) -> impl Fn(&ObjectRef) -> bool + use<'a> {
        let (all, failed) =
            (self.all, if avoids_failures { self.tries.places.clone() } else { Vec::new() });
        move |key| {
            all.values().all(|it| it.site.as_ref() != Some(key))
                && (failed.is_empty() || !failed.contains(&called(key)))
        }
    }

    /// Whether an application must stay with its data.
    pub(super) fn is_pinned(&self) -> bool {
        self.group.spec.is_application && self.live.iter().any(|it| self.group.pins(it))
    }

    /// If the same manifest has run elsewhere, a refusal is the fault of the cluster instead.
    pub(super) fn has_invalid_manifest(&self, member: &Member) -> bool {
        member.is_refused && !self.is_proven
    }

    /// Whether a copy has yet to take over objects that run already. They would go on running
    /// beside a copy elsewhere.
    pub(super) fn is_adopting(&self, member: &Member) -> bool {
        let cfg = &self.group.object.cfg;
        let presence = self.scope.world.dsc(member.object.uid).value(PRESENCE);
        cfg.is_true("/adopt")
            && cfg
                .get(STARTS_ON)
                .is_some_and(|first| member.object.cfg.get("/cluster") == Some(first))
            && !matches!(presence.and_then(Value::as_str), Some("PRESENT" | "DRIFTED"))
    }

    pub(super) fn has_untried_place(&mut self) -> bool {
        let (search, is_free) = (self.search(), self.is_free(true));
        self.group.object.cfg.text("/migration") != Some("OFF")
            && !self.is_pinned()
            && self.scope.places.best(&search, is_free).is_some()
    }

    /// Finds places for members that are missing, or for the successors of these.
    pub(super) fn seek(&mut self, replaced: &[&'a Member]) {
        let (search, spec, store) = (self.search(), &self.group.spec, self.scope.world.store);
        let cfg = &self.group.object.cfg;
        if let Some(first) = cfg.text(STARTS_ON).filter(|_| cfg.get("/placed/why").is_none()) {
            let place = self.scope.places.best(&search, |key| called(key) == first);
            if place.is_none() {
                self.wait(format!("startsOn is {first}, which does not exist or does not fit"));
            }
            return self.placer.next = Some(place.iter().map(|(_, key)| called(key)).collect());
        }
        if spec.is_application {
            let mut frees = [self.is_free(true), self.is_free(false)].into_iter();
            let best = frees.find_map(|is_free| self.scope.places.best(&search, is_free));
            let place = self.placer.better.take().or(best.map(|(_, key)| called(&key)));
            return self.placer.next = Some(place.into_iter().collect());
        }
        let going: BTreeSet<_> = replaced
            .iter()
            .chain(self.pairs.iter().map(|(_, old)| old))
            .map(|it| it.object.uid)
            .collect();
        let staying: Vec<_> = self
            .live
            .iter()
            .filter(|it| !going.contains(&it.object.uid))
            .map(|it| self.domains_of(it))
            .collect();
        let staying: Vec<Vec<&str>> =
            staying.iter().map(|it| it.iter().map(String::as_str).collect()).collect();
        // Beside the one that it replaces, a process finds its ports taken.
        let beside = replaced
            .iter()
            .filter(|_| self.group.is_scheduled())
            .filter_map(|it| self.place_of(it));
        let avoided: BTreeSet<&str> =
            beside.chain(self.tries.places.iter().map(String::as_str)).collect();
        let wanted = replaced.len().max(self.target.saturating_sub(self.count())).min(MOVES_MAX);
        let mut places: Vec<(Vec<&str>, u64)> = if self.group.is_scheduled() {
            let mut nodes = self.scope.places.candidates(&search);
            // The rest cannot have a turn.
            if spec.spread.is_empty() {
                nodes.truncate(wanted + staying.len() + avoided.len());
            }
            let domains = nodes.into_iter().map(|node| {
                let labels = spec
                    .spread
                    .iter()
                    .map(|label| node.object.labels.get(label).map_or("", String::as_str));
                (
                    labels.chain([node.object.key.name.as_str()]).collect(),
                    node.room_for(search.needs),
                )
            });
            domains.collect()
        } else {
            let provider =
                self.group.template.as_ref().and_then(|it| store.find(&site_of(MACHINE, &it.cfg)?));
            provider
                .into_iter()
                .flat_map(|it| it.cfg.texts("/zones"))
                .map(|zone| (vec![zone], u64::MAX))
                .collect()
        };
        let is_good = |(domains, _): &(Vec<&str>, u64)| {
            domains.last().is_some_and(|it| !avoided.contains(it))
        };
        if places.iter().any(is_good) {
            places.retain(is_good);
        }
        let ranks = Spread::new(&places, &staying).take(wanted);
        self.placer.next =
            Some(ranks.filter_map(|rank| places[rank].0.last().map(ToString::to_string)).collect());
    }

    /// The next place, if one is needed; `Err` if there is none, which is noted.
    pub(super) fn next_place(&mut self) -> Result<Option<String>, ()> {
        if self.group.place_path.is_none() {
            return Ok(None);
        }
        if self.placer.next.is_none() {
            self.seek(&[]);
        }
        let place = self.placer.next.as_mut().and_then(VecDeque::pop_front);
        if place.is_none() && self.group.is_scheduled() {
            let record = self.scope.places.record(&self.search(), None);
            self.wait_with(
                ReasonCode::NoPlace,
                format!(
                    "no {}place fits; {record}",
                    if self.all.is_empty() { "" } else { "other " }
                ),
            );
            return Err(());
        }
        Ok(place)
    }

    pub(super) fn has_quota(&mut self) -> bool {
        let (group, store) = (self.group, self.scope.world.store);
        let room = self.placer.quota.get_or_init(|| {
            group.template.as_ref().and_then(|it| store.room(&group.object.key, &it.kind, &it.cfg))
        });
        let full = room
            .as_ref()
            .filter(|room| room.left <= self.placer.raised)
            .map(|room| room.full.clone());
        full.is_none_or(|full| self.wait(full))
    }

    /// Whether a creation may be tried.
    pub(super) fn may_try(&mut self) -> bool {
        if let Some(until) = self.tries.backs_off_until(&self.group.spec, self.today()) {
            let left = super::report::span(until, self.today());
            return self.wait(format!(
                "{} tries: {}; again in {left}",
                self.tries.count, self.tries.error
            ));
        }
        let provider = self
            .group
            .template
            .as_ref()
            .filter(|it| it.kind.as_str() == MACHINE)
            .and_then(|it| site_of(MACHINE, &it.cfg));
        if let Some(provider) =
            provider.filter(|it| !self.scope.sites.is_up(it) || self.scope.sites.is_frozen(it))
        {
            return self.wait(format!("{provider} is unreachable or frozen"));
        }
        let is_probing = || {
            !self.out.moves.is_empty()
                || self.live.iter().any(|it| {
                    self.tries.is_before(it)
                        && it.health != Health::Lost
                        && !it.is_overdue(&self.group.spec, self.now)
                })
        };
        if self.tries.count > 0 && is_probing() {
            return self.wait(format!("attempt {} failed: {}", self.tries.count, self.tries.error));
        }
        self.may("raise")
    }

    pub(super) fn reserve(&mut self, place: Option<&str>, needs: Load) {
        let kind = if self.group.place_path == Some("/cluster") { CLUSTER } else { NODE_KIND };
        if let Some(key) =
            place.filter(|_| self.group.is_scheduled()).and_then(|place| key_of(kind, None, place))
        {
            self.scope.places.reserve(&key, needs);
            self.out.reserved.push((key, needs));
        }
    }

    /// Raises a member, perhaps to replace another for a reason.
    pub(super) fn raise(&mut self, replaces: Option<(&Member, &str)>, cause: Cause) -> bool {
        let Some(template) =
            self.group.template.as_ref().filter(|_| self.out.moves.len() < MOVES_MAX)
        else {
            return false;
        };
        if !self.may_try() || self.surge_room == 0 || !self.has_quota() {
            return false;
        }
        let Ok(place) = self.next_place() else { return false };
        let (search, group, old) =
            (self.search(), &self.group.object, replaces.map(|(old, _)| old));
        let mut words = replaces.map_or_else(
            || format!("creates a {}", template.kind),
            |(old, why)| format!("creates a replacement for {}: {why}", old.object.key.name),
        );
        let record = place.as_ref().filter(|_| self.group.spec.is_application).map(|place| {
            format!(
                "chose {place}; {}",
                self.scope.places.record(&search, old.and_then(|it| it.site.as_ref()))
            )
        });
        words.extend(record.iter().map(|record| format!("; {record}")));
        // Policies count the successor, for which the uid of the old one stands until it has its
        // own.
        let successor = old.map(|old| Object { uid: old.object.uid, ..template.specimen(group) });
        let action = Action::Raise { place: place.clone(), replaces: old.map(|it| it.object.uid) };
        if !self.make((action, cause), successor.as_ref().unwrap_or(group), words) {
            return false;
        }
        if let Some(record) = record {
            self.decide_path("/placed/why", Some(record.into()));
            self.decide_path("/placed/by", Some(search.ask.class.as_str().into()));
        }
        self.reserve(place.as_deref(), search.needs);
        (self.surge_room, self.placer.raised) = (self.surge_room - 1, self.placer.raised + 1);
        true
    }
}
