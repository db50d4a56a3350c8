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

    /// Checks the output of `apt-get --simulate`. `may_go` has more packages that may be removed.
    pub(super) fn check(
        &self,
        plan: &str,
        is_removal: bool,
        may_go: &BTreeSet<String>,
    ) -> Result<(), String> {
        let lines =
            |action| plan.lines().filter_map(move |it| it.strip_prefix(action)?.split_once(' '));
        let is_kept = |it: &&str| {
            !self.absent.contains(it) && (self.present.contains_key(it) || !may_go.contains(*it))
        };
        let others: Vec<&str> = lines("Remv ").map(|it| bare(it.0)).filter(is_kept).collect();
        if !others.is_empty() {
            let (relation, also) =
                if is_removal { ("is needed by", " too") } else { ("conflicts with", "") };
            return Err(format!(
                "it {relation} {:.300}; declare those ABSENT{also}",
                others.join(", ")
            ));
        }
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
