//! What follows from a write, within the same write: defaults, digests, copies of how an object is
//! reached, and the objects that are parts of another. A node is sent only what is in its charge,
//! so each object has all that its module needs.

use std::collections::BTreeSet;

use super::{
    Fault,
    clusters::infrastructure,
    fault, refuse,
    template::{Template, digest, joins},
};
use crate::{
    model::{
        command::Refusal,
        id::{Name, Uid},
        manifest::NODE_KIND,
        object::{HOST_PATH, Labels, Object, ObjectRef, OnDelete, VIA_PATH},
        schema::Schema,
        state::State,
        value::Value,
        workload::{
            ADOPTS, APPLICATION, CLUSTER, DIGEST, DIGEST_REVISION, FLAVOUR, GROUP, MACHINE, MARKS,
            METRIC, METRICS_PROVIDER, PART_LABEL, PLACEMENT, PRESENCE, PROVIDER, QUOTA, SOLO, TASK,
            TEMPLATE_LABEL, TOSCA, called, key_of, kubeconfig_secret, mac_of, provider::Properties,
            site_of,
        },
    },
    store::{access::forbidden, txn::Staged},
};

/// Kinds, each with the kind of the objects that depend on it.
pub(in crate::store) const DEPENDENTS: [(&str, &str); 4] =
    [(FLAVOUR, GROUP), (PROVIDER, MACHINE), (CLUSTER, PLACEMENT), (METRICS_PROVIDER, METRIC)];

/// The objects from which one is derived.
fn sources(object: &Object) -> Vec<ObjectRef> {
    let Object { key, cfg, .. } = object;
    let beside = |kind, name| {
        key_of(kind, key.namespace.as_ref(), name).filter(|it| it.namespace == key.namespace)
    };
    match key.kind.as_str() {
        GROUP => cfg.texts("/flavours").filter_map(|name| beside(FLAVOUR, name)).collect(),
        METRIC => cfg
            .text("/provider")
            .and_then(|name| beside(METRICS_PROVIDER, name))
            .into_iter()
            .collect(),
        kind => site_of(kind, cfg).filter(|site| !site.is_node()).into_iter().collect(),
    }
}

/// Copies the settings of the provider or cluster through which an object is reached.
fn copy_access(schema: &Schema, source: &State, cfg: &mut State) {
    for rule in schema.rules() {
        let path = rule.pattern.as_str();
        let Some(from) = path.strip_prefix("/access").or((path == VIA_PATH).then_some(path)) else {
            continue;
        };
        let Some(prefix) = from.strip_suffix('*') else {
            cfg.put(path, source.get(from).cloned());
            continue;
        };
        for (path, value) in source.starting_with(prefix) {
            cfg.put(&format!("/access{path}"), Some(value.clone()));
        }
    }
}

fn keeps_drift(group: &Object) -> bool {
    group.cfg.texts("/suspend").any(|it| it == "heal")
}

