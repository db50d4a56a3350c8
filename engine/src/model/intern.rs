//! Strings that occur often, held once: a fleet of a hundred thousand machines has the same
//! few dozen paths, names and values of enumerations a million times. What comes out is equal to
//! what went in, whatever is held; nothing else can tell that there is this module.
//!
//! Each thread has its own tables, which grow up to [`SLOTS`] strings of at most [`TEXT_BYTES_MAX`]
//! bytes. A string can be in one of [`WAYS`] slots, and displaces the least used string there.

use std::{cell::RefCell, fmt, iter, marker::PhantomData, mem, ops::Deref, sync::Arc};

use lean_string::LeanStr;
use serde::de;
use xxhash_rust::xxh3::xxh3_64;

/// Strings that a table holds at most; a power of two.
const SLOTS: usize = 16_384;
/// The slots that a string can be in.
const WAYS: usize = 4;
/// Longer strings are not held, in bytes: they are rarely the same.
const TEXT_BYTES_MAX: usize = 64;

/// Each string is held with its hash.
type Slots<T> = Vec<Option<(u64, T)>>;
type Table<T> = RefCell<Slots<T>>;

thread_local! {
    static TEXTS: Table<Arc<str>> = const { RefCell::new(Vec::new()) };
    static NAMES: Table<LeanStr> = const { RefCell::new(Vec::new()) };
}

/// The string, shared with whoever else holds it where that is known.
pub(crate) fn intern(text: &str) -> Arc<str> {
    // Fails only while the thread ends.
    TEXTS.try_with(|table| shared(table, text, Arc::strong_count)).unwrap_or_else(|_| text.into())
}

/// The same for a name. A short one is held inline: to compare or clone it follows no
/// pointer, and touches no count that other threads touch too.
pub(crate) fn intern_name(text: &str) -> LeanStr {
    if text.len() <= size_of::<LeanStr>() {
        return text.into();
    }
    NAMES.try_with(|table| shared(table, text, |_| 2)).unwrap_or_else(|_| text.into())
}

/// The slots that a string with this hash can be in.
fn ways<T>(slots: &mut Slots<T>, hash: u64) -> &mut [Option<(u64, T)>] {
    #[expect(clippy::cast_possible_truncation, reason = "any bits of a hash will do")]
    let first = hash as usize % (slots.len() / WAYS) * WAYS;
    &mut slots[first..first + WAYS]
}

fn grow<T>(slots: &mut Slots<T>) {
    let larger = iter::repeat_with(|| None).take(slots.len() * 2).collect();
    for entry in mem::replace(slots, larger).into_iter().flatten() {
        if let Some(free) = ways(slots, entry.0).iter_mut().find(|it| it.is_none()) {
            *free = Some(entry);
        }
    }
}

/// `holders` counts the references to a string, including that of the table.
fn shared<T>(table: &Table<T>, text: &str, holders: fn(&T) -> usize) -> T
where
    T: Clone + Deref<Target = str> + for<'a> From<&'a str>,
{
    if text.len() > TEXT_BYTES_MAX {
        return text.into();
    }
    let (hash, mut slots) = (xxh3_64(text.as_bytes()), table.borrow_mut());
    if slots.is_empty() {
        slots.resize(WAYS * 64, None);
    }
    let mut held = ways(&mut slots, hash).iter().flatten();
    if let Some((_, known)) = held.find(|it| it.0 == hash && *it.1 == *text) {
        return known.clone();
    }
    let uses = |slot: &Option<(u64, T)>| slot.as_ref().map_or(0, |it| holders(&it.1));
    if slots.len() < SLOTS && ways(&mut slots, hash).iter().all(|it| uses(it) > 1) {
        grow(&mut slots);
    }
    let new = T::from(text);
    if let Some(slot) = ways(&mut slots, hash).iter_mut().min_by_key(|it| uses(it)) {
        *slot = Some((hash, new.clone()));
    }
    new
}

/// Reads what is written as a string, without a copy of its own.
pub(crate) struct TextVisitor<T, E>(fn(&str) -> Result<T, E>, PhantomData<T>);

impl<T, E> TextVisitor<T, E> {
    /// Reads it with `take`.
    pub(crate) fn new(take: fn(&str) -> Result<T, E>) -> Self {
        Self(take, PhantomData)
    }
}

impl<T, E: fmt::Display> de::Visitor<'_> for TextVisitor<T, E> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_str<F: de::Error>(self, text: &str) -> Result<T, F> {
        self.0(text).map_err(F::custom)
    }
}

/// Writes a type as its string and reads it with its `new`.
macro_rules! serde_as_text {
    ($name:ident) => {
        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.as_str())
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                from.deserialize_str($crate::model::intern::TextVisitor::new(|text| {
                    Self::new(text)
                }))
            }
        }
    };
}

pub(crate) use serde_as_text;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_short_text_is_held_once() {
        let (one, other) = (intern("/physState"), intern("/physState"));
        assert!(Arc::ptr_eq(&one, &other));
        assert_eq!(&*one, "/physState");
    }

    #[test]
    fn texts_of_single_nodes_do_not_displace_shared_ones() {
        let text = |number| intern(&format!("/files/f{number}/state"));
        let common: Vec<_> = (0..300).map(|it| [text(it), text(it)]).collect();
        let _single: Vec<_> = (0..4 * SLOTS).map(|it| intern(&format!("S{it}"))).collect();
        assert!(common.iter().enumerate().all(|(at, it)| Arc::ptr_eq(&it[1], &text(at))));
        assert_eq!(TEXTS.with_borrow(Vec::len), SLOTS);
    }

    #[test]
    fn a_name_is_held_inline_or_once() {
        let (short, long) =
            ("k".repeat(size_of::<LeanStr>()), "k".repeat(size_of::<LeanStr>() + 1));
        assert!(!intern_name(&short).is_heap_allocated());
        let (one, other) = (intern_name(&long), intern_name(&long));
        assert_eq!(one.as_ptr(), other.as_ptr());
    }

    #[test]
    fn every_text_comes_out_as_it_went_in() {
        for number in 0..4 * SLOTS {
            let text = format!("{number}").repeat(1 + number % 40);
            assert_eq!(&*intern(&text), text);
            assert_eq!(&*intern_name(&text), text);
        }
        let long = "x".repeat(TEXT_BYTES_MAX + 1);
        assert!(!Arc::ptr_eq(&intern(&long), &intern(&long)));
    }

    #[test]
    fn what_is_read_is_checked() {
        let read = |bytes: Vec<u8>| rmp_serde::from_slice::<crate::model::path::Path>(&bytes);
        let written = |text: &str| rmp_serde::to_vec(text).unwrap();
        assert_eq!(read(written("/a/b")).unwrap().as_str(), "/a/b");
        assert!(read(written("a")).unwrap_err().to_string().contains("it must start with `/`"));
        let number = read(rmp_serde::to_vec(&7).unwrap());
        assert!(number.unwrap_err().to_string().contains("expected a string"));
    }
}
