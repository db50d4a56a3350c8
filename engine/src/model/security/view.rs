//! The rights of one caller: what they see and what they may do.

use super::{Role, Rule, Verb};
use crate::model::{
    boot::{DISCOVERY_KIND, RECORD_KIND},
    id::Name,
    object::{Labels, Object, ObjectRef},
    path::Pattern,
    selector::Selector,
};

/// Kinds whose objects act on others, whatever their own labels are. A rule with a selector writes
/// them only if it names them.
const FLEET_WIDE: [&str; 4] = ["policy", "image", RECORD_KIND, DISCOVERY_KIND];

/// A rule as a binding gives it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grant {
    /// Where it comes from, for people: `binding web (role viewer)`.
    pub source: String,
    /// The role that it is part of.
    pub role: Option<Name>,
    /// The namespace to which it is confined.
    pub namespace: Option<Name>,
    /// What it allows.
    pub rule: Rule,
}

/// All that a caller is granted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct View {
    /// The caller.
    pub subject: String,
    /// What one of them allows is allowed.
    pub grants: Vec<Grant>,
}

/// Whether a path or pattern is at or below another pattern.
fn is_within(inner: &str, outer: &Pattern) -> bool {
    let mut inner = inner.split('/');
    let mut outer = outer.as_str().split('/');
    outer.all(|outer| inner.next().is_some_and(|inner| outer == "*" || outer == inner))
}

impl Grant {
    /// What a role grants.
    pub fn of(
        role: Role,
        name: Option<&Name>,
        source: &str,
        namespace: Option<&Name>,
    ) -> Vec<Self> {
        let grant = |rule| Self {
            source: source.to_owned(),
            role: name.cloned(),
            namespace: namespace.cloned(),
            rule,
        };
        role.rules.into_iter().map(grant).collect()
    }

    /// Whether it allows a verb on all objects of a kind that a selector can match.
    pub(crate) fn reaches_all(&self, verb: Verb, kind: &Name, selector: Option<&Selector>) -> bool {
        self.rule.verbs.contains(&verb)
            && self.has_kind(verb, kind)
            && self.namespace.is_none()
            && self
                .rule
                .selector
                .as_ref()
                .is_none_or(|own| selector.is_some_and(|it| it.implies(own)))
    }

    fn has_kind(&self, verb: Verb, kind: &Name) -> bool {
        let Rule { kinds, selector, .. } = &self.rule;
        let is_kept_out =
            verb != Verb::Read && selector.is_some() && FLEET_WIDE.contains(&kind.as_str());
        kinds.contains(kind) || kinds.is_empty() && !is_kept_out
    }

    /// Whether it allows a verb on an object, at some paths at least.
    pub fn reaches(&self, verb: Verb, key: &ObjectRef, labels: &Labels) -> bool {
        self.rule.verbs.contains(&verb)
            && self.has_kind(verb, &key.kind)
            && (self.namespace.is_none() || self.namespace == key.namespace)
            && self.rule.selector.as_ref().is_none_or(|selector| selector.matches(labels))
    }

    /// Whether it holds at a path.
    pub fn has_path(&self, path: &str) -> bool {
        let Rule { paths, except, .. } = &self.rule;
        (paths.is_empty() || paths.iter().any(|outer| is_within(path, outer)))
            && !except.iter().any(|outer| is_within(path, outer))
    }

    /// Whether it allows a verb on a secret. In a namespace, it has the secrets `NAMESPACE.*`
    /// unless it names others.
    pub fn has_secret(&self, verb: Verb, name: &str) -> bool {
        let fits = |pattern: &String| match pattern.strip_suffix('*') {
            Some(start) => name.starts_with(start),
            None => name == pattern,
        };
        self.rule.verbs.contains(&verb) && self.secrets().iter().any(fits)
    }

    fn secrets(&self) -> Vec<String> {
        match (&self.namespace, self.rule.secrets.is_empty()) {
            (_, false) => self.rule.secrets.clone(),
            (Some(namespace), true) => vec![format!("{namespace}.*")],
            (None, true) => vec!["*".to_owned()],
        }
    }

    /// Whether it holds at all paths of all objects.
    fn is_unconfined(&self) -> bool {
        let Rule { kinds, selector, paths, except, .. } = &self.rule;
        let has_all = kinds.is_empty() && paths.is_empty() && except.is_empty();
        has_all && selector.is_none() && self.namespace.is_none()
    }

