//! The steps of a `test.yaml`, and how each is taken.

use std::{
    collections::BTreeMap,
    fmt::{self, Display},
    fs,
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use kraken_actors::module::{
    Factory, ObjectView, Stopping,
    attempt::Conduct,
    conformance::{self, Case},
    harness::{Begun, Harness},
    resource::conformance::Samples,
};
use kraken_engine::model::{
    id::Name, manifest::Manifest, object::Labels, path::Path, state::State, value::Value,
};
use kraken_os::atomic_file::Fresh;
use serde::Deserialize;
use serde_json::json;
use tokio::time::{Instant, timeout};

use crate::{exit::Failure, terminal::console::Console};

/// Time between two looks at a file that is waited for.
const READ_EVERY: Duration = Duration::from_millis(20);
/// The rules take at most as long as so many steps.
const RULES_STEPS: u32 = 12;

/// A `test.yaml`.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Script {
    pub(super) kind: Option<Name>,
    pub(super) labels: Labels,
    pub(super) cfg: State,
    pub(super) config: BTreeMap<Name, Value>,
    pub(super) secrets: BTreeMap<Name, String>,
    pub(super) resource: Option<Samples>,
    pub(super) steps: Vec<Step>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Step {
    Write(BTreeMap<String, String>),
    Read(BTreeMap<String, String>),
    Set(BTreeMap<Path, Value>),
    See(BTreeMap<Path, Option<Value>>),
    Configure(BTreeMap<Name, Value>),
    Mutate(Mutation),
    Cancel,
    Kill,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Mutation {
    name: String,
    #[serde(default)]
    bindings: Vec<String>,
    #[serde(default)]
    meanwhile: Vec<Step>,
    fails: Option<String>,
}

impl Mutation {
    fn bound(&self) -> Vec<&str> {
        self.bindings.iter().map(String::as_str).collect()
    }
}

fn shown(value: Option<&Value>) -> String {
    value.map_or("unknown".to_owned(), Value::to_string)
}

impl Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fn pairs(pairs: impl IntoIterator<Item = (impl Display, impl Display)>) -> String {
            let pairs =
                pairs.into_iter().map(|(key, value)| format!("{key}={}", value.to_string().trim()));
            pairs.collect::<Vec<_>>().join(" ")
        }
        match self {
            Self::Write(files) => write!(f, "write {}", pairs(files)),
            Self::Read(files) => write!(f, "read {}", pairs(files)),
            Self::Set(values) => write!(f, "set {}", pairs(values)),
            Self::See(values) => write!(
                f,
                "see {}",
                pairs(values.iter().map(|(path, it)| (path, shown(it.as_ref()))))
            ),
            Self::Configure(values) => write!(f, "configure {}", pairs(values)),
            Self::Mutate(Mutation { name, fails: Some(why), .. }) => {
                write!(f, "mutate {name}, which fails: {why}")
            }
            Self::Mutate(Mutation { name, .. }) => write!(f, "mutate {name}"),
            Self::Cancel => f.write_str("cancel"),
            Self::Kill => f.write_str("kill"),
        }
    }
}

/// A test as far as it has come.
pub(super) struct Run {
    pub(super) factory: Factory,
    pub(super) beside: Vec<Manifest>,
    pub(super) object: ObjectView,
    pub(super) config: BTreeMap<Name, Value>,
    /// The working folder of the program.
    pub(super) folder: PathBuf,
    pub(super) patience: Duration,
}

impl Run {
    pub(super) async fn play(mut self, steps: &[Step], console: &Console) -> Result<(), Failure> {
        let mut module = Harness::start(self.factory.clone(), json!(self.config))
            .await
            .context("the module does not start")?;
        let mut is_checked = false;
        for (number, step) in (1..).zip(steps) {
            self.take(step, &mut module, None)
                .await
                .with_context(|| format!("step {number}, {step}"))?;
            console.print(format!("ok   {step}"))?;
            if let Step::Mutate(mutation @ Mutation { fails: None, .. }) = step {
                let case =
                    Case::new(self.factory.clone(), Arc::new(self.object.clone()), &mutation.name);
                self.check(case.bindings(&mutation.bound()), &mut module).await?;
                console.print(format!("ok   {} follows the rules for modules", mutation.name))?;
                is_checked = true;
            }
        }
        if !is_checked {
            self.check(
                Case::looking(self.factory.clone(), Arc::new(self.object.clone())),
                &mut module,
            )
            .await?;
            console.print("ok   it follows the rules for modules")?;
        }
        module.stop(Stopping::Node).await;
        console.print("passed")
    }

