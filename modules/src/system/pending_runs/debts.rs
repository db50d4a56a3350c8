//! The runs that hooks owe. If such a hook is renamed or replaced, the new one owes the run, as the
//! change that asked for it has not taken effect.
//!
//! An `ansible` resource with `handler: true` counts as a hook.
//!
//! What a hook follows is recorded before it is due, because it may be gone by its next poll.

use std::collections::{BTreeMap, BTreeSet};

use kraken_engine::model::{
    expression::{FAILED, PENDING},
    resource,
    state::State,
};
use serde::{Deserialize, Serialize};

/// From this number of hooks, those are forgotten that are gone and owe nothing.
const KEPT_MAX: usize = 1_024;

/// Whether a run of the hook with this prefix is due.
pub(super) type IsDue<'a> = &'a dyn Fn(&str) -> bool;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Debt {
    /// The things that the hook follows.
    sources: BTreeSet<String>,
    /// The hooks that followed those too, or that have run in its place.
    settled: BTreeSet<String>,
    /// Whether it was due when it was declared absent, which ends the runtime's own record of that.
    #[serde(default)]
    is_passed_on: bool,
}

fn is_absent(cfg: &State, hook: &str) -> bool {
    cfg.text(&format!("{hook}state")) == Some("ABSENT")
}

fn is_handler(cfg: &State, prefix: &str) -> bool {
    prefix.starts_with("/ansible/") && cfg.get(&format!("{prefix}handler")) == Some(&true.into())
}

fn is_gone(cfg: &State, hook: &str) -> bool {
    !resource::exists(cfg, hook) || is_absent(cfg, hook)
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
    let is_hook = |it: &str| {
        (it.starts_with("/hooks/") || is_handler(cfg, it))
            && resource::is_enforced(cfg, it)
            && !is_absent(cfg, it)
    };
    let all = resource::followers(cfg, is_hook)
        .into_iter()
        .filter(|it| sources.contains(&thing(cfg, &it.0)));
    all.flat_map(|it| it.1).map(|it| it.0).collect()
}

impl Debts {
    /// Notes what a declared hook follows.
    pub(super) fn note(&mut self, cfg: &State, hook: &str, is_due: IsDue<'_>) {
        if self.0.len() >= KEPT_MAX {
            self.0.retain(|it, debt| resource::exists(cfg, it) || debt.is_passed_on || is_due(it));
        }
        let sources = resource::followers(cfg, |it| it == hook).into_keys();
        let sources: BTreeSet<String> = sources.map(|it| thing(cfg, &it)).collect();
        // While it is due, neither a new link nor a new hook makes up for the run.
        if let Some(debt) = self.0.get_mut(hook).filter(|_| is_due(hook)) {
            debt.sources.extend(sources);
        } else {
            let debt = Debt { settled: hooks_of(cfg, &sources), sources, is_passed_on: false };
            self.0.insert(hook.to_owned(), debt);
        }
    }

