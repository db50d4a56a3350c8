//! What a release leaves behind, kept so that later ones are held to it: the folders of three
//! members and a leaf, a backup, what the members answered to requests, and which verbs and options
//! the command line had.
//!
//! [`Release::keep`] has a program write all that, once; the tests read it with that of today. The
//! members have a network of their own, as their addresses stand in what they wrote: root alone
//! can do either.

mod answers;
mod options;

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, ensure};
use kraken_engine::model::link::OUTDATED_PATH;

use self::answers::{Answers, Request};
pub use self::options::commands_in;
use crate::{
    PATIENCE,
    cluster::{Shape, TestCluster},
    edge::Edge,
    tool, wait_until,
};

/// The nodes whose folders are kept.
const NODES: [&str; 4] = ["m1", "m2", "m3", "n1"];
/// The member that is killed instead of stopped.
const KILLED: &str = "m1";
/// The folders, packed.
const FOLDERS: &str = "nodes.tar.gz";
/// All Cfg as the release saved it.
const BACKUP: &str = "all.backup";
/// What was written before the folders were kept, a request a line.
const WRITES: &str = "writes.txt";
/// Reads of what is stored.
const STORED: &str = "stored.txt";
/// What clients of the release send.
const CLIENTS: &str = "clients.txt";
/// What the release answered to requests, which stand in a file a line each.
const ANSWERS: &str = "answers.json";
/// Beside the folders of all releases: reworded strings of their answers, as `OLD => NEW`.
const REWORDED: &str = "reworded.txt";
/// A script written for the release.
const SCRIPT: &str = "script.sh";
/// A script that makes the writes that need an admin. Optional.
const SETUP: &str = "setup.sh";
/// Its verbs, with the options of each.
const OPTIONS: &str = "options.txt";

/// Waits until the leader has replaced the release's declarations with its own.
async fn declared(edge: &Edge) -> Result<()> {
    wait_until("the modules are declared anew", PATIENCE, async || {
        let node = edge.ask(crate::edge::call("GET", "/v1/modules/node")?).await?.body;
        ensure!(node.to_string().contains(OUTDATED_PATH), "they are those of the release");
        Ok(())
    })
    .await
}

/// One release, and the folder with what is kept of it.
#[derive(Debug, Clone)]
pub struct Release {
    folder: PathBuf,
}

impl Release {
    /// The one that is kept in this folder.
    pub fn at(folder: impl Into<PathBuf>) -> Self {
        Self { folder: folder.into() }
    }

    /// All that are kept below a folder, the oldest name first.
    pub fn all(below: &Path) -> Result<Vec<Self>> {
        let entries = fs::read_dir(below)?.collect::<std::io::Result<Vec<_>>>()?;
        let mut folders: Vec<PathBuf> = entries.iter().map(fs::DirEntry::path).collect();
        folders.retain(|folder| folder.is_dir());
        folders.sort();
        ensure!(!folders.is_empty(), "no release is kept in {}", below.display());
        Ok(folders.into_iter().map(Self::at).collect())
    }

    /// Has the program of the release write what is kept. The requests and the script are there
    /// already.
    pub async fn keep(&self, program: &str) -> Result<()> {
        fs::write(self.folder.join(OPTIONS), options::of(program)?)?;
        let nowhere = tempfile::tempdir()?;
        fs::create_dir(nowhere.path().join("proc"))?;
        let mut cluster = TestCluster::prepare(program, &anywhere(nowhere.path()))?;
        // It takes no snapshot, so whoever opens its folder must apply all writes from the log.
        cluster.job_mut(KILLED)?.set_env("KRAKEN_RAFT_SNAPSHOT_ENTRIES", "100000");
        for node in NODES {
            cluster.start_node(node)?;
        }
        cluster.ready().await?;
        for request in self.requests(WRITES)? {
            let what = format!("{} {}", request.method, request.path);
            // Modules are declared a moment after the first member leads.
            wait_until(&what, PATIENCE, async || {
                let answer = cluster.edge()?.ask(request.call()?).await?;
                ensure!(answer.is_success(), "{answer:?}");
                Ok(())
            })
            .await?;
        }
        if self.folder.join(SETUP).exists() {
            self.run(SETUP, &cluster)?;
        }
        cluster.converged(&["n1"], PATIENCE).await?;
        let backup = self.folder.join(BACKUP);
        if backup.exists() {
            fs::remove_file(&backup)?;
        }
        let backup = backup.to_str().context("the folder's name is no text")?;
        cluster.cli().run(&["cluster", "snapshot", "save", backup]).await?;
        cluster.kill9(KILLED)?;
        for node in NODES.into_iter().filter(|node| *node != KILLED) {
            cluster.terminate(node, PATIENCE).await?;
        }
        self.pack(&cluster)?;
        for node in NODES {
            cluster.start_node(node)?;
        }
        cluster.ready().await?;
        let answers = self.ask(&cluster.edge()?, &self.requests(CLIENTS)?).await?;
        fs::write(self.folder.join(ANSWERS), serde_json::to_string_pretty(&answers)? + "\n")?;
        self.run_script(&cluster)?;
        cluster.pass()
    }

    /// Starts a program on copies of the folders below `place`.
    pub async fn open(&self, program: &str, place: &Path) -> Result<TestCluster> {
        let mut cluster = self.prepare(program, place)?;
        for node in NODES {
            cluster.start_node(node)?;
        }
        cluster.ready().await?;
        Ok(cluster)
    }

