//! Which node a machine is, by the address of its network card: an index over committed Cfg. Each
//! question looks again at what has changed since the one before, and at nothing else, so that a
//! thousand machines that boot at once cost what a thousand lookups do.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    sync::{Arc, Mutex, PoisonError},
};

use kraken_actors::{dirty::Dirty, state::StateHandle};
use kraken_engine::{
    fleet::Fleet,
    model::{
        boot::{DISCOVERY_KIND, GATEWAY},
        id::{Revision, Uid},
        object::Object,
    },
};
use kraken_provision::net::{dhcp::Lease, pool::Pool};
use kraken_types::address::{Mac, check_host, is_mask};
use tokio::sync::OnceCell;
use xxhash_rust::xxh3::xxh3_64;

use super::discovery::DISCOVERIES_MAX;

/// Where the network cards of a node are described, and the address of each.
const CARDS: &str = "/ipv4/ifaces/";
const MAC: &str = "/eth/mac";

/// The node that has a card.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Owner {
    /// No node has it.
    Nobody,
    /// No node has it, and it has asked before.
    Discovered(Arc<Object>),
    /// No node has it, and its scout has found the card of a node in the same machine.
    Spare,
    /// This one has it.
    Node(Arc<Object>),
    /// Several say that they have it, and none is served: which is right, people must say.
    Many(Vec<Arc<Object>>),
}

impl Owner {
    /// What people are told of several.
    pub(super) fn dispute(nodes: &[Arc<Object>], mac: Mac) -> String {
        let nodes: Vec<&str> = nodes.iter().map(|node| node.key.name.as_str()).collect();
        format!("{} all have a card {mac}: correct {CARDS}NAME{MAC}", nodes.join(", "))
    }
}

/// The index, and what it has not looked at again. Cheap to clone.
#[derive(Clone)]
struct Followed {
    dirty: Dirty<Uid>,
    index: Arc<Mutex<Index>>,
}

/// The nodes of a fleet, by the addresses of their cards.
pub(super) struct Machines {
    state: StateHandle,
    followed: OnceCell<Followed>,
}

impl Machines {
    pub(super) fn new(state: StateHandle) -> Self {
        Self { state, followed: OnceCell::new() }
    }

    /// Who has a card, as Cfg says at this moment. Nobody once the node is stopping.
    pub(super) async fn owner(&self, mac: Mac) -> Owner {
        let owner = move |fleet: &Fleet, index: &Index| {
            let all = holders(&index.cards, mac).filter_map(|uid| fleet.object(uid).cloned());
            let (nodes, mut found): (Vec<_>, Vec<_>) = all.partition(|object| object.key.is_node());
            match nodes.as_slice() {
                [] if found.iter().any(|found| index.is_in_a_node(found)) => Owner::Spare,
                [] => found.pop().map_or(Owner::Nobody, Owner::Discovered),
                [node] => Owner::Node(node.clone()),
                _ => Owner::Many(nodes),
            }
        };
        self.ask(owner).await.unwrap_or(Owner::Nobody)
    }

    /// The address of a node's card, unless an older node has the same.
    pub(super) async fn lease(&self, node: &Object, mac: Mac) -> Result<Lease, String> {
        let (lease, own) = (lease_of(node, mac)?, node.uid);
        let older = move |fleet: &Fleet, index: &Index| {
            let mut older = holders(&index.addresses, lease.ip).filter(|uid| *uid < own);
            Some(
                fleet.object(older.find(|uid| !index.discoveries.contains(uid))?)?.key.name.clone(),
            )
        };
        match self.ask(older).await.flatten() {
            Some(other) => Err(format!("{other} has the address {} too", lease.ip)),
            None => Ok(lease),
        }
    }

