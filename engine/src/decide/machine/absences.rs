//! A file that is to be absent has no digest of its settings. So after a change of its path, the
//! `ABSENT` that was observed at the old path would count for the new one. This hides such a state.

use std::path::{Component, Path as FilePath, PathBuf};

use crate::model::{dsc::Dsc, object::Object, resource, value::Value};

/// The files of a node that are to be absent: the prefix of each, and how its location ends.
#[derive(Debug, Default)]
pub(super) struct Absences(Vec<(String, PathBuf)>);

impl Absences {
    pub(super) fn of(node: &Object) -> Self {
        let cfg = &node.cfg;
        let absent = cfg.below("/files/").filter(|it| it.1.as_str() == Some("ABSENT"));
        let files = absent.filter_map(|(key, _)| {
            let name = key.strip_suffix("/state")?;
            let prefix = format!("/files/{name}/");
            let path = cfg.text(&format!("{prefix}path")).filter(|it| !it.is_empty());
            let path = path.unwrap_or(name).replace("${file.name}", name);
            let path = path.replace("${node.name}", node.key.name.as_str());
            let is_known = !path.contains('$')
                && resource::is_enforced(cfg, &prefix)
                && cfg.get(&format!("{prefix}released")).is_none();
            let parts = FilePath::new(&path).components().filter(|it| *it != Component::CurDir);
            is_known.then(|| (prefix, parts.collect()))
        });
        Self(files.collect())
    }

    /// The actual state without the absences that were observed elsewhere, if there are any.
    pub(super) fn hide_stale(&self, dsc: &Dsc) -> Option<Dsc> {
        let text = |prefix: &str, key| dsc.value(&[prefix, key].concat()).and_then(Value::as_str);
        let stale = self.0.iter().filter(|(prefix, end)| {
            text(prefix, "state") == Some("ABSENT")
                && text(prefix, "at").is_some_and(|at| !FilePath::new(at).ends_with(end))
        });
        let states: Vec<String> = stale.map(|it| format!("{}state", it.0)).collect();
        (!states.is_empty()).then(|| {
            let mut current = dsc.clone();
            current.retain(|path, _| !states.iter().any(|it| it == path.as_str()));
            current
        })
    }
}
