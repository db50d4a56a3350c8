//! Counts the places that objects hold under the policies.

use super::Gate;
use crate::{
    model::{
        id::{Revision, Uid},
        time::Millis,
    },
    store::policy::{
        recent::{Claim, Recent},
        rules::Candidate,
        tally::Tally,
    },
};

impl Gate {
    /// What is in use: places held, and objects that are not healthy.
    pub(super) fn tally(&self, now: Millis) -> Tally {
        let mut tally = Tally::default();
        tally.rates(&self.rules, now);
        let holds = |uid: &Uid| self.recent.get(uid).is_some_and(|recent| recent.holds(now));
        for recent in self.recent.values().filter(|recent| recent.holds(now)) {
            tally.occupy(&self.rules, &recent.opened.module, &recent.opened.under);
        }
        for (uid, grant) in &self.granted {
            let open = self.recent.get(uid).is_some_and(|recent| !recent.opened.closed);
            if open {
                continue;
            }
            let candidate = Candidate {
                uid: *uid,
                revision: Revision::default(),
                module: &grant.module,
                under: &grant.under,
                holds: holds(uid),
                ails: holds(uid) || self.ailing.contains_key(uid),
            };
            tally.add(&self.rules, &candidate, now);
        }
        for (uid, under) in &self.ailing {
            if !holds(uid) {
                tally.ail(under);
            }
        }
        tally
    }

    /// Where more objects seem to hold places than there are, some have converged under an earlier
    /// leader. Healthy ones that ask for another step give theirs up, the oldest first.
    pub(super) fn release_presumed(&mut self, tally: &mut Tally, now: Millis) {
        let mut presumed: Vec<&mut Recent> = self
            .recent
            .values_mut()
            .filter(|it| it.claim == Claim::Presumed && it.holds(now) && !it.is_out_of_service)
            .filter(|it| {
                self.ranks.contains_key(&it.opened.uid) && !self.ailing.contains_key(&it.opened.uid)
            })
            .collect();
        presumed.sort_by_key(|it| it.opened.at);
        for Recent { opened, claim, .. } in presumed {
            let (uid, module, under) = (opened.uid, &opened.module, &opened.under);
            let candidate = Candidate {
                uid,
                revision: Revision::default(),
                module,
                under,
                holds: false,
                ails: false,
            };
            tally.release(&self.rules, module, under);
            match tally.admits_place(&self.rules, &candidate) {
                Ok(()) => tally.occupy(&self.rules, module, under),
                Err(_) => *claim = Claim::Released,
            }
        }
    }
}