    /// The same, with nothing started yet.
    pub fn prepare(&self, program: &str, place: &Path) -> Result<TestCluster> {
        let packed = self.folder.join(FOLDERS);
        tool::run("tar", ["-xzf".as_ref(), packed.as_os_str(), "-C".as_ref(), place.as_os_str()])?;
        let data = NODES.map(|node| (node.to_owned(), place.join(node)));
        TestCluster::prepare(program, &shape(data.into()))
    }

    /// What whoever opened the folders answers otherwise than the release did.
    pub async fn differences(&self, edge: &Edge) -> Result<Vec<String>> {
        declared(edge).await?;
        Ok(self.answers()?.differences(&self.ask(edge, &self.requests(CLIENTS)?).await?))
    }

    /// The same of what a backup holds, which is no past and nobody's requests.
    pub async fn differences_of_backup(&self, edge: &Edge) -> Result<Vec<String>> {
        declared(edge).await?;
        let (mut then, mut now) = (self.answers()?, self.ask(edge, &[]).await?);
        for answers in [&mut then, &mut now] {
            answers.stored.retain(|exchange| !exchange.request.is_of_the_past());
            answers.stored.iter_mut().for_each(answers::Exchange::forget_object_revisions);
        }
        Ok(then.differences(&now))
    }

    fn answers(&self) -> Result<Answers> {
        let mut answers = fs::read_to_string(self.folder.join(ANSWERS))?;
        for line in fs::read_to_string(self.folder.with_file_name(REWORDED))?.lines() {
            if let Some((then, now)) = line.split_once(" => ") {
                answers = answers.replace(then, now);
            }
        }
        Ok(serde_json::from_str(&answers)?)
    }

    async fn ask(&self, edge: &Edge, clients: &[Request]) -> Result<Answers> {
        let stored = answers::ask(edge, &self.requests(STORED)?).await?;
        Ok(Answers { stored, clients: answers::ask(edge, clients).await? })
    }

    /// Its commit, after which its folder is named.
    pub fn commit(&self) -> &str {
        self.folder.file_name().and_then(|name| name.to_str()).unwrap_or_default()
    }

    /// Its binary, which `tests/upgrade` builds.
    pub fn binary(&self) -> Result<PathBuf> {
        let built =
            std::env::var_os("RELEASE_BINARIES").context("run this through tests/upgrade")?;
        Ok(Path::new(&built).join(self.commit()).join("target/kraken"))
    }

    /// Its backup.
    pub fn backup(&self) -> PathBuf {
        self.folder.join(BACKUP)
    }

    /// Verbs and options that it had, a line each, which a program of today no longer has.
    pub fn missing_options(&self, program: &str) -> Result<Vec<String>> {
        let now = options::of(program)?;
        let now: Vec<&str> = now.lines().collect();
        let then = fs::read_to_string(self.folder.join(OPTIONS))?;
        Ok(then.lines().filter(|line| !now.contains(line)).map(str::to_owned).collect())
    }

    /// Runs the script that was written for it, with the program of a cluster.
    pub fn run_script(&self, cluster: &TestCluster) -> Result<()> {
        self.run(SCRIPT, cluster)
    }

    fn run(&self, script: &str, cluster: &TestCluster) -> Result<()> {
        cluster.cli().script(&self.folder.join(script), &cluster.data("m1")?.join("kraken.sock"))
    }

    fn requests(&self, file: &str) -> Result<Vec<Request>> {
        let text = fs::read_to_string(self.folder.join(file)).context(file.to_owned())?;
        let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        lines.map(|line| line.parse().with_context(|| format!("{file}: {line}"))).collect()
    }

    /// Packs the data folders of a cluster that does not run; what is empty in a file stays empty.
    fn pack(&self, cluster: &TestCluster) -> Result<()> {
        let place = tempfile::tempdir()?;
        for node in NODES {
            let from = cluster.data(node)?;
            tool::run(
                "cp",
                ["-a".as_ref(), from.as_os_str(), place.path().join(node).as_os_str()],
            )?;
        }
        let packed = self.folder.join(FOLDERS);
        let flags = ["--sort=name", "--owner=0", "--group=0", "--numeric-owner", "-S", "-czf"];
        let words = flags.map(AsRef::as_ref).into_iter().chain([packed.as_os_str()]);
        let words = words.chain(["-C".as_ref(), place.path().as_os_str()]);
        tool::run("tar", words.chain(NODES.map(AsRef::as_ref)))
    }
}

/// The same of machines that tell nothing of themselves: what is kept is not to name this one.
fn anywhere(nowhere: &Path) -> Shape {
    let table = format!("[modules.host]\nroot = \"{}\"\n", nowhere.display());
    let config = NODES.map(|node| (node.to_owned(), table.clone())).into();
    Shape { config, ..shape(BTreeMap::new()) }
}

/// Members with snapshots behind a short log, whose files are small.
fn shape(data: BTreeMap<String, PathBuf>) -> Shape {
    let raft = "snapshot_entries = 12\nkeep_entries = 4\nsegment_bytes = 65536\n".to_owned();
    Shape { apart: true, raft, data, ..Shape::of(3, 1) }
}
