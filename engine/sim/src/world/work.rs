//! Modules at work: from an attempt that is handed to them until it ends, and what they see.

use super::{
    Event, Place, World,
    host::{Fate, Faults, Run, debris, untruth},
    modules::POST_KIND,
    things,
};
use crate::invariants::What;
use kraken_engine::{
    fleet::order::hosted::{Admission, Decision},
    model::{
        attempt::{Attempted, Dispatch, START_WITHIN_MS},
        id::{AttemptId, Term, Uid},
        path::Path,
        time::{Millis, whole_ms},
        value::Value,
    },
};

/// How often modules look, in milliseconds.
const POLL_MS: u64 = 2_000;

/// A dispatch on its way to a host.
#[derive(Debug)]
pub(super) struct Start {
    pub(super) dispatch: Dispatch,
    /// It is not started later than this.
    pub(super) start_by: u64,
    /// In which reign or life of its decider it was decided.
    pub(super) reign: u64,
}

impl World {
    /// Hands an attempt to the host of the node that decided it.
    pub(super) fn hand_to_host(&mut self, place: Place, dispatch: &Dispatch) {
        let start_by = self.now + START_WITHIN_MS;
        let site = &self.sites[place];
        let reign = site.term().map_or(site.life, Term::get);
        let lost = self.faults.lost_percent;
        for _ in 0..self.copies(lost) {
            let after = self.while_ms(20);
            let start = Start { dispatch: dispatch.clone(), start_by, reign };
            self.later(after, place, Event::Start(Box::new(start)));
        }
    }

    /// How often a message comes: once, mostly.
    fn copies(&mut self, lost_percent: u64) -> u64 {
        let lost = self.chance.percent(lost_percent);
        let again = self.chance.percent(lost_percent);
        u64::from(!lost) + u64::from(again)
    }

    /// The host is told to start an attempt.
    pub(super) fn start_attempt(&mut self, place: Place, start: &Start) {
        let Start { dispatch, reign, .. } = start;
        let attempt = &dispatch.attempt;
        let Some(object) = self.sites[place].node.fleet.object(dispatch.uid).cloned() else {
            return;
        };
        let when = (self.faults, self.now);
        let host = &mut self.sites[place].host;
        let admission = match host.admit(start, &object.cfg, when, &mut self.chance) {
            Decision::Start => {
                self.begin(place, dispatch, *reign);
                Admission::Accepted
            }
            Decision::Runs => Admission::Accepted,
            Decision::Ended(how) => {
                self.tell(place, attempt, how);
                Admission::Accepted
            }
            Decision::Refused(admission) => admission,
        };
        let module = &dispatch.instance.mutation.id.module;
        if !self.answer_admission(place, attempt, (admission, module)) {
            self.tell_decider(place, attempt, &admission.attempted(module));
        }
    }

    fn begin(&mut self, place: Place, dispatch: &Dispatch, reign: u64) {
        let attempt = dispatch.attempt.clone();
        let lane = dispatch.instance.mutation.context.lane();
        let disruptive = dispatch.instance.mutation.disruptive;
        let until = self.sites[place].host.running(&attempt).map_or(0, |running| running.run.until);
        let started = What::Started {
            attempt: attempt.clone(),
            uid: dispatch.uid,
            resource: things::changed_by(&dispatch.instance),
            lane,
            reign,
            disruptive,
            until: Millis::new(until),
        };
        self.record(place, started);
        let timeout = whole_ms(dispatch.timeout);
        self.later(timeout, place, Event::Expire(attempt.clone()));
        let longest = if self.is_chaos() { timeout + timeout / 4 } else { timeout / 4 };
        let slow = self.now < self.sites[place].host.slow_until;
        let after = self.chance.between(if slow { longest / 2 } else { 10 }, longest.max(10));
        let fate = self.sites[place].host.running(&attempt).map(|running| running.run.fate);
        match fate {
            Some(Fate::Hangs) | None => {}
            Some(Fate::Lingers) => {
                self.later(after / 4, place, Event::Half(attempt.clone()));
                self.later(after, place, Event::Finish(attempt));
            }
            Some(Fate::Succeeds | Fate::Fails { .. } | Fate::Lies | Fate::Denies) => {
                self.via(place, dispatch);
                self.later(after, place, Event::Finish(attempt));
            }
        }
    }

    /// What is to be seen while the attempt runs.
    fn via(&mut self, place: Place, dispatch: &Dispatch) {
        if !self.chance.percent(50) {
            return;
        }
        let instance = &dispatch.instance;
        for (path, _) in instance.changes() {
            let mut vias = instance.mutation.via.iter();
            let via =
                vias.find(|(pattern, _)| pattern.bind(&instance.bindings).as_ref() == Some(&path));
            if let Some(value) = via.and_then(|(_, values)| values.first()) {
                self.reality.set(place, dispatch.uid, &path, value.clone());
            }
        }
        self.report(place, dispatch.uid);
    }

    /// The attempt has done what it does, and goes on.
    pub(super) fn half_done(&mut self, place: Place, attempt: &AttemptId) {
        let Some(running) = self.sites[place].host.running(attempt) else { return };
        if self.now >= running.run.until {
            return;
        }
        let (uid, changes) = (running.object, running.run.changes.clone());
        self.record(place, What::Acted(attempt.clone()));
        self.act(place, uid, changes);
        self.report(place, uid);
    }

