//! Members that cannot stay as they are: unwell, lost, of an old template, or in the wrong place.

use super::{
    Group, Health, Member, Round,
    claims::{has_claims, has_job},
    health::runs_job,
    placing::PINNED,
    report::span,
};
use crate::{
    decide::scheduler::{Load, Places},
    model::{
        object::HOST_PATH,
        path::Path,
        predicate::On,
        reason::ReasonCode,
        schema::Goal,
        value::Value,
        workload::{
            Action, Cause, MACHINE, called,
            resource::{AT_WORK, ON_REMOVAL, title_in},
            site_of,
        },
    },
    plan::planner::{Facts, Planner, Question},
    store::{
        Store,
        workload::{
            spec::Order,
            template::{FIXED, joins},
        },
    },
};

/// How long an application stays unless it says otherwise, in milliseconds.
const RESCHEDULE_MS: u64 = 60_000;

const JOB_LOST: &str =
    "its Job may still be running; to run it again elsewhere, set migration=MAKE_FIRST";

/// An object that has arrived at a goal.
struct Arrived(Goal);

impl Facts for Arrived {
    fn value(&self, path: &Path) -> Option<&Value> {
        self.0.get(path)
    }

    fn related(&self, _: &On, _: &Path) -> Option<Value> {
        None
    }
}

impl Group {
    /// Whether a copy of an application must stay with its data. The deployed manifest counts.
    pub(super) fn pins(&self, member: &Member) -> bool {
        self.spec.is_application
            && (member.declares_claims || member.owns_claims)
            && self.object.cfg.get("/migration").is_none()
    }

    /// Whether a member can be given the template where it is, without being absent on the way.
    pub(in crate::decide) fn is_in_place(
        &self,
        (store, places): (&Store, &Places),
        planner: &mut Planner,
        member: &Member,
    ) -> bool {
        let (key, held) = (&member.object.key, &member.object.cfg);
        let may_update = self.object.cfg.text("/update") != Some("REPLACE")
            || self.changes_only_checks_of(member);
        let template = self.template.as_ref().filter(|it| it.kind == key.kind && may_update);
        let Some((template, kind)) = template.zip(store.catalog().kind(&key.kind)) else {
            return false;
        };
        // Updating it first would let one write both drop a claim and move away from the data.
        if member.eviction.is_some() && self.pins(member) && !has_claims(&template.cfg) {
            return false;
        }
        let stays =
            |path: &str| self.place_path == Some(path) || held.get(path) == template.cfg.get(path);
        if key.kind.as_str() == MACHINE {
            return FIXED.into_iter().all(stays) && joins(held) == joins(&template.cfg);
        }
        let more = Load::needed_by(&template.cfg).with(Load::needed_by(held), u64::saturating_sub);
        let must_go = site_of(key.kind.as_str(), held)
            .and_then(|site| places.get(&site))
            .is_some_and(|place| {
                self.is_scheduled()
                    && (place.room_for(more) == 0 || places.forbids(&self.ask, &place.object.key))
            });
        if must_go
            || ![HOST_PATH, "/node", "/cluster"]
                .into_iter()
                .all(|path| stays(path) || !kind.schema.is_workload() && path != HOST_PATH)
        {
            return false;
        }
        if kind.schema.is_workload() {
            return true;
        }
        let mut cfg = template.cfg.clone();
        self.place_path.inspect(|path| cfg.put(path, held.get(path).cloned()));
        let inputs = cfg
            .iter()
            .filter(|(path, _)| kind.schema.rule_at(path).is_some_and(|rule| !rule.is_goal()));
        let facts = Arrived(
            inputs
                .map(|(path, value)| (path.clone(), value.clone()))
                .chain(kind.schema.goal(held, false))
                .collect(),
        );
        let (goal, absent) = (kind.schema.goal(&cfg, false), kind.schema.goal(held, true));
        planner.plan(&Question { kind, goal: &goal, cfg: &cfg, facts: &facts }).is_ok_and(|plan| {
            let mut changes = plan.steps.iter().flat_map(|step| &step.changes);
            plan.blocked.is_empty()
                && !changes.any(|it| it.to.is_some() && absent.get(&it.path) == it.to.as_ref())
        })
    }
}

impl<'a> Round<'a> {
    /// How many more members may be taken out of service.
    fn budget(&self) -> usize {
        let spec = &self.group.spec;
        let is_leaving = self.all.values().any(|it| it.is_leaving && it.health != Health::Lost);
        let unproven = self
            .live
            .iter()
            .filter(|it| {
                !it.is_outdated
                    && it.health != Health::Lost
                    && it.spared.is_none()
                    && !self.is_steady(it)
            })
            .count();
        let is_unsettled = self.count() != self.target || !self.out.moves.is_empty();
        if is_unsettled || spec.order != Order::NewFirst && (is_leaving || unproven > 0) {
            0
        } else {
            spec.surge.saturating_sub(unproven)
        }
    }

