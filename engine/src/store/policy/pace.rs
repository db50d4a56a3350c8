//! How fast machines are given power: each start draws a surge, and a rack's fuse bears so many at
//! a time. The leader gives every machine a place in time. Nothing of it is committed: a new leader
//! begins anew, at worst with what one second allows.

use std::collections::BTreeMap;

use super::{
    gate::Gate,
    hold::{Hold, On, Verdict},
    ledger::Cover,
    rules::Rules,
};
use crate::model::{
    id::{Name, Uid},
    mutation::{Instance, To},
    object::Object,
    time::Millis,
};

/// The highest pace: a place for every millisecond.
pub(super) const STARTS_MAX: u32 = 1_000;
/// The pace of real machines for which no policy names one: of those with one value of the label,
/// and of all that have none.
const PDU_LABEL: &str = "pdu";
const STARTS_OF_A_PDU: u32 = 5;
const STARTS_WITHOUT_PDU: u32 = 50;
/// How long a place is kept for a machine that does not take it, in milliseconds.
const KEPT_MS: u64 = 5_000;
/// Places that are closer than this are taken together, in milliseconds: one wake-up of each member
/// for several machines.
const TOGETHER_MS: u64 = 100;
/// What a start changes, and to what.
const POWER: &str = "/physState";
const ON: &str = "POWER_ON";

/// The places that were given out.
#[derive(Debug, Default)]
pub(super) struct Pace {
    places: BTreeMap<Uid, Millis>,
    /// The first free place of each class of a policy.
    free: BTreeMap<Cover, Millis>,
    /// When those that have lapsed are removed next.
    sweep_at: Millis,
}

/// Whether a step gives a machine power.
pub fn gives_power(instance: &Instance) -> bool {
    let on = To::Value(ON.into());
    instance.changes().any(|(path, change)| path.as_str() == POWER && change.to == on)
}

/// The pace of a machine that no policy paces; a simulated one has none.
fn by_default(object: &Object) -> Option<(u32, &'static str, Cover)> {
    object.cfg.get("/power/driver")?;
    let pdu = object.labels.get(&Name::constant(PDU_LABEL));
    let rate = if pdu.is_some() { STARTS_OF_A_PDU } else { STARTS_WITHOUT_PDU };
    let class = pdu.map(|pdu| format!("{PDU_LABEL}={pdu}")).into_iter().collect();
    Some((rate, "", Cover { policy: Uid::from_bytes([0; 16]), class }))
}

impl Gate {
    /// May this machine be given power?
    pub fn start(&mut self, object: &Object, now: Millis) -> Verdict {
        let rules = self.rules().clone();
        match self.pace.place(&rules, object, now) {
            Some(hold) => Verdict::Wait(hold.told_by(self.ahead())),
            None => Verdict::Go,
        }
    }
}

impl Pace {
    /// What a machine waits for, if its place has not come.
    fn place(&mut self, rules: &Rules, object: &Object, now: Millis) -> Option<Hold> {
        let paced = |cover: Cover| {
            let policy = rules.policy(cover.policy)?;
            Some((policy.limits.starts_per_second?, policy.name.as_str(), cover))
        };
        let mut paces: Vec<(u32, &str, Cover)> =
            rules.covering(object).into_iter().filter_map(paced).collect();
        if paces.is_empty() {
            paces.extend(by_default(object));
        }
        let (rate, policy, cover) = paces.iter().min_by_key(|(rate, ..)| *rate)?;
        let held = self.places.get(&object.uid).copied();
        let place = held.filter(|place| place.after_ms(KEPT_MS) > now);
        let place = place.unwrap_or_else(|| self.reserve(&paces, object.uid, now));
        if place <= now {
            self.places.remove(&object.uid);
            return None;
        }
        let class = cover.class.join(", ");
        let class = if class.is_empty() { class } else { format!(" ({class})") };
        let why = format!("{rate} are powered on per second{class}");
        Some(Hold::new(policy, On::Starts, why).until(place))
    }

    fn reserve(&mut self, paces: &[(u32, &str, Cover)], uid: Uid, now: Millis) -> Millis {
        if now >= self.sweep_at {
            self.sweep_at = now.after_ms(KEPT_MS);
            self.places.retain(|_, place| place.after_ms(KEPT_MS) > now);
            self.free.retain(|_, free| *free > now);
        }
        let free = paces.iter().filter_map(|(_, _, cover)| self.free.get(cover)).max();
        let place = free.map_or(now, |free| now.max(*free));
        for (rate, _, cover) in paces {
            let apart = u64::from(STARTS_MAX.div_ceil((*rate).max(1)));
            self.free.insert(cover.clone(), place.after_ms(apart));
        }
        let is_dense = paces.iter().all(|(rate, ..)| u64::from(*rate) * TOGETHER_MS > 1_000);
        let place = if is_dense && place > now {
            Millis::new(place.get().next_multiple_of(TOGETHER_MS))
        } else {
            place
        };
        self.places.insert(uid, place);
        place
    }
}
