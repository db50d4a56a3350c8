//! The provider `qemu`: virtual machines on this node.

use kraken_actors::module::ObjectView;
use kraken_engine::model::{id::Name, workload::mac_of};

use super::{Account, Change, Creation, Failure, Provider, Reply, Resource, refused};
use crate::power::qemu::Qemu;

pub(super) struct Hypervisor(pub(super) Option<Qemu>);

impl Hypervisor {
    fn qemu(&self, account: &Account) -> Result<&Qemu, Failure> {
        self.0.as_ref().ok_or_else(|| {
            refused(format!("there is no [modules.machines.qemu] on {}", account.kit.node))
        })
    }
}

impl Provider for Hypervisor {
    fn list<'a>(&'a self, account: &'a Account) -> Reply<'a, Vec<Resource>> {
        Box::pin(async move {
            let machines = self.qemu(account)?.tagged().await?.into_iter();
            Ok(machines
                .map(|(id, tag, unhealthy)| Resource { id, tag, unhealthy, ..Resource::default() })
                .collect())
        })
    }

    fn create<'a>(
        &'a self,
        account: &'a Account,
        machine: &'a ObjectView,
        _: Creation,
    ) -> Reply<'a, ()> {
        Box::pin(async move {
            let (qemu, id) = (self.qemu(account)?, Name::constant(&machine.uid.to_string()));
            let memory =
                machine.cfg_text("/size").and_then(|it| it.strip_suffix('M')?.parse().ok());
            qemu.tag(&id, machine.cfg_text("/tag").unwrap_or_default())?;
            Ok(qemu.with_memory(memory).start(id, mac_of(machine.uid)).await?)
        })
    }

    fn change<'a>(
        &'a self,
        account: &'a Account,
        machine: &'a ObjectView,
        id: &'a str,
        change: Change,
    ) -> Reply<'a, ()> {
        Box::pin(async move {
            let (qemu, id) = (self.qemu(account)?, Name::new(id).map_err(refused)?);
            Ok(match change {
                Change::Destroy => qemu.destroy(&id).await,
                Change::Tag | Change::Update => {
                    qemu.tag(&id, machine.cfg_text("/tag").unwrap_or_default())
                }
            }?)
        })
    }
}
