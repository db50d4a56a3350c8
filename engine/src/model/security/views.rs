//! The rights of recent callers, which are asked for several times in each request.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

use super::{By, View};

const CALLERS_MAX: usize = 1_024;

/// A memo by subject. It is no part of a registry's value: a copy is empty, and all are equal.
#[derive(Debug, Default)]
pub(crate) struct Views(Mutex<BTreeMap<String, Memo>>);

#[derive(Debug)]
struct Memo {
    version: u64,
    by: By,
    view: Arc<View>,
}

impl Views {
    /// The view of a caller at a version of the registry.
    pub(super) fn get(&self, version: u64, by: &By, make: impl FnOnce() -> View) -> Arc<View> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(memo) = all.get(&by.subject).filter(|it| it.version == version && it.by == *by)
        {
            return memo.view.clone();
        }
        if all.len() == CALLERS_MAX {
            all.clear();
        }
        let view = Arc::new(make());
        all.insert(by.subject.clone(), Memo { version, by: by.clone(), view: view.clone() });
        view
    }
}

impl Clone for Views {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl PartialEq for Views {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Views {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::security::Proof;

    #[test]
    fn rights_are_shared_only_with_the_same_caller_at_the_same_version() {
        let ann = By::new("local/ann", Proof::Owner);
        for (version, by, is_shared) in [
            (1, ann.clone(), true),
            (2, ann.clone(), false),
            (1, By { proof: Proof::Plain, ..ann.clone() }, false),
            (1, By { groups: vec!["web".to_owned()], ..ann.clone() }, false),
        ] {
            let views = Views::default();
            views.get(1, &ann, || View::admin("", ""));
            assert!(!views.clone().get(version, &by, View::default).is_admin());
            assert_eq!(views.get(version, &by, View::default).is_admin(), is_shared);
        }
    }
}
