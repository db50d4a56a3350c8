//! Who decides about a node that wants to be let in: a member by itself, a relay by asking above.

use super::{Event, Place, World, downlink::Downlinks};
use kraken_engine::{
    fleet::{
        node::{
            downlink::{Down, Readmitted},
            uplink::Standing,
        },
        sync::{
            admission::{
                AdmissionContext, Decided, Origin, Step, Unawaited, by_member, by_memory,
                by_parent, by_relay, not_ready, unawaited, welcome,
            },
            below::check_name,
            frame::{Admission, Admitted, Below, Left, Role},
        },
    },
    model::{
        id::{Name, Uid},
        time::Millis,
    },
};

/// How long an answer from above is waited for, in milliseconds.
const ANSWER_MS_MAX: u64 = 5_000;

/// Why it is asked about a node.
#[derive(Debug, Clone, Copy)]
enum Why {
    /// It said Hello.
    Hello,
    /// It is below the child.
    Below,
    /// It is attached, and the relay is in this other session.
    Again(u64),
}

/// A question of the session on a link that is not answered yet.
#[derive(Debug)]
pub(super) struct Question {
    why: Why,
    link: u64,
    below: Below,
    since: u64,
}

impl Question {
    /// The node as who decides hears of it.
    fn subject(&self) -> Below {
        let further = u32::from(matches!(self.why, Why::Below));
        Below { hops: self.below.hops + further, ..self.below.clone() }
    }
}

impl World {
    /// Whether a name is a relay's.
    pub(super) fn is_relay(&self, name: &Name) -> bool {
        self.relay_places().any(|place| self.names[place] == *name)
    }

    /// Where the relays are.
    pub(super) fn relay_places(&self) -> std::ops::Range<Place> {
        self.members..self.members + self.relays
    }

    /// The uplink of a relay.
    fn above(&self, place: Place) -> Option<usize> {
        self.relay_places().contains(&place).then(|| place - self.members)
    }

    pub(super) fn admit(&mut self, place: Place, link: u64, below: Below) {
        self.ask_about(place, Question { why: Why::Hello, link, below, since: self.now });
    }

    pub(super) fn admit_below(&mut self, place: Place, link: u64, below: Below) {
        self.ask_about(place, Question { why: Why::Below, link, below, since: self.now });
    }

    pub(super) fn readmit(&mut self, place: Place, link: u64, below: Below, session: u64) {
        let (downlink, node) = (self.downlinks[place].sessions.get(&link), &self.sites[place].node);
        if downlink.is_some_and(|downlink| downlink.awaits_readmission(session, node)) {
            let question = Question { why: Why::Again(session), link, below, since: self.now };
            self.ask_about(place, question);
        }
    }

    fn ask_about(&mut self, place: Place, question: Question) {
        let (below, name) = (question.subject(), &self.sites[place].name);
        let Some(up) = self.above(place) else {
            let decided = check_name(&below, name).and_then(|()| self.by_quorum(place, &below));
            return self.decided(place, question, decided);
        };
        if let Err(refused) = by_relay(&below, name) {
            return self.decided(place, question, Err(refused));
        }
        let node = (below.hello.node.clone(), below.hello.epoch);
        let effects = self.uplinks[up].child.arrives(below);
        if effects.is_empty() {
            return self.take_answer(place, question, None);
        }
        if let Some(Some(earlier)) = self.downlinks[place].asked.insert(node, Some(question)) {
            self.take_answer(place, earlier, None);
        }
        self.climb(up, effects);
    }

    /// A relay has its parent's answer, or gets none.
    fn take_answer(&mut self, place: Place, question: Question, answer: Option<Admission>) {
        let Question { why: Why::Again(session), link, below, .. } = question else {
            let decided = answer.map_or_else(|| self.by_memory(place, &question), by_parent);
            return self.decided(place, question, decided);
        };
        let Some(downlink) = self.downlinks[place].sessions.get(&link) else { return };
        let site = &mut self.sites[place];
        match site.change(self.now, |node, _| downlink.readmitted(session, answer, node)) {
            Readmitted::Done => {}
            Readmitted::Again(ms) => {
                self.later(ms, place, Event::Readmit(link, Box::new(below), session));
            }
            Readmitted::Refused(why) => self.break_off(place, link, &why),
        }
    }

    fn decided(&mut self, place: Place, question: Question, decided: Decided) {
        let Question { why, link, below, .. } = question;
        let is_there = self.downlinks[place].sessions.contains_key(&link);
        if !is_there && decided.is_ok() {
            return self
                .tell_left(place, Left { node: below.hello.node, epoch: below.hello.epoch });
        }
        self.step((place, link), |downlink, parent| match why {
            Why::Below => downlink.admitted_below(below, decided, parent),
            Why::Hello | Why::Again(_) => downlink.admitted(below, (decided, ()), parent),
        });
    }

