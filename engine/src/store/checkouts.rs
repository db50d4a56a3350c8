//! Records the git commit of a write, and refuses the write if another commit came in between.
//!
//! Only a client can tell whether its checkout contains a commit. It compares the checkout with the
//! record of its repository, and names the version of that record in its write.

use std::collections::BTreeMap;

use super::{Store, patch::patch_whole};
use crate::model::{
    checkout::{Apply, Checkout, REPOSITORIES_MAX, Repository},
    command::{Proposal, Refusal},
    id::Revision,
    security::Verb,
};

patch_whole!(Repository);

impl Store {
    /// The repositories from which manifests were applied, by name.
    pub fn repositories(&self) -> &BTreeMap<String, Repository> {
        &self.repositories
    }

    /// Refuses a checkout that was compared with an outdated record.
    pub(super) fn check_checkout(&self, checkout: &Checkout) -> Result<(), Refusal> {
        let known = self.repositories.get(&checkout.repository).filter(|known| {
            checkout.follows.is_some_and(|it| it != known.version) && !known.has(&checkout.source)
        });
        known.and_then(|it| it.applies.first()).map_or(Ok(()), |latest| {
            let (author, commit) = (latest.author.clone(), latest.source.commit.clone());
            Err(Refusal::Overtaken { author, commit })
        })
    }

    /// Records a commit even if it has changed nothing: it may hold what was set by hand, which
    /// older checkouts must not undo. The revision does not move for that.
    pub(super) fn record_checkout(&mut self, index: Revision, by: &Proposal, checkout: &Checkout) {
        // Anyone who may read can make a write that changes nothing.
        let may_write = self.view.as_ref().is_none_or(|view| {
            let mut verbs = view.grants.iter().flat_map(|grant| &grant.rule.verbs);
            verbs.any(|it| matches!(it, Verb::Create | Verb::Update))
        });
        let Checkout { repository, source, .. } = checkout;
        if !may_write || self.repositories.get(repository).is_some_and(|it| it.has(source)) {
            return;
        }
        let apply = Apply { source: source.clone(), author: by.author.clone(), at: by.at };
        self.repositories.entry(repository.clone()).or_default().record(index.get(), apply);
        if self.repositories.len() > REPOSITORIES_MAX {
            let oldest = self.repositories.values().map(|it| it.version).min();
            self.repositories.retain(|_, it| Some(it.version) != oldest);
        }
    }
}