    pub(super) fn finish(&mut self, place: Place, attempt: &AttemptId) {
        let Some(running) = self.sites[place].host.running(attempt) else { return };
        let uid = running.object;
        let Run { fate, until, changes } = running.run.clone();
        if self.now >= until {
            return self.expire(place, attempt);
        }
        if fate != Fate::Lies {
            self.record(place, What::Acted(attempt.clone()));
        }
        let how = match fate {
            Fate::Fails { permanent } => {
                let left = changes.into_iter().map(|(path, to)| {
                    // A removal that fails does not create the resource.
                    let removes = things::prefix_of(&path).is_some()
                        && to.is_none_or(|it| it == things::ABSENT.into());
                    let left = debris(&path, &mut self.chance).filter(|_| !removes);
                    (path, left)
                });
                let left = left.collect();
                self.reality.set_all(place, uid, left);
                Attempted::Failed { error: "it did not work".to_owned(), permanent }
            }
            Fate::Succeeds | Fate::Lingers => {
                self.act(place, uid, changes);
                Attempted::Succeeded
            }
            Fate::Denies => {
                self.act(place, uid, changes);
                Attempted::Failed {
                    error: "it says that it did not work".to_owned(),
                    permanent: false,
                }
            }
            Fate::Hangs | Fate::Lies => Attempted::Succeeded,
        };
        self.end(place, attempt, how);
    }

    /// The host ends what is not done in time.
    pub(super) fn expire(&mut self, place: Place, attempt: &AttemptId) {
        let error = "not done by its deadline".to_owned();
        self.end(place, attempt, Attempted::Failed { error, permanent: false });
    }

    pub(super) fn cancel(&mut self, place: Place, attempt: &AttemptId) {
        if self.sites[place].host.may_cancel(attempt) {
            self.end(place, attempt, Attempted::Abandoned);
        }
    }

    fn end(&mut self, place: Place, attempt: &AttemptId, how: Attempted) {
        let Some(running) = self.sites[place].host.end(attempt, &how) else { return };
        self.record(place, What::Ended(attempt.clone()));
        self.report(place, running.object);
        self.tell(place, attempt, how);
    }

    /// An attempt has ended with its module.
    pub(super) fn module_lost(&mut self, place: Place, attempt: &AttemptId, how: Attempted) {
        self.sites[place].host.end(attempt, &how);
        self.tell(place, attempt, how);
    }

    /// Tells whoever decided an attempt how it ended.
    fn tell(&mut self, place: Place, attempt: &AttemptId, how: Attempted) {
        if !self.answer_end(place, attempt, &how) {
            self.tell_decider(place, attempt, &how);
        }
    }

    /// Tells the place's own decider something, soon; news of one attempt may overtake each other.
    fn tell_decider(&mut self, place: Place, attempt: &AttemptId, what: &Attempted) {
        for _ in 0..self.copies(self.faults.lost_percent / 2).max(1) {
            let after = self.while_ms(30);
            self.later(after, place, Event::Reported(attempt.clone(), what.clone()));
        }
    }

    /// A module looks at one object at once, and tells what it saw a little later.
    pub(super) fn report(&mut self, place: Place, uid: Uid) {
        let now = self.now;
        let stamp = self.sites[place].stamp(now);
        let mut values = self.looked(place, uid);
        if self.chance.percent(self.faults.untrue_percent) {
            let count = u64::try_from(values.len()).unwrap_or_default().max(1);
            let which = usize::try_from(self.chance.between(0, count - 1)).unwrap_or_default();
            if let Some((path, value)) = values.get_mut(which) {
                *value = untruth(path, &mut self.chance);
            }
        }
        let values = vec![(uid, values)];
        let after = self.while_ms(20);
        self.later(after, place, Event::Seen { stamp, values });
    }

    /// What a look of a node at an object shows.
    fn looked(&self, place: Place, uid: Uid) -> Vec<(Path, Option<Value>)> {
        let object = self.sites[place].node.fleet.object(uid);
        if object.is_some_and(|object| object.key.kind.as_str() == POST_KIND) {
            let hosts = place >= self.members;
            return if hosts { self.reality.look_at_duty(place, uid) } else { Vec::new() };
        }
        [self.reality.look(uid, place < self.members), self.observe_things(place, uid)].concat()
    }

    /// All modules of a node look at everything that they look at.
    pub(super) fn poll(&mut self, place: Place) {
        let site = &self.sites[place];
        let objects = site.node.fleet.objects().filter(|object| site.looks_at(object));
        let uids: Vec<Uid> = objects.map(|object| object.uid).collect();
        let values = uids.into_iter().map(|uid| (uid, self.looked(place, uid)));
        let values = values.collect();
        let now = self.now;
        let stamp = self.sites[place].stamp(now);
        let after = self.while_ms(40);
        self.later(after, place, Event::Seen { stamp, values });
        let next = self.chance.between(POLL_MS / 2, POLL_MS * 3 / 2);
        self.later(next, place, Event::Poll);
    }

    /// Everybody is well from now on.
    pub(super) fn calm_down(&mut self) {
        self.faults = Faults::NONE;
        self.network.heal();
        for site in &mut self.sites {
            (site.host.down_until, site.host.slow_until) = (0, 0);
        }
        self.quiet_since = self.now;
        debug_assert!(Millis::new(self.now) < Millis::NEVER, "time goes on");
    }
}
