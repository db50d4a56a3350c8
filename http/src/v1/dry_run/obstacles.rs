//! Decides whether a change that would fail on a machine as it is will also fail in a write. Pure.

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use kraken_engine::model::{
    resource::{self, Order, inspection::Comparison},
    state::State,
};

/// The types that change nothing except their `path` and what is below it.
const FILE_TYPES: [&str; 5] = ["files", "lines", "blocks", "iniKeys", "downloads"];

/// Why the change of a resource would fail.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Obstacle<'a> {
    pub(super) why: &'a str,
    /// False if another change may remove the cause, as a package creates the owner of a file.
    pub(super) is_certain: bool,
}

/// By the prefix of the resource.
pub(super) type Obstacles<'a> = BTreeMap<&'a str, Obstacle<'a>>;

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

/// The obstacles of a node's changes, by prefix. `cfg` is its proposed Cfg, and `order` gives the
/// dependencies in that.
pub(super) fn find<'a>(
    cfg: &State,
    order: impl FnOnce() -> Order,
    compared: &'a BTreeMap<String, Comparison>,
) -> Obstacles<'a> {
    let order = LazyCell::new(order);
    let enforced = || compared.iter().filter(|it| !resource::is_observed(cfg, it.0));
    let changes = || enforced().filter(|(_, it)| !it.is_equal() && it.obstacle().is_none());
    let obstacles = enforced().filter_map(|(prefix, found)| {
        let (why, own) = (found.obstacle()?, only_path(cfg, prefix));
        let later = followers(&order, prefix);
        let may_help = |other: &str| {
            let paths = own.zip(only_path(cfg, other));
            paths.is_none_or(|(a, b)| a.starts_with(b) || b.starts_with(a))
                || order.get(prefix).is_some_and(|all| all.iter().any(|it| it.on == other))
        };
        let is_certain = !changes().any(|it| !later.contains(it.0.as_str()) && may_help(it.0));
        Some((prefix.as_str(), Obstacle { why, is_certain }))
    });
    obstacles.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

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
            cfg.put(&format!("{other}path"), Some(path.into()));
            let compared = [("/lines/a/".into(), blocked.clone()), (other.into(), found.clone())];
            let compared = BTreeMap::from(compared);
            let expected = Obstacle { why: "no", is_certain };
            assert_eq!(find(&cfg, Order::new, &compared)["/lines/a/"], expected, "{other} {path}");
            cfg.put(&format!("/lines/a/{}", resource::OBSERVED), Some(true.into()));
            assert!(!find(&cfg, Order::new, &compared).contains_key("/lines/a/"));
        }
    }
}
