//! Objects as the modules of a node are shown them: shared, so that reading ten thousand is cheap.

use std::sync::Arc;

use kraken_engine::{
    fleet::{
        Fleet,
        node::reconciler::concerns_quorum,
        route::{Seen, parent_lookers},
    },
    model::{
        dsc::Dsc,
        id::{Epoch, Name, Uid},
        mutation::Context,
        object::Object,
        path::Path,
        resource,
        schema::Schema,
        value::Value,
        workload::{MACHINE, RESTORED, SOLO, TASK, is_resource_id},
    },
    plan::catalog::Catalog,
};

use crate::module::{Looker, ObjectView};

/// An object as the node knows it now.
#[derive(Debug)]
pub(crate) struct ObjectSnapshot {
    pub(super) object: Arc<Object>,
    pub(super) dsc: Arc<Dsc>,
    /// Whether the quorum's lane has, or had, something to decide for it.
    pub(super) concerns_quorum: bool,
    /// Whether this node looks at what a parent sees of it.
    looks_as_parent: bool,
    /// The value of [`RESTORED`].
    restored: Option<Epoch>,
}

/// Objects as the node knows them at one moment; `None`: gone.
#[derive(Debug)]
pub(super) struct Snapshot {
    pub(super) objects: Vec<(Uid, Option<ObjectSnapshot>)>,
    pub(super) catalog: Arc<Catalog>,
}

impl Snapshot {
    /// Reads objects. `members`: those that are attached here; `None` on a leaf.
    pub(super) fn read(
        fleet: &Fleet,
        uids: impl Iterator<Item = Uid>,
        members: Option<&Seen<'_>>,
    ) -> Self {
        let objects = uids.map(|uid| (uid, ObjectSnapshot::read(fleet, uid, members))).collect();
        Self { objects, catalog: fleet.catalog().clone() }
    }
}

impl ObjectSnapshot {
    /// An object as an order shows it: one that the quorum's lane has decided for.
    pub(crate) fn of(fleet: &Fleet, object: Arc<Object>, dsc: Dsc) -> Self {
        let (dsc, restored) = (Arc::new(dsc), restored(fleet, &object));
        Self { object, dsc, concerns_quorum: true, looks_as_parent: false, restored }
    }

    /// Reads an object; `None`: gone.
    pub(super) fn read(fleet: &Fleet, uid: Uid, members: Option<&Seen<'_>>) -> Option<Self> {
        let object = fleet.acted_on(uid)?.clone();
        let concerns_quorum = concerns_quorum(fleet, &object);
        let looks_as_parent = concerns_quorum && looks_as_parent(fleet, &object, members);
        let (dsc, restored) = (fleet.dsc(uid), restored(fleet, &object));
        Some(Self { object, dsc, concerns_quorum, looks_as_parent, restored })
    }

    /// For whom a node looks at the object.
    pub(super) fn lookers(&self, node: &Name, leads: bool) -> &'static [Looker] {
        let concerns = self.concerns_quorum;
        let host = self.object.is_hosted_by(node);
        match (host, leads && concerns, self.looks_as_parent && concerns) {
            (true, true, true) => &[Looker::Host, Looker::Leader, Looker::Parent],
            (true, true, false) => &[Looker::Host, Looker::Leader],
            (true, false, true) => &[Looker::Host, Looker::Parent],
            (true, false, false) => &[Looker::Host],
            (false, true, true) => &[Looker::Leader, Looker::Parent],
            (false, true, false) => &[Looker::Leader],
            (false, false, true) => &[Looker::Parent],
            (false, false, false) => &[],
        }
    }

    /// The object as it is handed to a module of this node that carries something out. Who does
    /// what a parent does sees what a parent sees, whoever did so when the object was read: a
    /// module may have come since, and what it reaches would be seen by nobody.
    pub(crate) fn handed(
        mut self,
        context: Context,
        fleet: &Fleet,
        leads: bool,
    ) -> Arc<ObjectView> {
        self.looks_as_parent |= context == Context::Parent;
        let mut view = self.view(fleet.catalog(), self.lookers(fleet.me(), leads));
        // The service module refuses to stop a service that should run and could not start again.
        // The services of a node that is being deleted should not run, whatever its Cfg says.
        if self.object.deleting
            && self.object.key.is_node()
            && let Some(kind) = fleet.catalog().kind(&self.object.key.kind)
        {
            for (path, value) in kind.schema.goal(&self.object.cfg, true) {
                if path.as_str().starts_with("/services/") {
                    Arc::make_mut(&mut view).cfg.put(path.as_str(), Some(value));
                }
            }
        }
        view
    }

    /// The object as modules see it.
    pub(crate) fn view(&self, catalog: &Catalog, lookers: &'static [Looker]) -> Arc<ObjectView> {
        let kind = catalog.kind(&self.object.key.kind);
        let dsc = self.dsc.iter().filter_map(|(path, seen)| {
            let (value, schema) = (seen.value.as_ref()?, &kind?.schema);
            // Which resource a machine has survives a restart, and a listing may omit it.
            let is_shown = schema.is_workload() && is_resource_id(path)
                || !seen.is_remembered() && !schema.is_hidden(&self.dsc, path);
            is_shown.then(|| (path.clone(), value.clone()))
        });
        let is_own = self.object.key.is_node() && lookers.contains(&Looker::Host);
        let dsc = dsc.chain(
            kind.filter(|_| is_own).map_or_default(|it| about_resources(&it.schema, &self.object)),
        );
        let dsc =
            dsc.chain(self.restored.map(|it| (Path::constant(RESTORED), Value::count(it.get()))));
        let is_task = kind.is_some_and(|it| it.schema.is_workload())
            && [TASK, SOLO].contains(&self.object.key.kind.as_str());
        let revision = Value::count(self.object.revision.get());
        let dsc = dsc.chain(is_task.then(|| (Path::constant(resource::REVISION), revision)));
        Arc::new(ObjectView {
            uid: self.object.uid,
            key: self.object.key.clone(),
            labels: self.object.labels.clone(),
            lookers,
            cfg: self.object.cfg.clone(),
            dsc: dsc.collect(),
        })
    }
}