impl Staged<'_> {
    pub(super) fn template(&self, owner: &Object) -> Result<Option<Template>, Fault> {
        Template::of(owner, |key| self.named(key))
    }

    pub(super) fn source_of(&self, object: &Object) -> Option<&Object> {
        self.named(sources(object).first()?)
    }

    /// Checks what people have written, and derives what follows from it.
    pub(in crate::store) fn follow_workloads(&mut self) -> Result<(), Refusal> {
        self.delete_vacated_clusters()?;
        let store = self.store;
        for uid in self.concerned()? {
            let Some(mut object) = self.current(uid).cloned() else { continue };
            let before = store.objects.get(&uid);
            let is_written = before.is_none_or(|it| it.cfg != object.cfg);
            // Its module would act on what nobody has checked.
            if is_written && object.deleting {
                return Err(refuse(&object)(fault(
                    "cfg",
                    "change it in one write, and delete it in another",
                )));
            }
            if object.key.kind.as_str() == PLACEMENT && is_written {
                return Err(refuse(&object)(fault(
                    "cfg",
                    "the scheduler writes it; change its application",
                )));
            }
            if object.key.kind.as_str() == MACHINE && is_written {
                self.complete_adoption(before.map(AsRef::as_ref), &mut object)?;
            }
            self.derive(&mut object)?;
            let differs = |it: &Object| (&it.cfg, &it.labels) != (&object.cfg, &object.labels);
            if before.is_none_or(|it| differs(it)) && !object.deleting {
                self.check_workload(&object, 0).map_err(refuse(&object))?;
                self.permit_workload(before.map(AsRef::as_ref), &object)?;
            }
            self.settle(object)?;
        }
        self.check_quotas()
    }

    /// Completes a machine whose Cfg is only `adopts`. A new one gets its group's template, and one
    /// whose manifest is applied again keeps what it has.
    fn complete_adoption(
        &self,
        before: Option<&Object>,
        machine: &mut Object,
    ) -> Result<(), Refusal> {
        let Some(id) = machine.cfg.get(ADOPTS).cloned() else { return Ok(()) };
        let Some(before) = before else {
            if machine.cfg.len() == 1 {
                self.enlist(machine)?;
                self.check_not_adopted(machine)?;
            }
            return Ok(());
        };
        let schema = &self.kind(&machine.key)?.schema;
        let is_alone = machine.cfg.filtered(|path| !schema.is_decision(path)).len() == 1;
        if is_alone && before.cfg.get(ADOPTS).is_some() {
            machine.cfg = before.cfg.clone();
            machine.cfg.put(ADOPTS, Some(id));
            // The manifest lacks the labels that its group has given it.
            let group = machine.owner.and_then(|uid| self.current(uid));
            let template =
                group.and_then(|it| self.template(it).ok()?).map_or_default(|it| it.labels);
            let mut given = before.labels.clone();
            given.retain(|key, _| key.as_str() == TEMPLATE_LABEL || template.contains_key(key));
            machine.labels.extend(given);
        }
        Ok(())
    }

    /// Refuses to adopt a resource twice: either group could destroy the other's machine.
    fn check_not_adopted(&self, machine: &Object) -> Result<(), Refusal> {
        let is_same = |other: &Object| {
            [ADOPTS, "/provider"].iter().all(|it| other.cfg.get(it) == machine.cfg.get(it))
        };
        let mut others = self.store.of_kind(MACHINE).filter_map(|it| self.current(it.uid));
        if others.any(is_same) {
            let why = "another machine has already adopted this resource; see `kraken get machine`";
            return Err(refuse(machine)(fault(ADOPTS, why)));
        }
        Ok(())
    }

    /// What is written of these kinds, and what depends on that.
    fn concerned(&self) -> Result<BTreeSet<Uid>, Refusal> {
        let (mut concerned, mut keys) = (BTreeSet::new(), BTreeSet::new());
        for (uid, after) in &self.touched {
            let before = || self.store.objects.get(uid).map(AsRef::as_ref);
            let Some(object) = after.as_ref().or_else(before) else { continue };
            let Some(kind) = self.store.workload_kind(&object.key) else { continue };
            concerned.insert(*uid);
            keys.insert(&object.key);
            if kind == QUOTA {
                self.permit_workload(None, object)?;
            }
            if kind == GROUP && before().is_some_and(keeps_drift) != keeps_drift(object) {
                concerned.extend(
                    self.store
                        .owned_by(*uid)
                        .filter(|it| it.key.kind.as_str() == MACHINE)
                        .map(|it| it.uid),
                );
            }
        }
        for (_, kind) in
            DEPENDENTS.iter().filter(|(of, _)| keys.iter().any(|key| key.kind.as_str() == *of))
        {
            for dependent in self.all_of(kind, None) {
                for source in sources(dependent).into_iter().filter(|key| keys.contains(key)) {
                    if self.named(&source).is_none() && !(dependent.deleting && *kind == GROUP) {
                        let why = self.store.redact(&format!(
                            "{} needs it; move or delete that first",
                            dependent.key
                        ));
                        return Err(Refusal::Invalid {
                            object: source,
                            path: "name".to_owned(),
                            why,
                        });
                    }
                    concerned.insert(dependent.uid);
                }
            }
        }
        Ok(concerned)
    }

    /// To change the size of a group, it is enough that one may update it.
    fn permit_workload(&self, before: Option<&Object>, after: &Object) -> Result<(), Refusal> {
        let Some(view) = self.store.view.as_ref().filter(|view| !view.is_admin()) else {
            return Ok(());
        };
        let what_and_where = |it: &Object| {
            it.cfg.filtered(|path| {
                matches!(
                    path.segments().next(),
                    Some("specDigest" | "constraints" | "metrics" | "onMembers" | "adopts")
                )
            })
        };
        let is_same = matches!(after.key.kind.as_str(), GROUP | APPLICATION | MACHINE)
            && before.is_some_and(|it| what_and_where(it) == what_and_where(after));
        if is_same {
            return Ok(());
        }
        self.judge_workload(view, after).map_err(|what| {
            forbidden(
                view,
                &if self.store.hides(after.uid) {
                    "change a hidden object by this".to_owned()
                } else {
                    what
                },
            )
        })
    }

    pub(super) fn derive(&self, object: &mut Object) -> Result<(), Refusal> {
        let (key, before) = (object.key.clone(), self.store.objects.get(&object.uid));
        let (Some(kind), schema) = (self.store.workload_kind(&key), &self.kind(&key)?.schema)
        else {
            return Ok(());
        };
        let held = |path| before.and_then(|it| it.cfg.get(path)).cloned();
        if matches!(kind, GROUP | APPLICATION) {
            if object.deleting {
                return Ok(());
            }
            let digest = Some(digest(&self.template(object).map_err(refuse(object))?).into());
            let revision = held(DIGEST_REVISION).filter(|_| held(DIGEST) == digest);
            object.cfg.put(DIGEST_REVISION, revision.or(Some(Value::count(self.index.get()))));
            object.cfg.put(DIGEST, digest);
            return Ok(());
        }
        let (source, owner) =
            (self.source_of(object), object.owner.and_then(|uid| self.current(uid)));
        let mut cfg = object.cfg.filtered(|path| !schema.is_derived(path));
        let mut default =
            |path, value: Option<Value>| cfg.put(path, object.cfg.get(path).cloned().or(value));
        match kind {
            TASK | SOLO => {
                default("/state", Some("RUN".into()));
                default(HOST_PATH, held(HOST_PATH));
            }
            MACHINE | PLACEMENT if source.is_some() => default(PRESENCE, Some("PRESENT".into())),
            CLUSTER if object.cfg.get(TOSCA).is_some() => {
                default("/provider", held("/provider"));
                cfg.put("/secret", Some(kubeconfig_secret(object.uid).into()));
                // Without a digest no module tries to connect.
                if cfg.get("/provider").is_none() {
                    object.cfg = cfg;
                    return Ok(());
                }
            }
            METRIC if source.is_none() => {
                object.cfg = cfg;
                return Ok(());
            }
            MACHINE | PLACEMENT | QUOTA | METRICS_PROVIDER => return Ok(()),
            _ => {}
        }
        let digest = digest(&cfg.hashed());
        cfg.put(DIGEST, Some(digest.into()));
        if let Some(source) = source {
            copy_access(schema, &source.cfg, &mut cfg);
        }
        if kind == MACHINE {
            let tag = format!(
                "{}/{}/{}",
                self.store.cluster,
                called(owner.map_or(&key, |it| &it.key)),
                object.uid
            );
            cfg.put("/tag", held("/tag").or(Some(tag.into())));
            cfg.put("/destroys", object.cfg.get("/destroys").cloned());
            cfg.put("/keepsDrift", owner.is_some_and(keeps_drift).then_some(true.into()));
        }
        object.cfg = cfg;
        Ok(())
    }

    /// Stages an object that is derived, and its parts.
    pub(super) fn settle(&mut self, object: Object) -> Result<(), Refusal> {
        let before = self.store.objects.get(&object.uid).filter(|_| !object.deleting);
        // A manifest that is applied again lacks only what has been put back by now.
        if before.is_some_and(|it| {
            **it == Object {
                revision: it.revision,
                generation: it.generation,
                tenure: it.tenure.clone(),
                ..object.clone()
            } && (it.former().is_none() || it.tenure == object.tenure)
        }) {
            self.touched.remove(&object.uid);
            return Ok(());
        }
        let (uid, parts) = (object.uid, parts_of(&object).filter(|_| !object.deleting));
        self.stage(object)?;
        parts.map_or(Ok(()), |parts| self.make_parts(uid, parts))
    }

    pub(super) fn make_parts(
        &mut self,
        owner: Uid,
        parts: Vec<(ObjectRef, Labels, State)>,
    ) -> Result<(), Refusal> {
        let store = self.store;
        for gone in store.owned_by(owner).filter(|it| {
            it.label(PART_LABEL).is_some() && parts.iter().all(|part| part.0 != it.key)
        }) {
            if self.current(gone.uid).is_some() {
                self.delete(gone.uid, false)?;
            }
        }
        for (key, mut labels, cfg) in parts {
            let part = match self.named(&key) {
                Some(held) if held.owner != Some(owner) => return Err(Refusal::Exists(vec![key])),
                // People give a node more to do.
                Some(held) if key.is_node() || held.deleting => continue,
                Some(held) => held.clone(),
                None => self.fresh(&key),
            };
            labels.extend(self.shared_labels(owner, &part));
            let mut part =
                Object { labels, cfg, owner: Some(owner), on_delete: OnDelete::Cascade, ..part };
            Self::check_set(self.kind(&key)?, &key, &part.cfg)?;
            self.derive(&mut part)?;
            self.stage(part)?;
        }
        Ok(())
    }
}

