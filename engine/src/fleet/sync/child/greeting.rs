//! What a child does with the answer to its Hello.

use super::{Child, Effect, Phase, beat::Beats};
use crate::{
    fleet::{
        order::Holds,
        sync::{
            admission_limiter::DEFER_MS_MAX,
            frame::{Frame, Refused, RefusedReason, Role, Welcome},
            levels::check_parent,
            pace::Silence,
        },
    },
    model::{
        id::{ClusterId, Revision},
        time::Millis,
    },
};

/// How long after it attached a relay holds what belongs to nodes below it that do not come, in
/// milliseconds.
const SWEEP_MS: u64 = 10_000;

impl Child {
    pub(super) fn welcomed(&mut self, welcome: Welcome, now: Millis) -> Vec<Effect> {
        if let Err(why) = check_parent(&welcome) {
            return self.close(why);
        }
        if self.cluster != ClusterId::default() && self.cluster != welcome.cluster {
            let (held, other) = (self.cluster, welcome.cluster);
            return self.close(format!("it holds Cfg of cluster {held}, the parent of {other}"));
        }
        if welcome.cfg_epoch < self.cfg_epoch {
            let (held, other) = (self.cfg_epoch, welcome.cfg_epoch);
            return self.close(format!("it holds Cfg of epoch {held}, the parent of {other}"));
        }
        if welcome.cfg_epoch > self.cfg_epoch {
            // Revisions of another line; the first delta of a session is all of Cfg.
            self.cfg_epoch = welcome.cfg_epoch;
            self.revision = Revision::default();
        }
        self.phase = Phase::Attached { silence: Silence::broken(now), beat: now };
        self.doubts_until = Millis::ZERO;
        self.lower.clear();
        self.asked.clear();
        self.sweep_at = (self.identity.role == Role::Relay).then(|| now.after_ms(SWEEP_MS));
        self.cluster = welcome.cluster;
        self.uid = welcome.uid.or(self.uid);
        self.beats = Beats::default();
        let forgotten = welcome.spoken_ms > self.offered_ms;
        let first = self.born.is_none();
        self.born.get_or_insert(self.epoch);
        let mut effects = vec![Effect::Attached(welcome)];
        if self.identity.role.is_below() && (first || forgotten) {
            effects.push(Effect::Reborn);
        }
        effects.push(Effect::SendAll);
        effects.extend(self.tell_answers(now));
        let (node, attempts) = (self.identity.node.clone(), self.orders.open());
        effects.push(Effect::Send(Frame::Holds(Holds { node, attempts })));
        effects.extend(self.flush(now));
        effects
    }

    pub(super) fn refused(&mut self, refused: Refused) -> Vec<Effect> {
        let mut effects = self.close(refused.text.clone());
        match refused.reason {
            RefusedReason::Epoch(floor) => self.epoch = self.epoch.max(floor),
            RefusedReason::Gone => {
                // It goes on saying the uid that was removed, so that it is not taken for a new
                // node.
                let uids = std::mem::take(&mut self.objects).all().map(|it| it.uid).collect();
                effects.extend([Effect::DropCfg(uids), Effect::Gone]);
            }
            // Its lease would run out during a long wait.
            RefusedReason::Busy(ms) if self.has_contact => {
                effects.push(Effect::Defer(ms.min(DEFER_MS_MAX)));
            }
            RefusedReason::Busy(ms) => effects.push(Effect::Defer(ms)),
            RefusedReason::Taken => effects.push(Effect::Taken(refused.text)),
            RefusedReason::Version | RefusedReason::Cluster | RefusedReason::NotReady => {}
        }
        effects
    }
}
