//! SIGHUP: modules take their changed configuration while the agent runs.

use std::{fs, path::Path};

use anyhow::{Result, ensure};
use kraken_testkit::{PATIENCE, job::Job, wait_until};
use nix::sys::signal::Signal;

use crate::KRAKEN;

/// Writes the agent's configuration, with `more` in the table of module `file`.
fn configure(folder: &Path, more: &str) -> Result<()> {
    let text = format!(
        "[node]\nname = \"n1\"\ndata = \"{}\"\n[agent]\nparents = [\"nowhere.invalid:1\"]\n\
         [modules.file]\n{more}\n",
        folder.join("data").display()
    );
    Ok(fs::write(folder.join("agent.toml"), text)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_module_takes_its_new_configuration_and_keeps_the_old_one_where_that_is_wrong()
-> Result<()> {
    let folder = tempfile::tempdir()?;
    configure(folder.path(), "")?;
    let agent = Job::new("agent", KRAKEN, folder.path());
    let mut agent = agent.args(["agent", "--config"]).args([folder.path().join("agent.toml")]);
    agent.start()?;
    let says = async |agent: &Job, words: &str| {
        wait_until(&format!("the agent says {words:?}"), PATIENCE, async || {
            ensure!(agent.errors().contains(words), "{}", agent.tail());
            Ok(())
        })
        .await
    };
    says(&agent, "serving").await?;
    configure(folder.path(), &format!("root = \"{}\"", folder.path().display()))?;
    agent.signal(Signal::SIGHUP)?;
    says(&agent, "the module has applied its new configuration").await?;
    configure(folder.path(), "colour = 1")?;
    agent.signal(Signal::SIGHUP)?;
    says(&agent, "the module keeps its configuration: unknown field `colour`").await?;
    agent.signal(Signal::SIGTERM)?;
    let ended = agent.end_within(PATIENCE).await?;
    ensure!(ended.success(), "it ended with {ended}");
    Ok(())
}
