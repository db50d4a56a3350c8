//! Warnings about settings of groups, flavours, quotas, tasks, machines and providers that have no
//! effect.

use kraken_engine::{
    model::{
        id::Name,
        manifest::NODE_KIND,
        object::{HOST_PATH, Object},
        path::Path,
        workload::{
            APPLICATION, CLUSTER, FLAVOUR, GROUP, MACHINE, METRIC, PROVIDER, QUOTA, SOLO, SYSTEM,
            TASK, key_of,
        },
    },
    store::Store,
};

use super::{
    Finding, Report, Write, selectors,
    settings::{self, Section},
};

/// The paths that the scheduler reads.
const PLACING: [&str; 3] = ["/constraints", "/metrics", "/onMembers"];

/// Checks the settings of one object.
pub(super) fn ineffective(store: &Store, object: &Object, found: &mut Vec<Finding>) {
    let mut check = Check { store, object, found };
    match store.workload_kind(&object.key) {
        Some(GROUP) => check.group(),
        Some(FLAVOUR) => check.flavour(),
        Some(QUOTA) => check.quota(),
        Some(TASK | SOLO) => {
            check.weights();
            check.process("");
        }
        Some(PROVIDER) => check.provider(),
        Some(MACHINE) if object.cfg.text("/access/module") == Some("qemu") => {
            check.unused(&["/zone", "/recreate"], "the module qemu does not use it");
        }
        _ => {}
    }
}

/// Reports new constraints of a task that has a host already.
pub(super) fn placed_tasks(write: &Write<'_>, report: &mut Report) {
    let placing = |task: &Object| {
        task.cfg.filtered(|path| PLACING.iter().any(|top| path.as_str().starts_with(top)))
    };
    for edit in write.edits {
        if let Some(task) = edit.after
            && matches!(write.after.workload_kind(&task.key), Some(TASK | SOLO))
            && task.host().is_some()
            && !placing(task).is_empty()
            && edit.before.map(placing) != Some(placing(task))
        {
            let text = "constraints, metrics and onMembers have no effect once it has a host; \
                        set host to move it";
            report.object(&task.key, text.to_owned());
        }
    }
}

struct Check<'a> {
    store: &'a Store,
    object: &'a Object,
    found: &'a mut Vec<Finding>,
}

