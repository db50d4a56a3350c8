//! The nodes of a cluster, and the pods and data that each would take with it.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use kraken_engine::model::workload::resource::{items, text};
use serde_json::{Value as Json, json};

use crate::platforms::kubernetes::api::{Api, Error, JSON};

const HOSTNAME: &str = "kubernetes.io/hostname";
/// The folders that hold no data of pods, and those in which daemons keep their node's own state.
const SYSTEM_FOLDERS: [&str; 6] = ["/dev", "/etc", "/proc", "/run", "/sys", "/var/run"];
const DAEMON_FOLDERS: [&str; 4] = ["/lib", "/opt/cni", "/usr", "/var"];
const CONTROL_PLANE: [&str; 2] =
    ["node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master"];
/// The annotations that keep autoscalers from removing a node.
const PINS: [(&str, &str); 3] = [
    ("cluster-autoscaler.kubernetes.io/safe-to-evict", "false"),
    ("cluster-autoscaler.kubernetes.io/scale-down-disabled", "true"),
    ("karpenter.sh/do-not-disrupt", "true"),
];

#[derive(Default)]
pub(super) struct Workloads {
    pub(super) nodes: Vec<Json>,
    /// The pods that end with their node, by its name.
    pods: BTreeMap<String, Vec<Json>>,
    /// The nodes whose pods use a claim, by its namespace and name.
    claims: BTreeMap<[String; 2], BTreeSet<String>>,
    /// Descriptions of the data on the disks of a node, by its name.
    data: BTreeMap<String, Vec<String>>,
}

pub(super) fn name(object: &Json) -> &str {
    text(&object["metadata"]["name"])
}

pub(super) fn describe_pod(pod: &Json) -> String {
    format!("pod {}/{}", text(&pod["metadata"]["namespace"]), name(pod))
}

fn controller(pod: &Json) -> Option<&str> {
    let mut owners = items(&pod["metadata"]["ownerReferences"]);
    owners.find(|it| it["controller"] == true).map(|it| text(&it["kind"]))
}

fn is_daemon(pod: &Json) -> bool {
    matches!(controller(pod), Some("DaemonSet" | "Node"))
}

/// Whether its controller replaces it without losing work. That is not so for a Job.
fn is_evictable(pod: &Json) -> bool {
    matches!(controller(pod), Some("ReplicaSet" | "StatefulSet" | "ReplicationController"))
        && pin(pod).is_none()
}

/// The label or annotation by which a node or a pod must stay.
pub(super) fn pin(object: &Json) -> Option<&'static str> {
    let meta = &object["metadata"];
    let role = CONTROL_PLANE.into_iter().find(|it| meta["labels"][it].is_string());
    role.or_else(|| PINS.into_iter().find(|it| meta["annotations"][it.0] == it.1).map(|it| it.0))
}

/// The folders of its node in which a pod may keep data. Those of the cluster's own components hold
/// only the state of that node.
fn data_folders(pod: &Json) -> impl Iterator<Item = &str> {
    let spec = &pod["spec"];
    let holds_data = move |volume: &&Json| {
        let mut mounts = items(&spec["containers"]).flat_map(|it| items(&it["volumeMounts"]));
        pod["metadata"]["namespace"] != "kube-system"
            && matches!(text(&volume["hostPath"]["type"]), "" | "Directory" | "DirectoryOrCreate")
            && mounts.any(|it| it["name"] == volume["name"] && it["readOnly"] != true)
    };
    let paths = items(&spec["volumes"]).filter(holds_data);
    paths.filter_map(|it| it["hostPath"]["path"].as_str()).filter(move |path| {
        let of_daemon = DAEMON_FOLDERS.iter().filter(|_| is_daemon(pod));
        !SYSTEM_FOLDERS.iter().chain(of_daemon).any(|it| Path::new(path).starts_with(it))
    })
}

impl Workloads {
    pub(super) async fn read(api: &Api) -> Result<Self, Error> {
        let mut all = Self::default();
        api.each("/api/v1/nodes", JSON, |it| all.nodes.push(it.clone())).await?;
        api.each("/api/v1/pods", JSON, |it| all.add_pod(it)).await?;
        api.each("/api/v1/persistentvolumes", JSON, |it| all.add_volume(it)).await?;
        Ok(all)
    }

    fn add_pod(&mut self, pod: &Json) {
        let Some(node) = pod["spec"]["nodeName"].as_str() else { return };
        let volumes = items(&pod["spec"]["volumes"]);
        for claim in volumes.filter_map(|it| it["persistentVolumeClaim"]["claimName"].as_str()) {
            let key = [text(&pod["metadata"]["namespace"]), claim].map(str::to_owned);
            self.claims.entry(key).or_default().insert(node.to_owned());
        }
        if matches!(text(&pod["status"]["phase"]), "Succeeded" | "Failed") {
            return;
        }
        let folders = data_folders(pod).map(|it| format!("folder {it} of {}", describe_pod(pod)));
        self.data.entry(node.to_owned()).or_default().extend(folders);
        if !is_daemon(pod) {
            self.pods
                .entry(node.to_owned())
                .or_default()
                .push(json!({ "metadata": pod["metadata"] }));
        }
    }

