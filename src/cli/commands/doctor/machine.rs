//! Collects the facts about the member or agent that is installed on this machine.

use std::{
    fs,
    io::ErrorKind,
    net::{SocketAddr, TcpListener},
    os::unix::fs::PermissionsExt as _,
    path::PathBuf,
};

use futures_util::future::join_all;
use kraken_actors::registrar::IDENTITY_FOLDER;
use kraken_client::{Client, Credentials, Settings};
use kraken_engine::model::security::Class;
use kraken_provision::net::loaders::BIOS;
use kraken_tls::{
    Options, Tls,
    web::{Certificate, Roots},
};

use super::{
    finding::{Finding, Level},
    probe, rules,
};
use crate::{
    cli::commands::setup::role::Role,
    config::{Config, Dhcp, HTTP_PORT, Overrides, load},
    daemon::{self, local::AgentStatus},
};

/// The loader that most machines with UEFI need.
const UEFI_LOADER: &str = "snponly.efi";

/// How long an agent that has just started gets to attach.
const ATTACHES_WITHIN: std::time::Duration = std::time::Duration::from_secs(3);

/// A member or an agent on this machine.
pub(super) struct Installation {
    pub(super) role: Role,
    pub(super) config: Config,
    /// Its process, if it runs.
    pub(super) pid: Option<i32>,
    file: PathBuf,
}

impl Installation {
    /// Reads the given configuration, or else the installed ones. An invalid one is a finding.
    pub(super) fn find(given: Option<PathBuf>, findings: &mut Vec<Finding>) -> Vec<Self> {
        let files = match given {
            Some(file) => vec![(None, file)],
            None => [Role::Server, Role::Agent].map(|it| (Some(it), it.config_file())).into(),
        };
        let mut found = Vec::new();
        for (role, file) in files.into_iter().filter(|(role, it)| role.is_none() || it.exists()) {
            let config = match load(Some(&file), Overrides::default()) {
                Ok(config) => config,
                Err(error) => {
                    let message = format!("{:#}", anyhow::Error::new(error));
                    findings.push(Level::Failed.of("config", message, "correct the file"));
                    continue;
                }
            };
            // The package installs a file for each role, also on a workstation.
            let text = fs::read_to_string(&file).unwrap_or_default();
            if role.is_some_and(|role| role.is_placeholder(&text)) && !config.node.data.exists() {
                continue;
            }
            let implied = if config.agent.parents.is_empty() { Role::Server } else { Role::Agent };
            let pid = daemon::holder(&config.node.data);
            found.push(Self { role: role.unwrap_or(implied), config, pid, file });
        }
        found
    }

    pub(super) async fn check(&self) -> Vec<Finding> {
        let (role, data) = (self.role, &self.config.node.data);
        let mut findings = vec![rules::config(&self.file, &self.config)];
        let is_denied = |name: &str| {
            let opened = fs::File::open(data.join(name));
            opened.is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
        };
        let mut status = None;
        if is_denied(IDENTITY_FOLDER) || is_denied(daemon::LOCK_FILE) {
            let message = format!("this user cannot read {}", data.display());
            findings.push(Level::Skipped.of("service", message, "run kraken doctor as root"));
        } else {
            findings.push(rules::service(role, self.pid.map(is_replaced)));
            findings.extend(self.ports().await);
            findings.extend(self.credentials());
            if role == Role::Agent && self.pid.is_some() {
                status = Some(AgentStatus::settled(data, ATTACHES_WITHIN).await);
            }
            findings.extend(status.iter().flat_map(rules::attachment));
        }
        if self.file == role.config_file() {
            let state = probe::output("systemctl", &["is-enabled", &role.unit()]).await;
            findings.extend(state.map(|state| rules::autostart(role, &state)));
        }
        let synchronised = ["show", "--value", "--property=NTPSynchronized"];
        findings
            .extend(probe::output("timedatectl", &synchronised).await.map(|it| rules::ntp(&it)));
        let space = data.ancestors().find_map(|folder| rustix::fs::statvfs(folder).ok());
        findings.extend(space.map(|it| rules::disk(role, data, it.f_bavail * it.f_frsize)));
        match role {
            Role::Server => findings.extend(self.network_boot()),
            Role::Agent => {
                let learned = status.and_then(Result::ok).map_or_default(|it| it.learned);
                findings.extend(self.parents(&learned).await);
            }
        }
        findings
    }

    /// A client that trusts the CA which this machine has.
    pub(super) fn client(&self) -> Option<Client> {
        let mut credentials = Credentials::default();
        let ca = self.config.node.data.join(IDENTITY_FOLDER).join("ca.pem");
        credentials.roots = Some(Roots::read(&ca).ok()?);
        let settings = Settings {
            timeout: super::ANSWER_WITHIN,
            patience: std::time::Duration::ZERO,
            ..Settings::default()
        };
        Client::with_credentials(&[crate::remote::fleet::SERVER], settings, credentials).ok()
    }

