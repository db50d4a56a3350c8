//! A configured fleet: what everyday work and failures cost the members when each node inherits
//! 300 files. Its leaves are light ones or real agents, so that the two can be compared.

mod manifests;

use std::{
    collections::BTreeMap,
    fmt::Display,
    fs,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use kraken_engine::fleet::sync::pace::{BULK, HEARTBEAT_LABEL};
use kraken_http::view::security::TokenView;
use serde_json::json;
use tokio::time::sleep;

use self::manifests::{CHANGED, RESOURCES, SELECTOR};
use super::{
    Load, Outcome,
    crew::Crew,
    figure::{Figure, float, size},
    files::HOSTS,
    leaf,
    system::{BATCH_OBJECTS, MEMBERS},
    workers,
};
use crate::{
    cluster::{Shape, TestCluster},
    shell::Shell,
    wait_calmly,
};

/// How long the fleet may take for one thing.
const STEP_MAX: Duration = Duration::from_mins(9);
/// Most profiles times leaves in one apply. Thousands of simulated leaves share a thread, and would
/// miss their heartbeats while it decodes more.
const INHERITED_MAX: usize = 10_000;

struct Site<'a> {
    load: &'a Load,
    cluster: TestCluster,
    shell: Shell,
    /// `None` if the leaves are real agents.
    crew: Option<Crew>,
    outcome: Outcome,
}

/// What the members have done until a moment.
struct Reading {
    at: Instant,
    /// Seconds of CPU time, by process id.
    cpu: BTreeMap<i32, f64>,
    term: u64,
}

impl Load {
    /// Measures a configured fleet, of light leaves or of real agents. `note` gets each figure.
    pub async fn site(&self, is_real: bool, mut note: impl FnMut(&dyn Display)) -> Result<Outcome> {
        ensure!(self.leaves > 0, "a fleet has a leaf at least");
        let folder = tempfile::Builder::new().prefix("kraken-site-").tempdir_in(&self.folder)?;
        // One more node joins later.
        let mut shape = Shape::of(MEMBERS, if is_real { self.leaves + 1 } else { 0 });
        for name in (1..=MEMBERS).map(|number| format!("m{number}")) {
            shape.data.insert(name.clone(), folder.path().join(name));
        }
        let cluster = TestCluster::start(&self.program, &shape.measured()).await?;
        let mut site = Site {
            load: self,
            shell: cluster.shell()?,
            cluster,
            crew: None,
            outcome: <_>::default(),
        };
        if !is_real {
            site.crew = Some(Crew::start(workers(self.leaves), &self.hands, folder.path()).await?);
        }
        site.attach().await?;
        let empty = site.memory()?;
        for step in
            ["apply", "idle", "plan", "change", "staged", "join", "failure", "leader", "restart"]
        {
            let (before, known) = (site.read().await?, site.outcome.figures.len());
            Box::pin(site.run(step)).await.with_context(|| step)?;
            site.add_costs(step, &before).await?;
            if step == "idle" {
                let each = (site.memory()? - empty) / float(self.leaves * RESOURCES);
                site.add("resource.memory", each, "bytes");
            }
            for figure in &site.outcome.figures[known..] {
                note(&format_args!("{} {:.3} {}", figure.name(), figure.value(), figure.unit()));
            }
        }
        if let Some(mut crew) = site.crew.take() {
            let strange = crew.report().await?.strange;
            ensure!(strange == 0, "leaves got {strange} frames that no parent should have sent");
        }
        site.cluster.pass_within(usize::MAX).context("the members")?;
        Ok(site.outcome)
    }
}

