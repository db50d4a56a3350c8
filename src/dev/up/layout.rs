//! What `up` runs and where: the members and the leaves, their addresses, folders and configuration
//! files. Kept in the data folder, so that a later `up` on it goes on with the same.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use super::{bridge, machines};
use crate::{
    config::{self, Cluster, Config, HTTP_PORT, Http, Listener, OLD_PORT},
    exit::Failure,
};
use anyhow::Context as _;
use kraken_actors::ports;
use kraken_engine::{
    fleet::sync::parents::Parent,
    model::{id::Name, object::Labels},
};
use kraken_os::private;
use serde::{Deserialize, Serialize};

/// Members of the cluster.
pub(super) const MEMBERS: usize = 3;
/// Leaves unless asked for otherwise.
const LEAVES: usize = 8;
/// The file that keeps the layout.
const LAYOUT_FILE: &str = "up.toml";
/// A node's configuration, below its folder.
pub(super) const CONFIG_FILE: &str = "kraken.toml";
/// What a node writes to its standard outputs, below its folder.
pub(super) const LOG_FILE: &str = "kraken.log";
/// The folder that a node may call its own, below its folder.
const DATA_FOLDER: &str = "data";

/// What is asked for.
#[derive(Debug, Clone, Default)]
pub(crate) struct Wanted {
    /// How many leaves; absent: as before, else [`LEAVES`], or none beside machines.
    pub(crate) leaves: Option<usize>,
    /// How many virtual machines; absent: as before, else none.
    pub(crate) machines: Option<usize>,
    /// Where the first member serves HTTP; absent: as before, else the usual port.
    pub(crate) http: Option<SocketAddr>,
    /// Whether machines are on a bridge of their own, and boot by UEFI; else as before.
    pub(crate) bridge: bool,
    pub(crate) uefi: bool,
}

/// The members' addresses and the number of leaves.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Layout {
    leaves: usize,
    /// How many virtual machines; absent in what an older release kept.
    #[serde(default)]
    pub(super) machines: usize,
    /// Whether they are on a bridge, on which members then are, too.
    #[serde(default)]
    pub(super) bridge: bool,
    /// Whether they boot by UEFI.
    #[serde(default)]
    pub(super) uefi: bool,
    members: Vec<MemberAddresses>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct MemberAddresses {
    http: SocketAddr,
    /// Where the WebSocket of the old surface is; absent in what an older release kept.
    #[serde(default)]
    old: Option<SocketAddr>,
    raft: SocketAddr,
    sync: SocketAddr,
    /// Where machines boot; absent in what an older release kept.
    #[serde(default)]
    boot: Option<SocketAddr>,
}

/// What a node is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// Votes and serves clients.
    Member,
    /// Runs modules.
    Leaf,
}

impl Role {
    /// The verb that starts it.
    pub(super) fn verb(self) -> &'static str {
        match self {
            Self::Member => "server",
            Self::Leaf => "agent",
        }
    }

    /// As people call it.
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Member => "member",
            Self::Leaf => "leaf",
        }
    }
}

/// One process to run.
#[derive(Debug, Clone)]
pub(crate) struct Node {
    /// Its name.
    pub(crate) name: String,
    /// What it is.
    pub(crate) role: Role,
    /// Its folder.
    pub(crate) folder: PathBuf,
    /// Where it serves clients; members only.
    pub(crate) http: Option<SocketAddr>,
    /// Where it serves the WebSocket of the old surface; members only.
    pub(crate) old: Option<SocketAddr>,
}

impl Node {
    /// Its configuration file.
    pub(crate) fn config(&self) -> PathBuf {
        self.folder.join(CONFIG_FILE)
    }

    /// What it writes.
    pub(crate) fn log(&self) -> PathBuf {
        self.folder.join(LOG_FILE)
    }

    /// The folder that it may call its own.
    pub(super) fn data(&self) -> PathBuf {
        self.folder.join(DATA_FOLDER)
    }

    /// The address of a member, nothing of a leaf: nobody connects to one.
    pub(super) fn address(&self) -> String {
        self.http.map_or_else(|| "-".to_owned(), |http| format!("http://{http}"))
    }
}