    /// While the process runs, its ports must answer. While it does not, they must be free.
    async fn ports(&self) -> Vec<Finding> {
        let (config, is_member) = (&self.config, self.role == Role::Server);
        let listeners: [(&str, Option<SocketAddr>); 5] = [
            ("http.listen", is_member.then_some(config.http.listener.listen)),
            ("raft.listen", is_member.then_some(config.raft.listener.listen)),
            ("sync.listen", (is_member || config.agent.relay).then_some(config.sync.listen)),
            ("krake.listen", config.krake.listen.filter(|_| is_member)),
            ("boot.listen", config.boot.listen),
        ];
        let mut findings = Vec::new();
        for (key, listen) in listeners {
            let Some(listen) = listen.filter(|listen| listen.port() != 0) else { continue };
            findings.push(if self.pid.is_some() {
                rules::listening(self.role, key, listen, probe::connect(&listen.to_string()).await)
            } else {
                rules::free_port(key, listen, TcpListener::bind(listen).err().map(|it| it.kind()))
            });
        }
        findings
    }

    fn credentials(&self) -> Vec<Finding> {
        let config = &self.config;
        let folder = Some(config.node.data.join(IDENTITY_FOLDER));
        let mut findings =
            vec![match Tls::open(Options { folder, ..Options::new("", Class::Leaf) }) {
                Ok(tls) => rules::certificate("this machine", tls.keyring().seconds_left()),
                Err(error) => {
                    let fix = "remove the folder of that file, and join again with a new token";
                    Level::Failed.of("certificate", error.to_string(), fix)
                }
            }];
        if let Some((chain, key)) = config.http.certificate.as_ref().zip(config.http.key.as_ref())
            && let Err(error) = Certificate::read(chain, key)
        {
            let fix = "correct http.certificate and http.key";
            findings.push(Level::Failed.of("certificate", error.to_string(), fix));
        }
        for file in config.cluster.token_file.iter().chain(&config.agent.token_file) {
            let mode = fs::metadata(file).ok().map(|it| it.permissions().mode());
            findings.extend(mode.and_then(|mode| rules::token_file(file, mode)));
        }
        findings
    }

    fn network_boot(&self) -> Vec<Finding> {
        let boot = &self.config.boot;
        let mut findings = Vec::new();
        let mut has_interface = true;
        if let Some(name) = boot.interface.as_ref().filter(|_| boot.dhcp != Dhcp::Off) {
            has_interface = nix::net::if_::if_nametoindex(&**name).is_ok();
            findings.push(rules::interface(name, has_interface));
        }
        if let Some(folder) = daemon::boot::files(boot) {
            let present = [BIOS, UEFI_LOADER].map(|name| (name, folder.join(name).is_file()));
            findings.push(rules::loaders(&folder, &present));
            // A member that runs has opened these ports.
            if let Some(listen) = boot.listen.filter(|_| has_interface && self.pid.is_none()) {
                findings.push(rules::boot_ports(daemon::boot::network(boot, listen).open().err()));
            }
        }
        findings
    }

    async fn parents(&self, learned: &[String]) -> Vec<Finding> {
        let parents = self.config.agent.parents.iter().map(|parent| parent.address.as_str());
        let parents = parents.chain(learned.iter().map(String::as_str));
        let reached = join_all(parents.map(async |it| (it, probe::connect(it).await))).await;
        let mut findings = rules::parents(&reached);
        // Relays have no HTTP port, and a firewall may hide that of a member from agents.
        let hosts = reached.iter().filter(|(_, outcome)| outcome.is_ok());
        let hosts = hosts.filter_map(|(address, _)| Some(address.rsplit_once(':')?.0));
        let offsets = join_all(hosts.map(async |host| {
            Some((host, probe::clock_offset(&format!("{host}:{HTTP_PORT}")).await?))
        }));
        let Some((host, offset)) = offsets.await.into_iter().flatten().next() else {
            let message = "the clock, the CA and the version were not compared with a member";
            let fix = format!("let this machine reach port {HTTP_PORT} of a parent");
            findings.push(Level::Skipped.of("clock", message, fix));
            return findings;
        };
        findings.push(rules::clock(host, Some(offset)));
        if let Some(client) = self.client() {
            let version = probe::version(&client, &format!("https://{host}:{HTTP_PORT}")).await;
            findings.push(rules::version(host, version.map_err(|error| error.to_string())));
        }
        findings
    }
}

/// Whether the program file of a process was replaced since the process started.
fn is_replaced(pid: i32) -> bool {
    let program = fs::read_link(format!("/proc/{pid}/exe"));
    program.is_ok_and(|program| program.to_string_lossy().ends_with(" (deleted)"))
}