    /// The address of a discovery. Two members may have lent it at once, or a node have it by now:
    /// then it is the node's, or else that of the older discovery.
    pub(super) async fn lent(&self, found: &Object) -> Option<Lease> {
        let (lease, uid) = (lease_at(found, "").ok()?, found.uid);
        let is_its = self.ask(move |_, index| index.lends(lease.ip, uid)).await?;
        is_its.then_some(lease)
    }

    /// Whether there is room for another discovery, and its address where there is a pool.
    pub(super) async fn vacancy(
        &self,
        mac: Mac,
        pool: Option<Pool>,
    ) -> Result<Option<Ipv4Addr>, String> {
        let vacancy = self.ask(move |_, index| index.vacancy(mac, pool)).await;
        vacancy.unwrap_or_else(|| Err("the member is stopping".to_owned()))
    }

    async fn ask<R: Send + 'static>(
        &self,
        ask: impl FnOnce(&Fleet, &Index) -> R + Send + 'static,
    ) -> Option<R> {
        let Followed { dirty, index } = self.followed.get_or_init(|| self.follow()).await.clone();
        let answer = move |fleet: &Fleet| {
            // Only the state runs this, one question after the other.
            let mut index = index.lock().unwrap_or_else(PoisonError::into_inner);
            for uid in dirty.take() {
                index.look_at(uid, fleet.object(uid));
            }
            ask(fleet, &index)
        };
        self.state.read(answer).await.ok()
    }

    async fn follow(&self) -> Followed {
        let dirty = self.state.watch_objects().await;
        let all = |fleet: &Fleet| fleet.objects().map(|object| object.uid).collect::<Vec<_>>();
        dirty.mark(self.state.read(all).await.unwrap_or_default());
        Followed { dirty, index: Arc::default() }
    }
}

/// Cards and addresses with the nodes and discoveries that have them, as of the last look at each.
#[derive(Debug, Default)]
struct Index {
    cards: BTreeSet<(Mac, Uid)>,
    addresses: BTreeSet<(Ipv4Addr, Uid)>,
    discoveries: BTreeSet<Uid>,
    objects: BTreeMap<Uid, (Revision, Vec<Mac>, Vec<Ipv4Addr>)>,
}

impl Index {
    /// Takes an object as it is now; what is of another kind, or gone, has no cards.
    fn look_at(&mut self, uid: Uid, object: Option<&Arc<Object>>) {
        let held = self.objects.get(&uid).map(|(revision, ..)| *revision);
        if held == object.map(|object| object.revision) {
            return;
        }
        let (_, macs, ips) = self.objects.remove(&uid).unwrap_or_default();
        for mac in macs {
            self.cards.remove(&(mac, uid));
        }
        for ip in ips {
            self.addresses.remove(&(ip, uid));
        }
        self.discoveries.remove(&uid);
        let Some(object) = object else { return };
        let macs: Vec<Mac> = if object.key.is_node() {
            cards(object).map(|(_, mac)| mac).collect()
        } else if object.key.kind.as_str() == DISCOVERY_KIND {
            self.discoveries.insert(uid);
            Mac::read(object.key.name.as_str()).into_iter().collect()
        } else {
            return;
        };
        let ips = object.cfg.iter().filter(|(path, _)| path.as_str().ends_with("/ip/ip"));
        let ips: Vec<Ipv4Addr> = ips.filter_map(|(_, ip)| ip.as_str()?.parse().ok()).collect();
        self.cards.extend(macs.iter().map(|mac| (*mac, uid)));
        self.addresses.extend(ips.iter().map(|ip| (*ip, uid)));
        self.objects.insert(uid, (object.revision, macs, ips));
    }

    fn is_in_a_node(&self, found: &Object) -> bool {
        let cards =
            found.cfg.get("/inventory/cards").and_then(|cards| cards.as_list()).unwrap_or_default();
        let macs = cards.iter().filter_map(|card| Mac::read(card.as_str()?.split_once(' ')?.1));
        macs.flat_map(|mac| holders(&self.cards, mac)).any(|uid| !self.discoveries.contains(&uid))
    }

