//! The identity of a daemon, as its configuration describes it.

use std::net::IpAddr;

use anyhow::Context as _;
use kraken_actors::{registrar::IDENTITY_FOLDER, task};
use kraken_engine::model::security::{Class, Mode};
use kraken_tls::{Options, Protocol, Tls, TokenSource, web::Certificate};

use crate::{
    config::{Config, Listener, host_name},
    daemon::Daemon,
    exit::Failure,
    paths,
};

fn listeners(config: &Config) -> [(Protocol, &Listener); 3] {
    [
        (Protocol::Http, &config.http.listener),
        (Protocol::Raft, &config.raft.listener),
        (Protocol::Sync, &config.sync),
    ]
}

/// Opens it, and keeps it up for as long as the process runs.
pub(crate) fn open(daemon: &Daemon, class: Class) -> Result<Tls, Failure> {
    let config = &daemon.config;
    let (key, file) = match class {
        Class::Member => ("cluster.token_file", &config.cluster.token_file),
        _ => ("agent.token_file", &config.agent.token_file),
    };
    let token = match file {
        Some(file) if file.as_os_str() == "-" => TokenSource::Given(
            paths::input()?.parse().map_err(|why| Failure::usage(why).within(key))?,
        ),
        file => file.clone().map_or(TokenSource::None, TokenSource::File),
    };
    let insecure = listeners(config).into_iter().filter(|(_, listener)| listener.insecure);
    let options = Options {
        labels: config.node.labels.clone(),
        folder: Some(config.node.data.join(IDENTITY_FOLDER)),
        token: token.clone(),
        insecure: insecure.map(|(protocol, _)| protocol).collect(),
        trust_local_users: config.node.trust_local_users,
        ..Options::new(daemon.name.as_str(), class)
    };
    let tls = Tls::open(options).context("cannot read this node's identity")?;
    // A member that is not configured to join needs its token only for `kraken cluster join`.
    let enrols_now = class != Class::Member || !config.cluster.join.is_empty();
    if enrols_now && tls.keyring().key().is_none() {
        let hint = "write a token into that file: kraken token create, on a member";
        token.read().map_err(|why| Failure::usage(why).within(key).hint(hint))?;
    }
    task::spawn(tls.clone().keep());
    Ok(tls)
}

/// The security mode of a cluster that this member creates.
pub(crate) fn first_mode(config: &Config) -> Mode {
    let all = listeners(config).map(|(_, listener)| listener);
    let needs_tls = |it: &&Listener| !it.insecure && !it.listen.ip().is_loopback();
    match all.iter().any(|it| it.insecure) {
        false if !config.old.insecure => Mode::Required,
        true if !all.iter().any(needs_tls) => Mode::Open,
        _ => Mode::Enabled,
    }
}

/// Whether only this machine can reach the member.
pub(crate) fn is_local(config: &Config) -> bool {
    listeners(config).iter().all(|(_, listener)| listener.listen.ip().is_loopback())
}

/// The names and addresses at which clients may ask a member.
pub(crate) fn hosts(daemon: &Daemon) -> Vec<String> {
    let config = &daemon.config;
    let mut hosts: Vec<String> = ["localhost", "127.0.0.1", "::1"].map(str::to_owned).into();
    hosts.extend([daemon.name.clone()].into_iter().chain(host_name()).map(String::from));
    hosts.extend(config.http.hosts.iter().cloned());
    let own = listeners(config).map(|(_, listener)| listener);
    let listening = own
        .iter()
        .map(|listener| listener.listen.ip())
        .chain(config.krake.listen.map(|it| it.ip()));
    hosts.extend(listening.filter(|ip| !ip.is_unspecified()).map(|ip: IpAddr| ip.to_string()));
    let advertised = own
        .iter()
        .map(|listener| &listener.advertise)
        .chain([&config.old.advertise, &config.krake.advertise]);
    let advertised = advertised.flatten().filter_map(|address| address.rsplit_once(':'));
    hosts.extend(advertised.map(|(host, _)| host.trim_matches(['[', ']']).to_owned()));
    hosts.sort();
    hosts.dedup();
    hosts
}

/// The certificate from elsewhere that clients are shown, if there is one.
pub(crate) fn certificate(config: &Config) -> Result<Option<Certificate>, Failure> {
    let files = config.http.certificate.as_ref().zip(config.http.key.as_ref());
    let read = files.map(|(chain, key)| Certificate::read(chain, key)).transpose();
    read.map_err(|why| Failure::usage(why).within("http.certificate"))
}