    /// The prefixes of all hooks on record.
    pub(super) fn hooks(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Whether a new hook follows what this one has followed, or may once it is evaluated.
    pub(super) fn has_heirs(&self, cfg: &State, hook: &str) -> bool {
        let mut unknown = [FAILED, PENDING].into_iter().flat_map(|it| cfg.texts(it));
        unknown.any(|it| it.starts_with("hooks/"))
            || self.0.get(hook).is_some_and(|it| !hooks_of(cfg, &it.sources).is_subset(&it.settled))
    }

    /// Notes that a hook is declared absent. That cancels its run, unless it has heirs already.
    pub(super) fn withdraw(&mut self, cfg: &State, hook: &str, is_due: IsDue<'_>) {
        let has_heirs = self.has_heirs(cfg, hook);
        match self.0.get_mut(hook) {
            Some(debt) if debt.is_passed_on => {}
            Some(debt) if has_heirs && is_due(hook) => debt.is_passed_on = true,
            _ => drop(self.0.remove(hook)),
        }
    }

    /// The hook that is gone, and in whose place this one has to run.
    pub(super) fn inherited(&self, cfg: &State, hook: &str, is_due: IsDue<'_>) -> Option<&str> {
        let mut gone =
            self.0.iter().filter(|it| is_gone(cfg, it.0) && (it.1.is_passed_on || is_due(it.0)));
        let owes =
            |it: &Debt| !it.settled.contains(hook) && hooks_of(cfg, &it.sources).contains(hook);
        Some(gone.find(|it| owes(it.1))?.0)
    }

    /// Notes that a hook has run. Returns the hooks that are gone, and now owe nothing.
    pub(super) fn pay(&mut self, cfg: &State, hook: &str, is_due: IsDue<'_>) -> Vec<String> {
        let is_paid = |debtor: &String, debt: &mut Debt| {
            (debt.is_passed_on || is_due(debtor)) && {
                let heirs = hooks_of(cfg, &debt.sources);
                heirs.contains(hook)
                    && debt.settled.insert(hook.to_owned())
                    && heirs.is_subset(&debt.settled)
                    && is_gone(cfg, debtor)
            }
        };
        self.0.extract_if(.., is_paid).map(|it| it.0).collect()
    }
}

#[cfg(test)]
mod tests {
    use kraken_engine::model::value::Value;

    use super::*;

    /// A file that notifies one hook.
    fn cfg(hook: &str) -> State {
        let mut cfg = State::new();
        cfg.put("/files/f/state", Some("PRESENT".into()));
        let notify = [Value::from(format!("hooks/{hook}"))].into_iter().collect();
        cfg.put("/files/f/notify", Some(notify));
        cfg.put(&format!("/hooks/{hook}/state"), Some("PRESENT".into()));
        cfg
    }

    #[test]
    fn a_hook_that_became_due_after_its_last_poll_is_inherited_once() {
        let (mut debts, new) = (Debts::default(), cfg("new"));
        debts.note(&cfg("old"), "/hooks/old/", &|_| false);
        assert_eq!(debts.inherited(&new, "/hooks/new/", &|_| false), None);
        let is_due: IsDue<'_> = &|it| it == "/hooks/old/";
        debts.note(&new, "/hooks/new/", is_due);
        assert_eq!(debts.inherited(&new, "/hooks/new/", is_due), Some("/hooks/old/"));
        assert_eq!(debts.pay(&new, "/hooks/new/", is_due), ["/hooks/old/"]);
        assert_eq!(debts.inherited(&new, "/hooks/new/", is_due), None);
    }

    #[test]
    fn an_absent_hook_passes_its_run_only_to_a_hook_of_the_same_write() {
        for (first, debtor) in [("new", Some("/hooks/old/")), ("old", None)] {
            let (mut debts, mut absent) = (Debts::default(), cfg(first));
            debts.note(&cfg("old"), "/hooks/old/", &|_| false);
            absent.put("/hooks/old/state", Some("ABSENT".into()));
            debts.withdraw(&absent, "/hooks/old/", &|it| it == "/hooks/old/");
            debts.withdraw(&absent, "/hooks/old/", &|_| false);
            assert_eq!(debts.inherited(&cfg("new"), "/hooks/new/", &|_| false), debtor);
            debts.pay(&cfg("new"), "/hooks/new/", &|_| false);
            assert_eq!(debts.inherited(&cfg("new"), "/hooks/new/", &|_| false), None);
        }
    }

    #[test]
    fn hooks_that_are_gone_are_forgotten_at_the_limit_unless_they_are_due() {
        let mut debts = Debts::default();
        for number in 0..=KEPT_MAX {
            assert_eq!(debts.0.len(), number);
            let is_due: IsDue<'_> = &|it| it == "/hooks/h0/";
            debts.note(&cfg(&format!("h{number}")), &format!("/hooks/h{number}/"), is_due);
        }
        assert_eq!(debts.0.len(), 2);
    }
}
