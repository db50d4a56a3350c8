//! `kraken up --module`: adds a module to the fleet, and again whenever its source is saved.

use std::{
    convert::Infallible,
    fs::{File, Metadata},
    io::Read as _,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use anyhow::Context as _;
use kraken_client::{Client, ListQuery};
use tokio::time::sleep;

use crate::{
    exit::Failure,
    package::{Package, files},
    terminal::console::Console,
};

const LOOK_EVERY: Duration = Duration::from_millis(300);
/// Endings of source files. Others count if they are scripts: the module may write the rest.
const SOURCES: [&str; 14] =
    ["c", "cpp", "go", "h", "js", "lua", "mjs", "pl", "py", "rb", "rs", "sh", "toml", "yaml"];

/// A module that somebody works on.
pub(super) struct Draft {
    file: PathBuf,
    folder: PathBuf,
    /// Its sources as they were before the fleet started.
    first: Saved,
}

type Saved = Vec<(PathBuf, Option<SystemTime>)>;

fn saved(folder: &Path) -> Saved {
    let is_source =
        |path: &Path| path.extension().is_some_and(|ending| SOURCES.iter().any(|it| ending == *it));
    // Not what a build writes, which would have it built again.
    let is_script = |path: &Path, about: &Metadata| {
        let mut first = [0; 2];
        about.permissions().mode() & 0o100 != 0
            && File::open(folder.join(path)).and_then(|mut it| it.read_exact(&mut first)).is_ok()
            && first == *b"#!"
    };
    let all = files(folder, &[]).unwrap_or_default().into_iter();
    let sources = all.filter(|(path, about)| is_source(path) || is_script(path, about));
    sources.map(|(path, about)| (path, about.modified().ok())).collect()
}

impl Draft {
    /// Builds it, so that a mistake shows before a fleet is started.
    pub(super) async fn open(path: &Path) -> Result<Self, Failure> {
        let package = Package::open(path)?;
        package.build().await?;
        package.body(None)?;
        let folder = package.folder().canonicalize().context("cannot find the module's folder")?;
        Ok(Self { file: package.file, first: saved(&folder), folder })
    }

    /// Adds it as it is now, to work in its own folder.
    pub(super) async fn add(&self, client: &Client, console: &Console) -> Result<(), Failure> {
        let package = Package::open(&self.file)?;
        package.build().await?;
        let added = client.add_modules(package.body(Some(&self.folder))?).await;
        added.map_err(|error| Failure::from(error).within(self.file.display()))?;
        for name in package.sources.iter().map(|source| &source.manifest.module) {
            console.note(format!(
                "module {name} is added; to see its output: kraken module logs {name} -f"
            ));
        }
        Ok(())
    }

    /// Adds it at each save, and tells when it does not run.
    pub(super) async fn follow(&self, client: &Client, console: &Console) -> Infallible {
        let (mut added, mut told) = (self.first.clone(), None);
        loop {
            sleep(LOOK_EVERY).await;
            if saved(&self.folder) != added {
                // An editor may write a file in steps.
                sleep(LOOK_EVERY).await;
                added = saved(&self.folder);
                if let Some(why) = self.add(client, console).await.err().and_then(|it| it.words()) {
                    console.note(format!("the module stays as it was: {why}"));
                }
            }
            let trouble = trouble(client).await;
            if let Some(why) = trouble.as_ref().filter(|_| trouble != told) {
                console.note(format!(
                    "{why}\nkraken module logs has more; save again when it is fixed"
                ));
            }
            told = trouble;
        }
    }
}

/// Why a release does not run on the first node.
async fn trouble(client: &Client) -> Option<String> {
    let query = ListQuery { names: Some("m1,n1".to_owned()), ..ListQuery::default() };
    let mut errors = client
        .get_nodes(&query)
        .await
        .ok()?
        .items
        .into_iter()
        .filter_map(|node| node.status?.last_error);
    errors.find(|error| error.contains("does not run"))
}
