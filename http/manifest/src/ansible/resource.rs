//! A resource of the site, with its key and its place in the order.

use std::path::{Path, PathBuf};

use kraken_engine::model::resource::EDIT_TYPES;
use kraken_template::jinja::regex;

use super::{
    native::Draft,
    play::Play,
    samples::Sample,
    task::{Context, Task},
    yaml::Yaml,
};

/// The longest key that is made from the name of a task, in bytes.
const KEY_BYTES_MAX: usize = 48;
/// The settings that name the thing of each type.
const IDENTITIES: [(&str, &[&str]); 7] = [
    ("files", &["path"]),
    ("downloads", &["path"]),
    ("packages", &["name"]),
    ("units", &["name"]),
    ("lines", &["path", "match"]),
    ("blocks", &["path", "marker"]),
    ("iniKeys", &["path", "section", "key"]),
];
const CONTENTS: [&str; 5] = ["content", "source", "templateFile", "url", "link"];
/// Ansible's modules that change a part of a file.
const EDITING_MODULES: [&str; 5] = ["replace", "lineinfile", "blockinfile", "ini_file", "xml"];

/// What a resource gives for one sample.
pub(super) struct Instance {
    pub(super) place: (String, Option<usize>),
    pub(super) settings: Yaml,
}

pub(super) struct Resource {
    pub(super) draft: Draft,
    pub(super) key: String,
    pub(super) conditions: Vec<String>,
    pub(super) items: Option<Yaml>,
    pub(super) instances: Vec<Instance>,
    /// The names of the handlers that it notifies.
    pub(super) handlers: Vec<Yaml>,
    /// By setting, the resources that it names as `TYPE/KEY`.
    pub(super) links: Vec<(&'static str, String)>,
    pub(super) origin: (PathBuf, u64),
}

/// A text as a name.
pub(super) fn slug(text: &str) -> String {
    let words =
        text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').filter(|it| !it.is_empty());
    let whole = words.collect::<Vec<_>>().join("-").to_lowercase();
    let short = format!("{:.KEY_BYTES_MAX$}", whole.trim_start_matches(['_', '-']));
    Some(short.trim_end_matches('-')).filter(|it| !it.is_empty()).unwrap_or("all").to_owned()
}

/// Whether one of the `lines` removes or replaces the line that another keeps.
fn replaces_line(one: &Yaml, other: &Yaml) -> bool {
    let is_present = |it: &Yaml| it.get("state").and_then(Yaml::as_str) != Some("ABSENT");
    let pattern = one.get("match").and_then(Yaml::as_str).and_then(|it| regex::compile(it).ok());
    let kept = other.get("line").and_then(Yaml::text).filter(|_| is_present(other));
    let is_hit = pattern.zip(kept).is_some_and(|(pattern, line)| pattern.is_match(line.as_bytes()));
    let is_same = is_present(one) && one.get("line") == other.get("line");
    !is_same && (is_hit || is_present(other) && one.get("match") == other.get("match"))
}

/// The file of an instance, and whether it gives all of its content, if it changes that.
fn edited_file<'a>(kind: &str, settings: &'a Yaml) -> Option<(&'a Yaml, bool)> {
    if kind != "ansible" {
        let is_whole = CONTENTS.iter().any(|it| *it != "link" && settings.get(it).is_some());
        return settings
            .get("path")
            .filter(|_| is_whole || EDIT_TYPES.contains(&kind))
            .zip(Some(is_whole));
    }
    let (module, args) =
        (settings.get("module")?.as_str()?.rsplit('.').next()?, settings.get("args")?);
    let is_whole = module == "copy" && args.get("force").and_then(Yaml::flag) != Some(false);
    let path = ["path", "dest", "destfile", "name"].into_iter().find_map(|it| args.get(it));
    path.filter(|_| is_whole || EDITING_MODULES.contains(&module)).zip(Some(is_whole))
}

