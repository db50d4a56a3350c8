//! Estimates how much memory values take when nothing is shared between their copies, as in a
//! snapshot, the history or a response. Limits are checked against this before anything is copied.

use super::{
    object::{Labels, Object},
    path::Path,
    state::State,
    value::Value,
};

/// Largest footprint of one request or response, in bytes.
pub const EXPANDED_BYTES_MAX: usize = 128 << 20;
/// What an object takes besides its labels and Cfg, in bytes.
pub const OBJECT_BYTES: usize = 128;
/// What a path, a value or a label takes besides its characters, in bytes.
const ENTRY_BYTES: usize = 20;

/// Something whose size in memory can be estimated.
pub trait Footprint {
    /// The estimate in bytes.
    fn footprint(&self) -> usize;
}

impl Footprint for Value {
    fn footprint(&self) -> usize {
        ENTRY_BYTES
            + match self {
                Self::Bool(_) | Self::Int(_) | Self::Float(_) => 0,
                Self::Str(text) => text.len(),
                Self::Data(data) => data.text().len(),
                Self::List(items) => items.footprint(),
            }
    }
}

impl Footprint for Path {
    fn footprint(&self) -> usize {
        ENTRY_BYTES + self.as_str().len()
    }
}

impl Footprint for State {
    fn footprint(&self) -> usize {
        self.iter().map(|(path, value)| path.footprint() + value.footprint()).sum()
    }
}

impl Footprint for Labels {
    fn footprint(&self) -> usize {
        self.iter().map(|(name, value)| 2 * ENTRY_BYTES + name.as_str().len() + value.len()).sum()
    }
}

impl Footprint for Object {
    fn footprint(&self) -> usize {
        OBJECT_BYTES + self.labels.footprint() + self.cfg.footprint()
    }
}

impl<T: Footprint> Footprint for [T] {
    fn footprint(&self) -> usize {
        self.iter().map(T::footprint).sum()
    }
}

impl<T: Footprint> Footprint for Option<T> {
    fn footprint(&self) -> usize {
        self.as_ref().map_or(0, T::footprint)
    }
}

impl<T: Footprint> Footprint for std::sync::Arc<T> {
    fn footprint(&self) -> usize {
        T::footprint(self)
    }
}
