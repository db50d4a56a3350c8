//! `kraken bench module`: what the way to a module costs, without any work of the module.

use std::{fs, time::Instant};

use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum as _;
use kraken_actors::module::{Factory, Module as _, Stopping, fake, harness::Harness};
use kraken_modules::external::baseline::Baseline;

use super::figure::{Figure, print};
use crate::{
    exit::Failure,
    package::{
        Package,
        template::{self, Language},
    },
    terminal::console::Console,
};

const OBJECTS: usize = 1_000;
/// Mutations for each look at all objects.
const MUTATIONS: usize = 100;
const PYTHON: &str = r#"#!/usr/bin/env python3
import os
from kraken_module import Module
module = Module()
module.discover(lambda node: {"/idle": "WARM"})
module.mutate("Heat")(lambda node, task: None)
module.run(start=lambda: (module.data / "pid").write_text(str(os.getpid())))
"#;
const RUST: &str = r#"use kraken_module::*;
#[derive(serde::Deserialize)]
struct Idle {}
impl Simple for Idle {
    async fn start(&self, agent: &Agent) -> Result<(), Error> {
        Ok(std::fs::write(agent.data().join("pid"), std::process::id().to_string())?)
    }
    async fn discover(&self, _: &Object, _: &Agent) -> Result<Seen, Error> {
        Ok(Seen::at("/idle", "WARM"))
    }
    async fn mutate(&self, _: &Task) -> Result<(), Error> { Ok(()) }
}
fn main() -> std::process::ExitCode { serve::<Idle>() }
"#;

/// Measure the overhead of a module, compiled in and as a program
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The languages of the programs; they need python3 and cargo
    #[arg(long, value_delimiter = ',', default_value = "rust,python")]
    #[arg(value_parser = ["rust", "python"])]
    lang: Vec<String>,
    /// The number of polls of 1,000 objects, with 100 mutations each
    #[arg(long, value_name = "N", default_value = "50")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    runs: u16,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
}

/// The memory of a program in MiB.
fn resident(module: &Harness) -> Option<f64> {
    let pid = fs::read_to_string(module.data().join("pid")).ok()?;
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let kib: f64 = status.split_once("VmRSS:")?.1.split_whitespace().next()?.parse().ok()?;
    Some(kib / 1_024.0)
}

impl Args {
    pub(crate) async fn run(self, console: &Console) -> Result<(), Failure> {
        let mut figures = self.measure("compiled", Baseline::factory(), [20.0, 2.0, 0.0]).await?;
        for name in &self.lang {
            let language = Language::from_str(name, false).map_err(Failure::usage)?;
            let (source, targets) = if language == Language::Rust {
                (RUST, [150.0, 8.0, 5.0])
            } else {
                (PYTHON, [500.0, 25.0, 20.0])
            };
            let place = tempfile::tempdir().context("cannot create a temporary folder")?;
            let (folder, mut files) =
                (place.path().join("idle"), template::files("idle", language));
            source.clone_into(&mut files[0].1);
            template::write(&folder, &files)?;
            let launch = Package::open(&folder)?.launch(place.path()).await?;
            figures.extend(self.measure(name, launch.factory(), targets).await?);
        }
        print(&figures, self.json, console)
    }

    async fn measure(
        &self,
        name: &str,
        factory: Factory,
        targets: [f64; 3],
    ) -> Result<Vec<Figure>> {
        let node = |number| {
            fake::seen(
                &fake::asked(&fake::node(&format!("n{number}")), "/idle", "WARM"),
                "/idle",
                "COLD",
            )
        };
        let (objects, mut module): (Vec<_>, _) =
            ((0..OBJECTS).map(node).collect(), Harness::start(factory, ().into()).await?);
        let (mut mutations, mut looks) = (Vec::new(), Vec::new());
        for _ in 0..self.runs {
            let since = Instant::now();
            module.poll(&objects).await;
            looks.push(since.elapsed().as_secs_f64() * 1e3);
            ensure!(
                objects.iter().all(|it| module.seen(it, "/idle").is_some()),
                "{name} has not polled"
            );
            module.forget();
            for object in &objects[..MUTATIONS] {
                let since = Instant::now();
                module.mutate("Heat", &[], object).await?;
                mutations.push(since.elapsed().as_secs_f64() * 1e6);
                ensure!(
                    module.seen(object, "/idle").is_some(),
                    "{name} has not polled after a mutation"
                );
            }
        }
        let measured = [
            ("mutate", "us", mutations),
            ("look.1k", "ms", looks),
            ("memory", "MiB", Vec::from_iter(resident(&module))),
        ];
        module.stop(Stopping::Node).await;
        let figures = measured.into_iter().zip(targets).filter(|((.., runs), _)| !runs.is_empty());
        Ok(figures
            .map(|((what, unit, runs), target)| {
                Figure::of(format!("module.{name}.{what}"), unit, Some(target), runs)
            })
            .collect())
    }
}
