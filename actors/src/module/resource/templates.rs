//! Renders the template settings of resources.

use std::{cell::RefCell, collections::BTreeMap, ops::Bound, sync::Arc, time::Duration};

use kraken_engine::model::{data::Tag, template::has_markup, value::Value};
use kraken_template::Job;

use crate::module::{ObjectView, secrets::Secrets};

/// How old a secret may be.
const SECRET_AGE: Duration = Duration::from_mins(1);

/// The last result of each template, by its path.
#[derive(Default)]
pub(super) struct Templates(RefCell<BTreeMap<String, (Arc<Job>, Value)>>);

impl Templates {
    /// The result of a setting; `None` if it has nothing to render. A mapping gives JSON.
    pub(super) async fn render(
        &self,
        node: &ObjectView,
        (prefix, key): (&str, &str),
        secrets: &Secrets,
    ) -> Result<Option<Value>, String> {
        let path = [prefix, key].concat();
        let facts =
            node.dsc.range::<str, _>((Bound::Included("/host/"), Bound::Excluded("/host0")));
        let source =
            node.cfg.get(&path).filter(|it| Tag::of(it).is_some() || it.sources().any(has_markup));
        let Some(mut job) =
            source.and_then(|_| Job::of_setting(&node.key.name, &node.cfg, prefix, key, facts))
        else {
            return Ok(None);
        };
        job.check_facts()?;
        let mut opened = BTreeMap::new();
        for name in job.secret_names() {
            let text = Box::pin(secrets.text(name.as_str(), SECRET_AGE))
                .await
                .map_err(|it| it.to_string())?;
            opened.insert(name.to_string(), text.trim_end_matches(['\r', '\n']).to_owned());
        }
        job.secrets = Some(opened);
        let job = Arc::new(job);
        if let Some((_, result)) = self.0.borrow().get(&path).filter(|it| it.0 == job) {
            return Ok(Some(result.clone()));
        }
        let own = job.clone();
        let render = move || own.render(&Arc::default());
        let result =
            Value::from(crate::throttle::compute(render).await.map_err(|it| it.to_string())??);
        self.0.borrow_mut().insert(path, (job, result.clone()));
        Ok(Some(result))
    }

    /// Forgets the templates that a node no longer has.
    pub(super) fn retain(&self, node: &ObjectView) {
        self.0.borrow_mut().retain(|path, _| node.cfg.get(path).is_some());
    }
}