    fn lends(&self, ip: Ipv4Addr, to: Uid) -> bool {
        holders(&self.addresses, ip).all(|uid| uid >= to && self.discoveries.contains(&uid))
    }

    fn vacancy(&self, mac: Mac, pool: Option<Pool>) -> Result<Option<Ipv4Addr>, String> {
        if self.discoveries.len() >= DISCOVERIES_MAX {
            return Err(format!("there are {DISCOVERIES_MAX} discoveries: accept or delete some"));
        }
        let free = |pool: Pool| {
            let is_free = |ip: &Ipv4Addr| holders(&self.addresses, *ip).next().is_none();
            let free = pool.addresses(xxh3_64(&mac.0)).find(is_free);
            free.ok_or_else(|| format!("all addresses of boot.pool {pool} are in use"))
        };
        pool.map(free).transpose()
    }
}

/// The objects that have a card or an address, the oldest first.
fn holders<T: Ord + Copy>(all: &BTreeSet<(T, Uid)>, what: T) -> impl Iterator<Item = Uid> {
    let (first, last) = (Uid::from_bytes([0; 16]), Uid::from_bytes([u8::MAX; 16]));
    all.range((what, first)..=(what, last)).map(|(_, uid)| *uid)
}

/// The cards of a node: the path of each, and its address of Ethernet.
fn cards(node: &Object) -> impl Iterator<Item = (&str, Mac)> {
    node.cfg.iter().filter_map(|(path, value)| {
        let card = path.as_str().strip_suffix(MAC).filter(|card| card.starts_with(CARDS))?;
        Some((card, Mac::read(value.as_str()?)?))
    })
}

/// What Cfg asks for; else what is missing or wrong there.
pub(super) fn lease_of(node: &Object, mac: Mac) -> Result<Lease, String> {
    let name = &node.key.name;
    let (card, _) = cards(node)
        .find(|(_, of)| *of == mac)
        .ok_or_else(|| format!("{name} has no card {mac}"))?;
    lease_at(node, bond_of(node, card).unwrap_or(card))
}

/// The path of the bond whose address a card without one of its own boots with.
fn bond_of<'a>(node: &'a Object, card: &str) -> Option<&'a str> {
    let name =
        card.strip_prefix(CARDS).filter(|_| node.cfg.get(&format!("{card}/ip/ip")).is_none())?;
    let lists =
        node.cfg.starting_with(CARDS).filter(|(_, members)| members.texts().any(|it| it == name));
    lists.into_iter().find_map(|(path, _)| path.as_str().strip_suffix("/bond/members"))
}

/// That below a path.
fn lease_at(node: &Object, card: &str) -> Result<Lease, String> {
    let name = &node.key.name;
    let read = |field: &str, example: &str| {
        let path = format!("{card}/ip/{field}");
        let value = node.cfg.get(&path).and_then(|value| value.as_str());
        let value = value.ok_or_else(|| format!("{name} has no {path}, such as {example}"))?;
        let address = value.parse::<Ipv4Addr>();
        address.map_err(|_| format!("{path} of {name} is {value:?}; write {example}"))
    };
    let (ip, mask) = (read("ip", "10.1.0.17")?, read("subnet", "255.255.0.0")?);
    if !is_mask(mask) {
        return Err(format!("{card}/ip/subnet of {name} is {mask}, which is no mask"));
    }
    check_host(ip, mask)?;
    let gateway = node.cfg.get(GATEWAY).and_then(|gateway| gateway.as_str()?.parse().ok());
    Ok(Lease { ip, mask, gateway })
}

#[cfg(test)]
pub(super) mod tests {
    use kraken_engine::model::{
        id::{ClusterId, Name},
        object::{Labels, ObjectRef, OnDelete, Tenure},
        path::Path,
        state::State,
        time::Millis,
    };

    use super::*;
    use crate::{request::limits::Limits, testing::Fixture};

