//! DHCP for machines that boot: their addresses are those of Cfg, so that there is no database of
//! leases, and any number of members answer alike. Machines that no node describes get no answer,
//! unless they are discovered.
//!
//! Besides, or beside another server alone (`proxy`, as PXE 2.1 has it), each is told what to load:
//! a network card iPXE, and iPXE the script of its machine.

#[cfg(test)]
mod tests;

use std::net::{Ipv4Addr, SocketAddrV4};

use kraken_engine::model::object::Object;
use kraken_provision::net::dhcp::{
    MessageType,
    reply::{Answer, Server, encode},
    request::{Client, Request},
};

use super::{Boot, machines::Owner};

/// Who gives machines their addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dhcp {
    /// Members do.
    Serve,
    /// Another server does; members say what to load.
    Proxy,
}

/// What answers on one interface.
#[derive(Debug)]
pub(super) struct Service {
    interface: String,
    dhcp: Dhcp,
    server: Server,
}

impl Service {
    /// Answers on an interface with this address, at which HTTP is served, too.
    pub(super) fn new(interface: String, dhcp: Dhcp, address: SocketAddrV4) -> Self {
        let server = Server { ip: *address.ip(), http: address.into() };
        Self { interface, dhcp, server }
    }

    /// What is sent for a packet, and where to. `from`: who sent it to the port of proxies.
    pub(super) async fn answer(
        &self,
        boot: &Boot,
        packet: &[u8],
        from: Option<SocketAddrV4>,
    ) -> Option<(Vec<u8>, SocketAddrV4)> {
        let request = Request::read(packet)?;
        let mac = request.mac;
        let owner = boot.machines.owner(mac).await;
        let lease = match (&owner, &boot.discovery) {
            (Owner::Node(node), _) => boot.machines.lease(node, mac).await,
            (Owner::Many(nodes), _) => {
                boot.disputed(nodes, mac).await;
                return None;
            }
            // Switches, BMCs and laptops ask for addresses, too, and for nothing to boot.
            (_, Some(discovery)) if request.client != Client::Other => {
                discovery.notice(mac);
                let Owner::Discovered(found) = &owner else { return None };
                boot.machines.lent(found).await.ok_or_else(String::new)
            }
            _ => {
                tracing::debug!(%mac, "no node has this MAC address: ignoring the request");
                return None;
            }
        };
        let answer = match self.dhcp {
            Dhcp::Proxy => Ok(self.server.stand_by(&request, from)),
            Dhcp::Serve => lease.and_then(|lease| {
                self.check_free(boot, &owner, lease.ip)?;
                // A router may have several networks on one link, and relays from the first.
                let is_elsewhere = |relay: &Ipv4Addr| {
                    *relay & lease.mask != lease.ip & lease.mask && lease.gateway.is_none()
                };
                if let Some(relay) = request.relay.filter(is_elsewhere) {
                    return Err(format!(
                        "its request came through the relay agent {relay}, which is not in the \
                         network of {}; correct its address, or set boot/gateway",
                        lease.ip
                    ));
                }
                Ok(self.server.serve(&request, lease))
            }),
        };
        if let Owner::Node(node) = &owner {
            self.publish(boot, node, &request, &answer).await;
        }
        let Ok(Answer::Reply(message, to)) = answer else { return None };
        Some((encode(&message)?, to))
    }

    /// Refuses to give the address of a member to another machine.
    fn check_free(&self, boot: &Boot, owner: &Owner, ip: Ipv4Addr) -> Result<(), String> {
        let members = boot.api.quorum.status().members;
        let is_at_ip = |url: &str| {
            let address = url.rsplit("//").next().and_then(|it| it.parse::<SocketAddrV4>().ok());
            address.is_some_and(|address| *address.ip() == ip)
        };
        let member = members.iter().find(|member| is_at_ip(&member.http)).map(|it| &it.name);
        match (member.or((ip == self.server.ip).then_some(&boot.api.node)), owner) {
            (Some(member), Owner::Node(node)) if node.is_node(member) => Ok(()),
            (Some(member), _) => {
                Err(format!("{ip} is the address of member {member}; choose another"))
            }
            (None, _) => Ok(()),
        }
    }

    /// Publishes that a machine has its address, or what people must mend.
    async fn publish(
        &self,
        boot: &Boot,
        node: &Object,
        request: &Request,
        answer: &Result<Answer, String>,
    ) {
        let interface = &self.interface;
        let problem = match answer {
            Err(why) => why.clone(),
            Ok(Answer::Taken) => format!("another machine on {interface} has its address"),
            Ok(Answer::Elsewhere(other)) => format!(
                "{other} also assigns addresses on {interface}: set boot.dhcp = \"proxy\", or \
                 switch it off there"
            ),
            Ok(Answer::Reply(message, _)) => {
                let is_given =
                    request.kind == MessageType::Request && !message.yiaddr().is_unspecified();
                if is_given && request.client != Client::Other {
                    boot.reached(node.uid, "ADDRESS", None).await;
                }
                return;
            }
            Ok(Answer::Silence) => return,
        };
        tracing::warn!(node = %node.key.name, "a machine gets no address: {problem}");
        boot.hindered(node.uid, problem).await;
    }
}