impl Layout {
    /// The layout that the folder keeps, changed to what is asked for, or a new one.
    pub(crate) fn resolve(folder: &Path, wanted: &Wanted) -> Result<Self, Failure> {
        let layout = match Self::read(folder)? {
            Some(kept) => kept.changed(wanted)?,
            None => Self::new(wanted)?,
        };
        let file = folder.join(LAYOUT_FILE);
        let text = toml::to_string(&layout).context("the layout")?;
        private::write(&file, text).with_context(|| format!("cannot write {}", file.display()))?;
        Ok(layout)
    }

    /// Whether a folder was used before.
    pub(super) fn is_kept_in(folder: &Path) -> bool {
        folder.join(LAYOUT_FILE).exists()
    }

    /// How many machines a folder was used with before.
    pub(super) fn machines_in(folder: &Path) -> Result<usize, Failure> {
        Ok(Self::read(folder)?.map_or(0, |layout| layout.machines))
    }

    fn read(folder: &Path) -> Result<Option<Self>, Failure> {
        let file = folder.join(LAYOUT_FILE);
        let text = match fs::read_to_string(&file) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) => {
                let named = format!("cannot read {}", file.display());
                return Err(anyhow::Error::new(error).context(named).into());
            }
        };
        let layout = toml::from_str(&text);
        Ok(Some(layout.with_context(|| format!("{} is damaged", file.display()))?))
    }

    fn new(wanted: &Wanted) -> Result<Self, Failure> {
        let next = || ports::free().context("no free port");
        let mut members = Vec::new();
        for index in 0..MEMBERS {
            let http = match (index, wanted.http) {
                (0, Some(http)) if on_loopback(http)?.port() != 0 => checked(http)?,
                (0, None) => checked(([127, 0, 0, 1], HTTP_PORT).into())?,
                _ => next()?,
            };
            let old = match (index, wanted.http) {
                (0, None) => checked(([127, 0, 0, 1], OLD_PORT).into())?,
                _ => next()?,
            };
            let (sync, boot) =
                if wanted.bridge { bridge::ports(index + 1) } else { (next()?, next()?) };
            let (old, raft, boot) = (Some(old), next()?, Some(boot));
            members.push(MemberAddresses { http, old, raft, sync, boot });
        }
        let machines = wanted.machines.unwrap_or_default();
        let leaves = wanted.leaves.unwrap_or(if machines > 0 { 0 } else { LEAVES });
        let (bridge, uefi) = (wanted.bridge, wanted.uefi);
        Ok(Self { leaves, machines, bridge, uefi, members })
    }

    fn changed(mut self, wanted: &Wanted) -> Result<Self, Failure> {
        self.leaves = wanted.leaves.unwrap_or(self.leaves);
        self.machines = wanted.machines.unwrap_or(self.machines);
        self.uefi |= wanted.uefi;
        if wanted.bridge && !self.bridge {
            let words = "the members in this folder were started without a bridge";
            return Err(Failure::usage(words).hint("give --bridge with a new --data folder"));
        }
        for (index, member) in self.members.iter_mut().enumerate() {
            if let (0, Some(http)) = (index, wanted.http) {
                member.http = match on_loopback(http)?.port() {
                    0 => ports::free().context("no free port")?,
                    _ => http,
                };
            }
            let or_free = |kept: Option<SocketAddr>| {
                kept.map_or_else(ports::free, Ok).context("no free port")
            };
            let (old, boot) = (or_free(member.old)?, or_free(member.boot)?);
            (member.old, member.boot) = (Some(old), Some(boot));
            // On the bridge nobody else is.
            let shared = [member.sync, boot].into_iter().filter(|_| !self.bridge);
            for address in [member.http, old, member.raft].into_iter().chain(shared) {
                checked(address)?;
            }
        }
        Ok(self)
    }

    /// Every process to run, members first, below `folder`.
    pub(crate) fn nodes(&self, folder: &Path) -> Vec<Node> {
        let node = |name: String, role, (http, old)| {
            let folder = folder.join(&name);
            Node { name, role, folder, http, old }
        };
        let members = self.members.iter().zip(1..);
        let members = members
            .map(|(m, n): (_, usize)| node(format!("m{n}"), Role::Member, (Some(m.http), m.old)));
        let leaves = (1..=self.leaves).map(|n| node(format!("n{n}"), Role::Leaf, (None, None)));
        members.chain(leaves).collect()
    }

    /// The URL of each member.
    pub(crate) fn servers(&self) -> Vec<String> {
        self.members.iter().map(|member| format!("http://{}", member.http)).collect()
    }

    /// The port at which each member serves machines.
    pub(super) fn boot_ports(&self) -> impl Iterator<Item = u16> {
        self.members.iter().filter_map(|member| Some(member.boot?.port()))
    }

    /// Writes the configuration file of each node, in the folder of everything.
    pub(crate) fn write_configs(&self, nodes: &[Node], home: &Path) -> Result<(), Failure> {
        for (index, node) in nodes.iter().enumerate() {
            let mut config = match self.members.get(index) {
                Some(member) => member.config(self.members.first().filter(|_| index > 0)),
                None => self.leaf_config()?,
            };
            let name = Name::new(&node.name).context("a node's name")?;
            let leaf = index.checked_sub(self.members.len());
            let labels = leaf.map(|leaf| self.labels(leaf)).transpose()?.unwrap_or_default();
            config.node = config::Node {
                name: Some(name),
                data: node.data(),
                labels,
                trust_local_users: true,
            };
            let sim = Name::new("sim").context("a module's name")?;
            config.modules.insert(sim, simulation(node)?);
            let boot = self.members.get(index).and_then(|member| member.boot);
            if let Some(boot) = boot.filter(|_| self.machines > 0) {
                config.boot = machines::boot(boot, self.bridge);
                let power = Name::new("power").context("a module's name")?;
                config.modules.insert(Name::constant("machines"), machines::power(home, self)?);
                config.modules.insert(power, machines::power(home, self)?);
            }
            private::create_folder_with(&node.folder, private::TRAVERSABLE)
                .and_then(|()| private::restrict(&node.log(), private::CLOSED))
                .and_then(|()| private::write(node.config(), config.to_string()))
                .with_context(|| format!("cannot write {}", node.config().display()))?;
        }
        Ok(())
    }

    /// The labels of the leaf at a place: half of the leaves stand in one rack, half in another.
    fn labels(&self, leaf: usize) -> Result<Labels, Failure> {
        let rack = if leaf * 2 < self.leaves { "r1" } else { "r2" };
        Ok([(Name::new("rack").context("a label's name")?, rack.to_owned())].into())
    }

    /// A leaf whose services end with it.
    fn leaf_config(&self) -> Result<Config, Failure> {
        let parents = self.members.iter().map(|member| Parent::at(member.sync)).collect();
        let service = Name::new("service").context("a module's name")?;
        let table = toml::Table::from_iter([("on_shutdown".to_owned(), "stop".into())]);
        Ok(Config {
            agent: config::Agent { parents, relay: false, token_file: None },
            modules: [(Name::constant("tasks"), table.clone()), (service, table)].into(),
            ..Config::default()
        })
    }
}

