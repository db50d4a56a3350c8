//! When a child says that it lives.

use std::collections::VecDeque;

use super::{Child, Effect, Phase};
use crate::{
    fleet::sync::{
        DEAD_AFTER_MS, STALLED_AFTER_MS,
        frame::{Frame, Role},
        pace::Pace,
    },
    model::{object::Labels, time::Millis},
    plan::singleton::QuorumContact,
};

/// Beats whose echo may still come: of what is older the session has ended.
const BEATS_OPEN_MAX: usize = 64;

impl Child {
    /// The pace of the next session. Others rely on members, which have none of their own.
    pub(super) fn next_pace(&self) -> Pace {
        match self.identity.role {
            Role::Leaf | Role::Relay => Pace::of(self.labels()),
            Role::Member => Pace::NORMAL,
        }
    }

    /// The labels of its object, as it knows them.
    fn labels(&self) -> &Labels {
        let node = &self.identity.node;
        let own = self.objects.of(node).find(|object| object.is_node(node));
        own.map_or(&self.identity.labels, |own| &own.labels)
    }

    /// The pace at which it goes: what it is assured of has to be young, and where nobody assures
    /// it any more it has to look for another parent soon. Orders for many go through a relay, so
    /// that it is heard of often in any case.
    pub(super) fn present_pace(&self) -> Pace {
        let is_relay = self.identity.role == Role::Relay;
        if self.has_contact || is_relay { Pace::NORMAL } else { self.pace }
    }

    /// The pace by which the silence of its parent is judged. A relay that is to be patient stays
    /// where it is though it is told late what others need: all that is behind it would have to be
    /// let in anew.
    fn patience(&self) -> Pace {
        if self.identity.role == Role::Relay { self.pace } else { self.present_pace() }
    }

    /// Notices that its process has not run for long. A write that has waited in the socket
    /// meanwhile may have been taken back since. A shorter stall keeps the session: a node that is
    /// merely busy would add to its load by attaching again.
    pub(super) fn note_suspension(&mut self, now: Millis) {
        let limit_ms = STALLED_AFTER_MS.max(2 * self.patience().dead_after_ms());
        if let Phase::Attached { silence, .. } = self.phase
            && silence.unwatched_ms(now) > limit_ms
        {
            self.doubts_until = now.after_ms(DEAD_AFTER_MS);
        }
    }

    /// Handles timeouts and heartbeats. Call it as [`Child::next_tick_ms`] says, and at least every
    /// [`BATCH_MS`](crate::fleet::sync::BATCH_MS) while something waits.
    pub fn tick(&mut self, now: Millis) -> Vec<Effect> {
        self.note_suspension(now);
        let (pace, patience) = (self.present_pace(), self.patience());
        // A busy parent says so only after it has missed a heartbeat.
        let stalled_ms = STALLED_AFTER_MS.max(patience.dead_after_ms());
        let is_over = match &mut self.phase {
            Phase::Attached { silence, .. } => silence.is_over(now, patience),
            Phase::Detached | Phase::Greeting { .. } => false,
        };
        match self.phase {
            Phase::Greeting { since } if now >= since.after_ms(DEAD_AFTER_MS) => {
                self.close("no answer to Hello".to_owned())
            }
            Phase::Detached | Phase::Greeting { .. } => Vec::new(),
            Phase::Attached { .. } if is_over => {
                self.close(format!("nothing received for {} ms", patience.dead_after_ms()))
            }
            Phase::Attached { .. } if self.outbox.is_stalled(now, stalled_ms) => {
                self.close(format!("nothing acknowledged for {stalled_ms} ms"))
            }
            Phase::Attached { beat, .. } => {
                let mut effects = self.flush(now);
                effects.extend(self.sweep(now));
                if now >= beat.after_ms(pace.heartbeat_ms()) {
                    effects.extend(self.beat(now));
                }
                effects
            }
        }
    }

    /// How often it has to be told the time, in milliseconds.
    pub fn ticks_every_ms(&self) -> u64 {
        let waits = !self.is_attached() || !self.outbox.is_empty();
        let pace = if waits { Pace::NORMAL } else { self.present_pace() };
        pace.heartbeat_ms() / 4
    }

    /// The longest time from `now` until the next tick, in milliseconds. An idle leaf whose parent
    /// answers needs none before its next heartbeat.
    pub fn next_tick_ms(&self, now: Millis) -> u64 {
        let is_idle =
            self.identity.role == Role::Leaf && self.outbox.is_empty() && !self.has_contact;
        match self.phase {
            Phase::Attached { silence, beat } if is_idle && !silence.is_long(now, self.pace) => {
                beat.after_ms(self.pace.heartbeat_ms()).since_ms(now).max(1)
            }
            _ => self.ticks_every_ms(),
        }
    }

    pub(super) fn beat(&mut self, now: Millis) -> Vec<Effect> {
        if let Phase::Attached { beat, .. } = &mut self.phase {
            *beat = now;
        }
        vec![Effect::Send(Frame::Beat(self.beats.next(now), self.outbox.digest()))]
    }

    /// The heartbeat of a number was echoed. Nothing follows if it is not known any more.
    pub(super) fn echoed(
        &mut self,
        number: u64,
        assurance: Option<QuorumContact>,
        now: Millis,
    ) -> Vec<Effect> {
        let Some(sent) = self.beats.take(number) else { return Vec::new() };
        self.orders.answered(sent, now);
        self.contacts(assurance).into_iter().collect()
    }

    pub(super) fn flush(&mut self, now: Millis) -> Vec<Effect> {
        let mut effects = Vec::new();
        if self.is_attached() {
            while let Some(delta) = self.outbox.next(now) {
                effects.push(Effect::Send(Frame::DscDelta(delta)));
            }
        }
        effects
    }
}

/// The Beats of one session that are not echoed yet.
#[derive(Debug, Default)]
pub(super) struct Beats {
    /// How many there were.
    count: u64,
    /// When each was sent, by its number.
    open: VecDeque<(u64, Millis)>,
}

impl Beats {
    fn next(&mut self, now: Millis) -> u64 {
        self.count += 1;
        self.open.push_back((self.count, now));
        if self.open.len() > BEATS_OPEN_MAX {
            self.open.pop_front();
        }
        self.count
    }

    /// When the one of a number was sent; those before it were lost.
    fn take(&mut self, number: u64) -> Option<Millis> {
        if number > self.count {
            return None;
        }
        while let Some((other, sent)) = self.open.pop_front_if(|(other, _)| *other <= number) {
            if other == number {
                return Some(sent);
            }
        }
        None
    }
}