impl Check<'_> {
    /// Reports those of the paths that are set.
    fn unused(&mut self, paths: &[&str], why: &str) {
        for path in paths {
            if Path::new(path).is_ok_and(|top| self.object.cfg.under(&top).next().is_some()) {
                let text = format!("{} has no effect: {why}", path.trim_start_matches('/'));
                self.found.push(Finding::new(*path, text));
            }
        }
    }

    /// Reports a path that names an object that does not exist.
    fn reference(&mut self, path: &str, kind: &str, name: &str) {
        let system = Name::constant(SYSTEM);
        let exists = [self.object.key.namespace.as_ref(), Some(&system)]
            .into_iter()
            .filter_map(|namespace| key_of(kind, namespace, name))
            .any(|key| self.store.find(&key).is_some());
        if !exists && self.store.shows_all() {
            self.unused(&[path], &format!("there is no {kind} {name}"));
        }
    }

    fn weights(&mut self) {
        for (name, _) in self.object.cfg.below("/metrics/") {
            self.reference(&format!("/metrics/{name}"), METRIC, name);
        }
    }

    fn process(&mut self, top: &str) {
        let cfg = &self.object.cfg;
        // Flavours may supply what a template lacks.
        if cfg.get("/flavours").is_none() {
            settings::service(&mut Section { cfg, prefix: format!("{top}/"), found: self.found });
        }
        let paths = ["exec", "tcp", "http"].map(|probe| format!("{top}/health/{probe}"));
        for path in paths.iter().filter(|path| cfg.get(path).is_some()).skip(1) {
            self.unused(&[path], "only the first of exec, tcp and http is checked");
        }
    }

    fn group(&mut self) {
        let cfg = &self.object.cfg;
        let Some(kind) = cfg.text("/template/kind") else {
            let unread = cfg.iter().map(|(path, _)| path.as_str()).filter(|path| {
                !matches!(*path, "/members" | "/size" | "/target" | "/specDigest" | "/specRevision")
            });
            return self.unused(&unread.collect::<Vec<_>>(), "the group has no template");
        };
        let catalog = Name::new(kind).ok().and_then(|kind| self.store.catalog().kind(&kind));
        let has_host =
            catalog.is_some_and(|it| it.schema.rule_at(&Path::constant(HOST_PATH)).is_some());
        if has_host && cfg.get("/template/cfg/host").is_none() {
            self.weights();
            self.spread();
        } else {
            let why = "the group does not choose nodes for its replicas";
            self.unused(&PLACING, why);
            self.unused(&["/spread", "/unreachableMs"], why);
        }
        if kind != MACHINE {
            self.unused(&["/orphans", "/replaced"], "it applies to machines only");
        }
        if matches!(kind, GROUP | APPLICATION) {
            let why = format!("each {kind} heals itself; set it in template/cfg");
            self.unused(&["/graceMs", "/triesMax", "/maxUnhealthy"], &why);
        }
        if catalog.is_some_and(|it| it.singleton.is_some()) {
            self.unused(&["/replace"], "a singleton always stops before its successor starts");
        }
        if matches!(kind, TASK | SOLO) {
            self.process("/template/cfg");
        }
        self.sizes();
    }

    fn spread(&mut self) {
        for label in self.object.cfg.texts("/spread").filter(|_| self.store.shows_all()) {
            if self.store.of_kind(NODE_KIND).all(|node| node.label(label).is_none()) {
                let text = format!("spread over {label} has no effect: no node has that label");
                self.found.push(Finding::new("/spread", text));
            }
        }
    }

    fn sizes(&mut self) {
        let cfg = &self.object.cfg;
        if let Some(metric) = cfg.text("/track/metric") {
            self.reference("/track/metric", METRIC, metric);
            // Until there is a target, it is the size to start with.
            if cfg.get("/target").is_some() {
                self.unused(&["/size"], "the size follows track/metric; use sizeMin and sizeMax");
            }
        }
        let bounds = cfg.count("/sizeMin").unwrap_or(0)..=cfg.count("/sizeMax").unwrap_or(u64::MAX);
        for (rest, _) in cfg.below("/schedule/") {
            let path = format!("/schedule/{rest}");
            if cfg.count(&path).is_some_and(|size| !bounds.contains(&size)) {
                let text = format!("schedule/{rest} is not reached: sizeMin and sizeMax limit it");
                self.found.push(Finding::new(path, text));
            }
        }
    }

    fn flavour(&mut self) {
        let key = &self.object.key;
        let mut groups = self.store.of_kind(GROUP).filter(|it| it.key.namespace == key.namespace);
        if self.store.shows_all()
            && !groups.any(|it| it.cfg.texts("/flavours").any(|name| name == key.name.as_str()))
        {
            let text = "it has no effect until a group of its namespace lists it in flavours";
            self.found.push(Finding::new("/", text));
        }
    }

    fn quota(&mut self) {
        let (Object { key, cfg, .. }, store) = (self.object, self.store);
        for (name, _) in cfg.below("/providers/") {
            self.reference(&format!("/providers/{name}"), PROVIDER, name);
        }
        for (name, _) in cfg.below("/kinds/") {
            let kind = Name::new(name).ok().and_then(|kind| store.catalog().kind(&kind));
            if kind.is_some_and(|it| !it.namespaced) {
                self.unused(&[&format!("/kinds/{name}")], "objects of that kind have no namespace");
            }
        }
        for (path, kind) in [("/nodes", NODE_KIND), ("/clusters", CLUSTER)] {
            let selector = cfg.text(path).and_then(|text| text.parse().ok());
            let text = selector.and_then(|it| selectors::check(store, Some(kind), &it));
            self.found.extend(text.map(|text| Finding::new(path, text)));
        }
        let Some(user) = cfg.text("/user") else { return };
        let other = store.of_kind(TASK).chain(store.of_kind(SOLO)).find(|it| {
            it.key.namespace.as_ref() == Some(&key.name) && it.cfg.text("/user") != Some(user)
        });
        self.found.extend(other.map(|task| {
            let text = format!("user has no effect on existing tasks, such as {}", task.key.name);
            Finding::new("/user", text)
        }));
    }

    fn provider(&mut self) {
        if self.object.cfg.text("/module") == Some("qemu") {
            let paths = ["/command", "/secret", "/zones", "/missingMs"];
            self.unused(&paths, "the module qemu does not use it");
        }
        if self.object.cfg.text("/module").is_some_and(|it| it != "command") {
            self.unused(&["/lookup"], "it applies to the module command only");
        }
    }
}
