//! Whom a machine may ask. Members and relays publish where they serve, and a script names all of
//! them, so that a boot outlives the member that began it.

use std::{net::IpAddr, time::Duration};

use kraken_actors::{quorum::Member, state::StateHandle};
use kraken_engine::{
    fleet::Fleet,
    model::{boot::SERVER, id::Name, path::Path},
};
use kraken_provision::net::script::Servers;

/// How often the address is published: the node's object may come later, or be made anew.
const ADVERTISE_INTERVAL: Duration = Duration::from_secs(1);

/// Publishes where this node serves machines, until it stops.
pub async fn advertise(state: StateHandle, address: String) {
    while let Ok(own) = state.read(|fleet| fleet.node(fleet.me()).map(|own| own.uid)).await {
        if let Some(own) = own {
            let seen = vec![(Path::constant(SERVER), Some(address.as_str().into()))];
            state.observe_one(own, state.stamps().next(), seen).await;
        }
        tokio::time::sleep(ADVERTISE_INTERVAL).await;
    }
}

/// For a machine that reached this member as `host`.
pub(super) fn servers_for(
    fleet: &Fleet,
    members: &[Member],
    relay: Option<&Name>,
    host: &str,
) -> Servers {
    let server = |name: &Name| {
        let node = fleet.node(name).filter(|node| fleet.is_up(node.uid))?;
        let address = fleet.seen(node.uid)?.get(SERVER)?.value.as_ref()?.as_str()?;
        is_address(address).then(|| reached(address, host))
    };
    let others = members.iter().filter(|member| member.name != *fleet.me());
    let others = others.filter_map(|member| server(&member.name));
    Servers {
        members: std::iter::once(host.to_owned()).chain(others).collect(),
        relay: relay.and_then(server),
        parents: members.iter().map(|member| reached(&member.sync, host)).collect(),
    }
}

/// Whether a text can be `host:port`, and so nothing else in a script.
pub(super) fn is_address(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_alphanumeric() || b".-_:[]".contains(&b))
}

/// Where a machine reaches a server: one that listens on loopback is reached as we were, through
/// whatever leads there.
fn reached(server: &str, host: &str) -> String {
    let (at, port) = server.rsplit_once(':').unwrap_or((server, ""));
    let is_loopback = at.trim_matches(['[', ']']).parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    let us = host.rsplit_once(':').map_or(host, |(us, _)| us);
    if is_loopback { format!("{us}:{port}") } else { server.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_is_reached_as_this_member_was_and_an_address_is_one_word() {
        assert_eq!(reached("127.0.0.1:4001", "10.0.2.2:4000"), "10.0.2.2:4001");
        assert_eq!(reached("m2.example:3144", "10.0.2.2:4000"), "m2.example:3144");
        assert_eq!(
            ["[::1]:1", "a:1 || shell", "${x}", ""].map(is_address),
            [true, false, false, false]
        );
    }
}