/// The tasks of a placement, the node that a machine becomes, or the infrastructure of a cluster.
pub(crate) fn parts_of(owner: &Object) -> Option<Vec<(ObjectRef, Labels, State)>> {
    let Object { key, cfg, .. } = owner;
    let mark = (Name::constant(PART_LABEL), key.name.to_string());
    if key.kind.as_str() == CLUSTER {
        return Some(vec![infrastructure(owner)?]);
    }
    if key.kind.as_str() == MACHINE
        && (joins(cfg) || Properties::of(cfg.text("/access/module")).boots_nodes)
        && cfg.get(ADOPTS).is_none()
    {
        let (mut node, mut labels) = (State::new(), Labels::from([mark]));
        if joins(cfg) {
            labels.extend(
                owner.labels.clone().into_iter().filter(|it| !MARKS.contains(&it.0.as_str())),
            );
        } else {
            node.put("/image", Some(cfg.get("/image")?.clone()));
            node.put("/ipv4/ifaces/eth0/eth/mac", Some(mac_of(owner.uid).into()));
        }
        // Whoever names a machine is not to choose the name of a node.
        let name = Name::new(format!("{}-{:.5}", key.name, digest(&owner.uid))).ok()?;
        return Some(vec![(ObjectRef::of_fleet(NODE_KIND, name), labels, node)]);
    }
    let node = cfg.get("/node").filter(|_| key.kind.as_str() == PLACEMENT)?;
    let task = |(name, Template { mut labels, mut cfg, .. }): (&str, Template)| {
        labels.retain(|label, _| !MARKS.contains(&label.as_str()));
        labels.extend([mark.clone()]);
        cfg.put(HOST_PATH, Some(node.clone()));
        Some((key_of(TASK, key.namespace.as_ref(), &format!("{}-{name}", key.name))?, labels, cfg))
    };
    Template::tasks(owner).into_iter().map(task).collect()
}
