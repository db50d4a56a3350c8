//! Spreading: each next member goes to the zone with the fewest, there to the rack with the fewest,
//! and so on down to the node. Among equals the better place wins.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BinaryHeap},
};

/// A failure domain. Those with fewer members come first, then those with a better place.
#[derive(Debug)]
pub(crate) struct Spread {
    members: usize,
    /// The rank of its best place.
    best: usize,
    room: u64,
    within: Vec<Self>,
    /// Those of them that have room.
    queue: BinaryHeap<Reverse<(usize, usize, usize)>>,
}

impl Spread {
    /// `places`: best first, each with its domains from the widest to itself, and its room.
    /// `members`: the domains of each member that stays.
    pub(crate) fn new(places: &[(Vec<&str>, u64)], members: &[Vec<&str>]) -> Self {
        let mut counts = BTreeMap::new();
        for domains in members {
            (1..=domains.len())
                .for_each(|depth| *counts.entry(&domains[..depth]).or_default() += 1);
        }
        let mut ranks: Vec<usize> = (0..places.len()).collect();
        Self::of(&mut ranks, 0, places, &counts)
    }

    fn of(
        ranks: &mut [usize],
        depth: usize,
        places: &[(Vec<&str>, u64)],
        counts: &BTreeMap<&[&str], usize>,
    ) -> Self {
        let best = ranks.first().copied().unwrap_or_default();
        let (domains, room) =
            places.get(best).map_or((&[][..], 0), |(domains, room)| (domains, *room));
        let (mut within, domain) = (Vec::new(), |rank: &usize| places[*rank].0.get(depth));
        // Places themselves all differ.
        if depth + 1 < domains.len() {
            ranks.sort_by_key(domain);
        }
        if depth < domains.len() {
            within.extend(
                ranks
                    .chunk_by_mut(|one, other| domain(one) == domain(other))
                    .map(|ranks| Self::of(ranks, depth + 1, places, counts)),
            );
        }
        let queue =
            within.iter().enumerate().map(|(at, it)| Reverse((it.members, it.best, at))).collect();
        Self {
            members: counts.get(&domains[..depth]).copied().unwrap_or_default(),
            best,
            room,
            within,
            queue,
        }
    }
}

impl Iterator for Spread {
    /// The rank of a place.
    type Item = usize;

    fn next(&mut self) -> Option<usize> {
        if self.within.is_empty() {
            self.room = self.room.checked_sub(1)?;
            return Some(self.best);
        }
        loop {
            let Reverse((members, best, at)) = self.queue.pop()?;
            if let Some(rank) = self.within[at].next() {
                self.queue.push(Reverse((members + 1, best, at)));
                return Some(rank);
            }
        }
    }
}
