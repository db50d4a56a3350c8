//! The permissions needed to change what nodes inherit.

use std::{collections::BTreeSet, sync::Arc};

use super::paths::{names_machine, names_secret};
use crate::{
    model::{
        command::Refusal,
        data::Tag,
        expression,
        id::{Name, Uid},
        inherit,
        manifest::NODE_KIND,
        object::{Object, ObjectRef},
        path::Path,
        resource,
        security::{Grant, Verb, View},
        template,
        value::Value,
    },
    store::{
        Store,
        access::forbidden,
        profiles::{Profile, Profiles},
    },
};

/// The temperature at which a machine shuts itself down.
pub const HALT_PATH: &str = "/thermal/haltCelsius";

impl Store {
    pub(crate) fn restricted_view(&self) -> Option<&View> {
        self.view.as_deref().filter(|view| !view.is_admin())
    }

    /// Writing a profile needs the permissions for its changed paths on all that it can select.
    pub(in crate::store) fn permit_profile(
        &self,
        before: Option<&Profile>,
        after: Option<&Profile>,
    ) -> Result<(), Refusal> {
        let Some(view) = self.restricted_view() else { return Ok(()) };
        for (profile, other) in [(before, after), (after, before)] {
            let Some(profile) = profile else { continue };
            let other = other.filter(|it| {
                (&it.selector, it.priority, it.is_observed)
                    == (&profile.selector, profile.priority, profile.is_observed)
            });
            for (path, value) in profile.values.iter() {
                if other.and_then(|it| it.values.get(path.as_str())) != Some(value) {
                    self.judge_profile_path(view, profile, path, value)
                        .map_err(|what| forbidden(view, &what))?;
                }
            }
        }
        Ok(())
    }

    fn judge_profile_path(
        &self,
        view: &View,
        profile: &Profile,
        path: &Path,
        value: &Value,
    ) -> Result<(), String> {
        let (name, selector) = (&profile.name, profile.selector.as_ref());
        let node = ObjectRef::of_fleet(NODE_KIND, name.clone());
        let is_expression = Tag::of(value) == Some(Tag::Expression);
        let run = (is_expression || self.needs_run(&node, path)).then_some(Verb::Run);
        for verb in [Verb::Read, Verb::Update].into_iter().chain(run) {
            let allows = |grant: &Grant| {
                grant.reaches_all(verb, &node.kind, selector)
                    && (verb == Verb::Read || grant.has_path(path.as_str()))
            };
            if !view.grants.iter().any(allows) {
                return Err(format!(
                    "write {path} in profile {name} without {verb} on all nodes that it can select"
                ));
            }
        }
        if names_machine(&node, path) && !view.may(Verb::Manage) {
            return Err(format!("write {path} in profile {name} without manage"));
        }
        let text = value.as_str().unwrap_or_default();
        let named = Name::new(text).ok().filter(|_| names_secret(&self.catalog, &node, path));
        let inserted = value.sources().flat_map(template::secrets);
        let inserted = inserted.filter(|_| self.holds_template(path.as_str()));
        let denied =
            inserted.chain(named).find(|it| view.on_secret(Verb::Use, it.as_str()).is_none());
        denied.map_or(Ok(()), |secret| Err(format!("use the secret {secret}")))
    }

    /// Whether the value at a path of a node can be rendered as a template.
    pub(in crate::store) fn holds_template(&self, path: &str) -> bool {
        let setting = || {
            self.catalog.node_schema()?.resource_type(path)?.setting_at(resource::split(path)?.1)
        };
        // Ansible's dialect evaluates these too.
        let is_nested = path.starts_with("/vars/") || path.ends_with(expression::INCLUDES);
        path.ends_with("/template") || is_nested || setting().is_some_and(|it| it.template)
    }

    /// A variable that names a secret uses it, as somebody else may add the template later.
    fn judge_variables(
        &self,
        view: &View,
        before: Option<&Object>,
        after: &Object,
    ) -> Result<(), String> {
        let changed = after.cfg.starting_with("/vars/").filter(|(path, value)| {
            self.holds_template(path.as_str())
                && before.and_then(|it| it.cfg.get(path.as_str())) != Some(value)
        });
        let texts = changed.flat_map(|it| it.1.sources());
        let mut named = texts.flat_map(template::secrets);
        let denied = named.find(|it| view.on_secret(Verb::Use, it.as_str()).is_none());
        denied.map_or(Ok(()), |secret| Err(format!("use the secret {secret}")))
    }

    /// Judges the change of each node's effective Cfg as if the caller had written it there.
    /// `restoring` has the nodes that get more than a change of their profiles.
    pub(in crate::store) fn permit_effective<'a>(
        &self,
        profiles: &Profiles,
        nodes: impl Iterator<Item = &'a Object>,
        restoring: &BTreeSet<Uid>,
    ) -> Result<(), Refusal> {
        let Some((view, schema)) = self.restricted_view().zip(self.catalog.node_schema()) else {
            return Ok(());
        };
        let mut judged = BTreeSet::new();
        for node in nodes {
            let before = self.objects.get(&node.uid).map(Arc::as_ref);
            let is_member = self.is_on_member(node);
            // Nodes that only inherit a change are alike, unless they have secrets of their own.
            if let Some(before) = before.filter(|it| !is_member && it.has_same_own_values(node))
                && !restoring.contains(&node.uid)
                && !node.cfg.iter().any(|(path, _)| {
                    names_secret(&self.catalog, &node.key, path) && !names_machine(&node.key, path)
                })
                && template::of_resources(schema, &node.cfg).is_empty()
                && !node.cfg.iter().any(|(path, it)| {
                    resource::split(path.as_str())
                        .is_some_and(|at| expression::is_dynamic(at.1, it))
                })
                && !judged.insert([before, node].map(|it| it.cfg.get(inherit::PROFILES).cloned()))
            {
                continue;
            }
            let effective = |node: &Object| {
                let cfg = profiles.effective(schema, &node.cfg, &node.labels);
                node.with_cfg(
                    cfg.as_ref().unwrap_or(&node.cfg).filtered(|it| !schema.is_decision(it)),
                )
            };
            let (before, after) = (before.map(effective), effective(node));
            self.judge_paths(view, before.as_ref(), &after)
                .and_then(|()| self.judge_variables(view, before.as_ref(), &after))
                .map_err(|what| forbidden(view, &what))?;
            let halt =
                after.cfg.get(HALT_PATH).filter(|_| is_member && node.cfg.get(HALT_PATH).is_none());
            if halt.is_some() && halt != before.as_ref().and_then(|it| it.cfg.get(HALT_PATH)) {
                return Err(forbidden(
                    view,
                    &format!("write {HALT_PATH} of a member: only an admin may"),
                ));
            }
        }
        Ok(())
    }
}