    /// Whether it allows a verb wherever another rule would.
    fn covers(&self, verb: Verb, other: &Self) -> bool {
        let (own, their) = (&self.rule, &other.rule);
        if verb.is_of_secrets() {
            return other.secrets().iter().all(|name| self.has_secret(verb, name));
        }
        let within = |inner: &[Pattern], outer: &[Pattern]| {
            inner.iter().all(|inner| outer.iter().any(|outer| is_within(inner.as_str(), outer)))
        };
        let implied = |own| their.selector.as_ref().is_some_and(|their| their.implies(own));
        own.verbs.contains(&verb)
            && (self.namespace.is_none() || self.namespace == other.namespace)
            && (own.kinds.is_empty() || !their.kinds.is_empty())
            && their.kinds.iter().all(|kind| self.has_kind(verb, kind))
            && own.selector.as_ref().is_none_or(implied)
            && (own.paths.is_empty() || !their.paths.is_empty() && within(&their.paths, &own.paths))
            && within(&own.except, &their.except)
    }
}

impl View {
    /// The rights of somebody who may do everything.
    pub fn admin(subject: &str, source: &str) -> Self {
        let role = Role { rules: vec![Rule { verbs: Verb::ALL.to_vec(), ..Rule::default() }] };
        Self {
            subject: subject.to_owned(),
            grants: Grant::of(role, Some(&Name::constant("admin")), source, None),
        }
    }

    /// The grant that allows a verb on all that a selector can match; without one, on everything.
    pub fn on_all(&self, verb: Verb, selector: Option<&Selector>) -> Option<&Grant> {
        let rule = Rule { selector: selector.cloned(), ..Rule::default() };
        let all = Grant { source: String::new(), role: None, namespace: None, rule };
        self.grants.iter().find(|own| own.covers(verb, &all))
    }

    /// Whether a verb is allowed on everything.
    pub fn may(&self, verb: Verb) -> bool {
        if verb.is_of_secrets() {
            return self.on_all(verb, None).is_some();
        }
        // The same without building a grant to compare with: each request asks this.
        self.grants.iter().any(|grant| grant.rule.verbs.contains(&verb) && grant.is_unconfined())
    }

    /// Whether everything is allowed.
    pub fn is_admin(&self) -> bool {
        Verb::ALL.into_iter().all(|verb| self.may(verb))
    }

    /// The grant that allows a verb on an object, at a path if one is given.
    pub fn on(
        &self,
        verb: Verb,
        (key, labels): (&ObjectRef, &Labels),
        path: Option<&str>,
    ) -> Option<&Grant> {
        let mut reaching = self.grants.iter().filter(|grant| grant.reaches(verb, key, labels));
        reaching.find(|grant| path.is_none_or(|path| grant.has_path(path)))
    }

    /// The grant that allows a verb on a secret.
    pub fn on_secret(&self, verb: Verb, name: &str) -> Option<&Grant> {
        self.grants.iter().find(|grant| grant.has_secret(verb, name))
    }

    /// Whether an object exists for this caller.
    pub fn sees(&self, object: &Object) -> bool {
        self.on(Verb::Read, (&object.key, &object.labels), None).is_some()
    }

    /// Whether this caller has a verb wherever a grant would give it.
    pub fn holds(&self, verb: Verb, grant: &Grant) -> bool {
        self.grants.iter().any(|own| own.covers(verb, grant))
            || verb == Verb::Plan && self.is_admin()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_grant_that_nothing_confines_allows_a_verb_on_everything() {
        for (rule, namespace, may) in [
            (json!({ "verbs": ["read"] }), None, true),
            (json!({ "verbs": ["update"] }), None, false),
            (json!({ "verbs": ["read"] }), Some("lab"), false),
            (json!({ "verbs": ["read"], "kinds": ["node"] }), None, false),
            (json!({ "verbs": ["read"], "selector": "rack=r1" }), None, false),
            (json!({ "verbs": ["read"], "paths": ["/services"] }), None, false),
            (json!({ "verbs": ["read"], "except": ["/services"] }), None, false),
        ] {
            let role = Role { rules: vec![serde_json::from_value(rule.clone()).unwrap()] };
            let namespace = namespace.map(|name| Name::new(name).unwrap());
            let view =
                View { grants: Grant::of(role, None, "", namespace.as_ref()), ..View::default() };
            let both = (view.may(Verb::Read), view.on_all(Verb::Read, None).is_some());
            assert_eq!(both, (may, may), "{rule} in {namespace:?}");
        }
    }
}