    /// Adds a claimed volume to the nodes that its affinity names. A local one without such a name
    /// is where its pods are, or else it may be anywhere.
    fn add_volume(&mut self, volume: &Json) {
        let (spec, mut description) = (&volume["spec"], format!("volume {}", name(volume)));
        if !spec["claimRef"].is_object() {
            return;
        }
        let terms = items(&spec["nodeAffinity"]["required"]["nodeSelectorTerms"]);
        let rules: Vec<&Json> = terms
            .flat_map(|it| items(&it["matchExpressions"]).chain(items(&it["matchFields"])))
            .filter(|it| it["operator"] == "In")
            .collect();
        let is_named = |node: &&Json| {
            let mut values = rules.iter().flat_map(|it| items(&it["values"]));
            values.any(|it| it == name(node) || *it == node["metadata"]["labels"][HOSTNAME])
        };
        let mut hosts: Vec<&str> = self.nodes.iter().filter(is_named).map(name).collect();
        // The host that a rule names may be gone.
        if hosts.is_empty()
            && (spec["local"].is_object() || spec["hostPath"].is_object())
            && rules.iter().all(|it| it["key"] != HOSTNAME && it["key"] != "metadata.name")
        {
            let claim = ["namespace", "name"].map(|key| text(&spec["claimRef"][key]).to_owned());
            hosts.extend(self.claims.get(&claim).into_iter().flatten().map(String::as_str));
            if hosts.is_empty() {
                description.push_str(", or may have it: no pod or affinity names its node");
                hosts.extend(self.nodes.iter().map(name));
            }
        }
        for host in hosts {
            self.data.entry(host.to_owned()).or_default().push(description.clone());
        }
    }

    /// The nodes that have one of a server's addresses or names.
    pub(super) fn nodes_of(&self, addresses: &[String]) -> Vec<&Json> {
        let matches = |node: &&Json| {
            let known = items(&node["status"]["addresses"]).map(|it| text(&it["address"]));
            known.chain([name(node)]).any(|it| addresses.iter().any(|own| own == it))
        };
        self.nodes.iter().filter(matches).collect()
    }

    pub(super) fn pods_on(&self, node: &Json) -> &[Json] {
        self.pods.get(name(node)).map_or(&[], Vec::as_slice)
    }

    /// What would be lost with a node, and cannot be moved.
    pub(super) fn lasting_work(&self, node: &Json) -> Vec<String> {
        let pods = self.pods_on(node).iter().filter(|it| !is_evictable(it));
        let data = self.data.get(name(node)).into_iter().flatten().cloned();
        pin(node).map(str::to_owned).into_iter().chain(data).chain(pods.map(describe_pod)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The nodes that keep data, given a pod on `a` with a volume, and a claimed volume.
    fn keepers(of_pod: &Json, mut spec: Json) -> String {
        let nodes = ["a", "b"].map(|it| json!({ "metadata": { "name": it } })).into();
        let mut all = Workloads { nodes, ..Workloads::default() };
        let owners = json!([{ "kind": "StatefulSet", "controller": true }]);
        all.add_pod(&json!({
            "metadata": { "namespace": "n", "ownerReferences": owners },
            "spec": {
                "nodeName": "a", "volumes": [of_pod], "containers": [{ "volumeMounts": [{}] }],
            },
        }));
        spec["claimRef"] = json!({ "namespace": "n", "name": "c" });
        all.add_volume(&json!({ "spec": spec }));
        all.nodes.iter().filter(|it| !all.lasting_work(it).is_empty()).map(name).collect()
    }

    #[test]
    fn data_keeps_each_node_on_which_it_may_be() {
        let claim = json!({ "persistentVolumeClaim": { "claimName": "c" } });
        let folder = |path| json!({ "hostPath": { "path": path } });
        let bound = |kind: &str, key: &str, value: &str| {
            let rule = json!({ "key": key, "operator": "In", "values": [value] });
            let required = json!({ "nodeSelectorTerms": [{ "matchExpressions": [rule] }] });
            json!({ kind: {}, "nodeAffinity": { "required": required } })
        };
        for (of_pod, spec, expected) in [
            (&claim, folder("/data"), "a"),
            (&json!({}), folder("/data"), "ab"),
            (&json!({}), bound("local", HOSTNAME, "b"), "b"),
            (&json!({}), bound("local", HOSTNAME, "gone"), ""),
            (&json!({}), bound("local", "disk", "ssd"), "ab"),
            (&json!({}), bound("csi", "topology.topolvm.io/node", "b"), "b"),
            (&claim, bound("csi", "topology.kubernetes.io/zone", "west"), ""),
            (&folder("/data"), json!({}), "a"),
            (&folder("/etc/localtime"), json!({}), ""),
        ] {
            assert_eq!(keepers(of_pod, spec.clone()), expected, "{of_pod} {spec}");
        }
    }
}
