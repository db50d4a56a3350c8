//! What is done next for one group. Level-triggered: it goes by the members as they are now.
//!
//! | when | then |
//! |---|---|
//! | a new member has failed | it goes, and is a try; after `triesMax` the group backs off |
//! | a successor is steady | the one that it replaces goes |
//! | there are too many | see `surplus` for who goes |
//! | there are too few | more are raised; after a failure, one at a time |
//! | a member is unwell for `graceMs`, or lost for `unreachableMs` | it is replaced |
//! | most have failed, or replacements keep failing | healing pauses; see `pause` |
//! | a machine was replaced, or has vanished | see `machines` |
//! | a member has an old template | it is updated or replaced, while all new ones are well |
//! | a member is in the wrong place | it is replaced, likewise |
//! | an application has volume claims and no `migration`, or an invalid manifest | it stays |

pub(super) mod claims;
pub(super) mod health;
mod machines;
mod pause;
mod placing;
pub(super) mod preview;
mod replace;
mod report;
mod size;
mod surplus;
mod tries;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

pub(super) use self::{
    health::{Health, Member},
    pause::is_mass_failure,
    report::Report,
};
use self::{pause::Pause, placing::Placer, tries::Tries};
use super::{
    scheduler::{Ask, Load, Places},
    steward::{Sites, World},
};
use crate::{
    model::{
        id::{Revision, Uid},
        object::{Object, ObjectRef},
        path::Path,
        reason::ReasonCode,
        time::Millis,
        value::Value,
        workload::{Action, Cause, DIGEST, MACHINE, MOVES_MAX, Move, ONCE},
    },
    store::{
        Store,
        policy::MoveGate,
        workload::{
            spec::{Order, Spec},
            template::Template,
        },
    },
};

/// A group or an application at one revision.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) object: Arc<Object>,
    pub(super) spec: Spec,
    template: Option<Template>,
    place_path: Option<&'static str>,
    pub(super) ask: Ask,
}

/// What a leader keeps in mind of a group. The next one begins these times anew.
#[derive(Debug, Default)]
pub(super) struct Memory {
    /// Since when its metric asks for fewer, and the most that it has asked for since.
    below: Option<(Millis, usize)>,
    /// Its orphans, by resource id.
    orphans: BTreeMap<String, surplus::Orphan>,
    /// The digest of the last template with which a replica was healthy.
    proven: Option<Value>,
    pause: Option<Pause>,
    /// Vanished machines that may be created again.
    pub(super) recreatable: BTreeSet<Uid>,
}

/// What a group is decided in.
pub(super) struct Scope<'a> {
    pub(super) world: &'a World<'a>,
    pub(super) sites: &'a Sites,
    pub(super) places: &'a mut Places,
    pub(super) gate: Option<&'a mut MoveGate>,
}

/// What was decided.
#[derive(Debug, Default)]
pub(super) struct Moves {
    pub(super) moves: Vec<Move>,
    pub(super) decisions: Vec<(Path, Option<Value>)>,
    /// What is held at places until the moves are answered.
    pub(super) reserved: Vec<(ObjectRef, Load)>,
    /// The members for which policies have admitted moves.
    pub(super) admitted: Vec<(Object, Cause)>,
    /// The moves in words, each with how many there are of it.
    pub(super) told: BTreeMap<String, usize>,
    /// What keeps it from doing more.
    pub(super) waits: Vec<String>,
    /// The most urgent code among those reasons.
    reason_code: Option<ReasonCode>,
    /// Why healing has just paused.
    pub(super) alert: Option<String>,
}

/// One decision, as it is taken.
struct Round<'a> {
    group: &'a Group,
    scope: Scope<'a>,
    all: &'a BTreeMap<Uid, Member>,
    /// The members that are not being deleted.
    live: Vec<&'a Member>,
    /// Successors, each with the member that it replaces.
    pairs: Vec<(&'a Member, &'a Member)>,
    /// Members that are part of a pair, or of a move.
    busy: BTreeSet<Uid>,
    target: usize,
    /// How many more may be raised without going beyond the surge.
    surge_room: usize,
    /// Whether a replica has been healthy with the current template.
    is_proven: bool,
    is_paused: bool,
    /// The names of replaced machines that are kept.
    retained: BTreeSet<String>,
    tries: Tries,
    placer: Placer,
    now: Millis,
    out: Moves,
}

impl Group {
    pub(super) fn read(store: &Store, object: &Arc<Object>) -> Option<Self> {
        let mut spec = Spec::read(object).ok()?;
        let template =
            Template::of(object, |key| store.find(key).map(AsRef::as_ref)).ok().flatten();
        if template.as_ref().and_then(|it| store.catalog().kind(&it.kind)?.singleton).is_some() {
            spec.order = Order::NeverBoth;
        }
        Some(Self {
            place_path: template.as_ref().and_then(|it| it.place_path(store.catalog())),
            ask: Ask::of(store, object),
            object: object.clone(),
            spec,
            template,
        })
    }

