//! The commands, with new tokens, that a member prints for further machines and the first login.

use hyper::Method;
use kraken_client::{Call, Client, ClusterView, MemberView};
use kraken_engine::model::{id::Name, nodeset, security::Binding};
use kraken_types::view::{
    List,
    security::{NewToken, TokenView},
};
use serde_json::{Value as Json, json};

use crate::{
    config::{HTTP_PORT, RAFT_PORT, SYNC_PORT},
    exit::Failure,
    terminal::output::quoted,
};

/// How many machines the printed tokens admit.
const MEMBER_USES: u32 = 2;
const AGENT_USES: u32 = 100;

fn binding_name(user: &Name) -> String {
    format!("setup-{user}")
}

/// Whether setup has made this user an admin, and nobody has deleted the binding since.
pub(super) async fn is_admin(client: &Client, user: &Name) -> Result<bool, Failure> {
    let bindings: List<Json> = client.raw_get("/v1/security/bindings").await?.json()?;
    Ok(bindings.items.iter().any(|binding| binding["name"] == binding_name(user)))
}

pub(super) async fn make_admin(client: &Client, user: &Name) -> Result<(), Failure> {
    if !is_admin(client, user).await? {
        let subjects = vec![format!("user/{user}")];
        let binding = Binding { role: Name::constant("admin"), subjects, namespace: None };
        let path = format!("/v1/security/bindings/{}", binding_name(user));
        client.send(Call::new(Method::PUT, path).json(&json!(binding))).await?;
    }
    Ok(())
}

/// The command for further members.
pub(super) async fn for_members(client: &Client, cluster: &ClusterView) -> Result<String, Failure> {
    let token = create_token(client, "member", Some(MEMBER_USES), None).await?;
    Ok(format!(
        "To add a member, run this as root on up to {MEMBER_USES} machines:\n\n{}",
        command("server", &token, &hosts(cluster, |it| &it.raft, RAFT_PORT))
    ))
}

/// The command for members whose nodes exist, which only a token that names them admits.
pub(super) async fn for_former_members(
    client: &Client,
    cluster: &ClusterView,
    names: &[Name],
) -> Result<Option<String>, Failure> {
    let names = nodeset::fold(names.iter().map(Name::as_str).filter(|it| *it != cluster.node));
    if names.is_empty() {
        return Ok(None);
    }
    let nodes = Some(names.clone());
    let token =
        request_token(client, NewToken { r#for: "member".to_owned(), nodes, ..<_>::default() })
            .await?;
    Ok(Some(format!(
        "To bring {names} back, run this as root there:\n\n{}",
        command("server --rejoin", &token, &hosts(cluster, |it| &it.raft, RAFT_PORT))
    )))
}

/// The command for agents.
pub(super) async fn for_agents(client: &Client, cluster: &ClusterView) -> Result<String, Failure> {
    let token = create_token(client, "leaf", Some(AGENT_USES), None).await?;
    Ok(format!(
        "To add an agent, run this as root on up to {AGENT_USES} machines:\n\n{}",
        command("agent", &token, &hosts(cluster, |it| &it.sync, SYNC_PORT))
    ))
}

/// The command for the login of an admin.
pub(super) async fn for_admin(
    client: &Client,
    cluster: &ClusterView,
    user: &Name,
) -> Result<String, Failure> {
    let token = create_token(client, "user", None, Some(user.clone())).await?;
    Ok(format!(
        "To log in as user/{user}, who has the role admin, run this on your own machine:\n\n{}",
        command("login", &token, &hosts(cluster, |it| &it.http, HTTP_PORT))
    ))
}

async fn create_token(
    client: &Client,
    whom: &str,
    uses: Option<u32>,
    user: Option<Name>,
) -> Result<String, Failure> {
    request_token(client, NewToken { r#for: whom.to_owned(), uses, user, ..NewToken::default() })
        .await
}

async fn request_token(client: &Client, asked: NewToken) -> Result<String, Failure> {
    let token: TokenView = client.raw_post("/v1/security/tokens", &json!(asked)).await?.json()?;
    Ok(token.token.unwrap_or_default())
}

/// Shells have `echo` built in, so the token does not appear in the list of processes.
fn command(what: &str, token: &str, hosts: &str) -> String {
    format!("  echo {token} | kraken setup {what} --join {}\n", quoted(hosts))
}

/// One address of each member, without the default port.
fn hosts(cluster: &ClusterView, address: fn(&MemberView) -> &String, port: u16) -> String {
    let port = format!(":{port}");
    let hosts = cluster.members.iter().map(|member| {
        let address = address(member).trim_start_matches("https://").trim_start_matches("http://");
        address.strip_suffix(&port).unwrap_or(address)
    });
    hosts.collect::<Vec<_>>().join(",")
}