impl Resource {
    pub(super) fn new(draft: Draft, context: &Context) -> Self {
        let (key, instances, links, origin) = <_>::default();
        let (conditions, items, handlers) =
            (context.conditions.clone(), context.items.clone(), context.notify.clone());
        Self { draft, key, conditions, items, instances, handlers, links, origin }
    }

    pub(super) fn reference(&self) -> String {
        format!("{}/{}", self.draft.kind, self.key)
    }

    /// Whether plans and drift reports may quote a file for it.
    pub(super) fn has_content(&self) -> bool {
        let has = |key| self.draft.settings.get(key).is_some();
        match self.draft.kind {
            "files" => ["content", "source", "templateFile"].into_iter().any(has) || has("state"),
            kind => kind == "ansible" || EDIT_TYPES.contains(&kind),
        }
    }

    /// Whether it is native, and may create a file with content.
    pub(super) fn creates_file(&self) -> bool {
        let is_edit = EDIT_TYPES.contains(&self.draft.kind);
        self.draft.kind == "files" || is_edit && self.draft.settings.get("create").is_some()
    }

    /// Its instances, each with those of another resource that may be on the same node.
    fn pairs<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = (&'a Yaml, &'a Yaml)> {
        self.instances.iter().flat_map(|ours| {
            let theirs = other.instances.iter().filter(|it| Sample::may_be(&ours.place, &it.place));
            theirs.map(|it| (&ours.settings, &it.settings))
        })
    }

    /// Fails if it would undo what an earlier task does. Ansible would make both changes each time.
    pub(super) fn check_beside(&self, other: &Self) -> Result<(), String> {
        let (kind, their_kind) = (self.draft.kind, other.draft.kind);
        let keys = IDENTITIES.iter().find(|it| it.0 == kind).map_or(&[][..], |it| it.1);
        let is_edit = |kind| EDIT_TYPES.contains(&kind);
        let has_content = |it: &Yaml| CONTENTS.iter().any(|key| it.get(key).is_some());
        let clash = |(ours, theirs): (&Yaml, &Yaml)| {
            if kind != their_kind {
                let is_whole = |it: &Yaml| has_content(it) && it.get("link").is_none();
                let decides = |kind, it: &Yaml| {
                    is_edit(kind)
                        || has_content(it)
                        || it.get("state").is_some_and(|it| it.as_str() == Some("ABSENT"))
                };
                let is_mixed = decides(kind, ours) && is_whole(theirs)
                    || decides(their_kind, theirs) && is_whole(ours);
                return is_mixed && ours.get("path") == theirs.get("path");
            }
            if kind == "lines" && ours.get("path") == theirs.get("path") {
                return replaces_line(ours, theirs) || replaces_line(theirs, ours);
            }
            let differs = |key: &str, value: &Yaml| {
                theirs.get(key).is_some_and(|it| it != value) && key != "check"
            };
            !keys.is_empty()
                && keys.iter().all(|it| ours.get(it) == theirs.get(it))
                && (ours.get("state") != theirs.get("state")
                    || ours.entries().any(|it| differs(it.0, it.1))
                    || has_content(ours)
                        && has_content(theirs)
                        && CONTENTS.iter().any(|it| ours.get(it) != theirs.get(it)))
        };
        let has_path = |it: &Self| it.draft.settings.get("path").is_some();
        let is_related = kind == their_kind || has_path(self) && has_path(other);
        let has_same_key =
            kind == their_kind && self.draft.key.is_some() && self.draft.key == other.draft.key;
        let overwrites = |(ours, theirs)| {
            let both = edited_file(kind, ours).zip(edited_file(their_kind, theirs));
            both.is_some_and(|(ours, theirs)| ours.0 == theirs.0 && ours.1 != theirs.1)
        };
        let has_module = [kind, their_kind].contains(&"ansible");
        if has_same_key
            || is_related && self.pairs(other).any(clash)
            || has_module && self.pairs(other).any(overwrites)
        {
            let (file, line) = &other.origin;
            return Err(format!(
                "it changes what {}:{line} has set; make them one task",
                file.display()
            ));
        }
        Ok(())
    }

