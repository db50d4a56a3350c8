//! Which version of a secret a node is to have.

use std::fmt;

use crate::model::{id::Revision, inherit::SECRETS, state::State, value::Value};

/// One entry of [`SECRETS`]. A node has it once a secret of one of its files is set again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pin<'a> {
    /// The name of the secret.
    pub name: &'a str,
    /// Its version.
    pub version: u64,
    /// When that was chosen. A secret that is deleted and set again repeats its versions.
    pub since: Revision,
}

impl<'a> Pin<'a> {
    /// Those in a node's Cfg, by name.
    pub fn all(cfg: &'a State) -> impl Iterator<Item = Self> {
        cfg.texts(SECRETS).filter_map(|text| {
            let mut parts = text.split(' ');
            let (name, version) = (parts.next()?, parts.next()?.parse().ok()?);
            Some(Self { name, version, since: Revision::new(parts.next()?.parse().ok()?) })
        })
    }

    /// That of one secret.
    pub fn of(cfg: &'a State, name: &str) -> Option<Self> {
        Self::all(cfg).find(|it| it.name == name)
    }

    /// Sets or removes that of one secret.
    pub(crate) fn put(cfg: &mut State, name: &str, pin: Option<Pin<'_>>) {
        let others = Pin::all(cfg).filter(|it| it.name != name).map(|it| it.to_string());
        let mut all: Vec<String> = others.chain(pin.map(|it| it.to_string())).collect();
        all.sort();
        cfg.put(SECRETS, (!all.is_empty()).then(|| all.into_iter().map(Value::from).collect()));
    }

    /// The names of the secrets of which two states have different ones.
    pub(crate) fn changed(old: &'a State, new: &'a State) -> impl Iterator<Item = &'a str> {
        let names = Self::all(old).chain(Self::all(new)).map(|it| it.name);
        names.filter(move |it| Self::of(old, it) != Self::of(new, it))
    }
}

impl fmt::Display for Pin<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.name, self.version, self.since)
    }
}
