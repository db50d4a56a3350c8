//! A node with one module and one resource. It uses the engine's own planner and departures, and
//! kills the module before and after each step.

use std::{collections::BTreeMap, fs, mem, process::Stdio, sync::Arc};

use kraken_engine::{
    model::{
        id::Revision,
        manifest::Manifest,
        path::Path,
        predicate::On,
        resource::{
            self, Transition,
            inspection::{Comparison, Inspected, Inspection},
        },
        state::State,
        value::Value,
    },
    plan::{
        catalog::{Catalog, KindCatalog},
        planner::{Facts, Planner, Question},
    },
};
use serde_json::Value as Json;
use tokio::process::Command;

use super::Samples;
use crate::module::{
    Factory, Inspect, ObjectView, Stopping, fake,
    harness::Harness,
    resource::{Refresh, ResourceType, STILL_RUNNING, Values, ledger, refreshes::Refreshes},
};

/// Most steps of one write.
const STEPS_MAX: usize = 6;
/// How often a module is asked for one preview.
const ASKED_MAX: usize = 24;

/// A change of the resource's declaration.
#[derive(Clone, Copy)]
pub(super) enum Write<'a> {
    Set(&'a Values),
    Observe(&'a Values),
    /// Gives it another key, if it has an identity of its own.
    Rename(&'a Values),
    Leave,
    /// Goes back to these settings, or to none.
    Undo(Option<&'a Values>),
}

pub(super) struct Node {
    pub(super) of: ResourceType,
    kind: KindCatalog,
    module: Harness,
    name: String,
    show: String,
    cfg: State,
    revision: u64,
}

struct Reported<'a>(BTreeMap<Path, Value>, &'a KindCatalog, &'a State);

impl Facts for Reported<'_> {
    fn value(&self, path: &Path) -> Option<&Value> {
        if self.1.schema.rule_at(path)?.discovered {
            self.0.get(path)
        } else {
            self.2.get(path.as_str())
        }
    }

    fn related(&self, _: &On, _: &Path) -> Option<Value> {
        None
    }
}

fn text(error: impl ToString) -> String {
    error.to_string()
}

impl Node {
    pub(super) async fn start(
        factory: Factory,
        config: Json,
        of: ResourceType,
        samples: &Samples,
    ) -> Result<Self, String> {
        let mut manifest: Manifest = factory.manifest().clone();
        manifest.discovers.retain(|path| resource::type_name(path) == of.name);
        let catalog = Catalog::build(&[manifest]).map_err(|problems| text(&problems[0]))?;
        let kind = catalog.kinds().next().map_or_default(|it| it.1.clone());
        for (key, value) in samples.samples.iter().flatten() {
            let path = Path::new(format!("/{}/{}/{key}", of.name, samples.name)).map_err(text)?;
            kind.schema.check_set(&path, value).map_err(|why| format!("{path}: {why}"))?;
        }
        let module = Harness::start(factory, config).await.map_err(text)?;
        let (name, show) = (samples.name.clone(), samples.show.clone());
        Ok(Self { of, kind, module, name, show, cfg: State::new(), revision: 0 })
    }

    pub(super) async fn show(&self) -> Result<String, String> {
        let mut command = Command::new("sh");
        command.args(["-c", &self.show]).env("DATA", self.module.data()).stdin(Stdio::null());
        let output = command.kill_on_drop(true).output().await.map_err(text)?;
        Ok(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
    }

    pub(super) async fn expect(&self, expected: &str, when: &str) -> Result<(), String> {
        let found = self.show().await?;
        if found == expected {
            Ok(())
        } else {
            Err(format!("{when}, show prints {found:?} and not {expected:?}"))
        }
    }

    /// Does what a resource does that the instance follows, when it changes.
    pub(super) fn notify(&self) -> Result<(), String> {
        let followers = [(format!("/{}/{}/", self.of.name, self.name), Refresh::Restart)];
        Refreshes::beside(self.module.data()).announce(&followers).map(|it| it.end(true))
    }

    fn view(&self, cfg: &State) -> Arc<ObjectView> {
        let node = ObjectView { cfg: cfg.clone(), ..ObjectView::clone(&fake::node("n1")) };
        fake::seen(&node, resource::REVISION, Value::count(self.revision))
    }

    /// The Cfg after a write: with its departures, and once those are done.
    fn after(&self, write: Write<'_>) -> [State; 2] {
        let is_identity = |key: &String| self.of.setting_at(key).is_some_and(|it| it.identity);
        let (name, values) = match write {
            Write::Rename(values) if values.keys().any(is_identity) => ("renamed", Some(values)),
            Write::Set(values) | Write::Observe(values) | Write::Rename(values) => {
                (&*self.name, Some(values))
            }
            Write::Undo(values) => (&*self.name, values),
            Write::Leave => ("", None),
        };
        let (mut after, prefix) = (State::new(), format!("/{}/{name}/", self.of.name));
        let mut put = |key: &str, value: Value| after.put(&[&prefix, key].concat(), Some(value));
        if let Some(values) = values {
            put("state", self.of.states[0].as_str().into());
            for (key, value) in values {
                put(key, value.clone());
            }
        }
        if matches!(write, Write::Observe(_)) {
            put(resource::OBSERVED, true.into());
        }
        let transition = Transition {
            schema: &self.kind.schema,
            before: &self.cfg,
            inherited: &self.cfg,
            after: &after,
            pending: &State::new(),
            revision: Revision::new(self.revision),
            is_undo: matches!(write, Write::Undo(_)),
            back_to: None,
            former: &State::new(),
        };
        let mut first = transition.departures();
        first.put_all(&after);
        [first, after]
    }

    pub(super) async fn preview(&mut self, write: Write<'_>) -> Result<Comparison, String> {
        let [cfg, _] = self.after(write);
        for _ in 1..ASKED_MAX {
            match self.compare(&cfg).await {
                Err(why) if why == STILL_RUNNING => {}
                result => return result,
            }
        }
        self.compare(&cfg).await
    }

    async fn compare(&mut self, cfg: &State) -> Result<Comparison, String> {
        let prefixes = resource::prefixes(cfg).into_iter().map(str::to_owned).collect();
        let request = Inspect {
            node: self.view(cfg),
            request: Inspection::Compare { prefixes, proposed: None, is_plan: false },
        };
        let Inspected::Compared(all) = self.module.inspect(request).await? else {
            return Err("it has not compared".to_owned());
        };
        let result = all.into_values().next().unwrap_or_default();
        result.error.clone().map_or(Ok(result), Err)
    }

    /// Makes a write, and checks that its preview was true.
    pub(super) async fn write(&mut self, write: Write<'_>) -> Result<(), String> {
        let before = self.show().await?;
        let preview = self.preview(write).await?;
        self.expect(&before, "after a preview").await?;
        for cfg in self.after(write) {
            (self.cfg, self.revision) = (cfg, self.revision + 1);
            self.converge().await?;
        }
        match write {
            _ if preview.is_equal() => {
                self.expect(&before, "after a preview without differences").await
            }
            Write::Observe(_) => Ok(()),
            _ if self.show().await? != before => Ok(()),
            _ => Err(format!(
                "nothing has changed, but the preview said: {}",
                preview.differences.join("; ")
            )),
        }
    }

    pub(super) async fn converge(&mut self) -> Result<(), String> {
        let (node, goal) = (self.view(&self.cfg), self.kind.schema.goal(&self.cfg, false));
        self.module.crash().await.map_err(text)?;
        self.module.forget();
        for _ in 0..STEPS_MAX {
            self.module.poll(std::slice::from_ref(&node)).await;
            let facts = &Reported(self.module.seen_of(&node), &self.kind, &self.cfg);
            let plan = Planner::new().plan(&Question {
                kind: &self.kind,
                goal: &goal,
                cfg: &self.cfg,
                facts,
            });
            let plan = plan.map_err(text)?;
            let Some(step) = plan.steps.first().map(|it| &it.instance) else { return Ok(()) };
            let (mutation, key) = (step.mutation.id.name.as_str(), [&*step.bindings[0]]);
            // The agent dies before it learns the result, and so takes the step again.
            self.module.mutate(mutation, &key, &node).await.map_err(text)?;
            let once = self.show().await?;
            self.module.crash().await.map_err(text)?;
            self.module
                .mutate(mutation, &key, &node)
                .await
                .map_err(|it| format!("when repeated: {it}"))?;
            self.expect(&once, "after repeating a step").await?;
        }
        Err(format!("it has not converged after {STEPS_MAX} steps"))
    }

    /// Changes the instance as somebody else would: with another ledger, and, unless the instance
    /// is in the module's folder, with another folder.
    pub(super) async fn by_hand(&mut self, values: &Values) -> Result<(), String> {
        let data = self.module.data().to_owned();
        let mut folders = vec![data.with_file_name(ledger::FOLDER)];
        folders.extend((!self.show.contains("DATA")).then_some(data));
        self.module.stop(Stopping::Module).await;
        for folder in &folders {
            let aside = folder.with_extension("aside");
            fs::create_dir_all(folder)
                .and_then(|()| fs::rename(folder, aside))
                .and_then(|()| fs::create_dir(folder))
                .map_err(text)?;
        }
        let [_, cfg] = self.after(Write::Set(values));
        let own = mem::replace(&mut self.cfg, cfg);
        let result = self.converge().await;
        self.cfg = own;
        self.module.stop(Stopping::Module).await;
        for folder in &folders {
            fs::remove_dir_all(folder)
                .and_then(|()| fs::rename(folder.with_extension("aside"), folder))
                .map_err(text)?;
        }
        result.and(self.module.restart().await.map_err(text))
    }
}