    /// Whether Kraken's own order puts it before another resource: it is a directory above that
    /// one, or its owner.
    fn precedes(&self, other: &Self) -> bool {
        let text = |it: &Yaml, key| it.get(key).and_then(Yaml::as_str).map(str::to_owned);
        self.pairs(other).any(|(ours, theirs)| {
            let owners = ["owner", "group", "groups", "addGroups"]
                .into_iter()
                .filter_map(|it| theirs.get(it));
            let mut owners = owners.flat_map(Yaml::strings).flat_map(|it| it.split(':'));
            let below = ["path", "home"].map(|it| text(theirs, it));
            let above = text(ours, "home")
                .or_else(|| text(ours, "path").filter(|_| ours.get("directory").is_some()));
            above.is_some_and(|above| {
                below.iter().flatten().any(|it| Path::new(it).starts_with(&above))
            }) || self.draft.key.as_deref().is_some_and(|name| owners.any(|it| it == name))
        })
    }

    /// Whether it has an instance wherever another resource has one.
    fn is_implied_by(&self, other: &Self) -> bool {
        self.items.as_ref().is_none_or(|it| !it.items().is_empty() && self.conditions.is_empty())
            && self.conditions.iter().all(|it| other.conditions.contains(it))
    }

    /// Gives it a key, and has it follow the tasks before it. `plays` ends with its own.
    pub(super) fn place<'a>(
        &mut self,
        task: &Task,
        context: &Context,
        plays: impl Iterator<Item = &'a Play> + Clone,
    ) {
        self.origin = (context.file.clone(), task.written.line);
        let all = || plays.clone().flat_map(|it| &it.resources);
        let base = slug(task.title());
        let keys = (1..).map(|it| if it == 1 { base.clone() } else { format!("{base}-{it}") });
        let is_free =
            |key: &String| !all().any(|it| it.draft.kind == self.draft.kind && it.key == *key);
        self.key = self
            .draft
            .key
            .clone()
            .or_else(|| keys.take(all().count() + 1).find(is_free))
            .unwrap_or_default();
        let Some(own) = plays.clone().last() else { return };
        let earlier = plays
            .clone()
            .filter(|it| it.hosts.is_superset(&own.hosts))
            .flat_map(|it| &it.resources);
        let earlier: Vec<&Self> = earlier.collect();
        // Following a resource that has to wait for this one would be a cycle.
        let end = earlier.iter().position(|it| self.precedes(it)).unwrap_or(earlier.len());
        let is_step =
            |it: &&&Self| it.draft.kind != "hooks" && it.draft.settings.get("handler").is_none();
        for it in earlier[..end].iter().rev().filter(is_step) {
            self.link("after", it.reference());
            if it.is_implied_by(self) {
                break;
            }
        }
    }

    pub(super) fn link(&mut self, setting: &'static str, reference: String) {
        if !self.links.iter().any(|it| it.0 == setting && it.1 == reference) {
            self.links.push((setting, reference));
        }
    }

    pub(super) fn to_yaml(&self) -> Yaml {
        let mut all = self.draft.settings.clone();
        self.items.iter().for_each(|it| all.set("forEach", it.clone()));
        match &self.conditions[..] {
            [] => {}
            [one] => all.set("when", one.as_str().into()),
            several => all.set("when", several.iter().cloned().collect()),
        }
        for setting in ["after", "notify", "notifyReload"] {
            let named: Yaml =
                self.links.iter().filter(|it| it.0 == setting).map(|it| it.1.clone()).collect();
            if !named.items().is_empty() {
                all.set(setting, named);
            }
        }
        Yaml { comment: Some(format!("{}:{}", self.origin.0.display(), self.origin.1)), ..all }
    }
}
