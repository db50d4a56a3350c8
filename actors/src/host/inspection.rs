//! Passes a member's request about resources to the modules that manage them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use actix::{Context, Recipient};
use futures_util::future::join_all;
use kraken_engine::model::{
    resource::{
        self, ResourceType,
        inspection::{Comparison, Inspected, Inspection},
    },
    state::State,
};
use tokio::time::timeout;

use super::{HostHandle, ModuleHost, handle::HOST_TIMEOUT, programs::With};
use crate::module::{
    Inspect, ObjectView,
    resource::roster::{followers, is_displaced},
    secrets::Secrets,
};

/// How long a module may take to answer.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(6);
/// The size of all diffs of one answer, in bytes.
const DIFF_BYTES_MAX: usize = 256 << 10;

/// The node, and its modules by their type.
struct Inspector {
    node: Arc<ObjectView>,
    modules: BTreeMap<String, Recipient<Inspect>>,
    secrets: Secrets,
}

impl ModuleHost {
    fn inspector(&mut self, _: &mut Context<Self>) -> Option<Inspector> {
        let node = self.shared.objects().view_of_node(&self.options.node)?;
        let modules = self.slots.iter().filter_map(|(name, slot)| {
            let mailbox = slot.running.as_ref()?.inspect.clone()?;
            let of = ResourceType::of_manifest(slot.factory.manifest())?;
            (!is_displaced(&node, &of.name) || self.shared.added().contains_key(name))
                .then_some((of.name, mailbox))
        });
        Some(Inspector { modules: modules.collect(), node, secrets: self.options.secrets.clone() })
    }
}

impl HostHandle {
    /// Answers a request about resources, with secrets masked.
    pub(crate) async fn inspect(&self, request: Inspection) -> Result<Inspected, String> {
        let inspector = self.ask(With(ModuleHost::inspector), HOST_TIMEOUT).await.flatten();
        let inspector = inspector.ok_or("its agent is still starting")?;
        let top = match request {
            Inspection::Compare { prefixes, proposed, is_plan } => {
                let present = proposed.is_none().then(|| inspector.node.clone());
                let all = inspector.compare(&prefixes, proposed, is_plan).await;
                let differing = all.iter().filter(|(prefix, comparison)| {
                    !comparison.is_equal()
                        && present.as_ref().is_some_and(|it| resource::is_enforced(&it.cfg, prefix))
                });
                let types = differing.map(|it| resource::type_name(it.0).to_owned()).collect();
                self.outdate(types).await;
                return Ok(Inspected::Compared(all));
            }
            Inspection::List(ref it)
            | Inspection::Read(ref it, _)
            | Inspection::Restore(ref it, _) => it.split('/').next().unwrap_or_default().to_owned(),
        };
        let mut answer = inspector.ask(&top, request).await?;
        if let Inspected::Saved(_, versions) = &mut answer {
            for text in
                versions.iter_mut().flat_map(|it| it.settings.values_mut().chain(&mut it.content))
            {
                *text = inspector.secrets.mask(&**text);
            }
        }
        Ok(answer)
    }
}

impl Inspector {
    async fn ask(&self, top: &str, request: Inspection) -> Result<Inspected, String> {
        let module = self
            .modules
            .get(top)
            .ok_or_else(|| format!("no module for resources of type {top} runs on this node"))?;
        let rest = if matches!(request, Inspection::Restore(..)) {
            "; it continues to restore, so check the result on the node"
        } else {
            ""
        };
        match timeout(INSPECT_TIMEOUT, module.send(Inspect { node: self.node.clone(), request }))
            .await
        {
            Ok(Ok(answer)) => answer.map_err(|why| self.secrets.mask(why)),
            Ok(Err(_)) => Err("its module has stopped".to_owned()),
            Err(_) => Err(format!("its module has not answered in {INSPECT_TIMEOUT:?}{rest}")),
        }
    }

    async fn compare(
        mut self,
        prefixes: &[String],
        proposed: Option<State>,
        is_plan: bool,
    ) -> BTreeMap<String, Comparison> {
        let present = self.node.clone();
        // A module finds the proposed Cfg in its node.
        if let Some(proposed) = proposed {
            let replaced: BTreeSet<&str> = prefixes.iter().map(String::as_str).collect();
            let is_kept = |it: &str| {
                self.modules.contains_key(resource::type_name(it)) && !replaced.contains(it)
            };
            let mut cfg = self
                .node
                .cfg
                .filtered(|it| resource::split(it.as_str()).is_some_and(|it| is_kept(it.0)));
            cfg.put_all(&proposed);
            Arc::make_mut(&mut self.node).cfg = cfg;
        }
        let mut all = self.compare_with_modules(&self.with_instances(prefixes), is_plan).await;
        self.add_refreshes(&mut all, is_plan).await;
        if is_plan {
            self.add_new_links(&present, &mut all);
        }
        let mut bytes = 0;
        for Comparison { differences, diff, warnings, error, .. } in all.values_mut() {
            bytes += diff.iter().map(String::len).sum::<usize>();
            if bytes > DIFF_BYTES_MAX && !diff.is_empty() {
                *diff = vec!["(the diffs of this node are too long to show this one)".to_owned()];
            }
            for text in differences.iter_mut().chain(diff).chain(warnings).chain(error) {
                *text = self.secrets.mask(&**text);
            }
        }
        all
    }