    /// A node with these paths, as it was written at a revision.
    pub(in crate::boot) fn node(name: &str, revision: u64, paths: &[(&str, &str)]) -> Arc<Object> {
        let mut cfg = State::new();
        for (path, value) in paths {
            cfg.set(Path::new(path).unwrap(), (*value).into()).unwrap();
        }
        let ordinal = name.bytes().map(u32::from).sum();
        let kind = Name::new("node").unwrap();
        Arc::new(Object {
            uid: Uid::derive(ClusterId::new(1), Revision::new(1), ordinal),
            key: ObjectRef { kind, namespace: None, name: Name::new(name).unwrap() },
            labels: Labels::new(),
            owner: None,
            created: Millis::new(1),
            revision: Revision::new(revision),
            generation: 1,
            deleting: false,
            frozen: None,
            cfg,
            on_delete: OnDelete::default(),
            tenure: Tenure::default(),
        })
    }

    fn mac(text: &str) -> Mac {
        Mac::read(text).unwrap()
    }

    #[tokio::test]
    async fn a_card_is_found_as_cfg_says_at_this_moment() {
        let fixture = Fixture::start_with(Limits::default()).await.unwrap();
        let (one, two) = ("52:54:00:00:00:01", "52:54:00:00:00:02");
        let (eth0, eth1) = ("/ipv4/ifaces/eth0/eth/mac", "/ipv4/ifaces/eth1/eth/mac");
        let machines = Machines::new(fixture.state.clone());
        let follow = async |revision: u64, set: Vec<Arc<Object>>, gone: Vec<Uid>| {
            fixture.state.follow(Revision::new(revision), set, gone).await;
        };
        let (c1, c2) = (node("c1", 1, &[(eth0, one), (eth1, two)]), node("c2", 1, &[]));
        follow(1, vec![c1.clone(), c2], Vec::new()).await;
        assert_eq!(machines.owner(mac(two)).await, Owner::Node(c1.clone()));

        // The card moves: for a moment both have it.
        let c2 = node("c2", 2, &[(eth0, two)]);
        follow(2, vec![c2.clone()], Vec::new()).await;
        let both = [c1.clone(), c2.clone()];
        assert_eq!(machines.owner(mac(two)).await, Owner::Many(both.to_vec()));
        let told = Owner::dispute(&both, mac(two));
        assert_eq!(
            told,
            "c1, c2 all have a card 52:54:00:00:00:02: correct /ipv4/ifaces/NAME/eth/mac"
        );
        let c1 = node("c1", 3, &[(eth0, one)]);
        follow(3, vec![c1.clone()], Vec::new()).await;
        assert_eq!(machines.owner(mac(two)).await, Owner::Node(c2));
        assert_eq!(machines.owner(mac(one)).await, Owner::Node(c1.clone()));

        follow(4, Vec::new(), vec![c1.uid]).await;
        assert_eq!(machines.owner(mac(one)).await, Owner::Nobody);
    }

    #[tokio::test]
    async fn neither_a_second_node_of_an_address_nor_a_second_card_of_a_node_is_served() {
        let fixture = Fixture::start_with(Limits::default()).await.unwrap();
        let machines = Machines::new(fixture.state.clone());
        let (one, two, spare) = ("02:00:00:00:00:01", "02:00:00:00:00:02", Mac([2; 6]));
        let [c1, c2] = [("c1", one), ("c2", two)].map(|(name, mac)| {
            node(
                name,
                1,
                &[
                    ("/ipv4/ifaces/a/eth/mac", mac),
                    ("/ipv4/ifaces/a/ip/ip", "10.1.0.7"),
                    ("/ipv4/ifaces/a/ip/subnet", "255.0.0.0"),
                ],
            )
        });
        let mut found = (*node("d9", 1, &[])).clone();
        found.key = ObjectRef::of_fleet(DISCOVERY_KIND, spare.name());
        let cards = [format!("eth1 {one}").into()].into_iter().collect();
        found.cfg.set(Path::constant("/inventory/cards"), cards).unwrap();
        fixture
            .state
            .follow(Revision::new(1), vec![c1.clone(), c2.clone(), found.into()], Vec::new())
            .await;
        assert!(machines.lease(&c1, mac(one)).await.is_ok());
        assert_eq!(
            machines.lease(&c2, mac(two)).await.unwrap_err(),
            "c1 has the address 10.1.0.7 too"
        );
        assert_eq!(machines.owner(spare).await, Owner::Spare);
    }