impl Site<'_> {
    fn name(&self, number: usize) -> String {
        if self.crew.is_some() { leaf::name(number) } else { format!("n{}", number + 1) }
    }

    /// Declares the nodes, and has light leaves enrol and attach with TLS.
    async fn attach(&mut self) -> Result<()> {
        let (leaves, client) = (self.load.leaves, self.cluster.edge()?.client().clone());
        let node = |number: usize| {
            let mut node = manifests::node(&self.name(number), number);
            node["labels"]["site"] = if number < leaves { "on" } else { "later" }.into();
            if !self.load.pace.is_normal() {
                node["labels"][HEARTBEAT_LABEL] = BULK.into();
            }
            node.to_string()
        };
        let nodes: Vec<String> = (0..=leaves).map(node).collect();
        for batch in nodes.chunks(BATCH_OBJECTS) {
            fs::write(self.cluster.folder().join("nodes.yaml"), batch.join("\n---\n"))?;
            self.shell.run("kraken apply -f nodes.yaml").await?;
        }
        if let Some(crew) = &mut self.crew {
            let token = json!({ "for": "leaf", "nodes": format!("load-[000000-{leaves:06}]") });
            let token = client.raw_post("/v1/security/tokens", &token).await?;
            let token = token.json::<TokenView>()?.token.context("no token")?;
            self.cluster.require_security().await?;
            let parents = self.cluster.members().into_iter().map(|it| self.cluster.sync(&it));
            let parents = parents.collect::<Result<Vec<_>>>()?;
            crew.attach_configured(leaves + 1, &parents, &self.load.labels()?, &token).await?;
            crew.attached(leaves + 1, |_| true).await?;
        }
        self.converge().await
    }

    async fn converge(&self) -> Result<()> {
        let wait = format!("kraken wait -l {SELECTOR} --timeout {}s", STEP_MAX.as_secs());
        self.shell.run(&wait).await.map(drop)
    }

    async fn write(&self, command: &str) -> Result<()> {
        self.shell.run(command).await?;
        self.converge().await
    }

    async fn apply(&self, manifest: &str) -> Result<()> {
        fs::write(self.cluster.folder().join("site.yaml"), manifest)?;
        self.write("kraken apply -f site.yaml").await
    }

    async fn run(&mut self, step: &str) -> Result<()> {
        match step {
            "apply" => {
                let count = (INHERITED_MAX / self.load.leaves).max(1);
                for profiles in manifests::profiles().chunks(count) {
                    self.apply(&profiles.join("\n---\n")).await?;
                }
                Ok(())
            }
            "idle" => {
                sleep(self.load.time).await;
                Ok(())
            }
            "plan" => {
                let plan = format!("kraken set {CHANGED}/content=planned --plan");
                self.shell.says(&plan, "planned").await
            }
            "change" => self.write(&format!("kraken set {CHANGED}/content=changed")).await,
            "staged" => {
                self.apply(&manifests::policy()).await?;
                self.write(&format!("kraken set {CHANGED}/content=staged")).await
            }
            "join" => self.join().await,
            "failure" => self.fail().await,
            "leader" => self.restart(vec![self.cluster.leader().await?]).await,
            _ => self.restart(self.cluster.members()).await,
        }
    }

    /// One more node gets the profiles, and so all others get a new hosts file.
    async fn join(&mut self) -> Result<()> {
        let count = self.load.leaves + 1;
        let lines = i64::try_from(count)?;
        self.write(&format!("kraken label {} {SELECTOR}", self.name(count - 1))).await?;
        if let Some(crew) = &mut self.crew {
            crew.expect_all(lines).await?;
            crew.applied_by_all(lines).await?;
        }
        for name in self.cluster.leaves() {
            let file = self.cluster.data(&name)?.join("modules/file/files").join(HOSTS);
            wait_calmly("it lists the new node", STEP_MAX, async || {
                ensure!(fs::read_to_string(&file)?.lines().count() == count, "not on {name}");
                Ok(())
            })
            .await?;
        }
        self.converge().await
    }

    /// One file fails on all nodes for a while, and is then corrected.
    async fn fail(&self) -> Result<()> {
        let (profile, file) = CHANGED.split_once(' ').context("a profile and a path")?;
        let set = |content: &str, check: &str| {
            let check = format!(r#"'{file}/check=["{check}", "${{file}}"]'"#);
            format!("kraken set {profile} {file}/content={content} {check} --now")
        };
        self.shell.run(&set("broken", "false")).await?;
        let failing = format!("kraken get nodes -l {SELECTOR} | grep -c 'false failed' || true");
        wait_calmly("all nodes fail", STEP_MAX, async || {
            let (begun, count) = (Instant::now(), self.shell.run(&failing).await?);
            // The lists are not to be most of what is measured.
            sleep(begun.elapsed() * 2).await;
            ensure!(count.parse::<usize>()? >= self.load.leaves, "{count} do");
            Ok(())
        })
        .await?;
        sleep(self.load.time).await;
        self.write(&set("corrected", "true")).await
    }

    /// Kills members and starts them again. That is over once a change has reached all nodes.
    async fn restart(&mut self, members: Vec<String>) -> Result<()> {
        for member in &members {
            self.cluster.kill9(member)?;
        }
        for member in &members {
            self.cluster.start_node(member)?;
        }
        let set = format!("kraken set {CHANGED}/content=after{} --now", members.len());
        wait_calmly("a write succeeds", STEP_MAX, async || self.shell.run(&set).await).await?;
        self.converge().await
    }

    async fn read(&self) -> Result<Reading> {
        let mut cpu = BTreeMap::new();
        for member in self.cluster.members() {
            let process = self.cluster.job(&member)?.process()?;
            cpu.insert(process.pid, process.cpu_seconds()?);
        }
        let (at, leader) = (Instant::now(), self.cluster.leader().await?);
        Ok(Reading { at, cpu, term: self.cluster.edge_of(&leader)?.cluster().await?.term })
    }

    /// The bytes of the largest member, without the pages of the program.
    fn memory(&self) -> Result<f64> {
        let mut most = 0;
        for member in self.cluster.members() {
            most = most.max(self.cluster.job(&member)?.process()?.anonymous_memory()?);
        }
        Ok(float(usize::try_from(most >> 10)?) * 1024.0)
    }

    fn add(&mut self, what: &str, value: f64, unit: &'static str) {
        let (fleet, leaves) = (if self.crew.is_some() { "site" } else { "real" }, self.load.leaves);
        let name = format!("{fleet}.{what}.{}", size(leaves));
        self.outcome.figures.push(Figure::new(name, value, unit, 1));
    }

    async fn add_costs(&mut self, step: &str, before: &Reading) -> Result<()> {
        let now = self.read().await?;
        let used =
            |(pid, cpu): (&i32, &f64)| cpu - before.cpu.get(pid).copied().unwrap_or_default();
        let cpu_ms = now.cpu.iter().map(used).sum::<f64>() * 1e3 / float(self.load.leaves);
        self.add(step, (now.at - before.at).as_secs_f64(), "s");
        self.add(&format!("{step}.cpu"), cpu_ms, "ms");
        self.add(&format!("{step}.memory"), self.memory()?, "bytes");
        let terms = float(usize::try_from(now.term.saturating_sub(before.term))?);
        self.add(&format!("{step}.terms"), terms, "count");
        Ok(())
    }
}