/// Whether this node looks at what a parent sees of an object. `members`: those that are attached
/// here; `None` on a leaf.
pub(super) fn looks_as_parent(fleet: &Fleet, object: &Object, members: Option<&Seen<'_>>) -> bool {
    let Some(members) = members else { return object.is_reached_via(fleet.me()) };
    let Some(kind) = fleet.catalog().kind(&object.key.kind) else { return false };
    parent_lookers(kind, object, members).contains(fleet.me())
}

/// The epoch into which a machine was restored; `None` for a newer machine or another kind.
fn restored(fleet: &Fleet, object: &Object) -> Option<Epoch> {
    let is_machine = object.key.kind.as_str() == MACHINE
        && fleet.catalog().kind(&object.key.kind).is_some_and(|it| it.schema.is_workload());
    (is_machine && fleet.is_restored(object)).then(|| fleet.epoch())
}

/// The values of [`resource::DISPLACED`], [`resource::REVISION`] and [`resource::REFRESHABLE`].
fn about_resources(schema: &Schema, node: &Object) -> Vec<(Path, Value)> {
    let displaced = resource::SYSTEM_TYPES.into_iter().filter(|name| {
        !schema.is_built_in(name)
            && schema.rules().any(|rule| resource::type_name(rule.pattern.as_str()) == *name)
    });
    let displaced: Value = displaced.map(Value::from).collect();
    let refreshable = || {
        schema.resource_types().filter(|it| it.refresh).map(|it| it.name.as_str().into()).collect()
    };
    let values = [
        (resource::DISPLACED, Some(displaced).filter(|it| it.texts().next().is_some())),
        (resource::REVISION, Some(Value::count(node.revision.get()))),
        (resource::REFRESHABLE, schema.resource_types().next().map(|_| refreshable())),
    ];
    let is_needed =
        schema.resource_types().next().is_some() || resource::exists(&node.cfg, "/files/");
    let known = values.into_iter().filter(|it| is_needed || it.0 == resource::DISPLACED);
    known.filter_map(|(path, value)| Some((Path::constant(path), value?))).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use kraken_engine::model::{
        dsc::Stamp,
        id::{ClusterId, Revision},
        manifest::{Extension, Manifest, MutationSpec, PathSpec, SeenBy, Type},
        object::{Labels, ObjectRef, Tenure},
        state::State,
        time::Millis,
    };

    use super::*;

    fn name(text: &str) -> Name {
        Name::new(text).unwrap()
    }

    /// Of module `power`, which does what a parent does.
    fn catalog() -> Catalog {
        let power = PathSpec::new("/power", Type::enum_of(["OFF", "ON"])).seen_by(SeenBy::Parent);
        let on = MutationSpec::new("On").context(Context::Parent).changes("/power", "OFF", "ON");
        let manifest = Manifest::new("power").extension(Extension::new("machine").path(power));
        Catalog::build(&[manifest.discovers("/power").mutation(on)]).unwrap()
    }

    /// A node that is to have power.
    fn node(ordinal: u32) -> Arc<Object> {
        let mut cfg = State::new();
        cfg.set(Path::new("/power").unwrap(), "ON".into()).unwrap();
        let key =
            ObjectRef { kind: name("node"), namespace: None, name: name(&format!("n{ordinal}")) };
        Arc::new(Object {
            uid: Uid::derive(ClusterId::new(1), Revision::new(1), ordinal),
            key,
            labels: Labels::new(),
            owner: None,
            created: Millis::ZERO,
            revision: Revision::new(1),
            generation: 1,
            deleting: false,
            frozen: None,
            cfg,
            on_delete: <_>::default(),
            tenure: Tenure::default(),
        })
    }

    #[test]
    fn who_does_what_a_parent_does_sees_it_though_its_module_came_since() {
        let (me, members) = (name("n1"), BTreeSet::new());
        let (member, machine) = (node(1), node(2));
        let [before, mut fleet] = [(); 2].map(|()| {
            let mut fleet = Fleet::new(me.clone(), Arc::new(catalog()));
            fleet.set_object(member.clone());
            fleet.set_object(machine.clone());
            fleet
        });
        let stamp = Stamp { ms: 1, counter: 0, writer: me.clone() };
        let runs = (Path::new("/modules/power/state").unwrap(), Some("RUN".into()));
        fleet.observe(member.uid, &stamp, vec![runs], Millis::new(1));

        let of_both = [Looker::Leader, Looker::Parent];
        for (fleet, shown) in [(&before, &of_both[..1]), (&fleet, &of_both[..])] {
            let members = Seen::new(fleet, &members);
            let known = || ObjectSnapshot::read(fleet, machine.uid, Some(&members)).unwrap();
            assert_eq!(known().lookers(&me, true), shown);
            assert_eq!(known().handed(Context::Parent, fleet, true).lookers, of_both);
            assert_eq!(known().handed(Context::Control, fleet, true).lookers, shown);
        }
    }
}
