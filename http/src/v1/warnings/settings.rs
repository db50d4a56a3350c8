//! Warnings about services, files and execs that are ignored, and about invalid stored values.

use kraken_engine::{
    fleet::sync::pace::{BULK, HEARTBEAT_LABEL, NORMAL},
    model::{id::Name, object::Object, resource::ResourceType, state::State},
    store::Store,
};
use kraken_manifest::validation::values;

use super::Finding;

/// Reports values that a write would refuse today. They come from earlier releases, rollbacks and
/// the configuration files of agents.
pub(super) fn invalid(store: &Store, object: &Object, found: &mut Vec<Finding>) {
    for (path, value) in object.cfg.iter() {
        if let Err(why) = values::check(store.catalog(), &object.key.kind, path, value) {
            found.push(Finding::new(path.as_str(), format!("{path}: {why}")));
        }
    }
    for (name, value) in &object.labels {
        let joined = (value.contains('=') && value.contains([',', ' ']))
            .then(|| format!("{value:?} is stored as one value; give each label separately"));
        let why = values::check_label(value).err().or(joined);
        found.extend(why.map(|why| Finding::new("labels", format!("label {name}: {why}"))));
        let is_pace = object.key.is_node() && name.as_str() == HEARTBEAT_LABEL;
        if is_pace && ![BULK, NORMAL].contains(&value.as_str()) {
            let text = format!("label {name}: {value:?} has no effect; use {BULK} or {NORMAL}");
            found.push(Finding::new("labels", text));
        }
    }
}

/// Reports resources whose module is stopped. The node keeps its last report of them.
pub(super) fn unchecked(store: &Store, object: &Object, found: &mut Vec<Finding>) {
    let cfg = &object.cfg;
    for module in names(cfg, "/modules/") {
        let path = format!("/modules/{module}/state");
        let stopped = store.manifests().get(module).filter(|_| cfg.text(&path) == Some("STOP"));
        let Some(ResourceType { name, .. }) = stopped.and_then(ResourceType::of_manifest) else {
            continue;
        };
        let effective = store.effective_cfg(object);
        if effective.as_ref().unwrap_or(cfg).starting_with(&format!("/{name}/")).next().is_some() {
            let text = format!(
                "/{name} are neither checked nor repaired while the module {module} is stopped; \
                 set {path} to RUN"
            );
            found.push(Finding::new(path, text));
        }
    }
}

/// The names directly below a prefix such as `/files/`.
pub(super) fn names<'a>(cfg: &'a State, prefix: &'a str) -> Vec<&'a str> {
    let paths = cfg.below(prefix).filter_map(|(rest, _)| rest.split('/').next());
    let mut names: Vec<&str> = paths.collect();
    names.dedup();
    names
}

/// The settings below one path, such as those of a service, and the findings about them.
pub(super) struct Section<'a> {
    pub(super) cfg: &'a State,
    /// With a slash at the end.
    pub(super) prefix: String,
    pub(super) found: &'a mut Vec<Finding>,
}

impl<'a> Section<'a> {
    pub(super) fn text(&self, key: &str) -> Option<&'a str> {
        self.cfg.text(&format!("{}{key}", self.prefix))
    }

    /// Whether a key is set to anything but an empty list.
    pub(super) fn has(&self, key: &str) -> bool {
        let value = self.cfg.get(&format!("{}{key}", self.prefix));
        value.is_some_and(|value| value.as_list().is_none_or(|items| !items.is_empty()))
    }

    pub(super) fn warn(&mut self, text: &str) {
        let text = format!("{} {text}", self.prefix.trim_end_matches('/'));
        self.found.push(Finding::new(&self.prefix, text));
    }

    /// Warns that a key has no effect, if it is set.
    pub(super) fn ignores(&mut self, key: &str, why: &str) {
        if self.has(key) {
            let path = format!("{}{key}", self.prefix);
            self.found.push(Finding::new(&path, format!("{path} has no effect: {why}")));
        }
    }
}

