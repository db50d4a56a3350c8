//! `kraken module test`: runs a program alone, on a node that is not there.

mod quorum;
mod steps;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Context as _;
use kraken_actors::module::{
    Factory,
    reporter::LOG_TARGET,
    resource::{ResourceType, conformance},
    secrets::Secrets,
};
use kraken_engine::plan::check::sound;
use kraken_manifest::declaration::read_data;
use kraken_modules::Plugins;
use serde_json::json;
use tokio::task::LocalSet;
use tracing_subscriber::fmt::format::debug_fn;

use self::steps::{Run, Script};
use crate::{
    daemon::Endings,
    exit::Failure,
    package::{Package, TEST, built_in, faulty},
    paths,
    terminal::{age, console::Console, output::lines},
};

/// Run the steps in a module's test.yaml and the conformance tests, without a server
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Its folder
    #[arg(default_value = ".")]
    folder: PathBuf,
    /// How long a step may take
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = age::read_some)]
    timeout: Duration,
    /// Test a resource type of this binary, with the samples of test.yaml. This changes the machine
    #[arg(long = "type", value_name = "NAME")]
    type_name: Option<String>,
}

/// Shows what the program prints between the steps.
fn show_log() {
    let line = debug_fn(|out, field, value| match field.name() {
        "message" => write!(out, "     | {value:?}"),
        _ => Ok(()),
    });
    let log = tracing_subscriber::fmt()
        .with_env_filter(format!("{LOG_TARGET}=info"))
        .with_writer(std::io::stderr);
    drop(log.without_time().with_level(false).with_target(false).fmt_fields(line).try_init());
}

fn read_script(file: &Path) -> Result<Script, Failure> {
    read_data(&paths::text(file)?).map_err(|faults| faulty(&faults, file))
}

/// Runs the conformance suite for resource types.
async fn check_type(factory: Factory, script: &Script, console: &Console) -> Result<(), Failure> {
    let missing =
        || Failure::failed(format!("a resource type needs samples; add `resource` to {TEST}"));
    let samples = script.resource.as_ref().ok_or_else(missing)?;
    let config = json!(Some(&script.config).filter(|it| !it.is_empty()));
    let passed = |rule: &str| drop(console.print(format!("ok   {rule}")));
    Box::pin(conformance::check(factory, config, samples, passed)).await.map_err(Failure::failed)
}

impl Args {
    pub(super) async fn run(self, plugins: Plugins, console: &Console) -> Result<(), Failure> {
        let Some(name) = &self.type_name else { return self.test_program(console).await };
        let mut all = plugins.assemble(|_| false).map_err(Failure::failed)?.0.into_iter();
        let factory = all
            .find(|it| ResourceType::of_manifest(it.manifest()).is_some_and(|it| it.name == *name));
        let factory = factory
            .ok_or_else(|| Failure::usage(format!("this binary has no resource type {name}")))?;
        LocalSet::new()
            .run_until(check_type(factory, &read_script(&self.folder.join(TEST))?, console))
            .await?;
        console.print("passed")
    }

    async fn test_program(self, console: &Console) -> Result<(), Failure> {
        let package = Package::open(&self.folder)?;
        let mut manifests = built_in();
        manifests.extend(package.sources.iter().map(|source| source.manifest.clone()));
        sound(&manifests).map_err(|found| {
            Failure::failed(lines(found.iter().map(ToString::to_string)).trim_end())
                .hint("see kraken module check")
        })?;
        let file = package.folder().join(TEST);
        let script: Script = if file.exists() {
            read_script(&file)?
        } else {
            console.note(format!("there is no {TEST}, so no mutation is tried"));
            Script::default()
        };
        let place = tempfile::tempdir().context("cannot create a temporary folder")?;
        let mut endings = Endings::listen(false)?;
        show_log();
        let trial = async {
            let launch = package.launch(place.path()).await?;
            let (folder, factory) =
                (launch.program.spec.workdir.clone().unwrap_or_default(), launch.factory());
            let (upstream, object) =
                quorum::holding(&script, manifests.clone(), factory.reach().clone())
                    .map_err(|why| Failure::failed(why).within(TEST))?;
            manifests.retain(|manifest| manifest.module != factory.manifest().module);
            let factory = factory.connected(Secrets::fixed(&script.secrets), upstream);
            if script.resource.is_some() || ResourceType::of_manifest(factory.manifest()).is_some()
            {
                check_type(factory.clone(), &script, console).await?;
                if script.steps.is_empty() {
                    return console.print("passed");
                }
            }
            let (folder, config) = (folder.into(), script.config);
            Run { factory, beside: manifests, object, config, folder, patience: self.timeout }
                .play(&script.steps, console)
                .await
        };
        let tasks = LocalSet::new();
        tokio::select! {
            done = tasks.run_until(Box::pin(trial)) => done,
            why = endings.next() => Err(Failure::failed(format!("{why}: the test did not finish"))),
        }
    }
}
