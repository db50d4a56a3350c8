//! Decides which changes of a write will fail on a node, from its comparisons. Pure.

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use kraken_engine::model::{
    resource::{self, FILE_CONTENTS, FILE_TYPES, Order, inspection::Comparison},
    state::State,
};

/// The types whose previews check that a command can be started.
const COMMAND_TYPES: [&str; 3] = ["execs", "hooks", "services"];

/// Why the change of a resource would fail.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Obstacle {
    pub(super) why: String,
    /// False if another change may remove the cause, as a package creates the owner of a file.
    pub(super) is_certain: bool,
}

/// By the prefix of the resource.
pub(super) type Obstacles<'a> = BTreeMap<&'a str, Obstacle>;

/// What a member knows of a node in a plan.
pub(super) struct Node<'a> {
    /// Its proposed Cfg.
    pub(super) cfg: &'a State,
    /// Its answers about the resources that the write changes.
    pub(super) compared: &'a BTreeMap<String, Comparison>,
    /// The resources that have not converged, each with whether the node reports its failure.
    pub(super) failing: BTreeMap<&'a str, bool>,
    /// Whether any step fails there.
    pub(super) has_failed: bool,
    /// For each resource that needs a secret that does not exist, its name.
    pub(super) missing_secrets: BTreeMap<&'a str, String>,
}

/// The only path that a resource changes, if that is known.
fn only_path<'a>(cfg: &'a State, prefix: &str) -> Option<&'a Path> {
    let path = cfg.text(&format!("{prefix}path"))?;
    let is_plain = path.starts_with('/') && !path.contains("${");
    (is_plain && FILE_TYPES.contains(&resource::type_name(prefix))).then(|| Path::new(path))
}

/// The resources that wait for one, directly or not.
fn followers<'a>(order: &'a Order, prefix: &'a str) -> BTreeSet<&'a str> {
    let (mut all, mut open) = (BTreeSet::new(), vec![prefix]);
    while let Some(earlier) = open.pop() {
        let later = order.iter().filter(|it| it.1.iter().any(|it| !it.is_soft && it.on == earlier));
        open.extend(later.map(|it| it.0.as_str()).filter(|it| all.insert(*it)));
    }
    all
}

fn is_directory(cfg: &State, prefix: &str) -> bool {
    ["directory", "unpack"].iter().any(|key| cfg.is_true(&[prefix, key].concat()))
}

/// Whether a resource puts a regular file at its path. An edit may follow a link to one.
fn is_file(cfg: &State, prefix: &str) -> bool {
    let has = |key: &&str| {
        !["link", "directory"].contains(key) && cfg.get(&[prefix, *key].concat()).is_some()
    };
    !is_directory(cfg, prefix) && (!prefix.starts_with("/files/") || FILE_CONTENTS.iter().any(has))
}

/// Whether a change of a file may let a command start that cannot, for a cause that names paths.
fn may_start(cfg: &State, (prefix, path): (&str, &Path), why: &str) -> bool {
    let mode = cfg.get(&format!("{prefix}mode")).map(ToString::to_string);
    let is_executable =
        mode.is_some_and(|it| u32::from_str_radix(&it, 8).map_or(true, |it| it & 0o111 != 0));
    let path = path.to_string_lossy();
    // A path with a space is cut short here, which only makes more files count.
    let mut named =
        why.split([' ', '"', ':']).filter(|it| it.starts_with('/')).chain(["/etc/passwd"]);
    !is_file(cfg, prefix)
        || is_executable
        || named.any(|it| path.starts_with(it) || it.starts_with(&*path))
}

impl<'a> Node<'a> {
    fn is_present(&self, prefix: &str) -> bool {
        resource::is_enforced(self.cfg, prefix)
            && self.cfg.text(&format!("{prefix}state")) != Some("ABSENT")
    }