    #[test]
    fn an_address_is_lent_to_one_and_discoveries_have_a_limit() {
        let pool = Pool::try_from("10.1.0.7-10.1.0.8/16".to_owned()).ok();
        let (seven, eight, card) =
            (Ipv4Addr::new(10, 1, 0, 7), Ipv4Addr::new(10, 1, 0, 8), Mac([2; 6]));
        let uid = |number: usize| Uid::derive(ClusterId::new(1), Revision::new(number as u64), 0);
        let found = |ip: &str| {
            let key = ObjectRef::of_fleet(DISCOVERY_KIND, card.name());
            Arc::new(Object { key, ..(*node("a", 1, &[("/ip/ip", ip)])).clone() })
        };
        let mut index = Index::default();
        index.look_at(uid(1), Some(&found("10.1.0.7")));
        index.look_at(uid(2), Some(&found("10.1.0.7")));
        assert_eq!([1, 2].map(|number| index.lends(seven, uid(number))), [true, false]);
        assert_eq!(index.vacancy(card, pool), Ok(Some(eight)));
        let has_both = [("/ipv4/ifaces/a/ip/ip", "10.1.0.7"), ("/ipv4/ifaces/b/ip/ip", "10.1.0.8")];
        index.look_at(uid(usize::from(u16::MAX)), Some(&node("c1", 1, &has_both)));
        assert!(!index.lends(seven, uid(1)) && index.vacancy(card, pool).is_err());
        for number in 3..=DISCOVERIES_MAX {
            assert_eq!(index.vacancy(card, None), Ok(None));
            index.look_at(uid(number), Some(&found("")));
        }
        assert!(index.vacancy(card, None).is_err());
    }

    #[test]
    fn an_address_is_what_cfg_asks_for_or_it_is_told_what_is_wrong() {
        let of = |paths: &[(&str, &str)]| {
            let card = ("/ipv4/ifaces/eth0/eth/mac", "52-54-00-00-00-01");
            let paths = [paths, &[card]].concat();
            let lease = lease_of(&node("c1", 1, &paths), mac("52:54:00:00:00:01"));
            lease.map(|lease| format!("{} {}", lease.ip, lease.mask))
        };
        let (ip, mask) = ("/ipv4/ifaces/eth0/ip/ip", "/ipv4/ifaces/eth0/ip/subnet");
        for (paths, expected) in [
            (vec![(ip, "10.1.0.7"), (mask, "255.255.0.0")], Ok("10.1.0.7 255.255.0.0")),
            (vec![(ip, "10.1.0.7"), (mask, "255.255.255.255")], Ok("10.1.0.7 255.255.255.255")),
            (
                vec![(mask, "255.255.0.0")],
                Err("c1 has no /ipv4/ifaces/eth0/ip/ip, such as 10.1.0.17"),
            ),
            (
                vec![(ip, "10.1.0"), (mask, "255.255.0.0")],
                Err("/ipv4/ifaces/eth0/ip/ip of c1 is \"10.1.0\"; write 10.1.0.17"),
            ),
            (
                vec![(ip, "10.1.0.7"), (mask, "255.0.255.0")],
                Err("/ipv4/ifaces/eth0/ip/subnet of c1 is 255.0.255.0, which is no mask"),
            ),
        ] {
            assert_eq!(of(&paths), expected.map(str::to_owned).map_err(str::to_owned));
        }
    }
}
