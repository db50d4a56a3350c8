//! Counts connections by address, so that one machine cannot take all places of a port.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{Arc, Mutex},
};

use crate::lock;

/// The places that are taken: in all, and by address. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Places {
    all_max: usize,
    each_max: usize,
    taken: Arc<Mutex<(usize, BTreeMap<IpAddr, usize>)>>,
}

/// One of them, until it is dropped.
#[derive(Debug)]
pub struct Place(Places, IpAddr);

impl Places {
    /// So many, of which one address may have a quarter.
    pub fn new(all_max: usize) -> Self {
        Self { all_max, each_max: all_max.div_ceil(4), taken: Arc::default() }
    }

    /// `None` if all are taken, or all that this address may have.
    pub fn take(&self, from: IpAddr) -> Option<Place> {
        let (all, each) = &mut *lock(&self.taken);
        if *all >= self.all_max || each.get(&from) >= Some(&self.each_max) {
            return None;
        }
        *all += 1;
        *each.entry(from).or_default() += 1;
        Some(Place(self.clone(), from))
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let (all, each) = &mut *lock(&self.0.taken);
        *all -= 1;
        if let Some(count @ 2..) = each.remove(&self.1) {
            each.insert(self.1, count - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_a_quarter_and_gives_back_what_it_drops() {
        let places = Places::new(8);
        let take = |host| places.take([10, 0, 0, host].into());
        let mut taken: Vec<Place> =
            [1, 1, 1, 2, 2, 3, 3, 4, 5, 6].into_iter().filter_map(take).collect();
        assert!(
            taken
                .iter()
                .map(|it| it.1)
                .eq([1, 1, 2, 2, 3, 3, 4, 5].map(|it| IpAddr::from([10, 0, 0, it])))
        );
        taken.remove(0);
        assert!(take(2).is_none() && take(1).is_some());
    }
}
