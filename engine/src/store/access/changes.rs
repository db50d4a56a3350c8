//! Whether a caller may make the changes that a transaction has staged.

use std::collections::BTreeMap;

use super::{
    HIDDEN, forbidden,
    paths::{is_code, is_file_state, names_machine, names_secret},
};
use crate::{
    model::{
        command::Refusal,
        id::Uid,
        object::{HOST_PATH, Labels, Object, ObjectRef, VIA_PATH},
        path::Path,
        security::{Class, Grant, Verb, View},
        workload::{MARKS, is_managed},
    },
    store::Store,
};

impl Store {
    /// Refuses a new object before it shows whether its name is taken.
    pub(in crate::store) fn permit_creation(
        &self,
        key: &ObjectRef,
        labels: Option<&Labels>,
    ) -> Result<(), Refusal> {
        let Some(view) = &self.view else { return Ok(()) };
        let grant = view.on(Verb::Create, (key, labels.unwrap_or(&Labels::new())), None);
        grant.map(drop).ok_or_else(|| forbidden(view, &format!("create {key}")))
    }

    /// Also what follows from the operations must be allowed, such as deleting what is owned.
    pub(in crate::store) fn permit_changes(
        &self,
        touched: &BTreeMap<Uid, Option<Object>>,
    ) -> Result<(), Refusal> {
        let Some(view) = self.view.as_ref().filter(|view| !view.is_admin()) else { return Ok(()) };
        for (uid, after) in touched {
            // It goes with its owner, which is judged.
            let is_deleted = |uid: &Uid| {
                touched.get(uid).is_some_and(|it| it.as_ref().is_none_or(|it| it.deleting))
            };
            if is_deleted(uid)
                && self.objects.get(uid).is_some_and(|it| {
                    is_managed(it)
                        && after.as_ref().is_none_or(|after| {
                            (&after.cfg, &after.labels, after.owner)
                                == (&it.cfg, &it.labels, it.owner)
                        })
                        && it.owner.as_ref().is_some_and(is_deleted)
                })
            {
                continue;
            }
            if self.hides(*uid) {
                return Err(forbidden(view, &format!("change a {HIDDEN} object by this")));
            }
            let before = self.objects.get(uid).map(|before| &**before);
            if before.or(after.as_ref()).is_some_and(|it| self.is_program(&it.key)) {
                return Err(forbidden(view, "choose programs: only an admin may"));
            }
            let judged = self.judge_deletion(view, before, after.as_ref()).and_then(|()| {
                after
                    .as_ref()
                    .map_or(Ok(()), |after| Write { store: self, view, before, after }.judge())
            });
            judged.map_err(|what| forbidden(view, &what))?;
        }
        self.permit_checks(view, touched)?;
        self.permit_template_inputs(view, touched)
    }

    /// Whether writing a path needs the verb `run` too.
    pub fn needs_run(&self, key: &ObjectRef, path: &Path) -> bool {
        is_code(&self.catalog, key, path) || is_file_state(key, path)
    }

    /// Whether it needs `manage` too.
    pub fn needs_manage(key: &ObjectRef, path: &Path) -> bool {
        names_machine(key, path)
    }

    /// Whether a member acts for an object. Code there can read the root key.
    pub fn is_on_member(&self, object: &Object) -> bool {
        let mut nodes = [object.host(), object.heir(), object.via()].into_iter().flatten();
        nodes.any(|node| {
            self.security.key_of(&node).is_some_and(|(_, of)| of.class == Class::Member)
        })
    }

    /// Whether a caller could create an object.
    pub(in crate::store) fn judge_new(&self, view: &View, after: &Object) -> Result<(), String> {
        Write { store: self, view, before: None, after }.judge()
    }

    /// Whether a caller may change the paths in which two versions of an object differ.
    pub(super) fn judge_paths(
        &self,
        view: &View,
        before: Option<&Object>,
        after: &Object,
    ) -> Result<(), String> {
        Write { store: self, view, before, after }.judge_paths()
    }

