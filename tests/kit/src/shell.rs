//! Lines that a person types into a shell, with `kraken` on the path and a home of their own.

use std::{
    collections::BTreeMap,
    env,
    ffi::OsString,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use tokio::{process::Command, time::timeout};

use crate::{PATIENCE, wait_calmly};

/// How long a line may take: it may build a program.
const LINE_MAX: Duration = Duration::from_mins(10);

/// A folder and an environment. Each line has a shell of its own.
#[derive(Debug, Clone)]
pub struct Shell {
    folder: PathBuf,
    env: BTreeMap<String, OsString>,
}

impl Shell {
    /// In a folder, which also takes contexts and logins.
    pub fn new(program: &Path, folder: &Path) -> Result<Self> {
        let (first, path) = (program.with_file_name(""), env::var_os("PATH").unwrap_or_default());
        let path = env::join_paths([first].into_iter().chain(env::split_paths(&path)))?;
        let shell = Self { folder: folder.to_owned(), env: BTreeMap::new() };
        Ok(shell.with("PATH", path).with("XDG_CONFIG_HOME", folder).with("no_proxy", "*"))
    }

    /// The same with another variable.
    pub fn with(&self, name: &str, value: impl Into<OsString>) -> Self {
        let mut shell = self.clone();
        shell.env.insert(name.to_owned(), value.into());
        shell
    }

    /// The same for another person, who has logins of their own.
    pub fn of(&self, person: &str) -> Self {
        self.with("XDG_CONFIG_HOME", self.folder.join(person))
    }

    /// The exit code, and both streams.
    pub async fn try_run(&self, line: &str) -> Result<(Option<i32>, String)> {
        let mut command = Command::new("bash");
        command.args(["-euo", "pipefail", "-c", &format!("exec 2>&1\n{line}")]).envs(&self.env);
        command.current_dir(&self.folder).stdin(Stdio::null()).kill_on_drop(true);
        let ended =
            timeout(LINE_MAX, command.output()).await.with_context(|| line.to_owned())??;
        Ok((ended.status.code(), String::from_utf8_lossy(&ended.stdout).trim_end().to_owned()))
    }

    /// What a line prints that must succeed.
    pub async fn run(&self, line: &str) -> Result<String> {
        let (code, said) = self.try_run(line).await?;
        ensure!(code == Some(0), "{line}: code {code:?}: {said}");
        Ok(said)
    }

    /// It must succeed, and print this among the rest.
    pub async fn says(&self, line: &str, expected: &str) -> Result<()> {
        has(line, &self.run(line).await?, expected)
    }

    /// It must fail, and print this among the rest.
    pub async fn fails(&self, line: &str, expected: &str) -> Result<()> {
        let (code, said) = self.try_run(line).await?;
        ensure!(code != Some(0), "{line} succeeds: {said}");
        has(line, &said, expected)
    }

    /// Repeats a line until it [says](Self::says) this.
    pub async fn soon(&self, line: &str, expected: &str) -> Result<()> {
        wait_calmly("it is said", PATIENCE, async || self.says(line, expected).await).await
    }
}

/// Columns may have any width.
fn has(line: &str, said: &str, expected: &str) -> Result<()> {
    let words: Vec<&str> = said.split_whitespace().collect();
    ensure!(words.join(" ").contains(expected), "{line}: no {expected:?} in:\n{said}");
    Ok(())
}
