//! What the driver reads of an object for a decision: shared, so that reading ten thousand is
//! cheap.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kraken_engine::{
    fleet::{
        Fleet,
        route::{Seen, parent_lookers},
    },
    model::{
        dsc::Dsc,
        id::{Name, Uid},
        mutation::Context,
        object::Object,
        path::Path,
        predicate::On,
        time::Millis,
        value::Value,
        workload::METRIC,
    },
    plan::{
        catalog::Catalog,
        singleton::Lease,
        view::{Related, Subject},
    },
};

use crate::module::{Looker, ObjectView};

/// An object as the node knows it now.
#[derive(Debug, Clone)]
pub(crate) struct ObjectSnapshot {
    pub(crate) object: Arc<Object>,
    pub(crate) dsc: Arc<Dsc>,
    related: RelatedValues,
    /// How long this node may go on with it, where it hosts it.
    lease: Lease,
    /// Whether this node looks at what a parent sees of it.
    looks_as_parent: bool,
}

/// Objects as the node knows them at one moment, in order of uid; `None`: gone.
#[derive(Debug, Default)]
pub(super) struct Snapshot {
    pub(super) objects: Vec<(Uid, Option<ObjectSnapshot>)>,
    pub(super) catalog: Arc<Catalog>,
}

impl Snapshot {
    /// Reads objects. `members`: those that are attached here; `None` on a leaf.
    pub(crate) fn read(
        fleet: &Fleet,
        uids: BTreeSet<Uid>,
        members: Option<&BTreeSet<Name>>,
        now: Millis,
    ) -> Self {
        let members = members.map(|members| Seen::new(fleet, members));
        let read = |uid| (uid, ObjectSnapshot::read(fleet, uid, members.as_ref(), now));
        let objects = uids.into_iter().map(read).collect();
        Self { objects, catalog: fleet.catalog().clone() }
    }

    /// One of them, where it is there.
    pub(crate) fn known(&self, uid: Uid) -> Option<&ObjectSnapshot> {
        let place = self.objects.binary_search_by_key(&uid, |(uid, _)| *uid).ok()?;
        self.objects.get(place)?.1.as_ref()
    }
}

/// The values of related objects that the object's predicates name.
#[derive(Debug, Clone, Default)]
struct RelatedValues(BTreeMap<(On, Path), Value>);

impl Related for RelatedValues {
    fn value(&self, _: &Object, on: &On, path: &Path) -> Option<Value> {
        self.0.get(&(on.clone(), path.clone())).cloned()
    }
}

impl ObjectSnapshot {
    /// An object as an order shows it; what predicates name elsewhere was judged already.
    pub(crate) fn of(object: Arc<Object>, dsc: Dsc) -> Self {
        let (related, dsc) = (RelatedValues::default(), Arc::new(dsc));
        Self { object, dsc, related, lease: Lease::Unbound, looks_as_parent: false }
    }

    /// Reads an object; `None`: gone.
    fn read(fleet: &Fleet, uid: Uid, members: Option<&Seen<'_>>, now: Millis) -> Option<Self> {
        let object = fleet.object(uid)?.clone();
        let related = related(fleet, &object, now);
        let looks_as_parent = looks_as_parent(fleet, &object, members);
        let lease = fleet.lease_of(&object, now);
        Some(Self { dsc: fleet.dsc(uid), related, lease, looks_as_parent, object })
    }

    pub(crate) fn subject<'a>(&'a self, catalog: &'a Catalog, not_before: Millis) -> Subject<'a> {
        Subject {
            object: &self.object,
            dsc: &self.dsc,
            catalog,
            related: &self.related,
            not_before,
            lease: Lease::Unbound,
        }
    }

    /// The same as its host decides about it.
    pub(crate) fn subject_of_host<'a>(&'a self, catalog: &'a Catalog) -> Subject<'a> {
        Subject { lease: self.lease, ..self.subject(catalog, Millis::ZERO) }
    }