    /// Whether the scheduler has chosen the sites of its members.
    pub(super) fn is_scheduled(&self) -> bool {
        self.place_path.is_some_and(|path| path != "/zone")
    }

    pub(super) fn decide<'a>(
        &'a self,
        members: &'a BTreeMap<Uid, Member>,
        memory: &mut Memory,
        scope: Scope<'a>,
    ) -> (Moves, Report) {
        let (target, sized) = size::target(self, scope.places, &mut memory.below, scope.world.now);
        let mut round = Round::new(self, members, target, scope);
        let digest = self.object.cfg.get(DIGEST);
        if round.live.iter().any(|it| !it.is_outdated && it.health == Health::Well) {
            memory.proven = digest.cloned();
        }
        round.is_proven = memory.proven.as_ref() == digest;
        if self.object.frozen.is_none() {
            round.abandon();
            if !self.object.deleting {
                round.expire_series();
                round.check_pause(&mut memory.pause);
                round.judge_new();
                round.finish_pairs();
                round.take_orphans(&mut memory.orphans);
                round.resize();
                round.complete();
                round.allow_recreation(&mut memory.recreatable);
                round.heal();
                round.roll();
                round.record_retained();
                round.put_on_record();
            }
        }
        let report = round.report(sized, &memory.orphans);
        (round.out, report)
    }
}

impl<'a> Round<'a> {
    fn new(
        group: &'a Group,
        all: &'a BTreeMap<Uid, Member>,
        target: usize,
        scope: Scope<'a>,
    ) -> Self {
        let (spec, now) = (&group.spec, scope.world.now.steady);
        let (mut live, mut pairs, mut present) = (Vec::with_capacity(all.len()), Vec::new(), 0);
        for member in all.values().filter(|it| it.is_counted) {
            let is_given_up = member.health == Health::Lost
                && (member.is_leaving || member.is_overdue(spec, now));
            present += usize::from(!is_given_up || spec.order == Order::NeverBoth);
            if !member.is_leaving {
                live.push(member);
                pairs.extend(
                    member
                        .replaces
                        .and_then(|old| all.get(&old))
                        .filter(|old| !old.is_leaving && old.is_counted)
                        .map(|old| (member, old)),
                );
            }
        }
        let surge = if spec.order == Order::NewFirst { spec.surge } else { 0 };
        Self {
            busy: pairs.iter().flat_map(|(new, old)| [new.object.uid, old.object.uid]).collect(),
            surge_room: (target + surge).saturating_sub(present),
            is_proven: false,
            is_paused: false,
            retained: all
                .values()
                .filter(|it| it.is_retained)
                .map(|it| it.object.key.name.to_string())
                .collect(),
            tries: Tries::read(&group.object),
            placer: Placer::default(),
            out: Moves::default(),
            group,
            scope,
            all,
            live,
            pairs,
            target,
            now,
        }
    }

    fn today(&self) -> Millis {
        self.scope.world.now.ahead.day(self.now)
    }

    /// A member and its successor are one.
    fn count(&self) -> usize {
        self.live.len() - self.pairs.len()
    }

    fn is_steady(&self, member: &Member) -> bool {
        member.is_steady(&self.group.spec, self.now)
    }

