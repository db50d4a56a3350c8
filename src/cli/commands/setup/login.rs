//! `kraken setup login`: logs in, and makes the cluster the current context.

use std::fs;

use anyhow::Context as _;
use kraken_client::{Client, Credentials, Settings};
use kraken_engine::model::id::Name;
use kraken_tls::TokenSource;
use kraken_types::view::security::WhoView;

use super::{address, enrol, read_token};
use crate::{
    config::HTTP_PORT,
    exit::Failure,
    remote::{
        contexts::{Context, Contexts, Place},
        logins, members,
    },
    terminal::console::Console,
};

/// Log in to a cluster, and make it the default for later commands
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// One or more members, separated by commas
    #[arg(long, required = true, value_name = "HOST", value_delimiter = ',')]
    #[arg(value_parser = address::with_port::<HTTP_PORT>)]
    join: Vec<String>,
    /// The user token; other local users can see it here [default: read it from standard input]
    #[arg(long)]
    token: Option<String>,
}

impl Args {
    pub(super) async fn run(self, console: &Console) -> Result<(), Failure> {
        let token = read_token(self.token.as_deref(), console)?;
        let place = Place::of_process();
        let mut contexts = place.read()?;
        // A token works once. The same token leads to the same key, so a second run needs no other.
        let folder = logins::folder()?.join(format!("key-{}", token.seed.hash().short()));
        fs::create_dir_all(logins::folder()?).context("cannot create the folder of logins")?;
        let key = logins::open(&folder, TokenSource::Given(token))?;
        if !key.keyring().is_certified() {
            enrol(&key, &self.join).await?;
        }
        let mut servers = logins::with_tls(&self.join);
        let mut credentials = Credentials::default();
        credentials.key = Some(key);
        let client = Client::with_credentials(&servers, Settings::default(), credentials)?;
        let who: WhoView = client.raw_get("/v1/whoami").await?.json()?;
        // A user without a role may not list the members.
        for member in client.cluster().await.into_iter().flat_map(|cluster| cluster.members) {
            let is_loopback = member.http.contains("//127.") || member.http.contains("//[::1]");
            let url = kraken_client::with_tls(&member.http);
            if !is_loopback && !servers.contains(&url) {
                servers.push(url);
            }
        }
        if logins::find(&servers).as_ref() != Some(&folder) {
            logins::keep(&folder, &servers)?;
        }
        members::learn(&client, true).await;
        let name = select_context(&mut contexts, servers);
        place.write(&contexts)?;
        console.print(format!(
            "Logged in as {}. The current context is {name}. Try: kraken get nodes",
            who.subject
        ))
    }
}

/// Makes the context of these servers the current one, and creates it if there is none.
fn select_context(contexts: &mut Contexts, servers: Vec<String>) -> Name {
    let is_same = |context: &Context| context.servers.iter().any(|url| servers.contains(url));
    let known = contexts.contexts.iter().find(|(_, context)| is_same(context));
    let numbered = (2..=contexts.contexts.len() + 1).map(|number| format!("main-{number}"));
    let free = numbered.filter_map(|name| Name::new(name).ok());
    let main = Name::constant("main");
    let free =
        [main.clone()].into_iter().chain(free).find(|it| !contexts.contexts.contains_key(it));
    let name = known.map(|(name, _)| name.clone()).or(free).unwrap_or(main);
    contexts.contexts.entry(name.clone()).or_insert(Context { servers });
    contexts.current = Some(name.clone());
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_context_of_another_cluster_is_not_replaced() {
        let mut contexts = Contexts::default();
        for (server, expected) in [("a", "main"), ("a", "main"), ("b", "main-2"), ("a", "main")] {
            let name = select_context(&mut contexts, vec![server.to_owned()]);
            assert_eq!(name.as_str(), expected);
            assert_eq!(contexts.contexts[&name].servers, [server]);
            assert_eq!(contexts.current, Some(name));
        }
    }
}