impl MemberAddresses {
    /// A member that joins through `founder`, or founds where there is none.
    fn config(&self, founder: Option<&Self>) -> Config {
        let join = founder.iter().map(|founder| founder.raft.to_string()).collect();
        Config {
            http: Http::at(Listener::at(self.http)),
            old: config::Old { listen: self.old, ..config::Old::default() },
            raft: config::Raft::at(Listener::at(self.raft)),
            sync: Listener::at(self.sync),
            cluster: Cluster { init: founder.is_none(), join, ..Cluster::default() },
            ..Config::default()
        }
    }
}

/// The configuration with which a node simulates machines. Members see the same ones: any of them
/// may be the one that controls a machine. A leaf drains by itself.
fn simulation(node: &Node) -> Result<toml::Table, Failure> {
    if node.role == Role::Leaf {
        return Ok(toml::Table::new());
    }
    let world = node.folder.parent().unwrap_or(&node.folder).join("machines");
    let world = world.to_str().context("the folder's path is not valid UTF-8")?;
    Ok(toml::Table::from_iter([("world".to_owned(), world.into())]))
}

/// The address, if it can be listened at.
fn checked(address: SocketAddr) -> Result<SocketAddr, Failure> {
    match ports::probe(on_loopback(address)?) {
        Ok(()) => Ok(address),
        Err(error) => Err(Failure::failed(format!("cannot listen on {address}: {error}")).hint(
            "is another `kraken up` running? stop it, or use any free port: kraken up --http \
             127.0.0.1:0",
        )),
    }
}