    /// These prefixes, and those of the instances of the prototypes among them.
    fn with_instances(&self, prefixes: &[String]) -> Vec<String> {
        let (cfg, mut all) = (&self.node.cfg, prefixes.to_vec());
        for prefix in prefixes.iter().filter(|it| !resource::exists(cfg, it)) {
            let start = [prefix.trim_end_matches('/'), resource::TREE_SEPARATOR].concat();
            all.extend(resource::prefixes(&cfg.section(&start)).into_iter().map(str::to_owned));
        }
        all.sort();
        all.dedup();
        all
    }

    async fn compare_with_modules(
        &self,
        prefixes: &[String],
        is_plan: bool,
    ) -> BTreeMap<String, Comparison> {
        let of_type = async |top: &String| {
            let own = prefixes.iter().filter(|it| {
                resource::type_name(it) == top && resource::exists(&self.node.cfg, it)
            });
            let own: Vec<String> = own.cloned().collect();
            let request = own.first().map(|_| Inspection::Compare {
                prefixes: own.clone(),
                proposed: None,
                is_plan,
            })?;
            match self.ask(top, request).await {
                Ok(Inspected::Compared(all)) => Some(all),
                Ok(Inspected::Saved(..)) => None,
                Err(why) => {
                    Some(own.into_iter().map(|it| (it, Comparison::failed(&why))).collect())
                }
            }
        };
        let mut answers = Vec::new();
        for top in self.modules.keys() {
            answers.push(of_type(top));
        }
        join_all(answers).await.into_iter().flatten().flatten().collect()
    }

    /// Warns of the resources that begin to follow an unchanged file, and may have missed an
    /// earlier change of it. `present` is the node without the proposed Cfg.
    fn add_new_links(&self, present: &ObjectView, all: &mut BTreeMap<String, Comparison>) {
        let (known, mut warnings) = (followers(present), Vec::new());
        let is_managed = |prefix: &str| {
            [&present.cfg, &self.node.cfg].iter().all(|it| resource::is_enforced(it, prefix))
        };
        for (source, followers) in followers(&self.node) {
            let is_unchanged = all.get(&source).is_none_or(|it| !it.refreshes);
            if resource::type_name(&source) != "files" || !is_unchanged || !is_managed(&source) {
                continue;
            }
            for (follower, how) in followers.into_iter().filter(|it| is_managed(&it.0)) {
                if known.get(&source).into_iter().flatten().all(|it| it.0 != follower) {
                    warnings.push((follower, how, source.trim_matches('/').to_owned()));
                }
            }
        }
        let mut named = BTreeSet::new();
        for (follower, how, file) in warnings.into_iter().filter(|it| named.insert(it.0.clone())) {
            let state = self.node.dsc.get(format!("{follower}state").as_str());
            let state = state.map(ToString::to_string);
            let comparison =
                all.entry(follower).or_insert_with(|| Comparison { state, ..<_>::default() });
            if comparison.differences.is_empty() {
                let how = how.as_str();
                comparison
                    .warnings
                    .push(format!("it is {how}ed if Kraken has changed {file} since its start"));
            }
        }
    }

    /// Adds the restarts and reloads that the differences would cause.
    async fn add_refreshes(&self, all: &mut BTreeMap<String, Comparison>, is_plan: bool) {
        let (mut due, mut of_enforced) = (BTreeMap::new(), BTreeSet::new());
        for (source, followers) in followers(&self.node) {
            for (follower, how) in
                followers.into_iter().filter(|_| all.get(&source).is_some_and(|it| it.refreshes))
            {
                if !resource::is_observed(&self.node.cfg, &source) {
                    of_enforced.insert(follower.clone());
                }
                let most = due.entry(follower).or_insert(how);
                *most = how.max(*most);
            }
        }
        let unasked: Vec<String> =
            due.keys().filter(|it| !all.contains_key(*it)).cloned().collect();
        let others = self.compare_with_modules(&unasked, false).await;
        due.retain(|it, _| !all.get(it).or(others.get(it)).is_some_and(|it| it.skips_refresh));
        for (follower, how) in due {
            let seen = all.get(&follower).or(others.get(&follower));
            let remark = seen.and_then(|it| it.restart_remark.clone());
            let restarts = seen.is_some_and(|it| it.cannot_reload);
            let how = if restarts { resource::Refresh::Restart } else { how };
            if resource::is_observed(&self.node.cfg, &follower) {
                let why = format!("it is only observed, so its {} waits", how.as_str());
                if is_plan && of_enforced.contains(&follower) {
                    all.entry(follower).or_default().warnings.push(why);
                }
                continue;
            }
            let state =
                self.node.dsc.get(format!("{follower}state").as_str()).map(ToString::to_string);
            let (is_service, runs) =
                (follower.starts_with("/services/"), state.as_deref() == Some("RUN"));
            let comparison = all
                .entry(follower)
                .or_insert_with(|| Comparison { state, ..Comparison::default() });
            if is_service {
                comparison.state = runs.then(|| "OUTDATED".to_owned());
            }
            comparison.differences.push(format!("it is {}ed if it runs", how.as_str()));
            comparison
                .warnings
                .extend(remark.filter(|_| is_plan && how == resource::Refresh::Restart));
        }
    }
}
