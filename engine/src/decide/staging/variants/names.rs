//! Tells nodes apart by their names, for code that reads the name. One variant for each node would
//! prove nothing, so names differ only in where the code or its variables mention them.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;

use crate::model::{data, state::State, template};

#[derive(Debug, Default)]
pub(super) struct Mentions {
    /// Whether the code reads the name at all.
    pub(super) reads_name: bool,
    /// The words of the strings in the code. A name may be tested for containing one.
    parts: BTreeSet<String>,
    /// For each whole string or key, the places that have it.
    places: BTreeMap<String, BTreeSet<String>>,
}

impl Mentions {
    /// `words` are those of `code`.
    pub(super) fn of(cfg: &State, code: &str, words: &BTreeSet<&str>) -> Self {
        let reads_name = template::mentions(code, "node") && words.contains("name")
            || code.contains("inventory_hostname");
        let mut this = Self { reads_name, ..Self::default() };
        if !reads_name {
            return this;
        }
        for string in code.lines().flat_map(|it| it.split(['"', '\'']).skip(1).step_by(2)) {
            this.add(string, string);
            let parts = string.split(|it: char| !it.is_alphanumeric());
            this.parts.extend(parts.filter(|it| it.len() > 1).map(str::to_owned));
        }
        for (path, value) in cfg.below("/vars/") {
            if path.split('/').next().is_some_and(|it| words.contains(it)) {
                let (mut place, value) = (String::new(), data::to_json(value));
                let mut keys = path.split('/').map(data::unescape).peekable();
                while let Some(key) = keys.next() {
                    this.add_key(&key, keys.peek().map_or(&value, |_| &Json::Null), &place);
                    place = format!("{place}/{key}");
                }
                this.add_data(&value, &place);
            }
        }
        this
    }

    fn add(&mut self, string: &str, place: &str) {
        self.places.entry(string.to_owned()).or_default().insert(place.to_owned());
    }

    /// The keys of a map are alike if their values are equal, or are lists or maps with content.
    fn add_key(&mut self, key: &str, value: &Json, place: &str) {
        let has_content = value.as_array().is_some_and(|it| !it.is_empty())
            || value.as_object().is_some_and(|it| !it.is_empty());
        self.add(key, &if has_content { place.to_owned() } else { format!("{place}={value}") });
    }

    fn add_data(&mut self, data: &Json, place: &str) {
        match data {
            Json::String(string) => self.add(string, place),
            Json::Array(items) => items.iter().for_each(|it| self.add_data(it, place)),
            Json::Object(all) => {
                for (key, value) in all.iter().filter(|it| it.0 != data::ORDER) {
                    self.add_key(key, value, place);
                    self.add_data(value, &format!("{place}/{key}"));
                }
            }
            Json::Null | Json::Bool(_) | Json::Number(_) => {}
        }
    }

    /// What two nodes must have in common to be of one variant.
    pub(super) fn key(&self, node: &str) -> Vec<&str> {
        let short = node.split_once('.').map(|it| it.0);
        let places = [node].into_iter().chain(short).filter_map(|it| self.places.get(it)).flatten();
        let parts = self.parts.iter().filter(|it| node.contains(it.as_str()));
        places.chain(parts).map(String::as_str).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::model::data::Tag;

    #[test]
    fn names_are_alike_unless_the_code_or_its_variables_tell_them_apart() {
        let mut cfg = State::new();
        cfg.put("/vars/primary", Some("db1".into()));
        cfg.put("/vars/roles/db1", Some("primary".into()));
        cfg.put("/vars/roles/db2", Some("replica".into()));
        cfg.put("/vars/roles/web1", Some("replica".into()));
        let sites = json!({"db1": [], "db2": ["a"], "web1": ["b"]});
        cfg.put("/vars/sites", Tag::Ansible.encode(&sites).ok());
        cfg.put("/vars/all", Tag::Ansible.encode(&json!(["db1", "db2", "web1"])).ok());
        for (code, expected) in [
            ("node.name != 'db1'", [false, true]),
            ("node.name == vars.primary", [false, true]),
            ("vars.roles[node.name] == 'replica'", [false, true]),
            ("sites[inventory_hostname]", [false, true]),
            ("inventory_hostname is match('^db[0-9]')", [true, false]),
            ("node.name in vars.all", [true, true]),
            ("vars.primary == 'db1'", [true, true]),
        ] {
            let words = code.split(|it: char| !it.is_alphanumeric() && it != '_').collect();
            let mentions = Mentions::of(&cfg, code, &words);
            let alike = ["db1", "web1"].map(|it| mentions.key(it) == mentions.key("db2"));
            assert_eq!(alike, expected, "{code}");
        }
    }
}
