//! The translation of one node or profile.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
};

use ipnet::Ipv4Net;
use kraken_engine::model::{
    id::Name,
    manifest::{NODE_KIND, Type},
    path::Path,
    state::State,
    value::Value,
};
use kraken_types::address::Mac;

use super::fields::{Field, Fields, is_confidential};
use crate::validation::Sense;

pub(super) const UNKNOWN: &str = "Kraken has no such setting";
pub(super) const CONFIDENTIAL: &str = "it may hold a password; see kraken secret set";

pub(super) struct Translation<'a> {
    sense: Sense<'a>,
    /// The fields that have not been translated yet.
    pub(super) fields: Fields,
    pub(super) cfg: State,
    pub(super) labels: BTreeMap<String, String>,
    pub(super) image: Option<Field>,
    /// The user and the password of its BMC.
    pub(super) login: [Option<Field>; 2],
    /// The fields that cannot be translated, and why.
    pub(super) skipped: Vec<(Field, String)>,
}

impl<'a> Translation<'a> {
    pub(super) fn new(sense: Sense<'a>, fields: Fields) -> Self {
        let (cfg, labels, image, login, skipped) = <_>::default();
        Self { sense, fields, cfg, labels, image, login, skipped }
    }

    pub(super) fn take(&mut self, name: &str) -> Option<Field> {
        self.fields.remove(name)
    }

    /// Takes the fields whose names begin with a prefix, each with the rest of its name.
    pub(super) fn take_all(&mut self, prefix: &str) -> Vec<(String, Field)> {
        let taken = self.fields.extract_if(.., |name, _| name.starts_with(prefix));
        taken.map(|(name, field)| (name[prefix.len()..].to_owned(), field)).collect()
    }

    /// The next segment of the names that begin with a prefix.
    pub(super) fn keys(&self, prefix: &str) -> BTreeSet<String> {
        self.fields
            .keys()
            .filter_map(|name| Some(name.strip_prefix(prefix)?.split('/').next()?.to_owned()))
            .collect()
    }

    pub(super) fn skip(&mut self, field: &Field, why: impl ToString) {
        self.skipped.push((field.clone(), why.to_string()));
    }

    /// Translates a field to a path, if it is there.
    pub(super) fn rename(&mut self, name: &str, path: &str) {
        if let Some(field) = self.take(name) {
            self.set(path, &field.text, &field);
        }
    }

    /// Sets a path to a value of its type. The items of a list are separated by spaces, and are
    /// added to those that it has.
    pub(super) fn set(&mut self, path: &str, text: &str, source: &Field) {
        let assigned =
            text.split([' ', ',', ';', '&']).filter_map(|word| Some(word.split_once('=')?.0));
        let has_login = text
            .split_once("://")
            .and_then(|it| it.1.split_once('@'))
            .is_some_and(|it| it.0.contains(':'))
            || path == "/power/address" && text.contains('@');
        if has_login || assigned.chain([path]).any(is_confidential) {
            self.skip(source, CONFIDENTIAL);
        } else if let Err(why) = self.try_set(path, text) {
            self.skip(source, why);
        }
    }

    fn try_set(&mut self, path: &str, text: &str) -> Result<(), String> {
        let schema = self.sense.catalog.node_schema().ok_or(UNKNOWN)?;
        let path = Path::new(path).map_err(|error| error.to_string())?;
        let value = match schema.rule_at(&path).map(|rule| &rule.value_type) {
            Some(Type::Texts) => self
                .cfg
                .texts(path.as_str())
                .chain(text.split_whitespace())
                .map(Value::from)
                .collect(),
            Some(Type::Int { .. } | Type::Bool | Type::Float) => {
                Value::from_text(&text.to_lowercase())
            }
            // Also as switches and inventory labels print it.
            _ if path.as_str().ends_with("/eth/mac") => {
                Mac::read(&text.replace('.', "")).map_or(text.into(), |it| it.to_string().into())
            }
            _ if path.as_str().ends_with("/ip/subnet") => {
                mask(text).unwrap_or(text.to_owned()).into()
            }
            _ => text.into(),
        };
        schema.check_set(&path, &value)?;
        self.sense.check(&Name::constant(NODE_KIND), &path, &value)?;
        self.cfg.set(path, value).map_err(|error| error.to_string())
    }

    /// Sets the address of an interface, which may have a prefix length.
    pub(super) fn set_address(&mut self, interface: &str, text: &str, source: &Field) {
        for (key, part) in ["ip", "subnet"].into_iter().zip(text.splitn(2, '/')) {
            self.set(&format!("/ipv4/ifaces/{interface}/ip/{key}"), part, source);
        }
    }
}

/// The mask for a prefix length.
fn mask(bits: &str) -> Option<String> {
    let bits = bits.trim_start_matches('/').parse().ok().filter(|it| *it > 0)?;
    Some(Ipv4Net::new(Ipv4Addr::UNSPECIFIED, bits).ok()?.netmask().to_string())
}