    /// The rules start the program many times, and there is only one of its ports and files.
    async fn check(&self, case: Case, module: &mut Harness) -> Result<()> {
        module.stop(Stopping::Module).await;
        let case = self.beside.iter().cloned().fold(case.config(json!(self.config)), Case::beside);
        let broken =
            timeout(self.patience.saturating_mul(RULES_STEPS), Box::pin(conformance::check(&case)))
                .await;
        let broken =
            broken.map_err(|_| anyhow!("the mutation does not finish when it is repeated"))?;
        let broken: Vec<String> = broken.iter().map(ToString::to_string).collect();
        ensure!(broken.is_empty(), "it breaks rules for modules:\n  {}", broken.join("\n  "));
        Ok(module.restart().await?)
    }

    async fn take(
        &mut self,
        step: &Step,
        module: &mut Harness,
        within: Option<&Begun>,
    ) -> Result<()> {
        match step {
            Step::Write(files) => {
                for (name, text) in files {
                    // The program may read it at any moment.
                    let (file, draft) = (self.folder.join(name), self.folder.join(".draft"));
                    fs::create_dir_all(file.with_file_name(""))?;
                    let fresh = Fresh::at(&draft, 0o666)?.filled(text.as_bytes())?;
                    fresh.close(false)?.rename(&file, false)?;
                }
            }
            Step::Read(files) => {
                for (name, text) in files {
                    self.read(name, text, module).await?;
                }
            }
            Step::Set(values) => {
                for (path, value) in values {
                    self.object.cfg.set(path.clone(), value.clone())?;
                }
            }
            Step::See(values) => self.see(values, module).await?,
            Step::Configure(values) => {
                self.config.extend(values.clone());
                module.configure(json!(self.config)).await?;
            }
            Step::Mutate(mutation) => Box::pin(self.mutate(mutation, module)).await?,
            Step::Cancel => {
                within.context("it is allowed only in the meanwhile of a mutation")?.cancel();
            }
            Step::Kill => module.crash().await?,
        }
        let (refused, discovers) =
            (module.refused_paths(), self.factory.manifest().discovers.join(", "));
        ensure!(
            refused.is_empty(),
            "it reports {refused:?}, but module.yaml discovers {discovers}"
        );
        Ok(())
    }

    async fn read(&self, name: &str, expected: &str, module: &mut Harness) -> Result<()> {
        let since = Instant::now();
        loop {
            match fs::read_to_string(self.folder.join(name)) {
                Ok(found) if found.trim() == expected.trim() => return Ok(()),
                found if since.elapsed() > self.patience => {
                    let missing = || format!("cannot read {name} in the program's working folder");
                    bail!("{name} holds {:?}", found.with_context(missing)?)
                }
                _ => module.pass(READ_EVERY).await,
            }
        }
    }

    /// What was seen before counts for nothing: a look that fails would leave it.
    async fn see(
        &mut self,
        values: &BTreeMap<Path, Option<Value>>,
        module: &mut Harness,
    ) -> Result<()> {
        let before = ObjectView { dsc: module.seen_of(&self.object), ..self.object.clone() };
        module.forget();
        let looked = timeout(self.patience, module.poll(&[Arc::new(before)])).await;
        ensure!(looked == Ok(Conduct::Answered), "the module has exited, or does not answer");
        for (path, expected) in values {
            let (seen, expected) = (module.seen(&self.object, path.as_str()), expected.as_ref());
            let number = |value: Option<&Value>| value?.as_number();
            let is_equal =
                seen == expected || number(seen).is_some() && number(seen) == number(expected);
            ensure!(
                is_equal,
                "{path} is {}",
                seen.map_or("unknown".to_owned(), |seen| format!("{seen:?}"))
            );
        }
        Ok(())
    }

    async fn mutate(&mut self, mutation: &Mutation, module: &mut Harness) -> Result<()> {
        let declared =
            self.factory.manifest().mutations.iter().filter(|it| it.name == mutation.name);
        let stars = declared
            .flat_map(|it| &it.changes)
            .map(|(path, _)| path.matches('*').count())
            .max()
            .unwrap_or_default();
        ensure!(
            mutation.bindings.len() >= stars,
            "bindings must say what each * of its path stands for"
        );
        let begun = module.begin(&mutation.name, &mutation.bound(), &self.object);
        for step in &mutation.meanwhile {
            module.pass(READ_EVERY).await;
            self.take(step, module, Some(&begun))
                .await
                .with_context(|| format!("meanwhile {step}"))?;
        }
        let late = |_| anyhow!("it has not finished within {:?}; raise --timeout", self.patience);
        match (timeout(self.patience, module.end(begun)).await.map_err(late)?.0, &mutation.fails) {
            (Err(error), Some(expected)) if error.text.contains(expected) => Ok(()),
            (Ok(()), Some(_)) => bail!("it has not failed"),
            (outcome, _) => Ok(outcome?),
        }
    }
}