    fn update(&mut self, member: &Member, place: Option<String>, cause: Cause) -> bool {
        let ((uid, revision), name, needs) =
            (member.at(), &member.object.key.name, self.search().needs);
        let (words, site, more) = match &place {
            Some(place) => (format!("moves {name} to {place}"), Some(place.clone()), needs),
            None => (
                format!("updates {name}"),
                member.site.as_ref().map(called),
                needs.with(Load::needed_by(&member.object.cfg), u64::saturating_sub),
            ),
        };
        let is_made =
            self.make((Action::Update(uid, revision, place), cause), &member.object, words);
        if is_made {
            self.reserve(site.as_deref(), more);
        }
        is_made
    }

    /// Whether a copy of an application runs no Job, and no Pod that ends. Schedules and Pods may
    /// never rest, so an explicit `migration` does not wait for those.
    pub(super) fn has_finished_work(&mut self, member: &Member) -> bool {
        let mut lines = self.scope.world.dsc(member.object.uid).texts(ON_REMOVAL);
        let Some(line) = lines.find(|it| it.ends_with(AT_WORK)) else { return true };
        member.health == Health::Lost
            || self.group.object.cfg.get("/migration").is_some()
                && !runs_job(self.scope.world, &member.object)
            || self.wait(format!(
                "it moves when {} has finished its work, or is deleted",
                title_in(line)
            ))
    }

    /// Replaces members, each for a reason, for as long as that can be done.
    fn replace(&mut self, mut members: Vec<(&'a Member, String)>, cause: Cause) {
        let (spec, store) = (&self.group.spec, self.scope.world.store);
        if members.is_empty() || !self.may("retire") || !self.may_try() {
            return;
        }
        if self.group.object.cfg.text("/migration") == Some("OFF") {
            self.wait("it no longer fits its location, and migration is OFF".to_owned());
            return;
        }
        if self.is_pinned() {
            self.wait(PINNED.to_owned());
            return;
        }
        let world = self.scope.world;
        let may_rerun = self.group.object.cfg.get("/migration").is_some();
        members.retain(|(it, _)| match it.health {
            _ if !runs_job(world, &it.object) => self.has_finished_work(it),
            Health::Lost => may_rerun || self.wait(JOB_LOST.to_owned()),
            _ => self.wait("it moves when its Job has ended".to_owned()),
        });
        if spec.order == Order::NewFirst {
            members.truncate(self.surge_room);
        }
        self.seek(&members.iter().map(|(member, _)| *member).collect::<Vec<_>>());
        for (member, why) in members {
            let is_singleton = store
                .catalog()
                .kind(&member.object.key.kind)
                .is_some_and(|it| it.singleton.is_some());
            let must_move =
                member.health == Health::Lost || cause == Cause::Balance || spec.is_application;
            let is_made = match spec.order {
                Order::NewFirst => self.raise(Some((member, &why)), cause),
                // `heal` has limited their number.
                _ if self.awaits_successor(member) => {
                    self.surge_room = self.surge_room.max(1);
                    self.raise(Some((member, &why)), cause)
                }
                _ if !must_move => self.dismiss(member, cause, &why),
                // Its lease sees to it that it has stopped before it runs elsewhere.
                _ if is_singleton => self
                    .next_place()
                    .is_ok_and(|place| place.is_some() && self.update(member, place, cause)),
                _ => self.next_place().is_ok() && self.retire(member, cause, &why),
            };
            if !is_made {
                break;
            }
        }
    }

    /// Whether its node, or the node that it is, was lost with too many others.
    pub(super) fn is_cut_off(&mut self, member: &Member) -> bool {
        let (world, sites) = (self.scope.world, self.scope.sites);
        let mut nodes =
            member.site.iter().chain(world.store.owned_by(member.object.uid).map(|it| &it.key));
        nodes.find_map(|node| sites.mass_loss(world, node)).is_some_and(|why| !self.wait(why))
    }

    /// Has the store make again the parts that somebody has deleted.
    pub(super) fn complete(&mut self) {
        for member in self.those(|it| it.lacks_parts && !it.is_outdated && it.spared.is_none()) {
            self.update(member, None, Cause::Upkeep);
        }
    }

    /// Why an unhealthy application is not moved.
    fn reason_to_stay(&self) -> Option<&'static str> {
        let spec = &self.group.spec;
        if self.live.iter().all(|it| self.has_invalid_manifest(it)) {
            Some("an invalid manifest is not tried on another cluster; correct it")
        } else if self.live.iter().all(|it| self.is_adopting(it)) {
            Some("it stays until it has adopted its objects, or startsOn is unset")
        } else if self.is_pinned() {
            Some(PINNED)
        } else {
            (spec.is_application && spec.order == Order::NeverBoth)
                .then_some("it stays: only migration MAKE_FIRST moves it for that reason")
        }
    }