    fn judge_deletion(
        &self,
        view: &View,
        before: Option<&Object>,
        after: Option<&Object>,
    ) -> Result<(), String> {
        let Some(before @ Object { key, labels, .. }) = before else { return Ok(()) };
        if after.is_some_and(|after| after.deleting == before.deleting) {
            return Ok(());
        }
        if key.is_node() && self.is_on_member(before) && !view.may(Verb::Manage) {
            return Err(format!("delete the member {} without manage", key.name));
        }
        view.on(Verb::Delete, (key, labels), None).map(drop).ok_or(format!("delete {key}"))
    }
}

/// The change of one object, as it is judged. An error says what the caller may not do.
struct Write<'a> {
    store: &'a Store,
    view: &'a View,
    before: Option<&'a Object>,
    after: &'a Object,
}

impl Write<'_> {
    fn verb(&self) -> Verb {
        self.before.map_or(Verb::Create, |_| Verb::Update)
    }

    fn both(&self) -> impl Iterator<Item = &Object> {
        self.before.into_iter().chain([self.after])
    }

    /// Labels match before and after, so that nothing is relabelled out of reach.
    fn need(&self, verb: Verb, path: &str) -> Result<(), String> {
        let key = &self.after.key;
        let allows = |grant: &Grant| {
            grant.has_path(path) && self.both().all(|it| grant.reaches(verb, key, &it.labels))
        };
        self.view.grants.iter().any(allows).then_some(()).ok_or_else(|| match verb {
            Verb::Run => format!("write {path} of {key} without the verb run"),
            _ => format!("{verb} {path} of {key}"),
        })
    }

    /// A verb on another object that the change bears on.
    fn need_on(&self, verb: Verb, other: Uid, for_what: &str) -> Result<(), String> {
        let Some(other) = self.store.objects.get(&other) else { return Ok(()) };
        let named = if self.store.shows(other) {
            other.key.to_string()
        } else {
            format!("a {HIDDEN} object")
        };
        let grant = self.view.on(verb, (&other.key, &other.labels), None);
        grant
            .map(drop)
            .ok_or_else(|| format!("{for_what} of {} without {verb} on {named}", self.after.key))
    }

    fn judge(&self) -> Result<(), String> {
        self.before.map_or_else(|| self.judge_creation(), |before| self.judge_labels(before))?;
        let owned = |object: &Object| object.owner.map(|owner| (owner, object.on_delete));
        let is_marked = MARKS
            .iter()
            .any(|mark| self.before.and_then(|it| it.label(mark)) != self.after.label(mark));
        if is_marked || is_managed(self.after) && self.before.and_then(owned) != owned(self.after) {
            return Err(format!("change what {} is a member of", self.after.key));
        }
        if self.before.and_then(owned) != owned(self.after) {
            self.need(self.verb(), "/owner")?;
            self.both()
                .filter_map(|it| it.owner)
                .try_for_each(|owner| self.need_on(Verb::Update, owner, "change the owner"))?;
        }
        self.judge_paths()
    }

    /// Who creates a node chooses its labels, and with them who may run what on the machine that
    /// has or gets its name.
    fn judge_creation(&self) -> Result<(), String> {
        let Object { key, labels, .. } = self.after;
        let allows = |grant: &Grant| {
            grant.reaches(Verb::Create, key, labels)
                && (!key.is_node() || grant.rule.selector.is_none())
        };
        let is_enrolled = key.is_node() && self.store.security.key_of(&key.name).is_some();
        let may =
            self.view.grants.iter().any(allows) && (!is_enrolled || self.view.may(Verb::Manage));
        may.then_some(()).ok_or_else(|| format!("create {key}"))
    }

    fn judge_labels(&self, before: &Object) -> Result<(), String> {
        let after = self.after;
        if before.labels == after.labels {
            return Ok(());
        }
        let labels = self.both().flat_map(|it| it.labels.keys());
        for label in labels.filter(|it| before.labels.get(*it) != after.labels.get(*it)) {
            self.need(Verb::Update, &format!("/labels/{label}"))?;
        }
        // Nor is anything relabelled out of a freeze or a policy.
        if before.frozen.is_some() && after.frozen.is_none() && !self.view.may(Verb::Freeze) {
            return Err(format!("thaw {} by its labels", after.key));
        }
        for policy in self.store.rules.policies().filter(|it| it.covers(before) != it.covers(after))
        {
            self.need_on(Verb::Update, policy.uid, "change these labels")?;
        }
        if after.key.is_node()
            && self.store.moves_program(&before.labels, &after.labels)
            && !self.view.may(Verb::Manage)
        {
            return Err(format!(
                "change the programs of {} by its labels without manage",
                after.key
            ));
        }
        judge_relabelling(self.view, before, after)
    }

    fn judge_paths(&self) -> Result<(), String> {
        let Self { store, view, before, after } = *self;
        let (key, all) =
            (&after.key, || self.both().flat_map(|it| it.cfg.iter()).map(|(path, _)| path));
        let held = |path: &Path| before.and_then(|before| before.cfg.get(path.as_str()));
        let is_changed = |path: &&Path| held(path) != after.cfg.get(path.as_str());
        all().filter(is_changed).try_for_each(|path| self.need(self.verb(), path.as_str()))?;

        // What is moved is written anew where it goes.
        let is_moved =
            all().any(|path| [HOST_PATH, VIA_PATH].contains(&path.as_str()) && is_changed(&path));
        let is_written = |path: &&Path| is_moved || is_changed(path);
        let code: Vec<_> =
            all().filter(|path| is_written(path) && store.needs_run(key, path)).collect();
        code.iter().try_for_each(|path| self.need(Verb::Run, path.as_str()))?;
        if let Some(path) = code.first().filter(|_| store.is_on_member(after)) {
            return Err(format!("write {path} of {key}: on a member only an admin may"));
        }
        let machine = all().find(|path| names_machine(key, path) && is_written(path));
        if let Some(path) = machine.filter(|_| !view.may(Verb::Manage)) {
            return Err(format!("write {path} of {key} without manage"));
        }
        let verb = if code.is_empty() { Verb::Read } else { Verb::Run };
        for name in
            [after.heir(), after.via()].iter().flatten().filter(|_| is_moved && !view.may(verb))
        {
            let grant =
                store.node(name).and_then(|node| view.on(verb, (&node.key, &node.labels), None));
            grant.ok_or_else(|| format!("move {key} without {verb} on a node {name}"))?;
        }

        // Who says what runs can have it show the secrets of its node; who names the BMC, that
        // one's.
        for (path, secret) in
            after.cfg.iter().filter(|(path, _)| names_secret(&store.catalog, key, path))
        {
            let is_exposed =
                if names_machine(key, path) { machine.is_some() } else { !code.is_empty() };
            if is_exposed || is_written(&path) {
                view.on_secret(Verb::Use, secret.as_str().unwrap_or_default())
                    .ok_or_else(|| format!("use the secret {secret}"))?;
            }
        }
        Ok(())
    }
}

/// Nobody relabels an object into the reach of a verb that they did not have on it.
fn judge_relabelling(view: &View, before: &Object, after: &Object) -> Result<(), String> {
    let key = &after.key;
    for grant in &view.grants {
        for verb in grant.rule.verbs.iter().filter(|verb| grant.reaches(**verb, key, &after.labels))
        {
            let is_as_wide = |held: &Grant| {
                held == grant || held.rule.paths.is_empty() && held.rule.except.is_empty()
            };
            let mut held =
                view.grants.iter().filter(|held| held.reaches(*verb, key, &before.labels));
            if !held.any(is_as_wide) {
                return Err(format!("relabel {key} so that they could {verb} it"));
            }
        }
    }
    Ok(())
}
