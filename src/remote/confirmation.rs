//! Asks agents whether the status that a member has of them is current.

use std::collections::BTreeMap;

use kraken_client::{Client, TargetsQuery};
use kraken_engine::model::nodeset;

use super::{nodes::Nodes, objects::Objects};
use crate::exit::Failure;

/// The longest node set that a probe names, in bytes.
const NAMES_BYTES_MAX: usize = 8 << 10;

/// The nodes whose agents do not confirm their status, as node sets by reason. It asks the node set
/// `names`, or all of `scope` if that set is empty, too long or outdated.
pub(crate) async fn unconfirmed_nodes(
    client: &Client,
    names: &str,
    scope: Option<&Nodes>,
    is_polled: bool,
) -> Result<BTreeMap<String, String>, Failure> {
    let mut result = None;
    if (1..=NAMES_BYTES_MAX).contains(&names.len()) {
        result = Some(client.probe(&TargetsQuery::Names(names.to_owned()), is_polled).await);
    }
    // A deleted node says nothing about the others.
    let result = match result
        .filter(|it| !it.as_ref().is_err_and(|it| it.code() == Some("no_such_object")))
    {
        Some(result) => result,
        None => client.probe(&scope.map_or(TargetsQuery::All, Nodes::targets), is_polled).await,
    };
    match result {
        // An older member cannot ask, and neither can a caller who sees no nodes.
        Err(error)
            if matches!(error.code(), Some("no_such_route" | "forbidden" | "no_such_thing")) =>
        {
            Ok(BTreeMap::new())
        }
        result => Ok(result?.unconfirmed),
    }
}

/// The tasks whose nodes do not confirm their status, as sets of names by reason.
pub(crate) async fn unconfirmed_tasks(
    client: &Client,
    kind: &str,
    tasks: &Objects,
) -> Result<BTreeMap<String, String>, Failure> {
    let tasks = client.get_fields(kind, &Objects::listed(Some(tasks)), Some("cfg/host")).await?;
    let mut by_host = BTreeMap::<&str, Vec<&str>>::new();
    for task in &tasks.items {
        if let Some(host) = task.cfg.as_ref().and_then(|it| it["host"].as_str()) {
            by_host.entry(host).or_default().push(&task.name);
        }
    }
    let mut unconfirmed = BTreeMap::new();
    if by_host.is_empty() {
        return Ok(unconfirmed);
    }
    let hosts = nodeset::fold(by_host.keys().copied());
    for (why, hosts) in unconfirmed_nodes(client, &hosts, None, false).await? {
        for host in nodeset::expand(&hosts).unwrap_or_default() {
            if let Some(names) = by_host.remove(host.as_str()) {
                let reason = format!("its node {host} has not confirmed the status: {why}");
                unconfirmed.insert(reason, nodeset::fold(names));
            }
        }
    }
    Ok(unconfirmed)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::TcpListener,
    };

    use super::*;

    /// A member on which n1 does not answer, and n2 has just been deleted.
    async fn member(listener: TcpListener) {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = [0; 2_048];
            let count = stream.read(&mut request).await.unwrap();
            let (status, body) = if String::from_utf8_lossy(&request[..count]).contains("names=n") {
                (404, json!({ "status": 404, "code": "no_such_object", "title": "", "detail": "" }))
            } else {
                (200, json!({ "unconfirmed": { "silent": "n1" } }))
            };
            let reply = format!("HTTP/1.1 {status} -\r\nconnection: close\r\n\r\n{body}");
            stream.write_all(reply.as_bytes()).await.unwrap();
        }
    }

    #[tokio::test]
    async fn a_deleted_node_does_not_confirm_the_others() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = Client::new(&[format!("http://{}", listener.local_addr().unwrap())]).unwrap();
        let nodes = Objects::new(None, Some("@role=web".parse().unwrap())).unwrap();
        let expected = BTreeMap::from([("silent".to_owned(), "n1".to_owned())]);
        tokio::select! {
            () = member(listener) => panic!("the member has ended"),
            rest = unconfirmed_nodes(&client, "n[1-2]", nodes.which(), true) => {
                assert_eq!(rest.unwrap(), expected);
            }
        }
    }
}
