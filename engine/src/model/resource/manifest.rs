//! The paths and mutations that follow from the declaration of a resource type.

use std::time::Duration;

use super::{
    ADOPTED, BATCHED_MAX, DERIVED, LEAVING, NOTIFY_KEYS, OBSERVED, RESOURCE_EXTENSION,
    ResourceType, UNDONE, URGENT, WATCH_KEYS,
};
use crate::model::{
    expression::{DIALECT, FOR_EACH, WHEN, dialects},
    manifest::{Extension, From, Manifest, MutationSpec, PathSpec, SetBy, To, Type},
    template::CONTEXT,
};

/// The keys that every type has besides its settings.
const RESERVED: &str = "state spec drift error after onLeave notify notifyReload restartOn \
    reloadOn context secrets released when forEach dialect";

impl ResourceType {
    fn path(&self, key: &str) -> String {
        format!("/{}/*/{key}", self.name)
    }

    fn input(&self, key: &str, of: Type, doc: &str) -> PathSpec {
        PathSpec::input(&self.path(key), of).doc(doc)
    }

    fn derived(&self, key: &str, of: Type, doc: &str) -> PathSpec {
        self.input(key, of, doc).set_by(SetBy::Nobody)
    }

    /// The type that a manifest declares, if it declares a valid one.
    pub fn of_manifest(manifest: &Manifest) -> Option<Self> {
        let of = manifest.extensions.iter().find_map(|it| it.resource.as_deref())?;
        of.of_module(&manifest.module).ok()
    }

    /// Checks it, and names the module that declares it.
    pub(crate) fn of_module(&self, module: &str) -> Result<Self, String> {
        self.check().map(|()| Self { module: module.to_owned(), ..self.clone() })
    }

    /// Refuses a declaration that cannot work.
    pub fn check(&self) -> Result<(), String> {
        if !(1..=BATCHED_MAX).contains(&self.parallel) {
            return Err(format!("parallel must be from 1 to {BATCHED_MAX}"));
        }
        if self.states[0] == self.states[1] || self.poll_ms == 0 {
            return Err("it needs two different states, and a pollMs above 0".to_owned());
        }
        for (key, setting) in &self.settings {
            if key.starts_with(DERIVED) || RESERVED.split(' ').any(|it| it == key) {
                return Err(format!("every resource has the key {key}; rename that setting"));
            }
            if setting.template && (setting.value_type != Type::Text || !setting.code) {
                return Err(format!("{key} is a template, so it must be text, and code"));
            }
            if setting.identity && (setting.secret || setting.template) {
                return Err(format!(
                    "{key} is the identity, which can be neither secret nor a template"
                ));
            }
        }
        Ok(())
    }

    /// The declaration and the paths that all types share, for a module with mutations of its own.
    pub fn extension(&self) -> Extension {
        let mut bare = self.clone();
        bare.settings.values_mut().for_each(|it| it.doc.clear());
        bare.module.clear();
        let [restart, reload] = NOTIFY_KEYS.map(|it| it.0);
        let mut paths = vec![
            self.derived(OBSERVED, Type::Bool, "Whether it is only observed.").code(),
            self.derived(LEAVING, Type::Bool, "Whether it is no longer declared."),
            self.derived(UNDONE, Type::Texts, "A revision, and the settings that it takes back."),
            self.input(WHEN, Type::Text, "A condition; nodes where it is false do not have it.")
                .code(),
            self.input(FOR_EACH, Type::Text, "A list; there is one instance for each item.").code(),
            self.input(DIALECT, dialects(), "The dialect of its templates and expressions.").code(),
        ];
        if !self.process || self.refresh {
            paths.push(self.input(restart, Type::Texts, "What its change restarts.").code());
            paths.push(self.input(reload, Type::Texts, "What its change reloads.").code());
        }
        if !self.irreversible {
            let choices = Type::enum_of(["KEEP", "REMOVE", "RESTORE"]);
            let doc = "What happens when it is no longer declared.";
            paths.push(self.input("onLeave", choices, doc).code());
        }
        Extension { paths, resource: Some(Box::new(bare)), ..Extension::new(RESOURCE_EXTENSION) }
    }

    /// The manifest of a module that consists of this type.
    pub fn manifest(&self) -> Manifest {
        let (state, spec) = (self.path("state"), self.path("spec"));
        let fact = |key, of, doc| PathSpec::fact(&self.path(key), of).doc(doc);
        let settings = self.setting_paths();
        let inputs = ["state", LEAVING, UNDONE].map(|key| self.path(key));
        let inputs = settings.iter().map(|it| &it.path).chain(&inputs).map(String::as_str);
        let mut reported = vec![
            PathSpec::new(&state, Type::Enum(self.states.to_vec()))
                .doc(&format!("{} by default.", self.states[0]))
                .code(),
            fact("spec", Type::Text, "The digest of its settings, or OUTDATED.")
                .digest_of(&inputs.collect::<Vec<_>>()),
        ];
        for goal in reported.iter_mut().filter(|_| self.process || self.refresh) {
            // A process ends by itself: that is no fight with another tool.
            goal.flaps_max = Some(u32::MAX);
        }
        reported.push(fact("drift", Type::Text, "How it differs."));
        reported.push(fact("error", Type::Text, "Why it cannot be observed."));
        let signals = [
            (self.recover, URGENT, "Whether it has work that cannot wait."),
            (self.refresh, ADOPTED, "Whether it existed before Kraken managed it."),
        ];
        let signals = signals.into_iter().filter(|it| it.0);
        let signals: Vec<_> =
            signals.map(|(_, key, doc)| fact(key, Type::Bool, doc).flaps_max(u32::MAX)).collect();
        let discovers = reported.iter().chain(&signals).map(|it| it.path.clone()).collect();

        let mut own = Extension { name: self.name.clone(), ..super::extension(&self.name) };
        own.paths.extend(settings.into_iter().chain(reported));
        let mut shared = self.extension();
        shared.paths.extend(signals);
        let step = |name| MutationSpec::new(name).timeout(Duration::from_millis(self.timeout_ms));
        let apply =
            step("Apply").changes(&state, From::Any, To::Cfg).changes(&spec, From::Any, To::Cfg);
        let recover =
            self.recover.then(|| step("Recover").changes(&self.path(URGENT), true, false));
        Manifest {
            extensions: vec![own, shared],
            mutations: [apply].into_iter().chain(recover).collect(),
            discovers,
            poll_ms: self.poll_ms,
            ..Manifest::new(&self.name)
        }
    }

    /// The paths `restartOn` and `reloadOn`, for a module with mutations of its own.
    pub fn watch_paths(&self) -> [PathSpec; 2] {
        let [restart, reload] = WATCH_KEYS.map(|it| it.0);
        let docs = [
            (restart, "Resources whose change restarts it, such as files/chrony."),
            (reload, "Resources whose change reloads it."),
        ];
        docs.map(|(key, doc)| self.input(key, Type::Texts, doc).code())
    }

    /// The paths whose change makes an instance outdated.
    fn setting_paths(&self) -> Vec<PathSpec> {
        let mut paths = Vec::new();
        for (key, setting) in &self.settings {
            let path = self.input(key, setting.value_type.clone(), &setting.doc);
            paths.push(if setting.code { path.code() } else { path });
        }
        if self.refresh {
            paths.extend(self.watch_paths());
        }
        if self.settings.values().any(|it| it.template) {
            let doc = "A digest of the variables of its templates, and their labels.";
            paths.push(self.derived(CONTEXT, Type::Texts, doc).code());
            paths.push(self.derived("secrets/*", Type::Text, "A secret that a template names."));
        }
        paths
    }
}
