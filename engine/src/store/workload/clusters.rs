//! The life of a Kubernetes cluster: creation by a provider, and deletion once it is empty.

use std::collections::BTreeSet;

use super::{
    Fault,
    checks::{ensure, require},
    spec::Wishes,
    template::digest,
};
use crate::{
    model::{
        command::Refusal,
        id::{Name, Uid},
        object::{Labels, Object, ObjectRef},
        state::State,
        workload::{
            CLUSTER, MACHINE, MARKS, PART_LABEL, PLACEMENT, PROVIDER, SERVES, SKIP_DRAIN,
            TEMPLATE_DIGEST, TOSCA, key_of, provider::OF_CLUSTERS, site_of,
        },
    },
    store::txn::Staged,
};

impl Staged<'_> {
    pub(super) fn check_cluster(&self, cluster: &Object) -> Result<(), Fault> {
        let (cfg, before) = (&cluster.cfg, self.store.objects.get(&cluster.uid).map(|it| &it.cfg));
        Wishes::read(cfg)?;
        let is_created = cfg.get(TOSCA).is_some();
        ensure(
            before.is_none_or(|it| it.get(TOSCA).is_some() == is_created),
            TOSCA,
            "it cannot be added to or removed from a cluster that exists",
        )?;
        if !is_created {
            for path in ["/provider", "/constraints/labels", "/constraints/metrics", SKIP_DRAIN] {
                ensure(cfg.get(path).is_none(), path, "it needs tosca")?;
            }
            return require(cfg, "/secret");
        }
        super::checks::check_stem(cluster.key.name.as_str(), "name")?;
        let Some(name) = cfg.text("/provider") else { return Ok(()) };
        let provider = key_of(PROVIDER, None, name).and_then(|key| self.named(&key));
        ensure(
            provider.is_some_and(|it| it.cfg.text("/module") == Some(OF_CLUSTERS)),
            "/provider",
            "name a provider with module im; see kraken get provider",
        )?;
        let (was_placed, served) = (
            before.is_some_and(|it| it.get("/provider").is_some()),
            provider.and_then(|it| it.cfg.text(SERVES)),
        );
        let namespace = cluster.key.namespace.as_ref().map(Name::as_str);
        ensure(
            was_placed || served.is_none() || served == namespace,
            "/provider",
            "it serves another namespace",
        )?;
        ensure(
            before.and_then(|it| it.text("/provider")).is_none_or(|held| held == name),
            "/provider",
            "a cluster cannot move to another provider; create a new cluster",
        )
    }

    /// Whether an object is a cluster whose deletion must wait for applications to leave.
    pub(in crate::store) fn is_occupied_cluster(&self, object: &Object) -> bool {
        self.store.workload_kind(&object.key) == Some(CLUSTER)
            && self
                .all_of(PLACEMENT, None)
                .any(|it| site_of(PLACEMENT, &it.cfg).as_ref() == Some(&object.key))
    }

    /// The servers of a cluster go only with it, after its applications have left.
    pub(in crate::store) fn check_not_infrastructure(
        &self,
        object: &Object,
    ) -> Result<(), Refusal> {
        let is_part = self.store.workload_kind(&object.key) == Some(MACHINE)
            && object.cfg.get(TOSCA).is_some()
            && object.label(PART_LABEL).is_some();
        let Some(cluster) = object.owner.and_then(|uid| self.current(uid)).filter(|_| is_part)
        else {
            return Ok(());
        };
        let why = format_args!("it holds the servers of {}; delete that", cluster.key);
        ensure(object.deleting, "name", why).map_err(super::refuse(object))
    }

    /// The labels that the machine of a created cluster has besides its mark: its own and the
    /// cluster's, so that a freeze or protection of either holds its servers.
    pub(super) fn shared_labels(&self, owner: Uid, part: &Object) -> Labels {
        let is_cluster = |it: &&Object| it.key.kind.as_str() == CLUSTER;
        let Some(cluster) = self.current(owner).filter(is_cluster) else { return Labels::new() };
        let (mut labels, before) = (part.labels.clone(), self.store.objects.get(&owner));
        labels.retain(|name, _| before.is_none_or(|it| !it.labels.contains_key(name)));
        labels.extend(cluster.labels.clone());
        labels.retain(|name, _| !MARKS.contains(&name.as_str()));
        labels
    }

    /// Refuses to begin the deletion of a created cluster whose servers are protected.
    pub(in crate::store) fn check_servers_may_go(&self, object: &Object) -> Result<(), Refusal> {
        let is_created = self.store.workload_kind(&object.key) == Some(CLUSTER)
            && object.cfg.get(TOSCA).is_some();
        let is_protected = || {
            let parts = self.store.owned_by(object.uid).map(AsRef::as_ref);
            parts.chain([object]).any(Object::is_protected)
        };
        let why = "its servers would be destroyed; remove that label from the cluster and its \
                   machine first";
        ensure(!is_created || object.deleting || !is_protected(), "labels.protect", why)
            .map_err(super::refuse(object))
    }

    /// Continues the deletion of the clusters from which this write removes a placement.
    pub(super) fn delete_vacated_clusters(&mut self) -> Result<(), Refusal> {
        let removed = self.touched.iter().filter(|(_, after)| after.is_none());
        let clusters: BTreeSet<Uid> = removed
            .filter_map(|(uid, _)| self.store.objects.get(uid))
            .filter(|it| self.store.workload_kind(&it.key) == Some(PLACEMENT))
            .filter_map(|it| self.named(&site_of(PLACEMENT, &it.cfg)?))
            .filter(|site| site.deleting && !site.key.is_node())
            .map(|cluster| cluster.uid)
            .collect();
        clusters.into_iter().try_for_each(|uid| self.delete(uid, false))
    }
}

/// The machine that stands for all servers of a created cluster. A new template changes its
/// `params`, which makes the provider update it.
pub(super) fn infrastructure(cluster: &Object) -> Option<(ObjectRef, Labels, State)> {
    let (key, template, mut cfg) = (&cluster.key, cluster.cfg.get(TOSCA)?, State::new());
    cfg.put("/provider", Some(cluster.cfg.get("/provider")?.clone()));
    cfg.put(TEMPLATE_DIGEST, Some(digest(template).into()));
    cfg.put(TOSCA, Some(template.clone()));
    cfg.put(SKIP_DRAIN, cluster.cfg.get(SKIP_DRAIN).cloned());
    let labels = [(Name::constant(PART_LABEL), key.name.to_string())].into();
    Some((key_of(MACHINE, key.namespace.as_ref(), &format!("{}-infra", key.name))?, labels, cfg))
}
