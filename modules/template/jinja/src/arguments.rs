//! The arguments of a call.

use std::array;

use crate::{
    error::{Result, fail},
    value::{ITEMS_MAX, Value, check_size},
};

#[derive(Clone, Default)]
pub(crate) struct Arguments {
    pub(crate) positional: Vec<Value>,
    pub(crate) named: Vec<(String, Value)>,
}

/// An argument that may have been left out.
pub(crate) struct Given(pub(crate) Option<Value>, &'static str);

impl Arguments {
    pub(crate) fn all(&self) -> impl Iterator<Item = &Value> {
        self.positional.iter().chain(self.named.iter().map(|it| &it.1))
    }

    /// Matches them with the names of the parameters. Any other argument is refused, as it might
    /// change the result.
    pub(crate) fn bind<const N: usize>(self, names: [&'static str; N]) -> Result<[Given; N]> {
        if self.positional.len() > N {
            return fail(format!("Kraken supports {N} arguments here"));
        }
        let mut positional = self.positional.into_iter();
        let mut all = array::from_fn(|index| Given(positional.next(), names[index]));
        for (name, value) in self.named {
            match all.iter_mut().find(|it| it.1 == name && it.0.is_none()) {
                Some(slot) => slot.0 = Some(value),
                None => return fail(format!("Kraken does not support the argument {name} here")),
            }
        }
        Ok(all)
    }

    /// Refuses any argument.
    pub(crate) fn none(self) -> Result<()> {
        self.bind([]).map(drop)
    }

    /// The only argument.
    pub(crate) fn one(self, name: &'static str) -> Result<Value> {
        let [given] = self.bind([name])?;
        given.required()
    }

    /// Removes a named argument.
    pub(crate) fn take(&mut self, name: &'static str) -> Given {
        let at = self.named.iter().position(|it| it.0 == name);
        Given(at.map(|it| self.named.remove(it).1), name)
    }

    /// The positional arguments, if there are no others.
    pub(crate) fn rest(mut self) -> Result<Vec<Value>> {
        let rest = std::mem::take(&mut self.positional);
        self.none().map(|()| rest)
    }
}

impl Given {
    pub(crate) fn required(self) -> Result<Value> {
        self.0.map_or_else(|| fail(format!("the argument {} is missing", self.1)), Ok)
    }

    /// Itself, unless it was left out.
    pub(crate) fn needed(self) -> Result<Self> {
        let name = self.1;
        self.required().map(|it| Self(Some(it), name))
    }

    /// `None` also if it is Python's `None`.
    pub(crate) fn some(self) -> Option<Value> {
        self.0.filter(|it| !matches!(it, Value::None))
    }

    pub(crate) fn flag(&self, default: bool) -> Result<bool> {
        self.0.as_ref().map_or(Ok(default), Value::is_true)
    }

    pub(crate) fn int(&self, default: i64) -> Result<i64> {
        self.0.as_ref().map_or(Ok(default), Value::as_int)
    }

    /// A width or a number of items. A negative one is 0.
    pub(crate) fn count(&self, default: i64) -> Result<usize> {
        let count = self.int(default)?.try_into().unwrap_or_default();
        check_size(count, ITEMS_MAX).map(|()| count)
    }

    pub(crate) fn string(&self, default: &str) -> Result<String> {
        self.0.as_ref().map_or(Ok(default), Value::as_str).map(str::to_owned)
    }
}