/// Reports the settings of services, files and execs that have no effect.
pub(super) fn ignored(store: &Store, object: &Object, found: &mut Vec<Finding>) {
    if !object.key.is_node() {
        return;
    }
    let cfg = &object.cfg;
    for name in
        names(cfg, "/modules/").into_iter().filter(|it| !store.manifests().contains_key(*it))
    {
        let mut section = Section { cfg, prefix: format!("/modules/{name}/"), found };
        section.ignores("state", &format!("there is no module {name}"));
    }
    for (top, states) in
        [("/services/", "RUN or STOP"), ("/files/", "PRESENT or ABSENT"), ("/execs/", "DONE")]
    {
        for name in names(cfg, top) {
            let mut section = Section { cfg, prefix: format!("{top}{name}/"), found };
            if let Err(why) = Name::new(name) {
                section.warn(&format!("has no effect: {why}"));
            }
            match (top, section.text("state")) {
                (_, None) => {
                    section.warn(&format!("has no effect without state; set it to {states}"));
                }
                ("/services/", Some("RUN")) => service(&mut section),
                ("/files/", Some("PRESENT")) if section.has("content") && section.has("secret") => {
                    section.warn("is not written: it has both content and secret; unset one");
                }
                ("/execs/", Some("DONE")) => exec(&mut section),
                ("/execs/", Some("PENDING")) => {
                    section.warn("does not run until its state is DONE");
                }
                _ => {}
            }
        }
    }
}

pub(super) fn service(section: &mut Section<'_>) {
    if section.text("command").is_none_or(str::is_empty) {
        section.warn("cannot start without command");
    }
    let probes = ["ready/exec", "ready/tcp", "ready/http"];
    if let Some(used) = probes.into_iter().find(|probe| section.has(probe)) {
        for probe in probes.into_iter().filter(|probe| *probe != used) {
            section.ignores(probe, &format!("{used} is used instead"));
        }
    } else {
        for key in ["ready/timeoutMs", "ready/intervalMs"] {
            section.ignores(key, "there is no probe; set ready/exec, ready/tcp or ready/http");
        }
    }
    let names_it = |it: &str| it.trim_matches('/') == section.prefix.trim_matches('/');
    let is_notified = || {
        let mut lists = section.cfg.iter().filter(|it| it.0.as_str().ends_with("/notifyReload"));
        lists.any(|it| it.1.texts().any(names_it))
    };
    let has_reload = section.has("reload/exec") || section.has("reload/signal");
    if has_reload && !section.has("watch/reload") && !section.has("reloadOn") && !is_notified() {
        for key in ["reload/exec", "reload/signal"] {
            section.ignores(key, "nothing triggers a reload; set watch/reload");
        }
    } else if section.has("reload/exec") {
        section.ignores("reload/signal", "reload/exec is used instead");
    }
    let cfg = section.cfg;
    for key in ["watch/reload", "watch/restart"] {
        let mut files = cfg.texts(&format!("{}{key}", section.prefix));
        if let Some(file) = files.find(|file| cfg.get(&format!("/files/{file}/state")).is_none()) {
            section.warn(&format!(
                "cannot watch {file:?}: {key} takes names below /files that have a state"
            ));
        }
    }
    environment(section, &["env/KRAKEN_NODE", "env/KRAKEN_SERVICE", "env/KRAKEN_RUN"]);
}

fn exec(section: &mut Section<'_>) {
    if !section.has("apply") && !section.has("check") {
        section.warn("has nothing to run; set apply");
    }
    environment(section, &["env/KRAKEN_NODE", "env/KRAKEN_EXEC"]);
}

fn environment(section: &mut Section<'_>, reserved: &[&str]) {
    for key in reserved {
        section.ignores(key, "Kraken sets this variable itself");
    }
    for name in names(section.cfg, &format!("{}secrets/", section.prefix)) {
        section.ignores(&format!("env/{name}"), &format!("secrets/{name} replaces it"));
    }
}
