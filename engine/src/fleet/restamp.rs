//! New stamps for what a node has observed, after its clock was moved.

use std::sync::Arc;

use super::{Fleet, LINK_PATH, Touched};
use crate::model::{
    dsc::{Observed, Sighting, Stamp},
    path::Path,
};

impl Fleet {
    /// What this node has seen so far counts as seen at `stamp`, and so does what a look shows that
    /// has begun: its clock was moved there, beyond what it had stamped in an earlier life, which
    /// would win over what it sees in this one.
    pub fn restamp(&mut self, stamp: &Stamp) -> Touched {
        self.born = Some(stamp.clone());
        let mut touched = Touched::default();
        for (uid, held) in &mut self.dsc {
            let own = |(path, observed): (&Path, &Observed)| {
                let own = observed.stamp.writer == self.me && path.as_str() != LINK_PATH;
                (own && observed.stamp < *stamp).then(|| (path.clone(), observed.clone()))
            };
            let own: Vec<Sighting> = held.iter().filter_map(own).collect();
            if own.is_empty() {
                continue;
            }
            let dsc = Arc::make_mut(held);
            for (path, observed) in own {
                dsc.merge(path.clone(), Observed { stamp: stamp.clone(), ..observed });
                touched.paths.push((*uid, path));
            }
        }
        touched
    }

    /// The clock was taken back to `stamp`. The node's own later observations get that stamp, so
    /// that its next ones win. Those of other nodes are dropped; returns whether there were any.
    pub(super) fn rewind(&mut self, stamp: &Stamp) -> (Touched, bool) {
        let is_ahead =
            |path: &Path, it: &Observed| it.stamp.ms > stamp.ms && path.as_str() != LINK_PATH;
        let (mut touched, mut has_dropped) = (Touched::default(), false);
        self.born = Some(stamp.clone());
        self.renewed.clear();
        for (uid, held) in &mut self.dsc {
            let ahead = held.iter().filter(|(path, it)| is_ahead(path, it));
            let ahead: Vec<Sighting> = ahead.map(|(path, it)| (path.clone(), it.clone())).collect();
            if ahead.is_empty() {
                continue;
            }
            let dsc = Arc::make_mut(held);
            dsc.retain(|path, it| !is_ahead(path, it));
            for (path, observed) in ahead {
                if observed.stamp.writer == self.me {
                    dsc.merge(path.clone(), Observed { stamp: stamp.clone(), ..observed });
                    touched.paths.push((*uid, path));
                } else {
                    has_dropped = true;
                }
            }
        }
        (touched, has_dropped)
    }
}
