//! Finds the instances of a prototype that have come to a node and left it again since a revision.

use std::collections::{BTreeMap, BTreeSet};

use super::{Remains, remains::lasting};
use crate::model::{
    path::Path,
    resource::{self, Refresh},
    schema::Schema,
    state::State,
    template::CONTEXT,
    value::Value,
};

/// What an undo is to restore on one node, although neither end has it.
#[derive(Debug, Default)]
pub struct Left {
    /// The [outlines](resource::outlines) of the instances.
    pub outlines: State,
    /// What it cannot restore.
    pub remains: Remains,
}

impl Left {
    /// Has the restored instances of a prototype refresh what follows that prototype.
    pub fn add_followers(&mut self, prototype: &str, followers: &[(String, Refresh)]) {
        let start = [prototype.trim_end_matches('/'), resource::TREE_SEPARATOR].concat();
        let mut lists = State::new();
        for prefix in resource::prefixes(&self.outlines).iter().filter(|it| it.starts_with(&start))
        {
            for (key, refresh) in resource::NOTIFY_KEYS {
                let path = [prefix, key].concat();
                let added = followers.iter().filter(|it| it.1 == refresh);
                let added = added.map(|it| it.0.trim_matches('/'));
                let names: BTreeSet<&str> = self.outlines.texts(&path).chain(added).collect();
                let list =
                    (!names.is_empty()).then(|| names.into_iter().map(Value::from).collect());
                lists.put(&path, list);
            }
        }
        self.outlines.put_all(&lists);
    }

    /// Adds a prototype. `versions` are its instances, from the revision of the undo until now.
    pub fn add(&mut self, schema: &Schema, prototype: &str, versions: &[State]) {
        let Some(of) = schema.resource_type(prototype) else { return };
        let things = versions.iter().map(|cfg| -> BTreeMap<String, &str> {
            let all = resource::prefixes(cfg).into_iter();
            let enforced = all.filter(|it| resource::is_enforced(cfg, it));
            enforced.map(|it| (of.identity(cfg, it), it)).collect()
        });
        let things: Vec<_> = things.collect();
        let mut names = BTreeMap::<&str, BTreeSet<&String>>::new();
        for (thing, prefix) in things.iter().flatten() {
            names.entry(prefix).or_default().insert(thing);
        }
        // A context changes with any variable.
        let is_setting = |it: &Path| resource::split(it.as_str()).is_some_and(|it| it.1 != CONTEXT);
        let settings: Vec<_> = versions.iter().map(|it| it.filtered(is_setting)).collect();
        if let [then, between @ .., now] = &settings[..] {
            self.remains.lasting.extend(lasting(schema, between.iter(), [then, now]));
        }
        let last = versions.len().saturating_sub(1);
        for (index, cfg) in versions.iter().enumerate().take(last).skip(1) {
            for (thing, prefix) in &things[index] {
                let has_left = !things[0].contains_key(thing)
                    && things[index..].iter().any(|it| !it.contains_key(thing));
                let is_at_an_end = |key: &str| {
                    [0, last].into_iter().any(|end| {
                        let own = things[end].get(thing);
                        own.is_some_and(|it| versions[end].get(&[it, key].concat()).is_some())
                    })
                };
                let mut settings = cfg.below(prefix).filter(|it| of.setting_at(it.0).is_some());
                if has_left && *prefix != prototype && names[prefix].len() == 1 {
                    self.restore(schema, prefix, &cfg.section(prefix));
                } else if has_left || !settings.all(|it| is_at_an_end(it.0)) {
                    self.remains.unrestored.insert(prototype.trim_matches('/').to_owned());
                }
            }
        }
    }

    /// The last version of an instance says whether it was handed over to somebody else.
    fn restore(&mut self, schema: &Schema, prefix: &str, instance: &State) {
        let name = prefix.trim_matches('/');
        if instance.text(&format!("{prefix}onLeave")) == Some("KEEP") {
            self.outlines.put(prefix.trim_end_matches('/'), None);
            self.remains.kept.insert(name.to_owned());
        } else {
            resource::add_outlines(&mut self.outlines, &resource::outlines(schema, instance));
            self.remains.kept.remove(name);
        }
    }
}
