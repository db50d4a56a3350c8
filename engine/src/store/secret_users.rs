//! Finds the objects and programs that use each secret.

use std::collections::BTreeMap;

use super::{Store, access::names_secret};
use crate::model::{
    id::Name,
    inherit::PROFILE_KIND,
    object::Object,
    path::Path,
    program::Program,
    workload::{APPLICATION, FLAVOUR, GROUP},
};

/// How many objects of one kind are named; the rest are counted.
const NAMED_MAX: usize = 20;

/// The objects that use a secret, by kind, each with the paths that name it.
type Users<'a> = BTreeMap<&'a str, Vec<(&'a Object, Vec<&'a str>)>>;

impl Store {
    /// The users of each secret, such as `node n1 (files/key/secret)`. Objects that the caller
    /// may not read are only counted.
    pub fn secret_users(&self) -> BTreeMap<Name, Vec<String>> {
        let mut found: BTreeMap<&str, Users<'_>> = BTreeMap::new();
        for object in self.objects.values() {
            let mut paths: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
            for (path, value) in object.cfg.iter().filter(|(path, _)| self.uses(object, path)) {
                let secret = value.as_str().unwrap_or_default();
                paths.entry(secret).or_default().push(path.as_str().trim_start_matches('/'));
            }
            let is_template =
                |it: &str| self.holds_template(it.strip_prefix("/node").unwrap_or(it));
            for (path, value) in object.cfg.iter().filter(|it| is_template(it.0.as_str())) {
                let named = crate::model::template::secrets(value.source().unwrap_or_default());
                for (secret, _) in named.filter_map(|it| self.security.secrets.get_key_value(&it)) {
                    paths.entry(secret.as_str()).or_default().push(&path.as_str()[1..]);
                }
            }
            for (secret, paths) in paths {
                let users = found.entry(secret).or_default();
                users.entry(object.key.kind.as_str()).or_default().push((&**object, paths));
            }
        }
        let reach =
            |name| Some((name, Program::decode(&self.chosen(name)?.description).ok()?.reach));
        let programs: Vec<_> = self.packages.keys().filter_map(reach).collect();
        let users_of = |secret: &Name| {
            let mut users = self.format_users(found.remove(secret.as_str()).unwrap_or_default());
            let programs = programs.iter().filter(|(_, reach)| reach.has_secret(secret.as_str()));
            users.extend(programs.map(|(name, _)| format!("program {name} (reach.secrets)")));
            (secret.clone(), users)
        };
        self.security.secrets.keys().map(users_of).collect()
    }

    fn uses(&self, object: &Object, path: &Path) -> bool {
        match object.key.kind.as_str() {
            GROUP | FLAVOUR | APPLICATION | PROFILE_KIND
                if is_secret_in_template(path.as_str()) =>
            {
                true
            }
            _ => names_secret(&self.catalog, &object.key, path),
        }
    }

    fn format_users(&self, users: Users<'_>) -> Vec<String> {
        let (mut lines, mut hidden) = (Vec::new(), 0);
        for (kind, objects) in users {
            let shown: Vec<_> = objects.iter().filter(|(object, _)| self.shows(object)).collect();
            hidden += objects.len() - shown.len();
            let named = shown.iter().take(NAMED_MAX);
            lines.extend(
                named.map(|(object, paths)| format!("{} ({})", object.key, paths.join(", "))),
            );
            if shown.len() > NAMED_MAX {
                lines.push(format!("{} more of kind {kind}", shown.len() - NAMED_MAX));
            }
        }
        lines.extend((hidden > 0).then(|| format!("{hidden} that you may not read")));
        lines
    }
}

/// The paths inside a template are not declared, so they are recognised by their form.
fn is_secret_in_template(path: &str) -> bool {
    let mut segments = path.rsplit('/');
    match (segments.next(), segments.next()) {
        (Some("secret"), Some(parent)) => !["env", "labels", "params"].contains(&parent),
        (_, parent) => parent == Some("secrets"),
    }
}