    fn those(&self, is_meant: impl Fn(&Member) -> bool) -> Vec<&'a Member> {
        self.live
            .iter()
            .copied()
            .filter(|it| is_meant(it) && !self.busy.contains(&it.object.uid))
            .collect()
    }

    /// Notes why something is not done. Returns false, for who says whether it was.
    fn wait(&mut self, why: String) -> bool {
        if self.out.waits.len() < 3 && !self.out.waits.contains(&why) {
            self.out.waits.push(why);
        }
        false
    }

    /// Like [`wait`](Self::wait), for a reason that has a code.
    fn wait_with(&mut self, code: ReasonCode, why: String) -> bool {
        self.out.reason_code = self.out.reason_code.into_iter().chain([code]).min();
        self.wait(why)
    }

    fn may(&mut self, activity: &str) -> bool {
        !self.group.spec.suspends(activity)
            || self.wait_with(ReasonCode::Suspended, format!("suspend: {activity} is set"))
    }

    fn may_touch(&mut self, member: &Member) -> bool {
        member.spared.is_none_or(|why| self.wait(format!("{} {why}", member.object.key.name)))
    }

    /// Makes a move, if policies admit it for a member.
    fn make(&mut self, (action, cause): (Action, Cause), of: &Object, words: String) -> bool {
        if self.out.moves.len() == MOVES_MAX {
            return false;
        }
        let gate = self.scope.gate.as_mut().filter(|_| cause != Cause::Upkeep);
        if let Some(Err(hold)) = gate.map(|gate| gate.ask(&self.group.object, of, cause)) {
            return self.wait(format!("held by {}: {}", hold.waits_for(), hold.reason()));
        }
        if cause != Cause::Upkeep {
            self.out.admitted.push((of.clone(), cause));
        }
        self.busy.insert(of.uid);
        self.out.moves.push(Move { action, cause });
        *self.out.told.entry(words).or_default() += 1;
        true
    }

    fn retire(&mut self, member: &Member, cause: Cause, why: &str) -> bool {
        let (uid, revision) = member.at();
        let is_protected = self.group.object.is_protected()
            && member.object.key.kind.as_str() == MACHINE
            && !member.resource.is_absent;
        self.may("retire")
            && (!is_protected || self.wait("the group has the label protect=true".to_owned()))
            && self.may_touch(member)
            && self.has_finished_work(member)
            && self.make(
                (Action::Retire(uid, revision), cause),
                &member.object,
                format!("removes replica {}: {why}", member.object.key.name),
            )
    }

    /// Nobody is left to see that these are absent.
    fn abandon(&mut self) {
        for object in self.all.values().filter(|it| it.is_leaving).flat_map(|it| &it.stranded) {
            self.make(
                (Action::Abandon(object.uid, object.revision), Cause::Upkeep),
                object,
                format!("removes {}: its host is gone", object.key.name),
            );
        }
    }

    fn judge_new(&mut self) {
        let (spec, now) = (&self.group.spec, self.now);
        if self.tries.count > 0
            && self.live.iter().any(|it| self.tries.is_before(it) && self.is_steady(it))
        {
            self.tries.count = 0;
        }
        let failed: Vec<&Member> =
            self.live.iter().copied().filter(|it| it.has_failed_to_come(spec, now)).collect();
        for member in failed {
            let is_successor = self.busy.contains(&member.object.uid);
            // An application that has nowhere else to go keeps what it has, to be looked at and
            // mended.
            let stays = !is_successor
                && (member.is_outdated
                    || self.has_invalid_manifest(member)
                    || self.is_adopting(member)
                    || spec.is_application && !self.has_untried_place());
            if self.is_cut_off(member) {
                continue;
            }
            let why = member.health.why();
            if !stays
                && self.may("heal")
                && self.retire(member, Cause::Upkeep, why)
                && !member.is_outdated
            {
                self.tries.add(member, self.group.place_path, self.today());
            }
        }
    }

    fn finish_pairs(&mut self) {
        for (new, old) in self.pairs.clone() {
            let name = &new.object.key.name;
            if new.has_failed_to_come(&self.group.spec, self.now) {
                continue;
            }
            if self.is_taken_back(old) {
                if self.may("retire") && new.object.frozen.is_none() {
                    self.retain(new, &format!("{} is protected and healthy", old.object.key.name));
                }
            } else if self.is_steady(new) {
                self.dismiss(old, Cause::Upkeep, &format!("{name} has taken over"));
            } else if new.is_outdated
                || self.count() > self.target
                || new.is_overdue(&self.group.spec, self.now)
            {
                self.retire(new, Cause::Upkeep, "it is no longer needed");
            } else {
                self.wait_with(
                    ReasonCode::Scheduled,
                    format!("{name} comes first, for {}", old.object.key.name),
                );
            }
        }
    }

    fn resize(&mut self) {
        // What is on its way in or out changes the count.
        if !self.out.moves.is_empty() {
            return;
        }
        for _ in self.count()..self.target {
            if !self.raise(None, Cause::Upkeep) {
                break;
            }
        }
        if self.count() > self.target && self.pairs.is_empty() {
            self.shrink(self.count() - self.target);
        }
    }

    fn decide_path(&mut self, path: &str, value: Option<Value>) {
        if self.group.object.cfg.get(path) != value.as_ref() {
            self.out.decisions.push((Path::constant(path), value));
        }
    }

    fn put_on_record(&mut self) {
        let Group { object, spec, template, .. } = self.group;
        if !spec.is_application {
            self.decide_path("/target", Some(Value::count(self.target)));
        }
        let once = template
            .as_ref()
            .and_then(|it| it.cfg.get(ONCE))
            .filter(|once| object.cfg.get("/onceDone") != Some(once));
        if once.is_some()
            && self
                .live
                .iter()
                .any(|it| it.health == Health::Well && it.object.cfg.get(ONCE) == once)
        {
            self.decide_path("/onceDone", once.cloned());
        }
        if self.tries.is_any()
            && self.out.waits.is_empty()
            && self.out.moves.is_empty()
            && self.live.len() == self.target
            && self.live.iter().all(|it| self.is_steady(it))
            && !self.tries.is_remembered(spec, self.today())
        {
            self.tries = Tries::default();
        }
        if self.tries.is_any() || object.cfg.get(tries::GENERATION).is_some() {
            self.tries.values().into_iter().for_each(|(path, value)| self.decide_path(path, value));
            if !self.out.decisions.is_empty() {
                self.decide_path(
                    tries::GENERATION,
                    self.tries.is_any().then(|| Value::count(object.generation + 1)),
                );
            }
        }
    }
}

impl Member {
    fn at(&self) -> (Uid, Revision) {
        (self.object.uid, self.object.revision)
    }
}
