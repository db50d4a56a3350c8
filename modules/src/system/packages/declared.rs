//! Checks a transaction against all packages that a node declares.

use std::collections::{BTreeMap, BTreeSet};

use kraken_actors::module::resource::{Instance, roster::names};
use kraken_engine::model::resource;

/// The packages of a node, by their names without an architecture.
#[derive(Default)]
pub(super) struct Declared<'a> {
    /// Each with its version, if it has one.
    pub(super) present: BTreeMap<&'a str, Option<&'a str>>,
    pub(super) absent: BTreeSet<&'a str>,
}

pub(super) fn bare(name: &str) -> &str {
    name.split(':').next().unwrap_or(name)
}

/// The packages of an instance's node whose declaration an undo takes back.
pub(super) fn undone(beside: &Instance) -> BTreeSet<String> {
    let cfg = &beside.node.cfg;
    let name = |key| {
        let prefix = format!("/packages/{key}/");
        resource::is_restored(cfg, &prefix)
            .then(|| bare(cfg.text(&format!("{prefix}name")).unwrap_or(key)).to_owned())
    };
    names(&beside.node, "packages").into_iter().filter_map(name).collect()
}

/// Whether an undo on an instance's node takes back the removal of a package.
pub(super) fn returns(beside: &Instance, package: &str) -> bool {
    let cfg = &beside.node.cfg;
    let is_undone = |key: &&str| {
        let prefix = format!("/packages/{key}/");
        resource::undo_mark(cfg, &prefix).is_some()
            && bare(cfg.text(&format!("{prefix}name")).unwrap_or(key)) == package
    };
    names(&beside.node, "packages").iter().any(is_undone)
        && !Declared::beside(&[beside]).absent.contains(package)
}

impl<'a> Declared<'a> {
    /// The enforced packages, and those of a transaction.
    pub(super) fn beside(packages: &[&'a Instance]) -> Self {
        let mut all = Self::default();
        if let Some(node) = packages.last().map(|it| &it.node) {
            for key in names(node, "packages") {
                let text = |setting| node.cfg.text(&format!("/packages/{key}/{setting}"));
                if resource::is_enforced(&node.cfg, &format!("/packages/{key}/")) {
                    all.add(
                        text("name").unwrap_or(key),
                        text("state") != Some("ABSENT"),
                        text("version"),
                    );
                }
            }
        }
        for package in packages {
            all.add(crate::system::name(package), package.is_present, package.text("version"));
        }
        all
    }

    fn add(&mut self, name: &'a str, is_present: bool, version: Option<&'a str>) {
        if is_present {
            let known = self.present.entry(bare(name)).or_default();
            *known = version.or(*known);
        } else {
            self.absent.insert(bare(name));
        }
    }

    /// Checks what a transaction removes. `may_go` has more packages that may be removed.
    fn check_removed<'b>(
        &self,
        removed: impl Iterator<Item = &'b str>,
        is_removal: bool,
        may_go: &BTreeSet<String>,
    ) -> Result<(), String> {
        let is_kept = |it: &&str| {
            !self.absent.contains(it) && (self.present.contains_key(it) || !may_go.contains(*it))
        };
        let others: Vec<&str> = removed.filter(is_kept).collect();
        if !others.is_empty() {
            let (relation, also) =
                if is_removal { ("is needed by", " too") } else { ("conflicts with", "") };
            return Err(format!(
                "it {relation} {:.300}; declare those ABSENT{also}",
                others.join(", ")
            ));
        }
        Ok(())
    }

    /// Checks the table that `dnf install --assumeno` prints. A successor may replace a package
    /// that is not declared.
    pub(super) fn check_dnf(&self, plan: &str, may_go: &BTreeSet<String>) -> Result<(), String> {
        let (mut heading, mut added, mut removed) = ("", BTreeSet::new(), BTreeSet::new());
        for line in plan.lines() {
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                [first, ..] if !line.starts_with(' ') => heading = first,
                ["replacing", name, ..] => {
                    // dnf 4 appends the architecture.
                    let names = [name, name.rsplit_once('.').map_or(name, |it| it.0)];
                    removed.extend(names.into_iter().find(|it| self.present.contains_key(it)));
                }
                // The rest of a long row.
                _ if line.starts_with("  ") => {}
                [name, ..] if heading.starts_with("Removing") => drop(removed.insert(name)),
                [name, ..] => drop(added.insert(name)),
                [] => {}
            }
        }
        self.check_removed(removed.difference(&added).copied(), false, may_go)
    }

    /// Checks the output of `apt-get --simulate`.
    pub(super) fn check_apt(
        &self,
        plan: &str,
        is_removal: bool,
        may_go: &BTreeSet<String>,
    ) -> Result<(), String> {
        let lines =
            |action| plan.lines().filter_map(move |it| it.strip_prefix(action)?.split_once(' '));
        self.check_removed(lines("Remv ").map(|it| bare(it.0)), is_removal, may_go)?;
        for (name, rest) in lines("Inst ").map(|(name, rest)| (bare(name), rest)) {
            let version =
                rest.split_once('(').and_then(|it| it.1.split(' ').next()).unwrap_or_default();
            return Err(match self.present.get(name) {
                Some(Some(declared)) if *declared != version => {
                    format!("it needs {name} {version}, but {declared} is declared")
                }
                None if self.absent.contains(name) => {
                    format!("it needs {name}, which is declared ABSENT")
                }
                None if is_removal => {
                    format!("apt would install {name} in its place; declare a replacement")
                }
                _ => continue,
            });
        }
        Ok(())
    }
}
