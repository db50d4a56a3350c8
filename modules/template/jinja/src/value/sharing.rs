//! Which lists and maps a change affects, and how deep and large they may become.
//!
//! Ansible copies a list or a map that a template has written literally when it passes it to a
//! filter or a call, and copies the literals within it when they are read. It shares all others.

use std::{
    cell::{Cell, RefCell},
    ops::Deref,
    rc::Rc,
};

use super::{ITEMS_MAX, Value, check_size};
use crate::error::{Result, fail, unsupported};

/// The deepest nesting of lists and maps.
pub(crate) const VALUE_DEPTH_MAX: usize = 64;
/// Most parts of a value, at all depths together.
const PARTS_MAX: usize = 2 * ITEMS_MAX;

/// The contents of a list or a map.
pub(crate) struct Shared<T> {
    contents: RefCell<T>,
    is_literal: Cell<bool>,
    /// The greatest depth at which it has been found within another value.
    depth: Cell<usize>,
    /// How often a method has changed what a loop over it gets.
    pub(crate) changes: Cell<usize>,
}

impl<T> Shared<T> {
    pub(super) fn new(contents: T) -> Rc<Self> {
        Rc::new(Self {
            contents: contents.into(),
            is_literal: false.into(),
            depth: 0.into(),
            changes: 0.into(),
        })
    }
}

impl<T> Deref for Shared<T> {
    type Target = RefCell<T>;

    fn deref(&self) -> &RefCell<T> {
        &self.contents
    }
}

impl Value {
    fn marks(&self) -> Option<(&Cell<bool>, &Cell<usize>)> {
        match self {
            Self::List(it) => Some((&it.is_literal, &it.depth)),
            Self::Map(it) => Some((&it.is_literal, &it.depth)),
            _ => None,
        }
    }

    pub(crate) fn is_literal(&self) -> bool {
        self.marks().is_some_and(|it| it.0.get())
    }

    pub(crate) fn with_literal(self, is_literal: bool) -> Self {
        self.marks().inspect(|it| it.0.set(is_literal));
        self
    }

    pub(crate) fn depth(&self) -> usize {
        self.marks().map_or(0, |it| it.1.get())
    }

    /// A number that changes when a loop over it would get other items.
    pub(crate) fn changes(&self) -> usize {
        match self {
            Self::List(it) => it.changes.get(),
            Self::Map(it) => it.borrow().entries.len(),
            _ => 0,
        }
    }

    /// The value as a filter or a call gets or returns it.
    pub(crate) fn passed(self) -> Self {
        let copy: Self = match &self {
            Self::Tuple(items) => {
                return Self::Tuple(items.iter().cloned().map(Self::passed).collect());
            }
            Self::List(items) if self.is_literal() => items.borrow().iter().cloned().collect(),
            Self::Map(map) if self.is_literal() => map.borrow().clone().into(),
            _ => return self,
        };
        copy.marks().inspect(|it| it.1.set(self.depth()));
        copy
    }

    /// Copies the literals directly within it, unless it is one itself.
    pub(crate) fn prepare_reading(&self) {
        let copy = |it: &mut Self| *it = it.clone().passed();
        match self {
            _ if self.is_literal() => {}
            Self::List(items) => items.borrow_mut().iter_mut().for_each(copy),
            Self::Map(map) => map.borrow_mut().entries.iter_mut().for_each(|it| copy(&mut it.1)),
            _ => {}
        }
    }

    /// Fails if it is too large, or too deep for this depth, as a list is that contains itself.
    pub(crate) fn check_depth(&self, depth: usize) -> Result<()> {
        self.measure(depth, &mut 0)
    }

    fn measure(&self, depth: usize, parts: &mut usize) -> Result<()> {
        *parts += 1;
        check_size(*parts, PARTS_MAX)?;
        self.marks().inspect(|it| it.1.set(it.1.get().max(depth)));
        let mut inner = |it: &Self| it.measure(depth + 1, parts);
        match self {
            _ if depth > VALUE_DEPTH_MAX => fail("a value is nested too deeply"),
            Self::Object(_) if depth > 0 => unsupported("a namespace or loop within a value"),
            Self::List(items) => items.borrow().iter().try_for_each(inner),
            Self::Tuple(items) | Self::Group(items) => items.iter().try_for_each(inner),
            Self::Map(map) => map
                .borrow()
                .entries
                .iter()
                .try_for_each(|it| inner(&it.0).and_then(|()| inner(&it.1))),
            _ => Ok(()),
        }
    }
}
