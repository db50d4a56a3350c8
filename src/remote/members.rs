//! The members that a login has learned, so that its context outlives the members that it names.

use std::{fs, path::Path, time::Duration};

use kraken_client::Client;
use kraken_tls::write_private;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::logins::{self, address};

/// The file in the folder of a login.
const FILE: &str = "members.json";
/// How often a command also asks for the members.
const REFRESH_EVERY: Duration = Duration::from_mins(1);
/// How long it waits for them.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// Most former members that are remembered.
const FORMER_MAX: usize = 64;

/// HTTP addresses, as `host:port`.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Members {
    pub(super) current: Vec<String>,
    former: Vec<String>,
}

impl Members {
    pub(super) fn of(login: &Path) -> Self {
        let bytes = fs::read(login.join(FILE)).unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }

    fn replace(&mut self, current: Vec<String>) {
        let before = std::mem::replace(&mut self.current, current);
        let all = before.into_iter().chain(std::mem::take(&mut self.former));
        self.former = all.filter(|it| !self.current.contains(it)).take(FORMER_MAX).collect();
    }

    /// The servers of a context, then the other members. Former members come last, because each
    /// may cost a timeout.
    pub(super) fn complete(&self, servers: Vec<String>) -> Vec<String> {
        let named: Vec<String> = servers.iter().filter_map(|url| address(url)).collect();
        let is_former = |url: &String| address(url).is_some_and(|it| self.former.contains(&it));
        let (former, mut all): (Vec<String>, Vec<String>) =
            servers.into_iter().partition(is_former);
        let others = self.current.iter().filter(|it| !named.contains(it));
        all.extend(others.map(|it| format!("https://{it}")).chain(former));
        all
    }
}

fn is_loopback(address: &str) -> bool {
    ["127.", "[::1]", "localhost:"].iter().any(|start| address.starts_with(start))
}

/// Stores the members in the login of a client, if it has one. Unless `at_once`, it does so only
/// once in a while. A failure leaves the list as it is.
pub(crate) async fn learn(client: &Client, at_once: bool) {
    let servers = client.servers();
    let Some(login) = logins::find_by_any(&servers) else { return };
    let age = fs::metadata(login.join(FILE)).and_then(|it| it.modified()).ok();
    if !at_once && age.and_then(|it| it.elapsed().ok()).is_some_and(|it| it < REFRESH_EVERY) {
        return;
    }
    let mut members = Members::of(&login);
    // A member without a leader may have been removed, and have an outdated list.
    if let Ok(Ok(cluster)) = timeout(ANSWER_WITHIN, client.cluster()).await
        && cluster.leader.is_some()
    {
        let is_local = servers.iter().filter_map(|url| address(url)).all(|it| is_loopback(&it));
        let all = cluster.members.iter().filter_map(|it| address(&it.http));
        let usable: Vec<String> = all.filter(|it| is_local || !is_loopback(it)).collect();
        if !usable.is_empty() {
            members.replace(usable);
        }
    }
    drop(write_private(&login, FILE, &serde_json::to_vec(&members).unwrap_or_default()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_context_comes_first_and_former_members_last() {
        let list = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let mut members = Members::default();
        members.replace(list("a:1 b:1"));
        members.replace(list("b:1 c:1"));
        let all = members.complete(list("https://a:1 https://proxy https://b:1"));
        assert_eq!(all, list("https://proxy https://b:1 https://c:1 https://a:1"));
        members.replace(list("a:1"));
        assert_eq!(members.complete(list("https://a:1")), list("https://a:1"));
    }
}