/// The address, if it is on this machine alone.
fn on_loopback(address: SocketAddr) -> Result<SocketAddr, Failure> {
    if address.ip().is_loopback() {
        return Ok(address);
    }
    let words = format!("{address} is not loopback; `up` is for one machine");
    Err(Failure::usage(words).hint("for several machines see examples/three_nodes"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Overrides, load};

    fn wanted(leaves: usize) -> Wanted {
        let http = Some(([127, 0, 0, 1], 0).into());
        Wanted { leaves: Some(leaves), http, ..Wanted::default() }
    }

    #[test]
    fn every_node_has_a_configuration_that_can_be_read() {
        let folder = tempfile::tempdir().unwrap();
        let layout = Layout::resolve(folder.path(), &wanted(2)).unwrap();
        let nodes = layout.nodes(folder.path());
        layout.write_configs(&nodes, folder.path()).unwrap();
        let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
        assert_eq!(names, ["m1", "m2", "m3", "n1", "n2"]);
        for (index, node) in nodes.iter().enumerate() {
            let config = load(Some(&node.config()), Overrides::default()).unwrap();
            assert_eq!(config.name().unwrap().as_str(), node.name);
            assert_eq!(config.cluster.init, index == 0, "{}", node.name);
            let founder = layout.members[0].raft.to_string();
            let joins = node.role == Role::Member && index > 0;
            assert_eq!(config.cluster.join == [founder], joins, "{}", node.name);
            assert_eq!(config.agent.parents.len(), if index < 3 { 0 } else { 3 });
            let rack = config.node.labels.values().next().map(String::as_str);
            assert_eq!(rack, [None, None, None, Some("r1"), Some("r2")][index]);
            let world = config.modules.values().find_map(|table| table.get("world"));
            let machines = folder.path().join("machines");
            let machines = (index < 3).then(|| machines.to_str().unwrap().into());
            assert_eq!(world, machines.as_ref(), "members see the same machines");
            let is_simulated = config.modules.keys().any(|module| module.as_str() == "sim");
            assert!(is_simulated, "{}", node.name);
            assert_eq!(node.http, (index < 3).then_some(config.http.listener.listen));
            assert_eq!(node.old, config.old.listen);
            assert_eq!(node.old.is_some(), index < 3 && config.serves_old(), "{}", node.name);
        }
    }

    #[test]
    fn a_folder_is_resumed_with_the_same_addresses() {
        let folder = tempfile::tempdir().unwrap();
        let first = Layout::resolve(folder.path(), &wanted(2)).unwrap();
        let again = Layout::resolve(folder.path(), &Wanted::default()).unwrap();
        assert_eq!(first, again);
        let grown = Wanted { leaves: Some(3), ..Wanted::default() };
        let grown = Layout::resolve(folder.path(), &grown).unwrap();
        assert_eq!((grown.leaves, grown.members), (3, first.members));
    }

    #[test]
    fn members_on_a_bridge_answer_dhcp_there_and_stay_there() {
        let folder = tempfile::tempdir().unwrap();
        let bridged = Wanted { machines: Some(1), bridge: true, ..wanted(0) };
        let layout = Layout::resolve(folder.path(), &bridged).unwrap();
        let nodes = layout.nodes(folder.path());
        layout.write_configs(&nodes, folder.path()).unwrap();
        for (node, at) in nodes.iter().zip(["198.18.75.1", "198.18.75.2", "198.18.75.3"]) {
            let config = load(Some(&node.config()), Overrides::default()).unwrap();
            assert_eq!(config.boot.listen.unwrap().to_string(), format!("{at}:3145"));
            assert_eq!(config.sync.listen.to_string(), format!("{at}:3144"));
            assert_eq!(config.boot.dhcp, config::Dhcp::Serve);
        }
        assert_eq!(Layout::resolve(folder.path(), &Wanted::default()).unwrap(), layout);

        let other = tempfile::tempdir().unwrap();
        Layout::resolve(other.path(), &wanted(0)).unwrap();
        assert!(Layout::resolve(other.path(), &bridged).is_err(), "their addresses are known");
    }

    #[test]
    fn a_taken_or_far_address_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        for (http, expected) in [
            (taken.local_addr().unwrap(), "cannot listen on "),
            (([0, 0, 0, 0], 1).into(), "0.0.0.0:1 is not loopback; `up` is for one machine"),
            (([0, 0, 0, 0], 0).into(), "0.0.0.0:0 is not loopback; `up` is for one machine"),
        ] {
            let wanted = Wanted { http: Some(http), ..Wanted::default() };
            let words = Layout::resolve(folder.path(), &wanted).unwrap_err().words().unwrap();
            assert!(words.starts_with(expected), "{words}");
        }
    }
}
