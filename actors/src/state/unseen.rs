//! What a node says where none of its modules looks: see `engine/src/fleet/unseen.rs`.

use kraken_engine::{
    fleet::Touched,
    model::{
        dsc::Sighting,
        id::Uid,
        path::{Path, Pattern},
    },
};

use super::{State, StateHandle};

impl StateHandle {
    /// These are the paths at which modules of this node look, as long as it lives.
    pub async fn set_looks(&self, looks: Vec<Pattern>) {
        self.tell(move |state| {
            state.fleet.set_looks(looks);
            let said = state.fleet.outgoing(None);
            let words = state.outlived(&said);
            state.take_back(words);
        })
        .await;
    }
}

impl State {
    /// Of objects that are new or asked for something else: it sees nothing where nobody looks.
    pub(super) fn see_nothing(&mut self, objects: Vec<Uid>) {
        let stamp = self.stamps.next();
        let touched = self.fleet.see_nothing(objects, &stamp, self.clock.steady());
        self.touched_if_any(touched);
    }

    /// What others tell in this node's own name, and it cannot say any more.
    pub(super) fn outlived(&self, told: &[(Uid, Vec<Sighting>)]) -> Vec<(Uid, Path)> {
        self.fleet.outlived(told)
    }

    pub(super) fn take_back(&mut self, words: Vec<(Uid, Path)>) {
        if words.is_empty() {
            return;
        }
        let stamp = self.stamps.next();
        let touched = self.fleet.take_back(words, &stamp, self.clock.steady());
        self.touched_if_any(touched);
    }

    pub(super) fn touched_if_any(&mut self, touched: Touched) {
        if !touched.paths.is_empty() {
            self.touched(touched, false);
        }
    }
}