    pub(super) fn heal(&mut self) {
        let (spec, now) = (&self.group.spec, self.now);
        let ill = self.those(|it| it.due(spec).is_some());
        if ill.is_empty() || !self.may("heal") || self.count() > self.target {
            return;
        }
        if let Some(why) = self.reason_to_stay() {
            self.wait(why.to_owned());
            return;
        }
        let is_coming = |it: &&&Member| {
            it.due(spec).is_none() && !self.is_steady(it)
                || self.pairs.iter().any(|(new, _)| new.object.uid == it.object.uid)
        };
        let coming = self.live.iter().filter(is_coming).count();
        let mut room = if spec.order == Order::NewFirst {
            usize::MAX
        } else {
            spec.surge.saturating_sub(self.target - self.count() + coming)
        };
        let (mut lost, mut unwell, mut planner) = (Vec::new(), Vec::new(), Planner::new());
        for member in ill.into_iter().filter(|it| it.is_overdue(spec, now)) {
            let (why, world) = (member.health.why().to_owned(), self.scope.world);
            let is_mended_by_template = |round: &Self, planner| {
                member.is_outdated
                    && !spec.suspends("roll")
                    && round.group.is_in_place((world.store, round.scope.places), planner, member)
            };
            if self.is_cut_off(member) {
                continue;
            }
            if member.health == Health::Lost {
                let has_nowhere = !self.group.is_scheduled()
                    && self
                        .group
                        .template
                        .as_ref()
                        .is_some_and(|it| site_of(it.kind.as_str(), &it.cfg) == member.site);
                if !has_nowhere && self.may_touch(member) {
                    lost.push((member, why));
                }
            } else if room > 0
                && !member.has_failed_to_come(spec, now)
                && !is_mended_by_template(self, &mut planner)
                && self.may_touch(member)
            {
                room -= 1;
                unwell.push((member, why));
            }
        }
        lost.append(&mut unwell);
        let failed: Vec<&Member> = lost.iter().map(|(member, _)| *member).collect();
        self.unless_paused(&failed, |round| {
            let busy = round.busy.len();
            round.replace(lost, Cause::Upkeep);
            round.busy.len() > busy
        });
    }

    pub(super) fn roll(&mut self) {
        let mut outdated = self.those(|it| it.is_outdated && it.health != Health::Lost);
        outdated.retain(|it| self.may_touch(it));
        if outdated.is_empty() || !self.may("roll") || self.count() > self.target {
            return self.rebalance();
        }
        outdated.sort_by_key(|it| (!it.health.is_unwell(), it.health == Health::Well));
        let (mut budget, mut replaced, mut planner) = (self.budget(), Vec::new(), Planner::new());
        // What has not served for long loses nothing by it.
        for member in outdated {
            if budget == 0 && !member.is_overdue(&self.group.spec, self.now) {
                continue;
            }
            let is_in_budget = budget > 0;
            budget = budget.saturating_sub(1);
            if !self.group.is_in_place(
                (self.scope.world.store, self.scope.places),
                &mut planner,
                member,
            ) {
                replaced
                    .extend(is_in_budget.then(|| (member, "its template is outdated".to_owned())));
            } else if !self.update(member, None, Cause::Rollout) {
                break;
            }
        }
        self.replace(replaced, Cause::Rollout);
    }

    fn rebalance(&mut self) {
        if self.group.object.cfg.text("/migration") == Some("OFF") {
            return;
        }
        let mut moving: Vec<_> = self
            .those(|it| it.eviction.is_some() && it.health != Health::Lost)
            .into_iter()
            .map(|it| (it, it.eviction.clone().unwrap_or_default()))
            .collect();
        if let ([member], true) = (
            &self.live[..],
            moving.is_empty() && self.group.spec.is_application && !self.is_pinned(),
        ) {
            moving.extend(self.better_for(member));
        }
        let Some((_, why)) = moving.first() else { return };
        self.wait(why.clone());
        let budget =
            self.budget().max(usize::from(self.live.len() == 1 && self.out.moves.is_empty()));
        moving.retain(|(it, _)| self.may("roll") && self.may_touch(it));
        moving.truncate(budget);
        self.replace(moving, Cause::Balance);
    }

    /// New constraints or weights are looked at at once.
    fn better_for(&mut self, member: &'a Member) -> Option<(&'a Member, String)> {
        let (cfg, search) = (&self.group.object.cfg, self.search());
        let here = member
            .site
            .as_ref()
            .filter(|_| member.health == Health::Well && self.all.len() == 1)
            // It would run again elsewhere.
            .filter(|_| !has_job(&member.object.cfg))?;
        // A place that has failed is tried again until the back-off, unless another was found.
        let frees = [self.is_free(true), self.is_free(self.tries.count == 0)];
        let Some(better) =
            frees.iter().find_map(|is_free| self.scope.places.better(&search, here, is_free))
        else {
            self.decide_path("/placed/by", Some(search.ask.class.as_str().into()));
            return None;
        };
        let (why, due) = (
            format!("{} is better", called(&better)),
            member.object.created.after_ms(cfg.count("/rescheduleMs").unwrap_or(RESCHEDULE_MS)),
        );
        if self.today() < due
            && self.tries.count == 0
            && cfg.text("/placed/by") == Some(&search.ask.class)
        {
            self.wait_with(
                ReasonCode::Scheduled,
                format!("{why}; it moves in {}", span(due, self.today())),
            );
            return None;
        }
        self.placer.better = Some(called(&better));
        Some((member, why))
    }
}
