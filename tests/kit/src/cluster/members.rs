//! Members that come and go: new ones, empty ones, and ones that come in another way.

use std::{fs, io::ErrorKind, net::SocketAddr, path::PathBuf};

use anyhow::{Context as _, Result, ensure};

use super::{
    Addresses, Shape, TestCluster,
    config::{Come, member_config},
};
use crate::{PATIENCE, cli::Cli, clock, shell::Shell, wait_calmly};

impl TestCluster {
    /// Requires security, as soon as nobody would be shut out.
    pub async fn require_security(&self) -> Result<()> {
        let require = async || self.cli().run(&["security", "require"]).await.map(drop);
        wait_calmly("security can be required", PATIENCE, require).await
    }

    /// Adds a member, which joins through another one once it is started.
    pub fn add_member(&mut self, via: &str) -> Result<String> {
        let number = self.members().iter().filter_map(|name| name[1..].parse::<u32>().ok()).max();
        let name = format!("m{}", number.unwrap_or_default() + 1);
        ensure!(self.lab.is_none(), "the network has no place for {name}");
        let at = Addresses::free()?;
        let config = member_config(at, &Come::Join(self.addresses(via)?.raft), &self.raft);
        self.add(&name, "server", &config, &Shape::default())?;
        self.nodes.get_mut(&name).context("it was just added")?.is_at(at);
        Ok(name)
    }

    /// Counts a member no longer, which does not run.
    pub fn forget(&mut self, member: &str) -> Result<()> {
        ensure!(self.job(member)?.process().is_err(), "{member} runs");
        self.nodes.remove(member);
        Ok(())
    }

    /// The data folder of a member.
    pub fn data(&self, member: &str) -> Result<PathBuf> {
        Ok(self.nodes.get(member).with_context(|| format!("there is no {member}"))?.data.clone())
    }

    /// Where leaves attach to a member or a relay.
    pub fn sync(&self, node: &str) -> Result<SocketAddr> {
        let sync = self.nodes.get(node).and_then(|node| node.sync);
        sync.with_context(|| format!("nothing attaches to {node}"))
    }

    /// Where other members reach a member.
    pub fn raft(&self, member: &str) -> Result<SocketAddr> {
        Ok(self.addresses(member)?.raft)
    }

    /// Chooses other ports for a member, which [`Self::comes_by`] writes into its configuration.
    pub fn move_member(&mut self, member: &str) -> Result<()> {
        self.nodes.get_mut(member).context("there is no such member")?.is_at(Addresses::free()?);
        Ok(())
    }

    /// Takes the data of a member away, which does not run.
    pub fn wipe(&self, member: &str) -> Result<()> {
        ensure!(self.job(member)?.process().is_err(), "{member} runs");
        match fs::remove_dir_all(self.data(member)?) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error.into()),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Has a member join through another one when it is next started, or wait to be told where
    /// there is none.
    pub fn comes_by(&self, member: &str, via: Option<&str>) -> Result<()> {
        let come = match via {
            Some(via) => Come::Join(self.addresses(via)?.raft),
            None => Come::Wait,
        };
        let file = self.folder.path().join(member).join("kraken.toml");
        let before = fs::read_to_string(&file)?;
        let (node, _) = before.split_once("[http]").context("a member's configuration")?;
        let config = member_config(self.addresses(member)?, &come, &self.raft);
        fs::write(&file, format!("{node}{config}"))?;
        Ok(())
    }

    /// Removes `node.trust_local_users` from the configuration of a node.
    pub fn distrust_local_users(&self, node: &str) -> Result<()> {
        let file = self.folder.path().join(node).join("kraken.toml");
        Ok(fs::write(&file, fs::read_to_string(&file)?.replace(self.trust, ""))?)
    }

    /// Has the wall clock of a member be off by so many seconds when it is next started.
    pub fn set_clock(&mut self, member: &str, seconds: i64) -> Result<()> {
        let library = clock::library().context("there is no libfaketime here")?;
        for (name, value) in clock::environment(library, seconds) {
            self.job_mut(member)?.set_env(name, value);
        }
        Ok(())
    }

    /// Has the wall clock of a node, from its next start on, be off by what the file that is
    /// returned says.
    pub fn clock_file(&mut self, node: &str) -> Result<PathBuf> {
        let library = clock::library().context("there is no libfaketime here")?;
        let file = self.folder.path().join(node).join("clock");
        fs::write(&file, "+0")?;
        for (name, value) in clock::following(library, file.clone()) {
            self.job_mut(node)?.set_env(name, value);
        }
        Ok(file)
    }

    /// The command line of a person who speaks to one member.
    pub fn cli_of(&self, member: &str) -> Result<Cli> {
        Ok(Cli::new(&self.program, &[self.url(member)?]))
    }

    /// A shell in the folder of all. `$HTTP`, `$RAFT` and `$SYNC` are the addresses of m1, and curl
    /// trusts its CA.
    pub fn shell(&self) -> Result<Shell> {
        let Addresses { http, raft, sync } = self.addresses("m1")?;
        let shell =
            Shell::new(&self.program, self.folder())?.with("KRAKEN_SERVER", self.urls().join(","));
        let shell = shell.with("CURL_CA_BUNDLE", self.data("m1")?.join("identity/ca.pem"));
        Ok(shell
            .with("HTTP", http.to_string())
            .with("RAFT", raft.to_string())
            .with("SYNC", sync.to_string()))
    }

    fn addresses(&self, member: &str) -> Result<Addresses> {
        let node = self.nodes.get(member).and_then(super::Node::addresses);
        node.with_context(|| format!("{member} is no member"))
    }
}
