//! Encodes a large value once, however many states of a log entry or a snapshot contain it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::{
    command::{Command, Op, Txn},
    footprint::Footprint as _,
    path::Path,
    state::State,
    value::Value,
};

/// The size in bytes from which a value is shared.
const LARGE_BYTES: usize = 1_024;

/// Large values, each with the index of every state that has it and the path there.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedValues(BTreeMap<Value, Vec<(usize, Path)>>);

impl SharedValues {
    /// Moves the large values of a state here. Returns the rest, or `None` if it has none.
    pub(crate) fn extract(&mut self, index: usize, state: &State) -> Option<State> {
        let mut rest = None;
        for (path, value) in state.iter().filter(|(_, value)| value.footprint() >= LARGE_BYTES) {
            self.0.entry(value.clone()).or_default().push((index, path.clone()));
            rest.get_or_insert_with(|| state.clone()).put(path.as_str(), Some(false.into()));
        }
        rest
    }

    /// Each use of a value: the index of the state, the path and the value.
    pub(crate) fn uses(&self) -> impl Iterator<Item = (usize, &str, Value)> {
        self.0.iter().flat_map(|(value, uses)| {
            uses.iter().map(|(index, path)| (*index, path.as_str(), value.clone()))
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// A transaction whose large values are listed once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PackedTxn {
    /// The transaction, with placeholders for those values.
    pub txn: Txn,
    values: SharedValues,
}

fn state_of(op: &mut Op) -> Option<&mut State> {
    match op {
        Op::Put { cfg, .. } | Op::Merge { set: cfg, .. } => Some(cfg),
        _ => None,
    }
}

impl PackedTxn {
    /// The smallest command that applies a transaction.
    pub fn pack(mut txn: Txn) -> Command {
        let mut values = SharedValues::default();
        for (index, op) in txn.ops.iter_mut().enumerate() {
            if let Some(state) = state_of(op)
                && let Some(rest) = values.extract(index, state)
            {
                *state = rest;
            }
        }
        if values.is_empty() {
            Command::Txn(txn)
        } else {
            Command::Packed(Box::new(Self { txn, values }))
        }
    }

    /// The original transaction. Equal values share their memory.
    pub fn unpack(&self) -> Txn {
        let mut txn = self.txn.clone();
        for (index, path, value) in self.values.uses() {
            if let Some(state) = txn.ops.get_mut(index).and_then(state_of) {
                state.put(path, Some(value));
            }
        }
        txn
    }
}
