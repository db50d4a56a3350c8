//! The versions that reach machines through templates: a secret, and a label in `nodes()`.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kraken_engine::{
    model::{
        command::{Command, Op, Target},
        id::{Name, Revision, Uid},
        inherit::PROFILE_KIND,
        manifest::NODE_KIND,
        object::Object,
        security::{Fingerprint, NewCa, Operation, Secret},
        template::NodeEntry,
    },
    store::Store,
};

use super::World;
use crate::log::{key, label, merge};

/// The name of the secret, and of the label.
const NAME: &str = "version";
const ROOT: Fingerprint = Fingerprint([1; 32]);
/// The templates, by their paths on a node.
const TEMPLATES: [(&str, &str); 2] = [
    ("/things/key/version", "{{ secret('version') }}"),
    ("/files/list/template", "{% for it in nodes('version') %}{{ it.labels.version }}{% endfor %}"),
];

/// The versions that a member gives to the templates of a node.
pub(super) fn served(store: &Store, node: &Object) -> BTreeSet<String> {
    let (name, mut all) = (&node.key.name, BTreeSet::new());
    let [has_secret, has_list] = TEMPLATES.map(|it| node.cfg.get(it.0).is_some());
    let secret = has_secret.then(|| store.secret_for(name, &Name::constant(NAME))).flatten();
    all.extend(secret.map(|it| String::from_utf8_lossy(&it.sealed).into_owned()));
    if has_list {
        let nodes = store.of_kind(NODE_KIND).filter(|it| !it.deleting);
        let mut list: BTreeMap<_, _> =
            nodes.map(|it| (it.key.name.clone(), Some(NodeEntry::of(it, None)))).collect();
        list.extend(store.list_revision(name).into_iter().flat_map(|it| store.entries_at(it)));
        all.extend(
            list.into_values()
                .flatten()
                .filter_map(|mut it| it.labels.remove(&Name::constant(NAME))),
        );
    }
    all
}

/// The versions that a node is to run in the end, without that of the secret.
pub(super) fn declared(store: &Store, node: &Arc<Object>) -> BTreeSet<String> {
    let (cfg, label) = (&store.effective(node).cfg, Name::constant(NAME));
    let own =
        cfg.iter().filter(|it| it.0.as_str().ends_with("/version")).map(|it| it.1.to_string());
    let listed = store.of_kind(NODE_KIND).filter(|_| cfg.get(TEMPLATES[1].0).is_some());
    own.chain(listed.filter_map(|it| it.labels.get(&label).cloned())).collect()
}

impl World {
    fn secure(&mut self, operation: Operation) -> Result<(), String> {
        self.apply(Command::Secure(Box::new(operation)))
    }

    pub(super) fn set_up_inputs(&mut self) -> Result<(), String> {
        let set =
            |(path, source)| merge(key(PROFILE_KIND, "base"), &[(&format!("/node{path}"), source)]);
        self.set_list("good")?;
        if !self.rules.inputs {
            return self.write(vec![set(TEMPLATES[1])]);
        }
        let (replaces, ca, sealed_key, former, secrets) = <_>::default();
        self.secure(Operation::Ca(NewCa {
            replaces,
            ca,
            sealed_key,
            root: ROOT,
            former,
            secrets,
        }))?;
        self.set_secret("good")?;
        self.write(TEMPLATES.map(set).into())
    }

    pub(super) fn set_secret(&mut self, behaviour: &str) -> Result<(), String> {
        if !self.rules.inputs {
            return Ok(());
        }
        let (name, sealed) =
            (Name::constant(NAME), self.judge.version(behaviour).into_bytes().into());
        let version = self.log.store.security().next_version(&name);
        self.secure(Operation::Secret(name, Some(Secret { version, root: ROOT, sealed })))
    }

    pub(super) fn set_list(&mut self, behaviour: &str) -> Result<(), String> {
        let known = self
            .log
            .store
            .of_kind(NODE_KIND)
            .filter(|it| it.labels.contains_key(&Name::constant(NAME)));
        let mut nodes: Vec<_> = known.map(|it| it.key.clone()).collect();
        nodes.extend(self.node(1).filter(|_| nodes.is_empty()).map(|it| it.1));
        if nodes.is_empty() {
            return Ok(());
        }
        // Without `stageInputs`, it reaches all machines at once.
        let unstaged = format!("{} unstaged good", 2_000 + self.log.index);
        let version = if self.rules.inputs { self.judge.version(behaviour) } else { unstaged };
        let set = label(NAME, &version);
        let op =
            |node| Op::Label { target: Target::One(node), set: set.clone(), unset: Vec::new() };
        self.write(nodes.into_iter().map(op).collect())
    }

    /// Restores the secret that an undo takes back. Returns whether that completes the undo.
    pub(super) fn undo_secret(
        &mut self,
        (policy, write): (Uid, Revision),
        is_all: bool,
    ) -> Result<bool, String> {
        let undone = self.log.store.undone_secret(policy, write);
        let Some((_, name, version)) = undone else { return Ok(false) };
        self.secure(Operation::RestoreSecret {
            name,
            version,
            rollout: is_all.then_some((policy, write)),
        })?;
        Ok(is_all)
    }
}