    /// The enforced resources that differ, or cannot be compared.
    fn differing(&self) -> impl Iterator<Item = (&'a str, &'a Comparison)> {
        let all = self.compared.iter().map(|(prefix, it)| (prefix.as_str(), it));
        all.filter(|it| !it.1.is_equal() && !resource::is_observed(self.cfg, it.0))
    }

    /// The changes that need a directory where another resource puts a file, or the reverse.
    fn clashes(&self) -> Vec<(&'a str, String)> {
        let places = LazyCell::new(|| {
            let present = resource::prefixes(self.cfg).into_iter().filter(|it| self.is_present(it));
            let places = present
                .filter_map(|it| Some(((only_path(self.cfg, it)?, is_file(self.cfg, it)), it)));
            places.filter(|it| it.0.1 || is_directory(self.cfg, it.1)).collect::<BTreeMap<_, _>>()
        });
        let clash = |prefix: &'a str| {
            let path = only_path(self.cfg, prefix).filter(|_| self.is_present(prefix))?;
            let above = path.ancestors().skip(usize::from(!is_directory(self.cfg, prefix)));
            let mut wrong = above
                .map(|it| (it, true))
                .chain(is_file(self.cfg, prefix).then_some((path, false)));
            let ((at, is_file), other) = wrong.find_map(|it| places.get_key_value(&it))?;
            let (other, what) =
                (other.trim_matches('/'), if *is_file { "file" } else { "directory" });
            Some((prefix, format!("{other} makes {} a {what}", at.display())))
        };
        self.differing().filter_map(|it| clash(it.0)).collect()
    }

    /// Whether a change of the write that does not wait for a resource may remove the cause of its
    /// failure. `command` is that cause, if it is about starting a command.
    fn may_be_helped(&self, order: &Order, prefix: &str, command: Option<&str>) -> bool {
        let (own, later) = (only_path(self.cfg, prefix), followers(order, prefix));
        let may_help = |other: &str| match (own, only_path(self.cfg, other), command) {
            (None, Some(path), Some(why)) => may_start(self.cfg, (other, path), why),
            (Some(own), Some(path), _) => {
                command.is_some_and(|why| may_start(self.cfg, (other, path), why))
                    || own.starts_with(path)
                    || path.starts_with(own)
                    || order.get(prefix).is_some_and(|all| all.iter().any(|it| it.on == other))
            }
            _ => true,
        };
        let mut waits = order.get(prefix).into_iter().flatten();
        waits.any(|it| self.failing.get(it.on.as_str()) == Some(&false))
            || self
                .differing()
                .any(|it| it.1.obstacle().is_none() && !later.contains(it.0) && may_help(it.0))
    }

    /// Adds the changes that wait for a resource that fails already, and that the write leaves as
    /// it is.
    fn add_waits(&self, order: &Order, all: &mut Obstacles<'a>) {
        for (earlier, fails) in self.failing.iter().filter(|it| !self.compared.contains_key(*it.0))
        {
            let mut waits = order.get(*earlier).into_iter().flatten();
            if !fails && waits.any(|it| self.failing.contains_key(it.on.as_str())) {
                continue;
            }
            let later = followers(order, earlier);
            let is_certain = *fails && !self.may_be_helped(order, earlier, None);
            let how =
                if *fails { "fails; see kraken why and kraken retry" } else { "has not converged" };
            for (prefix, _) in self.differing().filter(|it| later.contains(it.0)) {
                let why = format!("it waits for {}, which {how}", earlier.trim_matches('/'));
                if is_certain || !all.contains_key(prefix) {
                    all.insert(prefix, Obstacle { why, is_certain });
                }
            }
        }
    }

    /// The obstacles of its changes. `order` gives the dependencies in its Cfg.
    pub(super) fn obstacles(&self, order: impl FnOnce() -> Order) -> Obstacles<'a> {
        let (order, mut all) = (LazyCell::new(order), Obstacles::new());
        if self.has_failed {
            self.add_waits(&order, &mut all);
        }
        for (prefix, found) in
            self.compared.iter().filter(|it| !resource::is_observed(self.cfg, it.0))
        {
            let Some(why) = found.obstacle() else { continue };
            let is_command = found.error.is_none()
                && (COMMAND_TYPES.contains(&resource::type_name(prefix))
                    || self.cfg.get(&format!("{prefix}check")).is_some());
            let is_certain = !self.may_be_helped(&order, prefix, is_command.then_some(why));
            all.insert(prefix, Obstacle { why: why.to_owned(), is_certain });
        }
        let secrets = self.differing().filter_map(|(prefix, _)| {
            let name = self.missing_secrets.get(prefix)?;
            Some((prefix, format!("there is no secret {name}; see kraken secret set")))
        });
        for (prefix, why) in secrets.chain(self.clashes()) {
            if !all.get(prefix).is_some_and(|it| it.is_certain) {
                all.insert(prefix, Obstacle { why, is_certain: true });
            }
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use kraken_actors::module::resource::would_fail;

    use super::*;

    fn find<'a>(cfg: &'a State, compared: &'a BTreeMap<String, Comparison>) -> Obstacles<'a> {
        let (failing, missing_secrets) = <_>::default();
        Node { cfg, compared, failing, has_failed: false, missing_secrets }.obstacles(Order::new)
    }

    #[test]
    fn only_a_file_that_may_be_its_program_or_its_folder_lets_a_command_start() {
        let differs = Comparison { differences: vec!["differs".into()], ..Comparison::default() };
        let why = would_fail(r#"cannot execute "/opt/my app/run": No such file"#);
        let hook = Comparison { warnings: vec![why], ..differs.clone() };
        let compared = BTreeMap::from([("/hooks/h/".into(), hook), ("/files/f/".into(), differs)]);
        for (path, key, value, is_certain) in [
            ("/etc/app.conf", "mode", "0640", true),
            ("/etc/app.conf", "mode", "0750", false),
            ("/opt/my app/run", "mode", "0640", false),
            ("/etc/passwd", "mode", "0644", false),
            ("/srv/real", "link", "/bin/sh", false),
        ] {
            let mut cfg = State::default();
            cfg.put("/files/f/path", Some(path.into()));
            cfg.put("/files/f/content", (key != "link").then(|| "a".into()));
            cfg.put(&format!("/files/f/{key}"), Some(value.into()));
            assert_eq!(find(&cfg, &compared)["/hooks/h/"].is_certain, is_certain, "{path} {value}");
        }
    }

    #[test]
    fn a_failure_is_certain_unless_another_change_may_prevent_it() {
        let blocked = Comparison { is_blocked: true, ..Comparison::failed("no") };
        let differs = Comparison { differences: vec!["differs".into()], ..Comparison::default() };
        for (other, path, found, is_certain) in [
            ("/files/b/", "/etc/b", &differs, true),
            ("/files/b/", "/etc/a", &differs, false),
            ("/files/b/", "/etc/a/f/below", &differs, false),
            ("/files/b/", "/etc/${file.name}", &differs, false),
            ("/files/b/", "/etc/a", &Comparison::default(), true),
            ("/files/b/", "/etc/a", &blocked, true),
            ("/packages/b/", "/etc/b", &differs, false),
        ] {
            let mut cfg = State::default();
            cfg.put("/lines/a/path", Some("/etc/a/f".into()));
            cfg.put("/files/b/mode", Some("0755".into()));
            cfg.put(&format!("{other}path"), Some(path.into()));
            let compared = [("/lines/a/".into(), blocked.clone()), (other.into(), found.clone())];
            let compared = BTreeMap::from(compared);
            let expected = Obstacle { why: "no".into(), is_certain };
            assert_eq!(find(&cfg, &compared)["/lines/a/"], expected, "{other} {path}");
            cfg.put(&format!("/lines/a/{}", resource::OBSERVED), Some(true.into()));
            assert!(!find(&cfg, &compared).contains_key("/lines/a/"));
        }
    }
}
