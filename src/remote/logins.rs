//! What the command line proves itself with: a token, the key of a login, or its local user.
//!
//! Each login is a folder beside the contexts, with a file that lists the servers that it is for.

use std::{
    env, fs,
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use kraken_client::{Client, Credentials, Settings};
use kraken_engine::model::security::Class;
use kraken_tls::{Options, Tls, TokenSource, web::Roots, write_private};

use super::{contexts::Place, members::Members};
use crate::exit::{Exit, Failure};

/// Holds an API token or an ID token.
pub(crate) const TOKEN_VARIABLE: &str = "KRAKEN_TOKEN";
/// Names the file of the CA to trust.
const CA_VARIABLE: &str = "KRAKEN_CA";
const SERVERS: &str = "servers";

/// Host and port of a server; none of a Unix socket.
pub(crate) fn address(url: &str) -> Option<String> {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest).trim_end_matches('/');
    let has_port = rest.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    (!rest.contains('/')).then(|| if has_port { rest.to_owned() } else { format!("{rest}:443") })
}

/// The folder of all logins.
pub(crate) fn folder() -> Result<PathBuf, Failure> {
    let none = || Failure::usage("cannot store a login key: set HOME or XDG_CONFIG_HOME");
    Place::of_process().beside("logins").ok_or_else(none)
}

/// The login that is for one of these servers.
pub(crate) fn find(servers: &[impl AsRef<str>]) -> Option<PathBuf> {
    let wanted: Vec<String> = servers.iter().filter_map(|url| address(url.as_ref())).collect();
    fs::read_dir(folder().ok()?).ok()?.flatten().map(|entry| entry.path()).find(|login| {
        let listed = fs::read_to_string(login.join(SERVERS)).unwrap_or_default();
        listed.lines().any(|listed| wanted.iter().any(|wanted| wanted == listed))
    })
}

/// The same, or else the login that has learned one of them as a member.
pub(super) fn find_by_any(servers: &[impl AsRef<str>]) -> Option<PathBuf> {
    find(servers).or_else(|| {
        let wanted: Vec<String> = servers.iter().filter_map(|url| address(url.as_ref())).collect();
        let mut logins = fs::read_dir(folder().ok()?).ok()?.flatten().map(|entry| entry.path());
        logins.find(|login| Members::of(login).current.iter().any(|it| wanted.contains(it)))
    })
}

/// The first server of each login in a folder of logins.
pub(crate) fn servers_in(folder: &Path) -> Vec<String> {
    let logins = fs::read_dir(folder).into_iter().flatten().flatten();
    let lists = logins.filter_map(|login| fs::read_to_string(login.path().join(SERVERS)).ok());
    let mut servers: Vec<String> =
        lists.filter_map(|list| list.lines().next().map(str::to_owned)).collect();
    servers.sort();
    servers
}

/// The key in a folder.
pub(crate) fn open(login: &Path, token: TokenSource) -> Result<Tls, Failure> {
    let options =
        Options { folder: Some(login.to_owned()), token, ..Options::new("", Class::User) };
    Ok(Tls::open(options).context("cannot read the login")?)
}

/// Makes a folder the login for these servers, in the place of those before it.
pub(crate) fn keep(login: &Path, servers: &[String]) -> Result<(), Failure> {
    while let Some(former) = find(servers) {
        fs::remove_dir_all(&former)
            .with_context(|| format!("cannot remove {}", former.display()))?;
    }
    let lines: Vec<String> = servers.iter().filter_map(|url| address(url)).collect();
    Ok(write_private(login, SERVERS, lines.join("\n").as_bytes())
        .context("cannot save the login")?)
}

/// What the environment says.
pub(crate) fn credentials() -> Result<Credentials, Failure> {
    let variable = |name| env::var_os(name).filter(|value| !value.is_empty());
    let mut credentials = Credentials::default();
    credentials.bearer = variable(TOKEN_VARIABLE).map(|it| it.to_string_lossy().trim().to_owned());
    let roots = variable(CA_VARIABLE).map(|file| Roots::read(file.as_ref())).transpose();
    credentials.roots = roots.map_err(|why| Failure::usage(why).within(CA_VARIABLE))?;
    Ok(credentials)
}

/// The same servers with TLS.
pub(crate) fn with_tls(servers: &[impl AsRef<str>]) -> Vec<String> {
    servers.iter().filter_map(|url| Some(format!("https://{}", address(url.as_ref())?))).collect()
}

/// A client with the credentials that there are for its servers. Who is logged in always uses TLS.
pub(crate) fn client(servers: Vec<String>, mut settings: Settings) -> Result<Client, Failure> {
    let mut credentials = credentials()?;
    credentials.local_user = true;
    credentials.key =
        find_by_any(&servers).map(|login| open(&login, TokenSource::None)).transpose()?;
    // The credential names the caller; the local user name would only mislead.
    settings.author.take_if(|_| credentials.key.is_some() || credentials.bearer.is_some());
    let servers = if credentials.key.is_some() { with_tls(&servers) } else { servers };
    let client = Client::with_credentials(&servers, settings, credentials);
    client.map_err(|error| Failure::from(error).exiting(Exit::Usage))
}
