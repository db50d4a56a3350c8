//! Remembers which undo of each resource is done. Its mark stays in Cfg while anything else on the
//! node fails, and must not take back what later writes have changed.

use kraken_engine::model::{mutex::lock, resource, state::State};

use super::{Index, Ledger, Roster};

impl Index {
    /// The entries of a resource's mark that the node has yet to carry out.
    pub(super) fn outstanding<'a>(&self, cfg: &'a State, prefix: &str) -> Vec<&'a str> {
        let done = self.undone.get(key(prefix)).copied();
        resource::undo_mark(cfg, prefix).map_or(Vec::new(), |it| resource::outstanding(it, done))
    }

    /// Whether the resource with this key has yet to be removed or restored.
    pub(super) fn is_pending(&self, name: &str, roster: &Roster) -> bool {
        let is_done =
            || roster.marked.get(name).is_some_and(|it| self.undone.get(name) == Some(it));
        roster.pending.contains(name) && !is_done()
    }
}

fn key(prefix: &str) -> &str {
    prefix.split('/').nth(2).unwrap_or_default()
}

impl Ledger {
    /// The entries of a resource's mark that the node has yet to carry out.
    pub(in crate::module::resource) fn outstanding<'a>(
        &self,
        (cfg, prefix): (&'a State, &str),
    ) -> Vec<&'a str> {
        lock(&self.index).outstanding(cfg, prefix)
    }

    /// Records that all reverts of a resource's mark are done. This reaches the disk with the next
    /// version that is saved; until then, repeating the undo changes nothing.
    pub fn finish_undo(&self, (cfg, prefix): (&State, &str)) {
        let mut index = lock(&self.index);
        match resource::undo_mark(cfg, prefix).and_then(resource::latest_undo) {
            Some(revision) => index.undone.insert(key(prefix).to_owned(), revision),
            None => index.undone.remove(key(prefix)),
        };
    }
}