    /// Whether a node hosts the object, and so decides its own lane.
    pub(crate) fn is_hosted_by(&self, node: &Name) -> bool {
        self.object.is_hosted_by(node)
    }

    /// Whether the quorum's lane has, or had, something to decide for the object.
    pub(crate) fn concerns_quorum(&self, catalog: &Catalog) -> bool {
        let Some(kind) = catalog.kind(&self.object.key.kind) else { return false };
        let concerns = |path: &Path| {
            let rule = kind.schema.rule_at(path);
            rule.is_some_and(|rule| rule.concerns_quorum)
        };
        let is_of_steward = kind.schema.is_workload() && self.object.key.kind.as_str() != METRIC;
        self.object.cfg.iter().any(|(path, _)| concerns(path))
            || !is_of_steward && self.dsc.value("/engine/quorum/phase").is_some()
    }

    /// For whom a node looks at the object.
    pub(crate) fn lookers(&self, node: &Name, leads: bool, catalog: &Catalog) -> &'static [Looker] {
        let concerns = (leads || self.looks_as_parent) && self.concerns_quorum(catalog);
        let host = self.is_hosted_by(node);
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
        &self,
        context: Context,
        node: &Name,
        leads: bool,
        catalog: &Catalog,
    ) -> Arc<ObjectView> {
        let looks_as_parent = self.looks_as_parent || context == Context::Parent;
        let handed = Self { looks_as_parent, ..self.clone() };
        handed.view(catalog, handed.lookers(node, leads, catalog))
    }

    /// The object as modules see it.
    pub(crate) fn view(&self, catalog: &Catalog, lookers: &'static [Looker]) -> Arc<ObjectView> {
        let kind = catalog.kind(&self.object.key.kind);
        let shown = |path: &Path| {
            kind.and_then(|kind| kraken_engine::plan::view::seen(kind, &self.dsc, path)).cloned()
        };
        let dsc = self.dsc.iter().filter_map(|(path, _)| Some((path.clone(), shown(path)?)));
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

/// The values that predicates on other objects name, as they are known here now.
fn related(fleet: &Fleet, object: &Object, now: Millis) -> RelatedValues {
    let Some(kind) = fleet.catalog().kind(&object.key.kind) else {
        return RelatedValues::default();
    };
    let named = kind.elsewhere.iter().filter_map(|(on, path)| {
        let value = fleet.related_value(object, on, path, now)?;
        Some(((on.clone(), path.clone()), value))
    });
    RelatedValues(named.collect())
}

#[cfg(test)]
mod tests {
    use kraken_engine::model::{
        dsc::Stamp,
        id::{ClusterId, Revision},
        manifest::{Extension, Manifest, MutationSpec, PathSpec, SeenBy, Type},
        object::{Labels, ObjectRef, Tenure},
        state::State,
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
        let mut fleet = Fleet::new(me.clone(), Arc::new(catalog()));
        let (member, machine) = (node(1), node(2));
        for object in [&member, &machine] {
            fleet.set_object(object.clone());
        }
        let read = |fleet: &Fleet| {
            Snapshot::read(fleet, BTreeSet::from([machine.uid]), Some(&members), Millis::ZERO)
        };
        let before = read(&fleet);
        let stamp = Stamp { ms: 1, counter: 0, writer: me.clone() };
        let runs = (Path::new("/modules/power/state").unwrap(), Some("RUN".into()));
        fleet.observe(member.uid, &stamp, vec![runs], Millis::new(1));
        let since = read(&fleet);

        let of_both = [Looker::Leader, Looker::Parent];
        for (snapshot, shown) in [(&before, &of_both[..1]), (&since, &of_both[..])] {
            let (known, catalog) = (snapshot.known(machine.uid).unwrap(), &snapshot.catalog);
            assert_eq!(known.lookers(&me, true, catalog), shown);
            assert_eq!(known.handed(Context::Parent, &me, true, catalog).lookers, of_both);
            assert_eq!(known.handed(Context::Control, &me, true, catalog).lookers, shown);
        }
    }
}