    /// A member decides about a node.
    fn by_quorum(&self, place: Place, below: &Below) -> Decided {
        let (hello, store) = (&below.hello, &self.quorum.store);
        let here = Origin { cluster: store.cluster(), epoch: store.epoch() };
        let member = self.names.iter().take(self.members).position(|name| *name == hello.node);
        // Members are no objects in this world.
        if let Some(member) = member.filter(|_| hello.role == Role::Member) {
            let uid = Uid::from_bytes([u8::MAX - u8::try_from(member).unwrap_or_default(); 16]);
            return self.welcome(place, below, uid, here);
        }
        let fleet = &self.sites[place].node.fleet;
        let mut committed = None;
        loop {
            match by_member(fleet, hello, here, member.is_some(), committed)? {
                Step::Admit(uid) => return self.welcome(place, below, uid, here),
                Step::Confirm(uid) => committed = Some(store.object(uid).is_some()),
                Step::Register => return Err(not_ready("not known here yet")),
            }
        }
    }

    /// What a relay knows of a leaf by itself.
    fn by_memory(&self, place: Place, question: &Question) -> Decided {
        let (node, below) = (&self.sites[place].node, question.subject());
        let Standing { here, session } = node.standing().unwrap_or_default();
        let uid = by_memory(&node.fleet, &below.hello, here, session.is_some())?;
        self.welcome(place, &below, uid, here)
    }

    fn welcome(&self, place: Place, below: &Below, uid: Uid, here: Origin) -> Decided {
        let site = &self.sites[place];
        let (now, hybrid_ms) = (site.wall(self.now), site.hybrid_ms());
        let context = AdmissionContext { here, now, begun: Millis::ZERO, hybrid_ms };
        Ok((uid, welcome(&site.node.fleet, below, uid, &context)?))
    }

    /// An answer about a node has come from above.
    pub(super) fn answered(&mut self, place: Place, admitted: Admitted) {
        let asked = self.downlinks[place].asked.remove(&(admitted.node.clone(), admitted.epoch));
        let was_asked = asked.is_some();
        if let Some(question) = asked.flatten() {
            return self.take_answer(place, question, Some(admitted.answer));
        }
        match unawaited(admitted, was_asked) {
            Some(Unawaited::Gone(left)) => self.tell_left(place, left),
            Some(Unawaited::Outdated(left, newest)) => {
                self.downlinks[place].down(&left.node.clone(), Down::Expel(left, newest));
                self.wake_downlinks(place);
            }
            None => {}
        }
    }

    /// What is not answered for long is not waited for.
    pub(super) fn give_up_asking(&mut self, place: Place) {
        let is_late = |question: &mut Question| self.now >= question.since + ANSWER_MS_MAX;
        let asked = self.downlinks[place].asked.values_mut();
        let late: Vec<Question> = asked.filter_map(|question| question.take_if(is_late)).collect();
        for question in late {
            self.take_answer(place, question, None);
        }
    }

    /// A relay is attached to nobody any more: whoever waits is not answered.
    pub(super) fn cut_off(&mut self, place: Place) {
        if self.above(place).is_none() {
            return;
        }
        for question in std::mem::take(&mut self.downlinks[place].asked).into_values().flatten() {
            self.take_answer(place, question, None);
        }
        self.later(0, place, Event::Stands);
    }

    /// The sessions of a relay hear that it stands otherwise to its parent.
    pub(super) fn stands(&mut self, place: Place) {
        for link in self.downlinks.get(place).map_or_default(Downlinks::links) {
            self.step((place, link), |downlink, parent| downlink.follow_standing(parent.node));
        }
    }

    /// Tells above that a node has left; what was seen of it last goes first.
    pub(super) fn tell_left(&mut self, place: Place, left: Left) {
        let Some(up) = self.above(place) else { return };
        self.tell_untold(place);
        let effects = self.uplinks[up].child.leaves(left);
        self.climb(up, effects);
    }

    /// Events of nodes below go further up.
    pub(super) fn pass_on(&mut self, place: Place) {
        let events = std::mem::take(&mut self.sites[place].events);
        let Some(up) = self.above(place).filter(|_| !events.is_empty()) else { return };
        let wall = self.sites[place].wall(self.now);
        let effects = self.uplinks[up].child.record(events, wall);
        self.climb(up, effects);
    }
}
