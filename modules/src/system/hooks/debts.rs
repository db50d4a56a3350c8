//! The runs that hooks owe. If such a hook is renamed or replaced, the new one owes the run, as the
//! change that asked for it has not taken effect.

use std::collections::{BTreeMap, BTreeSet};

use kraken_engine::model::{resource, state::State};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Debt {
    /// The things that the hook follows.
    sources: BTreeSet<String>,
    /// The hooks that followed those too, or that have run in its place.
    settled: BTreeSet<String>,
}

/// By the prefix of the hook.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Debts(BTreeMap<String, Debt>);

/// What a resource changes, whatever its key: its path or its name, or else its prefix.
fn thing(cfg: &State, prefix: &str) -> String {
    let named = ["path", "name"].into_iter().find_map(|key| cfg.text(&[prefix, key].concat()));
    named.unwrap_or(prefix).to_owned()
}

/// The hooks that follow any of some things.
fn hooks_of(cfg: &State, sources: &BTreeSet<String>) -> BTreeSet<String> {
    let is_hook = |it: &str| it.starts_with("/hooks/") && resource::is_enforced(cfg, it);
    let all = resource::followers(cfg, is_hook)
        .into_iter()
        .filter(|it| sources.contains(&thing(cfg, &it.0)));
    all.flat_map(|it| it.1).map(|it| it.0).collect()
}

impl Debts {
    /// Notes whether a declared hook is due.
    pub(super) fn note(&mut self, cfg: &State, hook: &str, is_due: bool) {
        if is_due {
            let sources = resource::followers(cfg, |it| it == hook).into_keys();
            let sources = sources.map(|it| thing(cfg, &it)).collect();
            self.0.insert(hook.to_owned(), Debt { settled: hooks_of(cfg, &sources), sources });
        } else {
            self.0.remove(hook);
        }
    }

    /// The hook that is gone, and in whose place this one has to run.
    pub(super) fn inherited(&self, cfg: &State, hook: &str) -> Option<&str> {
        let mut gone = self.0.iter().filter(|it| !resource::exists(cfg, it.0));
        let owes =
            |it: &Debt| !it.settled.contains(hook) && hooks_of(cfg, &it.sources).contains(hook);
        Some(gone.find(|it| owes(it.1))?.0)
    }

    /// Notes that a hook has run.
    pub(super) fn pay(&mut self, cfg: &State, hook: &str) {
        self.0.remove(hook);
        self.0.retain(|debtor, debt| {
            let heirs = hooks_of(cfg, &debt.sources);
            let is_paid = !resource::exists(cfg, debtor)
                && heirs.contains(hook)
                && debt.settled.insert(hook.to_owned());
            !is_paid || !heirs.is_subset(&debt.settled)
        });
    }
}
