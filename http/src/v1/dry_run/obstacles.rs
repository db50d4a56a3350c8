//! Decides whether a change that would fail on a machine as it is will also fail in a write. Pure.

use std::{collections::BTreeMap, path::Path};

use kraken_engine::model::{
    resource::{self, inspection::Comparison},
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

/// The only path that a resource changes, if that is known.
fn only_path<'a>(cfg: &'a State, prefix: &str) -> Option<&'a Path> {
    let path = cfg.text(&format!("{prefix}path"))?;
    let is_plain = path.starts_with('/') && !path.contains("${");
    (is_plain && FILE_TYPES.contains(&resource::type_name(prefix))).then(|| Path::new(path))
}

/// The obstacles of a node's changes, by prefix. `cfg` is its proposed Cfg.
pub(super) fn find<'a>(
    cfg: &State,
    compared: &'a BTreeMap<String, Comparison>,
) -> BTreeMap<&'a str, Obstacle<'a>> {
    let enforced = || compared.iter().filter(|it| !resource::is_observed(cfg, it.0));
    let changes = enforced().filter(|(_, it)| !it.is_equal() && it.obstacle().is_none());
    let changed: Vec<Option<&Path>> = changes.map(|it| only_path(cfg, it.0)).collect();
    let obstacles = enforced().filter_map(|(prefix, found)| {
        let (why, own) = (found.obstacle()?, only_path(cfg, prefix));
        let is_unrelated = |other: Option<&Path>| {
            own.zip(other).is_some_and(|(a, b)| !a.starts_with(b) && !b.starts_with(a))
        };
        let is_certain = changed.iter().copied().all(is_unrelated);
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
            assert_eq!(find(&cfg, &compared)["/lines/a/"], expected, "{other} {path}");
            cfg.put(&format!("/lines/a/{}", resource::OBSERVED), Some(true.into()));
            assert!(!find(&cfg, &compared).contains_key("/lines/a/"));
        }
    }
}
