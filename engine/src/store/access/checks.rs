//! The permissions needed to have a policy run its check on nodes.

use std::{collections::BTreeMap, sync::Arc};

use super::forbidden;
use crate::{
    model::{
        command::Refusal,
        id::Uid,
        object::Object,
        security::{Verb, View},
    },
    store::{Store, policy::Policy},
};

impl Store {
    /// A check runs as `kraken run` does, so whoever brings it and a node together must be allowed
    /// to run commands there.
    pub(super) fn permit_checks(
        &self,
        view: &View,
        touched: &BTreeMap<Uid, Option<Object>>,
    ) -> Result<(), Refusal> {
        let written = || touched.values().flatten();
        let read = written().filter(|it| Policy::is(it)).flat_map(Policy::read);
        let new: Vec<Policy> = read.filter(|it| !it.limits.check.is_empty()).collect();
        for policy in &new {
            let old =
                self.rules.policy(policy.uid).map(|it| (&it.limits.check, &it.limits.selector));
            if old == Some((&policy.limits.check, &policy.limits.selector)) {
                continue;
            }
            if !view.may(Verb::Run) {
                return Err(forbidden(
                    view,
                    "give a policy a check without the verb run on all nodes",
                ));
            }
            let mut nodes = self.objects.values().filter(|it| policy.covers(it));
            nodes.try_for_each(|it| self.permit_shell(it))?;
        }
        let checking =
            || self.rules.policies().filter(|it| !it.limits.check.is_empty()).chain(&new);
        for node in written() {
            let Some(before) = self.objects.get(&node.uid) else { continue };
            if checking().any(|it| it.covers(node) && !it.covers(before)) {
                self.permit_shell(&Arc::new(node.clone()))?;
            }
        }
        Ok(())
    }
}
