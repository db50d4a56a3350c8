//! Gets the content of secrets, templates and binary files at boot, before there is an agent.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use kraken_engine::model::{
    blob::BLOB, id::Name, resource, state::State, template::NodeEntry, value::Value,
};
use kraken_template::Job;

use super::{OPENED, TOP, content::base64_of};
use crate::runtime::spec_reader::names;

/// What files are made from, besides the node's Cfg.
#[derive(Default)]
pub struct Sources {
    /// The secrets that could be opened.
    pub secrets: BTreeMap<Name, Vec<u8>>,
    /// The result of `nodes()`.
    pub nodes: Arc<[NodeEntry]>,
}

impl Sources {
    /// The Cfg of the files that can be written now, with their contents. The agent writes the
    /// others, or reports why it cannot.
    pub(crate) fn open(&self, node: &Name, cfg: &State) -> State {
        let (mut files, mut left) = (cfg.section("/files/"), BTreeSet::new());
        let facts = std::cell::LazyCell::new(crate::node::host::inventory);
        for name in names(cfg, TOP).into_iter().flat_map(Name::new) {
            let prefix = format!("{TOP}/{name}/");
            let must_wait = ["after", "check", BLOB]
                .iter()
                .any(|key| cfg.get(&format!("{prefix}{key}")).is_some());
            let content = if let Some(secret) = cfg.text(&format!("{prefix}secret")) {
                Name::new(secret)
                    .ok()
                    .and_then(|it| self.secrets.get(&it))
                    .map(|it| Some(STANDARD.encode(it)))
            } else if let Some(job) =
                Job::new(node, cfg, name.as_str(), std::iter::once(&facts).flat_map(|it| it.iter()))
            {
                self.render(job).map(Some)
            } else {
                base64_of(&name, cfg).ok()
            };
            match content.filter(|_| !must_wait) {
                Some(content) => files.put(&format!("{prefix}{OPENED}"), content.map(Value::from)),
                None => left.extend([prefix]),
            }
        }
        resource::without(&files, |prefix| left.contains(prefix))
    }

    fn render(&self, mut job: Job) -> Option<String> {
        let text = |name: Name| {
            Some((name.to_string(), String::from_utf8(self.secrets.get(&name)?.clone()).ok()?))
        };
        job.secrets = Some(job.secret_names().into_iter().map(text).collect::<Option<_>>()?);
        Some(STANDARD.encode(job.render(&self.nodes).ok()?))
    }
}
