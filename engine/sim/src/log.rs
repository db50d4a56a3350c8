//! A store with the log that writes it, and the parts of the writes that operators make.

use kraken_engine::{
    model::{
        command::{Command, Op, Outcome, Proposal, Target},
        id::{Name, Revision, Term},
        object::{Labels, ObjectRef},
        security::{By, Proof},
        state::State,
        time::Millis,
    },
    store::{Applied, Store},
};

/// Commits take no time.
#[derive(Default)]
pub(crate) struct Log {
    pub(crate) store: Store,
    pub(crate) index: u64,
    pub(crate) term: u64,
}

impl Log {
    pub(crate) fn apply(&mut self, command: Command, now: u64) -> Result<Applied, String> {
        self.index += 1;
        let (at, author, by) = (millis(now), String::new(), Some(By::new("", Proof::Owner)));
        let proposal = Proposal { request: None, author, at, command, by };
        let applied =
            self.store.replicate(Revision::new(self.index), Term::new(self.term), &proposal);
        if let Outcome::Refused(why) = &applied.outcome {
            Err(why.to_string())
        } else {
            Ok(applied)
        }
    }

    /// Another leader starts from a snapshot.
    pub(crate) fn fail_over(&mut self) -> Result<(), String> {
        let bytes = rmp_serde::to_vec_named(&self.store).map_err(|it| it.to_string())?;
        self.store = rmp_serde::from_slice(&bytes).map_err(|it| it.to_string())?;
        self.term += 1;
        Ok(())
    }
}

/// The time of day after so many seconds.
pub(crate) fn millis(seconds: u64) -> Millis {
    Millis::new(crate::BEGINNING_MS + seconds * 1_000)
}

pub(crate) fn key(kind: &'static str, name: &str) -> ObjectRef {
    ObjectRef::of_fleet(kind, Name::constant(name))
}

pub(crate) fn state(values: &[(&str, &str)]) -> State {
    let mut state = State::new();
    for (path, value) in values {
        state.put(path, Some((*value).into()));
    }
    state
}

pub(crate) fn put(object: ObjectRef, cfg: State) -> Op {
    Op::Put { object, labels: None, owner: None, cfg }
}

pub(crate) fn merge(object: ObjectRef, values: &[(&str, &str)]) -> Op {
    Op::Merge { target: Target::One(object), set: state(values), unset: Vec::new() }
}

pub(crate) fn label(name: &str, value: &str) -> Labels {
    [(Name::constant(name), value.to_owned())].into()
}
